#include "node/metrics/metrics.h"

#include <inttypes.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/shard_set.h"
#include "node/metrics/readiness.h"
#include "node/process/release.h"

/* --- a row of the table ------------------------------------------------------------------------
 */

struct row;

/* How /metrics reports a per-shard value if there are many shards. */
enum aggregation {
    NAMED, /* one series for each shard that select_shards() returns */
    MOST,  /* those series, and the maximum as shard="all" */
    SUM    /* only the sum, as shard="all" */
};

struct source {
    const struct shard_set *selected; /* shards that have series of their own */
    const struct status *status;
    const struct metrics_process *process;
    struct buffer *out;
    bool is_seconds; /* convert the value from milliseconds to seconds */
};

struct row {
    const char *name; /* in /metrics, or NULL if the row appears only in INFO */
    enum info_section section;
    const char *info_name; /* the name in INFO; the default is `name` without its prefix */
    const char *labels;    /* names, separated by ", " */
    const char *help;
    bool is_histogram;
    void (*write)(const struct source *source, const struct row *row);
    size_t offset; /* of the value in the struct that `write` reads */
    size_t size;   /* of the value, in bytes */
    enum aggregation many_shards_mode;
};

static void put_value(const struct source *source, uint64_t value) {
    if (source->is_seconds) {
        buffer_printf(source->out, " %" PRIu64 ".%03u\n", value / 1000, (unsigned)(value % 1000));
        return;
    }
    buffer_put_u8(source->out, ' ');
    buffer_put_decimal(source->out, value);
    buffer_put_u8(source->out, '\n');
}

static uint64_t field(const void *from, const struct row *row) {
    const void *at = (const char *)from + row->offset;
    switch (row->size) {
    case sizeof(bool):
        return *(const bool *)at;
    case sizeof(uint16_t):
        return *(const uint16_t *)at;
    case sizeof(unsigned):
        return *(const unsigned *)at;
    default:
        ASSERT(row->size == sizeof(uint64_t));
        return *(const uint64_t *)at;
    }
}

/* A label's value: backslash, quote and line feed are escaped. */
static void put_label(struct buffer *out, const uint8_t *text, size_t size) {
    for (size_t i = 0; i < size; i++) {
        if (text[i] == '\n') {
            buffer_append(out, "\\n", 2);
            continue;
        }
        if (text[i] == '\\' || text[i] == '"') {
            buffer_put_u8(out, '\\');
        }
        buffer_put_u8(out, text[i]);
    }
}

/* --- samples ---------------------------------------------------------------------------------- */

/* name{label="number"} */
static void put_numbered(const struct source *source, const struct row *row, const char *label,
                         uint64_t number) {
    buffer_put_text(source->out, row->name);
    buffer_put_u8(source->out, '{');
    buffer_put_text(source->out, label);
    buffer_put_text(source->out, "=\"");
    buffer_put_decimal(source->out, number);
    buffer_put_text(source->out, "\"}");
}

static void write_process(const struct source *source, const struct row *row) {
    buffer_put_text(source->out, row->name);
    put_value(source, field(source->process, row));
}

static void write_node(const struct source *source, const struct row *row) {
    buffer_put_text(source->out, row->name);
    put_value(source, field(source->status, row));
}

static void put_aggregate(const struct source *source, const struct row *row, uint64_t value) {
    buffer_put_text(source->out, row->name);
    buffer_put_text(source->out, "{shard=\"all\"}");
    put_value(source, value);
}

static uint64_t fold_shards(const struct status *status, const struct row *row) {
    uint64_t folded = 0;
    for (unsigned i = 0; i < status->n_shards; i++) {
        uint64_t value = field(&status->shards[i], row);
        folded = row->many_shards_mode == SUM ? folded + value : value > folded ? value : folded;
    }
    return folded;
}

static void write_shards(const struct source *source, const struct row *row) {
    if (status_has_many_shards(source->status) && row->many_shards_mode != NAMED) {
        put_aggregate(source, row, fold_shards(source->status, row));
    }
    if (status_has_many_shards(source->status) && row->many_shards_mode == SUM) {
        return;
    }
    SHARD_SET_EACH (i, source->selected) {
        put_numbered(source, row, "shard", i);
        put_value(source, field(&source->status->shards[i], row));
    }
}

/* The collector decides this, as it does for /readyz. The leader's ID would not tell: it is 0
 * during a transfer, and a replica that does not vote remembers a leader that is gone. */
static bool is_leaderless(const struct status_shard *shard) {
    return shard->fault == SHARD_NO_LEADER;
}

