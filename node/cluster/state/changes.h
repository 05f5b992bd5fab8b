/* Tracks the operator's current request: to add, remove, replace or drain a node, or to pause or
 * force leader balancing. A request is broadcast so that it reaches the leader of shard 0, whose
 * configuration then records it. At feature level 1, every leader acts on the request itself.
 *
 * One membership change is in progress at a time. A request that is not recorded within a minute
 * times out, and repeating it is harmless. Event loop only. */
#pragma once

#include "node/cluster/state/locator.h"

struct changes;

struct changes *changes_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, const struct locator *locator);
const struct change_request *changes_current(const struct changes *changes);
/* Starts and broadcasts a request that the caller has validated. */
void changes_submit(struct changes *changes, enum cluster_change kind, uint64_t node);
void changes_receive(struct changes *changes, uint64_t from, struct slice header);
/* Repeats the broadcast when that is due, because a connection may be dead unnoticed. */
void changes_resend(struct changes *changes, uint64_t now_ms);
/* Ends the request if it has completed or timed out. */
void changes_check_progress(struct changes *changes, uint64_t now_ms);
/* The node's new data directory was admitted, so its old one has left all shards. */
void changes_on_new_directory(struct changes *changes, uint64_t node);
/* Tells a leader that it is no longer a member, so that it transfers its leadership. */
void changes_dismiss_leader(struct changes *changes, uint64_t node, uint64_t now_ms);
