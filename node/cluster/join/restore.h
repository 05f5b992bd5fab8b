/* The first start of a restored node. Before any Raft group runs, the node agrees with the others
 * on the base index, moves its replicas to that index, and derives the cluster id from it.
 *
 * Each step is durable before the next one begins, and can be repeated after a crash. Event loop
 * only. */
#pragma once

#include "node/cluster/join/restore_vote.h"
#include "node/cluster/state/registry.h"

struct restore;

/* Is never called from within a callback of the transport. */
typedef void restore_done_fn(void *data, uint64_t cluster_id);

struct restore *restore_new(const struct local_node *local, struct shards *shards,
                            struct registry *registry, restore_done_fn *done, void *data);
enum error_code restore_open(struct restore *restore, struct error *error);
void restore_update(struct restore *restore);
/* Returns false if the message is malformed. */
bool restore_receive(struct restore *restore, uint64_t from, struct slice header);
/* Whether both nodes come from the same backup, given that at least one is still restoring. */
bool restore_has_same_backup(const struct restore *restore, const struct peer_identity *peer);
/* This node's vote as it is on disk. */
const struct restore_vote *restore_saved_vote(const struct restore *restore);
