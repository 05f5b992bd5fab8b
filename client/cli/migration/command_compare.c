/* The `compare` command. It scans the source and compares fingerprints in batches, and then walks
 * the project for keys that the source lacks. Its memory does not depend on the number or length of
 * keys.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json.h"
#include "base/plural.h"
#include "client/cli/commands.h"
#include "client/cli/diff/fingerprint.h"
#include "client/cli/keys/walk.h"
#include "client/cli/migration/source_options.h"
#include "client/cli/progress.h"
#include "client/cli/redis/redis_collection.h"
#include "client/cli/redis/redis_keyv.h"
#include "client/cli/transfer/cli_runner.h"
#include "client/cli/transfer/import_file.h"
#include "formats/input/field.h"
#include "formats/transfer/export.h"
#include "os/clock.h"
#include "protocol/slot.h"

enum { TOLERANCE_MS = 5000, GROUP_BYTES = 1024 * 1024, DETAIL_SIZE = 128 };

/* What one side has for a key. */
struct summary {
    const char *type; /* NULL if the key is missing */
    struct fingerprint fingerprint;
    int64_t expires_ms; /* on this host's monotonic clock; 0 for never */
};

struct comparison {
    struct cli *cli;
    struct redis_selection selection;
    struct redis_nodes nodes;
    struct redis_source *source; /* of the node that is being read */
    struct error error;          /* of the source */
    struct cli_runner runner;
    struct exporter exporter; /* reads the project */
    struct keyv_converter keyv_converter;
    bool allows_stale;
    int64_t tolerance_ms;
    struct progress progress;
    struct progress_state state;
    uint64_t n_differences;
    uint64_t n_excluded; /* keys of the current page that --keyv leaves out */

    struct redis_item items[SOURCE_BATCH_KEYS];
    bool is_compared[SOURCE_BATCH_KEYS]; /* the item stands for a key of the project */
    struct summary theirs[SOURCE_BATCH_KEYS];
    struct summary ours[SOURCE_BATCH_KEYS];
    bool has_project_names; /* the items are keys of the project that the source lacks */
    size_t at;              /* the item that the exporter has reached */
};

static int check_source(const struct comparison *job, enum error_code code) {
    if (code != ERROR_NONE) {
        return source_fail(job->cli, job->selection.url.label, &job->error);
    }
    return cli_interrupted ? cli_fail(job->cli, EXIT_INTERRUPTED, "interrupted") : EXIT_OK;
}

static bool uses_keyv(const struct comparison *job) {
    return job->keyv_converter.kind != KEYV_NONE;
}

/* Returns an item's name in the project, which is valid until the next conversion. */
static struct slice name_of(struct comparison *job, size_t i) {
    struct slice name = job->items[i].entry.key;
    if (!job->has_project_names) {
        (void)keyv_name_from_redis(&job->keyv_converter, &name);
    }
    return name;
}

/* --- reading a batch -------------------------------------------------------------------------- */

static bool summarize(void *data, const struct entry *entry) {
    struct summary *summary = data;
    if (entry->chunk.number == 0) {
        *summary = (struct summary){0};
    }
    fingerprint_add(&summary->fingerprint, entry);
    if (chunk_completes_key(&entry->chunk)) {
        summary->type = entry->chunk.type != NULL ? entry->chunk.type->name : "string";
        summary->expires_ms =
            entry->ttl_ms > 0 ? (int64_t)clock_monotonic_ms() + field_clamp_ttl(entry->ttl_ms) : 0;
    }
    return !cli_interrupted;
}

static enum error_code summarize_item(struct comparison *job, size_t i) {
    struct redis_item *item = &job->items[i];
    job->theirs[i] = (struct summary){0};
    if (item->is_large) {
        return redis_collection_read(job->source, item, summarize, &job->theirs[i], &job->error);
    }
    const struct entry entry = redis_keyv_convert(&job->keyv_converter, item);
    if (item->kind == REDIS_STRING || redis_item_is_collection(item)) {
        (void)summarize(&job->theirs[i], &entry);
    } else if (item->kind != REDIS_MISSING && item->kind != REDIS_EXCLUDED) {
        job->theirs[i].type = "unsupported";
    }
    return ERROR_NONE;
}

