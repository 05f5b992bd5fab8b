#include "client/cli/migration/scan.h"

#include "client/cli/keys/walk.h"
#include "client/cli/migration/copy.h"
#include "client/cli/migration/findings.h"
#include "client/cli/migration/replica.h"
#include "client/cli/migration/source_options.h"
#include "client/cli/redis/redis_info.h"

static int count_keys(struct migration *migration, void *unused) {
    struct redis_source *source = &migration->node->source;
    struct redis_databases found = {0};
    struct error error = {0};
    uint64_t n_keys = 0;
    (void)unused;
    if (redis_source_select(source, 0, &error) != ERROR_NONE ||
        redis_source_count(source, &n_keys, &error) != ERROR_NONE ||
        (migration->selection.has_all_databases &&
         redis_source_databases(source, &found, &error) != ERROR_NONE)) {
        return migration_fail(migration, &error);
    }
    if (found.n_keys > 0 && !migration_has_collections(migration)) {
        found.n_keys_in_unsupported_dbs += found.n_keys;
        found.n_keys = found.used = 0;
    }
    migration->node->n_keys = n_keys + found.n_keys;
    migration->n_source_keys += migration->node->n_keys;
    migration->n_in_other_databases += found.n_keys_in_unsupported_dbs;
    migration->has_unknown_databases |= found.is_unknown;
    migration->databases |= 1 | found.used;
    return EXIT_OK;
}

int scan_find_databases(struct migration *migration) {
    migration->n_source_keys = migration->n_in_other_databases = 0;
    return migration_each_node(migration, count_keys, NULL);
}

static int copy_database(struct migration *migration, void *unused) {
    struct error error = {0};
    bool is_last = false;
    int code = EXIT_OK;
    (void)unused;
    while (code == EXIT_OK && !is_last) {
        struct key_set keys = {0};
        code = redis_source_scan(&migration->node->source, &keys, &is_last, &error) == ERROR_NONE
                   ? copy_keys(migration, &keys)
                   : migration_fail(migration, &error);
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
        migration->state.done += keys.count;
        key_set_free(&keys);
    }
    return code;
}

/* Counts the keys of the current node that its scan has not returned. */
static void count_unscanned(struct migration *migration) {
    struct redis_source *source = &migration->node->source;
    struct buffer info = redis_info(source, "default");
    uint64_t n_keys = redis_info_sum(&info, ":keys=");
    migration->tally.n_excluded += source->n_unmatched;
    if (!migration->selection.has_all_databases) {
        migration->tally.n_excluded += n_keys - redis_info_keys(&info, migration->selection.url.db);
    }
    /* The server of a dump has no other clients, so it loses keys only when they expire. */
    if (migration->is_dump) {
        const struct import_tally tally = migration_tally(migration);
        uint64_t n_counted = import_tally_total(&tally);
        n_keys += redis_info_sum(&info, "\nexpired_keys:") +
                  redis_info_sum(&info, "rdb_last_load_keys_expired:");
        migration->tally.n_expired += n_keys > n_counted ? n_keys - n_counted : 0;
    }
    buffer_free(&info);
}

static int copy_node(struct migration *migration, void *unused) {
    migration->node->source.n_unmatched = 0;
    int code = migration_each_database(migration, copy_database, unused);
    if (code == EXIT_OK && migration->phase == PHASE_SCAN) {
        count_unscanned(migration);
    }
    return code;
}

/* --- keys that the source has deleted --------------------------------------------------------- */

struct pruning {
    struct migration *migration;
    size_t bytes; /* of the pending deletions */
};

static int flush_deletions(struct pruning *pruning) {
    struct cli_runner *runner = &pruning->migration->runner;
    size_t count = runner->n_commands;
    pruning->bytes = 0;
    int code = count > 0 ? runner->base.exec(&runner->base) : EXIT_OK;
    for (size_t i = 0; i < count && code == EXIT_OK; i++) {
        struct runner_result result = runner->base.next(&runner->base);
        if (result.type == RUNNER_ERROR) {
            code = cli_fail(runner->cli, EXIT_REFUSED, "%.*s", (int)result.text.size,
                            (const char *)result.text.data);
        }
    }
    return code;
}

