/* The map of a cluster with `replicas`: marks of the members in shard 0's configuration, which
 * every node has. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "node/process/logging.h"
#include "node/server/cluster.h"
#include "node/server/marks.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "protocol/reason.h"

enum {
    EDIT_MOVES = 512, /* of one change of the map: many replicas may be dropped at once */
    LISTEN_MS = 1500  /* for so long a new leader of shard 0 only hears how things are */
};

/* --- reading ---------------------------------------------------------------------------------- */

unsigned server_replicas(const struct server *server) {
    const struct placement *map = &server->places.map;
    return !server->places.is_placed ? 0
           : map->replicas > 0       ? map->replicas
                                     : placement_wanted(map);
}

bool server_is_mapped(const struct server *server, unsigned shard, uint64_t id) {
    const struct placement_node *node = placement_find(&server->places.map, id);
    return node != NULL && shard_set_has(&node->shards, shard);
}

static bool map_knows(const struct server *server, const struct placement *map, unsigned shard) {
    bool knows = !server->places.is_placed || shard < server->config->shards;
    for (unsigned i = 0; i < map->n_nodes && !knows; i++) {
        knows = shard_set_has(&map->nodes[i].shards, shard);
    }
    return knows;
}

bool server_map_knows(const struct server *server, unsigned shard) {
    return map_knows(server, &server->places.map, shard);
}

static bool is_linked(const struct server *server, uint64_t id) {
    return id == server->config->node_id ||
           (peers_is_up(server->peers, id) && server_counts(server, 0, id));
}

bool server_is_void(const struct server *server, uint64_t id) {
    const struct server_change *change = &server->members.change;
    return server_is_leaving(server, id) &&
           (!is_linked(server, id) || (change->kind == CLUSTER_REPLACE && change->node == id));
}

static enum placement_health health_of(const struct server *server, uint64_t id,
                                       const struct marks *marks, uint64_t now_ms) {
    const struct server_wish *wish = server_wish_of(server, id);
    uint64_t heard_ms = wish != NULL ? wish->heard_ms : 0;
    if (server_is_recent(server, heard_ms) && is_linked(server, id) && marks->directory != 0) {
        return PLACEMENT_UP;
    }
    /* Where there is no map yet, one that is there may only have no wish. */
    heard_ms = heard_ms > server_heard_ms(server, id) ? heard_ms : server_heard_ms(server, id);
    bool is_lost =
        id != server->config->node_id && now_ms >= heard_ms + server->config->repair_after;
    return is_lost ? PLACEMENT_LOST : PLACEMENT_AWAY;
}

static struct shard_set votes_of(const struct server *server, const struct group_server *member) {
    struct shard_set votes = shard_set_all(member->voter ? 1 : 0);
    for (unsigned k = 1; k < server->n_shards; k++) {
        if (server->places.is_placed ? server_lead_has(&server->places.leads[k], member->id, true)
                                     : server_presence_of(server->groups[k], member->id) == VOTER) {
            shard_set_add(&votes, k);
        }
    }
    return votes;
}

static void read_node(const struct server *server, const struct group_server *member,
                      const struct marks *marks, uint64_t now_ms, struct placement_node *node) {
    const struct server_wish *wish = server_wish_of(server, member->id);
    node->id = member->id;
    node->health = health_of(server, member->id, marks, now_ms);
    node->fate = !marks->is_leaving ? (marks->is_drained ? PLACEMENT_DRAINED : PLACEMENT_STAYS)
                 : server_is_void(server, member->id) ? PLACEMENT_VOID
                                                      : PLACEMENT_LEAVES;
    node->free_bytes = wish != NULL ? wish->free_bytes : 0;
    node->votes = votes_of(server, member);
    node->shards = server->places.is_placed ? marks->shards : node->votes;
    bool has_told = wish != NULL && node->health == PLACEMENT_UP;
    memcpy(node->zone, has_told ? wish->zone : marks->zone, sizeof node->zone);
}

static void read_shards(const struct server *server, struct placement *map) {
    map->n_shards = server->n_shards;
    map->shards[0].leader = group_leader(server->groups[0]);
    for (unsigned k = 1; k < map->n_shards; k++) {
        const struct server_lead *lead = &server->places.leads[k];
        uint64_t heard = server_lead_of(server, k) != NULL ? lead->leader : 0;
        map->shards[k] = (struct placement_shard){
            .leader = server->places.is_placed ? heard : group_leader(server->groups[k]),
            .bytes = server->places.is_placed ? lead->bytes : server->shards[k].room.file_bytes,
            .load = (uint64_t)lead->load};
    }
}

/* A shard that came from a split is to be where it is, until the marks have it. */
static void place_children(const struct server *server, struct placement *map) {
    for (unsigned k = server->config->shards; k < server->n_shards; k++) {
        bool is_known = map_knows(server, map, k);
        for (unsigned i = 0; i < map->n_nodes && !is_known; i++) {
            if (shard_set_has(&map->nodes[i].votes, k)) {
                shard_set_add(&map->nodes[i].shards, k);
            }
        }
    }
}

