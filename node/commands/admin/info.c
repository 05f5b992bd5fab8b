#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/commands/admin/info.h"
#include "node/commands/handlers.h"
#include "node/metrics/metrics.h"
#include "node/metrics/status.h"
#include "node/process/release.h"
#include "node/sessions/standalone.h"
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
    buffer_printf(out, "cluster_name:%s\r\n", status->cluster);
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

/* The figures that describe stored data. They cover the connection's project or the whole node. */
struct counts {
    bool has_scripts;
    bool has_expired_keys;
    uint64_t scripts;
    uint64_t script_bytes;
    uint64_t expired_keys;
    uint64_t keys[LIMIT_DATABASES];
};

static void write_script_cache(struct buffer *out, const struct counts *counts) {
    if (counts->has_scripts) {
        buffer_printf(out, "number_of_cached_scripts:%" PRIu64 "\r\n", counts->scripts);
        buffer_printf(out, "used_memory_scripts:%" PRIu64 "\r\n", counts->script_bytes);
        write_size(out, "used_memory_scripts", counts->script_bytes);
    }
}

static void write_expired_keys(struct buffer *out, const struct counts *counts) {
    if (counts->has_expired_keys) {
        buffer_printf(out, "expired_keys:%" PRIu64 "\r\n", counts->expired_keys);
    }
}

static void write_keyspace(struct buffer *out, const struct counts *counts) {
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        if (counts->keys[i] > 0) {
            buffer_printf(out, "db%u:keys=%" PRIu64 ",expires=0,avg_ttl=0\r\n", i, counts->keys[i]);
        }
    }
}

/* The functions add the fields that the metrics table does not define. */
static const struct {
    const char *name; /* as in the heading */
    enum info_section number;
    void (*write)(struct buffer *out, const struct status *status);
    void (*write_counts)(struct buffer *out, const struct counts *counts);
} sections[] = {
    {"Server", SECTION_SERVER, write_server, NULL},
    {"Clients", SECTION_CLIENTS, NULL, NULL},
    {"Memory", SECTION_MEMORY, write_memory, write_script_cache},
    {"Persistence", SECTION_PERSISTENCE, write_persistence, NULL},
    {"Stats", SECTION_STATS, write_stats, write_expired_keys},
    {"Replication", SECTION_NONE, write_replication, NULL},
    {"Cluster", SECTION_CLUSTER, write_cluster, NULL},
    {"Figures", SECTION_FIGURES, NULL, NULL},
    {"Shards", SECTION_SHARDS, write_shards, NULL},
    {"Keyspace", SECTION_NONE, NULL, write_keyspace},
};
enum { SECTIONS = sizeof sections / sizeof sections[0] };

static void write_section(struct buffer *out, const struct status *status, unsigned i,
                          bool is_standalone) {
    if (sections[i].number == SECTION_CLUSTER) {
        buffer_printf(out, "cluster_enabled:%d\r\n", !is_standalone);
    }
    if (sections[i].write != NULL) {
        sections[i].write(out, status);
    }
    metrics_write_info(status, sections[i].number, out);
}

void info_write(struct buffer *out, const struct status *status, const char *section) {
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (strcmp(sections[i].name, section) == 0) {
            write_section(out, status, i, false);
        }
    }
}

/* Services and administrators see the counts of all projects, and others those of their own. */
static bool has_own_counts(const struct call *call) {
    enum session_role role = call->session->access.role;
    return role == ROLE_TOKEN || role == ROLE_OPEN;
}

/* A project token must not see totals that include other projects. */
static bool is_allowed(const struct call *call, const char *section) {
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

/* A reply that lacks only the counts. */
struct draft {
    struct buffer text;
    size_t counts_at[SECTIONS]; /* where each section's counts belong, or 0 */
};

static void write_reply(struct buffer *out, const struct draft *draft,
                        const struct counts *counts) {
    struct buffer text = {0};
    struct reader rest = reader_make(buffer_slice(&draft->text));
    size_t copied = 0;
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (draft->counts_at[i] != 0) {
            buffer_append_slice(&text, reader_take(&rest, draft->counts_at[i] - copied));
            copied = draft->counts_at[i];
            sections[i].write_counts(&text, counts);
        }
    }
    buffer_append_slice(&text, rest.rest);
    resp_write_bulk(out, buffer_slice(&text));
    buffer_free(&text);
}

