/* Checksummed files that are replaced atomically, so that a crash leaves either the old or the new
 * version. The format is little-endian:
 *
 *   magic (8 bytes) | version (u32) | body | CRC-32C of all preceding bytes (u32)
 *
 * The functions block. Any thread may call them, but each file must have only one writer. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "base/error.h"

/* Writes DIR/NAME to `out`, which must hold PATH_MAX bytes. */
enum error_code whole_file_path(char *out, const char *dir, const char *name, struct error *error);

/* Writes the magic and the version to an empty buffer. The caller then appends the body. */
void whole_file_begin(struct buffer *out, const char *magic);

/* Appends the checksum to `bytes` and replaces the file. On success, the new file is durable. */
enum error_code whole_file_replace(const char *dir, const char *name, struct buffer *bytes,
                                   struct error *error);

/* Reads and verifies a file. `body` points into `bytes`, which the caller must free even on
 * failure. A missing file only sets *found to false. An invalid file yields ERROR_CORRUPT or
 * ERROR_VERSION. */
enum error_code whole_file_load(const char *dir, const char *name, const char *magic,
                                struct buffer *bytes, struct reader *body, bool *found,
                                struct error *error);

/* Sets and returns ERROR_CORRUPT, for a caller that cannot parse the body. */
enum error_code whole_file_malformed(const char *dir, const char *name, struct error *error);
