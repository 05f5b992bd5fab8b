#include "node/cluster/recovery/controller.h"

#include <stdlib.h>

#include "base/number.h"
#include "base/prng.h"
#include "node/cluster/join/restore_base.h"
#include "protocol/reason.h"
#include "raft/core/quorum.h"

/* Halted replicas may hold further elections. The margin is small because libraft cannot start with
 * both a long index and a long term (docs/replication.md). */
enum { TERM_MARGIN = 100 };

const char *recovery_source_name(enum recovery_source source) {
    static const char *const names[] = {
        [SOURCE_NONE] = "none",       [SOURCE_EMPTY] = "empty",
        [SOURCE_REPLICA] = "replica", [SOURCE_CORRUPT_REPLICA] = "corrupt_replica",
        [SOURCE_STAGED] = "staged",   [SOURCE_PARENT] = "parent"};
    return names[source];
}

const struct inventory *census_find(const struct census *census, uint64_t node) {
    for (unsigned i = 0; i < census->n; i++) {
        if (census->nodes[i]->node == node) {
            return census->nodes[i];
        }
    }
    return NULL;
}

static const struct shard_inventory *shard_at(const struct inventory *node, unsigned shard) {
    static const struct shard_inventory nothing = {0};
    return node != NULL && shard < node->n_shards ? &node->shards[shard] : &nothing;
}

static uint64_t greater(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

/* --- quorums ---------------------------------------------------------------------------------- */

/* Replicas may have different configurations, so this follows Raft's own rules for one candidate.
 * The logs of a shard with a leader grow while they are surveyed, and cannot be compared. */
static bool can_win(const struct census *census, unsigned shard,
                    const struct shard_inventory *candidate) {
    unsigned votes = 0;
    for (unsigned i = 0; i < candidate->n_reachable; i++) {
        const struct shard_inventory *voter =
            shard_at(census_find(census, candidate->reachable[i]), shard);
        votes += (candidate->flags & REPLICA_LEADS) != 0 ||
                 ((voter->flags & REPLICA_GRANTS_VOTES) != 0 &&
                  !log_position_is_before(candidate->replica.last, voter->replica.last) &&
                  !log_position_is_before(candidate->replica.last, voter->floor));
    }
    return (candidate->flags & REPLICA_CAMPAIGNS) != 0 &&
           quorum_is_reached(votes, candidate->n_voters);
}

static bool is_usable(const struct shard_inventory *shard) {
    return shard->replica.last.index > 0 && (shard->flags & REPLICA_HALTED) == 0;
}

/* A quorum of halted replicas elects a leader, but can never serve. */
static bool has_quorum(const struct census *census, unsigned shard) {
    bool has_winner = false;
    bool has_data = false;
    for (unsigned i = 0; i < census->n; i++) {
        has_winner |= can_win(census, shard, shard_at(census->nodes[i], shard));
        has_data |= is_usable(shard_at(census->nodes[i], shard));
    }
    return has_winner && has_data;
}

/* Whether a leader has yet to step down, or a snapshot or a rebuild may bring the quorum back. */
static bool is_changing(const struct census *census, unsigned shard) {
    uint64_t offered = 0;
    uint64_t needed = UINT64_MAX;
    for (unsigned i = 0; i < census->n; i++) {
        const struct shard_inventory *own = shard_at(census->nodes[i], shard);
        if ((own->flags & REPLICA_IN_FLUX) != 0 ||
            (is_usable(own) && (own->flags & REPLICA_LEADS) != 0)) {
            return true;
        }
        if ((own->flags & REPLICA_UNOPENED) != 0) {
            needed = own->replica.applied < needed ? own->replica.applied : needed;
        } else if ((own->flags & REPLICA_CORRUPT) == 0) {
            offered = greater(offered, own->replica.applied);
        }
    }
    return offered > 0 && offered >= needed;
}

/* --- nodes ------------------------------------------------------------------------------------ */

static bool has_link(const struct inventory *from, uint32_t to) {
    for (unsigned i = 0; i < from->n_links; i++) {
        if (from->links[i] == to) {
            return true;
        }
    }
    return from->node == to;
}

/* A node that any survivor can reach is not lost. */
static enum error_code check_links(const struct census *census, const struct inventory *node,
                                   struct error *error) {
    for (unsigned i = 0; i < node->n_links; i++) {
        if (census_find(census, node->links[i]) == NULL) {
            return REFUSE(error, REASON_RECOVERY_PARTITIONED, .node = node->links[i]);
        }
    }
    for (unsigned i = 0; i < census->n; i++) {
        if (census->nodes[i]->n_shards > 0 && !has_link(node, census->nodes[i]->node)) {
            return REFUSE(error, REASON_RECOVERY_PARTITIONED, .node = census->nodes[i]->node);
        }
    }
    return ERROR_NONE;
}

static enum error_code check_nodes(const struct census *census, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < census->n && code == ERROR_NONE; i++) {
        const struct inventory *node = census->nodes[i];
        if (node->is_working) {
            code = REFUSE(error, REASON_RECOVERY_IN_PROGRESS, .node = node->node);
        } else if (node->n_shards > 0 && node->split_steps != slot_map_steps(census->slots)) {
            code = REFUSE(error, REASON_RECOVERY_WAITING, .node = node->node);
        } else if (node->n_shards > 0) {
            code = check_links(census, node, error);
        }
    }
    return code;
}

