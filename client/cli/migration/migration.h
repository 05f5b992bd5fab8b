/* The state of an import from Redis. follow.c, groups.c and scan.c decide which keys to copy and
 * when, and copy.c copies them. Functions that return int return 0, or print an error and return an
 * exit code. */
#pragma once

#include "base/limits.h"
#include "client/cli/diff/copied_keys.h"
#include "client/cli/diff/patch.h"
#include "client/cli/migration/skipped_keys.h"
#include "client/cli/redis/redis_feed.h"
#include "client/cli/redis/redis_nodes.h"
#include "client/cli/transfer/import_file.h"

struct copied_stream {
    struct hash_node node;
    struct fingerprint fingerprint;
    unsigned database;
    unsigned slot;
    bool is_paged;
    size_t size;
    uint8_t key[];
};

struct migration {
    struct cli *cli;
    struct import_mode mode;
    struct redis_selection selection;
    bool is_dump;
    bool is_aof;
    struct keyv_converter keyv_converter;
    struct notifications notifications;
    uint64_t keys_max; /* limits `copied` */
    bool follows;      /* run until interrupted, instead of until caught up */
    int64_t quiet_ms;
    int64_t within_ms; /* how long a cutover waits for a quiet period */
    int64_t reconnect_ms;

    struct redis_nodes nodes;
    struct redis_node *node; /* the one that is being read */
    bool is_untracked;       /* the server does not report changes */
    uint64_t n_source_keys;
    unsigned databases;            /* a bit for each database that has had keys during the import */
    uint64_t n_in_other_databases; /* keys in databases that the project lacks */
    bool has_unknown_databases;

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
    bool expects_quiet;  /* each copied write is added to `late_keys` */
    unsigned n_failures; /* lost connections since the import last caught up */

    struct progress progress;
    struct progress_state state;
    struct import_tally tally; /* of the scan; migration_tally() adds the skipped keys */
    uint64_t changes;          /* copied after the scan */
    struct key_sizes {
        uint64_t bytes;
        uint64_t largest_key_bytes;
    } sizes[LIMIT_DATABASES][2]; /* for a dry run, by target database and by having a TTL */
    struct skipped_keys skipped_keys;
    bool has_explained_conflict;
    struct key_set hyperloglogs; /* the first few, like `late_keys` */
    struct key_set late_keys;
    struct key_set late_clients;
};

/* Prints an error of the current node, and returns the exit code. */
int migration_fail(const struct migration *migration, const struct error *error);
/* Tests whether the cluster lacks a command that reads one key. */
bool migration_target_refuses(const struct migration *migration, const char *command);
/* Returns false if the cluster's release or feature level lacks collections and databases. */
bool migration_has_collections(struct migration *migration);
static inline bool migration_is_staged(const struct migration *migration) {
    return migration->loader.runner == &migration->stage.base;
}
static inline unsigned migration_written_databases(const struct migration *migration) {
    return migration->selection.has_all_databases ? migration->databases
                                                  : 1U << migration->cli->database;
}
static inline bool migration_is_tracking(const struct migration *migration) {
    return !migration->is_untracked && !migration->mode.is_dry;
}
/* Before the import has caught up, a signal aborts it. Afterwards it starts the cutover. */
static inline bool migration_is_aborted(const struct migration *migration) {
    return cli_interrupted && migration->phase < PHASE_FOLLOW;
}

/* Makes each node the current one in turn, until `visit` fails. */
int migration_each_node(struct migration *migration,
                        int (*visit)(struct migration *migration, void *data), void *data);
/* Does the same for the databases, which it selects on the current node and in the project. */
int migration_each_database(struct migration *migration,
                            int (*visit)(struct migration *migration, void *data), void *data);
/* Fails if the keys of a Redis Cluster may have moved between its nodes. */
int migration_check_nodes(struct migration *migration);
/* Fails if the import may not track this many keys. */
int migration_check_key_count(const struct migration *migration, uint64_t count);
/* Receives the current node's changes up to now. Fails if it may have changed without naming the
 * keys. It can be passed to migration_each_node(). */
int migration_sync_feed(struct migration *migration, void *unused);
/* Returns why the keys that were read may be incomplete or outdated, or NULL. */
const char *migration_doubt(const struct migration *migration);
struct import_tally migration_tally(const struct migration *migration);
/* Collects the names of changed keys, and waits up to `wait_ms` for the first one. */
int migration_listen(struct migration *migration, int wait_ms);
/* Reads the project's usage. A failure to reach the cluster permits a reconnection. */
int migration_read_space(struct migration *migration, struct project_space *space);
/* Updates migration->evictions. */
int migration_count_evictions(struct migration *migration);
void migration_free(struct migration *migration);
