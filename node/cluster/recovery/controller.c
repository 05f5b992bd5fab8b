#include "node/cluster/recovery/controller.h"

#include <stdlib.h>

#include "base/number.h"
#include "base/prng.h"
#include "node/cluster/join/restore_base.h"
#include "protocol/health/reason.h"
#include "raft/core/quorum.h"

/* Halted replicas may hold further elections. */
enum { TERM_MARGIN = 100 };

/* The fences and a small flush need this much space. A staged copy is duplicated and converted. */
enum { MIN_FREE_BYTES = 256 << 10, STAGED_SPACE_FACTOR = 3 };

uint32_t recovery_state_node(const struct recovery_step *step) {
    return step->base_node != 0 ? step->base_node : step->node;
}

const char *recovery_source_name(const struct recovery_step *step) {
    static const char *const names[] = {[SOURCE_NONE] = "none",
                                        [SOURCE_EMPTY] = "empty",
                                        [SOURCE_REPLICA] = "replica",
                                        [SOURCE_CORRUPT_REPLICA] = "corrupt_replica",
                                        [SOURCE_STAGED] = "staged",
                                        [SOURCE_PARENT] = "parent",
                                        [SOURCE_HALTED_REPLICA] = "halted_replica"};
    return step->source == SOURCE_REPLICA && step->base_node != 0 ? "replayed"
                                                                  : names[step->source];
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
static bool can_win_election(const struct census *census, unsigned shard,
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

static bool is_intact(const struct shard_inventory *shard) {
    return is_usable(shard) && (shard->flags & REPLICA_CORRUPT) == 0;
}

/* What the surviving replicas of a shard can do without a recovery. */
struct assessment {
    bool has_quorum;
    bool has_leader;
    bool can_serve; /* A quorum of halted replicas elects a leader, but can never serve. */
    bool can_heal;  /* An intact replica is current, or can catch up. */
    uint32_t newest_node;
    const struct shard_inventory *newest; /* has the most recent log */
};

/* A corrupt leader sends entries, but no snapshots. */
static bool can_catch_up(const struct assessment *assessment, const struct shard_inventory *shard) {
    return (shard->flags & REPLICA_LEADS) != 0 ||
           shard->log_last.index + 1 >= assessment->newest->log_first;
}

static struct assessment assess_shard(const struct census *census, unsigned shard) {
    struct assessment assessment = {.newest = shard_at(NULL, shard)};
    for (unsigned i = 0; i < census->n; i++) {
        const struct shard_inventory *own = shard_at(census->nodes[i], shard);
        assessment.has_quorum |= can_win_election(census, shard, own);
        assessment.has_leader |= (own->flags & REPLICA_LEADS) != 0;
        if (log_position_is_before(assessment.newest->log_last, own->log_last)) {
            assessment.newest = own;
            assessment.newest_node = census->nodes[i]->node;
        }
    }
    for (unsigned i = 0; i < census->n && assessment.has_quorum; i++) {
        const struct shard_inventory *own = shard_at(census->nodes[i], shard);
        assessment.can_serve |= is_usable(own);
        assessment.can_heal |= is_intact(own) && can_catch_up(&assessment, own);
    }
    return assessment;
}

/* Whether a leader has yet to step down, or a snapshot or a rebuild may bring the quorum back. */
static bool is_changing(const struct census *census, unsigned shard, bool has_quorum) {
    uint64_t offered = 0;
    uint64_t needed = UINT64_MAX;
    for (unsigned i = 0; i < census->n; i++) {
        const struct shard_inventory *own = shard_at(census->nodes[i], shard);
        if ((own->flags & REPLICA_BEING_REPLACED) != 0 ||
            (!has_quorum && is_usable(own) && (own->flags & REPLICA_LEADS) != 0)) {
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

/* Whether a voter that the leader can reach has yet to apply the entry at `index`. */
static bool has_voter_behind(const struct census *census, unsigned shard,
                             const struct shard_inventory *leader, uint64_t index) {
    for (unsigned i = 0; i < leader->n_reachable && (leader->flags & REPLICA_LEADS) != 0; i++) {
        const struct shard_inventory *voter =
            shard_at(census_find(census, leader->reachable[i]), shard);
        if (is_intact(voter) && voter->replica.applied < index) {
            return true;
        }
    }
    return false;
}

/* Whether the shard has no replica yet, and a parent with a quorum may be about to create it. */
static bool awaits_parent(const struct census *census, unsigned shard) {
    const struct split *split = slot_map_find_split(census->slots, shard);
    bool is_applied = false;
    bool is_pending = false;
    for (unsigned i = 0; i < census->n && split != NULL; i++) {
        const struct shard_inventory *parent = shard_at(census->nodes[i], split->parent);
        if (is_intact(shard_at(census->nodes[i], shard))) {
            return false;
        }
        is_applied |= parent->replica.applied >= split->index;
        is_pending |= has_voter_behind(census, split->parent, parent, split->index);
    }
    return split != NULL && (is_pending || !is_applied) &&
           assess_shard(census, split->parent).can_heal;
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

static enum error_code refuse_for_space(const struct inventory *node, struct error *error) {
    return REFUSE(error, REASON_RECOVERY_NEEDS_SPACE, .node = node->node,
                  .bytes = node->free_bytes);
}

static enum error_code check_nodes(const struct census *census, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < census->n && code == ERROR_NONE; i++) {
        const struct inventory *node = census->nodes[i];
        if (node->lacks_space) {
            code = refuse_for_space(node, error);
        } else if (node->is_working) {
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
static void find_lost_directories(const struct census *census, struct recovery_plan *plan) {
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

/* Orders sources that have the same data. */
static unsigned source_cost(const struct planned_shard *option) {
    return 4U * option->is_on_older_node + 2U * option->is_staged + (option->step.base_node != 0);
}

/* A corrupt replica cannot send snapshots, so it is the last resort however long its log is. */
static bool is_better(const struct planned_shard *a, const struct planned_shard *b) {
    bool is_a_intact = a->step.source != SOURCE_CORRUPT_REPLICA;
    if (a->copy.last.index == 0 || b->copy.last.index == 0) {
        return a->copy.last.index > 0;
    }
    if (is_a_intact != (b->step.source != SOURCE_CORRUPT_REPLICA)) {
        return is_a_intact;
    }
    if ((a->step.mode == MODE_REPAIR) != (b->step.mode == MODE_REPAIR)) {
        return a->step.mode == MODE_REPAIR;
    }
    /* A backup from before an earlier recovery may have a term that the survivors never saw. */
    if (a->copy.applied > b->copy.last.index || b->copy.applied > a->copy.last.index) {
        return a->copy.applied > b->copy.applied;
    }
    if (a->copy.last.index != b->copy.last.index || a->copy.last.term != b->copy.last.term) {
        return log_position_is_before(b->copy.last, a->copy.last);
    }
    if (source_cost(a) != source_cost(b)) {
        return source_cost(a) < source_cost(b);
    }
    return a->step.leader != 0 && b->step.leader == 0;
}

static void consider_node(const struct inventory *node, bool leads, struct planned_shard *best) {
    const struct shard_inventory *own = shard_at(node, best->step.shard);
    bool is_corrupt = (own->flags & REPLICA_CORRUPT) != 0;
    best->committed = greater(best->committed, greater(own->committed, own->staged.last.index));
    struct planned_shard option = *best;
    option.step.node = node->node;
    option.step.leader = leads ? node->node : 0;
    option.is_on_older_node = node->is_older;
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

static void consider_base(struct planned_shard option, uint32_t base_node, struct shard_copy base,
                          struct planned_shard *best) {
    base.last = option.copy.last;
    option.copy = base;
    option.step.base_node = base_node;
    option.is_staged = base_node == option.step.node;
    if (is_better(&option, best)) {
        *best = option;
    }
}

/* The log of a corrupt replica is still valid, and can continue any intact state that it reaches.
 */
static void consider_log(const struct census *census, const struct inventory *node, bool repairs,
                         struct planned_shard *best) {
    const struct shard_inventory *own = shard_at(node, best->step.shard);
    struct planned_shard option = *best;
    if ((own->flags & REPLICA_CORRUPT) == 0) {
        return;
    }
    option.step.source = SOURCE_REPLICA;
    option.step.node = node->node;
    option.step.leader = repairs || may_lead(newest_root(census), node) ? node->node : 0;
    option.step.mode = repairs ? MODE_REPAIR : MODE_REBASE;
    option.is_on_older_node = node->is_older;
    option.copy.last = own->log_last;
    for (unsigned i = 0; i < census->n; i++) {
        const struct shard_inventory *peer = shard_at(census->nodes[i], best->step.shard);
        uint64_t index = peer->replica.applied;
        if (is_intact(peer) && index > 0 && index + 1 >= own->log_first &&
            index <= own->log_last.index && log_position_is_before(peer->log_last, own->log_last)) {
            consider_base(option, census->nodes[i]->node, peer->replica, best);
        }
    }
    if ((own->checks & CHECK_LOG_CONTINUES_STAGED) != 0) {
        consider_base(option, node->node, own->staged, best);
    }
}

/* A parent that continues from before a split still has the projects of the child. If its log
 * contains the split, it creates the child only on a node that has never had one. */
static bool can_provide_child(const struct census *census, const struct planned_shard *parent,
                              const struct split *split, unsigned child) {
    const struct shard_inventory *own = shard_at(census_find(census, parent->step.node), child);
    return parent->step.shard == split->parent && parent->copy.applied < split->index &&
           parent->step.source != SOURCE_CORRUPT_REPLICA && parent->step.mode != MODE_REPAIR &&
           (parent->copy.last.index < split->index || parent->step.base_node == 0 ||
            (own->log_last.index == 0 && own->floor.index == 0));
}

static void consider_parent(const struct census *census, const struct recovery_plan *plan,
                            const struct split *split, struct planned_shard *best) {
    for (unsigned i = 0; i < plan->n_shards && best->copy.last.index < split->index; i++) {
        struct planned_shard option = plan->shards[i];
        if (can_provide_child(census, &option, split, best->step.shard) &&
            is_better(&option, best)) {
            option.step.shard = best->step.shard;
            option.step.source = SOURCE_PARENT;
            option.step.mode = MODE_REBASE;
            option.committed = best->committed;
            option.needs_staging = false;
            *best = option;
        }
    }
}

static bool is_rebased(const struct recovery_plan *plan, unsigned shard) {
    for (unsigned i = 0; i < plan->n_shards; i++) {
        if (plan->shards[i].step.shard == shard) {
            return plan->shards[i].step.mode == MODE_REBASE;
        }
    }
    return false;
}

/* An ancestor continues from its most recent copy, which may have given the shard's projects away.
 * An older replica still has them, and must stage them before the recovery replaces it. */
static void consider_ancestor(const struct census *census, const struct inventory *node,
                              const struct split *split, struct planned_shard *best) {
    const struct shard_inventory *own = shard_at(node, split->parent);
    uint64_t staged = shard_at(node, best->step.shard)->staged.applied;
    bool has_staged = staged > 0 && staged == own->replica.applied;
    struct planned_shard option = {
        .step = {.shard = best->step.shard,
                 .source = SOURCE_PARENT,
                 .node = node->node,
                 .leader = may_lead(newest_root(census), node) ? node->node : 0},
        .copy = own->replica,
        .committed = best->committed,
        .holder = split->parent,
        .needs_staging = true,
        .is_on_older_node = node->is_older};
    if (option.copy.last.index >= split->index) {
        option.copy.last.index = split->index - 1;
    }
    if (is_intact(own) && own->replica.applied < split->index && !has_staged &&
        option.copy.last.index > best->copy.last.index && is_better(&option, best)) {
        *best = option;
    }
}

static void consider_ancestors(const struct census *census, const struct recovery_plan *plan,
                               const struct split *split, struct planned_shard *best) {
    for (; split != NULL; split = slot_map_find_split(census->slots, split->parent)) {
        for (unsigned i = 0; i < census->n && is_rebased(plan, split->parent); i++) {
            consider_ancestor(census, census->nodes[i], split, best);
        }
    }
}

/* Whether every replica of shard 0 has failed to open, so that the members and splits are unknown.
 */
static bool lacks_root(const struct census *census) {
    bool is_unopened = false;
    for (unsigned i = 0; i < census->n; i++) {
        is_unopened |= (shard_at(census->nodes[i], 0)->flags & REPLICA_UNOPENED) != 0;
    }
    return is_unopened && shard_at(newest_root(census), 0)->replica.last.index == 0;
}

/* A split proves that the entries before it were committed. The child inherits them. */
static uint64_t committed_before_splits(const struct slot_map *slots, unsigned shard) {
    uint64_t index = 0;
    for (unsigned child = slots->n_bootstrap_shards; child < slot_map_shards(slots); child++) {
        const struct split *split = slot_map_find_split(slots, child);
        if (child == shard || split->parent == shard) {
            index = greater(index, split->index - 1);
        }
    }
    return index;
}

static void describe_choice(const struct census *census, const struct assessment *assessment,
                            struct planned_shard *best) {
    const struct shard_inventory *newest = assessment->newest;
    const struct inventory *node = census_find(census, recovery_state_node(&best->step));
    unsigned check = best->is_staged ? CHECK_STAGED_VERIFIED : CHECK_REPLICA_VERIFIED;
    bool drops_log = best->step.mode != MODE_REPAIR &&
                     best->copy.applied < newest->log_last.index &&
                     log_position_is_before(best->copy.last, newest->log_last);
    best->is_verified = best->step.source != SOURCE_CORRUPT_REPLICA &&
                        (shard_at(node, best->holder)->checks & check) != 0;
    best->committed =
        greater(best->committed, committed_before_splits(census->slots, best->step.shard));
    best->logged = drops_log ? newest->log_last.index : 0;
    best->log_node = drops_log ? assessment->newest_node : 0;
    best->could_replay = drops_log && best->is_staged && best->log_node != best->step.node &&
                         newest->log_first > 0 && best->copy.applied + 1 >= newest->log_first;
}

static void ensure_leader(const struct census *census, struct recovery_step *step) {
    const struct inventory *root = newest_root(census);
    for (unsigned i = 0; i < census->n && step->leader == 0; i++) {
        const struct inventory *node = census->nodes[(step->shard + i) % census->n];
        step->leader = may_lead(root, node) ? node->node : 0;
    }
}

static struct planned_shard plan_shard(const struct census *census,
                                       const struct recovery_plan *plan, unsigned shard,
                                       const struct assessment *assessment) {
    const struct inventory *root = newest_root(census);
    const struct split *split = slot_map_find_split(census->slots, shard);
    bool only_repairs = lacks_root(census);
    struct planned_shard best = {.step.shard = (uint16_t)shard, .holder = shard};
    for (unsigned i = 0; i < census->n; i++) {
        consider_node(census->nodes[i], may_lead(root, census->nodes[i]), &best);
    }
    for (unsigned i = 0; i < census->n; i++) {
        const struct inventory *node = census->nodes[i];
        bool can_rejoin = assessment->has_quorum && can_catch_up(assessment, shard_at(node, shard));
        consider_log(census, node, can_rejoin || only_repairs, &best);
    }
    if (split != NULL) {
        consider_parent(census, plan, split, &best);
        consider_ancestors(census, plan, split, &best);
    }
    ensure_leader(census, &best.step);
    if (assessment->can_serve && best.step.mode != MODE_REPAIR) {
        best.step.mode = MODE_SUPERSEDE;
    }
    describe_choice(census, assessment, &best);
    return best;
}

/* --- bad entries ------------------------------------------------------------------------------ */

/* Among equal logs, the furthest bad entry identifies the source of an interrupted discard. */
static bool is_further(const struct shard_inventory *a, const struct shard_inventory *b) {
    if (a->log_last.index != b->log_last.index || a->log_last.term != b->log_last.term) {
        return log_position_is_before(b->log_last, a->log_last);
    }
    return a->bad_entry.index != b->bad_entry.index
               ? a->bad_entry.index > b->bad_entry.index
               : a->bad_entry.operation > b->bad_entry.operation;
}

/* Whether another copy makes the discard unnecessary, or has writes that the source lacks. */
static bool is_outdone(const struct shard_inventory *source, const struct shard_inventory *other) {
    return (is_usable(other) && other->replica.applied >= source->bad_entry.index) ||
           (is_intact(other) && log_position_is_before(source->log_last, other->log_last)) ||
           other->staged.applied > source->log_last.index;
}

/* Returns the node that would discard an operation, or NULL if the shard needs no discard. */
static const struct inventory *find_discarder(const struct census *census, unsigned shard) {
    const struct inventory *best = NULL;
    for (unsigned i = 0; i < census->n; i++) {
        const struct shard_inventory *own = shard_at(census->nodes[i], shard);
        if (own->bad_entry.operation != 0 && is_further(own, shard_at(best, shard))) {
            best = census->nodes[i];
        }
    }
    for (unsigned i = 0; i < census->n && best != NULL; i++) {
        if (is_outdone(shard_at(best, shard), shard_at(census->nodes[i], shard))) {
            return NULL;
        }
    }
    return best;
}

/* No replica can have applied an invalid operation, so Raft can continue as it is. A node that is
 * down may have applied a fatal one. The shard then restarts at a recovery point, which fences that
 * node and keeps restores from mixing the two histories. */
static struct planned_shard plan_discard(const struct census *census, const struct inventory *node,
                                         unsigned shard, const struct assessment *assessment) {
    const struct shard_inventory *own = shard_at(node, shard);
    bool repairs = own->bad_entry.cause == BAD_ENTRY_INVALID && assessment->has_quorum &&
                   can_catch_up(assessment, own);
    struct planned_shard planned = {
        .step = {.shard = (uint16_t)shard,
                 .source = SOURCE_HALTED_REPLICA,
                 .node = node->node,
                 .leader = repairs || may_lead(newest_root(census), node) ? node->node : 0,
                 .mode = repairs ? MODE_REPAIR : MODE_SUPERSEDE},
        .copy = own->replica,
        .holder = shard,
        .discarded = own->bad_entry};
    for (unsigned i = 0; i < census->n; i++) {
        planned.committed =
            greater(planned.committed, shard_at(census->nodes[i], shard)->committed);
    }
    ensure_leader(census, &planned.step);
    describe_choice(census, assessment, &planned);
    return planned;
}

bool recovery_discards(const struct recovery_plan *plan) {
    for (unsigned i = 0; i < plan->n_shards; i++) {
        if (plan->shards[i].step.source == SOURCE_HALTED_REPLICA) {
            return true;
        }
    }
    return false;
}

static enum error_code refuse_left_out(const struct census *census, unsigned shard,
                                       struct error *error) {
    const struct inventory *node = find_discarder(census, shard);
    return node != NULL ? REFUSE(error, REASON_RECOVERY_NEEDS_DISCARD, .shard = shard,
                                 .entry = shard_at(node, shard)->bad_entry.index)
                        : REFUSE(error, REASON_RECOVERY_NEEDS_BACKUP, .shard = shard);
}

/* --- the plan --------------------------------------------------------------------------------- */

static uint64_t mix_hash(uint64_t hash, uint64_t value) {
    struct prng prng;
    prng_seed(&prng, hash ^ value);
    return prng_next(&prng);
}

/* The source's node is left out: it changes when a corrupt replica is rebuilt, but the data does
 * not. A repair loses nothing, however far the shard's log has grown. The staging of an
 * ancestor's replica is a part of the plan, and must not change it. */
static uint64_t compute_plan_id(const struct census *census, const struct recovery_plan *plan) {
    uint64_t id = 0;
    for (unsigned i = 0; i < plan->n_lost; i++) {
        id += mix_hash(0, plan->lost[i].directory);
    }
    for (unsigned i = 0; i < census->n; i++) {
        id = census->nodes[i]->n_shards > 0 ? mix_hash(id, census->nodes[i]->directory) : id;
    }
    for (unsigned i = 0; i < plan->n_shards; i++) {
        const struct planned_shard *shard = &plan->shards[i];
        enum recovery_source source = shard->needs_staging ? SOURCE_STAGED : shard->step.source;
        bool is_own_replica = !shard->is_staged && shard->holder == shard->step.shard;
        id = mix_hash(mix_hash(mix_hash(id, shard->step.shard), source), shard->step.mode);
        if (shard->step.source == SOURCE_HALTED_REPLICA) {
            id = mix_hash(mix_hash(id, shard->discarded.index), shard->discarded.operation);
        }
        if (shard->step.mode != MODE_REPAIR) {
            id = mix_hash(mix_hash(id, shard->copy.last.index),
                          is_own_replica ? shard->copy.last.term : 0);
        }
    }
    return id | 1;
}

bool recovery_only_repairs(const struct recovery_plan *plan) {
    for (unsigned i = 0; i < plan->n_shards; i++) {
        if (plan->shards[i].step.mode != MODE_REPAIR) {
            return false;
        }
    }
    return true;
}

static enum error_code decide_shard(const struct census *census, unsigned number,
                                    struct recovery_consent consent, struct recovery_plan *plan,
                                    struct error *error) {
    const struct assessment assessment = assess_shard(census, number);
    const struct inventory *discarder = find_discarder(census, number);
    if (assessment.can_heal && (discarder == NULL || !consent.allows_discard)) {
        return ERROR_NONE;
    }
    /* A replica that is still running will either apply a bad entry or halt too. An election would
     * add an entry to the log, and so change the plan. */
    bool awaits_election = discarder != NULL && consent.allows_discard && assessment.has_quorum &&
                           !assessment.has_leader;
    if (assessment.can_heal || awaits_election || awaits_parent(census, number) ||
        is_changing(census, number, assessment.has_quorum)) {
        return REFUSE(error, REASON_RECOVERY_UNSETTLED, .shard = number);
    }
    if (discarder != NULL && !consent.allows_discard) {
        shard_set_add(&plan->corrupt, number);
        return ERROR_NONE;
    }
    struct planned_shard shard = discarder != NULL
                                     ? plan_discard(census, discarder, number, &assessment)
                                     : plan_shard(census, plan, number, &assessment);
    bool is_intact_source =
        shard.step.source != SOURCE_NONE && shard.step.source != SOURCE_CORRUPT_REPLICA;
    /* A shard that still serves most of its data is never emptied. */
    if (!is_intact_source && (assessment.can_serve || lacks_root(census))) {
        shard_set_add(&plan->corrupt, number);
        return ERROR_NONE;
    }
    if (shard.step.leader == 0) {
        return REFUSE(error, REASON_RECOVERY_NEEDS_VOTER);
    }
    if (shard.step.source == SOURCE_NONE && consent.allows_empty) {
        shard.step.source = SOURCE_EMPTY;
        shard.step.node = shard.step.leader;
    }
    plan->shards[plan->n_shards++] = shard;
    return ERROR_NONE;
}

enum error_code recovery_decide(const struct census *census, struct recovery_consent consent,
                                struct recovery_plan *plan, struct error *error) {
    unsigned n_shards = lacks_root(census) ? 1 : slot_map_shards(census->slots);
    plan->id = 0;
    plan->n_shards = 0;
    plan->n_lost = 0;
    plan->corrupt = (struct shard_set){0};
    enum error_code code = check_nodes(census, error);
    for (unsigned i = 0; i < n_shards && code == ERROR_NONE; i++) {
        code = decide_shard(census, i, consent, plan, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    if (plan->n_shards == 0) {
        return shard_set_is_empty(&plan->corrupt)
                   ? REFUSE(error, REASON_QUORUM_INTACT)
                   : refuse_left_out(census, shard_set_next(&plan->corrupt, 0), error);
    }
    if (!recovery_only_repairs(plan)) {
        find_lost_directories(census, plan);
    }
    plan->id = compute_plan_id(census, plan);
    return ERROR_NONE;
}

/* Whether the source may know a split that its node has not reported. */
static bool may_hide_split(const struct planned_shard *shard) {
    return shard->step.mode != MODE_REPAIR &&
           (shard->is_staged || shard->copy.applied < shard->copy.last.index);
}

static enum error_code check_source(const struct inventory *node, const struct planned_shard *shard,
                                    struct error *error) {
    const struct recovery_step *step = &shard->step;
    const struct shard_inventory *own = shard_at(node, step->shard);
    if (step->source == SOURCE_HALTED_REPLICA && !node->knows_bad_entries) {
        return REFUSE(error, REASON_DISCARD_NEEDS_UPGRADE, .node = node->node);
    }
    if (node->node == step->node && node->is_older &&
        (shard->needs_staging || may_hide_split(shard))) {
        return error_set(error, ERROR_GENERIC,
                         "node %u has the best copy of shard %u, but its older release could lose "
                         "the data of a recent split; upgrade that node first",
                         node->node, step->shard);
    }
    uint64_t copied = shard->is_staged && node->node == step->node ? own->staged_bytes : 0;
    bool writes = step->mode != MODE_REPAIR || node->node == step->node;
    if (writes && node->free_bytes < MIN_FREE_BYTES + STAGED_SPACE_FACTOR * copied) {
        return refuse_for_space(node, error);
    }
    if (node->node != recovery_state_node(step) || shard->is_verified ||
        shard->copy.last.index == 0 || step->source == SOURCE_CORRUPT_REPLICA) {
        return ERROR_NONE;
    }
    return node->cannot_verify ? REFUSE(error, REASON_RECOVERY_INTERRUPTED, .node = node->node,
                                        .detail = node->failure)
                               : REFUSE(error, REASON_RECOVERY_VERIFYING, .node = node->node,
                                        .shard = shard->holder);
}

enum error_code recovery_check_sources(const struct census *census,
                                       const struct recovery_plan *plan, struct error *error) {
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < plan->n_shards && code == ERROR_NONE; i++) {
        for (unsigned k = 0; k < census->n && code == ERROR_NONE; k++) {
            code = check_source(census->nodes[k], &plan->shards[i], error);
        }
    }
    return code;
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
            last = greater(last, shard->log_last.index);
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
