/* A directory for work that is under way. It goes when the work ends; what a process left that died
 * goes as the next one begins. */
#pragma once

#include <limits.h>

#include "client/cli/cli.h"

struct scratch {
    char path[PATH_MAX - 256];
    int lock;
};

/* `base` NULL: what the service manager gives ($CACHE_DIRECTORY), $TMPDIR or /var/tmp. 0, or
 * EXIT_LOCAL with a message. */
int scratch_open(const struct cli *cli, const char *base, struct scratch *scratch);
void scratch_close(struct scratch *scratch);

/* Removes a directory with all that is in it. */
void scratch_remove(const char *path);
/* Whether so many bytes fit on its disk and leave some for others. */
bool scratch_has_room(const struct scratch *scratch, uint64_t bytes);

/* What always stays free on the disk. */
#define SCRATCH_RESERVE ((uint64_t)512 << 20)
