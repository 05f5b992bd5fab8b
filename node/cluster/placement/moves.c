#include "node/cluster/placement/moves.h"

#include <string.h>

/* Less data or load than this makes no shard heavier than another. */
#define SMALL_BYTES (64.0 * (double)MIB)
#define SMALL_LOAD 1000.0
/* A shard moves when its node outweighs another by this multiple of the shard's weight. Above 1, no
 * move causes another one; the excess absorbs fluctuating measurements. */
#define MOVE_IMBALANCE_FACTOR 1.25

/* Shards that move at the same time. */
struct moves_in_flight {
    unsigned n;
    uint64_t bytes;
};

/* A placement with derived figures. Nodes are identified by their positions. */
struct plan {
    const struct placement *placement_map;
    unsigned wanted;
    unsigned zones[LIMIT_NODES]; /* the first node in the same zone */
    double shard_weights[LIMIT_SHARDS];
    double weights[LIMIT_NODES];
    struct moves_in_flight incoming[LIMIT_NODES]; /* the replicas that are moving to each node */
    struct moves_in_flight all_incoming;
    struct shard_set moving;
};

enum { NO_NODE = LIMIT_NODES };

const char *placement_reason_text(enum placement_reason reason) {
    static const char *const texts[] = {
        [PLACEMENT_OVER_REPLICATED] = "the shard is over-replicated",
        [PLACEMENT_UNDER_REPLICATED] = "the shard is under-replicated",
        [PLACEMENT_REPAIR] = "the source node is lost",
        [PLACEMENT_DRAIN] = "the source node is draining or being removed",
        [PLACEMENT_TARGET_FULL] = "the target node is low on disk space",
        [PLACEMENT_SOURCE_FULL] = "the source node is low on disk space",
        [PLACEMENT_ZONE] = "two replicas are in one zone",
        [PLACEMENT_BALANCE] = "rebalancing data or load"};
    return texts[reason];
}

static bool is_node_staying(const struct placement_node *node) {
    return node->fate == PLACEMENT_STAYS && node->health != PLACEMENT_LOST;
}

unsigned placement_count_eligible(const struct placement *placement, uint64_t without) {
    unsigned n = 0;
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        n += placement->nodes[i].id != without && is_node_staying(&placement->nodes[i]);
    }
    return n;
}

bool placement_others_are_drained(const struct placement *placement, uint64_t id) {
    unsigned drained = 0;
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        drained += placement->nodes[i].id != id && placement->nodes[i].fate == PLACEMENT_DRAINED;
    }
    return drained > 0 && drained + 1 == placement->n_nodes &&
           placement_find(placement, id) != NULL;
}

unsigned placement_concurrent_moves(unsigned n_shards) {
    return (n_shards + LIMIT_FEW_SHARDS - 1) / LIMIT_FEW_SHARDS;
}

void placement_apply(struct placement *placement, const struct placement_move *move) {
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        if (placement->nodes[i].id == move->from) {
            shard_set_remove(&placement->nodes[i].shards, move->shard);
        } else if (placement->nodes[i].id == move->to) {
            shard_set_add(&placement->nodes[i].shards, move->shard);
        }
    }
}

/* --- leaders ---------------------------------------------------------------------------------- */

static struct shard_set shards_led_by(const struct placement *placement, uint64_t id) {
    struct shard_set led = {0};
    for (unsigned k = 0; k < placement->n_shards; k++) {
        if (placement->shards[k].leader == id) {
            shard_set_add(&led, k);
        }
    }
    return led;
}

unsigned placement_count_led_shards(const struct placement *placement, uint64_t id) {
    const struct shard_set led = shards_led_by(placement, id);
    return shard_set_count(&led);
}

/* Finds the first of these shards that the node could lead. Returns false if there is none. */
static bool find_shard_to_lead(const struct placement_node *node, const struct shard_set *shards,
                               unsigned *shard) {
    for (unsigned i = 0; i < SHARD_SET_WORDS; i++) {
        uint64_t bits = shards->words[i] & node->shards.words[i] & node->votes.words[i];
        if (bits != 0) {
            *shard = 64 * i + (unsigned)__builtin_ctzll(bits);
            return is_node_staying(node) && node->health == PLACEMENT_UP && node->free_bytes > 0;
        }
    }
    return false;
}

/* A node that the search has reached, and the first transfer on the path to it. */
struct transfer_path {
    struct shard_set led;
    struct placement_move first;
};

/* Returns the first step of a shortest path that relieves the node, as in the search for an optimal
 * semi-matching (Harvey, Ladner, Lovász and Tamir, 2003). The path ends at a node that leads two
 * shards fewer, and passes nodes that lead one fewer, each of which takes its own step. */
