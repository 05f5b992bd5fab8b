#include "client/cli/migration/scan.h"

#include "client/cli/keys/walk.h"

int scan_find_databases(struct migration *migration) {
    struct redis_source *source = &migration->source;
    struct redis_databases found = {0};
    struct error error = {0};
    uint64_t n_keys = 0;
    if (redis_source_select(source, 0, &error) != ERROR_NONE ||
        redis_source_count(source, &n_keys, &error) != ERROR_NONE ||
        (migration->copies_all_databases &&
         redis_source_databases(source, &found, &error) != ERROR_NONE)) {
        return migration_fail(migration, &error);
    }
    if (found.n_keys + found.n_keys_in_unsupported_dbs > 0 &&
        !migration_has_collections(migration)) {
        found = (struct redis_databases){0};
    }
    migration->n_source_keys = n_keys + found.n_keys;
    migration->n_in_other_databases = found.n_keys_in_unsupported_dbs;
    migration->databases |= 1 | found.used;
    return EXIT_OK;
}

static int copy_database(struct migration *migration, unsigned database) {
    struct error error = {0};
    bool is_last = false;
    int code = migration_select(migration, database);
    while (code == EXIT_OK && !is_last) {
        struct key_set keys = {0};
        code = redis_source_scan(&migration->source, &keys, &is_last, &error) == ERROR_NONE
                   ? migration_copy(migration, &keys)
                   : migration_fail(migration, &error);
        code = code == EXIT_OK ? migration_listen(migration, 0) : code;
        migration->state.done += keys.count;
        key_set_free(&keys);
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
    runner->returns_too_big = false;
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

static int prune_database(struct migration *migration, unsigned database) {
    struct pruning pruning = {.migration = migration};
    struct walk walk = {.prefix = slice_of(""), .database = database};
    int code = EXIT_OK;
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

static int commit_replacement(struct migration *migration) {
    struct slice refusal = {0};
    /* Evictions before the commit cannot affect the staged keys. */
    int code = migration_read_space(migration, &migration->space);
    code = code == EXIT_OK
               ? stage_commit(&migration->stage, !migration->copies_all_databases, &refusal)
               : code;
    if (refusal.size > 0) {
        return cli_fail(migration->cli, EXIT_REFUSED, "%.*s; nothing was changed",
                        (int)refusal.size, (const char *)refusal.data);
    }
    migration->loader.runner = code == EXIT_OK ? &migration->runner.base : migration->loader.runner;
    return code;
}

int scan_copy_all(struct migration *migration) {
    bool is_repeated = migration->copied.count > 0 && !migration_is_staged(migration);
    migration->stage.has_begun =
        false; /* Staged keys cannot be listed, so a stage starts afresh. */
    migration->patches = is_repeated;
    copied_keys_mark_all_stale(&migration->copied);
    int code = scan_find_databases(migration);
    if (migration->phase == PHASE_SCAN) {
        migration->state = (struct progress_state){.total = migration->n_source_keys};
    }
    for (unsigned database = 0; database < LIMIT_DATABASES && code == EXIT_OK; database++) {
        if ((migration->databases >> database & 1) == 0) {
            continue;
        }
        code = copy_database(migration, database);
        code = code == EXIT_OK && is_repeated ? prune_database(migration, database) : code;
    }
    migration->patches = true;
    return code == EXIT_OK && migration_is_staged(migration) ? commit_replacement(migration) : code;
}