static void write_counts(const struct source *source, const struct row *row) {
    const struct status *status = source->status;
    struct {
        const char *state;
        unsigned n;
    } counts[] = {{"all", status->n_shards}, {"led", 0}, {"leaderless", 0}, {"unready", 0}};
    for (unsigned i = 0; i < status->n_shards; i++) {
        counts[1].n += status->shards[i].role == STATUS_LEADER;
        counts[2].n += is_leaderless(&status->shards[i]);
        counts[3].n += status->shards[i].fault != SHARD_HEALTHY;
    }
    for (size_t i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        buffer_printf(source->out, "%s{state=\"%s\"} %u\n", row->name, counts[i].state,
                      counts[i].n);
    }
}

static void write_peers(const struct source *source, const struct row *row) {
    for (unsigned i = 0; i < source->status->n_nodes; i++) {
        const struct status_node *node = &source->status->nodes[i];
        if (node->id != source->status->node_id) {
            put_numbered(source, row, "node", node->id);
            put_value(source, field(node, row));
        }
    }
}

static void write_build(const struct source *source, const struct row *row) {
    const struct status *status = source->status;
    buffer_printf(source->out, "%s{version=\"%s\",build_id=\"%s\",cluster=\"%s\",node=\"%u\"} 1\n",
                  row->name, release_name(), source->process->build_id, status->cluster,
                  status->node_id);
}

static void write_ready(const struct source *source, const struct row *row) {
    buffer_printf(source->out, "%s %d\n", row->name, readiness_can_serve(source->status));
}

static void write_certificates(const struct source *source, const struct row *row) {
    const struct status *status = source->status;
    if (status->clients_certificate_s > 0) {
        buffer_printf(source->out, "%s{use=\"clients\"} %" PRIu64 "\n", row->name,
                      status->clients_certificate_s);
    }
    if (status->peers_certificate_s > 0) {
        buffer_printf(source->out, "%s{use=\"peers\"} %" PRIu64 "\n", row->name,
                      status->peers_certificate_s);
    }
}

static void write_ca(const struct source *source, const struct row *row) {
    if (source->status->ca_expiry_s > 0) {
        buffer_printf(source->out, "%s %" PRIu64 "\n", row->name, source->status->ca_expiry_s);
    }
}

static void write_logins(const struct source *source, const struct row *row) {
    static const char *const kinds[LOGIN_KINDS] = {[LOGIN_PROJECT] = "project",
                                                   [LOGIN_SERVICE] = "service",
                                                   [LOGIN_ADMIN] = "admin",
                                                   [LOGIN_CERTIFICATE] = "certificate",
                                                   [LOGIN_NAMED] = "credential"};
    static const char *const results[LOGIN_RESULTS] = {
        [LOGIN_GOOD] = "good", [LOGIN_WRONG] = "wrong", [LOGIN_THROTTLED] = "throttled"};
    for (unsigned i = 0; i < LOGIN_KINDS; i++) {
        for (unsigned k = 0; k < LOGIN_RESULTS; k++) {
            /* Valid certificates are not counted, and certificates are never throttled. */
            if (i != LOGIN_CERTIFICATE || k == LOGIN_WRONG) {
                buffer_printf(source->out, "%s{as=\"%s\",result=\"%s\"} %" PRIu64 "\n", row->name,
                              kinds[i], results[k], source->status->logins.counts[i][k]);
            }
        }
    }
}

static void write_bounds(const struct source *source, const struct row *row) {
    for (unsigned i = 0; i < CLIENT_LIMIT_KINDS; i++) {
        buffer_printf(source->out, "%s{limit=\"%s\"} %" PRIu64 "\n", row->name,
                      client_limit_name((enum client_limit)i), source->status->bounds.reached[i]);
    }
}

static void write_memory_kinds(const struct source *source, const struct row *row) {
    for (enum memory_kind kind = 0; kind < MEMORY_KINDS; kind++) {
        buffer_printf(source->out, "%s{kind=\"%s\"}", row->name, memory_kind_name(kind));
        put_value(source, source->status->memory_bytes[kind]);
    }
}

static void write_memory_holders(const struct source *source, const struct row *row) {
    const struct memory_holders *holders = &source->status->memory_holders;
    for (unsigned i = 0; i < holders->n && source->status->top.most > 0; i++) {
        buffer_printf(source->out, "%s{project=\"", row->name);
        put_label(source->out, holders->list[i].name, holders->list[i].name_size);
        buffer_put_text(source->out, "\"}");
        put_value(source, holders->list[i].bytes);
    }
}

