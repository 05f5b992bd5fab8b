/* The scheduled job that the package's timer runs on every host. It makes a backup when one is due
 * and no other host is making it, verifies it, deletes expired backups, and reports the status to
 * the nodes. */
#pragma once

#include "backup/store/store.h"
#include "client/cli/cli.h"

struct timer_options {
    const char *settings; /* file, see backup/store/settings.h */
    const char *program;  /* invoke-kvd; NULL searches PATH */
    bool is_due;          /* make a backup regardless of the schedule */
};

/* Returns 0, or prints the error and returns an exit code. */
int backup_timer(struct cli *cli, const struct timer_options *options);

/* Deletes the cluster's corrupt backups and clears their alert. Returns an exit code. */
int backup_remove_corrupt(struct cli *cli, const char *settings);

/* Clears the backup status that the nodes report. */
int backup_timer_forget(struct cli *cli, const char *settings);

/* The backup status is sent to every node, which shows it in `cluster status`, the console and its
 * metrics. */

/* Sends a command to every reachable node. Nodes of earlier releases may not support it. Returns 0,
 * or prints the error and returns an exit code. */
int backup_report(struct cli *cli, size_t argc, const ikv_bytes *argv);

/* Reports the backups of the history `cluster`, and the periods that can be restored. A failure is
 * only noted, because no backup depends on this. */
void backup_report_listing(struct cli *cli, struct store *store, const char *cluster);

/* Reports why this host cannot run `task` ("backup" or "archive"). A NULL reason clears the
 * failure. Prints no errors, because a lasting failure is reported again. */
void backup_report_failure(struct cli *cli, const char *task, const char *reason);
