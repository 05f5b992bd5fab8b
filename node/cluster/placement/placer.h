/* Carries out the placement controller's decisions: refreshes the map, deletes replicas that have
 * moved away, and transfers leaderships.
 *
 * A replica is deleted only after its vote floor is durable (node/cluster/README.md). Event loop
 * only. */
#pragma once

#include "node/cluster/relay/relay.h"

enum { PLACER_PLANNING_MS = 50 }; /* the longest that one search for moves may block the loop */

struct placer;

struct placer *placer_new(struct local_node *local, struct shards *shards, struct locator *locator,
                          struct observer *observer, const struct archive *archive,
                          struct router *router, struct relay *relay);
void placer_update(struct placer *placer);
void placer_balance_leaders(struct placer *placer);
/* For the root's leader: placement_draft() with all moves that may start now. */
struct placement *placer_next_map(const struct cluster_view *view);
