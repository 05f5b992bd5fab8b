/* Detects diverging replicas. Leaders send the digest of their state at regular indexes, and
 * followers compare it with their own, whichever is known first. Event loop only. */
#pragma once

#include "node/cluster/state/registry.h"

struct digests;

struct digests *digests_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry);
void digests_on_applied(struct digests *digests, unsigned shard, struct job_digest digest);
void digests_receive(struct digests *digests, uint64_t from, const struct peer_message *message);
uint64_t digests_mismatches(const struct digests *digests);