static const struct inventory *newest_root(const struct census *census) {
    const struct inventory *best = census->nodes[0];
    for (unsigned i = 1; i < census->n; i++) {
        if (log_position_is_before(shard_at(best, 0)->replica.last,
                                   shard_at(census->nodes[i], 0)->replica.last)) {
            best = census->nodes[i];
        }
    }
    return best;
}

static bool may_lead(const struct inventory *root, const struct inventory *node) {
    for (unsigned i = 0; i < root->n_directories; i++) {
        const struct known_directory *known = &root->directories[i];
        if (known->is_member && known->node == node->node) {
            return !node->is_reader && node->n_shards > 0 &&
                   (known->directory == 0 || known->directory == node->directory);
        }
    }
    return false;
}

static void note_if_lost(const struct census *census, struct known_directory known,
                         struct recovery_plan *plan) {
    const struct inventory *present = census_find(census, known.node);
    if (known.directory == 0 || (present != NULL && present->directory == known.directory)) {
        return;
    }
    for (unsigned i = 0; i < plan->n_lost; i++) {
        if (plan->lost[i].directory == known.directory) {
            return;
        }
    }
    if (plan->n_lost < FENCES_MAX) {
        plan->lost[plan->n_lost++] = known;
    }
}

/* Shard 0 may be too old to list every member, so all other absent peers are fenced too. */
static void find_lost(const struct census *census, struct recovery_plan *plan) {
    const struct inventory *root = newest_root(census);
    for (unsigned i = 0; i < census->n; i++) {
        const struct inventory *node = census->nodes[i];
        for (unsigned k = 0; k < node->n_directories && node->n_shards > 0; k++) {
            const struct known_directory known = node->directories[k];
            if (known.is_member ? node == root : census_find(census, known.node) == NULL) {
                note_if_lost(census, known, plan);
            }
        }
    }
}

/* --- sources ---------------------------------------------------------------------------------- */

/* A corrupt replica cannot send snapshots, so it is the last resort however long its log is. */
static bool is_better(const struct planned_shard *a, const struct planned_shard *b) {
    bool is_a_intact = a->step.source != SOURCE_CORRUPT_REPLICA;
    if (a->copy.last.index == 0 || b->copy.last.index == 0) {
        return a->copy.last.index > 0;
    }
    if (is_a_intact != (b->step.source != SOURCE_CORRUPT_REPLICA)) {
        return is_a_intact;
    }
    /* A backup from before an earlier recovery may have a term that the survivors never saw. */
    if (a->copy.applied > b->copy.last.index || b->copy.applied > a->copy.last.index) {
        return a->copy.applied > b->copy.applied;
    }
    if (a->copy.last.index != b->copy.last.index || a->copy.last.term != b->copy.last.term) {
        return log_position_is_before(b->copy.last, a->copy.last);
    }
    return a->is_staged != b->is_staged ? b->is_staged : a->step.leader != 0 && b->step.leader == 0;
}

static void consider_node(const struct inventory *node, bool leads, struct planned_shard *best) {
    const struct shard_inventory *own = shard_at(node, best->step.shard);
    bool is_corrupt = (own->flags & REPLICA_CORRUPT) != 0;
    best->committed = greater(best->committed, greater(own->committed, own->staged.last.index));
    struct planned_shard option = *best;
    option.step.node = node->node;
    option.step.leader = leads ? node->node : 0;
    option.step.source = is_corrupt ? SOURCE_CORRUPT_REPLICA : SOURCE_REPLICA;
    option.copy = own->replica;
    option.is_staged = false;
    if (is_usable(own) && (leads || !is_corrupt) && is_better(&option, best)) {
        *best = option;
    }
    option.step.source = SOURCE_STAGED;
    option.copy = own->staged;
    option.is_staged = true;
    if (is_better(&option, best)) {
        *best = option;
    }
}

