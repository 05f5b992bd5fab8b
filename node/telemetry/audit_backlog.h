/* Makes the number of audit records that wait for stderr durable, so that the next start reports
 * them as lost if the process ends first.
 *
 * The file `audit-backlog` (os/whole_file.h) holds that number as a u64, and exists only while it
 * is not zero. Event loop only. */
#pragma once

#include "node/local/local_node.h"

/* Reports what the previous process has left. */
struct audit_backlog *audit_backlog_open(struct local_node *local);
/* Updates the file on the thread pool if the number has changed. */
void audit_backlog_update(struct audit_backlog *backlog);
/* Waits for the log's output, updates the file and frees the backlog. */
void audit_backlog_close(struct audit_backlog *backlog);