static struct counts counts_of_node(const struct status *status) {
    struct counts counts = {.has_expired_keys = true};
    for (unsigned i = 0; i < status->n_shards; i++) {
        counts.keys[0] += status->shards[i].state.keys;
        counts.expired_keys += status->shards[i].state.expired_keys;
    }
    return counts;
}

/* Clients use INFO as a health check, so an error only causes the counts to be omitted. */
static struct counts counts_of_result(const struct result *result) {
    struct counts counts = {0};
    if (result->kind != RESULT_INTEGERS) {
        counts.keys[0] = result->kind == RESULT_INTEGER ? (uint64_t)result->integer : 0;
        return counts;
    }
    struct reader reader = reader_make(buffer_slice(&result->data));
    counts.has_scripts = counts.has_expired_keys = true;
    counts.scripts = reader_u64(&reader);
    counts.script_bytes = reader_u64(&reader);
    counts.expired_keys = reader_u64(&reader);
    while (reader.rest.size > 0 && !reader.failed) {
        uint64_t database = reader_u64(&reader);
        counts.keys[database % LIMIT_DATABASES] = reader_u64(&reader);
    }
    return counts;
}

/* Reads the counts of the connection's project. */
struct counts_step {
    struct call_step base;
    struct draft draft;
};

static void release_counts_step(struct call_step *base) {
    buffer_free(&((struct counts_step *)base)->draft.text);
}

static bool finish_counts_step(struct call_step *base, struct session *session,
                               const struct result *result, struct buffer *out) {
    const struct counts counts = counts_of_result(result);
    (void)session;
    write_reply(out, &((struct counts_step *)base)->draft, &counts);
    return true;
}

/* Takes ownership of the draft's text. */
static void submit_counts_step(struct call *call, const struct draft *draft) {
    const struct session *session = call->session;
    const struct command command = {
        .kind = session_has_level(session, MACHINE_LEVEL_5) ? COMMAND_INFO_COUNTS : COMMAND_DBSIZE,
        .project = session_project(session),
        .token = session_access_token(&session->access)};
    struct counts_step *step = mem_zalloc(1, sizeof *step);
    step->draft = *draft;
    step->base.done = finish_counts_step;
    step->base.release = release_counts_step;
    step->base.is_local = true;
    call_step_prepare(&step->base, session, &command, NULL, 0);
    call_submit_query(call, &step->base);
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
    bool shows_mode = is_wanted(call, "Cluster");
    if (shows_mode && standalone_wait_begin(call->session)) {
        return;
    }
    bool is_standalone = shows_mode && session_is_standalone(call->session);
    const struct status *status = session_status(call->session);
    struct draft draft = {0};
    bool needs_counts = false;
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (is_wanted(call, sections[i].name) && is_allowed(call, sections[i].name)) {
            write_heading(&draft.text, sections[i].name);
            write_section(&draft.text, status, i, is_standalone);
            draft.counts_at[i] = sections[i].write_counts != NULL ? draft.text.size : 0;
            needs_counts |= sections[i].write_counts != NULL;
        }
    }
    write_request_sections(call, &draft.text);
    if (needs_counts && has_own_counts(call)) {
        submit_counts_step(call, &draft);
        return;
    }
    const struct counts counts = counts_of_node(status);
    write_reply(call_reply(call), &draft, &counts);
    buffer_free(&draft.text);
}

/* The reply agrees with write_replication(): a master without replicas or an offset. */
void verb_role(struct call *call) {
    struct buffer *out = call_reply(call);
    resp_write_array(out, 3);
    resp_write_bulk(out, slice_of("master"));
    resp_write_integer(out, 0);
    resp_write_array(out, 0);
}
