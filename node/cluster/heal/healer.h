/* Gets quarantined replicas rebuilt from a peer, answers such requests of other nodes, and limits
 * the size of the quarantine directory (docs/corruption.md). Event loop only. */
#pragma once

#include "node/cluster/split/splitter.h"
#include "node/metrics/status.h"

struct healer;

/* PEER_MESSAGE_REBUILD: u16 shard, u32 source, u64 index, u64 term. The sender's replica is
 * quarantined. The message goes to all nodes, and is repeated until the replica has been rebuilt.
 */
struct rebuild_request {
    unsigned shard;
    uint32_t source; /* the node that is asked for a snapshot, or 0 */
    struct log_position
        oldest; /* The snapshot must include this committed entry. Term 0: unknown. */
};

/* Returns false if the message is malformed. */
bool rebuild_request_decode(struct slice header, struct rebuild_request *request);

struct healer *healer_new(struct local_node *local, struct shards *shards,
                          struct registry *registry, struct locator *locator,
                          const struct disk_monitor *disk, struct splitter *splitter,
                          const struct router *router, const struct snapshot_streams *streams);
/* Call this on every tick. */
void healer_update(struct healer *healer, uint64_t now_ms);
/* Returns whether the peer asks this node for the snapshot. */
bool healer_receive(struct healer *healer, uint64_t from, const struct rebuild_request *request);
/* Returns whether a snapshot that a peer offers fits on the disk. If it does not, this
 * frees the space of corrupt files for the next offer. */
bool healer_make_disk_space(struct healer *healer, uint64_t from, unsigned shard, uint64_t size);
void healer_fill_status(const struct healer *healer, struct status *status);
/* Asks the node `source`, which need not lead, for a snapshot at `least` or later. */
void healer_request_snapshot(const struct registry *registry, unsigned shard, uint64_t source,
                             struct log_position least);
