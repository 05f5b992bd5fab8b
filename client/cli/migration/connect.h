/* Connects an import to the nodes of its source and to their changes, and reconnects after a
 * failure. */
#pragma once

#include "client/cli/migration/migration.h"

int connect_source(struct migration *migration);
/* Subscribes to changes. If the source reports none, this fails or sets `is_untracked`. */
int connect_feeds(struct migration *migration);
/* Whether connect_again() may overcome the failure that has produced `code`. */
bool connect_may_retry(const struct migration *migration, int code);
int connect_again(struct migration *migration);
/* Undoes the changes to the source's configuration. */
void connect_restore_settings(const struct migration *migration);
