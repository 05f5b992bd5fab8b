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

int migration_sync_feed(struct migration *migration, void *unused) {
    struct redis_source *source = &migration->node->source;
    struct error error = {0};
    (void)unused;
    if (redis_source_sync(source, &error) != ERROR_NONE) {
        return migration_fail(migration, &error);
    }
    uint64_t before = migration->node->n_flushes;
    migration->node->n_flushes = redis_source_count_flushes(source);
    if (source->was_flushed || migration->node->n_flushes > before) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s: FLUSHALL, FLUSHDB or SWAPDB ran during the import, so the changed "
                        "keys are unknown",
                        migration->node->url.label);
    }
    if (source->uses_notifications && migration->notifications.mode != NOTIFICATIONS_ASSUME &&
        !redis_source_notifies(source)) {
        return cli_fail(migration->cli, EXIT_UNREACHABLE,
                        "%s no longer sends keyspace notifications", migration->node->url.label);
    }
    return EXIT_OK;
}

static const char *doubt_about_node(const struct migration *migration,
                                    const struct redis_node *node) {
    if (node->link.state == LINK_DOWN) {
        return "it " SOURCE_IS_STALE;
    }
    if (node->link.state == LINK_SILENT) {
        return "it is a replica that has not heard from its primary for a minute; compare the "
               "project with the primary";
    }
    if (node->link.state == LINK_UNKNOWN) {
        return "it " SOURCE_MAY_BE_STALE;
    }
    if (!node->source.uses_notifications) {
        return NULL;
    }
    if (migration->notifications.mode == NOTIFICATIONS_ASSUME) {
        return "its notifications may have been incomplete; check with invoke-kv compare";
    }
    return node->link.state == LINK_UP ? "a replica sends no notifications when it resynchronizes; "
                                         "check with invoke-kv compare"
                                       : NULL;
}

const char *migration_doubt(const struct migration *migration) {
    if (migration->is_dump) {
        return migration->is_aof ? "an append-only file has no end marker, so it may be truncated"
                                 : NULL;
    }
    const char *doubt = NULL;
    REDIS_NODES_EACH(node, &migration->nodes) {
        doubt = doubt != NULL ? doubt : doubt_about_node(migration, node);
    }
    return doubt == NULL && migration->is_untracked
               ? "changes made during the import may be missing"
               : doubt;
}

struct import_tally migration_tally(const struct migration *migration) {
    struct import_tally tally = migration->tally;
    bool is_partial = migration->has_unknown_databases ||
                      (migration->nodes.is_cluster && migration->selection.is_single_node);
    tally.source = redis_nodes_find_stale(&migration->nodes) != NULL  ? SOURCE_STALE
                   : is_partial || migration_doubt(migration) != NULL ? SOURCE_UNVERIFIED
                                                                      : SOURCE_COMPLETE;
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
