/* CLUSTER PLAN: where the shards are, what moves, and what will after that if nothing happens. Any
 * node can tell, since all hear what shard 0's leader decides by. */
#include <stdio.h>

#include "base/mem.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/places.h"
#include "protocol/resp.h"

enum { PLAN_MOVES = 512, WHY_SIZE = 200 };

bool server_wish_waits(const struct server *server, char *why, size_t size) {
    const struct placement *map = &server->places.map;
    unsigned own = server->config->replicas;
    if (own == map->replicas) {
        return false;
    }
    if (server_level(server) < MACHINE_LEVEL_3) {
        snprintf(why, size, "replicas = %u waits for feature level 3: invoke-kv cluster level",
                 own);
        return true;
    }
    for (unsigned i = 0; i < map->n_nodes; i++) {
        const struct placement_node *node = &map->nodes[i];
        bool counts = node->health != PLACEMENT_LOST && node->fate < PLACEMENT_LEAVES;
        if (counts &&
            (node->health != PLACEMENT_UP || server_wish_of(server, node->id)->replicas != own)) {
            snprintf(why, size, "replicas = %u waits until node %llu says the same", own,
                     (unsigned long long)node->id);
            return true;
        }
    }
    return false;
}

static void find_obstacle(const struct placement *map, char why[WHY_SIZE]) {
    for (unsigned k = 0; k < map->n_shards && why[0] == '\0'; k++) {
        if (map->shards[k].leader == 0) {
            snprintf(why, WHY_SIZE, "shard %u has no leader: only repairs of others go on", k);
        }
    }
    for (unsigned i = 0; i < map->n_nodes && why[0] == '\0'; i++) {
        if (map->nodes[i].health == PLACEMENT_AWAY) {
            snprintf(why, WHY_SIZE,
                     "node %llu is down: rebalancing is paused until it returns or is lost",
                     (unsigned long long)map->nodes[i].id);
        }
    }
    if (why[0] == '\0' && placement_takers(map, 0) < placement_wanted(map)) {
        snprintf(why, WHY_SIZE,
                 "too few nodes for %u replicas: start or add one, or take a drain back",
                 placement_wanted(map));
    }
}

static void write_shards(struct buffer *out, const char *name, const struct shard_set *shards) {
    resp_write_bulk(out, slice_of(name));
    resp_write_array(out, shard_set_count(shards));
    SHARD_SET_EACH (k, shards) {
        resp_write_integer(out, k);
    }
}

static void write_node(struct buffer *out, const struct placement_node *node, int version) {
    static const char *const healths[] = {"up", "away", "lost"};
    resp_write_map(out, 5, version);
    resp_write_number_field(out, "id", node->id);
    resp_write_text_field(out, "zone", node->zone);
    resp_write_text_field(out, "state",
                          node->fate == PLACEMENT_STAYS     ? healths[node->health]
                          : node->fate == PLACEMENT_DRAINED ? "draining"
                                                            : "leaving");
    write_shards(out, "shards", &node->shards);
    write_shards(out, "votes", &node->votes);
}

struct moves {
    struct buffer bytes;
    unsigned n;
    int version;
};

static void add_move(struct moves *moves, const struct placement *map,
                     const struct placement_move *move, bool is_under_way) {
    struct buffer *out = &moves->bytes;
    const char *doing = move->to != 0 ? "the new replica is filled, and then gets its vote"
                                      : "the replica is taken out";
    resp_write_map(out, 6, moves->version);
    resp_write_number_field(out, "shard", move->shard);
    resp_write_number_field(out, "from", move->from);
    resp_write_number_field(out, "to", move->to);
    resp_write_number_field(out, "bytes", move->to != 0 ? map->shards[move->shard].bytes : 0);
    resp_write_number_field(out, "under_way", is_under_way);
    resp_write_text_field(out, "why", is_under_way ? doing : placement_reason_text(move->reason));
    moves->n++;
}

