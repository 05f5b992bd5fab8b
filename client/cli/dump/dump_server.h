/* Reads a Redis dump by running the installed valkey-server or redis-server on it. The server
 * listens only on a Unix socket in a private directory, never saves, and ends with this process. */
#pragma once

#include <sys/types.h>

#include "client/cli/redis/redis_url.h"
#include "client/cli/scratch.h"

enum { DUMP_DATABASES = 1024 };

/* A zeroed struct is stopped. */
struct dump_server {
    struct scratch scratch;
    bool has_scratch;
    bool is_aof; /* the dump is loaded as an append-only file */
    pid_t pid;
};

/* Waits until the dump is loaded, and sets the address in *url. See dump_file_prepare() for `name`
 * and `path`. Returns an exit code. Stop the server even after an error. */
int dump_server_start(struct dump_server *server, const struct cli *cli, const char *name,
                      const char *path, struct redis_url *url);
void dump_server_stop(struct dump_server *server);
