/* Detects replicas whose states differ although their logs are equal. Event loop only.
 *
 * Leaders send the digest of their state at regular indexes, and followers compare it with their
 * own, whichever is known first. A difference starts a *dispute*, in which a replica asks the other
 * voters for their digests. A replica whose digest a quorum confirms counts no mismatch. */
#pragma once

#include "node/cluster/state/registry.h"

struct digests;

struct digests *digests_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry);
void digests_on_applied(struct digests *digests, unsigned shard, struct job_digest digest);
/* PEER_MESSAGE_DIGEST: u64 index, u64 digest. In a dispute, a u8 follows, which is 1 in a request
 * and 0 in a reply. Earlier releases ignore such a message. */
void digests_receive(struct digests *digests, uint64_t from, const struct peer_message *message);
/* Repeats requests, and ends disputes that too few voters can decide. Call this on every tick. */
void digests_tick(struct digests *digests, uint64_t now_ms);
uint64_t digests_mismatches(const struct digests *digests);
/* Whether a quorum has had another digest than a replica of this process. */
bool digests_are_outvoted(const struct digests *digests);