static enum error_code classify_items(struct comparison *job, size_t count) {
    struct keyv_lookup lookup = {0};
    if (uses_keyv(job)) {
        keyv_lookup_add_items(&lookup, &job->keyv_converter, job->items, count);
    }
    enum error_code code = keyv_lookup_run(&lookup, &job->keyv_converter, &job->nodes, &job->error);
    code = code == ERROR_NONE ? redis_source_measure(job->source, job->items, count, &job->error)
                              : code;
    for (size_t i = 0; i < count && code == ERROR_NONE; i++) {
        struct redis_item *item = &job->items[i];
        job->is_compared[i] = keyv_lookup_classify(&lookup, &job->keyv_converter, item) &&
                              item->kind != REDIS_BAD_KEY && item->kind != REDIS_CONFLICT;
        job->n_excluded += item->kind == REDIS_EXCLUDED;
    }
    keyv_lookup_free(&lookup);
    return code;
}

static int read_source(struct comparison *job, size_t count) {
    struct redis_item *items = job->items;
    if (job->has_project_names) {
        for (size_t i = 0; i < count; i++) {
            job->is_compared[i] = true;
            job->theirs[i] = (struct summary){0};
        }
        return EXIT_OK;
    }
    enum error_code code = classify_items(job, count);
    code = code == ERROR_NONE ? redis_collections_read_small(job->source, items, count, &job->error)
                              : code;
    for (size_t i = 0, end = 0; i < count && code == ERROR_NONE; i++) {
        if (i == end) {
            for (size_t bytes = 0; end < count && bytes < GROUP_BYTES; end++) {
                bytes += items[end].size;
            }
            code = redis_source_read(job->source, items + i, end - i, &job->error);
        }
        code = code == ERROR_NONE ? summarize_item(job, i) : code;
        redis_items_free(items + i, 1);
    }
    redis_items_free(items, count);
    return check_source(job, code);
}

/* The exporter keeps the order of the keys, and omits missing ones. */
static int summarize_exported(void *data, const struct entry *entry) {
    struct comparison *job = data;
    while (!job->is_compared[job->at] || !slice_equal(name_of(job, job->at), entry->key)) {
        job->at++;
        ASSERT(job->at < SOURCE_BATCH_KEYS);
    }
    (void)summarize(&job->ours[job->at], entry);
    return check_source(job, ERROR_NONE);
}

static int fail_read(void *data, bool is_reply, struct slice message) {
    const struct comparison *job = data;
    (void)is_reply;
    return cli_fail(job->cli, EXIT_REFUSED, "%.*s", (int)message.size, (const char *)message.data);
}

static int read_project(struct comparison *job, size_t count) {
    struct buffer name = {0};
    int code = EXIT_OK;
    job->at = 0;
    memset(job->ours, 0, sizeof job->ours);
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        if (job->is_compared[i]) {
            buffer_assign(&name, name_of(job, i)); /* The exporter's callback converts names too. */
            code = exporter_add(&job->exporter, buffer_slice(&name), job->items[i].size);
        }
    }
    buffer_free(&name);
    return code == EXIT_OK ? exporter_flush(&job->exporter) : code;
}

/* --- differences ------------------------------------------------------------------------------ */

static int64_t ttl_of(const struct summary *summary) {
    return summary->expires_ms != 0 ? summary->expires_ms - (int64_t)clock_monotonic_ms() : -1;
}

static bool is_absent_or_expiring(const struct comparison *job, const struct summary *summary) {
    return summary->type == NULL ||
           (summary->expires_ms != 0 && ttl_of(summary) <= job->tolerance_ms);
}

/* Returns the kind of the first difference, or NULL. */
static const char *find_difference(const struct comparison *job, size_t i,
                                   char detail[DETAIL_SIZE]) {
    const struct summary *theirs = &job->theirs[i], *ours = &job->ours[i];
    const struct fingerprint *a = &theirs->fingerprint, *b = &ours->fingerprint;
    if (job->items[i].kind == REDIS_CONFLICT) {
        snprintf(detail, DETAIL_SIZE, "another key of Redis has the same name in the project");
        return "conflict";
    }
    if (theirs->type == NULL || ours->type == NULL) {
        snprintf(detail, DETAIL_SIZE, "only in %s", ours->type == NULL ? "Redis" : "the project");
        if (is_absent_or_expiring(job, theirs) && is_absent_or_expiring(job, ours)) {
            return NULL;
        }
        return ours->type == NULL ? "missing" : "extra";
    }
    if (strcmp(theirs->type, ours->type) != 0) {
        snprintf(detail, DETAIL_SIZE, "%s in Redis, %s in the project", theirs->type, ours->type);
        return "type";
    }
    if (a->length != b->length || a->value != b->value || a->stream_state != b->stream_state) {
        snprintf(detail, DETAIL_SIZE,
                 "%s of length %" PRIu64 " in Redis, %" PRIu64 " in the project", ours->type,
                 a->length, b->length);
        return "value";
    }
    if (a->groups != b->groups) {
        snprintf(detail, DETAIL_SIZE, "the groups, consumers or pending entries differ");
        return "groups";
    }
    if ((theirs->expires_ms == 0) != (ours->expires_ms == 0) ||
        llabs(theirs->expires_ms - ours->expires_ms) > job->tolerance_ms) {
        snprintf(detail, DETAIL_SIZE, "PTTL is %" PRId64 " in Redis, %" PRId64 " in the project",
                 ttl_of(theirs), ttl_of(ours));
        return "ttl";
    }
    return NULL;
}

