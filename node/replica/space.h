/* A leader whose disk is nearly full transfers the leadership to a node with free space, instead of
 * refusing writes that the other replicas could store.
 *
 * One instance serves all shards of a node. This module does no I/O and reads no clock. */
#pragma once

#include "base/limits.h"
#include "raft/core/group.h"

enum {
    /* A disk that was nearly full must have had space for this long. Otherwise two nodes near their
     * limits would pass a shard back and forth. */
    SPACE_STABLE_MS = 10000,
    /* Failed transfers are retried with exponential backoff, because a leader accepts no writes
     * during a transfer. */
    SPACE_RETRY_MS = 1000,
    SPACE_RETRY_MAX_MS = 60000
};

/* A zero-initialized struct is valid. */
struct space {
    struct {
        uint64_t node;
        uint64_t low_ms; /* when the node's disk was last known to be nearly full */
    } seen[LIMIT_NODES];
    unsigned n_seen;
    struct {
        uint64_t retry_at_ms; /* the earliest time of the next attempt */
        uint64_t wait_ms;     /* the current backoff, or 0 before the first attempt */
        uint64_t tried;       /* the target of the last attempt */
    } shards[LIMIT_SHARDS];
};

/* Call this often. A leader records the disk space that its voters report. If its own disk is `low`
 * and a quorum has space, it transfers the leadership to the most up-to-date voter with space.
 * Returns that node, or 0. */
uint64_t space_update(struct space *space, struct group *group, unsigned shard, bool low,
                      uint64_t now_ms);

/* Whether `node` currently reports free space to this leader, and has not reported a full disk for
 * SPACE_STABLE_MS. */
bool space_may_lead(const struct space *space, const struct group *group, uint64_t node,
                    uint64_t now_ms);
