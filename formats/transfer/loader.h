/* Stores imported entries so that each key changes atomically.
 *
 * A collection is built under a temporary key and then renamed, so a failed import leaves the old
 * key intact, and a repeated one duplicates nothing. A large collection is written in pieces, each
 * in a transaction of its own. Its last piece is empty and only renames it. The temporary key has a
 * TTL, which removes it if the importer is killed. */
#pragma once

#include "formats/entries.h"
#include "formats/transfer/runner.h"

/* The caller sets the first two members and zeroes the others. */
struct loader {
    struct runner *runner;
    bool has_level_6; /* false if the feature level is unknown */
    char name[32];    /* of the temporary key; chosen on first use */
    size_t name_size;
    uint64_t n_pieces;         /* that loader_split() has cut from the current collection */
    uint64_t next_piece;       /* the one that may be written next; 0 after a failure */
    bool may_have_staging_key; /* the temporary key may exist in `staging_database` */
    unsigned staging_database;
    bool keeps_existing; /* The caller may set this, so that no key is overwritten. */
    uint64_t n_kept;     /* the keys that were not stored for that reason */
};

/* Passes the pieces of an entry to `each`. A string or a small collection is a single piece. */
int loader_split(struct loader *loader, const struct entry *entry,
                 int (*each)(void *data, const struct entry *piece), void *data);
/* Returns an upper bound for the piece's share of a transaction. The bound also keeps a transaction
 * of IMPORT_TRANSACTION_BYTES below the limit on arguments. */
size_t loader_request_size(const struct entry *piece, size_t project_name_size);

/* Returns false if the piece must be skipped, because an earlier one was not stored. */
bool loader_accepts(const struct loader *loader, const struct chunk *chunk);
/* Adds the commands that store a piece to the runner's transaction. */
void loader_add(struct loader *loader, const struct entry *piece);
/* Consumes the results of those commands, and returns the first error if there is one. */
struct runner_result loader_result(struct loader *loader, const struct chunk *chunk);
/* Deletes an unfinished collection. */
int loader_clean_up(struct loader *loader);

/* Returns a key that the caller must delete within the transaction that creates it. */
struct slice loader_scratch_key(struct loader *loader);
/* Each of these adds one command. `ttl_ms` is 0 for no expiry. */
void loader_add_elements(struct runner *runner, struct slice key, const struct entry *piece);
void loader_add_expiry(struct runner *runner, struct slice key, int64_t ttl_ms);
