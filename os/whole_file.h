/* Small files of a data directory, each replaced as a whole, so that a crash leaves the old or the
 * new one. Little-endian: 8 bytes that tell what it is, version u32, what the caller has to say,
 * CRC-32C u32 of all before. Everything here blocks; on any thread, one writer a file. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

/* DIR/NAME into PATH_MAX bytes. */
enum error_code whole_file_path(char *out, const char *dir, const char *name, struct error *error);

/* Puts what stands before the caller's own into empty `out`. */
void whole_file_begin(struct buffer *out, const char *magic);

/* Closes `bytes` with its checksum and puts it into the place of `name`, durably when it returns
 * ERROR_NONE. */
enum error_code whole_file_replace(const char *dir, const char *name, struct buffer *bytes,
                                   struct error *error);

/* Reads a file and checks it; `body` is the caller's own, within `bytes`, which the caller frees in
 * any case. *found is false when there is no such file. ERROR_CORRUPT, ERROR_VERSION. */
enum error_code whole_file_load(const char *dir, const char *name, const char *magic,
                                struct buffer *bytes, struct reader *body, bool *found,
                                struct error *error);

/* ERROR_CORRUPT: what stands in `body` is not what belongs there. */
enum error_code whole_file_malformed(const char *dir, const char *name, struct error *error);
