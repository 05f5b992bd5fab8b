/* Keeps the leadership on nodes that are fit for it. This module feeds assessment.h, exchanges its
 * messages, and applies the rule of succession.h to the shards that this node leads.
 *
 * A wrong judgment costs an election, but never safety. Event loop only. */
#pragma once

#include "node/cluster/state/registry.h"
#include "node/disk/disk.h"

struct fitness;

/* The result is a single allocation. */
struct fitness *fitness_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct disk_monitor *disk);
/* Call this on every tick once the node has started. For `has_diverged`, see FITNESS_DIVERGED. */
void fitness_tick(struct fitness *fitness, uint64_t now_ms, bool has_diverged);
/* Keeps the node on probation until the given time. */
void fitness_extend_probation(struct fitness *fitness, uint64_t until_ms);
/* Returns false if the message is malformed. */
bool fitness_receive(struct fitness *fitness, uint64_t from, struct slice header);
/* Call this when the outgoing link to a peer comes up, because its release may have changed. */
void fitness_on_connected(struct fitness *fitness, uint64_t node);
void fitness_fill_status(const struct fitness *fitness, struct status *status);

/* Whether the peer has reported a fault. */
bool fitness_peer_is_unfit(const struct fitness *fitness, uint64_t node);
/* See assessment_votes_slowly(). */
bool fitness_votes_slowly(const struct fitness *fitness, uint64_t node);
/* Whether the peer must not be given a shard merely to balance the load. */
bool fitness_peer_declines_shards(const struct fitness *fitness, uint64_t node,
                                  bool waives_probation);
