#include "protocol/health/cluster_health.h"

#include <inttypes.h>
#include <string.h>

#include "protocol/health/expiry.h"

const struct health_criteria health_for_status = {.lag_max = 10000};
const struct health_criteria health_for_maintenance = {.lag_max = 1000, .is_for_maintenance = true};

const char *health_name(enum health health) {
    static const char *const names[] = {"good", "degraded", "down"};
    return names[health];
}

struct evaluation {
    const struct cluster_info *cluster;
    const struct health_criteria *criteria;
    health_problem_cb on_problem;
    void *data;
    unsigned replicas; /* 0 if every node has every shard */
    enum health health;
    const char *refusal; /* the last one reported, so that repetitions can be abbreviated */
    /* These causes were reported with an outage, and are not repeated for each node. */
    bool is_leaderless;
    bool is_blamed[INFO_NODES]; /* the nodes that are down, by position */
    bool is_full;               /* full disks */
    /* The current check concerns a read replica, which does not affect the cluster's health. */
    bool is_of_read_replica;
};

static void report(struct evaluation *evaluation, enum health health, const struct reason *reason) {
    health = evaluation->is_of_read_replica ? HEALTH_GOOD : health;
    evaluation->health = health > evaluation->health ? health : evaluation->health;
    if (evaluation->on_problem != NULL) {
        char text[2 * INFO_REASON_SIZE];
        bool has_cause = reason_table[reason->cause].advice != NULL;
        const struct reason_info *info = &reason_table[has_cause ? reason->cause : reason->code];
        const struct health_problem problem = {.health = health,
                                               .is_critical = info->is_critical &&
                                                              !evaluation->is_of_read_replica,
                                               .reason = reason,
                                               .text = text,
                                               .advice = info->advice};
        reason_format(reason, false, text, sizeof text);
        evaluation->on_problem(evaluation->data, &problem);
    }
}
#define REPORT(evaluation, health, ...)                                                            \
    report(evaluation, health, &(struct reason){.code = __VA_ARGS__})

/* Whether the node is a member of any shard. A node counts as one if no report lists the members,
 * or, with placement, those of shard 0, which is the only shard that has them all. */
static bool is_member(const struct cluster_info *cluster, uint64_t id) {
    bool is_reported = false;
    if (cluster_replicas(cluster) > 0 && !cluster_knows_members(cluster, 0)) {
        return true;
    }
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (cluster_known_member(cluster, i, id) != NULL) {
            return true;
        }
        is_reported = is_reported || cluster_knows_members(cluster, i);
    }
    return !is_reported;
}

/* A refusal by a node without data says nothing about the other side. */
static bool is_refused(const struct cluster_info *cluster, uint64_t id) {
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        const struct link_info *link = node_info_link(node, id);
        if (node->is_up && node_info_shard(node, 0)->applied > 0 && link != NULL &&
            link->refuses[0] != '\0') {
            return true;
        }
    }
    return false;
}

/* A node that sends no reports is running if its peers reach it or keep refusing it. */
static bool is_running(const struct cluster_info *cluster, const struct node_info *node) {
    return node->is_up || cluster_has_link_to(cluster, node->id) || is_refused(cluster, node->id);
}

/* --- outages ---------------------------------------------------------------------------------- */

struct numbers {
    unsigned n;
    uint64_t list[INFO_SHARDS > INFO_NODES ? INFO_SHARDS : INFO_NODES];
};

static struct reason_ids ids_of(const struct numbers *numbers) {
    return (struct reason_ids){.ids = numbers->list, .n = numbers->n};
}

static bool may_vote_in(const struct cluster_info *cluster, const struct numbers *shards,
                        uint64_t id) {
    for (unsigned i = 0; i < shards->n; i++) {
        unsigned shard = (unsigned)shards->list[i];
        const struct member_info *member = cluster_known_member(cluster, shard, id);
        if (member != NULL ? member->votes : !cluster_knows_members(cluster, shard)) {
            return true;
        }
    }
    return false;
}

/* Reports all shards without a leader as one problem, with the voters whose absence caused it. */
static void check_leaders(struct evaluation *evaluation, const bool *votes) {
    const struct cluster_info *cluster = evaluation->cluster;
    struct numbers shards = {0};
    struct numbers down = {0};
    const char *reason = "";
    enum reason_code code = REASON_QUORUM_LOST;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (cluster_leader(cluster, i) == NULL && !cluster_has_unseen_leader(cluster, i) &&
            !cluster_is_changing_leader(cluster, i)) {
            shards.list[shards.n++] = i;
        }
    }
    for (unsigned i = 0; i < cluster->n_nodes && shards.n > 0; i++) {
        const struct node_info *node = &cluster->nodes[i];
        bool is_down = !is_running(cluster, node);
        if (votes[i] && (is_down || is_refused(cluster, node->id)) &&
            may_vote_in(cluster, &shards, node->id)) {
            evaluation->is_blamed[i] = true;
            code = is_down ? code : REASON_QUORUM_REFUSED;
            reason = down.n == 0 ? node->reason : reason;
            down.list[down.n++] = node->id;
        }
    }
    if (shards.n > 0) {
        REPORT(evaluation, HEALTH_DOWN, down.n > 0 ? code : REASON_SHARDS_LEADERLESS,
               .shards = {shards.list, shards.n, shards.n == cluster->n_shards},
               .nodes = ids_of(&down), .detail = reason);
        evaluation->is_leaderless = true;
    }
}