bool placement_next_leader(const struct placement *placement, uint64_t id,
                           struct placement_move *move) {
    const struct placement_node *self = placement_find(placement, id);
    struct transfer_path queue[LIMIT_NODES + 1] = {{.led = shards_led_by(placement, id)}};
    bool is_seen[LIMIT_NODES] = {false};
    unsigned own =
        self != NULL && is_node_staying(self) ? shard_set_count(&queue[0].led) : 2 * LIMIT_SHARDS;
    unsigned least = own;
    for (unsigned at = 0, n = 1; at < n && least == own; at++) {
        for (unsigned i = 0; i < placement->n_nodes; i++) {
            const struct placement_node *node = &placement->nodes[i];
            unsigned shard;
            if (is_seen[i] || !find_shard_to_lead(node, &queue[at].led, &shard)) {
                continue;
            }
            is_seen[i] = true;
            const struct placement_move step = {shard, id, node->id, PLACEMENT_BALANCE};
            const struct transfer_path transfer_path = {shards_led_by(placement, node->id),
                                                        at == 0 ? step : queue[at].first};
            unsigned leads = shard_set_count(&transfer_path.led);
            if (leads + 1 == own) {
                queue[n++] = transfer_path;
            } else if (leads < least) {
                least = leads;
                *move = transfer_path.first;
            }
        }
    }
    return least < own;
}

/* --- weights, zones and candidates ------------------------------------------------------------ */

/* A shard of the usual size and load weighs 3 at most, an empty and idle one 1. */
static void weigh_shards(struct plan *plan) {
    const struct placement *placement_map = plan->placement_map;
    double bytes = SMALL_BYTES;
    double load = SMALL_LOAD;
    for (unsigned k = 1; k < placement_map->n_shards; k++) {
        bytes += (double)placement_map->shards[k].bytes / (placement_map->n_shards - 1);
        load += (double)placement_map->shards[k].load / (placement_map->n_shards - 1);
    }
    for (unsigned k = 1; k < placement_map->n_shards; k++) {
        plan->shard_weights[k] = 1 + (double)placement_map->shards[k].bytes / bytes +
                                 (double)placement_map->shards[k].load / load;
    }
}

static void count_move_in_flight(const struct plan *plan, struct moves_in_flight *moves_in_flight,
                                 unsigned shard) {
    moves_in_flight->n++;
    moves_in_flight->bytes += plan->placement_map->shards[shard].bytes;
}

static bool is_at_move_limit(const struct plan *plan, struct moves_in_flight moves_in_flight) {
    return moves_in_flight.n >= placement_concurrent_moves(plan->placement_map->n_shards) ||
           (double)moves_in_flight.bytes >= SMALL_BYTES;
}

static void add_node_to_plan(struct plan *plan, unsigned i) {
    const struct placement *placement_map = plan->placement_map;
    const struct placement_node *node = &placement_map->nodes[i];
    unsigned first = 0;
    while (first < i &&
           (node->zone[0] == '\0' || strcmp(placement_map->nodes[first].zone, node->zone) != 0)) {
        first++;
    }
    plan->zones[i] = first;
    SHARD_SET_EACH (k, &node->shards) {
        plan->weights[i] += plan->shard_weights[k];
        if (placement_map->shards[k].leader != 0 && !shard_set_has(&node->votes, k)) {
            count_move_in_flight(plan, &plan->incoming[i], k);
            count_move_in_flight(plan, &plan->all_incoming, k);
        }
    }
}

static bool is_assigned(const struct plan *plan, unsigned i, unsigned shard) {
    return shard_set_has(&plan->placement_map->nodes[i].shards, shard);
}

/* Whether the node's disk has filled since the node was chosen for the shard. */
static bool lacks_disk_space(const struct plan *plan, unsigned i, unsigned shard) {
    const struct placement_node *node = &plan->placement_map->nodes[i];
    return node->health == PLACEMENT_UP && !shard_set_has(&node->votes, shard) &&
           node->free_bytes < plan->placement_map->shards[shard].bytes / 2;
}

/* Nodes announce their free space beyond twice min_free_disk, so this precedes refused writes. */
static bool is_full(const struct plan *plan, unsigned i) {
    return plan->placement_map->nodes[i].health == PLACEMENT_UP &&
           plan->placement_map->nodes[i].free_bytes == 0;
}

static bool keeps_replica(const struct plan *plan, unsigned i, unsigned shard) {
    return is_assigned(plan, i, shard) && is_node_staying(&plan->placement_map->nodes[i]) &&
           !lacks_disk_space(plan, i, shard);
}

