/* Records the number of the newest segment in a separate file. Without it, the loss of that segment
 * would go undetected, and the node would restart without some of its votes and entries.
 *
 * The file `newest` in the log directory has two slots, LOG_BLOCK bytes apart. Segment N is
 * recorded in slot N modulo 2, so that a torn write leaves the previous number intact in the other
 * slot:
 *
 *      0  magic "IKVNEWS\n"                      8 bytes
 *      8  format version                         u32
 *     12  number of the segment                  u64
 *     20  identity of the data directory         u64
 *     28  CRC-32C of bytes 0 to 27               u32
 *
 * A segment is recorded when its name is durable, and its first batch is written after that. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "raft/log/log_format.h"

enum { LOG_NEWEST_SLOT_SIZE = 32, LOG_NEWEST_SLOTS = 2 };

struct log_newest {
    uint64_t number;
    uint64_t identity;
};

/* `out` has LOG_NEWEST_SLOT_SIZE bytes. */
void log_newest_encode(const struct log_newest *newest, uint8_t *out);
/* Fails with ERROR_CORRUPT if the slot is unwritten, torn or corrupt, or with ERROR_VERSION. */
enum error_code log_newest_decode(struct slice bytes, struct log_newest *newest,
                                  struct error *error);

/* Loads the most recently recorded segment number. If there is none, sets *number to 0, or fails
 * with ERROR_CORRUPT if `must_exist` is set. Can also fail with ERROR_MISMATCH (the file belongs to
 * another data directory), ERROR_VERSION or ERROR_IO. */
enum error_code log_newest_load(const struct log_files *files, bool must_exist, uint64_t *number,
                                struct error *error);
/* Durably records `number`. The segment's file name must already be durable. Returns 0 or
 * -errno. */
int log_newest_store(const struct log_files *files, uint64_t number);
