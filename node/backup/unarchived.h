/* Protects the last copy of log entries that are not archived yet.
 *
 * A new replica starts from a snapshot, so only the former replicas of a moved shard have its older
 * entries. Two events would discard such a log: the removal of the node, and the snapshot that it
 * receives when the shard moves back. Both wait for the archiver unless other nodes have the same
 * entries. Event loop only. */
#pragma once

#include "node/backup/archive.h"
#include "protocol/health/reason.h"

/* Whether the node is being removed and has the last copy of unarchived entries. */
bool unarchived_delays_removal(const struct archive *archive, const struct cluster_view *view,
                               uint64_t node);
/* The shards whose snapshot would replace such a copy on the node, and can wait. */
struct shard_set unarchived_delayed_snapshots(const struct archive *archive,
                                              const struct cluster_view *view, uint64_t node);
/* Describes one such delay in the cluster. Leaves `why` unchanged if there is none. */
void unarchived_explain_delay(const struct archive *archive, const struct cluster_view *view,
                              struct reason *why);
