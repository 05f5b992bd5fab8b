/* The archiver repeats `backup --check` while the nodes report a failure of this host that the
 * check detects. Otherwise they would report a repaired target until the host's next hourly run.
 * Other failures, such as a failed verification, stay until a backup succeeds. */
#pragma once

#include <sys/types.h>

#include "client/cli/cli.h"

/* Tags the message of a failure that the check detects, before it is reported to the nodes. */
void backup_recheck_tag(char failure[CLI_FAILURE_SIZE]);

/* A zero-initialized struct is valid. */
struct backup_recheck {
    pid_t child; /* the process that is running the check, or 0 */
    uint64_t next_ms;
};

/* Asks the node at `address` now and then, and starts the check of the settings file if it is
 * needed. Does not wait for the check. Call this periodically. */
void backup_recheck_poll(struct backup_recheck *recheck, struct cli *cli, const char *address,
                         const char *settings, uint64_t now_ms);
