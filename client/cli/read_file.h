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
