#include "node/cluster/placement/plan.h"

#include "node/backup/unarchived.h"
#include "node/cluster/placement/controller.h"
#include "node/cluster/placement/placer.h"
#include "os/clock.h"
#include "protocol/resp.h"

enum { PLANNED_MOVES_MAX = 512 };

static void find_obstacle(const struct cluster_view *view, const struct placement *map,
                          struct reason *why) {
    for (unsigned k = 0; k < map->n_shards && why->code == REASON_NONE; k++) {
        if (map->shards[k].leader == 0) {
            *why = (struct reason){.code = REASON_PLAN_NEEDS_LEADER, .shard = k};
        }
    }
    for (unsigned i = 0; i < map->n_nodes && why->code == REASON_NONE; i++) {
        if (map->nodes[i].health == PLACEMENT_UNREACHABLE) {
            bool is_refused = view_node(view, map->nodes[i].id)->is_refused;
            *why = (struct reason){.code = is_refused ? REASON_PLAN_NODE_REFUSED
                                                      : REASON_PLAN_NODE_DOWN,
                                   .node = map->nodes[i].id};
        }
    }
    if (why->code == REASON_NONE &&
        placement_count_eligible(map, 0) < placement_wanted_replicas(map)) {
        *why = (struct reason){.code = REASON_PLAN_NEEDS_NODES,
                               .limit = placement_wanted_replicas(map)};
    }
}

/* With enough nodes up and no move planned, only disk space can keep replicas where they must not
 * stay. */
static void explain_stuck_replicas(const struct placement *map, struct reason *why) {
    for (unsigned i = 0; i < map->n_nodes && why->code == REASON_NONE; i++) {
        const struct placement_node *node = &map->nodes[i];
        if ((node->fate != PLACEMENT_STAYS || node->health == PLACEMENT_LOST) &&
            !shard_set_is_empty(&node->shards)) {
            *why = (struct reason){.code = REASON_PLAN_NEEDS_SPACE, .node = node->id};
        }
    }
}

static void write_shards(struct buffer *out, const char *name, const struct shard_set *shards) {
    resp_write_array_field(out, name, shard_set_count(shards));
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
                     const struct placement_move *move, bool is_in_progress) {
    struct buffer *out = &moves->bytes;
    const char *doing = move->to != 0 ? "the new replica is catching up before it is promoted"
                                      : "the replica is being removed";
    resp_write_map(out, 6, moves->version);
    resp_write_number_field(out, "shard", move->shard);
    resp_write_number_field(out, "from", move->from);
    resp_write_number_field(out, "to", move->to);
    resp_write_number_field(out, "bytes", move->to != 0 ? map->shards[move->shard].bytes : 0);
    resp_write_number_field(out, "under_way", is_in_progress);
    resp_write_text_field(out, "why", is_in_progress ? doing : placement_reason_text(move->reason));
    moves->n++;
}

/* Returns the next node from *at on that gains the shard, or loses it; 0 if there is none. */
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

static void add_in_progress(struct moves *moves, const struct placement *map, unsigned shard) {
    unsigned from_at = 0;
    unsigned to_at = 0;
    while (moves->n < PLANNED_MOVES_MAX) {
        const struct placement_move move = {.shard = shard,
                                            .from = next_change(map, shard, false, &from_at),
                                            .to = next_change(map, shard, true, &to_at)};
        if (move.from == 0 && move.to == 0) {
            return;
        }
        add_move(moves, map, &move, true);
    }
}

/* Returns false if the list was cut short. */
static bool add_planned(struct moves *moves, const struct placement *map) {
    uint64_t until_ms = clock_monotonic_ms() + PLACER_PLANNING_MS;
    bool has_more;
    struct placement *later = mem_dup(map, sizeof *map);
    struct placement_move move;
    for (;;) {
        for (unsigned i = 0; i < later->n_nodes; i++) {
            later->nodes[i].votes = later->nodes[i].shards;
        }
        has_more = placement_next(later, &move);
        if (!has_more || moves->n == PLANNED_MOVES_MAX || clock_monotonic_ms() >= until_ms) {
            break;
        }
        placement_apply(later, &move);
        add_move(moves, map, &move, false);
    }
    mem_free(later);
    return !has_more;
}

static void write_split(struct buffer *out, const struct slot_map *slots, int version) {
    const struct split *split = slot_map_unsettled_split(slots);
    resp_write_bulk(out, slice_of("split"));
    resp_write_map(out, 3, version);
    resp_write_number_field(out, "shard", slot_map_newest(slots));
    resp_write_number_field(out, "parent", split->parent);
    resp_write_text_field(out, "state", split->index != 0 ? "electing" : "planned");
}

void plan_write(const struct cluster_view *view, const struct archive *archive, struct buffer *out,
                int version) {
    struct placement *map = placement_current(view);
    bool is_placed = view->map->is_enabled;
    struct moves moves = {.version = version};
    struct reason why = {0};
    char waits[REASON_WIRE_SIZE];
    if (is_placed && !view->has_root_leader_contact) {
        why = (struct reason){.code = REASON_PLAN_STALE, .node = view->self};
    } else if (!placement_setting_waits(view, &why) && is_placed) {
        find_obstacle(view, map, &why);
    }
    if (why.code == REASON_NONE && view->is_started) {
        unarchived_explain_delay(archive, view, &why);
    }
    for (unsigned k = 0; k < map->n_shards && is_placed; k++) {
        if (map->shards[k].leader != 0) {
            add_in_progress(&moves, map, k);
        }
    }
    bool is_complete = !is_placed || add_planned(&moves, map);
    bool is_splitting = slot_map_unsettled_split(view->slots) != NULL;
    if (is_placed && is_complete && !is_splitting && moves.n == 0) {
        explain_stuck_replicas(map, &why);
    }
    resp_write_map(out, 4U + !is_complete + is_splitting, version);
    resp_write_number_field(out, "replicas", placement_replicas(view->map));
    reason_format(&why, why.code != REASON_NONE, waits, sizeof waits);
    resp_write_text_field(out, "waits", waits);
    resp_write_array_field(out, "nodes", map->n_nodes);
    for (unsigned i = 0; i < map->n_nodes; i++) {
        /* Before there is a map, a node without the `replicas` setting announces nothing. */
        if (!is_placed && view_is_reachable(view, 0, map->nodes[i].id)) {
            map->nodes[i].health = PLACEMENT_UP;
        }
        write_node(out, &map->nodes[i], version);
    }
    resp_write_array_field(out, "moves", moves.n);
    buffer_append_slice(out, buffer_slice(&moves.bytes));
    buffer_free(&moves.bytes);
    if (!is_complete) {
        resp_write_number_field(out, "more_moves", 1);
    }
    if (is_splitting) {
        write_split(out, view->slots, version);
    }
    mem_free(map);
}
