#include "node/cluster/join/initial_members.h"

#include "node/cluster/view/marks.h"
#include "raft/core/group.h"

unsigned initial_members_order(const struct config *config, unsigned order[LIMIT_NODES]) {
    unsigned n = 0;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        if (config->nodes[i].role == CONFIG_ROLE_READER) {
            continue;
        }
        unsigned k = n++;
        for (; k > 0 && config->nodes[order[k - 1]].id > config->nodes[i].id; k--) {
            order[k] = order[k - 1];
        }
        order[k] = i;
    }
    return n;
}

struct payload *initial_members_all(const struct config *config) {
    struct group_server servers[LIMIT_NODES];
    char addresses[LIMIT_NODES][CONFIG_HOST_SIZE + 8];
    unsigned order[LIMIT_NODES];
    unsigned n = initial_members_order(config, order);
    for (unsigned i = 0; i < n; i++) {
        const struct config_node *node = &config->nodes[order[i]];
        config_format_address(&node->peer, addresses[i], sizeof addresses[i]);
        servers[i] = (struct group_server){.id = node->id, .address = addresses[i], .voter = true};
    }
    return group_encode_config(servers, n);
}

/* The other nodes' zones are not known yet, so shards are assigned round-robin and moved later. */
static struct shard_set initial_shards_of_node(const struct config *config, unsigned position,
                                               unsigned n_nodes) {
    unsigned replicas = config->replicas < n_nodes ? config->replicas : n_nodes;
    struct shard_set shards = {0};
    for (unsigned i = position; i < config->shards * replicas; i += n_nodes) {
        shard_set_add(&shards, i / replicas);
    }
    return shards;
}

struct payload *initial_members_placed(const struct config *config, unsigned shard, bool *is_held) {
    struct group_server servers[LIMIT_NODES];
    unsigned order[LIMIT_NODES];
    *is_held = config->replicas == 0 || config->role == CONFIG_ROLE_READER;
    if (config->replicas == 0) {
        return initial_members_all(config);
    }
    unsigned n_nodes = initial_members_order(config, order);
    char(*addresses)[MARKS_ADDRESS_SIZE] = mem_alloc(n_nodes * sizeof *addresses);
    unsigned n = 0;
    for (unsigned i = 0; i < n_nodes; i++) {
        const struct config_node *node = &config->nodes[order[i]];
        char head[CONFIG_HOST_SIZE + 8];
        config_format_address(&node->peer, head, sizeof head);
        const struct marks marks = {.head = slice_of(head),
                                    .is_placed = shard == 0,
                                    .replicas = config->replicas,
                                    .shards = initial_shards_of_node(config, i, n_nodes)};
        bool votes = shard_set_has(&marks.shards, shard);
        if (votes || shard == 0) {
            marks_write(&marks, addresses[i]);
            servers[n++] = (struct group_server){node->id, addresses[i], votes};
            *is_held = *is_held || node->id == config->node_id;
        }
    }
    struct payload *encoded = group_encode_config(servers, n);
    mem_free(addresses);
    return encoded;
}
