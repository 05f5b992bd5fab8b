/* Imports a file in any supported format and encoding. Results are described in runner.h.
 *
 * A merge queues rows and writes them in batches. Its dry run checks the rows
 * against the quota. A replacement is a merge into a stage (stage.h). Below feature level 6,
 * it queues the whole file for importer_replace() instead. The caller supplies the limits and words
 * the errors. */
#pragma once

#include "formats/input/text_input.h"
#include "formats/keyv.h"
#include "formats/transfer/evictions.h"
#include "formats/transfer/loader.h"
#include "formats/transfer/origins.h"
#include "formats/transfer/stage.h"
#include "formats/transfer/tally.h"

enum {
    IMPORT_BATCH_ROWS = 1000,
    IMPORT_BATCH_BYTES = 1024 * 1024,
    /* A transaction holds max_value + 512 KiB, so this size fits with any max_value. */
    IMPORT_TRANSACTION_BYTES = 500 * 1024,
    IMPORT_REPLACE_ARGUMENTS = 65000 /* below LIMIT_RESP_ARGS, which also limits a transaction */
};

/* A project that receives rows. A dry run adds the accepted rows to `space`. */
struct import_target {
    uint64_t id;
    size_t name_size;
    bool has_keys;
    struct project_space space; /* before the first change to its live keys */
    unsigned written_databases;
};

/* A string, or a piece of a collection (see loader.h). */
struct import_row {
    struct import_target *target;
    uint8_t *bytes; /* the key and, except in a dry run, the value */
    size_t key_size;
    size_t value_size;
    size_t charged_bytes;
    uint64_t replaced_bytes; /* in a dry run, the size of the key that the row overwrites */
    size_t request_size;
    struct chunk chunk;
    unsigned database;
    int64_t ttl_ms;
    uint64_t queued_ns;
    uint64_t line;
    uint64_t sequence;
};

static inline struct slice import_row_key(const struct import_row *row) {
    return slice_make(row->bytes, row->key_size);
}

/* A dry run must not use this, because its rows have no values. */
static inline struct entry import_row_entry(const struct import_row *row) {
    return (struct entry){.key = import_row_key(row),
                          .value = slice_make(row->bytes + row->key_size, row->value_size),
                          .ttl_ms = row->ttl_ms,
                          .chunk = row->chunk};
}

/* Frees the row's bytes, so that a large value is not held twice while the transaction runs. */
static inline void import_row_release(struct import_row *row) {
    mem_free(row->bytes);
    row->bytes = NULL;
}

enum import_refusal {
    IMPORT_SYNTAX,             /* the message is the parser's; see entries.window.resume */
    IMPORT_NOT_KEYV,           /* has no message */
    IMPORT_CONFLICT,           /* the message names the key that two source keys map to */
    IMPORT_QUOTA,              /* predicted by a dry run; has no message */
    IMPORT_TRIAL_WRITE_FAILED, /* an error reply before a replacement, which has changed nothing */
    IMPORT_REPLY               /* the message is the server's error reply */
};

struct importer_callbacks {
    window_read read;
    /* Checks a converted entry and sets *target, or leaves it NULL to skip the entry. */
    int (*admit)(void *data, const struct entry *entry, struct import_target **target);
    /* Reports a row that cannot be imported. The import continues if the result is 0. */
    int (*refuse)(void *data, enum import_refusal cause, uint64_t line, struct slice message);
    /* Optional. Sets keyv.project before an entry is converted, or clears *is_valid to skip it. */
    int (*select_namespace)(void *data, const struct entry *entry, bool *is_valid);
    /* Optional. These surround each batch of a merge, whose rows all have the same target. */
    int (*before_batch)(void *data, const struct import_row *rows, size_t count);
    int (*after_batch)(void *data);
    /* Reads the current usage of the batch's project. */
    int (*read_space)(void *data, struct project_space *space);
    /* Reads the cluster's feature level. Only a dry run needs it. */
    int (*read_level)(void *data, unsigned *level);
};

/* Returns the feature level in a reply to INFO. */
unsigned import_parse_level(struct slice info);

