#include "node/commands/admin/topology.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/prng.h"
#include "protocol/resp.h"
#include "protocol/slot.h"

static const struct status_node *find_node(const struct status *status, uint64_t id) {
    for (unsigned i = 0; i < status->n_nodes; i++) {
        if (status->nodes[i].id == id) {
            return &status->nodes[i];
        }
    }
    return NULL;
}

uint32_t topology_leader(const struct status *status, unsigned shard) {
    ASSERT(shard < status->n_shards);
    const struct status_node *leader = find_node(status, status->shards[shard].leader);
    return leader != NULL && leader->connected ? leader->id : 0;
}

static bool is_leaving(const struct status *status, uint32_t id) {
    const struct status_node *node = find_node(status, id);
    return node != NULL && node->is_leaving;
}

/* The listed master. Without a leader that is this node, unless it is leaving. */
static uint32_t owner_of(const struct status *status, unsigned shard) {
    uint32_t leader = topology_leader(status, shard);
    bool needs_other = leader == 0 && is_leaving(status, status->node_id);
    for (unsigned i = 0; i < status->n_nodes && needs_other; i++) {
        if (status->nodes[i].connected && !status->nodes[i].is_leaving) {
            return status->nodes[i].id;
        }
    }
    return leader != 0 ? leader : status->node_id;
}

/* A replica that is still catching up does not count. Every node has shard 0. */
static bool has_shard(const struct status *status, unsigned shard, uint32_t node) {
    const struct status_shard *replica = &status->shards[shard];
    if (is_leaving(status, node)) {
        return false;
    }
    for (unsigned i = 0; i < replica->n_members && status->replicas > 0; i++) {
        const struct status_member *member = &replica->members[i];
        if (member->id == node) {
            return member->is_voter || member->is_reader || shard == 0;
        }
    }
    return status->replicas == 0;
}

static bool is_replica(const struct status *status, unsigned shard, uint32_t node) {
    return node != owner_of(status, shard) && has_shard(status, shard, node);
}

/* FNV-1a, 64 bits. */
static uint64_t hash_name(const char *name) {
    uint64_t hash = 0xcbf29ce484222325u;
    for (const char *c = name; *c != '\0'; c++) {
        hash = (hash ^ (uint8_t)*c) * 0x100000001b3u;
    }
    return hash;
}

void topology_node_id(const char *cluster, uint32_t node, char text[TOPOLOGY_NODE_ID_SIZE + 1]) {
    struct prng prng;
    prng_seed(&prng, hash_name(cluster));
    uint64_t high = prng_next(&prng);
    uint64_t low = prng_next(&prng);
    int size = snprintf(text, TOPOLOGY_NODE_ID_SIZE + 1, "%08" PRIx32 "%016" PRIx64 "%016" PRIx64,
                        node, high, low);
    ASSERT(size == TOPOLOGY_NODE_ID_SIZE);
}

/* ---- RESP ---- */

static void write_node_id(struct buffer *out, const struct status *status, uint32_t node) {
    char id[TOPOLOGY_NODE_ID_SIZE + 1];
    topology_node_id(status->cluster, node, id);
    resp_write_bulk(out, slice_of(id));
}

static void write_slots_node(struct buffer *out, const struct status *status,
                             const struct status_node *node, int version) {
    resp_write_array(out, 4);
    resp_write_bulk(out, slice_of(node->client.host));
    resp_write_integer(out, node->client.port);
    write_node_id(out, status, node->id);
    resp_write_map(out, 0, version); /* no alternative host names */
}

void topology_write_slots(struct buffer *out, const struct status *status, unsigned shard,
                          int version) {
    const struct status_node *owner = find_node(status, owner_of(status, shard));
    ASSERT(owner != NULL);
    unsigned replicas = 0;
    for (unsigned i = 0; i < status->n_nodes; i++) {
        replicas += status->nodes[i].connected && is_replica(status, shard, status->nodes[i].id);
    }
    resp_write_array(out, 1);
    resp_write_array(out, 3 + (size_t)replicas);
    resp_write_integer(out, 0);
    resp_write_integer(out, SLOT_COUNT - 1);
    write_slots_node(out, status, owner, version);
    for (unsigned i = 0; i < status->n_nodes; i++) {
        if (status->nodes[i].connected && is_replica(status, shard, status->nodes[i].id)) {
            write_slots_node(out, status, &status->nodes[i], version);
        }
    }
}

