/* Learns the splits that this node's unapplied log entries mention, before a recovery is planned.
 *
 * A recovery applies those entries. If one of them revealed a split only then, the child would own
 * slots although the plan had not taken their projects from the parent. An entry lists only splits
 * that its proposer knew as facts, so the list is true even if the entry is never committed.
 *
 * The scan also finds the feature level, because a node that restarts without a quorum cannot apply
 * the entries since its last flush. Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"

struct log_scanner;

/* Free the result with mem_free(), after the log is closed. */
struct log_scanner *log_scanner_new(const struct local_node *local, struct shards *shards,
                                    struct splitter *splitter);
/* Returns true if the node knows every split that its logs mention. Otherwise the scan continues in
 * the background. */
bool log_scanner_catch_up(struct log_scanner *scanner);
/* Returns the highest feature level that the scanned entries enable, or 0. A leader proposes a
 * level only if all members support it. */
uint64_t log_scanner_level(const struct log_scanner *scanner);
/* Returns the first entry from which the log can be replayed on top of another copy. The scan
 * covers the whole log of a quarantined replica, and this entry follows its last corrupt record. */
uint64_t log_scanner_replay_start(const struct log_scanner *scanner, unsigned shard);
/* Returns true if the scan has found a corrupt record that the replica has yet to apply, and sets
 * *last to the entry before it. A recovery applies the log only that far. */
bool log_scanner_find_damage(const struct log_scanner *scanner, unsigned shard,
                             struct log_position *last);
