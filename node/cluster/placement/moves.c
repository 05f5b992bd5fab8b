#include "node/cluster/placement/moves.h"

#include <string.h>

/* Less data or load than this makes no shard heavier than another. */
#define SMALL_BYTES (64.0 * (double)MIB)
#define SMALL_LOAD 1000.0
/* A shard moves when its node outweighs another by this multiple of the shard's weight. Above 1, no
 * move causes another one; the excess absorbs fluctuating measurements. */
#define WORTH_A_MOVE 1.25

/* Shards that move at the same time. */
struct traffic {
    unsigned n;
    uint64_t bytes;
};

/* A placement with derived figures. Nodes are identified by their positions. */
struct plan {
    const struct placement *is;
    unsigned wanted;
    unsigned zones[LIMIT_NODES]; /* the first node in the same zone */
    double shard_weights[LIMIT_SHARDS];
    double weights[LIMIT_NODES];
    struct traffic filling[LIMIT_NODES]; /* the replicas that are moving to each node */
    struct traffic all_filling;
    struct shard_set moving;
};

enum { NOBODY = LIMIT_NODES };

const char *placement_reason_text(enum placement_reason reason) {
    static const char *const texts[] = {[PLACEMENT_SURPLUS] = "the shard is over-replicated",
                                        [PLACEMENT_SHORT] = "the shard is under-replicated",
                                        [PLACEMENT_REPAIR] = "the source node is lost",
                                        [PLACEMENT_DRAIN] =
                                            "the source node is draining or being removed",
                                        [PLACEMENT_ROOM] = "the target node is low on disk space",
                                        [PLACEMENT_FULL] = "the source node is low on disk space",
                                        [PLACEMENT_ZONE] = "two replicas are in one zone",
                                        [PLACEMENT_BALANCE] = "rebalancing data or load"};
    return texts[reason];
}

static bool stays(const struct placement_node *node) {
    return node->fate == PLACEMENT_STAYS && node->health != PLACEMENT_LOST;
}

