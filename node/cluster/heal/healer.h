/* Gets quarantined replicas rebuilt from a peer, answers such requests of other nodes, and limits
 * the size of the quarantine directory (docs/corruption.md). Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"
#include "node/sessions/status.h"

struct healer;

struct healer *healer_new(struct local_node *local, struct shards *shards,
                          struct registry *registry, struct locator *locator,
                          const struct disk_monitor *disk, struct splitter *splitter,
                          const struct router *router, const struct snapshot_streams *streams);
/* Call this on every tick. */
void healer_update(struct healer *healer, uint64_t now_ms);
/* Handles PEER_MESSAGE_REBUILD. Returns false if the message is malformed. */
bool healer_receive(struct healer *healer, uint64_t from, struct slice header);
/* Returns whether a snapshot that a peer offers fits on the disk. If it does not, this
 * frees the space of corrupt files for the next offer. */
bool healer_make_room(struct healer *healer, uint64_t from, unsigned shard, uint64_t size);
void healer_fill_status(const struct healer *healer, struct status *status);