/* A parent that continues from before a split still has the projects of the child. */
static void consider_parent(const struct recovery_plan *plan, const struct split *split,
                            struct planned_shard *best) {
    for (unsigned i = 0; i < plan->n_shards && best->copy.last.index < split->index; i++) {
        struct planned_shard option = plan->shards[i];
        if (option.step.shard == split->parent && option.copy.applied < split->index &&
            option.step.source != SOURCE_CORRUPT_REPLICA && is_better(&option, best)) {
            option.step.shard = best->step.shard;
            option.step.source = SOURCE_PARENT;
            option.committed = best->committed;
            *best = option;
        }
    }
}

static struct planned_shard plan_shard(const struct census *census,
                                       const struct recovery_plan *plan, unsigned shard) {
    const struct inventory *root = newest_root(census);
    const struct split *split = slot_map_split(census->slots, shard);
    struct planned_shard best = {.step.shard = (uint16_t)shard, .holder = shard};
    for (unsigned i = 0; i < census->n; i++) {
        consider_node(census->nodes[i], may_lead(root, census->nodes[i]), &best);
    }
    if (split != NULL) {
        consider_parent(plan, split, &best);
    }
    for (unsigned i = 0; i < census->n && best.step.leader == 0; i++) {
        const struct inventory *node = census->nodes[(shard + i) % census->n];
        best.step.leader = may_lead(root, node) ? node->node : 0;
    }
    return best;
}

/* --- the plan --------------------------------------------------------------------------------- */

static uint64_t mix(uint64_t hash, uint64_t value) {
    struct prng prng;
    prng_seed(&prng, hash ^ value);
    return prng_next(&prng);
}

static uint64_t identify(const struct census *census, const struct recovery_plan *plan) {
    uint64_t id = 0;
    for (unsigned i = 0; i < plan->n_lost; i++) {
        id += mix(0, plan->lost[i].directory);
    }
    for (unsigned i = 0; i < census->n; i++) {
        id = census->nodes[i]->n_shards > 0 ? mix(id, census->nodes[i]->directory) : id;
    }
    for (unsigned i = 0; i < plan->n_shards; i++) {
        const struct planned_shard *shard = &plan->shards[i];
        id = mix(mix(mix(id, shard->step.shard), shard->step.source), shard->step.node);
        id = mix(mix(id, shard->copy.last.index), shard->copy.last.term);
    }
    return id | 1;
}

enum error_code recovery_decide(const struct census *census, bool allows_empty,
                                struct recovery_plan *plan, struct error *error) {
    plan->id = 0;
    plan->n_shards = 0;
    plan->n_lost = 0;
    enum error_code code = check_nodes(census, error);
    if (code != ERROR_NONE) {
        return code;
    }
    for (unsigned i = 0; i < slot_map_shards(census->slots); i++) {
        if (has_quorum(census, i)) {
            continue;
        }
        if (is_changing(census, i)) {
            return REFUSE(error, REASON_RECOVERY_UNSETTLED, .shard = i);
        }
        struct planned_shard shard = plan_shard(census, plan, i);
        if (shard.step.leader == 0) {
            return REFUSE(error, REASON_RECOVERY_NEEDS_VOTER);
        }
        if (shard.step.source == SOURCE_NONE && allows_empty) {
            shard.step.source = SOURCE_EMPTY;
            shard.step.node = shard.step.leader;
        }
        plan->shards[plan->n_shards++] = shard;
    }
    if (plan->n_shards == 0) {
        return REFUSE(error, REASON_QUORUM_INTACT);
    }
    find_lost(census, plan);
    plan->id = identify(census, plan);
    return ERROR_NONE;
}

/* All shards count, because any of them may show that versions have run ahead of the clock. */
enum error_code recovery_choose_point(const struct census *census, struct log_position *point,
                                      struct error *error) {
    struct restore_floor floor = {0};
    uint64_t clocks[LIMIT_NODES] = {0};
    uint64_t term = 0;
    for (unsigned i = 0; i < census->n; i++) {
        clocks[i] = census->nodes[i]->wall_ms;
        for (unsigned k = 0; k < census->nodes[i]->n_shards; k++) {
            const struct shard_inventory *shard = &census->nodes[i]->shards[k];
            uint64_t last = greater(shard->replica.last.index, shard->staged.last.index);
            floor.index = greater(floor.index, greater(last, shard->committed));
            term = greater(term, greater(shard->term, shard->staged.last.term));
        }
    }
    enum error_code code = restore_floor_check(floor, error);
    if (code == ERROR_NONE) {
        qsort(clocks, census->n, sizeof clocks[0], number_compare);
        /* The new configuration takes the index after the log. */
        point->index = greater(restore_base(floor, clocks[census->n / 2]), floor.index + 2);
        point->term = term + TERM_MARGIN;
    }
    return code;
}