static void read_places(const struct server *server, uint64_t now_ms, struct placement *map) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[0], servers);
    map->n_nodes = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct marks marks = marks_read(servers[i].address);
        if (!marks.is_reader) {
            read_node(server, &servers[i], &marks, now_ms, &map->nodes[map->n_nodes++]);
        }
    }
    read_shards(server, map);
    place_children(server, map);
}

void server_read_map(struct server *server, uint64_t now_ms) {
    struct server_places *places = &server->places;
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[0], servers);
    places->is_placed = false;
    places->map.replicas = 0;
    places->map.n_nodes = 0;
    for (unsigned i = 0; i < n && !places->is_placed; i++) {
        const struct marks marks = marks_read(servers[i].address);
        places->is_placed = marks.is_placed;
        places->map.replicas = marks.replicas;
    }
    if (places->is_placed || server->config->replicas > 0) {
        read_places(server, now_ms, &places->map);
    }
}

struct placement *server_current_map(const struct server *server) {
    struct placement *map = mem_dup(&server->places.map, sizeof *map);
    if (server->places.is_placed) {
        read_places(server, server_now(NULL), map);
    }
    return map;
}

/* --- changing --------------------------------------------------------------------------------- */

/* The first map names the voters of today, so none may be on its way. */
static bool may_begin(const struct server *server) {
    const struct placement *map = &server->places.map;
    for (unsigned k = 0; k < map->n_shards; k++) {
        if (map->shards[k].leader == 0 || group_is_changing(server->groups[k])) {
            return false;
        }
    }
    return server->config->replicas > 0 && map->n_nodes > 0;
}

const struct placement *server_next_map(struct server *server, uint64_t now_ms) {
    struct placement *next = &server->places.next;
    struct placement_move move;
    bool is_agreed = !server_wish_waits(server, NULL, 0);
    if (!server->places.is_placed && !(is_agreed && may_begin(server))) {
        return NULL;
    }
    *next = server->places.map;
    next->replicas = is_agreed ? server->config->replicas : next->replicas;
    if (now_ms < server->members.leading_since_ms[0] + LISTEN_MS) {
        return next;
    }
    uint64_t until_ms = server_now(server) + PLACES_PLANNING_MS;
    for (unsigned n = 0;
         n < EDIT_MOVES && server_now(server) < until_ms && placement_next(next, &move); n++) {
        placement_apply(next, &move);
        if (move.to != 0) {
            say_info("moves a shard", "shard=%u from=%llu to=%llu reason=%s", move.shard,
                     (unsigned long long)move.from, (unsigned long long)move.to,
                     placement_reason_text(move.reason));
        }
    }
    return next;
}

static enum error_code check_drain(const struct placement *map, uint64_t id, struct error *error) {
    if (map->replicas == 0) {
        return REFUSE(error, REASON_PLACEMENT_DISABLED);
    }
    if (placement_find(map, id) == NULL) {
        return REFUSE(error, REASON_NOT_DRAINABLE, .node = id);
    }
    unsigned others = placement_takers(map, id);
    return others >= map->replicas
               ? ERROR_NONE
               : REFUSE(error, REASON_TOO_FEW_NODES, .count = others, .limit = map->replicas);
}

enum error_code server_check_places(const struct server *server, enum cluster_change kind,
                                    uint64_t id, struct error *error) {
    struct placement *map = server_current_map(server);
    enum error_code code = ERROR_NONE;
    if (kind == CLUSTER_DRAIN) {
        code = check_drain(map, id, error);
    } else if (kind == CLUSTER_REMOVE && placement_others_are_drained(map, id)) {
        code = REFUSE(error, REASON_OTHERS_DRAINED);
    }
    mem_free(map);
    return code;
}

/* --- a cluster that begins with a map --------------------------------------------------------- */

/* Nodes know no zones of others yet: they take the shards in turn, and move them later. */
static struct shard_set share_of(const struct config *config, unsigned position, unsigned n_nodes) {
    unsigned replicas = config->replicas < n_nodes ? config->replicas : n_nodes;
    struct shard_set shards = {0};
    for (unsigned i = position; i < config->shards * replicas; i += n_nodes) {
        shard_set_add(&shards, i / replicas);
    }
    return shards;
}

struct payload *server_restored_config(const struct config *config, unsigned shard, bool *is_held) {
    struct group_server servers[LIMIT_NODES];
    unsigned order[LIMIT_NODES];
    *is_held = config->replicas == 0 || config->role == CONFIG_ROLE_READER;
    if (config->replicas == 0) {
        return server_initial_config(config);
    }
    unsigned n_nodes = server_order_founders(config, order);
    char(*addresses)[MARKS_ADDRESS_SIZE] = mem_alloc(n_nodes * sizeof *addresses);
    unsigned n = 0;
    for (unsigned i = 0; i < n_nodes; i++) {
        const struct config_node *node = &config->nodes[order[i]];
        char head[CONFIG_HOST_SIZE + 8];
        config_format_address(&node->peer, head, sizeof head);
        const struct marks marks = {.head = slice_of(head),
                                    .is_placed = shard == 0,
                                    .replicas = config->replicas,
                                    .shards = share_of(config, i, n_nodes)};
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
