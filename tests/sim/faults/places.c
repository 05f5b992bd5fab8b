#include "tests/sim/faults/places.h"

#include "node/cluster/placement/moves.h"
#include "node/server/server_internal.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/platform/uv.h"

static unsigned replicas;
static uint64_t
    removed_nodes; /* nodes that an operator ever removed or replaced; node n is bit n */

void sim_placement_start(void) {
    replicas = cluster_options()->replicas;
}

unsigned sim_placement_replicas(void) {
    return replicas;
}

void sim_placement_set_replicas(unsigned wanted) {
    sim_log("the files say replicas = %u", wanted);
    replicas = wanted;
    cluster_reread_files();
}

unsigned sim_placement_zone_of(const struct node *node) {
    unsigned n_zones = cluster_options()->n_zones;
    return n_zones > 0 ? node->id % n_zones : node->id;
}

static bool is_serving(const struct node *node) {
    return node->server != NULL && node->server->local.is_started;
}

/* ---- invariants ---- */

bool sim_placement_has_map(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (is_serving(cluster_node(i)) &&
            locator_map(cluster_node(i)->server->locator)->is_enabled) {
            return true;
        }
    }
    return false;
}

static bool has_voters_of(const struct placement *map, unsigned shard) {
    unsigned leader = cluster_leader(shard);
    if (leader == 0) {
        return false;
    }
    const struct server *server = cluster_node(leader)->server;
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shards_group(server->shards, shard), servers);
    unsigned n_voters = 0;
    unsigned n_members = 0;
    /* A shard that is on all undrained nodes may have fewer voters than configured. */
    bool is_on_all = true;
    for (unsigned i = 0; i < map->n_nodes; i++) {
        const struct placement_node *node = &map->nodes[i];
        is_on_all &= node->fate != PLACEMENT_STAYS || shard_set_has(&node->shards, shard);
    }
    for (unsigned i = 0; i < n; i++) {
        const struct node *node = cluster_node((unsigned)servers[i].id);
        const struct placement_node *placed = placement_find(map, node->id);
        bool is_to_vote = placed != NULL && shard_set_has(&placed->shards, shard);
        bool is_itself = is_serving(node) &&
                         member_marks(shards_group(server->shards, shard), node->id).directory ==
                             node->server->local.identity.incarnation;
        if (!node->reads && (servers[i].voter != is_to_vote || !node->member || !is_itself ||
                             (shard != 0 && !is_to_vote))) {
            return false;
        }
        n_voters += servers[i].voter;
        n_members += !node->reads;
    }
    unsigned wanted = placement_wanted_replicas(map);
    return !group_has_pending_config(shards_group(server->shards, shard)) &&
           (n_voters == wanted || (n_voters < wanted && is_on_all)) &&
           (shard != 0 || n_members == cluster_count_members());
}

static bool has_assigned_replicas(const struct node *node, const struct placement *map) {
    const struct placement_node *placed = placement_find(map, node->id);
    if (!is_serving(node) || !locator_map(node->server->locator)->is_enabled || placed == NULL ||
        shards_count(node->server->shards) < map->n_shards || placed->health != PLACEMENT_UP ||
        placed->fate >= PLACEMENT_LEAVES) {
        return false;
    }
    for (unsigned k = 1; k < map->n_shards; k++) {
        bool is_to_have = shard_set_has(&placed->shards, k);
        if (locator_is_remote(node->server->locator, k) == is_to_have ||
            shard_has_data(shards_get(node->server->shards, k)) != is_to_have) {
            return false;
        }
    }
    return true;
}

/* Returns the placement map of shard 0's leader, or NULL. */
static const struct placement *map_of_root(void) {
    unsigned leader = cluster_leader(0);
    const struct server *server = leader != 0 ? cluster_node(leader)->server : NULL;
    return server != NULL && locator_map(server->locator)->is_enabled ? locator_map(server->locator)
                                                                      : NULL;
}

bool sim_placement_is_applied(void) {
    const struct placement *map = map_of_root();
    const struct shard_set moving = map != NULL ? placement_moving_shards(map) : shard_set_all(1);
    bool is_settled = shard_set_is_empty(&moving) && map->n_shards == cluster_shards();
    for (unsigned k = 0; k < cluster_shards() && is_settled; k++) {
        is_settled = has_voters_of(map, k);
    }
    for (unsigned i = 1; i <= cluster_options()->n_nodes && is_settled; i++) {
        is_settled = !cluster_node(i)->member || has_assigned_replicas(cluster_node(i), map);
    }
    return is_settled;
}

