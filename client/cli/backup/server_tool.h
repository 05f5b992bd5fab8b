/* Runs an offline tool of invoke-kvd, the only program that can read a shard's files. */
#pragma once

#include <sys/types.h>

#include "client/cli/commands.h"

/* Returns the value of --program, or its default. */
const char *server_tool_program(const struct arguments *arguments);
/* Sets words[0] to the program, and starts it with its standard output on the descriptor `to`. Both
 * functions return an exit code. */
int server_tool_start(const struct cli *cli, const struct arguments *arguments, char **words,
                      int to, pid_t *child);
int server_tool_wait(pid_t child);
