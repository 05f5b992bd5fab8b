#include "protocol/health/node_info.h"

#include <stddef.h>
#include <string.h>

#include "base/json.h"
#include "base/mem.h"
#include "base/number.h"

static uint64_t read_number(struct slice text) {
    int64_t number = 0;
    return number_parse_integer(text, &number) && number > 0 ? (uint64_t)number : 0;
}

static void copy_text(char *to, struct slice text) {
    size_t size = text.size < INFO_TEXT_SIZE - 1 ? text.size : INFO_TEXT_SIZE - 1;
    for (size_t i = 0; i < size; i++) {
        to[i] = text.data[i] > 0x20 && text.data[i] < 0x7F ? (char)text.data[i] : '?';
    }
    to[size] = '\0';
}

/* Each line is compared with dozens of words, most of which differ in their first letter. */
static bool equals_word(struct slice text, const char *word) {
    return (text.size == 0 || text.data[0] == (uint8_t)word[0]) &&
           slice_equal(text, slice_of(word));
}

static void parse_shard(struct shard_info *shard, struct slice fields) {
    shard->is_known = true;
    while (fields.size > 0) {
        struct slice value = slice_cut(&fields, ',');
        struct slice name = slice_cut(&value, '=');
        if (equals_word(name, "role")) {
            copy_text(shard->role, value);
            shard->leads = equals_word(value, "leader");
        }
        struct {
            const char *name;
            uint64_t *to;
        } numbers[] = {{"leader", &shard->leader},       {"term", &shard->term},
                       {"commit", &shard->commit},       {"applied", &shard->applied},
                       {"keys", &shard->keys},           {"bytes", &shard->bytes},
                       {"voters", &shard->voters},       {"clock", &shard->clock_ms},
                       {"successor", &shard->successor}, {"corrupt", &shard->corrupt},
                       {"suspect", &shard->suspect},     {"last", &shard->last}};
        for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
            if (equals_word(name, numbers[i].name)) {
                *numbers[i].to = read_number(value);
            }
        }
    }
}

/* Copies text for display. Spaces and valid UTF-8 are kept. Control characters, including those
 * above U+007F, are replaced so that they cannot affect a terminal. */
static void copy_words(char *to, size_t size, struct slice text) {
    size_t length = text.size < size - 1 ? text.size : size - 1;
    size_t valid = utf8_valid_size(slice_make(text.data, length));
    for (size_t i = 0; i < length; i++) {
        uint8_t c = text.data[i];
        bool is_c1 = i > 0 && text.data[i - 1] == 0xC2 && c < 0xA0;
        bool is_plain = c >= 0x20 && c < 0x7F;
        to[i] = is_plain || (c >= 0x80 && i < valid && !is_c1) ? (char)c : '?';
        if (is_c1) {
            to[i - 1] = '?';
        }
    }
    to[length] = '\0';
}

static void parse_members(struct shard_info *shard, struct slice fields) {
    size_t n_fields = 1;
    for (size_t i = 0; i < fields.size && n_fields < INFO_NODES; i++) {
        n_fields += fields.data[i] == ',';
    }
    shard->members = mem_realloc(shard->members, n_fields * sizeof *shard->members);
    shard->n_members = 0;
    while (fields.size > 0) {
        struct slice value = slice_cut(&fields, ',');
        struct slice name = slice_cut(&value, '=');
        if (equals_word(name, "changing")) {
            shard->is_changing = equals_word(value, "1");
        } else if (read_number(name) > 0 && shard->n_members < INFO_NODES) {
            struct slice kind = slice_cut(&value, '+'); /* 12, standby, reader+12 or copy+12 */
            bool is_learner = equals_word(kind, "standby");
            bool is_copy = equals_word(kind, "copy");
            bool votes = !is_learner && !is_copy && !equals_word(kind, "reader");
            shard->members[shard->n_members++] =
                (struct member_info){.id = read_number(name),
                                     .votes = votes,
                                     .is_learner = is_learner,
                                     .is_copy = is_copy,
                                     .behind = read_number(votes ? kind : value)};
        }
    }
}

/* The format is "ENTRY OPERATION PROJECT". */
static void parse_bad_entry(struct shard_info *shard, struct slice words) {
    shard->bad_entry = read_number(slice_cut(&words, ' '));
    shard->bad_operation = read_number(slice_cut(&words, ' '));
    shard->bad_project = mem_realloc(shard->bad_project, LIMIT_PROJECT_NAME + 1);
    copy_words(shard->bad_project, LIMIT_PROJECT_NAME + 1, words);
}

/* Returns n_links if the peer is not listed. */
static unsigned find_link(const struct node_info *node, uint64_t id) {
    unsigned i = 0;
    while (i < node->n_links && node->links[i].id != id) {
        i++;
    }
    return i;
}

