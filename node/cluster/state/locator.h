/* Where the shards are and who leads them. The module exchanges leader announcements, caches the
 * placement map, and tells the router how to reach shards that have no local replica.
 *
 * A late or lost announcement costs time, but never safety. Event loop only. */
#pragma once

#include "node/cluster/state/registry.h"
#include "node/disk/disk.h"

struct locator;

struct locator *locator_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct disk_monitor *disk,
                            struct router *router);
const struct placement *locator_map(const struct locator *locator);
/* For the placer, which refreshes the map twice a second. */
struct placement *locator_edit_map(struct locator *locator);
/* Whether this node is neither a voter nor a read replica of the shard, so that any local data must
 * not be relied on. Never true for shard 0. */
bool locator_is_remote(const struct locator *locator, unsigned shard);
unsigned locator_count_local(const struct locator *locator);
/* The group to ask about the shard's members. For a remote shard that is shard 0, which a node
 * leaves last. */
const struct group *locator_membership_group(const struct locator *locator, unsigned shard);
/* The highest presence that the node has in any shard. */
enum presence locator_presence(const struct locator *locator, uint64_t node);
/* Whether this node is being removed and has no replicas left to move, or has been removed. */
bool locator_is_departing(const struct locator *locator);
/* Returns 0 if no leader is known. */
uint64_t locator_leader(const struct locator *locator, unsigned shard);
uint64_t locator_leader_changes(const struct locator *locator, unsigned shard);
/* When this node became the shard's leader or last tried to transfer it; 0 if it does not lead. */
uint64_t locator_leading_since(const struct locator *locator, unsigned shard);
void locator_set_leading_since(struct locator *locator, unsigned shard, uint64_t since_ms);
/* The feature level of the local replica that is furthest behind. */
unsigned locator_level(const struct locator *locator);
/* Whether the real level may be higher, because a replica is new, stale or replaying its log. */
bool locator_level_is_unsure(const struct locator *locator);
/* The same, but false for a node without replicas, which is never sure. */
bool locator_is_catching_up(const struct locator *locator);

/* Decides whether the shard is remote, and updates the router. */
void locator_update_location(struct locator *locator, unsigned shard);
/* The latest announcement, however old. */
const struct announcement *locator_announcement(const struct locator *locator, unsigned shard);
/* These two schedule an announcement if one is needed, and locator_flush() sends it. */
void locator_on_shard_event(struct locator *locator, unsigned shard);
void locator_on_connected(struct locator *locator);
void locator_flush(struct locator *locator);
void locator_announce(struct locator *locator);
/* Returns false if the message is malformed. */
bool locator_receive(struct locator *locator, uint64_t from, struct slice bytes);
