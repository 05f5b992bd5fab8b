/* What the timer of the package runs on every host: makes a backup when one is due, unless another
 * host does so, proves it, removes what is too old, and tells the nodes how things stand. */
#pragma once

#include "client/cli/cli.h"

struct timer_options {
    const char *settings; /* file, see backup/store/settings.h */
    const char *program;  /* the server's, NULL: by PATH */
    bool is_due;          /* whatever the time */
};

/* 0 when all is well, else an exit code with the reason printed. */
int backup_timer(struct cli *cli, const struct timer_options *options);

/* Deletes the cluster's corrupt backups and clears their alert. Returns an exit code. */
int backup_remove_corrupt(struct cli *cli, const char *settings);

/* Has the nodes tell of no backups any more. */
int backup_timer_forget(struct cli *cli, const char *settings);

/* What nodes hear of backups: each of them is told, and tells it on to `cluster status`, the
 * console and its metrics. */

/* A command to every node that answers; one of an earlier release may not know it. 0, or an exit
 * code with the reason printed. */
int backup_tell(struct cli *cli, size_t argc, const ikv_bytes *argv);

/* What keeps this host from its `task`, "backup" or "archive"; NULL: nothing does any more. Prints
 * nothing: whoever has a trouble tells it again. */
void backup_tell_trouble(struct cli *cli, const char *task, const char *reason);
