/* The upgrade controller decides when each shard raises its feature level. Pure.
 *
 * A level is raised only when all members support it, and it never falls. The newest level also
 * waits for an operator's request or for the upgrade timers of all members: the root's leader
 * decides, and the other shards follow the root. A shard that a recovery has left behind catches up
 * without the fenced members. `own` is this node's timer. */
#pragma once

#include "node/cluster/view/view.h"

/* Returns the level that the shard should have now. */
unsigned upgrade_target(const struct cluster_view *view, const struct upgrade_timer *own,
                        bool is_bootstrapping, unsigned shard);
/* The time until the newest level may be enabled. Returns -1 if that level is in use, or will not
 * be enabled automatically. */
int64_t upgrade_remaining_ms(const struct cluster_view *view, const struct upgrade_timer *own);
/* False for a read replica that has been unreachable for too long. */
bool upgrade_waits_for(const struct cluster_view *view, uint64_t id);
/* Validates an operator's request for a level. */
enum error_code upgrade_check(const struct cluster_view *view, uint64_t level, struct error *error);
