/* Writes values into a sequence of blob files of limited size, for a flush or a compaction. */
#pragma once

#include "node/lsm/lsm_internal.h"

/* The caller sets the first three fields and zero-initializes the others. */
struct blob_writer {
    struct lsm *lsm;
    uint64_t file_bytes; /* Only a file with a single value is larger. */
    bool is_throttled;
    struct blob_file_writer file;
    uint64_t file_number; /* 0 if no file is open */
};

/* Returns the size limit for new blob files. The caller holds lsm->lock. */
uint64_t blob_file_bytes(const struct lsm *lsm);

/* Value numbers must ascend. Finished files are added to `edit`. After an error, the caller
 * abandons the writer and drops the change. */
enum error_code blob_writer_add(struct blob_writer *writer, uint64_t number, struct slice value,
                                struct version_edit *edit, struct error *error);
/* Finishes the open file, if any. The files are synced, but their directory is not. */
enum error_code blob_writer_end(struct blob_writer *writer, struct version_edit *edit,
                                struct error *error);
void blob_writer_abandon(struct blob_writer *writer);