static void print_difference(struct comparison *job, struct slice key, const char *kind,
                             const char *detail) {
    struct cli *cli = job->cli;
    unsigned database = job->selection.url.db + job->runner.base.database;
    job->n_differences++;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, "db", database);
        json_put_bytes(&cli->out, "key", key);
        json_put_text(&cli->out, "difference", kind);
        json_put_text(&cli->out, "detail", detail);
        cli_json_close(cli);
    } else {
        cli_print(cli, "%-7s db %u: ", kind, database);
        cli_put_readable(cli, key);
        cli_print(cli, " (%s)\n", detail);
    }
}

/* Adds the keys that differ to `suspects`, or prints them if that is NULL. */
static int compare_keys(struct comparison *job, const struct key_set *keys,
                        struct key_set *suspects) {
    int code = EXIT_OK;
    for (size_t at = 0, count;
         code == EXIT_OK && (count = redis_items_take(job->items, keys, &at)) > 0;) {
        code = read_source(job, count);
        code = code == EXIT_OK ? read_project(job, count) : code;
        for (size_t i = 0; i < count && code == EXIT_OK; i++) {
            char detail[DETAIL_SIZE];
            const char *kind = find_difference(job, i, detail);
            if (kind != NULL && suspects != NULL) {
                key_set_add(suspects, job->items[i].entry.key);
            } else if (kind != NULL) {
                print_difference(job, job->items[i].entry.key, kind, detail);
            }
        }
    }
    return code == EXIT_OK ? cli_flush(job->cli) : code;
}

/* --- all keys --------------------------------------------------------------------------------- */

/* A key that differs is read again, because Redis may repeat members while it resizes a table. */
static int compare_source_keys(struct comparison *job) {
    int code = EXIT_OK;
    for (bool is_last = false; code == EXIT_OK && !is_last;) {
        struct key_set keys = {0}, suspects = {0};
        job->n_excluded = 0;
        code = check_source(job, redis_source_scan(job->source, &keys, &is_last, &job->error));
        code = code == EXIT_OK ? compare_keys(job, &keys, &suspects) : code;
        code = code == EXIT_OK ? compare_keys(job, &suspects, NULL) : code;
        job->state.count += keys.count - job->n_excluded;
        job->state.bytes = job->exporter.bytes;
        progress_update(&job->progress, &job->state);
        key_set_free(&keys);
        key_set_free(&suspects);
    }
    return code;
}

static int collect_key(void *keys, struct slice key) {
    key_set_add(keys, key);
    return EXIT_OK;
}

static bool belongs_to_node(const struct comparison *job, struct slice key) {
    return &redis_nodes_owner(&job->nodes, slot_of_key(key))->source == job->source &&
           redis_source_matches(job->source, key);
}

/* Compares those of the project's keys that the current node should have, but lacks. */
static int compare_absent(struct comparison *job, const struct key_set *keys) {
    struct key_set absent = {0};
    struct slice key;
    int code = EXIT_OK;
    for (size_t at = 0; key_set_next(keys, &at, &key);) {
        if (belongs_to_node(job, key)) {
            redis_client_add(&job->source->data, 2,
                             (const struct slice[]){slice_of("EXISTS"), key});
        }
    }
    for (size_t at = 0; code == EXIT_OK && key_set_next(keys, &at, &key);) {
        redisReply *reply = NULL;
        if (belongs_to_node(job, key)) {
            code = check_source(job, redis_client_reply(&job->source->data, &reply, &job->error));
        }
        if (reply != NULL && reply->integer == 0 &&
            !(job->selection.is_single_node && slice_has_prefix(redis_text(reply), "MOVED "))) {
            key_set_add(&absent, key);
        }
        freeReplyObject(reply);
    }
    code = code == EXIT_OK ? compare_keys(job, &absent, NULL) : code;
    key_set_free(&absent);
    return code;
}