/* Counts the shard's remaining replicas in the zone of node `i`, except on `i` and `without`. */
static unsigned count_same_zone_replicas(const struct plan *plan, unsigned shard, unsigned i,
                                         unsigned without) {
    unsigned n = 0;
    for (unsigned k = 0; k < plan->placement_map->n_nodes; k++) {
        n += plan->zones[k] == plan->zones[i] && k != i && k != without &&
             keeps_replica(plan, k, shard);
    }
    return n;
}

/* The node needs space for the shard's files and for their compaction. */
static bool may_receive_replica(const struct plan *plan, unsigned i, unsigned shard) {
    const struct placement_node *node = &plan->placement_map->nodes[i];
    bool has_it = shard == 0 || shard_set_has(&node->votes, shard);
    return !is_assigned(plan, i, shard) && is_node_staying(node) && node->health == PLACEMENT_UP &&
           (has_it || node->free_bytes > 2 * plan->placement_map->shards[shard].bytes);
}

/* Chooses the lightest node in the zone that has the fewest replicas apart from `from`. A full node
 * that already has the data is the last resort. */
static unsigned best_target_node(const struct plan *plan, unsigned shard, unsigned from) {
    unsigned best = NO_NODE;
    unsigned best_near = 0;
    for (unsigned i = 0; i < plan->placement_map->n_nodes; i++) {
        if (!may_receive_replica(plan, i, shard)) {
            continue;
        }
        unsigned near =
            count_same_zone_replicas(plan, shard, i, from) + (is_full(plan, i) ? LIMIT_NODES : 0);
        if (best == NO_NODE || near < best_near ||
            (near == best_near && plan->weights[i] < plan->weights[best])) {
            best = i;
            best_near = near;
        }
    }
    return best;
}

/* An unavailable replica is the most dispensable, followed by one of several in its zone. */
static unsigned removal_priority(const struct plan *plan, unsigned i, unsigned shard) {
    const struct placement_node *node = &plan->placement_map->nodes[i];
    bool is_there = node->health == PLACEMENT_UP && shard_set_has(&node->votes, shard);
    return (is_there ? 0 : LIMIT_NODES) + count_same_zone_replicas(plan, shard, i, NO_NODE);
}

/* Chooses among the replicas that are kept, or among the others. */
static unsigned best_replica_to_remove(const struct plan *plan, unsigned shard, bool is_kept) {
    unsigned worst = NO_NODE;
    unsigned worst_rank = 0;
    for (unsigned i = 0; i < plan->placement_map->n_nodes; i++) {
        if (!is_assigned(plan, i, shard) || keeps_replica(plan, i, shard) != is_kept) {
            continue;
        }
        unsigned rank = removal_priority(plan, i, shard);
        if (worst == NO_NODE || rank > worst_rank ||
            (rank == worst_rank && plan->weights[i] >= plan->weights[worst])) {
            worst = i;
            worst_rank = rank;
        }
    }
    return worst;
}

static bool set_move(const struct plan *plan, struct placement_move *move, unsigned from,
                     unsigned to, enum placement_reason reason) {
    move->from = from != NO_NODE ? plan->placement_map->nodes[from].id : 0;
    move->to = to != NO_NODE ? plan->placement_map->nodes[to].id : 0;
    move->reason = reason;
    return true;
}

/* --- the number of replicas ------------------------------------------------------------------- */

struct count {
    unsigned kept;
    unsigned leaving;
    unsigned first_to_remove; /* an unusable replica goes before a usable one */
};

static bool is_node_usable(const struct plan *plan, unsigned i) {
    return plan->placement_map->nodes[i].fate != PLACEMENT_LEAVES_UNUSABLE &&
           plan->placement_map->nodes[i].health != PLACEMENT_LOST;
}

static unsigned removal_urgency(const struct plan *plan, unsigned i) {
    return plan->placement_map->nodes[i].fate == PLACEMENT_LEAVES_UNUSABLE ? 2
           : is_node_usable(plan, i)                                       ? 0
                                                                           : 1;
}

static struct count count_replicas(const struct plan *plan, unsigned shard) {
    struct count count = {.first_to_remove = NO_NODE};
    for (unsigned i = 0; i < plan->placement_map->n_nodes; i++) {
        if (keeps_replica(plan, i, shard)) {
            count.kept++;
        } else if (is_assigned(plan, i, shard)) {
            count.leaving++;
            if (count.first_to_remove == NO_NODE ||
                removal_urgency(plan, i) > removal_urgency(plan, count.first_to_remove)) {
                count.first_to_remove = i;
            }
        }
    }
    return count;
}

