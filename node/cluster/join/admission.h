/* Decides which peers may connect: they must be configured, run a compatible release, belong to
 * this cluster, and have the data directory that their id stands for.
 *
 * A new data directory is admitted under a known id only when no shard relies on the old one. Event
 * loop only; the remembered directories are synced there. */
#pragma once

#include "node/cluster/join/restore.h"
#include "node/cluster/state/changes.h"

struct admission;

struct admission *admission_new(struct local_node *local, struct shards *shards,
                                struct registry *registry, const struct locator *locator,
                                struct changes *changes, const struct restore *restore);
/* See peers_callbacks.check_peer. */
bool admission_check(struct admission *admission, uint64_t node,
                     const struct peer_identity *identity, struct error *error);
/* Brings the remembered data directories up to date with the members. Closes the connection of a
 * replacement that only a new handshake can admit. */
void admission_update(struct admission *admission);
/* Adopts the node list and the placement settings of `fresh`, unless it omits a member. */
void admission_reload(struct admission *admission, const struct config *fresh);
/* Durably makes this node part of a cluster. */
enum error_code admission_set_cluster(struct admission *admission, uint64_t cluster_id,
                                      enum identity_membership membership_state,
                                      struct error *error);
