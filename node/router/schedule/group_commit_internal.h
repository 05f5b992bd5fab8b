/* The state with which router_flush() decides when a leader proposes its batches. */
#pragma once

#include "node/router/schedule/commit_delay.h"

struct group_commit_state {
    struct commit_delay delay;
    /* The previous group commit counts as complete once this shard has committed this index. */
    unsigned shard;
    uint64_t index;
};
