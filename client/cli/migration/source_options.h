/* The options with which `import` and `compare` choose what to read from Redis. The functions
 * return an exit code. */
#pragma once

#include "client/cli/commands.h"
#include "client/cli/redis/redis_nodes.h"

/* Follows the label of a source in messages. */
#define SOURCE_IS_STALE "is a replica that is cut off from its primary, and may lack recent writes"
/* The doubts about a source that refuses INFO. */
#define SOURCE_MAY_BE_STALE "may be a replica that lacks recent writes; permit INFO to find out"
#define SOURCE_MAY_HIDE_DATABASES                                                                  \
    "the source may have keys in other databases; permit INFO to find them"

/* `url` is NULL for a dump. The caller sets selection->has_all_databases, which is cleared if the
 * user names a database of the source. */
int source_options_read(struct redis_selection *selection, const struct cli *cli,
                        const struct arguments *arguments, const char *url);
/* Decides which database of a loaded dump is meant, if only one is imported. */
int source_choose_dump_database(struct redis_selection *selection, const struct cli *cli);
/* Prints an error of the server that `label` names. */
int source_fail(const struct cli *cli, const char *label, const struct error *error);