/* Requests only pause during a leader change, but it is the wrong moment to stop a node. */
static void check_leader_changes(struct evaluation *evaluation) {
    struct numbers shards = {0};
    for (unsigned i = 0; i < evaluation->cluster->n_shards; i++) {
        if (cluster_is_changing_leader(evaluation->cluster, i)) {
            shards.list[shards.n++] = i;
        }
    }
    if (shards.n > 0) {
        REPORT(evaluation, evaluation->criteria->is_for_maintenance ? HEALTH_DEGRADED : HEALTH_GOOD,
               REASON_LEADER_TRANSFER, .shards = ids_of(&shards));
    }
}

static bool is_full(const struct node_info *node) {
    return node->is_up && node->unready_code == REASON_DISK_FULL;
}

/* Whether full disks leave too few voters that can store a write; marks them in `is_cause`. */
static bool is_unwritable(const struct cluster_info *cluster, unsigned shard, const bool *is_absent,
                          bool *is_cause) {
    unsigned full[INFO_NODES];
    unsigned n_full = 0;
    unsigned n_absent = 0;
    unsigned n_exhausted = 0;
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct member_info *member = cluster_member(cluster, shard, cluster->nodes[i].id);
        bool votes = member != NULL && member->votes;
        n += votes;
        n_absent += votes && is_absent[i];
        if (votes && !is_absent[i] && is_full(&cluster->nodes[i])) {
            full[n_full++] = i;
            n_exhausted +=
                cluster->nodes[i].disk_free_bytes < cluster->nodes[i].disk_reserve_bytes / 2;
        }
    }
    /* A full follower goes on storing entries until half of min_free_disk is left. */
    bool is_blocked =
        (n_full > 0 && 2 * n_full >= n) || (n_exhausted > 0 && 2 * (n_exhausted + n_absent) >= n);
    for (unsigned i = 0; i < n_full && is_blocked; i++) {
        is_cause[full[i]] = true;
    }
    return is_blocked;
}

/* With placement, a full node may block no shard, so check_node() still reports it. */
static void check_disks(struct evaluation *evaluation) {
    const struct cluster_info *cluster = evaluation->cluster;
    bool is_cause[INFO_NODES] = {false};
    struct numbers shards = {0};
    struct numbers full = {0};
    bool is_absent[INFO_NODES] = {false};
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        is_absent[i] = !is_running(cluster, node) || is_refused(cluster, node->id);
    }
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        if (is_unwritable(cluster, i, is_absent, is_cause)) {
            shards.list[shards.n++] = i;
        }
    }
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        if (is_cause[i]) {
            full.list[full.n++] = cluster->nodes[i].id;
        }
    }
    if (shards.n > 0) {
        evaluation->is_full = evaluation->replicas == 0;
        REPORT(evaluation, HEALTH_DEGRADED, REASON_SHARDS_READ_ONLY, .nodes = ids_of(&full),
               .shards = {shards.list, shards.n, shards.n == cluster->n_shards});
    }
}

/* --- a node ----------------------------------------------------------------------------------- */

static bool is_linked(const struct node_info *from, uint64_t to) {
    const struct link_info *link = node_info_link(from, to);
    return link != NULL && link->is_up;
}

/* Whether another problem already covers the first reason why the node is not ready. */
static bool is_already_reported(const struct evaluation *evaluation, const struct node_info *node) {
    return (evaluation->is_full && is_full(node)) ||
           node->unready_code == REASON_REPLICA_QUARANTINED ||
           (evaluation->is_leaderless && node->unready_code == REASON_NO_LEADER);
}

const char *cluster_node_state(const struct cluster_info *cluster, const struct node_info *node) {
    if (node->is_up) {
        return cluster_node_is_ready(cluster, node) ? "up" : "not ready";
    }
    return is_running(cluster, node) ? "unresponsive" : "down";
}

static void check_node(struct evaluation *evaluation, const struct node_info *node) {
    if (!node->is_up) {
        bool is_connected = is_running(evaluation->cluster, node);
        if (!evaluation->is_blamed[node - evaluation->cluster->nodes] || is_connected) {
            REPORT(evaluation, HEALTH_DEGRADED,
                   is_connected ? REASON_NODE_UNRESPONSIVE : REASON_NODE_DOWN, .node = node->id,
                   .nodes = {&node->id, 1, false}, .detail = node->reason,
                   .is_of_read_replica = evaluation->is_of_read_replica);
        }
        return;
    }
    if (!node->is_ready && !is_already_reported(evaluation, node)) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_NODE_NOT_READY, .node = node->id,
               .cause = node->unready_code, .detail = node->unready,
               .n_more = node->n_unready > 0 ? node->n_unready - 1 : 0,
               .is_of_read_replica = evaluation->is_of_read_replica);
    }
    if (node->order[0] != '\0') {
        /* With replica placement, drains and removals can take hours, but do not reduce
         * redundancy. */
        bool moves = evaluation->replicas > 0 && node->member_change_drains;
        REPORT(evaluation, moves ? HEALTH_GOOD : HEALTH_DEGRADED, REASON_MEMBERSHIP_CHANGE,
               .node = node->id, .detail = node->order);
    }
}

