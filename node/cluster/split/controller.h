/* The split controller decides which shard to split, and when a planned split takes its next step.
 * Pure.
 *
 * Each leader evaluates its own shards, and the root allows one split at a time. A shard that was
 * split, or could not be split, is left alone for `shard_split_after`. */
#pragma once

#include "node/cluster/view/view.h"

enum {
    SPLIT_PREPARE_MAX_MS = 2000
}; /* the longest that a parent waits for its replicas to flush */

/* What the controller remembers between decisions. */
struct split_history {
    uint64_t started_ms;             /* of this process */
    uint64_t split_ms[LIMIT_SHARDS]; /* when this node learned of each shard's latest split */
    uint64_t rejected_ms[LIMIT_SHARDS];
    unsigned candidate; /* the shard that was chosen last */
    unsigned busiest;
    uint64_t busiest_since_ms; /* since then it has had most of this node's load */
};

enum split_step {
    SPLIT_WAIT,
    SPLIT_FLUSH,   /* flush the parent, to shorten the pause */
    SPLIT_PROPOSE, /* append the SPLIT entry to the parent's log */
    SPLIT_SETTLE   /* a quorum has the child */
};

/* Returns false if no shard should be split now. */
bool split_choose(const struct cluster_view *view, const struct split_history *history,
                  unsigned *shard, enum split_weight *weight);
/* `planned_ms` is when this node learned of the split that is in progress. */
enum split_step split_next_step(const struct cluster_view *view, uint64_t planned_ms);