static void check_zones(const struct placement *map, unsigned shard) {
    uint64_t used = 0;
    uint64_t there = 0;
    for (unsigned i = 0; i < map->n_nodes; i++) {
        const struct placement_node *node = &map->nodes[i];
        uint64_t zone = (uint64_t)1 << sim_placement_zone_of(cluster_node((unsigned)node->id));
        bool holds = shard_set_has(&node->shards, shard);
        used |= holds ? zone : 0;
        there |= holds || node->fate == PLACEMENT_STAYS ? zone : 0;
    }
    if (used != there && (unsigned)__builtin_popcountll(used) < placement_wanted_replicas(map)) {
        sim_fail("ZONES shard %u stays in the zones %llx, and there are %llx", shard,
                 (unsigned long long)used, (unsigned long long)there);
    }
}

bool sim_placement_is_optimal(void) {
    struct placement_move move;
    const struct placement *map = map_of_root();
    if (replicas == 0 && !sim_placement_has_map()) {
        return true;
    }
    if (!sim_placement_is_applied() || map->replicas != replicas || placement_next(map, &move)) {
        return false;
    }
    for (unsigned k = 0; k < map->n_shards; k++) {
        if (map->shards[k].leader == 0) {
            return false;
        }
    }
    for (unsigned i = 0; i < map->n_nodes; i++) {
        if (map->nodes[i].free_bytes < GIB) {
            return false; /* The node has not reported its recovered disk space yet. */
        }
    }
    for (unsigned k = 0; k < map->n_shards; k++) {
        check_zones(map, k);
    }
    return true;
}

bool sim_placement_keeps(const struct node *node) {
    const struct placement *map = map_of_root();
    for (unsigned i = 0; map != NULL && i < map->n_nodes; i++) {
        if (map->nodes[i].id == node->id) {
            return map->nodes[i].fate == PLACEMENT_STAYS;
        }
    }
    return false;
}

bool sim_placement_may_remove(const struct node *node) {
    const struct placement *map = map_of_root();
    return map == NULL || !placement_others_are_drained(map, node->id);
}

void sim_placement_note_removal(const struct node *node) {
    removed_nodes |= (uint64_t)1 << node->id;
}

/* A shard drops below three voters only if an operator removes a node. */
void sim_placement_check_change(unsigned shard, uint64_t voters_before, uint64_t voters) {
    uint64_t gone = voters_before & ~voters;
    if (gone == 0 || !sim_placement_has_map()) {
        return;
    }
    cover("replicas that left a shard");
    if (__builtin_popcountll(voters) < LIMIT_REPLICAS_MIN && (gone & removed_nodes) == 0) {
        sim_fail("FEWER shard %u goes from the voters %llx to %llx", shard,
                 (unsigned long long)voters_before, (unsigned long long)voters);
    }
}

/* ---- faults ---- */

static void toggle_drain(void *data) {
    struct server *server = ((struct node *)data)->server;
    unsigned subject = cluster_some_member();
    struct error error = {0};
    if (server == NULL || !server->local.is_started || nemesis_is_replacing()) {
        return;
    }
    bool is_drained = member_marks(shards_group(server->shards, 0), subject).is_drained;
    enum error_code code = membership_change(
        server->membership, is_drained ? CLUSTER_ADD : CLUSTER_DRAIN, subject, &error);
    sim_log("n%u told to %s %u: %s", server->local.id, is_drained ? "take back" : "drain", subject,
            code == ERROR_NONE ? "OK" : error.message);
    if (code == ERROR_NONE) {
        cover(is_drained ? "drained nodes taken back" : "nodes drained");
    }
}

static void stop_node_or_zone(const struct node *lost, bool with_zone) {
    uint64_t ns = cluster_options()->repair_after_ms * SIM_MS + kernel_random(8 * SIM_S);
    cover(with_zone ? "zones lost" : "nodes lost");
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        struct node *node = cluster_node(i);
        if (node == lost ||
            (with_zone && sim_placement_zone_of(node) == sim_placement_zone_of(lost))) {
            nemesis_keep_down(node, ns);
        }
    }
}

void sim_placement_inject_fault(void) {
    static const unsigned others[] = {3, 3, 3, 4, 5, 0};
    struct node *node = cluster_node(cluster_some_member());
    uint64_t what = kernel_random(12);
    if (what == 0) {
        sim_placement_set_replicas(others[kernel_random(sizeof others / sizeof others[0])]);
    } else if (what < 3) {
        stop_node_or_zone(node, what == 1);
    } else if (node->server != NULL) {
        uv_loop_signal(node->process, toggle_drain, node);
    }
}
