/* Reads an RDB file by running the installed valkey-server or redis-server on it. The server
 * listens only on a Unix socket in a private directory, never saves, and ends with this process. */
#pragma once

#include <sys/types.h>

#include "client/cli/redis/redis_url.h"
#include "client/cli/scratch.h"

/* A zeroed struct is stopped. */
struct rdb_server {
    struct scratch scratch;
    bool has_scratch;
    pid_t pid;
};

/* Whether the path ends in .rdb, or names a regular file that starts like one. */
bool is_rdb_file(const char *path);
/* Waits until the file is loaded. Returns an exit code. Stop the server even after an error. */
int rdb_server_start(struct rdb_server *server, const struct cli *cli, const char *path,
                     struct redis_url *url);
void rdb_server_stop(struct rdb_server *server);