static enum placement_reason removal_reason(const struct plan *plan, unsigned i) {
    if (i == NO_NODE) {
        return PLACEMENT_UNDER_REPLICATED;
    }
    const struct placement_node *node = &plan->placement_map->nodes[i];
    return node->fate != PLACEMENT_STAYS    ? PLACEMENT_DRAIN
           : node->health == PLACEMENT_LOST ? PLACEMENT_REPAIR
                                            : PLACEMENT_TARGET_FULL;
}

/* Whether a node could take the shard now, or once it is back or has space. */
static bool has_possible_target(const struct plan *plan, unsigned shard) {
    for (unsigned i = 0; i < plan->placement_map->n_nodes; i++) {
        if (plan->placement_map->nodes[i].fate == PLACEMENT_STAYS && !is_assigned(plan, i, shard)) {
            return true;
        }
    }
    return false;
}

/* A surplus replica is dropped without a successor. A leaving node's replica goes first, and also
 * goes if there can be no successor. */
static unsigned find_dispensable(const struct plan *plan, unsigned shard, struct count count) {
    bool has_surplus = count.kept + count.leaving > plan->wanted;
    bool may_go = has_surplus || (count.kept > 0 && !has_possible_target(plan, shard));
    for (unsigned i = 0; i < plan->placement_map->n_nodes && may_go; i++) {
        if (is_assigned(plan, i, shard) && plan->placement_map->nodes[i].fate == PLACEMENT_LEAVES) {
            return i;
        }
    }
    return has_surplus ? best_replica_to_remove(plan, shard, false) : NO_NODE;
}

/* A drained node that still votes keeps a shard that has become short since it began to move. */
static unsigned find_drained_voter(const struct plan *plan, unsigned shard, struct count count) {
    for (unsigned i = 0;
         i < plan->placement_map->n_nodes && count.kept + count.leaving < plan->wanted; i++) {
        const struct placement_node *node = &plan->placement_map->nodes[i];
        if (node->fate == PLACEMENT_DRAINED && node->health == PLACEMENT_UP &&
            shard_set_has(&node->votes, shard) && !is_assigned(plan, i, shard)) {
            return i;
        }
    }
    return NO_NODE;
}

static bool plan_without_target(const struct plan *plan, unsigned shard, struct count count,
                                struct placement_move *move) {
    unsigned from = find_dispensable(plan, shard, count);
    if (from != NO_NODE) {
        return set_move(plan, move, from, NO_NODE, removal_reason(plan, from));
    }
    unsigned to = find_drained_voter(plan, shard, count);
    return to != NO_NODE && set_move(plan, move, NO_NODE, to, PLACEMENT_UNDER_REPLICATED);
}

static bool fix_replica_count(const struct plan *plan, unsigned shard,
                              struct placement_move *move) {
    struct count count = count_replicas(plan, shard);
    unsigned from = count.first_to_remove;
    if (from != NO_NODE && (count.kept >= plan->wanted ||
                            plan->placement_map->nodes[from].fate == PLACEMENT_LEAVES_UNUSABLE)) {
        return set_move(plan, move, from, NO_NODE, removal_reason(plan, from));
    }
    if (count.kept > plan->wanted) {
        return set_move(plan, move, best_replica_to_remove(plan, shard, true), NO_NODE,
                        PLACEMENT_OVER_REPLICATED);
    }
    if (count.kept == plan->wanted) {
        return false;
    }
    from = count.kept + count.leaving >= plan->wanted ? from : NO_NODE;
    unsigned to = best_target_node(plan, shard, from);
    if (to == NO_NODE) {
        return plan_without_target(plan, shard, count, move);
    }
    enum placement_reason reason = removal_reason(plan, from);
    bool can_wait = reason == PLACEMENT_DRAIN && is_node_usable(plan, from) &&
                    shard_set_has(&plan->placement_map->nodes[from].votes, shard);
    return !is_at_move_limit(plan, can_wait ? plan->all_incoming : plan->incoming[to]) &&
           set_move(plan, move, from, to, reason);
}

/* --- full nodes ------------------------------------------------------------------------------- */

/* A full node sheds only a few replicas at a time, because each one may free enough space. */
static bool is_at_outgoing_limit(const struct plan *plan, unsigned i) {
    struct moves_in_flight moves_in_flight = {0};
    SHARD_SET_EACH (k, &plan->placement_map->nodes[i].votes) {
        if (!is_assigned(plan, i, k) && plan->placement_map->shards[k].leader != 0) {
            count_move_in_flight(plan, &moves_in_flight, k);
        }
    }
    return is_at_move_limit(plan, moves_in_flight);
}