static void write_waits(const struct source *source, const struct row *row) {
    for (unsigned i = WAIT_NONE + 1; i < WAIT_REASONS; i++) {
        uint64_t ms = source->status->waited_ms[i];
        buffer_printf(source->out, "%s{reason=\"%s\"} %" PRIu64 ".%03u\n", row->name,
                      wait_reason_name(i), ms / 1000, (unsigned)(ms % 1000));
    }
}

const char *status_role_name(enum status_role role) {
    static const char *const names[STATUS_ROLES] = {
        [STATUS_LEADER] = "leader",       [STATUS_FOLLOWER] = "follower",
        [STATUS_CANDIDATE] = "candidate", [STATUS_STANDBY] = "standby",
        [STATUS_READER] = "reader",       [STATUS_NONE] = "none"};
    return names[role];
}

static void write_roles(const struct source *source, const struct row *row) {
    SHARD_SET_EACH (i, source->selected) {
        for (unsigned role = 0; role < STATUS_ROLES; role++) {
            buffer_printf(source->out, "%s{shard=\"%u\",role=\"%s\"} %d\n", row->name, i,
                          status_role_name((enum status_role)role),
                          source->status->shards[i].role == (enum status_role)role);
        }
    }
}

static void write_staleness(const struct source *source, const struct row *row) {
    SHARD_SET_EACH (i, source->selected) {
        if (source->status->shards[i].has_staleness) {
            put_numbered(source, row, "shard", i);
            put_value(source, source->status->shards[i].staleness_ms);
        }
    }
}

static void write_offsets(const struct source *source, const struct row *row) {
    SHARD_SET_EACH (i, source->selected) {
        const struct status_shard *shard = &source->status->shards[i];
        int64_t offset_ms = shard->clock_offset_ms;
        uint64_t size_ms = offset_ms < 0 ? (uint64_t)-offset_ms : (uint64_t)offset_ms;
        if (shard->knows_time) {
            buffer_printf(source->out, "%s{shard=\"%u\"} %s%" PRIu64 ".%03u\n", row->name, i,
                          offset_ms < 0 ? "-" : "", size_ms / 1000, (unsigned)(size_ms % 1000));
        }
    }
}

static void write_shards_ready(const struct source *source, const struct row *row) {
    SHARD_SET_EACH (i, source->selected) {
        put_numbered(source, row, "shard", i);
        put_value(source, source->status->shards[i].fault == SHARD_HEALTHY);
    }
}

/* Returns the number of entries that the node has not acknowledged, even if it is not a member
 * yet. */
static uint64_t lag_of(const struct status_shard *shard, uint64_t node) {
    uint64_t match = 0;
    for (unsigned i = 0; i < shard->n_members; i++) {
        match = shard->members[i].id == node ? shard->members[i].match : match;
    }
    return shard->last > match ? shard->last - match : 0;
}

/* With replica placement, most nodes are not meant to have the shard. */
static bool is_expected_follower(const struct status *status, const struct status_shard *shard,
                                 uint64_t node) {
    bool has_it = status->replicas == 0;
    for (unsigned i = 0; i < shard->n_members; i++) {
        has_it = has_it || shard->members[i].id == node;
    }
    return has_it && node != status->node_id;
}

static void write_follower_lag(const struct source *source, const struct row *row) {
    const struct status *status = source->status;
    SHARD_SET_EACH (i, source->selected) {
        const struct status_shard *shard = &status->shards[i];
        for (unsigned k = 0; k < status->n_nodes && shard->role == STATUS_LEADER; k++) {
            uint32_t id = status->nodes[k].id;
            if (is_expected_follower(status, shard, id)) {
                buffer_printf(source->out, "%s{shard=\"%u\",node=\"%u\"} %" PRIu64 "\n", row->name,
                              i, id, lag_of(shard, id));
            }
        }
    }
}

static void write_project_counts(const struct source *source, const struct row *row) {
    bool are_many = status_has_many_shards(source->status);
    uint64_t sum = 0;
    for (unsigned i = 0; i < source->status->n_shards; i++) {
        const struct status_shard *shard = &source->status->shards[i];
        sum += shard->has_projects ? field(shard, row) : 0;
        if (shard->has_projects && !are_many) {
            put_numbered(source, row, "shard", i);
            put_value(source, field(shard, row));
        }
    }
    if (are_many) {
        put_aggregate(source, row, sum);
    }
}

