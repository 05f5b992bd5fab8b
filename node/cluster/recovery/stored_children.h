/* Learns the splits whose children this node stores, before a recovery is planned.
 *
 * A node can store a child before its other shards have the split on disk, and then forgets the
 * split when it restarts. A recovery without that split would lose the child's writes, and the next
 * split would mistake the old files for its own child. Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"

/* Lists the data directory, and reads only unknown shards. It warns of those that it cannot use. */
void stored_children_learn(const struct local_node *local, struct shards *shards,
                           struct splitter *splitter, bool has_recovered, uint64_t *warned_ms);
