/* Writes a run: as many files as it takes, each of about `file_bytes`. */
#pragma once

#include "node/lsm/lsm_internal.h"

/* Zeroed but for `rows` and `file_bytes` it is valid. */
struct run_writer {
    struct rows *rows;
    uint64_t file_bytes;     /* from run_file_bytes() */
    uint64_t clears;         /* see struct row_file */
    unsigned pause_us;       /* see struct sorted_writer */
    bool is_oldest;          /* of all runs */
    uint64_t expected_bytes; /* of the run, roughly */
    struct sorted_writer writer;
    uint64_t number;     /* of the file that is being written; 0: none */
    uint64_t bytes;      /* of the files before */
    uint64_t most_bytes; /* of the file that is being written */
};

/* The size of the next files. Under the lock. */
uint64_t run_file_bytes(const struct rows *rows);

/* Adds files that are complete to the change. */
enum error_code run_writer_add(struct run_writer *writer, const struct packed_row *row,
                               struct list_change *change, struct error *error);
/* The next row would begin another file. */
bool run_writer_is_full(const struct run_writer *writer);
/* Ends the last file, and syncs the names of all. */
enum error_code run_writer_end(struct run_writer *writer, struct list_change *change,
                               struct error *error);
/* After an error; the files in the change stay. */
void run_writer_abandon(struct run_writer *writer);
