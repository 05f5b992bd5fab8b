/* Learns the splits whose children this node stores, before a recovery is planned.
 *
 * A node can store a child before its other shards have the split on disk, and then forgets the
 * split when it restarts. A recovery without that split would lose the child's writes, and the next
 * split would mistake the old files for its own child. Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"

enum earlier_recovery {
    EARLIER_RECOVERY_NONE,
    EARLIER_RECOVERY_OFFLINE, /* or a restore; no replica from before it remains */
    EARLIER_RECOVERY_ONLINE   /* A survivor keeps its old replica until a snapshot arrives. */
};

/* Lists the data directory, and reads only unknown shards. It warns of those that it cannot use. */
void stored_children_learn(const struct local_node *local, struct shards *shards,
                           struct splitter *splitter, enum earlier_recovery earlier,
                           uint64_t *warned_ms);