/* Such a node may be unable to vote while another one is stopped. The other faults that make a node
 * unfit to lead are reported as a full disk or a missing link. */
static void check_fitness(struct evaluation *evaluation, const struct node_info *node) {
    if (node->is_up && node->disk_stall_s > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_DISK_STALLED, .node = node->id,
               .seconds = node->disk_stall_s);
    } else if (node->is_up && node->apply_stall_s > 0 && !is_full(node)) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_APPLY_STALLED, .node = node->id,
               .seconds = node->apply_stall_s);
    } else if (node->is_up && node->unstable_s > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_NODE_UNSTABLE, .node = node->id,
               .seconds = node->unstable_s);
    }
}

static const struct memory_part *largest_part(const struct memory_parts *parts) {
    const struct memory_part *largest = NULL;
    for (unsigned i = 0; i < parts->n; i++) {
        if (largest == NULL || parts->list[i].bytes > largest->bytes) {
            largest = &parts->list[i];
        }
    }
    return largest;
}

/* Such a node still replicates, and a restart with more memory is one of the remedies. */
static void check_memory(struct evaluation *evaluation, const struct node_info *node) {
    if (!node->is_up || node->memory_pressure == 0 || evaluation->criteria->is_for_maintenance) {
        return;
    }
    const struct memory_part *kind = largest_part(&node->memory_kinds);
    const struct memory_part *holder = largest_part(&node->memory_holders);
    struct buffer detail = {0};
    buffer_printf(&detail, "it uses %" PRIu64 " of %" PRIu64 " MiB", node->memory_bytes / MIB,
                  node->memory_max_bytes / MIB);
    if (kind != NULL) {
        buffer_printf(&detail, ", with %" PRIu64 " MiB for %s", kind->bytes / MIB, kind->name);
    }
    if (holder != NULL) {
        buffer_printf(&detail, "; the largest holder, with %" PRIu64 " MiB, is '%s'",
                      holder->bytes / MIB, holder->name);
    }
    buffer_put_u8(&detail, '\0');
    REPORT(evaluation, HEALTH_DEGRADED, REASON_MEMORY_SHORT, .node = node->id,
           .detail = (const char *)detail.data);
    buffer_free(&detail);
}

static void check_drain(struct evaluation *evaluation, uint64_t id) {
    struct numbers shards = {0};
    if (!cluster_is_draining(evaluation->cluster, id)) {
        return;
    }
    for (unsigned i = 0; i < evaluation->cluster->n_shards; i++) {
        const struct member_info *member = cluster_known_member(evaluation->cluster, i, id);
        if (member != NULL && member->votes) {
            shards.list[shards.n++] = i;
        }
    }
    if (shards.n > 0) {
        REPORT(evaluation, HEALTH_GOOD, REASON_NODE_DRAINING, .node = id,
               .shards = ids_of(&shards));
    }
}

/* --- two nodes -------------------------------------------------------------------------------- */

/* Returns why `node` refuses `other`, according to either report, or NULL. */
static const char *refusal(const struct node_info *node, const struct node_info *other) {
    const struct link_info *own = node->is_up ? node_info_link(node, other->id) : NULL;
    const struct link_info *theirs = other->is_up ? node_info_link(other, node->id) : NULL;
    if (own != NULL && own->refuses[0] != '\0') {
        return own->refuses;
    }
    return theirs != NULL && theirs->refused_by[0] != '\0' ? theirs->refused_by : NULL;
}

static bool check_refusal(struct evaluation *evaluation, const struct node_info *node,
                          const struct node_info *other) {
    const char *reason = refusal(node, other);
    if (reason == NULL) {
        return false;
    }
    bool is_same = evaluation->refusal != NULL && strcmp(evaluation->refusal, reason) == 0;
    REPORT(evaluation, HEALTH_DEGRADED, REASON_PEER_REFUSED, .node = node->id, .peer = other->id,
           .cause = reason_of(reason), .detail = is_same ? "same reason" : reason);
    evaluation->refusal = reason;
    return true;
}

static void check_pair(struct evaluation *evaluation, const struct node_info *a,
                       const struct node_info *b) {
    bool refused = check_refusal(evaluation, a, b);
    refused = check_refusal(evaluation, b, a) || refused;
    if (refused || !a->is_up || !b->is_up) {
        return;
    }
    bool there = is_linked(a, b->id);
    bool back = is_linked(b, a->id);
    if (!there && !back) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_PEERS_DISCONNECTED, .node = a->id,
               .peer = b->id);
    } else if (!there || !back) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_PEER_UNREACHABLE, .node = there ? b->id : a->id,
               .peer = there ? a->id : b->id);
    }
}

/* --- shards ----------------------------------------------------------------------------------- */

