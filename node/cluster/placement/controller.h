/* The placement controller derives the map from the view, and decides when the map may change,
 * which leaderships to transfer and which local replicas to delete. Pure.
 *
 * The map is stored as marks in the root's configuration, and only the root's leader changes it. A
 * stale map causes an unnecessary move at worst. */
#pragma once

#include "node/cluster/placement/moves.h"
#include "node/cluster/view/view.h"
#include "protocol/health/reason.h"

/* Reads the stored map, and adds the present state of nodes and shards. `map` may be view->map. */
void placement_read(const struct cluster_view *view, struct placement *map);
/* Returns an up-to-date copy of view->map, which the caller frees. An operator's next command may
 * arrive before the next periodic update. */
struct placement *placement_current(const struct cluster_view *view);
/* Whether this node's `replicas` setting cannot take effect yet, and why. */
bool placement_setting_waits(const struct cluster_view *view, struct reason *why);
/* Returns the map to which the root's leader applies placement_next(), or NULL if the cluster
 * should have none. The caller frees it. */
struct placement *placement_draft(const struct cluster_view *view);
bool placement_may_move(const struct cluster_view *view);
/* Lists the leadership transfers that this node may start, and returns their number. */
unsigned placement_transfers(const struct cluster_view *view,
                             struct placement_move moves[LIMIT_SHARDS]);
/* Without a map, the voters take turns as preferred leaders, in the order of their ids. */
uint64_t placement_preferred_leader(const struct cluster_view *view, unsigned shard);
/* Whether this node's replica has moved away and is no longer needed. */
bool placement_may_delete(const struct cluster_view *view, unsigned shard);
