/* Prepares, names and recycles segment files. The steps are ordered so that a crash at any point
 * leaves a readable log. These functions are stateless and do not use libuv.
 *
 *   NAME.tmp -> spare-N or next-N    prepared: allocated, with arbitrary content
 *   spare-N -> 16 digits.seg         activated: the header is synced before the rename, and the
 *                                    segment is then recorded in `newest` (raft/log/log_newest.h)
 *   16 digits.seg -> spare-N         recycled: the rename is durable before the header changes */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "raft/log/log_format.h"

enum { LOG_SPARE_NAME_SIZE = 32, LOG_FILL_STEP = 1 << 20 };

/* A preallocated file named "spare-N" that can become a segment. Its content is arbitrary. */
struct log_spare {
    int file;
    char name[LOG_SPARE_NAME_SIZE]; /* within the log's directory */
};

/* Creates the file `name` with `size` bytes, and writes zeros to it if `fill` is set. Returns its
 * descriptor, or -errno after removing the partial file. */
int log_file_prepare(const char *dir, const char *name, uint64_t size, bool fill);
/* An incremental log_file_prepare() that leaves disk bandwidth for other writers. Each call fills
 * at most LOG_FILL_STEP bytes. Start with spare->file set to -1, and repeat until *filled equals
 * `size`. Returns 0 or -errno. */
int log_file_prepare_step(const char *dir, struct log_spare *spare, uint64_t size,
                          uint64_t *filled);
/* Closes and removes a partially prepared file. */
void log_file_abandon(const char *dir, struct log_spare *spare);
/* Turns a prepared file into segment `number`. Persists the header, then the new name, and then the
 * record of the newest segment. Returns 0 or -errno. On failure, the caller still owns the file. */
int log_file_activate(const struct log_files *files, const struct log_spare *spare, uint64_t number,
                      uint64_t base_sequence, uint64_t size);
/* Removes segment `number`. If `spare` is not NULL, tries to recycle the file as spare->name
 * instead, and sets spare->file to its descriptor or -1. Returns 0 or -errno. A failed call can be
 * retried. */
int log_file_retire(const struct log_files *files, uint64_t number, struct log_spare *spare);
/* Convert between a spare's number and its file name. */
void log_spare_name(uint32_t number, char name[LOG_SPARE_NAME_SIZE]);
bool log_spare_name_parse(const char *name, uint32_t *number);
