#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/commands/admin/info.h"
#include "node/commands/handlers.h"
#include "node/metrics/metrics.h"
#include "node/metrics/status.h"
#include "node/process/release.h"
#include "protocol/resp.h"

static void write_server(struct buffer *out, const struct status *status) {
    buffer_printf(out, "redis_version:7.0.15\r\ninvoke_kv_version:%s\r\n", release_name());
    buffer_printf(out, "redis_mode:standalone\r\nos:Linux\r\narch_bits:%zu\r\n",
                  8 * sizeof(void *));
    buffer_printf(out, "process_id:%ld\r\nuptime_in_days:%" PRIu64 "\r\n", (long)getpid(),
                  status->uptime_ms / 86400000);
}

/* Writes a human-readable size in Redis's format, which dashboards display verbatim. */
static void write_size(struct buffer *out, const char *name, uint64_t bytes) {
    static const char units[] = "BKMGT";
    double size = (double)bytes;
    unsigned unit = 0;
    for (; size >= 1024 && units[unit + 1] != '\0'; unit++) {
        size /= 1024;
    }
    buffer_printf(out, "%s_human:%.*f%c\r\n", name, unit > 0 ? 2 : 0, size, units[unit]);
}

static void write_memory(struct buffer *out, const struct status *status) {
    write_size(out, "used_memory", status->memory.resident);
    write_size(out, "used_memory_peak", status->resident_peak_bytes);
    write_size(out, "maxmemory", status->memory.max);
    /* used_memory is the resident size, so the ratio between the two is constant. */
    buffer_put_text(out, "mem_fragmentation_ratio:1.00\r\nmem_allocator:libc\r\n");
    buffer_append_slice(out, slice_of("maxmemory_policy:noeviction\r\n"));
}

static void write_persistence(struct buffer *out, const struct status *status) {
    buffer_printf(out, "loading:0\r\ndisk_has_space:%d\r\n", !status->disk_is_low);
}

static void write_stats(struct buffer *out, const struct status *status) {
    buffer_append_slice(out, slice_of("evicted_keys:0\r\n"));
    for (unsigned i = 0; i < CLIENT_LIMIT_KINDS; i++) {
        buffer_printf(out, "limit_reached_%s:%" PRIu64 "\r\n",
                      client_limit_name((enum client_limit)i), status->bounds.reached[i]);
    }
}

static void write_replication(struct buffer *out, const struct status *status) {
    /* Every node accepts writes, so it reports itself as a master. */
    buffer_printf(out, "role:master\r\nconnected_slaves:0\r\nnodes:%u\r\n", status->n_nodes);
}

static void write_cluster(struct buffer *out, const struct status *status) {
    char address[CONFIG_HOST_SIZE + 8];
    buffer_printf(out, "cluster_enabled:1\r\ncluster_name:%s\r\n", status->cluster);
    if (status->zone[0] != '\0') {
        buffer_printf(out, "zone:%s\r\n", status->zone);
    }
    buffer_printf(out, "feature_level_rises_in_ms:%" PRId64 "\r\n", status->level_rises_ms);
    for (unsigned i = 0; i < status->n_nodes; i++) {
        const struct status_node *node = &status->nodes[i];
        config_format_address(&node->client, address, sizeof address);
        buffer_printf(out, "node%u:address=%s,connected=%d%s\r\n", node->id, address,
                      node->connected, node->is_reader ? ",role=reader" : "");
    }
}

static void write_shards(struct buffer *out, const struct status *status) {
    for (unsigned i = 0; i < status->n_shards; i++) {
        const struct status_shard *shard = &status->shards[i];
        buffer_printf(out, "shard%u:role=%s", i, status_role_name(shard->role));
        metrics_write_shard_info(shard, out);
        buffer_append(out, "\r\n", 2);
    }
}

static void write_keys(struct buffer *out, uint64_t database, uint64_t keys) {
    if (keys > 0) {
        buffer_printf(out, "db%" PRIu64 ":keys=%" PRIu64 ",expires=0,avg_ttl=0\r\n", database,
                      keys);
    }
}

static void write_keyspace(struct buffer *out, const struct status *status) {
    uint64_t keys = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        keys += status->shards[i].state.keys;
    }
    write_keys(out, 0, keys);
}

/* `write` adds the fields that the metrics table does not define. */
static const struct {
    const char *name; /* as in the heading */
    enum info_section number;
    void (*write)(struct buffer *out, const struct status *status);
} sections[] = {
    {"Server", SECTION_SERVER, write_server},
    {"Clients", SECTION_CLIENTS, NULL},
    {"Memory", SECTION_MEMORY, write_memory},
    {"Persistence", SECTION_PERSISTENCE, write_persistence},
    {"Stats", SECTION_STATS, write_stats},
    {"Replication", SECTION_NONE, write_replication},
    {"Cluster", SECTION_CLUSTER, write_cluster},
    {"Figures", SECTION_FIGURES, NULL},
    {"Shards", SECTION_SHARDS, write_shards},
    {"Keyspace", SECTION_NONE, write_keyspace},
};
enum { SECTIONS = sizeof sections / sizeof sections[0] };

