/* Accepts operators' membership commands, and carries out the controller's actions in the shards
 * that this node leads. Each group changes by at most one member at a time. Event loop only. */
#pragma once

#include "node/cluster/observer.h"

struct membership;

struct membership *membership_new(const struct local_node *local, struct shards *shards,
                                  const struct locator *locator, struct changes *changes,
                                  struct observer *observer);
/* CLUSTER ADD, REMOVE, REPLACE, DRAIN and REBALANCE. */
enum error_code membership_change(struct membership *membership, enum cluster_change kind,
                                  uint64_t node, struct error *error);
/* CLUSTER TRANSFER. If `node` is 0, the most up-to-date voter takes over. */
enum error_code membership_transfer(struct membership *membership, unsigned shard, uint64_t node,
                                    struct error *error);
void membership_update(struct membership *membership, uint64_t now_ms);
/* Removes the old voter of a move as soon as the new one's promotion has committed. Until then, a
 * zone that contains both has half of the votes. Call this in every loop iteration. */
void membership_finish_moves(struct membership *membership);