unsigned placement_takers(const struct placement *placement, uint64_t without) {
    unsigned n = 0;
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        n += placement->nodes[i].id != without && stays(&placement->nodes[i]);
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

unsigned placement_at_once(unsigned n_shards) {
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

static struct shard_set led_by(const struct placement *placement, uint64_t id) {
    struct shard_set led = {0};
    for (unsigned k = 0; k < placement->n_shards; k++) {
        if (placement->shards[k].leader == id) {
            shard_set_add(&led, k);
        }
    }
    return led;
}

unsigned placement_leads(const struct placement *placement, uint64_t id) {
    const struct shard_set led = led_by(placement, id);
    return shard_set_count(&led);
}

/* Finds the first of these shards that the node could lead. Returns false if there is none. */
static bool could_lead(const struct placement_node *node, const struct shard_set *shards,
                       unsigned *shard) {
    for (unsigned i = 0; i < SHARD_SET_WORDS; i++) {
        uint64_t bits = shards->words[i] & node->shards.words[i] & node->votes.words[i];
        if (bits != 0) {
            *shard = 64 * i + (unsigned)__builtin_ctzll(bits);
            return stays(node) && node->health == PLACEMENT_UP && node->free_bytes > 0;
        }
    }
    return false;
}

/* A node that the search has reached, and the first transfer on the path to it. */
struct way {
    struct shard_set led;
    struct placement_move first;
};

/* Returns the first step of a shortest path that relieves the node, as in the search for an optimal
 * semi-matching (Harvey, Ladner, Lovász and Tamir, 2003). The path ends at a node that leads two
 * shards fewer, and passes nodes that lead one fewer, each of which takes its own step. */
bool placement_next_leader(const struct placement *placement, uint64_t id,
                           struct placement_move *move) {
    const struct placement_node *self = placement_find(placement, id);
    struct way queue[LIMIT_NODES + 1] = {{.led = led_by(placement, id)}};
    bool is_seen[LIMIT_NODES] = {false};
    unsigned own = self != NULL && stays(self) ? shard_set_count(&queue[0].led) : 2 * LIMIT_SHARDS;
    unsigned least = own;
    for (unsigned at = 0, n = 1; at < n && least == own; at++) {
        for (unsigned i = 0; i < placement->n_nodes; i++) {
            const struct placement_node *node = &placement->nodes[i];
            unsigned shard;
            if (is_seen[i] || !could_lead(node, &queue[at].led, &shard)) {
                continue;
            }
            is_seen[i] = true;
            const struct placement_move step = {shard, id, node->id, PLACEMENT_BALANCE};
            const struct way way = {led_by(placement, node->id), at == 0 ? step : queue[at].first};
            unsigned leads = shard_set_count(&way.led);
            if (leads + 1 == own) {
                queue[n++] = way;
            } else if (leads < least) {
                least = leads;
                *move = way.first;
            }
        }
    }
    return least < own;
}

/* --- weights, zones and candidates ------------------------------------------------------------ */

/* A shard of the usual size and load weighs 3 at most, an empty and idle one 1. */
static void weigh_shards(struct plan *plan) {
    const struct placement *is = plan->is;
    double bytes = SMALL_BYTES;
    double load = SMALL_LOAD;
    for (unsigned k = 1; k < is->n_shards; k++) {
        bytes += (double)is->shards[k].bytes / (is->n_shards - 1);
        load += (double)is->shards[k].load / (is->n_shards - 1);
    }
    for (unsigned k = 1; k < is->n_shards; k++) {
        plan->shard_weights[k] =
            1 + (double)is->shards[k].bytes / bytes + (double)is->shards[k].load / load;
    }
}

static void add_traffic(const struct plan *plan, struct traffic *traffic, unsigned shard) {
    traffic->n++;
    traffic->bytes += plan->is->shards[shard].bytes;
}

static bool is_jammed(const struct plan *plan, struct traffic traffic) {
    return traffic.n >= placement_at_once(plan->is->n_shards) ||
           (double)traffic.bytes >= SMALL_BYTES;
}

static void note_node(struct plan *plan, unsigned i) {
    const struct placement *is = plan->is;
    const struct placement_node *node = &is->nodes[i];
    unsigned first = 0;
    while (first < i && (node->zone[0] == '\0' || strcmp(is->nodes[first].zone, node->zone) != 0)) {
        first++;
    }
    plan->zones[i] = first;
    SHARD_SET_EACH (k, &node->shards) {
        plan->weights[i] += plan->shard_weights[k];
        if (is->shards[k].leader != 0 && !shard_set_has(&node->votes, k)) {
            add_traffic(plan, &plan->filling[i], k);
            add_traffic(plan, &plan->all_filling, k);
        }
    }
}

static bool holds(const struct plan *plan, unsigned i, unsigned shard) {
    return shard_set_has(&plan->is->nodes[i].shards, shard);
}

/* Whether the node's disk has filled since the node was chosen for the shard. */
static bool lacks_room(const struct plan *plan, unsigned i, unsigned shard) {
    const struct placement_node *node = &plan->is->nodes[i];
    return node->health == PLACEMENT_UP && !shard_set_has(&node->votes, shard) &&
           node->free_bytes < plan->is->shards[shard].bytes / 2;
}

/* Nodes announce their free space beyond twice min_free_disk, so this precedes refused writes. */
static bool is_full(const struct plan *plan, unsigned i) {
    return plan->is->nodes[i].health == PLACEMENT_UP && plan->is->nodes[i].free_bytes == 0;
}

static bool keeps(const struct plan *plan, unsigned i, unsigned shard) {
    return holds(plan, i, shard) && stays(&plan->is->nodes[i]) && !lacks_room(plan, i, shard);
}

/* Counts the shard's remaining replicas in the zone of node `i`, except on `i` and `without`. */
static unsigned neighbours(const struct plan *plan, unsigned shard, unsigned i, unsigned without) {
    unsigned n = 0;
    for (unsigned k = 0; k < plan->is->n_nodes; k++) {
        n += plan->zones[k] == plan->zones[i] && k != i && k != without && keeps(plan, k, shard);
    }
    return n;
}

/* The node needs space for the shard's files and for their compaction. */
static bool may_take(const struct plan *plan, unsigned i, unsigned shard) {
    const struct placement_node *node = &plan->is->nodes[i];
    bool has_it = shard == 0 || shard_set_has(&node->votes, shard);
    return !holds(plan, i, shard) && stays(node) && node->health == PLACEMENT_UP &&
           (has_it || node->free_bytes > 2 * plan->is->shards[shard].bytes);
}

/* Chooses the lightest node in the zone that has the fewest replicas apart from `from`. A full node
 * that already has the data is the last resort. */
static unsigned best_taker(const struct plan *plan, unsigned shard, unsigned from) {
    unsigned best = NOBODY;
    unsigned best_near = 0;
    for (unsigned i = 0; i < plan->is->n_nodes; i++) {
        if (!may_take(plan, i, shard)) {
            continue;
        }
        unsigned near = neighbours(plan, shard, i, from) + (is_full(plan, i) ? LIMIT_NODES : 0);
        if (best == NOBODY || near < best_near ||
            (near == best_near && plan->weights[i] < plan->weights[best])) {
            best = i;
            best_near = near;
        }
    }
    return best;
}

/* An unavailable replica is the most dispensable, followed by one of several in its zone. */
static unsigned needlessness(const struct plan *plan, unsigned i, unsigned shard) {
    const struct placement_node *node = &plan->is->nodes[i];
    bool is_there = node->health == PLACEMENT_UP && shard_set_has(&node->votes, shard);
    return (is_there ? 0 : LIMIT_NODES) + neighbours(plan, shard, i, NOBODY);
}

/* Chooses among the replicas that are kept, or among the others. */
static unsigned most_needless(const struct plan *plan, unsigned shard, bool is_kept) {
    unsigned worst = NOBODY;
    unsigned worst_rank = 0;
    for (unsigned i = 0; i < plan->is->n_nodes; i++) {
        if (!holds(plan, i, shard) || keeps(plan, i, shard) != is_kept) {
            continue;
        }
        unsigned rank = needlessness(plan, i, shard);
        if (worst == NOBODY || rank > worst_rank ||
            (rank == worst_rank && plan->weights[i] >= plan->weights[worst])) {
            worst = i;
            worst_rank = rank;
        }
    }
    return worst;
}

static bool choose(const struct plan *plan, struct placement_move *move, unsigned from, unsigned to,
                   enum placement_reason reason) {
    move->from = from != NOBODY ? plan->is->nodes[from].id : 0;
    move->to = to != NOBODY ? plan->is->nodes[to].id : 0;
    move->reason = reason;
    return true;
}

/* --- the number of replicas ------------------------------------------------------------------- */

struct count {
    unsigned kept;
    unsigned going;
    unsigned first_to_go; /* an unusable replica goes before a usable one */
};

static bool is_of_use(const struct plan *plan, unsigned i) {
    return plan->is->nodes[i].fate != PLACEMENT_VOID && plan->is->nodes[i].health != PLACEMENT_LOST;
}

static unsigned urgency(const struct plan *plan, unsigned i) {
    return plan->is->nodes[i].fate == PLACEMENT_VOID ? 2 : is_of_use(plan, i) ? 0 : 1;
}

static struct count count_replicas(const struct plan *plan, unsigned shard) {
    struct count count = {.first_to_go = NOBODY};
    for (unsigned i = 0; i < plan->is->n_nodes; i++) {
        if (keeps(plan, i, shard)) {
            count.kept++;
        } else if (holds(plan, i, shard)) {
            count.going++;
            if (count.first_to_go == NOBODY ||
                urgency(plan, i) > urgency(plan, count.first_to_go)) {
                count.first_to_go = i;
            }
        }
    }
    return count;
}

static enum placement_reason reason_to_go(const struct plan *plan, unsigned i) {
    if (i == NOBODY) {
        return PLACEMENT_SHORT;
    }
    const struct placement_node *node = &plan->is->nodes[i];
    return node->fate != PLACEMENT_STAYS    ? PLACEMENT_DRAIN
           : node->health == PLACEMENT_LOST ? PLACEMENT_REPAIR
                                            : PLACEMENT_ROOM;
}

/* Whether a node could take the shard now, or once it is back or has space. */
static bool may_find_taker(const struct plan *plan, unsigned shard) {
    for (unsigned i = 0; i < plan->is->n_nodes; i++) {
        if (plan->is->nodes[i].fate == PLACEMENT_STAYS && !holds(plan, i, shard)) {
            return true;
        }
    }
    return false;
}

/* A surplus replica is dropped without a successor. A leaving node's replica goes first, and also
 * goes if there can be no successor. */
static unsigned find_dispensable(const struct plan *plan, unsigned shard, struct count count) {
    bool has_surplus = count.kept + count.going > plan->wanted;
    bool may_go = has_surplus || (count.kept > 0 && !may_find_taker(plan, shard));
    for (unsigned i = 0; i < plan->is->n_nodes && may_go; i++) {
        if (holds(plan, i, shard) && plan->is->nodes[i].fate == PLACEMENT_LEAVES) {
            return i;
        }
    }
    return has_surplus ? most_needless(plan, shard, false) : NOBODY;
}

/* A drained node that still votes keeps a shard that has become short since it began to move. */
static unsigned find_keeper(const struct plan *plan, unsigned shard, struct count count) {
    for (unsigned i = 0; i < plan->is->n_nodes && count.kept + count.going < plan->wanted; i++) {
        const struct placement_node *node = &plan->is->nodes[i];
        if (node->fate == PLACEMENT_DRAINED && node->health == PLACEMENT_UP &&
            shard_set_has(&node->votes, shard) && !holds(plan, i, shard)) {
            return i;
        }
    }
    return NOBODY;
}

static bool do_without_taker(const struct plan *plan, unsigned shard, struct count count,
                             struct placement_move *move) {
    unsigned from = find_dispensable(plan, shard, count);
    if (from != NOBODY) {
        return choose(plan, move, from, NOBODY, reason_to_go(plan, from));
    }
    unsigned to = find_keeper(plan, shard, count);
    return to != NOBODY && choose(plan, move, NOBODY, to, PLACEMENT_SHORT);
}

static bool fix_count(const struct plan *plan, unsigned shard, struct placement_move *move) {
    struct count count = count_replicas(plan, shard);
    unsigned from = count.first_to_go;
    if (from != NOBODY &&
        (count.kept >= plan->wanted || plan->is->nodes[from].fate == PLACEMENT_VOID)) {
        return choose(plan, move, from, NOBODY, reason_to_go(plan, from));
    }
    if (count.kept > plan->wanted) {
        return choose(plan, move, most_needless(plan, shard, true), NOBODY, PLACEMENT_SURPLUS);
    }
    if (count.kept == plan->wanted) {
        return false;
    }
    from = count.kept + count.going >= plan->wanted ? from : NOBODY;
    unsigned to = best_taker(plan, shard, from);
    if (to == NOBODY) {
        return do_without_taker(plan, shard, count, move);
    }
    enum placement_reason reason = reason_to_go(plan, from);
    bool can_wait = reason == PLACEMENT_DRAIN && is_of_use(plan, from) &&
                    shard_set_has(&plan->is->nodes[from].votes, shard);
    return !is_jammed(plan, can_wait ? plan->all_filling : plan->filling[to]) &&
           choose(plan, move, from, to, reason);
}

/* --- full nodes ------------------------------------------------------------------------------- */

/* A full node sheds only a few replicas at a time, because each one may free enough space. */
static bool is_shedding(const struct plan *plan, unsigned i) {
    struct traffic traffic = {0};
    SHARD_SET_EACH (k, &plan->is->nodes[i].votes) {
        if (!holds(plan, i, k) && plan->is->shards[k].leader != 0) {
            add_traffic(plan, &traffic, k);
        }
    }
    return is_jammed(plan, traffic);
}

/* Moves the largest replica that fits elsewhere. The vote in shard 0 goes last: that frees no
 * space, but keeps the shard writable. */
static bool fix_space(const struct plan *plan, unsigned from, struct placement_move *move) {
    const struct placement_shard *shards = plan->is->shards;
    bool is_found = false;
    SHARD_SET_EACH (k, &plan->is->nodes[from].shards) {
        bool is_better =
            !is_found || move->shard == 0 || shards[k].bytes > shards[move->shard].bytes;
        if (!is_better || shards[k].leader == 0 || shard_set_has(&plan->moving, k)) {
            continue;
        }
        unsigned to = best_taker(plan, k, from);
        if (to != NOBODY && !is_full(plan, to) && !is_jammed(plan, plan->filling[to])) {
            move->shard = k;
            is_found = choose(plan, move, from, to, PLACEMENT_FULL);
        }
    }
    return is_found;
}

/* --- balancing -------------------------------------------------------------------------------- */

static bool is_calm(const struct plan *plan) {
    struct traffic traffic = {0};
    for (unsigned i = 0; i < plan->is->n_nodes; i++) {
        if (plan->is->nodes[i].health == PLACEMENT_AWAY) {
            return false;
        }
    }
    for (unsigned k = 0; k < plan->is->n_shards; k++) {
        if (plan->is->shards[k].leader == 0) {
            return false;
        }
    }
    SHARD_SET_EACH (k, &plan->moving) {
        add_traffic(plan, &traffic, k);
    }
    return !is_jammed(plan, traffic);
}

static bool fix_zones(const struct plan *plan, unsigned shard, struct placement_move *move) {
    unsigned from = most_needless(plan, shard, true);
    unsigned near = from != NOBODY ? neighbours(plan, shard, from, NOBODY) : 0;
    unsigned to = near > 0 ? best_taker(plan, shard, from) : NOBODY;
    return to != NOBODY && !is_full(plan, to) && neighbours(plan, shard, to, from) < near &&
           choose(plan, move, from, to, PLACEMENT_ZONE);
}

/* Finds the best move of this replica, if it gains more than *gain. */
static void look_for_lighter(const struct plan *plan, unsigned from, unsigned shard, double *gain,
                             struct placement_move *move) {
    double weight = plan->shard_weights[shard];
    unsigned near = neighbours(plan, shard, from, NOBODY);
    for (unsigned to = 0; to < plan->is->n_nodes; to++) {
        double worth = plan->weights[from] - plan->weights[to] - WORTH_A_MOVE * weight;
        if (worth > *gain && may_take(plan, to, shard) &&
            neighbours(plan, shard, to, from) <= near) {
            *gain = worth;
            move->shard = shard;
            (void)choose(plan, move, from, to, PLACEMENT_BALANCE);
        }
    }
}

static bool fix_weights(const struct plan *plan, struct placement_move *move) {
    double gain = 0;
    for (unsigned i = 0; i < plan->is->n_nodes; i++) {
        SHARD_SET_EACH (k, &plan->is->nodes[i].shards) {
            if (k != 0 && !shard_set_has(&plan->moving, k) && keeps(plan, i, k)) {
                look_for_lighter(plan, i, k, &gain, move);
            }
        }
    }
    return gain > 0;
}

bool placement_next(const struct placement *placement, struct placement_move *move) {
    struct plan plan = {.is = placement,
                        .wanted = placement_wanted(placement),
                        .moving = placement_moving(placement)};
    weigh_shards(&plan);
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        note_node(&plan, i);
    }
    for (move->shard = 0; move->shard < placement->n_shards; move->shard++) {
        if (placement->shards[move->shard].leader != 0 && fix_count(&plan, move->shard, move)) {
            return true;
        }
    }
    for (unsigned i = 0; i < placement->n_nodes; i++) {
        if (is_full(&plan, i) && !is_shedding(&plan, i) && fix_space(&plan, i, move)) {
            return true;
        }
    }
    if (!is_calm(&plan)) {
        return false;
    }
    for (move->shard = 0; move->shard < placement->n_shards; move->shard++) {
        if (!shard_set_has(&plan.moving, move->shard) && fix_zones(&plan, move->shard, move)) {
            return true;
        }
    }
    return fix_weights(&plan, move);
}