/* Returns the applied index for this node, and the commit index for any other. */
static uint64_t offset_of(const struct status *status, unsigned shard, uint32_t node) {
    const struct status_shard *replica = &status->shards[shard];
    return node == status->node_id ? replica->state.applied_index : replica->commit;
}

static void write_shards_node(struct buffer *out, const struct status *status, unsigned shard,
                              const struct status_node *node, int version) {
    resp_write_map(out, 7, version);
    resp_write_bulk(out, slice_of("id"));
    write_node_id(out, status, node->id);
    resp_write_number_field(out, "port", node->client.port);
    resp_write_text_field(out, "ip", node->client.host);
    resp_write_text_field(out, "endpoint", node->client.host);
    resp_write_text_field(out, "role", node->id == owner_of(status, shard) ? "master" : "replica");
    resp_write_number_field(out, "replication-offset", offset_of(status, shard, node->id));
    resp_write_text_field(out, "health", node->connected ? "online" : "fail");
}

void topology_write_shards(struct buffer *out, const struct status *status, unsigned shard,
                           int version) {
    uint32_t owner = owner_of(status, shard);
    resp_write_array(out, 1);
    resp_write_map(out, 2, version);
    resp_write_array_field(out, "slots", 2);
    resp_write_integer(out, 0);
    resp_write_integer(out, SLOT_COUNT - 1);
    resp_write_bulk(out, slice_of("nodes"));
    unsigned replicas = 0;
    for (unsigned i = 0; i < status->n_nodes; i++) {
        replicas += is_replica(status, shard, status->nodes[i].id);
    }
    resp_write_array(out, 1 + (size_t)replicas);
    const struct status_node *first = find_node(status, owner);
    ASSERT(first != NULL);
    write_shards_node(out, status, shard, first, version);
    for (unsigned i = 0; i < status->n_nodes; i++) {
        if (is_replica(status, shard, status->nodes[i].id)) {
            write_shards_node(out, status, shard, &status->nodes[i], version);
        }
    }
}

enum rank { RANK_SELF, RANK_LEADER, RANK_OTHER, RANKS };

static enum rank rank_of(const struct status *status, uint32_t node) {
    if (node == status->node_id) {
        return RANK_SELF;
    }
    for (unsigned i = 0; i < status->n_shards; i++) {
        if (status->shards[i].leader == node) {
            return RANK_LEADER;
        }
    }
    return RANK_OTHER;
}

/* If the `nodes` field cannot hold all nodes, those that clients need most come first. */
static void order_nodes(const struct status *status, const struct status_node **ordered) {
    bool all_fit = status->n_nodes <= TOPOLOGY_NODES;
    unsigned n = 0;
    for (enum rank rank = RANK_SELF; rank < RANKS; rank++) {
        for (unsigned i = 0; i < status->n_nodes; i++) {
            if ((all_fit ? RANK_OTHER : rank_of(status, status->nodes[i].id)) == rank) {
                ordered[n++] = &status->nodes[i];
            }
        }
    }
    ASSERT(n == status->n_nodes);
}

static void write_map_nodes(struct buffer *out, const char *name,
                            const struct status_node *const *nodes, unsigned n) {
    resp_write_array_field(out, name, n);
    for (unsigned i = 0; i < n; i++) {
        resp_write_array(out, 4);
        resp_write_integer(out, nodes[i]->id);
        resp_write_bulk(out, slice_of(nodes[i]->client.host));
        resp_write_integer(out, nodes[i]->client.port);
        resp_write_integer(out, nodes[i]->connected);
    }
}

/* Writes the parent, slot range and leader of each shard that a split has created. */
static void write_map_splits(struct buffer *out, const struct status *status,
                             const struct slot_map *slots) {
    resp_write_array_field(out, "splits", slot_map_shards(slots) - slots->n_bootstrap_shards);
    for (unsigned shard = slots->n_bootstrap_shards; shard < slot_map_shards(slots); shard++) {
        const struct split *split = slot_map_find_split(slots, shard);
        resp_write_array(out, 4);
        resp_write_integer(out, split->parent);
        resp_write_integer(out, split->first);
        resp_write_integer(out, split->last);
        resp_write_integer(out, topology_leader(status, shard));
    }
}

