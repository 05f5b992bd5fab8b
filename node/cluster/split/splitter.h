/* Learns of splits, opens the child shards, and carries out the split controller's decisions.
 * node/cluster/README.md lists the steps of a split.
 *
 * A fact about a split never changes, so the node accepts it from whichever source is first: a
 * local replica, shard 0 or a peer. Event loop only. */
#pragma once

#include "node/cluster/observer.h"

struct splitter;

struct splitter *splitter_new(const struct local_node *local, struct shards *shards,
                              struct registry *registry, struct locator *locator,
                              struct observer *observer, struct archive *archive,
                              struct router *router);
/* Opens the child shards that the local databases know of. */
enum error_code splitter_open(struct splitter *splitter, struct error *error);
/* Call this before anything else handles the replica's events. */
void splitter_on_shard_event(struct splitter *splitter, unsigned shard);
void splitter_start_children(struct splitter *splitter);
/* Adopts the splits of a list that this node does not know yet. */
void splitter_learn(struct splitter *splitter, const struct slot_map *list);
/* Records that a split has happened. Returns false if this node does not know its plan yet. */
bool splitter_record_split(struct splitter *splitter, unsigned child, uint64_t index);
/* Sends the list of splits to a follower that gets no snapshot because of a split. The child may
 * need its vote, and it cannot learn that from shard 0 if shard 0 is the parent. */
void splitter_send_split_list(struct splitter *splitter, uint64_t to);
/* Returns false if the list is malformed. A sender that knows less gets this node's list. */
bool splitter_receive(struct splitter *splitter, uint64_t from, struct slice list);
/* Advances the split that is in progress, on every tick. */
void splitter_update(struct splitter *splitter, uint64_t now_ms);
/* Looks for a shard to split and for splits that this node has missed, twice a second. */
void splitter_check_for_splits(struct splitter *splitter, uint64_t now_ms);

/* See shard_port. */
bool splitter_is_imminent(const struct splitter *splitter);
char *splitter_child_path(const struct splitter *splitter, struct slice entry, struct slice config);
/* False if a snapshot at this index would keep a voter from creating the child, or if the follower
 * is about to create this shard itself. */
bool splitter_may_send_snapshot(const struct splitter *splitter, unsigned shard, uint64_t index);
/* When this node learned of the shard's latest split, and of the plan for a child; 0 if unknown. */
uint64_t splitter_split_ms(const struct splitter *splitter, unsigned shard);
uint64_t splitter_planned_ms(const struct splitter *splitter, unsigned child);