/* Moves the largest replica that fits elsewhere. The vote in shard 0 goes last: that frees no
 * space, but keeps the shard writable. */
static bool relieve_full_node(const struct plan *plan, unsigned from, struct placement_move *move) {
    const struct placement_shard *shards = plan->placement_map->shards;
    bool is_found = false;
    SHARD_SET_EACH (k, &plan->placement_map->nodes[from].shards) {
        bool is_better =
            !is_found || move->shard == 0 || shards[k].bytes > shards[move->shard].bytes;
        if (!is_better || shards[k].leader == 0 || shard_set_has(&plan->moving, k)) {
            continue;
        }
        unsigned to = best_target_node(plan, k, from);
        if (to != NO_NODE && !is_full(plan, to) && !is_at_move_limit(plan, plan->incoming[to])) {
            move->shard = k;
            is_found = set_move(plan, move, from, to, PLACEMENT_SOURCE_FULL);
        }
    }
    return is_found;
}

/* --- balancing -------------------------------------------------------------------------------- */

static bool may_rebalance(const struct plan *plan) {
    struct moves_in_flight moves_in_flight = {0};
    for (unsigned i = 0; i < plan->placement_map->n_nodes; i++) {
        if (plan->placement_map->nodes[i].health == PLACEMENT_UNREACHABLE) {
            return false;
        }
    }
    for (unsigned k = 0; k < plan->placement_map->n_shards; k++) {
        if (plan->placement_map->shards[k].leader == 0) {
            return false;
        }
    }
    SHARD_SET_EACH (k, &plan->moving) {
        count_move_in_flight(plan, &moves_in_flight, k);
    }
    return !is_at_move_limit(plan, moves_in_flight);
}

static bool spread_across_zones(const struct plan *plan, unsigned shard,
                                struct placement_move *move) {
    unsigned from = best_replica_to_remove(plan, shard, true);
    unsigned near = from != NO_NODE ? count_same_zone_replicas(plan, shard, from, NO_NODE) : 0;
    unsigned to = near > 0 ? best_target_node(plan, shard, from) : NO_NODE;
    return to != NO_NODE && !is_full(plan, to) &&
           count_same_zone_replicas(plan, shard, to, from) < near &&
           set_move(plan, move, from, to, PLACEMENT_ZONE);
}

/* Finds the best move of this replica, if it gains more than *gain. */
static void find_lighter_node(const struct plan *plan, unsigned from, unsigned shard, double *gain,
                              struct placement_move *move) {
    double weight = plan->shard_weights[shard];
    unsigned near = count_same_zone_replicas(plan, shard, from, NO_NODE);
    for (unsigned to = 0; to < plan->placement_map->n_nodes; to++) {
        double worth = plan->weights[from] - plan->weights[to] - MOVE_IMBALANCE_FACTOR * weight;
        if (worth > *gain && may_receive_replica(plan, to, shard) &&
            count_same_zone_replicas(plan, shard, to, from) <= near) {
            *gain = worth;
            move->shard = shard;
            (void)set_move(plan, move, from, to, PLACEMENT_BALANCE);
        }
    }
}

static bool balance_weights(const struct plan *plan, struct placement_move *move) {
    double gain = 0;
    for (unsigned i = 0; i < plan->placement_map->n_nodes; i++) {
        SHARD_SET_EACH (k, &plan->placement_map->nodes[i].shards) {
            if (k != 0 && !shard_set_has(&plan->moving, k) && keeps_replica(plan, i, k)) {
                find_lighter_node(plan, i, k, &gain, move);
            }
        }
    }
    return gain > 0;
}

bool placement_next(const struct placement *placement, struct placement_move *move) {
    struct plan plan = {.placement_map = placement,
                        .wanted = placement_wanted_replicas(placement),
                        .moving = placement_moving_shards(placement)};
    weigh_shards(&plan);
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        add_node_to_plan(&plan, i);
    }
    for (move->shard = 0; move->shard < placement->n_shards; move->shard++) {
        if (placement->shards[move->shard].leader != 0 &&
            fix_replica_count(&plan, move->shard, move)) {
            return true;
        }
    }
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        if (is_full(&plan, i) && !is_at_outgoing_limit(&plan, i) &&
            relieve_full_node(&plan, i, move)) {
            return true;
        }
    }
    if (!may_rebalance(&plan)) {
        return false;
    }
    for (move->shard = 0; move->shard < placement->n_shards; move->shard++) {
        if (!shard_set_has(&plan.moving, move->shard) &&
            spread_across_zones(&plan, move->shard, move)) {
            return true;
        }
    }
    return balance_weights(&plan, move);
}
