/* The state of an import from Redis. follow.c and scan.c decide which keys to copy and when, and
 * migration.c copies them. Functions that return int return 0, or print an error and return an exit
 * code. */
#pragma once

#include "base/limits.h"
#include "client/cli/diff/copied_keys.h"
#include "client/cli/diff/patch.h"
#include "client/cli/migration/skipped_keys.h"
#include "client/cli/redis/redis_feed.h"
#include "client/cli/transfer/import_file.h"

struct migration {
    struct cli *cli;
    struct import_mode mode;
    struct redis_url url;
    const char *pattern;
    struct keyv_converter keyv_converter;
    struct notifications notifications;
    bool copies_all_databases;
    bool follows; /* run until interrupted, instead of until caught up */
    int64_t quiet_ms;
    int64_t within_ms; /* how long a cutover waits for a quiet period */
    int64_t reconnect_ms;

    struct redis_source source;
    bool is_untracked; /* the server does not report changes */
    char run_id[64];   /* changes when the server restarts; empty if it is unknown */
    uint64_t n_flushes;
    uint64_t n_source_keys;
    unsigned databases;            /* a bit for each database that has had keys during the import */
    uint64_t n_in_other_databases; /* keys in databases that the project lacks */

    struct cli_runner runner;
    struct import_limits limits;
    struct project_space space; /* before the first change to the live keys */
    struct import_evictions evictions;
    struct stage stage;
    struct loader loader; /* its runner is the stage until a replacement is committed */
    enum { TARGET_UNKNOWN, TARGET_HAS_COLLECTIONS, TARGET_HAS_ONLY_STRINGS } target;
    struct shadows shadows;
    struct copied_keys copied;
    struct hash_table streams; /* of struct copied_stream */
    size_t streams_memory;

    enum { PHASE_SCAN, PHASE_CATCH_UP, PHASE_FOLLOW, PHASE_CUTOVER } phase;
    bool patches;        /* the project may have copies of large collections already */
    bool expects_quiet;  /* each copied write is added to `late_keys` */
    unsigned n_failures; /* lost connections since the import last caught up */

    struct progress progress;
    struct progress_state state;
    uint64_t changes; /* copied after the scan */
    struct key_sizes {
        uint64_t bytes;
        uint64_t largest_key_bytes;
    } sizes[LIMIT_DATABASES][2]; /* for a dry run, by target database and by having a TTL */
    struct skipped_keys skipped_keys;
    struct key_set hyperloglogs; /* the first few, like `late_keys` */
    struct key_set late_keys;
    struct key_set late_clients;
};

/* Prints an error of the source, and returns the exit code. */
int migration_fail(const struct migration *migration, const struct error *error);
/* Tests whether the cluster lacks a command that reads one key. */
bool migration_target_refuses(const struct migration *migration, const char *command);
/* Returns false if the cluster's release or feature level lacks collections and databases. */
bool migration_has_collections(struct migration *migration);
static inline bool migration_is_staged(const struct migration *migration) {
    return migration->loader.runner == &migration->stage.base;
}
static inline unsigned migration_written_databases(const struct migration *migration) {
    return migration->copies_all_databases ? migration->databases : 1U << migration->cli->database;
}
/* Before the import has caught up, a signal aborts it. Afterwards it starts the cutover. */
static inline bool migration_is_aborted(const struct migration *migration) {
    return cli_interrupted && migration->phase < PHASE_FOLLOW;
}

/* Selects a database on both sides. */
int migration_select(struct migration *migration, unsigned database);
/* Collects the names of changed keys, and waits up to `wait_ms` for the first one. */
int migration_listen(struct migration *migration, int wait_ms);
/* Copies keys of the selected database. */
int migration_copy(struct migration *migration, const struct key_set *names);
/* Copies changes to consumer groups, which Redis does not report. With `copies_times`, it also
 * copies groups that differ at most in their idle times. */
int migration_copy_groups(struct migration *migration, bool copies_times);
/* Reads the project's usage. A failure to reach the cluster permits a reconnection. */
int migration_read_space(struct migration *migration, struct project_space *space);
/* Updates migration->evictions. */
int migration_count_evictions(struct migration *migration);
void migration_free(struct migration *migration);
