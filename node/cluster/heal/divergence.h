/* Stops a node whose log has diverged from that of a quorum, and keeps it from starting again.
 *
 * The replica is not rebuilt, because it may hold the only copy of writes that were acknowledged
 * before the other nodes went back in time. The operator decides which history to keep
 * (docs/runbook.md). Event loop only. */
#pragma once

#include "node/local/local_node.h"
#include "raft/core/group.h"

/* Logs a GROUP_CONFLICT event. */
void divergence_log_conflict(uint64_t *logged_ms, unsigned shard, const struct group_event *event);
/* Records a GROUP_DIVERGED event in the data directory, and ends the process. */
_Noreturn void divergence_stop(const struct local_node *local, unsigned shard,
                               const struct group_event *event);
/* Fails if divergence_stop() has ended an earlier process of this member of this cluster. */
enum error_code divergence_check(const struct local_node *local, struct error *error);
