/* Makes this node's replicas count their expiring keys, one short read at a time, if they were
 * stored without counts. See node/machine/catalog/expiring.h. */
#pragma once

#include "node/local/shards.h"
#include "node/router/op.h"

/* A zero-initialized counter is idle. */
struct expiring_counter {
    struct op op;
    bool is_reading;
    unsigned shard;
};

void expiring_counter_tick(struct expiring_counter *counter, struct shards *shards,
                           struct router *router);