static bool has_members_of_root(const struct cluster_info *cluster, unsigned shard) {
    const struct node_info *root = cluster_leader(cluster, 0);
    const struct node_info *leader = cluster_leader(cluster, shard);
    if (root == NULL || node_info_shard(root, 0)->n_members == 0 ||
        node_info_shard(leader, shard)->n_members == 0) {
        return true; /* The reports show no difference. */
    }
    bool same = node_info_shard(root, 0)->n_members == node_info_shard(leader, shard)->n_members;
    for (unsigned i = 0; i < node_info_shard(root, 0)->n_members && same; i++) {
        same = cluster_member(cluster, shard, node_info_shard(root, 0)->members[i].id) != NULL;
    }
    return same;
}

/* The list of nodes comes from one node's configuration, which may omit a member. */
static void check_unlisted(struct evaluation *evaluation) {
    const struct node_info *root = cluster_leader(evaluation->cluster, 0);
    for (unsigned i = 0; root != NULL && i < node_info_shard(root, 0)->n_members; i++) {
        uint64_t id = node_info_shard(root, 0)->members[i].id;
        if (cluster_find_node(evaluation->cluster, id) == NULL) {
            REPORT(evaluation, HEALTH_DEGRADED, REASON_NODE_NOT_CONFIGURED, .node = id);
        }
    }
}

static void check_equal_shards(struct evaluation *evaluation) {
    const struct cluster_info *cluster = evaluation->cluster;
    struct numbers changing = {0};
    struct numbers odd = {0};
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        /* NULL is reported elsewhere. */
        const struct node_info *leader = cluster_leader(cluster, i);
        if (leader != NULL && node_info_shard(leader, i)->is_changing) {
            changing.list[changing.n++] = i;
        }
        if (leader != NULL && !has_members_of_root(cluster, i)) {
            odd.list[odd.n++] = i;
        }
    }
    if (changing.n > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_MEMBERS_CHANGING, .shards = ids_of(&changing));
    }
    if (odd.n > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_MEMBERS_DIFFER, .shards = ids_of(&odd));
    }
}

/* Returns `replicas`, limited to the number of nodes that can vote. */
static unsigned voters_wanted(const struct evaluation *evaluation) {
    const struct node_info *root = cluster_leader(evaluation->cluster, 0);
    unsigned n = 0;
    for (unsigned i = 0; root != NULL && i < node_info_shard(root, 0)->n_members; i++) {
        const struct member_info *member = &node_info_shard(root, 0)->members[i];
        n += member->votes || member->is_learner || member->is_copy;
    }
    return n > 0 && n < evaluation->replicas ? n : evaluation->replicas;
}

/* A move is not a fault, because the new replica is promoted before the old one leaves. Returns the
 * number of voters. A moving shard that is not reported individually is added to `moving`. */
static unsigned check_move(struct evaluation *evaluation, unsigned number,
                           const struct shard_info *shard, struct numbers *moving) {
    struct numbers to;
    to.n = 0;
    unsigned n_voters = 0;
    for (unsigned i = 0; i < shard->n_members; i++) {
        n_voters += shard->members[i].votes;
        if (shard->members[i].is_learner) {
            to.list[to.n++] = shard->members[i].id;
        }
    }
    if (to.n > 0 && evaluation->cluster->n_shards <= LIMIT_FEW_SHARDS) {
        REPORT(evaluation, HEALTH_GOOD, REASON_SHARD_MOVING, .shard = number, .nodes = ids_of(&to));
    } else if (to.n > 0 || shard->is_changing || n_voters > evaluation->replicas) {
        moving->list[moving->n++] = number;
    }
    return n_voters;
}

static void check_placed_shards(struct evaluation *evaluation) {
    unsigned wanted = voters_wanted(evaluation);
    struct numbers lacking = {0};
    struct numbers moving = {0};
    for (unsigned i = 0; i < evaluation->cluster->n_shards; i++) {
        const struct node_info *leader = cluster_leader(evaluation->cluster, i);
        if (leader != NULL && node_info_shard(leader, i)->n_members > 0 &&
            check_move(evaluation, i, node_info_shard(leader, i), &moving) < wanted) {
            lacking.list[lacking.n++] = i;
        }
    }
    if (moving.n > 0) {
        REPORT(evaluation, HEALTH_GOOD, REASON_SHARDS_MOVING, .shards = ids_of(&moving));
    }
    if (lacking.n > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_UNDER_REPLICATED, .shards = ids_of(&lacking),
               .limit = wanted);
    }
}

static void check_shards(struct evaluation *evaluation) {
    if (evaluation->replicas > 0) {
        check_placed_shards(evaluation);
    } else {
        check_equal_shards(evaluation);
    }
}

/* Checks all replicas on one node. */
static void check_replicas(struct evaluation *evaluation, const struct node_info *node) {
    const struct cluster_info *cluster = evaluation->cluster;
    unsigned n_voteless = 0;
    unsigned n_behind = 0;
    uint64_t worst = 0;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        const struct member_info *member = cluster_member(cluster, i, node->id);
        bool is_voteless =
            member != NULL && !member->votes && !member->is_copy && !evaluation->is_of_read_replica;
        if (is_voteless && evaluation->replicas > 0) {
            continue; /* see check_move() */
        }
        uint64_t lag = member != NULL ? member->behind : 0;
        n_voteless += is_voteless;
        (void)cluster_lag(cluster, node, i, &lag);
        n_behind += lag > evaluation->criteria->lag_max;
        worst = lag > worst ? lag : worst;
    }
    if (n_voteless > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_NODE_LEARNER, .node = node->id,
               .count = n_voteless, .total = cluster->n_shards);
    }
    /* A node that is down is not catching up, and is already reported. */
    if (n_behind > 0 && (node->is_up || cluster_has_link_to(cluster, node->id))) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_NODE_LAGGING, .node = node->id,
               .count = n_behind, .total = cluster->n_shards, .entries = worst,
               .is_of_read_replica = evaluation->is_of_read_replica);
    }
}