/* Whether --match selects any key of Redis that would get this name. */
static bool is_selected(struct comparison *job, struct slice name) {
    struct key_set keys = {0};
    struct slice key;
    bool matches = job->selection.pattern == NULL;
    keyv_list_redis_keys(&job->keyv_converter, name, &keys);
    for (size_t at = 0; !matches && key_set_next(&keys, &at, &key);) {
        matches = redis_source_matches(job->source, key);
    }
    key_set_free(&keys);
    return matches;
}

/* Compares those of the project's keys for which no node has a key of Keyv. */
static int compare_absent_names(struct comparison *job, const struct key_set *names) {
    struct keyv_lookup lookup = {0};
    struct key_set absent = {0};
    struct slice name;
    for (size_t at = 0; key_set_next(names, &at, &name);) {
        keyv_lookup_add(&lookup, name);
    }
    int code =
        check_source(job, keyv_lookup_run(&lookup, &job->keyv_converter, &job->nodes, &job->error));
    for (size_t at = 0; code == EXIT_OK && key_set_next(names, &at, &name);) {
        if (keyv_lookup_count(&lookup, name) == 0 && is_selected(job, name)) {
            key_set_add(&absent, name);
        }
    }
    job->has_project_names = true;
    code = code == EXIT_OK ? compare_keys(job, &absent, NULL) : code;
    job->has_project_names = false;
    key_set_free(&absent);
    keyv_lookup_free(&lookup);
    return code;
}

static int print_extra(void *data, struct slice key) {
    struct comparison *job = data;
    if (redis_source_matches(job->source, key)) {
        print_difference(job, key, "extra", "only in the project");
    }
    return cli_flush(job->cli);
}

/* Lists the keys in a database that a Redis Cluster lacks, and would refuse to select. */
static int list_database(struct comparison *job, unsigned database) {
    struct walk walk = {.prefix = slice_of(""), .database = database};
    int code = EXIT_OK;
    job->runner.base.database = database;
    while (code == EXIT_OK && !walk.is_done) {
        code = walk_next(job->cli, &walk, print_extra, job);
        code = code == EXIT_OK ? check_source(job, ERROR_NONE) : code;
    }
    walk_free(&walk);
    return code;
}

static int compare_database(struct comparison *job, unsigned database) {
    struct walk walk = {.prefix = slice_of(""), .database = database};
    int code = EXIT_OK;
    job->runner.base.database = database;
    for (size_t i = 0; i < job->nodes.count && code == EXIT_OK; i++) {
        job->source = &job->nodes.all[i].source;
        code = check_source(job, redis_source_select(job->source, database, &job->error));
        code = code == EXIT_OK ? compare_source_keys(job) : code;
    }
    while (code == EXIT_OK && !walk.is_done) {
        struct key_set keys = {0};
        code = walk_next(job->cli, &walk, collect_key, &keys);
        code = code == EXIT_OK && uses_keyv(job) ? compare_absent_names(job, &keys) : code;
        for (size_t i = 0; i < job->nodes.count && code == EXIT_OK && !uses_keyv(job); i++) {
            job->source = &job->nodes.all[i].source;
            code = compare_absent(job, &keys);
        }
        key_set_free(&keys);
    }
    walk_free(&walk);
    return code;
}

static int compare_all_databases(struct comparison *job) {
    struct redis_databases theirs = {.used = 1};
    unsigned ours = 0;
    int code = EXIT_OK;
    for (size_t i = 0; i < job->nodes.count && code == EXIT_OK; i++) {
        struct redis_databases found;
        code = check_source(job,
                            redis_source_databases(&job->nodes.all[i].source, &found, &job->error));
        theirs.used |= found.used;
        theirs.is_unknown |= found.is_unknown;
        theirs.n_keys_in_unsupported_dbs += found.n_keys_in_unsupported_dbs;
    }
    code = code == EXIT_OK ? walk_find_databases(job->cli, &ours) : code;
    for (unsigned database = 0; database < LIMIT_DATABASES && code == EXIT_OK; database++) {
        if ((theirs.used >> database & 1) != 0) {
            code = compare_database(job, database);
        } else if ((ours >> database & 1) != 0) {
            code = job->nodes.is_cluster ? list_database(job, database)
                                         : compare_database(job, database);
        }
    }
    if (code == EXIT_OK && theirs.is_unknown) {
        cli_note(job->cli, "warning: " SOURCE_MAY_HIDE_DATABASES);
    }
    if (theirs.n_keys_in_unsupported_dbs > 0) {
        cli_note(job->cli, "Redis has %s in databases that the project lacks",
                 COUNTED(theirs.n_keys_in_unsupported_dbs, "key"));
        job->n_differences += theirs.n_keys_in_unsupported_dbs;
    }
    return code;
}

