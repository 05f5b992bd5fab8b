/* Recognizes a dump, which is an RDB file, an append-only file (AOF) or an append-only directory,
 * and turns it into one file for a server to load. */
#pragma once

#include "client/cli/scratch.h"

struct dump_file {
    char path[PATH_MAX]; /* absolute */
    bool is_aof;         /* The file is then a copy, because a server writes to its AOF. */
};

bool is_redis_dump(const char *path);
/* `name` is the user's path, and `path` is the same or its decompressed copy. Returns an exit code.
 */
int dump_file_prepare(struct dump_file *dump, const struct cli *cli, const struct scratch *scratch,
                      const char *name, const char *path);