/* --- zones ------------------------------------------------------------------------------------ */

/* The extra voter of a move is removed at once, so such a shard is not reported. */
static bool depends_on_zone(const struct evaluation *evaluation, unsigned number, const char *zone,
                            const struct node_info *leader) {
    const struct shard_info *shard = node_info_shard(leader, number);
    unsigned voters = 0;
    unsigned inside = 0;
    for (unsigned i = 0; i < shard->n_members; i++) {
        if (shard->members[i].votes) {
            const struct node_info *node =
                cluster_find_node(evaluation->cluster, shard->members[i].id);
            voters++;
            inside += node != NULL && strcmp(node->zone, zone) == 0;
        }
    }
    return inside > 1 && 2 * inside >= voters &&
           (evaluation->replicas == 0 || voters <= evaluation->replicas);
}

/* Lists the zones that contain several nodes. A cluster in a single zone is not meant to survive
 * the loss of that zone, so its list is empty. */
static unsigned list_shared_zones(const struct cluster_info *cluster, const char **zones) {
    bool has_several = false;
    unsigned n = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const char *zone = cluster->nodes[i].zone;
        unsigned earlier = 0;
        for (unsigned k = 0; k < i && zone[0] != '\0'; k++) {
            bool is_same = strcmp(cluster->nodes[k].zone, zone) == 0;
            earlier += is_same;
            has_several = has_several || (!is_same && cluster->nodes[k].zone[0] != '\0');
        }
        if (earlier == 1) {
            zones[n++] = zone;
        }
    }
    return has_several ? n : 0;
}

static void check_zones(struct evaluation *evaluation) {
    const char *zones[INFO_NODES];
    for (unsigned k = 0, n = list_shared_zones(evaluation->cluster, zones); k < n; k++) {
        struct numbers shards = {0};
        for (unsigned i = 0; i < evaluation->cluster->n_shards; i++) {
            const struct node_info *leader = cluster_leader(evaluation->cluster, i);
            if (leader != NULL && depends_on_zone(evaluation, i, zones[k], leader)) {
                shards.list[shards.n++] = i;
            }
        }
        if (shards.n > 0) {
            REPORT(evaluation, HEALTH_GOOD, REASON_ZONE_MAJORITY, .shards = ids_of(&shards),
                   .name = zones[k]);
        }
    }
}

/* --- corruption ------------------------------------------------------------------------------- */

enum { SUSPECT_CORRUPTIONS = 3, REPLICA_HALTED = 2 };

/* Returns the replica with the furthest bad entry, unless a running replica has applied it. */
static const struct shard_info *find_blocking_entry(const struct cluster_info *cluster,
                                                    unsigned shard) {
    const struct shard_info *furthest = NULL;
    uint64_t applied = 0;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct shard_info *replica = node_info_shard(&cluster->nodes[i], shard);
        if (!cluster->nodes[i].is_up) {
            continue;
        }
        if (replica->bad_entry == 0) {
            bool is_ahead = replica->corrupt < REPLICA_HALTED && replica->applied > applied;
            applied = is_ahead ? replica->applied : applied;
        } else if (furthest == NULL || replica->bad_entry > furthest->bad_entry ||
                   (replica->bad_entry == furthest->bad_entry &&
                    replica->bad_operation > furthest->bad_operation)) {
            furthest = replica;
        }
    }
    return furthest != NULL && applied < furthest->bad_entry ? furthest : NULL;
}

/* This also blocks maintenance, because the node could die while another one is stopped. */
static void check_crash_loop(struct evaluation *evaluation, const struct node_info *node) {
    if (node->is_up && node->crash_loop_s > 0) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_CRASH_LOOP, .node = node->id,
               .seconds = node->crash_loop_s);
    }
}

static void check_halted_replicas(struct evaluation *evaluation, const struct node_info *node) {
    for (unsigned i = 0; i < evaluation->cluster->n_shards && node->is_up; i++) {
        const struct shard_info *replica = node_info_shard(node, i);
        if (replica->suspect != 0) {
            REPORT(evaluation, HEALTH_DEGRADED, REASON_ENTRY_SUSPECT, .node = node->id, .shard = i,
                   .entry = replica->suspect);
        }
        if (replica->bad_entry != 0 && find_blocking_entry(evaluation->cluster, i) == NULL) {
            REPORT(evaluation, HEALTH_DEGRADED, REASON_REPLICA_HALTED, .node = node->id, .shard = i,
                   .entry = replica->bad_entry, .operation = replica->bad_operation,
                   .name = replica->bad_project);
        }
    }
}

