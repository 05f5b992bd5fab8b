/* The rule of succession: a leader that has faults transfers its shard to the fittest voter that is
 * up to date and can be elected, provided that the voter's faults are less severe than its own.
 * This module does no I/O and reads no clock. */
#pragma once

#include "node/cluster/fitness/assessment.h"
#include "raft/core/group.h"

/* Failed transfers are retried with exponential backoff, because a leader accepts no writes during
 * a transfer. */
enum { SUCCESSION_RETRY_MS = 1000, SUCCESSION_RETRY_MAX_MS = 60000 };

/* The attempts in one shard. A zero-initialized struct is valid. */
struct succession {
    uint64_t retry_at_ms; /* the earliest time of the next attempt */
    uint64_t wait_ms;     /* the current backoff, or 0 before the first attempt */
    uint64_t tried;       /* the target of the last attempt */
};

struct succession_result {
    uint64_t successor; /* 0 unless a transfer has begun */
    unsigned cause;     /* the leader's faults that the successor does not share */
};

/* Call this often. `faults` are those of this node in the shard. */
struct succession_result succession_update(struct succession *succession,
                                           const struct assessment *assessment, struct group *group,
                                           unsigned shard, unsigned faults, uint64_t now_ms);