static void write_section(struct buffer *out, const struct status *status, unsigned i) {
    if (sections[i].write != NULL) {
        sections[i].write(out, status);
    }
    metrics_write_info(status, sections[i].number, out);
}

void info_write(struct buffer *out, const struct status *status, const char *section) {
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (strcmp(sections[i].name, section) == 0) {
            write_section(out, status, i);
        }
    }
}

/* Services and administrators see the key count of all projects, and others that of their own. */
static bool has_own_keys(const struct call *call) {
    enum session_role role = call->session->access.role;
    return role == ROLE_TOKEN || role == ROLE_OPEN;
}

/* A project token must not see totals that include other projects. */
static bool is_allowed(const struct call *call, const char *section) {
    if (strcmp(section, "Keyspace") == 0) {
        return !has_own_keys(call);
    }
    bool covers_all_projects = strcmp(section, "Shards") == 0 || strcmp(section, "Figures") == 0;
    return !covers_all_projects || call->session->access.role != ROLE_TOKEN;
}

/* Clients send INFO on each new connection, so the default omits a long list of shards. */
static bool is_wanted(const struct call *call, const char *section) {
    bool is_default = strcmp(section, "Shards") != 0 ||
                      slot_map_shards(session_slots(call->session)) <= LIMIT_FEW_SHARDS;
    bool wanted = call->argc == 1 && is_default;
    for (unsigned i = 1; i < call->argc; i++) {
        struct slice word = call->argv[i];
        wanted = wanted || slice_equal_nocase(word, section) || slice_equal_nocase(word, "all") ||
                 (is_default && slice_equal_nocase(word, "default")) ||
                 slice_equal_nocase(word, "everything");
    }
    return wanted;
}

static void write_heading(struct buffer *text, const char *section) {
    buffer_printf(text, "%s# %s\r\n", text->size > 0 ? "\r\n" : "", section);
}

/* Reads the key count of the connection's project. */
struct own_keys {
    struct call_step base;
    struct buffer text; /* the preceding sections */
};

static void release_own_keys(struct call_step *base) {
    buffer_free(&((struct own_keys *)base)->text);
}

/* Clients use INFO as a health check, so an unavailable shard only causes the count to be
 * omitted. */
static bool write_own_keys(struct call_step *base, struct session *session,
                           const struct result *result, struct buffer *out) {
    struct buffer *text = &((struct own_keys *)base)->text;
    (void)session;
    write_heading(text, "Keyspace");
    if (result->kind == RESULT_INTEGER) {
        write_keys(text, 0, (uint64_t)result->integer);
    }
    struct reader counts = reader_make(buffer_slice(&result->data));
    while (result->kind == RESULT_INTEGERS && counts.rest.size > 0 && !counts.failed) {
        uint64_t database = reader_u64(&counts);
        write_keys(text, database, reader_u64(&counts));
    }
    resp_write_bulk(out, buffer_slice(text));
    return true;
}

/* Takes ownership of `text`. */
static void add_own_keys(struct call *call, struct buffer *text) {
    const struct session *session = call->session;
    const struct command command = {
        .kind = session_has_level(session, MACHINE_LEVEL_5) ? COMMAND_DATABASES : COMMAND_DBSIZE,
        .project = session_project(session),
        .token = session_access_token(&session->access)};
    struct own_keys *step = mem_zalloc(1, sizeof *step);
    step->text = *text;
    step->base.done = write_own_keys;
    step->base.release = release_own_keys;
    step->base.is_local = true;
    call_step_prepare(&step->base, session, &command, NULL, 0);
    call_submit_step(call, &step->base);
}

/* These sections cover all projects, and appear only if they are requested by name. */
static void write_request_sections(const struct call *call, struct buffer *text) {
    const struct session_host *host = call->session->host;
    bool has_commands = false, has_errors = false;
    if (host->requests == NULL || call->session->access.role == ROLE_TOKEN) {
        return;
    }
    for (unsigned i = 1; i < call->argc; i++) {
        has_commands |= slice_equal_nocase(call->argv[i], "commandstats");
        has_errors |= slice_equal_nocase(call->argv[i], "errorstats");
    }
    if (has_commands) {
        write_heading(text, "Commandstats");
        requests_write_commands(host->requests, host->requests_at_reset, text);
    }
    if (has_errors) {
        write_heading(text, "Errorstats");
        requests_write_errors(host->requests, host->requests_at_reset, text);
    }
}

void verb_info(struct call *call) {
    const struct status *status = session_status(call->session);
    struct buffer text = {0};
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (is_wanted(call, sections[i].name) && is_allowed(call, sections[i].name)) {
            write_heading(&text, sections[i].name);
            write_section(&text, status, i);
        }
    }
    write_request_sections(call, &text);
    if (has_own_keys(call) && is_wanted(call, "Keyspace")) {
        add_own_keys(call, &text);
        return;
    }
    resp_write_bulk(call_reply(call), buffer_slice(&text));
    buffer_free(&text);
}