static void check_halted_shards(struct evaluation *evaluation) {
    for (uint64_t i = 0; i < evaluation->cluster->n_shards; i++) {
        const struct shard_info *replica = find_blocking_entry(evaluation->cluster, (unsigned)i);
        if (replica != NULL) {
            REPORT(evaluation, HEALTH_DOWN, REASON_SHARD_HALTED, .shards = {&i, 1, false},
                   .entry = replica->bad_entry, .operation = replica->bad_operation,
                   .name = replica->bad_project);
        }
    }
}

static void check_corrupt_replicas(struct evaluation *evaluation, const struct node_info *node) {
    struct numbers shards = {0};
    /* A node of release 4 stays ready if only the upgrade of a peer can repair its replicas. */
    bool may_proceed = evaluation->criteria->is_for_maintenance && node->is_ready;
    for (unsigned i = 0; i < evaluation->cluster->n_shards && node->is_up; i++) {
        if (node_info_shard(node, i)->corrupt != 0 && node_info_shard(node, i)->bad_entry == 0) {
            may_proceed = may_proceed && node_info_shard(node, i)->corrupt < REPLICA_HALTED;
            shards.list[shards.n++] = i;
        }
    }
    if (shards.n > 0) {
        REPORT(evaluation, may_proceed ? HEALTH_GOOD : HEALTH_DEGRADED, REASON_REPLICA_CORRUPT,
               .node = node->id, .shards = ids_of(&shards));
    }
    /* This is only a warning, so that it does not block the replacement of the node. */
    if (node->is_up && node->recent_corruptions >= SUSPECT_CORRUPTIONS &&
        !evaluation->criteria->is_for_maintenance) {
        REPORT(evaluation, HEALTH_GOOD, REASON_DISK_SUSPECT, .node = node->id,
               .count = node->recent_corruptions);
    }
}

static void check_corrupt_shards(struct evaluation *evaluation) {
    const struct cluster_info *cluster = evaluation->cluster;
    struct numbers shards = {0};
    enum health health = HEALTH_DEGRADED;
    for (unsigned i = 0; i < cluster->n_shards; i++) {
        uint64_t best = UINT64_MAX;
        for (unsigned k = 0; k < cluster->n_nodes && best != 0; k++) {
            const struct shard_info *replica = node_info_shard(&cluster->nodes[k], i);
            if (cluster->nodes[k].is_up && (replica->corrupt != 0 || replica->applied > 0)) {
                best = replica->corrupt < best ? replica->corrupt : best;
            }
        }
        if (best != 0 && best != UINT64_MAX && find_blocking_entry(cluster, i) == NULL) {
            shards.list[shards.n++] = i;
            health = best >= REPLICA_HALTED ? HEALTH_DOWN : health;
        }
    }
    if (shards.n > 0) {
        REPORT(evaluation, health, REASON_SHARDS_CORRUPT, .shards = ids_of(&shards));
    }
}

/* --- backups ---------------------------------------------------------------------------------- */

enum {
    BACKUP_MISSING_S = 6 * 3600, /* enough time for the first backup */
    BACKUP_LATE_S = 36 * 3600,   /* Backups run daily. */
    ARCHIVE_LATE_S = 5 * 60,     /* The normal lag is a few seconds. */
};

/* Whether a node before position `before` has reported the same failure. */
static bool is_duplicate(const struct cluster_info *cluster, unsigned before,
                         const struct backup_failure_info *failure) {
    for (unsigned i = 0; i < before; i++) {
        const struct node_info *node = &cluster->nodes[i];
        for (unsigned k = 0; k < node->n_backup_failures && node->is_up; k++) {
            if (strcmp(node->backup_failures[k].host, failure->host) == 0 &&
                strcmp(node->backup_failures[k].task, failure->task) == 0) {
                return true;
            }
        }
    }
    return false;
}

static void check_backup_failures(struct evaluation *evaluation) {
    const struct cluster_info *cluster = evaluation->cluster;
    const char *reason = NULL;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        for (unsigned k = 0; k < node->n_backup_failures && node->is_up; k++) {
            const struct backup_failure_info *failure = &node->backup_failures[k];
            if (is_duplicate(cluster, i, failure)) {
                continue;
            }
            if (strcmp(failure->host, BACKUP_TARGET_HOST) == 0) {
                REPORT(evaluation, HEALTH_DEGRADED, REASON_BACKUP_CORRUPT,
                       .detail = failure->reason);
                continue;
            }
            bool is_same = reason != NULL && strcmp(reason, failure->reason) == 0;
            enum reason_code cause = reason_of(failure->reason);
            bool has_cause = cause == REASON_BACKUP_PARTIAL || cause == REASON_BACKUP_CHECK_FAILED;
            bool is_first = reason == NULL && cluster_backups(cluster).is_missing;
            enum reason_code code = is_first ? REASON_FIRST_BACKUP_FAILING : REASON_BACKUP_FAILING;
            REPORT(evaluation, HEALTH_DEGRADED,
                   strcmp(failure->task, "archive") == 0 ? REASON_ARCHIVE_FAILING : code,
                   .cause = has_cause ? cause : REASON_NONE, .name = failure->host,
                   .detail = is_same ? "same reason" : failure->reason);
            reason = failure->reason;
        }
    }
}