/* Finds or adds the entry for a peer. Returns NULL if the ID is 0 or the table is full. */
static struct link_info *find_or_add_link(struct node_info *node, uint64_t id) {
    unsigned i = find_link(node, id);
    if (id == 0 || i == INFO_NODES) {
        return NULL;
    }
    if (i == node->n_links) {
        node->links[node->n_links++] = (struct link_info){.id = id};
    }
    return &node->links[i];
}

static void parse_link(struct node_info *node, uint64_t id, struct slice fields) {
    struct link_info *link = find_or_add_link(node, id);
    while (fields.size > 0 && link != NULL) {
        struct slice value = slice_cut(&fields, ',');
        struct slice name = slice_cut(&value, '=');
        if (equals_word(name, "connected")) {
            link->is_up = equals_word(value, "1");
        } else if (equals_word(name, "role")) {
            link->is_reader = equals_word(value, "reader");
        }
    }
}

static void parse_refusal(struct node_info *node, struct slice words, bool is_own) {
    struct link_info *link = find_or_add_link(node, read_number(slice_cut(&words, ' ')));
    if (link != NULL) {
        copy_words(is_own ? link->refuses : link->refused_by, INFO_REASON_SIZE, words);
    }
}

/* Parses a name that consists of `word` and a number, such as "shard12". */
static bool parse_numbered(struct slice name, const char *word, uint64_t *number) {
    size_t size = strlen(word);
    return slice_has_prefix(name, word) &&
           number_parse_range(slice_make(name.data + size, name.size - size), 0, INT64_MAX, number);
}

/* The format is "TASK HOST REASON". */
static void parse_backup_failure(struct node_info *node, struct slice words) {
    if (node->n_backup_failures < INFO_BACKUP_FAILURES) {
        struct backup_failure_info *failure = &node->backup_failures[node->n_backup_failures++];
        copy_text(failure->task, slice_cut(&words, ' '));
        copy_text(failure->host, slice_cut(&words, ' '));
        copy_words(failure->reason, sizeof failure->reason, words);
    }
}

/* Returns false if the line is not about backups. */
static bool parse_backups(struct node_info *node, struct slice name, struct slice value) {
    if (equals_word(name, "backup_is_missing")) {
        node->backup_is_missing = equals_word(value, "1");
    } else if (equals_word(name, "archive_age_s")) {
        node->knows_archive = true;
        node->archive_age_s = read_number(value);
    } else if (equals_word(name, "trouble")) {
        parse_backup_failure(node, value);
    } else {
        return false;
    }
    return true;
}

/* Parses "BYTES NAME". A later report replaces the size of the same name. */
static void parse_memory_part(struct memory_parts *parts, struct slice words) {
    char name[LIMIT_PROJECT_NAME + 1];
    uint64_t bytes = read_number(slice_cut(&words, ' '));
    copy_words(name, sizeof name, words);
    unsigned i = 0;
    while (i < parts->n && strcmp(parts->list[i].name, name) != 0) {
        i++;
    }
    if (i == INFO_MEMORY_PARTS) {
        return;
    }
    if (i == parts->n) {
        parts->list[parts->n++].name = mem_strdup(name);
    }
    parts->list[i].bytes = bytes;
}

static void free_memory_parts(struct memory_parts *parts) {
    while (parts->n > 0) {
        mem_free(parts->list[--parts->n].name);
    }
}

static void put_memory_parts(const struct memory_parts *parts, const char *name, const char *label,
                             struct buffer *out) {
    json_open(out, name, '[');
    for (unsigned i = 0; i < parts->n; i++) {
        json_open(out, NULL, '{');
        json_put_text(out, label, parts->list[i].name);
        json_put_unsigned(out, "bytes", parts->list[i].bytes);
        json_close(out, '}');
    }
    json_close(out, ']');
}

static void parse_health(struct node_info *node, struct slice name, struct slice value) {
    if (equals_word(name, "ready")) {
        node->is_ready = equals_word(value, "1");
    } else if (equals_word(name, "unready") && node->n_unready++ == 0) {
        copy_words(node->unready, sizeof node->unready, value);
        node->unready_code = reason_of(node->unready);
    } else if (equals_word(name, "wall_clock_ahead_s")) {
        node->knows_wall_clock = number_parse_integer(value, &node->wall_clock_ahead_s);
    } else if (equals_word(name, "memory_kind")) {
        parse_memory_part(&node->memory_kinds, value);
    } else if (equals_word(name, "memory_holder")) {
        parse_memory_part(&node->memory_holders, value);
    } else if (equals_word(name, "outage")) {
        node->can_serve = equals_word(value, "partial");
    } else if (equals_word(name, "draining") && node->n_draining < INFO_NODES) {
        node->n_draining += parse_numbered(value, "node", &node->draining[node->n_draining]);
    } else if (equals_word(name, "order")) {
        copy_words(node->order, sizeof node->order, value);
        struct slice verb = slice_cut(&value, ' ');
        node->member_change_node = read_number(value);
        node->member_change_drains = equals_word(verb, "remove") || equals_word(verb, "drain");
    } else if (equals_word(name, "refuses") || equals_word(name, "refused_by")) {
        parse_refusal(node, value, equals_word(name, "refuses"));
    }
}

