/* The data directories that a recovery has declared lost (docs/recovery.md). The list only grows.
 * Every node stores it in the file `fences` and sends it to each peer that connects, so that it
 * also reaches nodes that join later. Event loop only.
 *
 * The survivors cannot name a member that joined while all of them were offline. The list therefore
 * names the survivors too, and a member that has missed a recovery fences itself.
 *
 * Encoded: u64 cluster id, u8 is_unrestored, and a u64 for each fenced directory. If there are
 * survivors, a u64 zero and a u64 for each of their directories follow. */
#pragma once

#include "node/cluster/state/registry.h"

enum { FENCES_MAX = 1024 };

struct fence_list {
    uint64_t cluster_id;
    bool is_unrestored; /* A high index in shard 0 comes from a recovery, not from a restore. */
    unsigned n;
    uint64_t directories[FENCES_MAX];
    unsigned n_survivors;
    uint64_t survivors[FENCES_MAX]; /* of any recovery, and the members that joined them later */
};

bool fence_list_has(const struct fence_list *list, uint64_t directory);
/* Returns false if the list is full. */
bool fence_list_add(struct fence_list *list, uint64_t directory);
void fence_list_add_survivor(struct fence_list *list, uint64_t directory);
void fence_list_encode(const struct fence_list *list, struct buffer *out);
bool fence_list_decode(struct slice bytes, struct fence_list *list);

struct fences;

struct fences *fences_new(const struct local_node *local, struct shards *shards,
                          struct registry *registry);
/* Fails if this node's own directory is fenced. */
enum error_code fences_load(struct fences *fences, struct error *error);
const struct fence_list *fences_list(const struct fences *fences);

/* New handshakes are refused at once. fences_update() does the rest. This exits the process if
 * the list shows that this node was absent from a recovery. */
void fences_add(struct fences *fences, const struct fence_list *more);
/* Closes the connections to newly fenced directories, and saves and broadcasts the list. */
void fences_update(struct fences *fences);
/* Whether fences_update() has nothing left to do. */
bool fences_are_enforced(const struct fences *fences);
/* Whether a full disk keeps it from saving the list. */
bool fences_lack_space(const struct fences *fences);

/* Returns false and the reason for the refusal if the directory is fenced. */
bool fences_admit(const struct fences *fences, uint64_t node, uint64_t directory,
                  struct error *error);
void fences_send(const struct fences *fences, uint64_t to);
/* Handles PEER_MESSAGE_FENCES. Returns false if the message is malformed. */
bool fences_receive(struct fences *fences, uint64_t from, struct slice header);
/* Whether to accept entries and vote requests from the node. A member that missed a recovery could
 * otherwise depose a recovered leader before the list reaches it. */
bool fences_allow_following(const struct fences *fences, uint64_t node);
/* If a peer says that this node is fenced, this records the fact and exits the process. */
void fences_on_refused(struct fences *fences, const char *reason);

/* False after a start, until all peers have had the chance to say that this node is fenced. */
bool fences_allow_leading(const struct fences *fences);
