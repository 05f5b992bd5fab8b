/* The files of the log's directory: preparing, naming and recycling segments, each step in an order
 * that leaves a readable log wherever a crash stops it. Free of libuv and of any state.
 *
 *   NAME.tmp -> spare-N or next-N    prepared: the usual size, content of no meaning
 *   spare-N -> 16 digits.seg         in use: its header was synced before it got the name; then
 *                                    `newest` tells of it (raft/log/log_newest.h)
 *   16 digits.seg -> spare-N         recycled: the name is gone for good before the header changes
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "raft/log/log_format.h"

enum { LOG_SPARE_NAME = 32, LOG_FILL_STEP = 1 << 20 };

/* A prepared file of the usual size, whatever its content. Its name is "spare-" and a number. */
struct log_spare {
    int file;
    char name[LOG_SPARE_NAME]; /* within the log's directory */
};

/* Creates an empty file of `size` bytes, zero-filled when `fill`, under `name`. On failure nothing
 * is left behind. The file handle, or -errno. */
int log_file_prepare(const char *dir, const char *name, uint64_t size, bool fill);
/* The same in steps, for when others use the disk; each fills LOG_FILL_STEP bytes at most. While
 * spare->file is -1 it begins; the file is ready when *filled is `size`. 0 or -errno. */
int log_file_prepare_step(const char *dir, struct log_spare *spare, uint64_t size,
                          uint64_t *filled);
/* Gives up what the steps have made. */
void log_file_abandon(const char *dir, struct log_spare *spare);
/* Turns a prepared file into segment `number`: its header is durable before its name is, and its
 * name before it is recorded as the newest. 0 or -errno; on failure the caller still owns the file.
 */
int log_file_activate(const struct log_files *files, const struct log_spare *spare, uint64_t number,
                      uint64_t base_sequence, uint64_t size);
/* Takes segment `number` out of the directory. When `spare` is not NULL it becomes the spare with
 * the name that the caller put there, if it can. 0 or -errno, and spare->file is a file or -1. A
 * failed attempt may be repeated. */
int log_file_retire(const struct log_files *files, uint64_t number, struct log_spare *spare);
/* Name of a spare, and its number from a name. */
void log_spare_name(uint32_t number, char name[LOG_SPARE_NAME]);
bool log_spare_name_parse(const char *name, uint32_t *number);