/* A client that is unaware of splits sees the initial shards, whose leaders forward its
 * requests. */
void topology_write_map(struct buffer *out, const struct status *status,
                        const struct slot_map *slots, int version) {
    const struct status_node *nodes[LIMIT_NODES];
    unsigned n_more = status->n_nodes > TOPOLOGY_NODES ? status->n_nodes - TOPOLOGY_NODES : 0;
    order_nodes(status, nodes);
    bool has_split = slot_map_shards(slots) > slots->n_bootstrap_shards;
    resp_write_map(out, 5U + (n_more > 0) + has_split, version);
    resp_write_text_field(out, "cluster", status->cluster);
    resp_write_number_field(out, "self", status->node_id);
    resp_write_number_field(out, "shards", slots->n_bootstrap_shards);
    write_map_nodes(out, "nodes", nodes, status->n_nodes - n_more);
    resp_write_array_field(out, "leaders", slots->n_bootstrap_shards);
    for (unsigned shard = 0; shard < slots->n_bootstrap_shards; shard++) {
        resp_write_integer(out, topology_leader(status, shard));
    }
    if (n_more > 0) {
        write_map_nodes(out, "more_nodes", nodes + TOPOLOGY_NODES, n_more);
    }
    if (has_split) {
        write_map_splits(out, status, slots);
    }
}

/* ---- text ---- */

/* id host:port@peer-port flags master ping-sent pong-received epoch link-state slots */
static void write_nodes_line(struct buffer *out, const struct status *status, unsigned shard,
                             const struct status_node *node) {
    uint32_t owner = owner_of(status, shard);
    char id[TOPOLOGY_NODE_ID_SIZE + 1];
    char master[TOPOLOGY_NODE_ID_SIZE + 1] = "-";
    topology_node_id(status->cluster, node->id, id);
    bool follows = is_replica(status, shard, node->id);
    if (follows) {
        topology_node_id(status->cluster, owner, master);
    }
    buffer_printf(out, "%s %s:%u@%u ", id, node->client.host, node->client.port, node->peer.port);
    buffer_printf(out, "%s%s%s %s 0 0 %" PRIu64 " %s", node->id == status->node_id ? "myself," : "",
                  follows ? "slave" : "master", node->connected ? "" : ",fail?", master,
                  status->shards[shard].term, node->connected ? "connected" : "disconnected");
    buffer_printf(out, "%s\n", node->id == owner ? " 0-16383" : "");
}

/* Clients require a `myself` line. A node without the shard appears as a master without slots. */
static bool has_line(const struct status *status, unsigned shard, uint32_t node) {
    return node == status->node_id || node == owner_of(status, shard) ||
           has_shard(status, shard, node);
}

void topology_write_nodes(struct buffer *out, const struct status *status, unsigned shard) {
    for (unsigned i = 0; i < status->n_nodes; i++) {
        if (has_line(status, shard, status->nodes[i].id)) {
            write_nodes_line(out, status, shard, &status->nodes[i]);
        }
    }
}

void topology_write_info(struct buffer *out, const struct status *status, unsigned shard) {
    bool ok = topology_leader(status, shard) != 0;
    uint64_t term = status->shards[shard].term;
    unsigned n_known = 0;
    for (unsigned i = 0; i < status->n_nodes; i++) {
        n_known += has_line(status, shard, status->nodes[i].id);
    }
    buffer_printf(out, "cluster_enabled:1\r\ncluster_state:%s\r\n", ok ? "ok" : "fail");
    buffer_printf(out, "cluster_slots_assigned:%d\r\ncluster_slots_ok:%d\r\n", SLOT_COUNT,
                  ok ? SLOT_COUNT : 0);
    buffer_printf(out, "cluster_slots_pfail:%d\r\ncluster_slots_fail:0\r\n", ok ? 0 : SLOT_COUNT);
    buffer_printf(out, "cluster_known_nodes:%u\r\ncluster_size:1\r\n", n_known);
    buffer_printf(out, "cluster_current_epoch:%" PRIu64 "\r\ncluster_my_epoch:%" PRIu64 "\r\n",
                  term, term);
    /* Nodes do not gossip, but some clients expect these fields. */
    buffer_printf(out, "cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n");
    buffer_printf(out, "total_cluster_links_buffer_limit_exceeded:0\r\n");
}