/* The next node from *at on that is to get the shard, or to lose it; 0: none. */
static uint64_t next_change(const struct placement *map, unsigned shard, bool gets, unsigned *at) {
    while (*at < map->n_nodes) {
        const struct placement_node *node = &map->nodes[(*at)++];
        if (shard_set_has(&node->shards, shard) == gets &&
            shard_set_has(&node->votes, shard) != gets) {
            return node->id;
        }
    }
    return 0;
}

static void add_under_way(struct moves *moves, const struct placement *map, unsigned shard) {
    unsigned from_at = 0;
    unsigned to_at = 0;
    while (moves->n < PLAN_MOVES) {
        const struct placement_move move = {.shard = shard,
                                            .from = next_change(map, shard, false, &from_at),
                                            .to = next_change(map, shard, true, &to_at)};
        if (move.from == 0 && move.to == 0) {
            return;
        }
        add_move(moves, map, &move, true);
    }
}

/* False: there is more than was added. */
static bool add_coming(struct moves *moves, const struct placement *map) {
    uint64_t until_ms = server_now(NULL) + PLACES_PLANNING_MS;
    bool has_more;
    struct placement *later = mem_dup(map, sizeof *map);
    struct placement_move move;
    for (;;) {
        for (unsigned i = 0; i < later->n_nodes; i++) {
            later->nodes[i].votes = later->nodes[i].shards;
        }
        has_more = placement_next(later, &move);
        if (!has_more || moves->n == PLAN_MOVES || server_now(NULL) >= until_ms) {
            break;
        }
        placement_apply(later, &move);
        add_move(moves, map, &move, false);
    }
    mem_free(later);
    return !has_more;
}

static void write_split(struct buffer *out, const struct slot_map *slots, int version) {
    const struct split *split = slot_map_open_split(slots);
    resp_write_bulk(out, slice_of("split"));
    resp_write_map(out, 3, version);
    resp_write_number_field(out, "shard", slot_map_newest(slots));
    resp_write_number_field(out, "parent", split->parent);
    resp_write_text_field(out, "state", split->index != 0 ? "electing" : "planned");
}

void server_write_plan(void *data, struct buffer *out, int version) {
    struct server *server = data;
    struct placement *map = server_current_map(server);
    bool is_placed = server->places.is_placed;
    struct moves moves = {.version = version};
    char why[WHY_SIZE] = "";
    if (is_placed && !server_hears_root(server, server_now(server))) {
        snprintf(why, sizeof why,
                 "node %u hears no leader of shard 0, so this plan may be old: ask another node",
                 (unsigned)server->config->node_id);
    } else if (!server_wish_waits(server, why, sizeof why) && is_placed) {
        find_obstacle(map, why);
    }
    if (why[0] == '\0' && server->started) {
        server_explain_archive_delay(server, why, sizeof why);
    }
    for (unsigned k = 0; k < map->n_shards && is_placed; k++) {
        if (map->shards[k].leader != 0) {
            add_under_way(&moves, map, k);
        }
    }
    bool is_whole = !is_placed || add_coming(&moves, map);
    bool is_splitting = slot_map_open_split(&server->slots) != NULL;
    resp_write_map(out, 4U + !is_whole + is_splitting, version);
    resp_write_number_field(out, "replicas", server_replicas(server));
    resp_write_text_field(out, "waits", why);
    resp_write_bulk(out, slice_of("nodes"));
    resp_write_array(out, map->n_nodes);
    for (unsigned i = 0; i < map->n_nodes; i++) {
        write_node(out, &map->nodes[i], version);
    }
    resp_write_bulk(out, slice_of("moves"));
    resp_write_array(out, moves.n);
    buffer_append_slice(out, buffer_slice(&moves.bytes));
    buffer_free(&moves.bytes);
    if (!is_whole) {
        resp_write_number_field(out, "more_moves", 1);
    }
    if (is_splitting) {
        write_split(out, &server->slots, version);
    }
    mem_free(map);
}