static int report(struct comparison *job) {
    struct cli *cli = job->cli;
    const struct redis_node *stale = redis_nodes_find_stale(&job->nodes);
    REDIS_NODES_EACH(node, &job->nodes) {
        if (node->link.state == LINK_UNKNOWN) {
            cli_note(cli, "warning: %s " SOURCE_MAY_BE_STALE, node->url.label);
        }
    }
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_unsigned(&cli->out, "compared", job->state.count);
        json_put_unsigned(&cli->out, "differences", job->n_differences);
        if (stale != NULL) {
            json_put_bool(&cli->out, "stale", true);
        }
        cli_json_close(cli);
    } else {
        cli_print(cli, "keys in Redis: %" PRIu64 ", differences: %" PRIu64 "\n", job->state.count,
                  job->n_differences);
    }
    if (stale != NULL && !job->allows_stale) {
        int code = cli_flush(cli);
        return code != EXIT_OK ? code
                               : cli_fail(cli, EXIT_NEGATIVE_RESULT,
                                          "%s " SOURCE_IS_STALE
                                          ". Compare with the primary, or pass --allow-stale",
                                          stale->url.label);
    }
    return job->n_differences > 0 ? EXIT_NEGATIVE_RESULT : EXIT_OK;
}

static int read_options(struct comparison *job, const struct arguments *arguments) {
    struct cli *cli = job->cli;
    int code = keyv_choose(&job->keyv_converter, cli, arguments);
    job->selection.has_all_databases = !cli->has_database && !uses_keyv(job);
    job->allows_stale = argument_option(arguments, "allow-stale") != NULL;
    if (code == EXIT_OK) {
        code = source_options_read(&job->selection, cli, arguments, arguments->words[0]);
    }
    if (code == EXIT_OK && uses_keyv(job) && job->selection.is_single_node) {
        return cli_fail(cli, EXIT_USAGE,
                        "--keyv cannot be used with --single-node, because the key for a name may "
                        "be on any primary");
    }
    return code == EXIT_OK ? argument_duration(cli, arguments, "ttl-tolerance", &job->tolerance_ms)
                           : code;
}

int run_compare(struct cli *cli, const struct arguments *arguments) {
    static const struct exporter_callbacks callbacks = {.fail = fail_read,
                                                        .encode = summarize_exported};
    struct comparison *job = mem_zalloc(1, sizeof *job);
    job->cli = cli;
    job->tolerance_ms = TOLERANCE_MS;
    cli_runner_init(&job->runner, cli, true);
    job->exporter = (struct exporter){
        .runner = &job->runner.base, .callbacks = &callbacks, .data = job, .allows_torn = true};
    cli_catch_signals();
    int code = read_options(job, arguments);
    code = code == EXIT_OK
               ? progress_start(&job->progress, cli, argument_option(arguments, "progress"),
                                "compared", "key")
               : code;
    code = code == EXIT_OK ? check_source(job, redis_nodes_open(&job->nodes, &job->selection,
                                                                &job->selection.url, &job->error))
                           : code;
    if (code == EXIT_OK) {
        code = job->selection.has_all_databases ? compare_all_databases(job)
                                                : compare_database(job, 0);
        code =
            code == EXIT_OK ? check_source(job, redis_nodes_check(&job->nodes, &job->error)) : code;
        code = code == EXIT_OK ? check_source(job, redis_nodes_read_links(&job->nodes, &job->error))
                               : code;
        progress_end(&job->progress, &job->state, code != EXIT_OK);
    }
    code = code == EXIT_OK ? report(job) : code;
    redis_nodes_close(&job->nodes);
    keyv_free(&job->keyv_converter);
    exporter_free(&job->exporter);
    cli_runner_free(&job->runner);
    mem_free(job);
    return code;
}