static void write_projects(const struct source *source, const struct row *row) {
    const struct machine_top *top = &source->status->top;
    for (unsigned i = 0; i < top->n; i++) {
        const struct machine_top_entry *entry = &top->entries[i];
        buffer_printf(source->out, "%s{project=\"", row->name);
        put_label(source->out, entry->name, entry->name_size);
        buffer_printf(source->out, "\",shard=\"%u\"}", entry->shard);
        put_value(source, field(entry, row));
    }
}

static void write_results(const struct source *source, const struct row *row) {
    const struct requests *requests = &source->status->requests;
    const char *name;
    for (unsigned i = 0; i < REQUESTS_VERBS; i++) {
        for (unsigned k = 0; (name = requests_result_name(k)) != NULL; k++) {
            if (requests->verbs[i].results[k] > 0) {
                buffer_printf(source->out, "%s{command=\"%s\",result=\"%s\"} %" PRIu64 "\n",
                              row->name, requests_verb_name(i), name,
                              requests->verbs[i].results[k]);
            }
        }
    }
}

/* Counts the requests that the cluster could not serve, by error. Every series exists from the
 * start, because rate() misses the first increment of a new one. Logins, including throttled ones,
 * have their own metric. */
static void write_unserved(const struct source *source, const struct row *row) {
    for (unsigned i = 0; i < REQUESTS_UNSERVED; i++) {
        const char *name;
        uint64_t count = requests_unserved(&source->status->requests, i, &name);
        buffer_printf(source->out, "%s{result=\"%s\"} %" PRIu64 "\n", row->name, name, count);
    }
}

/* `label` is a name="value" pair, or empty. */
static void put_histogram(struct buffer *out, const char *name, const char *label,
                          const struct histogram *histogram) {
    uint64_t count = 0;
    for (unsigned i = 0; i < HISTOGRAM_BOUNDS; i++) {
        count += histogram->counts[i];
        buffer_printf(out, "%s_bucket{%s%sle=\"%g\"} %" PRIu64 "\n", name, label,
                      *label != '\0' ? "," : "", (double)histogram_bounds_us[i] / 1e6, count);
    }
    count += histogram->counts[HISTOGRAM_BOUNDS];
    buffer_printf(out, "%s_bucket{%s%sle=\"+Inf\"} %" PRIu64 "\n", name, label,
                  *label != '\0' ? "," : "", count);
    const char *open = *label != '\0' ? "{" : "";
    const char *close = *label != '\0' ? "}" : "";
    buffer_printf(out, "%s_sum%s%s%s %" PRIu64 ".%06u\n", name, open, label, close,
                  histogram->sum_us / 1000000, (unsigned)(histogram->sum_us % 1000000));
    buffer_printf(out, "%s_count%s%s%s %" PRIu64 "\n", name, open, label, close, count);
}

static void write_durations(const struct source *source, const struct row *row) {
    const struct requests *requests = &source->status->requests;
    char label[64];
    for (unsigned i = 0; i < REQUESTS_VERBS; i++) {
        const struct histogram *duration = &requests->verbs[i].duration;
        if (histogram_count(duration) > 0) {
            snprintf(label, sizeof label, "command=\"%s\"", requests_verb_name(i));
            put_histogram(source->out, row->name, label, duration);
        }
    }
}

static void write_syncs(const struct source *source, const struct row *row) {
    put_histogram(source->out, row->name, "", &source->status->log.sync);
}

/* --- the table -------------------------------------------------------------------------------- */

#define MEMBER(type, member) .offset = offsetof(type, member), .size = sizeof(((type *)0)->member)
#define FIGURES .section = SECTION_FIGURES
#define AT(info, name) .section = SECTION_##info, .info_name = (name)
#define ROW_OF_NODE(member, name, help, ...)                                                       \
    {name, __VA_ARGS__, .labels = "", help, .write = write_node, MEMBER(struct status, member)},

static const struct row rows[] = {
#define FIGURE(type, member, name, info, help) ROW_OF_NODE(member, name, help, info)
#define OF_NODE(member, name, info, help) ROW_OF_NODE(member, name, help, info)
#define SHARD_FIGURE(type, member, name, info_name, many_shards_mode, help)                        \
    OF_SHARD(member, name, info_name, many_shards_mode, help)
#define OF_SHARD(member, name, info_name, fold, help)                                              \
    {name,                                                                                         \
     SECTION_SHARDS,                                                                               \
     info_name,                                                                                    \
     "shard",                                                                                      \
     help,                                                                                         \
     false,                                                                                        \
     write_shards,                                                                                 \
     MEMBER(struct status_shard, member),                                                          \
     .many_shards_mode = fold},
#define OF_EACH(write, type, member, name, labels, help)                                           \
    {name, SECTION_NONE, NULL, labels, help, false, write, MEMBER(type, member)},
#define SERIES(write, name, labels, help)                                                          \
    {name, SECTION_NONE, NULL, labels, help, false, write, 0, 0, NAMED},
#define HISTOGRAM(write, name, labels, help)                                                       \
    {name, SECTION_NONE, NULL, labels, help, true, write, 0, 0, NAMED},
#include "node/metrics/figures.def"
};