static void check_backups(struct evaluation *evaluation) {
    struct backup_summary backups = cluster_backups(evaluation->cluster);
    uint64_t behind_s = cluster_archive_age(evaluation->cluster);
    check_backup_failures(evaluation);
    if (backups.is_missing && backups.age_s > BACKUP_MISSING_S) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_BACKUP_MISSING, .seconds = backups.age_s);
    } else if (!backups.is_missing && backups.age_s > BACKUP_LATE_S) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_BACKUP_OVERDUE, .seconds = backups.age_s);
    }
    if (behind_s > ARCHIVE_LATE_S) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_ARCHIVE_LAGGING, .seconds = behind_s);
    }
}

/* --- splits ----------------------------------------------------------------------------------- */

enum { SPLIT_SLOW_S = 3 /* Most splits take under a second. */, SPLIT_LATE_S = 5 * 60 };

static void check_split(struct evaluation *evaluation) {
    const struct node_info *node = cluster_split_reporter(evaluation->cluster);
    if (node != NULL && node->split_age_s >= SPLIT_LATE_S) {
        REPORT(evaluation, HEALTH_DEGRADED, REASON_SPLIT_STUCK, .shard = node->split_parent,
               .seconds = node->split_age_s);
    } else if (node != NULL && node->split_age_s >= SPLIT_SLOW_S) {
        REPORT(evaluation, HEALTH_GOOD, REASON_SPLITTING, .shard = node->split_parent,
               .child = node->split_child);
    }
}

/* Nodes report at different times, so a new shard may seem to lack a leader or followers. That is
 * not a fault, but it is a reason not to stop a node now. */
static struct cluster_info with_checked_shards(const struct cluster_info *cluster,
                                               const struct health_criteria *criteria) {
    struct cluster_info checked = *cluster;
    checked.n_shards = criteria->is_for_maintenance ? cluster->n_shards + cluster->n_new_leaderless
                                                    : cluster->n_shards - cluster->n_new;
    checked.n_new = 0;
    checked.n_new_leaderless = 0;
    return checked;
}

/* --- certificates ----------------------------------------------------------------------------- */

static void check_ca(struct evaluation *evaluation, const struct node_info *node) {
    uint64_t now_s = evaluation->cluster->now_s;
    if (node->ca_expiry_s > now_s && node->ca_expiry_s <= now_s + CA_WARNING_S) {
        REPORT(evaluation, HEALTH_GOOD, REASON_CA_EXPIRING, .node = node->id,
               .seconds = node->ca_expiry_s - now_s);
    } else if (node->ca_expiry_s > 0 && node->ca_expiry_s <= now_s) {
        REPORT(evaluation, HEALTH_GOOD, REASON_CA_EXPIRED, .node = node->id);
    }
}

/* If the date is that of a CA, the cause selects its advice, because a new certificate would not
 * help. */
static void check_expiring(struct evaluation *evaluation, const struct node_info *node,
                           const char *use, uint64_t until_s) {
    uint64_t now_s = evaluation->cluster->now_s;
    if (until_s > now_s && until_s <= now_s + CERTIFICATE_WARNING_S) {
        REPORT(evaluation, HEALTH_GOOD, REASON_CERTIFICATE_EXPIRING, .node = node->id, .name = use,
               .seconds = until_s - now_s,
               .cause = until_s == node->ca_expiry_s ? REASON_CA_EXPIRING : REASON_NONE);
    }
}

static void check_expiring_certificates(struct evaluation *evaluation) {
    for (unsigned i = 0; i < evaluation->cluster->n_nodes; i++) {
        const struct node_info *node = &evaluation->cluster->nodes[i];
        check_ca(evaluation, node);
        check_expiring(evaluation, node, "clients", node->clients_certificate_s);
        check_expiring(evaluation, node, "nodes", node->peers_certificate_s);
    }
}

/* An expiry blocks maintenance if the node could not start again. Otherwise it is a warning, as for
 * the previous copy of a renewed CA. Earlier releases do not report which is the case. */
static void check_expired(struct evaluation *evaluation, const struct node_info *node,
                          const char *use, uint64_t until_s) {
    bool is_of_ca = until_s == node->ca_expiry_s;
    uint64_t now_s = evaluation->cluster->now_s;
    bool can_start = node->tls_usable_until_s != 0 ? node->tls_usable_until_s > now_s : is_of_ca;
    if (until_s > 0 && until_s <= now_s) {
        REPORT(evaluation, can_start ? HEALTH_GOOD : HEALTH_DEGRADED, REASON_CERTIFICATE_EXPIRED,
               .node = node->id, .name = use, .cause = is_of_ca ? REASON_CA_EXPIRED : REASON_NONE);
    }
}

/* --- clocks ----------------------------------------------------------------------------------- */

enum {
    CLOCK_ERROR_LARGE_S = 5,
    WALL_CLOCKS_DIFFER_S = 60 /* as in the alert InvokeKvWallClocksDiffer */
};

static bool has_wall_clock(const struct node_info *node) {
    return node->is_up && node->knows_wall_clock;
}

static uint64_t distance(int64_t a, int64_t b) {
    return a > b ? (uint64_t)a - (uint64_t)b : (uint64_t)b - (uint64_t)a;
}

