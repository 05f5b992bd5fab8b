/* import from a running Redis, Valkey or KeyDB. */
#pragma once

#include "client/cli/commands.h"

/* `url`: the first word of the command line, see is_redis_url(). */
int import_redis(struct cli *cli, const struct arguments *arguments, const char *url,
                 bool replaces);
