#include "client/cli/migration/migration.h"

#include "base/plural.h"
#include "client/cli/migration/source_options.h"

enum { BACKLOG_MAX = 96 << 20 }; /* for the names of changed keys */

int migration_fail(const struct migration *migration, const struct error *error) {
    return source_fail(migration->cli, migration->node->url.label, error);
}

int migration_check_nodes(struct migration *migration) {
    struct error error = {0};
    return redis_nodes_check(&migration->nodes, &error) == ERROR_NONE
               ? EXIT_OK
               : source_fail(migration->cli, migration->selection.url.label, &error);
}

int migration_check_key_count(const struct migration *migration, uint64_t count) {
    return count <= migration->keys_max
               ? EXIT_OK
               : cli_fail(migration->cli, EXIT_REFUSED,
                          "%s has more than %s to track; raise --max-keys, divide the keys with "
                          "--match, or import a dump",
                          migration->selection.url.label, COUNTED(migration->keys_max, "key"));
}

struct import_tally migration_tally(const struct migration *migration) {
    struct import_tally tally = migration->tally;
    tally.n_skipped =
        skipped_keys_count(&migration->skipped_keys) + migration->n_in_other_databases;
    return tally;
}

int migration_each_database(struct migration *migration,
                            int (*visit)(struct migration *migration, void *data), void *data) {
    struct error error = {0};
    int code = EXIT_OK;
    for (unsigned database = 0; database < LIMIT_DATABASES && code == EXIT_OK; database++) {
        if ((migration->databases >> database & 1) != 0) {
            migration->loader.runner->database = database;
            code = redis_source_select(&migration->node->source, database, &error) == ERROR_NONE
                       ? visit(migration, data)
                       : migration_fail(migration, &error);
        }
    }
    return code;
}

int migration_each_node(struct migration *migration,
                        int (*visit)(struct migration *migration, void *data), void *data) {
    int code = EXIT_OK;
    for (size_t i = 0; i < migration->nodes.count && code == EXIT_OK; i++) {
        migration->node = &migration->nodes.all[i];
        code = visit(migration, data);
    }
    return code;
}

int migration_read_space(struct migration *migration, struct project_space *space) {
    int code = import_limits_get_space(&migration->limits, migration->cli->project, space);
    migration->runner.base.has_failed |= code == EXIT_UNREACHABLE;
    return code;
}

int migration_count_evictions(struct migration *migration) {
    struct project_space now;
    int code = migration_read_space(migration, &now);
    if (code == EXIT_OK) {
        migration->evictions = (struct import_evictions){0};
        import_evictions_add(&migration->evictions, &migration->space, &now,
                             migration_written_databases(migration));
    }
    return code;
}

int migration_listen(struct migration *migration, int wait_ms) {
    struct error error = {0};
    size_t backlog = 0;
    REDIS_NODES_EACH(node, &migration->nodes) {
        if (migration_is_tracking(migration) &&
            redis_source_listen(&node->source, wait_ms, &error) != ERROR_NONE) {
            return source_fail(migration->cli, node->url.label, &error);
        }
        backlog += key_set_memory(&node->source.changed);
        wait_ms = 0;
    }
    if (backlog > BACKLOG_MAX) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s is written to faster than its keys can be copied; run the import again "
                        "when the load is lower",
                        migration->selection.url.label);
    }
    return migration_is_aborted(migration) ? EXIT_INTERRUPTED : EXIT_OK;
}

bool migration_target_refuses(const struct migration *migration, const char *command) {
    const ikv_bytes argv[] = {
        ikv_text(command), ikv_bytes_of(ENTRIES_INTERNAL_PREFIX, sizeof ENTRIES_INTERNAL_PREFIX)};
    return ikv_command(migration->cli->project, 2, argv, 0, NULL) == IKV_ERR_REFUSED;
}

bool migration_has_collections(struct migration *migration) {
    if (migration->target == TARGET_UNKNOWN) {
        bool is_refused = migration_target_refuses(migration, "HLEN");
        migration->target = is_refused ? TARGET_HAS_ONLY_STRINGS : TARGET_HAS_COLLECTIONS;
        if (is_refused) {
            cli_note(migration->cli, "this cluster accepts only strings in database 0: %s",
                     ikv_last_message());
        }
    }
    return migration->target == TARGET_HAS_COLLECTIONS;
}

void migration_free(struct migration *migration) {
    HASH_EACH(struct copied_stream, stream, &migration->streams, node) {
        mem_free(stream);
    }
    hash_table_free(&migration->streams);
    redis_nodes_close(&migration->nodes);
    mem_free(migration->notifications.changed);
    shadows_free(&migration->shadows);
    copied_keys_free(&migration->copied);
    skipped_keys_free(&migration->skipped_keys);
    key_set_free(&migration->hyperloglogs);
    key_set_free(&migration->late_keys);
    key_set_free(&migration->late_clients);
    cli_runner_free(&migration->runner);
    keyv_free(&migration->keyv_converter);
}