/* Of two medians, the one that is closer to cluster time is more likely to be right. */
const struct node_info *cluster_median_clock(const struct cluster_info *cluster) {
    const struct node_info *median = NULL;
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        unsigned n = 0, n_behind = 0, n_ahead = 0;
        for (unsigned k = 0; k < cluster->n_nodes; k++) {
            const struct node_info *other = &cluster->nodes[k];
            if (has_wall_clock(other)) {
                n++;
                n_behind += other->wall_clock_ahead_s < node->wall_clock_ahead_s;
                n_ahead += other->wall_clock_ahead_s > node->wall_clock_ahead_s;
            }
        }
        if (has_wall_clock(node) && 2 * n_behind <= n && 2 * n_ahead <= n &&
            (median == NULL ||
             distance(node->wall_clock_ahead_s, 0) < distance(median->wall_clock_ahead_s, 0))) {
            median = node;
        }
    }
    return median;
}

/* Cluster time follows the median clock, so one wrong clock causes no offset. It still affects that
 * host's certificate checks, backup schedule and logs. */
static void check_wall_clocks(struct evaluation *evaluation) {
    const struct node_info *median = cluster_median_clock(evaluation->cluster);
    for (unsigned i = 0; i < evaluation->cluster->n_nodes && median != NULL; i++) {
        const struct node_info *node = &evaluation->cluster->nodes[i];
        uint64_t apart_s = distance(node->wall_clock_ahead_s, median->wall_clock_ahead_s);
        bool is_ahead = node->wall_clock_ahead_s > median->wall_clock_ahead_s;
        if (has_wall_clock(node) && apart_s > WALL_CLOCKS_DIFFER_S) {
            REPORT(evaluation, HEALTH_GOOD, REASON_CLOCK_DIFFERS, .node = node->id,
                   .seconds = apart_s, .name = is_ahead ? "ahead of" : "behind");
        }
    }
}

/* This is only a warning, because slewing can take days and must not block maintenance. */
static void check_clocks(struct evaluation *evaluation) {
    uint64_t error_s = 0;
    for (unsigned i = 0; i < evaluation->cluster->n_nodes; i++) {
        const struct node_info *node = &evaluation->cluster->nodes[i];
        error_s = node->is_up && node->clock_error_s > error_s ? node->clock_error_s : error_s;
    }
    if (error_s >= CLOCK_ERROR_LARGE_S) {
        REPORT(evaluation, HEALTH_GOOD, REASON_CLOCK_OFFSET, .seconds = error_s);
    }
}

static enum health evaluate(const struct cluster_info *cluster,
                            const struct health_criteria *criteria, health_problem_cb on_problem,
                            void *data) {
    struct evaluation evaluation = {.cluster = cluster,
                                    .criteria = criteria,
                                    .on_problem = on_problem,
                                    .data = data,
                                    .replicas = cluster_replicas(cluster)};
    bool counts[INFO_NODES] = {false};
    bool votes[INFO_NODES] = {false};
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        counts[i] = is_member(cluster, cluster->nodes[i].id);
        votes[i] = counts[i] && !cluster_is_read_replica(cluster, cluster->nodes[i].id);
    }
    check_halted_shards(&evaluation);
    check_leaders(&evaluation, votes);
    check_corrupt_shards(&evaluation);
    check_leader_changes(&evaluation);
    check_disks(&evaluation);
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        const struct node_info *node = &cluster->nodes[i];
        evaluation.is_of_read_replica = counts[i] && !votes[i];
        if (counts[i]) {
            check_node(&evaluation, node);
            check_fitness(&evaluation, node);
            check_memory(&evaluation, node);
            check_drain(&evaluation, node->id);
            check_replicas(&evaluation, node);
            check_corrupt_replicas(&evaluation, node);
            check_halted_replicas(&evaluation, node);
            check_crash_loop(&evaluation, node);
            check_expired(&evaluation, node, "clients", node->clients_certificate_s);
            check_expired(&evaluation, node, "nodes", node->peers_certificate_s);
        } else if (!criteria->is_for_maintenance) {
            REPORT(&evaluation, HEALTH_DEGRADED, REASON_NODE_NOT_MEMBER, .node = node->id);
        }
    }
    for (unsigned i = 0; i < cluster->n_nodes; i++) {
        for (unsigned k = i + 1; k < cluster->n_nodes; k++) {
            evaluation.is_of_read_replica = !votes[i] || !votes[k];
            if (counts[i] && counts[k] && (votes[i] || votes[k])) {
                check_pair(&evaluation, &cluster->nodes[i], &cluster->nodes[k]);
            }
        }
    }
    evaluation.is_of_read_replica = false;
    check_unlisted(&evaluation);
    check_shards(&evaluation);
    if (!criteria->is_for_maintenance) {
        check_zones(&evaluation);
        check_split(&evaluation);
        check_backups(&evaluation);
        check_expiring_certificates(&evaluation);
        check_wall_clocks(&evaluation);
        check_clocks(&evaluation);
    }
    return evaluation.health;
}

enum health cluster_health(const struct cluster_info *cluster,
                           const struct health_criteria *criteria, health_problem_cb on_problem,
                           void *data) {
    const struct cluster_info checked = with_checked_shards(cluster, criteria);
    return evaluate(&checked, criteria, on_problem, data);
}
