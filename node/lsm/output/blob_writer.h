/* Writes values into a sequence of blob files of limited size, for a flush or a compaction. */
#pragma once

#include "node/lsm/lsm_internal.h"

/* The caller sets the first three fields and zero-initializes the others. */
struct blob_writer {
    struct rows *rows;
    uint64_t file_bytes; /* Only a file with a single value is larger. */
    bool is_throttled;
    struct value_writer file;
    uint64_t file_number; /* 0 if no file is open */
};

/* Returns the size limit for new blob files. The caller holds rows->lock. */
uint64_t blob_file_bytes(const struct rows *rows);

/* Value numbers must ascend. Finished files are added to `change`. After an error, the caller
 * abandons the writer and drops the change. */
enum error_code blob_writer_add(struct blob_writer *writer, uint64_t number, struct slice value,
                                struct list_change *change, struct error *error);
/* Finishes the open file, if any. The files are synced, but their directory is not. */
enum error_code blob_writer_end(struct blob_writer *writer, struct list_change *change,
                                struct error *error);
void blob_writer_abandon(struct blob_writer *writer);
