/* Replaces adjacent blob files with copies of their live values. The values keep their numbers.
 *
 * A copy can take several steps, with flushes and other compactions between them. The manifest
 * changes only after the last step, so a crash or a restart discards an unfinished copy. Recording
 * the progress would need a file that counts only in part, which release 31ed8035 cannot compact.
 *
 * All functions run on the compaction thread, while no result waits for the manifest. */
#pragma once

#include "node/lsm/output/blob_writer.h"

struct blob_copy {
    struct blob_writer writer;
    struct value_range range;
    struct version_edit output;
    struct buffer dead; /* struct dead_value, sorted, as of the beginning of the copy */
    uint64_t next;      /* the number of the next value to consider */
    uint64_t n_seen;    /* live and dead values found so far in the current source file */
    uint64_t copied_bytes;
    bool is_verifying; /* see verify_legacy_source() */
};

/* Begins to copy version->values[from] to version->values[to], inclusive. */
struct blob_copy *blob_copy_begin(struct lsm *lsm, const struct lsm_version *version, unsigned from,
                                  unsigned to);
/* Continues for about `max_bytes`, where `version` is the current manifest. Only the copy of a
 * single file may take more than one step. The last step sets *is_done and adds the replacement to
 * `result`. The caller then frees the copy, as it does after an error. */
enum error_code blob_copy_step(struct blob_copy *copy, const struct lsm_version *version,
                               uint64_t max_bytes, struct version_edit *result, bool *is_done,
                               struct error *error);
/* Removes the output of an unfinished copy. Accepts NULL. */
void blob_copy_free(struct blob_copy *copy);

/* Rows in several runs can refer to one value, so a value may be reported as dead again after it
 * has been collected. This function removes such reports from the garbage of `file`. */
enum error_code blob_recount_garbage(struct lsm *lsm, struct lsm_file *file, struct error *error);
