#include "node/cluster/placement/controller.h"

#include <string.h>

#include "node/cluster/view/marks.h"
#include "raft/core/quorum.h"

enum {
    COLLECT_ANNOUNCEMENTS_MS =
        1500, /* a new leader of the root collects announcements before it moves anything */
    BALANCE_AFTER_MS = 5000 /* a new leader keeps its shard for this long */
};

static enum placement_health health_of(const struct cluster_view *view,
                                       const struct view_member *member) {
    const struct view_node *node = view_node(view, member->id);
    uint64_t heard_ms = node->settings.heard_ms;
    if (announcement_is_recent(view->config, heard_ms, view->now_ms) &&
        view_is_reachable(view, 0, member->id) && member->directory != 0) {
        return PLACEMENT_UP;
    }
    /* Before there is a map, a running node may send reports but no announcements. */
    heard_ms = heard_ms > node->heard_ms ? heard_ms : node->heard_ms;
    bool is_lost =
        member->id != view->self && view->now_ms >= heard_ms + view->config->repair_after;
    return is_lost || member->is_fenced ? PLACEMENT_LOST : PLACEMENT_UNREACHABLE;
}

static void add_node(const struct cluster_view *view, const struct view_member *member,
                     const struct marks *marks, struct placement *map) {
    const struct node_settings *settings = &view_node(view, member->id)->settings;
    struct placement_node *node = &map->nodes[map->n_nodes++];
    node->id = member->id;
    node->health = health_of(view, member);
    node->fate = view_is_leaving_unusable(view, member->id) ? PLACEMENT_LEAVES_UNUSABLE
                 : member->is_leaving                       ? PLACEMENT_LEAVES
                 : member->is_drained                       ? PLACEMENT_DRAINED
                                                            : PLACEMENT_STAYS;
    node->free_bytes = settings->free_bytes;
    node->votes = shard_set_all(member->is_voter ? 1 : 0);
    for (unsigned k = 1; k < view->n_shards; k++) {
        if (map->is_enabled ? announcement_has(view->shards[k].announced, member->id, true)
                            : view_member(view, k, member->id)->is_voter) {
            shard_set_add(&node->votes, k);
        }
    }
    node->shards = map->is_enabled ? marks->shards : node->votes;
    memcpy(node->zone, node->health == PLACEMENT_UP ? settings->zone : marks->zone,
           sizeof node->zone);
}

static void add_shard(const struct cluster_view *view, unsigned k, struct placement *map) {
    const struct view_shard *shard = &view->shards[k];
    uint64_t announcer = view_announcement(view, k) != NULL ? shard->announced->leader : 0;
    map->shards[k].leader = map->is_enabled ? announcer : shard->leader;
    map->shards[k].bytes = map->is_enabled ? shard->announced->bytes : shard->file_bytes;
    map->shards[k].load = (uint64_t)shard->announced->load;
    /* The child of a split stays where it is until the stored map includes it. */
    bool is_covered = placement_covers(map, view->config->shards, k);
    for (unsigned i = 0; i < map->n_nodes && !is_covered; i++) {
        if (shard_set_has(&map->nodes[i].votes, k)) {
            shard_set_add(&map->nodes[i].shards, k);
        }
    }
}

static void fill_map_from_view(const struct cluster_view *view, struct placement *map) {
    map->n_nodes = 0;
    VIEW_EACH_MEMBER(member, view, 0) {
        const struct marks marks = marks_read(member->address);
        if (!marks.is_reader) {
            add_node(view, member, &marks, map);
        }
    }
    map->n_shards = view->n_shards;
    map->shards[0].leader = view->shards[0].leader;
    for (unsigned k = 1; k < view->n_shards; k++) {
        add_shard(view, k, map);
    }
}

void placement_read(const struct cluster_view *view, struct placement *map) {
    struct marks marks = {0};
    for (unsigned i = 0; i < view->shards[0].n_members && !marks.is_placed; i++) {
        marks = marks_read(view->shards[0].members[i].address);
    }
    map->is_enabled = marks.is_placed;
    map->replicas = marks.replicas;
    map->n_nodes = 0;
    if (map->is_enabled || view->config->replicas > 0) {
        fill_map_from_view(view, map);
    }
}

struct placement *placement_current(const struct cluster_view *view) {
    struct placement *map = mem_dup(view->map, sizeof *map);
    if (map->is_enabled) {
        fill_map_from_view(view, map);
    }
    return map;
}

bool placement_setting_waits(const struct cluster_view *view, struct reason *why) {
    const struct placement *map = view->map;
    unsigned own = view->config->replicas;
    if (own == map->replicas) {
        return false;
    }
    if (view->level < MACHINE_LEVEL_3) {
        *why = (struct reason){REASON_PLAN_NEEDS_LEVEL, .limit = own, .level = MACHINE_LEVEL_3};
        return true;
    }
    for (unsigned i = 0; i < map->n_nodes; i++) {
        const struct placement_node *node = &map->nodes[i];
        bool counts = node->health != PLACEMENT_LOST && node->fate < PLACEMENT_LEAVES;
        if (counts &&
            (node->health != PLACEMENT_UP || view_node(view, node->id)->settings.replicas != own)) {
            *why = (struct reason){REASON_PLAN_NEEDS_SETTING, .limit = own, .node = node->id};
            return true;
        }
    }
    return false;
}