static const struct {
    const char *field; /* the name in the report */
    const char *name;  /* the name in JSON, or NULL to omit it */
    size_t offset;
} metrics[] = {
#define AT(member) offsetof(struct node_info, member)
    {"node_id", NULL, AT(id)},
    {"shards", NULL, AT(n_shards)},
    {"replicas", NULL, AT(replicas)},
    {"splits", NULL, AT(splits)},
    {"shards_young", NULL, AT(n_new)},
    {"split_child", NULL, AT(split_child)},
    {"split_parent", NULL, AT(split_parent)},
    {"split_age_s", NULL, AT(split_age_s)},
    {"uptime_in_seconds", "uptime_s", AT(uptime_s)},
    {"requests", "requests_total", AT(requests_total)},
    {"requests_per_1000s", NULL, AT(requests_per_1000s)},
    {"errors_per_1000s", NULL, AT(errors_per_1000s)},
    {"unserved_per_1000s", NULL, AT(unserved_per_1000s)},
    {"latency_p50_us", "latency_p50_us", AT(latency_p50_us)},
    {"latency_p99_us", "latency_p99_us", AT(latency_p99_us)},
    {"connected_clients", "connections", AT(connections)},
    {"maxclients", "connections_max", AT(connections_max)},
    {"used_memory_rss", "memory_bytes", AT(memory_bytes)},
    {"maxmemory", "memory_max_bytes", AT(memory_max_bytes)},
    {"memory_pressure", NULL, AT(memory_pressure)},
    {"disk_free_bytes", "disk_free_bytes", AT(disk_free_bytes)},
    {"disk_total_bytes", "disk_total_bytes", AT(disk_total_bytes)},
    {"disk_reserve_bytes", "disk_reserve_bytes", AT(disk_reserve_bytes)},
    {"digest_mismatches", "digest_mismatches", AT(digest_mismatches)},
    {"crash_loop_s", NULL, AT(crash_loop_s)},
    {"disk_stall_seconds", NULL, AT(disk_stall_s)},
    {"apply_stall_seconds", NULL, AT(apply_stall_s)},
    {"unstable_seconds", NULL, AT(unstable_s)},
    {"recent_corruptions", NULL, AT(recent_corruptions)},
    {"quarantined_at_ms", NULL, AT(quarantined_at_ms)},
    {"rebuilt_at_ms", NULL, AT(rebuilt_at_ms)},
    {"cluster_time_error_seconds", NULL, AT(clock_error_s)},
    {"feature_level", NULL, AT(level)},
    {"feature_level_newest", NULL, AT(level_newest)},
    {"feature_level_rises_in_ms", NULL, AT(level_rises_ms)},
    {"clients_certificate_s", NULL, AT(clients_certificate_s)},
    {"peers_certificate_s", NULL, AT(peers_certificate_s)},
    {"ca_expiry_s", NULL, AT(ca_expiry_s)},
    {"tls_usable_until_s", NULL, AT(tls_usable_until_s)},
    {"backup_age_s", NULL, AT(backup_age_s)},
    {"backup_proved_s", NULL, AT(backup_verified_s)},
    {"backup_newest_s", NULL, AT(backup_newest_s)},
    {"backup_next_s", NULL, AT(backup_next_s)},
#undef AT
};
enum { METRICS = sizeof metrics / sizeof metrics[0] };

/* Returns false if the name is not in the table. */
static bool parse_metric(struct node_info *node, struct slice name, struct slice value) {
    for (size_t i = 0; i < METRICS; i++) {
        if (equals_word(name, metrics[i].field)) {
            *(uint64_t *)((char *)node + metrics[i].offset) = read_number(value);
            return true;
        }
    }
    return false;
}

void node_info_put_metrics(const struct node_info *node, struct buffer *out) {
    for (size_t i = 0; i < METRICS; i++) {
        if (metrics[i].name != NULL && node->n_shards > 0) {
            json_put_unsigned(out, metrics[i].name,
                              *(const uint64_t *)((const char *)node + metrics[i].offset));
        } else if (metrics[i].name != NULL) {
            json_put_null(out, metrics[i].name);
        }
    }
    put_memory_parts(&node->memory_kinds, "memory_kinds", "kind", out);
    put_memory_parts(&node->memory_holders, "memory_holders", "project", out);
}

