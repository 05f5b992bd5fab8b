/* The state of an import from Redis. import_redis.c decides which keys to copy and when, and
 * migration.c copies them. */
#pragma once

#include "client/cli/transfer/import_file.h"
#include "client/cli/transfer/skipped_keys.h"

struct migration {
    struct cli *cli;
    struct redis_url url;
    struct redis_source source;
    struct progress progress;
    struct progress_state state;
    struct skipped_keys skipped_keys;
    struct keyv_converter keyv_converter;
    struct cli_runner runner;
    struct stage stage;
    struct loader loader; /* its runner is the stage until a replacement is committed */
    enum { TARGET_UNKNOWN, TARGET_HAS_COLLECTIONS, TARGET_HAS_ONLY_STRINGS } target;
    bool copies_all_databases;
    unsigned databases;            /* a bit for each database that has had keys during the import */
    uint64_t n_in_other_databases; /* keys in databases that the project lacks */
    struct key_set streams;        /* the names of the copied streams, while following */
    uint64_t changes;              /* changes copied after the scan */
    uint64_t written;              /* those that were not deletions or expirations */
    bool is_dry;
    bool replaces;
    bool follows;          /* run until interrupted, instead of until caught up */
    bool is_untracked;     /* the server does not report changes */
    bool is_scan_complete; /* the initial copy is complete */
};

/* Prints an error of the source, and returns the exit code. */
int migration_fail(const struct migration *migration, const struct error *error);
/* Returns false if the cluster's release or feature level lacks collections and databases. */
bool migration_has_collections(struct migration *migration);
/* Copies up to SOURCE_BATCH_KEYS keys of the selected database. The items need only their keys. */
int migration_copy(struct migration *migration, struct redis_item *items, size_t count);
