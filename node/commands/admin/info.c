#include <inttypes.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/commands/admin/info.h"
#include "node/commands/admin/project_stats.h"
#include "node/commands/handlers.h"
#include "node/commands/node_query.h"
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
}

static void write_policy(struct buffer *out, int64_t policy) {
    buffer_put_text(out, "maxmemory_policy:");
    setting_format_value(&project_settings[PROJECT_SETTING_EVICTION], policy, out);
    buffer_put_text(out, "\r\n");
}

static void write_evicted_keys(struct buffer *out, uint64_t count) {
    buffer_printf(out, "evicted_keys:%" PRIu64 "\r\n", count);
}

static uint64_t evicted_keys_of_node(const struct status *status) {
    uint64_t count = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        count += status->shards[i].state.evicted_keys;
    }
    return count;
}

static void write_persistence(struct buffer *out, const struct status *status) {
    buffer_printf(out, "loading:0\r\ndisk_has_space:%d\r\n", !status->disk_is_low);
}

static void write_stats(struct buffer *out, const struct status *status) {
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
    buffer_printf(out, "cluster_history:%s-%016" PRIx64 "\r\n", status->cluster,
                  status->cluster_id);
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

/* The figures that may need an operation. They cover the connection's project or the node. */
struct counts {
    bool has_scripts;
    bool has_expired_keys;
    uint64_t scripts;
    uint64_t script_bytes;
    uint64_t expired_keys;
    uint64_t evicted_keys;
    struct database_counts {
        uint64_t keys;
        uint64_t expiring;
        uint64_t average_ttl_ms;
    } databases[LIMIT_DATABASES];
    struct statistics_report report; /* only for tokens */
};

static void write_script_cache(struct buffer *out, const struct counts *counts) {
    if (counts->has_scripts) {
        buffer_printf(out, "number_of_cached_scripts:%" PRIu64 "\r\n", counts->scripts);
        buffer_printf(out, "used_memory_scripts:%" PRIu64 "\r\n", counts->script_bytes);
        write_size(out, "used_memory_scripts", counts->script_bytes);
    }
}

static void write_stats_counts(struct buffer *out, const struct counts *counts) {
    project_stats_write_fields(out, &counts->report, SECTION_STATS);
    write_evicted_keys(out, counts->evicted_keys);
    if (counts->has_expired_keys) {
        buffer_printf(out, "expired_keys:%" PRIu64 "\r\n", counts->expired_keys);
    }
}

static void write_keyspace(struct buffer *out, const struct counts *counts) {
    for (unsigned i = 0; i < LIMIT_DATABASES; i++) {
        const struct database_counts *database = &counts->databases[i];
        if (database->keys > 0) {
            buffer_printf(out, "db%u:keys=%" PRIu64 ",expires=%" PRIu64 ",avg_ttl=%" PRIu64 "\r\n",
                          i, database->keys, database->expiring, database->average_ttl_ms);
        }
    }
}

static void write_client_counts(struct buffer *out, const struct counts *counts) {
    project_stats_write_fields(out, &counts->report, SECTION_CLIENTS);
}

/* These sections come last, and are not among the default ones. */
static const struct {
    const char *name;
    void (*write_node)(const struct requests *requests, const struct requests *since,
                       struct buffer *out);
    void (*write_project)(struct buffer *out, const struct statistics_report *report);
} request_sections[] = {
    {"Commandstats", requests_write_commands, project_stats_write_commands},
    {"Errorstats", requests_write_errors, project_stats_write_errors},
    {"Latencystats", NULL, project_stats_write_latency},
};
enum { REQUEST_SECTIONS = sizeof request_sections / sizeof request_sections[0] };

/* The functions add the fields that the metrics table does not define. */
static const struct {
    const char *name; /* as in the heading */
    enum info_section number;
    void (*write)(struct buffer *out, const struct status *status);
    void (*write_counts)(struct buffer *out, const struct counts *counts);
} sections[] = {
    {"Server", SECTION_SERVER, write_server, NULL},
    {"Clients", SECTION_CLIENTS, NULL, write_client_counts},
    {"Memory", SECTION_MEMORY, write_memory, write_script_cache},
    {"Persistence", SECTION_PERSISTENCE, write_persistence, NULL},
    {"Stats", SECTION_STATS, write_stats, write_stats_counts},
    {"Replication", SECTION_NONE, write_replication, NULL},
    {"Cluster", SECTION_CLUSTER, write_cluster, NULL},
    {"Figures", SECTION_FIGURES, NULL, NULL},
    {"Shards", SECTION_SHARDS, write_shards, NULL},
    {"Keyspace", SECTION_NONE, NULL, write_keyspace},
};
enum { SECTIONS = sizeof sections / sizeof sections[0] };

static void write_section(struct buffer *out, const struct status *status, unsigned i,
                          bool is_standalone, int64_t policy) {
    if (sections[i].number == SECTION_CLUSTER) {
        buffer_printf(out, "cluster_enabled:%d\r\n", !is_standalone);
    }
    /* redis-cli takes the first field whose name begins with "used_memory". */
    bool has_metrics_first = sections[i].number == SECTION_MEMORY;
    if (has_metrics_first) {
        metrics_write_info(status, sections[i].number, out);
    }
    if (sections[i].write != NULL) {
        sections[i].write(out, status);
    }
    if (sections[i].number == SECTION_MEMORY) {
        write_policy(out, policy);
    }
    if (!has_metrics_first) {
        metrics_write_info(status, sections[i].number, out);
    }
}

void info_write(struct buffer *out, const struct status *status, const char *section) {
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (strcmp(sections[i].name, section) == 0) {
            write_section(out, status, i, false,
                          project_settings[PROJECT_SETTING_EVICTION].fixed_default);
        }
    }
    if (strcmp(section, "Stats") == 0) {
        write_evicted_keys(out, evicted_keys_of_node(status));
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

static bool is_requested(const struct call *call, const char *section, bool is_default) {
    bool wanted = call->argc == 1 && is_default;
    for (unsigned i = 1; i < call->argc; i++) {
        struct slice word = call->argv[i];
        wanted = wanted || slice_equal_nocase(word, section) || slice_equal_nocase(word, "all") ||
                 (is_default && slice_equal_nocase(word, "default")) ||
                 slice_equal_nocase(word, "everything");
    }
    return wanted;
}

/* Clients send INFO on each new connection, so the default omits a long list of shards. */
static bool is_wanted(const struct call *call, const char *section) {
    return is_requested(call, section,
                        strcmp(section, "Shards") != 0 ||
                            slot_map_shards(session_slots(call->session)) <= LIMIT_FEW_SHARDS);
}

static void write_heading(struct buffer *text, const char *section) {
    buffer_printf(text, "%s# %s\r\n", text->size > 0 ? "\r\n" : "", section);
}

/* A reply that lacks only the counts. */
struct draft {
    struct buffer text;
    size_t counts_at[SECTIONS]; /* where each section's counts belong, or 0 */
    bool needs_statistics;
    bool lacks_section[REQUEST_SECTIONS];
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
    for (unsigned i = 0; i < REQUEST_SECTIONS; i++) {
        if (draft->lacks_section[i]) {
            write_heading(&text, request_sections[i].name);
            request_sections[i].write_project(&text, &counts->report);
        }
    }
    resp_write_bulk(out, buffer_slice(&text));
    buffer_free(&text);
}

static struct counts counts_of_node(const struct session_host *host, const struct status *status) {
    struct counts counts = {.has_expired_keys = true, .evicted_keys = evicted_keys_of_node(status)};
    struct expiring_keys expiring = {0};
    for (unsigned i = 0; i < status->n_shards; i++) {
        const struct machine_state *state = &status->shards[i].state;
        counts.databases[0].keys += state->keys - state->scripts;
        counts.expired_keys += state->expired_keys;
        expiring.count += state->expiring.count;
        expiring.expiry_sum_s += state->expiring.expiry_sum_s;
    }
    if (expiring.count > 0) {
        counts.databases[0].expiring = expiring.count;
        counts.databases[0].average_ttl_ms =
            expiring_average_ttl_ms(expiring, host->port.wall_ms(host->port.data));
    }
    return counts;
}

/* Reads the counts of the connection's project, and then its statistics if they are needed. */
struct counts_step {
    struct call_step base;
    struct draft draft;
    enum channel_query_kind query;
    uint64_t incarnation;
    struct counts counts;
};

static void take_counts(struct counts_step *step, struct reader reader) {
    struct counts *counts = &step->counts;
    step->incarnation = reader_u64(&reader);
    counts->evicted_keys = reader_u64(&reader);
    counts->has_scripts = counts->has_expired_keys = true;
    counts->scripts = reader_u64(&reader);
    counts->script_bytes = reader_u64(&reader);
    counts->expired_keys = reader_u64(&reader);
    while (reader.rest.size > 0 && !reader.failed) {
        struct database_counts *database =
            &counts->databases[reader_u64(&reader) % LIMIT_DATABASES];
        database->keys = reader_u64(&reader);
        database->expiring = reader_u64(&reader);
        database->average_ttl_ms = reader_u64(&reader);
    }
}

static void release_counts_step(struct call_step *base) {
    struct counts_step *step = (struct counts_step *)base;
    buffer_free(&step->draft.text);
    mem_free(step->counts.report.commands);
}

static void ask_for_statistics(struct counts_step *step, const struct session *session) {
    struct buffer query = {0};
    channel_query_encode(&query, step->query, session_project(session), &(struct slice){0}, 1);
    channel_query_set_incarnation(&query, step->incarnation);
    node_query_prepare(&step->base, session, buffer_slice(&query));
    step->base.again = true;
    buffer_free(&query);
}

/* Clients use INFO as a health check, so an error only causes the counts to be omitted. */
static bool continue_counts_step(struct call_step *base, struct session *session,
                                 const struct result *result, struct buffer *out) {
    struct counts_step *step = (struct counts_step *)base;
    if (result->kind == RESULT_BULK) {
        step->counts.report = statistics_report_of(buffer_slice(&result->data));
    } else if (result->kind == RESULT_INTEGERS) {
        take_counts(step, reader_make(buffer_slice(&result->data)));
        if (step->draft.needs_statistics) {
            ask_for_statistics(step, session);
            return false;
        }
    }
    write_reply(out, &step->draft, &step->counts);
    return true;
}

/* Takes ownership of the draft's text. */
static void submit_counts_step(struct call *call, const struct draft *draft) {
    const struct session *session = call->session;
    const struct command command = {.kind = COMMAND_INFO_KEYSPACE,
                                    .project = session_project(session),
                                    .token = session_access_token(&session->access)};
    struct counts_step *step = mem_zalloc(1, sizeof *step);
    step->draft = *draft;
    step->query = call->argc == 1 ? CHANNEL_QUERY_TOTALS : CHANNEL_QUERY_STATISTICS;
    step->base.done = continue_counts_step;
    step->base.release = release_counts_step;
    step->base.is_local = true;
    step->base.blocks = draft->needs_statistics;
    call_step_prepare(&step->base, session, &command, NULL, 0);
    call_submit_query(call, &step->base);
}

static void add_request_sections(const struct call *call, bool has_statistics,
                                 struct draft *draft) {
    const struct session_host *host = call->session->host;
    bool sees_node = host->requests != NULL && call->session->access.role != ROLE_TOKEN;
    for (unsigned i = 0; i < REQUEST_SECTIONS; i++) {
        if (!is_requested(call, request_sections[i].name, false)) {
            continue;
        }
        if (has_statistics) {
            draft->lacks_section[i] = draft->needs_statistics = true;
        } else if (sees_node && request_sections[i].write_node != NULL) {
            write_heading(&draft->text, request_sections[i].name);
            request_sections[i].write_node(host->requests, host->requests_at_reset, &draft->text);
        }
    }
}

/* Removes the lines after `start` for which the project has values of its own. */
static void remove_node_totals(struct draft *draft, size_t start) {
    struct buffer *text = &draft->text;
    struct slice rest = slice_make(text->data + start, text->size - start), line;
    text->size = start;
    while (slice_try_cut(&rest, '\n', &line)) {
        struct slice value = line;
        if (project_stats_has_field(slice_cut(&value, ':'))) {
            draft->needs_statistics = true;
        } else {
            memmove(text->data + text->size, line.data, line.size + 1);
            text->size += line.size + 1;
        }
    }
}

void verb_info(struct call *call) {
    bool shows_mode = is_wanted(call, "Cluster");
    bool shows_policy = is_wanted(call, "Memory");
    if ((shows_mode || shows_policy) && standalone_wait_begin(call->session)) {
        return;
    }
    bool is_standalone = shows_mode && session_is_standalone(call->session);
    int64_t policy =
        shows_policy ? session_cached_setting(call->session, PROJECT_SETTING_EVICTION) : 0;
    bool has_statistics = call->session->access.role == ROLE_TOKEN &&
                          call->session->host->statistics != NULL &&
                          session_has_level(call->session, MACHINE_LEVEL_6);
    const struct status *status = session_status(call->session);
    struct draft draft = {0};
    bool needs_counts = false;
    for (unsigned i = 0; i < SECTIONS; i++) {
        if (is_wanted(call, sections[i].name) && is_allowed(call, sections[i].name)) {
            write_heading(&draft.text, sections[i].name);
            size_t start = draft.text.size;
            write_section(&draft.text, status, i, is_standalone, policy);
            if (has_statistics) {
                remove_node_totals(&draft, start);
            }
            draft.counts_at[i] = sections[i].write_counts != NULL ? draft.text.size : 0;
            needs_counts |=
                sections[i].write_counts != NULL && sections[i].number != SECTION_CLIENTS;
        }
    }
    add_request_sections(call, has_statistics, &draft);
    bool describes_project = draft.needs_statistics || (needs_counts && has_own_counts(call));
    if (describes_project && session_access_has_project(&call->session->access)) {
        submit_counts_step(call, &draft);
        return;
    }
    struct counts counts = {0};
    if (!describes_project) {
        counts = counts_of_node(call->session->host, status);
    }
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