static void keep_metric(struct node_info *node, struct slice name, struct slice value) {
    struct metric_info metric;
    if (name.size == 0 || !number_parse_integer(value, &metric.value)) {
        return;
    }
    copy_text(metric.name, name);
    unsigned i = 0;
    while (i < node->n_metrics && (node->metrics[i].name[0] != metric.name[0] ||
                                   strcmp(node->metrics[i].name, metric.name) != 0)) {
        i++;
    }
    if (i < INFO_METRICS) {
        node->metrics[i] = metric;
        node->n_metrics += i == node->n_metrics;
    }
}

void node_info_put_all_metrics(const struct node_info *node, struct buffer *out) {
    json_open(out, "figures", '{');
    for (unsigned i = 0; i < node->n_metrics; i++) {
        json_put_integer(out, node->metrics[i].name, node->metrics[i].value);
    }
    json_close(out, '}');
}

/* A report gives the number of shards first, so the array is normally allocated only once. */
static struct shard_info *shard_entry(struct node_info *node, uint64_t shard) {
    if (shard >= node->n_shard_entries) {
        bool is_within = shard < node->n_shards && node->n_shards <= INFO_SHARDS;
        unsigned n = (unsigned)(is_within ? node->n_shards : shard + 1);
        node->shards = mem_realloc(node->shards, n * sizeof *node->shards);
        memset(node->shards + node->n_shard_entries, 0,
               (n - node->n_shard_entries) * sizeof *node->shards);
        node->n_shard_entries = n;
    }
    return &node->shards[shard];
}

/* Returns false if the line is not about a shard. */
static bool parse_of_shard(struct node_info *node, struct slice name, struct slice value) {
    uint64_t number;
    if (parse_numbered(name, "shard", &number) && number < INFO_SHARDS) {
        parse_shard(shard_entry(node, number), value);
    } else if (parse_numbered(name, "members", &number) && number < INFO_SHARDS) {
        parse_members(shard_entry(node, number), value);
    } else if (parse_numbered(name, "bad_entry", &number) && number < INFO_SHARDS) {
        parse_bad_entry(shard_entry(node, number), value);
    } else {
        return false;
    }
    return true;
}

static void parse_line(struct node_info *node, struct slice name, struct slice value) {
    uint64_t number;
    if (parse_of_shard(node, name, value)) { /* the most common case */
        return;
    }
    if (equals_word(name, "zone")) { /* A zone's name may look like a number. */
        copy_text(node->zone, value);
        return;
    }
    keep_metric(node, name, value);
    if (parse_metric(node, name, value)) {
        return;
    }
    if (equals_word(name, "invoke_kv_version")) {
        copy_text(node->version, value);
    } else if (equals_word(name, "disk_has_space")) {
        node->disk_is_full = equals_word(value, "0");
    } else if (parse_numbered(name, "node", &number)) {
        parse_link(node, number, value);
    } else if (!parse_backups(node, name, value)) {
        parse_health(node, name, value);
    }
}

bool node_info_line(struct slice *report, struct slice *name, struct slice *value) {
    if (report->size == 0) {
        return false;
    }
    *value = slice_cut(report, '\n');
    value->size -= value->size > 0 && value->data[value->size - 1] == '\r';
    *name = slice_cut(value, ':');
    return true;
}

void node_info_parse(struct node_info *node, struct slice report) {
    struct slice name, value;
    while (node_info_line(&report, &name, &value)) {
        parse_line(node, name, value);
    }
}

void node_info_free(struct node_info *node) {
    for (unsigned i = 0; i < node->n_shard_entries; i++) {
        mem_free(node->shards[i].members);
        mem_free(node->shards[i].bad_project);
    }
    mem_free(node->shards);
    node->shards = NULL;
    node->n_shard_entries = 0;
    free_memory_parts(&node->memory_kinds);
    free_memory_parts(&node->memory_holders);
}

const struct shard_info *node_info_shard(const struct node_info *node, unsigned shard) {
    static const struct shard_info unreported = {.is_known = false};
    return shard < node->n_shard_entries ? &node->shards[shard] : &unreported;
}

bool node_info_has_shard(const struct node_info *node, unsigned shard) {
    const struct shard_info *info = node_info_shard(node, shard);
    return info->is_known && strcmp(info->role, "none") != 0;
}

const struct link_info *node_info_link(const struct node_info *node, uint64_t id) {
    unsigned i = find_link(node, id);
    return i < node->n_links ? &node->links[i] : NULL;
}
