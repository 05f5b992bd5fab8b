/* Iterates over a project's keys in byte order.
 *
 * The server returns sorted keys, but restarts if it loses the position after a leader change. The
 * walk then skips the keys up to the last one that it returned. A key that exists throughout is
 * thus returned exactly once, and only one page of keys is held in memory. */
#pragma once

#include "client/cli/cli.h"

struct walk {
    struct slice prefix;
    unsigned database; /* 0 stands for that of cli->project */
    uint64_t cursor;
    bool has_last;
    struct buffer last; /* the last key returned */
    bool is_done;
};

/* Calls `each` for the keys of the next page, which may be empty. The key is valid during the call.
 * A nonzero result of `each` stops the walk and is returned. Otherwise returns 0, or prints the
 * error and returns an exit code. */
int walk_next(struct cli *cli, struct walk *walk, int (*each)(void *data, struct slice key),
              void *data);
void walk_free(struct walk *walk);

/* Sets a bit for database 0, and for each other database that has keys. Returns an exit code. */
int walk_find_databases(struct cli *cli, unsigned *databases);