struct importer {
    /* The caller sets these members and zeroes the others. */
    struct runner *runner;
    const struct importer_callbacks *callbacks;
    void *data;
    struct keyv_converter keyv_converter;
    bool is_dry;
    bool replaces;
    struct import_consent consent;
    bool has_one_database; /* the user has chosen a database, so the file must not name any */
    unsigned database;     /* the chosen one, or 0 */
    int64_t
        ttl_origin_ms; /* the Unix time that the file's TTLs count from; 0: when they are read */
    size_t queue_rows_max;
    size_t queue_bytes_max;
    size_t transaction_bytes_max; /* a larger row is sent alone */
    size_t seen_bytes_max;        /* beyond it, a dry run may charge a repeated key twice */
    struct origins origins;       /* the caller sets its keys_max */

    struct text_input text;
    struct entries entries;
    bool is_done;
    uint64_t n_keys;            /* written, or accepted by a dry run */
    uint64_t bytes;             /* of their names and values */
    uint64_t n_expired;         /* entries skipped because they had expired */
    uint64_t n_other_namespace; /* entries skipped because they belong to another Keyv namespace */
    uint64_t n_admitted;
    uint64_t rival_line;     /* the first row that repeats a key with other skipped cells, or 0 */
    struct import_row *rows; /* the queue */
    size_t n_rows;
    size_t capacity;
    uint64_t queued_bytes;
    bool has_unique_keys;
    bool needs_trial_write; /* the file has collections or several databases */
    bool skips_pieces;      /* a piece of the current collection was not admitted */
    bool is_staged;
    struct stage stage;
    struct loader loader;
    uint64_t unfinished_bytes; /* of the accepted pieces of the current collection */
    struct key_set seen;       /* the keys of a dry run, each with its size as a u64 */
    unsigned level;            /* 0 until it has been read */
};

enum import_open { IMPORT_OPENED, IMPORT_UNKNOWN_FORMAT, IMPORT_UNKNOWN_ENCODING };

/* Each string may be NULL, and must outlive the importer. Without a format, the extension of `path`
 * or else the content decides. `table` selects a table of an SQL dump. */
enum import_open importer_open(struct importer *importer, const char *path, const char *format,
                               const char *encoding, const char *table);
void importer_free(struct importer *importer);

/* Makes an opened replacement use a stage, after the caller has found that the server has them. */
void importer_use_stage(struct importer *importer, bool overdraws);
/* Counts the keys that were read. Refused rows are left out, because the caller reports them. */
struct import_tally importer_tally(const struct importer *importer);
/* Returns the closing line that an SQL dump has been accepted without, or NULL. */
const char *importer_missing_marker(const struct importer *importer);
/* If the table of an SQL dump was empty, returns the first other tables that had rows, which may be
 * its partitions. Otherwise, or if there are none, returns NULL. */
const struct key_set *importer_skipped_tables(const struct importer *importer);
/* Adds the checks that a finished import could not complete to an open JSON object. */
void importer_put_doubts(const struct importer *importer, struct buffer *out);
/* Returns NULL if the keys that were read may replace those of the project, and otherwise a phrase
 * that follows the file's name. */
const char *importer_check_replacement(const struct importer *importer, char text[TALLY_TEXT_SIZE]);
/* Whether the file can replace the keys of a project with this usage. Only the server knows the
 * exact size of staged keys, so those pass unless this is a dry run. Sets *bytes to their size. */
bool importer_replacement_fits(const struct importer *importer, uint64_t used_bytes,
                               uint64_t quota_bytes, uint64_t *bytes);
/* Returns the target's state after the import that a dry run has checked. */
struct project_space importer_predict_space(const struct importer *importer,
                                            const struct import_target *target);
/* Completes a staged replacement after the last step. */
int importer_commit(struct importer *importer);

/* Processes one entry. At the end of the file, it flushes the queue and sets is_done. */
int importer_step(struct importer *importer);
/* Writes or checks the queued rows of a merge. It does nothing for a replacement without a stage.
 */
int importer_flush(struct importer *importer);
/* Keeps only the last queued entry of each key, so that queued_bytes is the project's future usage.
 */
void importer_drop_duplicates(struct importer *importer);
uint64_t importer_queued_keys(const struct importer *importer);
/* Builds and deletes each queued collection, because only the server can validate and measure it.
 * Call this before the quota check of a replacement. */
int importer_try_replacement(struct importer *importer);
/* Replaces the project's keys with the queue in one transaction. Check the quota and max_value
 * first, because the old keys are deleted even if the server refuses a row. */
int importer_replace(struct importer *importer);