/* The first map lists the present voters, so no membership change may be in progress. */
static bool may_enable(const struct cluster_view *view) {
    const struct placement *map = view->map;
    for (unsigned k = 0; k < map->n_shards; k++) {
        if (map->shards[k].leader == 0 || view->shards[k].is_changing) {
            return false;
        }
    }
    return view->config->replicas > 0 && map->n_nodes > 0;
}

struct placement *placement_draft(const struct cluster_view *view) {
    bool is_agreed = !placement_setting_waits(view, &(struct reason){0});
    if (!view->map->is_enabled && !(is_agreed && may_enable(view))) {
        return NULL;
    }
    struct placement *draft = mem_dup(view->map, sizeof *draft);
    draft->replicas = is_agreed ? view->config->replicas : draft->replicas;
    return draft;
}

bool placement_may_move(const struct cluster_view *view) {
    return view->now_ms >= view->shards[0].leading_since_ms + COLLECT_ANNOUNCEMENTS_MS;
}

bool placement_may_delete(const struct cluster_view *view, unsigned shard) {
    const struct announcement *latest = view_announcement(view, shard);
    bool is_unassigned =
        view_root_is_fresh(view) && !placement_assigns(view->map, shard, view->self);
    /* A full node may be unable to store the new map until it has deleted a replica. */
    return view->map->is_enabled && view->shards[shard].is_remote && latest != NULL &&
           !latest->is_changing && !announcement_has(latest, view->self, false) &&
           (is_unassigned || view->is_disk_tight);
}

/* --- leader balancing ------------------------------------------------------------------------- */

uint64_t placement_preferred_leader(const struct cluster_view *view, unsigned shard) {
    uint64_t ids[LIMIT_NODES];
    unsigned n = 0;
    VIEW_EACH_MEMBER(member, view, shard) {
        if (member->is_voter) {
            unsigned k = n++;
            for (; k > 0 && ids[k - 1] > member->id; k--) {
                ids[k] = ids[k - 1];
            }
            ids[k] = member->id;
        }
    }
    return n > 0 ? ids[shard % n] : 0;
}

/* A transfer deposes the leader even if the election then fails. */
static bool can_be_elected(const struct cluster_view *view, unsigned shard, uint64_t id) {
    unsigned n_voters = 0, n_quick = 0;
    VIEW_EACH_MEMBER(member, view, shard) {
        const struct view_node *node = view_node(view, member->id);
        n_voters += member->is_voter;
        n_quick += member->is_voter && node->is_connected && !node->votes_slowly;
    }
    return !view_node(view, id)->votes_slowly && quorum_is_reached(n_quick, n_voters);
}

static bool may_transfer(const struct cluster_view *view, const struct placement_move *move) {
    const struct view_shard *shard = &view->shards[move->shard];
    const struct view_member *to = view_member(view, move->shard, move->to);
    uint64_t delay_ms = view->now_ms < view->change.balance_until_ms ? 0 : BALANCE_AFTER_MS;
    return shard->is_leader && view->now_ms >= shard->leading_since_ms + delay_ms &&
           to->id != view->self && to->is_voter && view_node(view, to->id)->is_connected &&
           to->is_caught_up && to->may_lead && can_be_elected(view, move->shard, to->id);
}

/* All other nodes may be transferring to the same node, so this one transfers only its share. */
static unsigned transfers_by_map(const struct cluster_view *view, struct placement_move *moves) {
    struct placement *map = mem_dup(view->map, sizeof *map);
    unsigned n = 0;
    /* A slow node or one on probation leads the fewest shards, and would otherwise be chosen every
     * time. */
    for (unsigned i = 0; i < map->n_nodes; i++) {
        const struct view_node *node = view_node(view, map->nodes[i].id);
        if (node->declines_shards || (node->votes_slowly && node->id != view->self)) {
            map->nodes[i].votes = (struct shard_set){0};
        }
    }
    while (n < placement_concurrent_moves(map->n_shards) &&
           placement_next_leader(map, view->self, &moves[n])) {
        unsigned theirs = placement_count_led_shards(map, moves[n].to) + n * map->n_nodes / 2;
        if ((n > 0 && placement_count_led_shards(map, view->self) <= theirs) ||
            !may_transfer(view, &moves[n])) {
            break;
        }
        map->shards[moves[n].shard].leader = moves[n].to;
        n++;
    }
    mem_free(map);
    return n;
}

unsigned placement_transfers(const struct cluster_view *view,
                             struct placement_move moves[LIMIT_SHARDS]) {
    bool is_wanted = (view->config->rebalance && view->now_ms >= view->change.balance_after_ms) ||
                     view->now_ms < view->change.balance_until_ms;
    if (!is_wanted || view->is_stopping || view->change.kind != CLUSTER_CHANGE_NONE) {
        return 0;
    }
    if (view->map->is_enabled) {
        return transfers_by_map(view, moves);
    }
    unsigned n = 0;
    for (unsigned i = 0; i < view->n_shards; i++) {
        moves[n] = (struct placement_move){i, view->self, placement_preferred_leader(view, i),
                                           PLACEMENT_BALANCE};
        n += may_transfer(view, &moves[n]);
    }
    return n;
}
