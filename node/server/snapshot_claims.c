/* Decides which peer gets the next snapshot of a shard. */
#include "node/server/server_internal.h"

enum { CLAIM_MS = 5000 }; /* how long a request for a snapshot blocks less urgent ones */

/* A voter outranks a move only if the quorum needs it. Otherwise a voter that keeps declining its
 * snapshot, for lack of space for example, would starve the move that replaces it. */
static enum snapshot_urgency urgency_of(const struct server *server, unsigned shard, uint64_t to,
                                        uint64_t now_ms) {
    const struct group *group = shards_group(server->shards, shard);
    if (registry_is_reader(server->registry, to)) {
        return URGENCY_READ_REPLICA;
    }
    return member_presence(group, to) == VOTER && !group_quorum_is_caught_up(group, now_ms)
               ? URGENCY_QUORUM
               : URGENCY_REDUNDANCY;
}

/* A shard sends one snapshot at a time, and a throttled move or a distant read replica may take
 * hours. A more urgent snapshot therefore preempts a less urgent one. */
static bool claim_snapshot_slot(struct server *server, unsigned shard, uint64_t to,
                                uint64_t now_ms) {
    struct snapshot_claim *claim = &server->snapshot_claims[shard];
    enum snapshot_urgency urgency = urgency_of(server, shard, to, now_ms);
    if (urgency < claim->urgency && now_ms < claim->until_ms && to != claim->node) {
        return false;
    }
    *claim = (struct snapshot_claim){.node = to, .urgency = urgency, .until_ms = now_ms + CLAIM_MS};
    for (unsigned i = 0; i < server->local.config->n_nodes; i++) {
        uint64_t id = server->local.config->nodes[i].id;
        if (urgency_of(server, shard, id, now_ms) < urgency) {
            snapshot_streams_cancel(server->streams, id, (uint16_t)shard);
        }
    }
    return true;
}

bool server_claim_snapshot(struct server *server, unsigned shard, uint64_t to, uint64_t now_ms) {
    if (server->local.is_closing || server->streams == NULL || !peers_is_up(server->peers, to) ||
        !registry_recognizes(server->registry, shard, to)) {
        return false;
    }
    if (!splitter_may_send_snapshot(server->splitter, shard,
                                    shards_get(server->shards, shard)->state.applied_index)) {
        splitter_send_split_list(server->splitter, to);
        return false;
    }
    return claim_snapshot_slot(server, shard, to, now_ms);
}
