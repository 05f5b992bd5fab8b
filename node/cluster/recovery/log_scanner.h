/* Learns the splits that this node's unapplied log entries mention, before a recovery is planned.
 *
 * A recovery applies those entries. If one of them revealed a split only then, the child would own
 * slots although the plan had not taken their projects from the parent. An entry lists only splits
 * that its proposer knew as facts, so the list is true even if the entry is never committed.
 * Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"

struct log_scanner;

/* Free the result with mem_free(), after the log is closed. */
struct log_scanner *log_scanner_new(const struct local_node *local, struct shards *shards,
                                    struct splitter *splitter);
/* Returns true if the node knows every split that its logs mention. Otherwise the scan continues in
 * the background. */
bool log_scanner_catch_up(struct log_scanner *scanner);
/* Returns true if the scan has found a corrupt record that the replica has yet to apply, and sets
 * *last to the entry before it. A recovery applies the log only that far. */
bool log_scanner_find_damage(const struct log_scanner *scanner, unsigned shard,
                             struct log_position *last);
