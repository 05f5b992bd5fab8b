#include "node/cluster/view/placement.h"

const struct placement_node *placement_find(const struct placement *placement, uint64_t id) {
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        if (placement->nodes[i].id == id) {
            return &placement->nodes[i];
        }
    }
    return NULL;
}

bool placement_assigns(const struct placement *placement, unsigned shard, uint64_t id) {
    const struct placement_node *node = placement_find(placement, id);
    return node != NULL && shard_set_has(&node->shards, shard);
}

bool placement_covers(const struct placement *placement, unsigned n_initial, unsigned shard) {
    bool covers = !placement->is_enabled || shard < n_initial;
    for (unsigned i = 0; i < placement->n_nodes && !covers; i++) {
        covers = shard_set_has(&placement->nodes[i].shards, shard);
    }
    return covers;
}

/* A lost node still counts, but a leaving one does not. A drained node does not count if every node
 * has every shard and enough others remain. */
unsigned placement_wanted_replicas(const struct placement *placement) {
    unsigned members = 0;
    unsigned staying = 0;
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        members += placement->nodes[i].fate < PLACEMENT_LEAVES ? 1 : 0;
        staying += placement->nodes[i].fate == PLACEMENT_STAYS ? 1 : 0;
    }
    unsigned most = placement->replicas > 0        ? placement->replicas
                    : staying > LIMIT_VOTERS       ? LIMIT_VOTERS
                    : staying > LIMIT_REPLICAS_MIN ? staying
                                                   : LIMIT_REPLICAS_MIN;
    return members < most ? members : most;
}

unsigned placement_replicas(const struct placement *map) {
    return !map->is_enabled    ? 0
           : map->replicas > 0 ? map->replicas
                               : placement_wanted_replicas(map);
}

struct shard_set placement_moving_shards(const struct placement *placement) {
    struct shard_set moving = {0};
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        const struct placement_node *node = &placement->nodes[i];
        for (unsigned k = 0; k < SHARD_SET_WORDS; k++) {
            shard_set_put_word(&moving, k,
                               moving.words[k] | (node->shards.words[k] ^ node->votes.words[k]));
        }
    }
    return moving;
}

unsigned placement_under_replicated(const struct placement *map, enum placement_health worst) {
    unsigned voters[LIMIT_SHARDS] = {0};
    unsigned wanted = placement_wanted_replicas(map);
    unsigned n = 0;
    for (unsigned i = 0; i < map->n_nodes; i++) {
        SHARD_SET_EACH (k, &map->nodes[i].votes) {
            voters[k] += map->nodes[i].health <= worst;
        }
    }
    for (unsigned k = 0; k < map->n_shards; k++) {
        n += voters[k] < wanted ? 1 : 0;
    }
    return n;
}
