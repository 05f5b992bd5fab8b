/* A temporary working directory. It is removed when it is closed or, after a crash, when the next
 * one is opened. */
#pragma once

#include <limits.h>

#include "client/cli/cli.h"

struct scratch {
    char path[PATH_MAX - 256];
    int lock;
};

/* A NULL `base` selects systemd's $CACHE_DIRECTORY, $TMPDIR or /var/tmp. Returns 0, or
 * EXIT_LOCAL_ERROR after printing the error. */
int scratch_open(const struct cli *cli, const char *base, struct scratch *scratch);
void scratch_close(struct scratch *scratch);

/* Removes a directory with all that is in it. */
void scratch_remove(const char *path);
/* Whether `bytes` fit on the disk in addition to the reserve. */
bool scratch_has_space(const struct scratch *scratch, uint64_t bytes);
/* Appends the rest of `input` to a file in the directory, which it creates if necessary. It fails
 * rather than use the reserve. Returns an exit code. */
int scratch_append(const struct cli *cli, const struct scratch *scratch, const char *path,
                   int input);

/* The disk space that is left free for other programs. */
#define SCRATCH_RESERVE ((uint64_t)512 << 20)
