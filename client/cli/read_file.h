/* Reading files and standard input. */
#pragma once

#include <stdint.h>

#include "client/cli/cli.h"

/* Opens for reading; NULL and - are standard input. Returns 0 or, with a message, EXIT_LOCAL_ERROR.
 * *size: 0 when it is not known beforehand. */
int file_open(const struct cli *cli, const char *path, int *file, uint64_t *size);
/* Like read(), but retries after signals unless they interrupt the command. */
ssize_t file_read(int file, void *data, size_t size);
/* Reads a whole file of at most `max` bytes. Returns 0, or EXIT_LOCAL_ERROR after printing the
 * error. */
int file_read_all(const struct cli *cli, const char *path, size_t max, struct buffer *out);
/* Reads up to `size` bytes of a regular file. A negative offset counts from its end. The result is
 * empty after an error, and for a pipe, which must not lose its input. */
struct slice file_peek(const char *path, int64_t offset, void *data, size_t size);
/* Ignores case. The name must be longer than the suffix. */
bool file_has_suffix(const char *name, const char *suffix);
