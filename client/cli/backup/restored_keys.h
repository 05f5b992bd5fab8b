/* A temporary file for the keys that invoke-kvd has read from a backup. The user can see what they
 * amount to before any is imported. Functions that return int return 0, or print the error and
 * return an exit code. */
#pragma once

#include <sys/types.h>

#include "client/cli/cli.h"

struct restored_keys {
    int file;    /* -1 if it is not open */
    off_t start; /* the offset of the keys */
};

int restored_keys_open(const struct cli *cli, struct restored_keys *keys);
/* Reads a line that precedes the keys, without its newline. The other functions then skip it. */
int restored_keys_take_line(const struct cli *cli, struct restored_keys *keys, char *line,
                            size_t size);
int restored_keys_count(const struct cli *cli, const struct restored_keys *keys, uint64_t *n_keys);
/* Makes the file the standard input, for an import. No question can be asked afterwards. */
int restored_keys_to_stdin(const struct cli *cli, const struct restored_keys *keys);
void restored_keys_close(struct restored_keys *keys);
