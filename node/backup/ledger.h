/* What the backup tools have reported to this node: the newest verified backup, the list of all
 * backups, the schedule, and failures. The verified backup is stored in a file, so its age is known
 * directly after a restart. The rest is kept in memory, because the tools repeat it.
 *
 * There is at most one failure per host and task. It ends when that host withdraws it, or when any
 * host succeeds at the task. Event loop only; the file is written on the thread pool. */
#pragma once

#include "node/local/local_node.h"
#include "node/metrics/status.h"
#include "node/sessions/host.h"

struct ledger;

struct ledger *ledger_new(struct local_node *local);
/* CLUSTER BACKUP PROVED, PLAN, LIST and FORGET. */
void ledger_record(struct ledger *ledger, const struct backup_request *request);
/* Replaces the host's failure. An empty reason or `is_resolved` only removes it. */
void ledger_record_failure(struct ledger *ledger, const struct backup_request *request,
                           bool is_resolved);
void ledger_clear_failures(struct ledger *ledger, enum backup_task task);
/* The newest period that can be restored grows with the archiver's reports, until a gap ends it. */
void ledger_extend_window(struct ledger *ledger, uint64_t archive_age_ms);
void ledger_close_window(struct ledger *ledger);
/* Appends the reply to CLUSTER BACKUPS. */
void ledger_write_listing(const struct ledger *ledger, struct buffer *out, int version);
void ledger_fill_status(const struct ledger *ledger, struct status *to);
void ledger_write_report(const struct ledger *ledger, struct buffer *out);
