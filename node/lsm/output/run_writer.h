/* Writes sorted rows into SSTables of about `file_bytes` each, for a flush or a compaction. */
#pragma once

#include "node/lsm/lsm_internal.h"

/* The caller sets at least `lsm` and `file_bytes`, and zero-initializes the rest. */
struct run_writer {
    struct lsm *lsm;
    uint64_t file_bytes;     /* from run_file_bytes() */
    uint64_t clears;         /* see struct lsm_file */
    unsigned pause_us;       /* see struct sstable_writer */
    bool is_oldest;          /* this run will be the oldest */
    uint64_t expected_bytes; /* of the run, roughly */
    struct sstable_writer writer;
    uint64_t number;    /* of the file that is being written; 0: none */
    uint64_t bytes;     /* total size of the finished files */
    uint64_t max_bytes; /* size limit of the current file */
};

/* Returns the target size of new SSTables. The caller holds lsm->lock. */
uint64_t run_file_bytes(const struct lsm *lsm);

/* Adds files that are complete to the edit. */
enum error_code run_writer_add(struct run_writer *writer, const struct sstable_row *row,
                               struct version_edit *edit, struct error *error);
/* Whether the next row would start a new file. */
bool run_writer_is_full(const struct run_writer *writer);
/* Finishes the last file and syncs the directory. */
enum error_code run_writer_end(struct run_writer *writer, struct version_edit *edit,
                               struct error *error);
/* Discards the unfinished file after an error. Files already in the edit are kept. */
void run_writer_abandon(struct run_writer *writer);
