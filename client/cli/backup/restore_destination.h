/* The cluster and project that a restore writes to. Each function returns 0, or prints the error
 * and returns an exit code. */
#pragma once

#include "backup/backups.h"
#include "client/cli/cli.h"

/* Gets the running cluster's NAME-ID, or leaves it empty if the node does not report it. */
int restore_read_history(struct cli *cli, char history[BACKUPS_CLUSTER_DIR_SIZE]);
/* Replaces cli->project. */
int restore_open_project(struct cli *cli, const char *project);
/* Counts the keys in all databases of cli->project. Unless it must exist, a missing one has none.
 */
int restore_count_live_keys(struct cli *cli, bool must_exist, uint64_t *n_keys);