enum { ROWS = sizeof rows / sizeof rows[0] };

/* --- for Prometheus --------------------------------------------------------------------------- */

static const char *type_of(const struct row *row) {
    static const char counter[] = "_total";
    size_t size = strlen(row->name);
    size_t end = sizeof counter - 1;
    bool counts = size > end && strcmp(row->name + size - end, counter) == 0;
    return row->is_histogram ? "histogram" : counts ? "counter" : "gauge";
}

enum {
    SELECTED_MAX = 32,
    NOTABLE_LAG = 1000 /* more entries than are in flight under full load */
};

static bool needs_attention(const struct status_shard *shard) {
    bool lags = shard->apply_lag > NOTABLE_LAG;
    for (unsigned i = 0; i < shard->n_members && shard->role == STATUS_LEADER; i++) {
        lags = lags || lag_of(shard, shard->members[i].id) > NOTABLE_LAG;
    }
    return lags || shard->fault != SHARD_HEALTHY || shard->snapshot.sending;
}

static void select_matching(const struct status *status,
                            bool (*is)(const struct status_shard *shard),
                            struct shard_set *selected) {
    for (unsigned i = 0; i < status->n_shards && shard_set_count(selected) < SELECTED_MAX; i++) {
        if (is(&status->shards[i])) {
            shard_set_add(selected, i);
        }
    }
}

/* Returns the shards that get their own series. If there are many, these are shard 0, which shows
 * the node's role, and the shards with the worst problems. */
static struct shard_set select_shards(const struct status *status) {
    if (!status_has_many_shards(status)) {
        return shard_set_all(status->n_shards);
    }
    struct shard_set selected = shard_set_all(1);
    select_matching(status, is_leaderless, &selected);
    select_matching(status, needs_attention, &selected);
    return selected;
}

void metrics_render(const struct status *status, const struct metrics_process *process,
                    struct buffer *out) {
    const struct shard_set selected = select_shards(status);
    for (const struct row *row = rows; row < rows + ROWS; row++) {
        if (row->name != NULL) {
            const struct source source = {&selected, status, process, out,
                                          strstr(row->name, "_seconds") != NULL};
            buffer_printf(out, "# HELP %s %s\n", row->name, row->help);
            buffer_printf(out, "# TYPE %s %s\n", row->name, type_of(row));
            row->write(&source, row);
        }
    }
}

void metrics_describe(struct buffer *out) {
    for (const struct row *row = rows; row < rows + ROWS; row++) {
        if (row->name != NULL) {
            bool has_labels = row->labels[0] != '\0';
            buffer_printf(out, "| `%s%s%s%s` | %s%s |\n", row->name, has_labels ? "{" : "",
                          row->labels, has_labels ? "}" : "", row->help,
                          row->is_histogram ? " (histogram)" : "");
        }
    }
}

/* --- for INFO --------------------------------------------------------------------------------- */

static void put_field(struct buffer *out, const struct row *row, char between, uint64_t value) {
    static const char prefix[] = "invokekv_";
    ASSERT(row->info_name != NULL || row->name != NULL);
    buffer_put_text(out, row->info_name != NULL ? row->info_name : row->name + sizeof prefix - 1);
    buffer_put_u8(out, (uint8_t)between);
    buffer_put_decimal(out, value);
}

void metrics_write_info(const struct status *status, enum info_section section,
                        struct buffer *out) {
    for (const struct row *row = rows; row < rows + ROWS; row++) {
        if (row->write == write_node && row->section == section) {
            uint64_t value = field(status, row);
            bool is_seconds = row->name != NULL && strstr(row->name, "_seconds") != NULL;
            /* The value is rounded up, because an age of 0 means "none". */
            put_field(out, row, ':', is_seconds ? (value + 999) / 1000 : value);
            buffer_put_text(out, "\r\n");
        }
    }
}

void metrics_write_shard_info(const struct status_shard *shard, struct buffer *out) {
    for (const struct row *row = rows; row < rows + ROWS; row++) {
        if (row->write == write_shards && row->info_name != NULL) {
            buffer_put_u8(out, ',');
            put_field(out, row, '=', field(shard, row));
        }
    }
}