static int delete_if_stale(void *data, struct slice key) {
    struct pruning *pruning = data;
    struct runner *runner = &pruning->migration->runner.base;
    if (copied_keys_is_stale(&pruning->migration->copied, runner->database, key)) {
        runner_add_key(runner, "DEL", key);
        pruning->bytes += key.size + LIMIT_PROJECT_NAME;
    }
    return pruning->bytes > IMPORT_TRANSACTION_BYTES / 2 ? flush_deletions(pruning) : EXIT_OK;
}

static int prune_database(struct migration *migration, void *unused) {
    struct pruning pruning = {.migration = migration};
    struct walk walk = {.prefix = slice_of(""), .database = migration->runner.base.database};
    int code = EXIT_OK;
    (void)unused;
    while (code == EXIT_OK && !walk.is_done) {
        code = walk_next(migration->cli, &walk, delete_if_stale, &pruning);
        migration->runner.base.has_failed |= code == EXIT_UNREACHABLE;
        code = code == EXIT_OK ? flush_deletions(&pruning) : code;
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
    }
    walk_free(&walk);
    return code;
}

/* --- all databases ---------------------------------------------------------------------------- */

int scan_check_replacement(const struct migration *migration) {
    const struct import_tally tally = migration_tally(migration);
    enum import_objection objection = import_tally_check(&tally, migration->mode.consent);
    char text[TALLY_TEXT_SIZE];
    if (objection == OBJECTION_NONE) {
        return EXIT_OK;
    }
    if (objection == OBJECTION_STALE) {
        return cli_fail(migration->cli, EXIT_REFUSED,
                        "%s " SOURCE_IS_STALE ". Nothing was changed. Import from the primary, or "
                        "pass --allow-stale if the primary is lost",
                        migration->selection.url.label);
    }
    if (!migration->mode.is_dry) {
        findings_report_skipped(migration);
    }
    return cli_fail(
        migration->cli, EXIT_REFUSED, "the scan found %s. Nothing was changed. %s",
        import_tally_describe(&tally, false, text),
        objection == OBJECTION_EMPTY
            ? "To delete every key, pass --allow-empty"
            : "To replace the project's keys without the skipped ones, pass --skip-refused");
}

static int commit_replacement(struct migration *migration) {
    struct slice refusal = {0};
    /* A flush during the scan, as when a replica resynchronizes, has cut the scan short. */
    int code = migration_is_tracking(migration)
                   ? migration_each_node(migration, migration_sync_feed, NULL)
                   : EXIT_OK;
    code = code == EXIT_OK ? scan_check_replacement(migration) : code;
    /* Evictions before the commit cannot affect the staged keys. */
    code = code == EXIT_OK ? migration_read_space(migration, &migration->space) : code;
    code = code == EXIT_OK
               ? stage_commit(&migration->stage, !migration->selection.has_all_databases, &refusal)
               : code;
    if (refusal.size > 0) {
        return cli_fail(migration->cli, EXIT_REFUSED, "%.*s; nothing was changed",
                        (int)refusal.size, (const char *)refusal.data);
    }
    migration->loader.runner = code == EXIT_OK ? &migration->runner.base : migration->loader.runner;
    return code;
}

int scan_copy_all(struct migration *migration) {
    if (migration_is_staged(migration)) { /* Staged keys cannot be listed, so it starts afresh. */
        migration->stage.has_begun = false;
        copied_keys_free(&migration->copied);
    }
    bool is_repeated = migration->copied.count > 0;
    copied_keys_mark_all_stale(&migration->copied);
    skipped_keys_free(&migration->skipped_keys);
    int code = scan_find_databases(migration);
    if (migration->phase == PHASE_SCAN) {
        migration->state = (struct progress_state){.total = migration->n_source_keys};
        migration->tally = (struct import_tally){0};
    }
    code = code == EXIT_OK ? migration_each_node(migration, copy_node, NULL) : code;
    code = code == EXIT_OK ? migration_check_nodes(migration) : code;
    code = code == EXIT_OK ? replica_read_links(migration) : code;
    code = code == EXIT_OK && is_repeated ? migration_each_database(migration, prune_database, NULL)
                                          : code;
    if (code == EXIT_OK && is_repeated) {
        copied_keys_remove_stale(&migration->copied);
    }
    return code == EXIT_OK && migration_is_staged(migration) ? commit_replacement(migration) : code;
}
