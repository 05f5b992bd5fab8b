#include "node/cluster/membership/controller.h"

#include <string.h>

#include "base/mem.h"
#include "node/cluster/placement/moves.h"
#include "protocol/health/node_info.h"
#include "protocol/health/reason.h"
#include "raft/core/quorum.h"

static bool records_directories(const struct cluster_view *view, unsigned shard) {
    return view->shards[shard].state->level >= MACHINE_LEVEL_2;
}

/* Releases before feature level 3 cannot read a larger configuration. */
static unsigned max_members(const struct cluster_view *view) {
    return view->shards[0].state->level >= MACHINE_LEVEL_3 ? LIMIT_NODES : LIMIT_VOTERS;
}

/* Whether the shard's member is an earlier node that had the same id as the root's member. */
static bool is_predecessor(const struct cluster_view *view, unsigned shard, uint64_t id) {
    const struct view_member *own = view_member(view, shard, id);
    const struct view_member *root = view_member(view, 0, id);
    bool are_recorded = own->directory != 0 && root->directory != 0;
    return own->id != 0 &&
           (are_recorded ? own->directory != root->directory : own->membership != root->membership);
}

/* A node that has become a member again since the request is not affected by it. */
static bool is_removal_requested(const struct cluster_view *view,
                                 const struct view_member *member) {
    return change_is_removing(&view->change) && member->id == view->change.node &&
           member->membership <= view->change.membership;
}

/* --- marks ------------------------------------------------------------------------------------ */

/* Returns 0 if the member's data directory is not known for certain. */
static uint64_t directory_to_record(const struct cluster_view *view, unsigned shard,
                                    const struct view_member *member) {
    const struct view_node *node = view_node(view, member->id);
    if (member->id == view->self) {
        return node->handshake.incarnation;
    }
    if (shard != 0) {
        return is_predecessor(view, shard, member->id)
                   ? 0
                   : view_member(view, 0, member->id)->directory;
    }
    bool is_lost = view->change.kind == CLUSTER_REPLACE && view->change.node == member->id &&
                   node->handshake.incarnation == view->change.incarnation;
    /* The connection to a node that lost its disk may still look open, so a reply is required. */
    bool has_replied = node->is_connected && member->match > 0;
    return has_replied && !is_lost && !node->is_unrecognized ? node->handshake.incarnation : 0;
}

static void mark_placement(const struct placement *map, uint64_t id, struct marks *marks) {
    const struct placement_node *node = placement_find(map, id);
    marks->is_placed = node != NULL;
    if (node != NULL) {
        marks->replicas = map->replicas;
        marks->shards = node->shards;
        memcpy(marks->zone, node->zone, sizeof marks->zone);
    }
}

bool membership_wanted_marks(const struct cluster_view *view, unsigned shard,
                             const struct placement *map, const struct view_member *member,
                             char address[MARKS_ADDRESS_SIZE]) {
    struct marks marks = marks_read(member->address);
    if (marks.directory == 0) {
        marks.directory = directory_to_record(view, shard, member);
    }
    marks.is_reader = !member->is_voter && member->reads_only;
    if (shard == 0 && view->change.node == member->id) {
        bool is_added = change_is_adding(&view->change);
        marks.is_leaving = !is_added && (marks.is_leaving || is_removal_requested(view, member));
        marks.is_drained = !is_added && (marks.is_drained || view->change.kind == CLUSTER_DRAIN);
    }
    if (map != NULL) {
        mark_placement(map, member->id, &marks);
    }
    marks_write(&marks, address);
    return strcmp(address, member->address) != 0;
}

/* --- the wanted members ----------------------------------------------------------------------- */

static bool has_left(const struct cluster_view *view, unsigned shard, uint64_t id) {
    if (view->map->is_enabled) {
        const struct announcement *latest = view_announcement(view, shard);
        return latest != NULL && !latest->is_changing && !announcement_has(latest, id, false) &&
               !placement_assigns(view->map, shard, id);
    }
    /* A node never learns of its own removal, so the root's next leader checks that. */
    return id == view->self ? !view->shards[shard].is_leader
                            : !view_has_member(view, shard, id) && !view->shards[shard].is_changing;
}

static bool may_leave_root(const struct cluster_view *view, uint64_t id) {
    for (unsigned i = 1; i < view->n_shards; i++) {
        if (!has_left(view, i, id)) {
            return false;
        }
    }
    /* A leader that leaves only transfers its leadership. Its successor checks the archive. */
    return !(view->map->is_enabled && placement_assigns(view->map, 0, id)) &&
           (id == view->self || !view_node(view, id)->has_unarchived);
}

/* From feature level 2 on, a removal is a mark in the root's configuration, which survives restarts
 * and failovers. At level 1, each leader follows the request itself. The root's level decides: a
 * shard that lags must not add back a node that the root is about to remove. */
static bool is_unwanted(const struct cluster_view *view, unsigned shard, uint64_t id) {
    const struct view_member *in_root = view_member(view, 0, id);
    if (!records_directories(view, 0) && !view->map->is_enabled) {
        const struct view_member *own = view_member(view, shard, id);
        return is_removal_requested(view, own->id != 0 ? own : in_root);
    }
    if (shard == 0) {
        return in_root->is_leaving && may_leave_root(view, id);
    }
    bool is_placed = view->map->is_enabled && !view_node(view, id)->is_reader;
    bool is_excluded = is_placed ? !placement_assigns(view->map, shard, id) : in_root->is_leaving;
    return view_root_is_fresh(view) && (is_excluded || is_predecessor(view, shard, id));
}

static unsigned list_wanted_members(const struct cluster_view *view, unsigned shard,
                                    uint64_t ids[LIMIT_NODES]) {
    const struct change_request *change = &view->change;
    unsigned source = view_root_is_fresh(view) ? 0 : shard;
    unsigned n = 0;
    bool is_listed = false;
    VIEW_EACH_MEMBER(member, view, source) {
        ids[n++] = member->id;
    }
    for (unsigned i = n; i-- > 0;) {
        if (is_unwanted(view, shard, ids[i])) {
            ids[i] = ids[--n];
        } else {
            is_listed |= ids[i] == change->node;
        }
    }
    /* A new node must be connected to be added, but a replacement may start later. */
    bool may_add = change->kind == CLUSTER_REPLACE ||
                   (change->node != view->self && view_node(view, change->node)->is_connected);
    if (shard == 0 && change_is_adding(change) && !is_listed && may_add && n < max_members(view)) {
        ids[n++] = change->node;
    }
    return n;
}

static bool is_caught_up(const struct cluster_view *view, unsigned shard,
                         const struct view_member *member) {
    bool needs_directory = records_directories(view, shard) && records_directories(view, 0);
    return member->is_caught_up && !member->is_joining &&
           (member->directory != 0 || !needs_directory);
}

static struct member make_goal_member(const struct cluster_view *view, unsigned shard,
                                      const struct view_member *member) {
    uint64_t id = member->id;
    bool is_placed = view->map->is_enabled;
    bool is_usable = view_has_member(view, 0, id) && !view_is_leaving_unusable(view, id) &&
                     !is_predecessor(view, shard, id);
    /* A standby gets no vote that the map would take away again. It may be left over from an
     * abandoned move of this shard or of its parent. */
    bool may_be_spare = is_placed && (shard == 0 || !member->is_voter);
    return (struct member){.id = id,
                           .voter = member->is_voter,
                           .is_current = view_is_reachable(view, shard, id) &&
                                         is_caught_up(view, shard, member),
                           .reads_only = member->reads_only,
                           .may_lead = member->may_lead,
                           .is_spare = may_be_spare && !placement_assigns(view->map, shard, id),
                           .can_wait = is_placed && is_usable,
                           .is_leaving = view_member(view, 0, id)->is_leaving};
}

/* During a split, too few members may have the child's data for any of them to be replaced. */
static bool is_splitting(const struct cluster_view *view, unsigned shard) {
    const struct split *split = slot_map_unsettled_split(view->slots);
    if (split == NULL || split->index == 0) {
        return view->shards[shard].has_proposed_split;
    }
    return shard == split->parent || shard == slot_map_newest(view->slots);
}

/* A node that has left the root no longer hears from it, and could lead another shard forever. */
static bool is_former_member(const struct cluster_view *view, uint64_t id) {
    return id != 0 && view_root_is_fresh(view) && !view->is_joining &&
           view_member(view, 0, view->self)->is_voter && !view_has_member(view, 0, id);
}

/* Without a fresh map the old voter of a move cannot be removed, so the new one is not promoted. */
static bool promotion_waits(const struct cluster_view *view, unsigned shard) {
    unsigned voters = 0;
    VIEW_EACH_MEMBER(member, view, shard) {
        voters += member->is_voter;
    }
    return view->map->is_enabled && !view_root_is_fresh(view) &&
           voters >= placement_wanted_replicas(view->map);
}

struct membership_action membership_decide(const struct cluster_view *view, unsigned shard) {
    const struct view_shard *group = &view->shards[shard];
    if (!group->is_leader && is_former_member(view, group->leader)) {
        return (struct membership_action){.step = MEMBERSHIP_DISMISS, .node = group->leader};
    }
    if (!group->is_leader || !group->is_ready || group->is_changing || group->is_transferring ||
        is_splitting(view, shard) || !placement_covers(view->map, view->config->shards, shard)) {
        return (struct membership_action){.step = MEMBERSHIP_NONE};
    }
    /* A mistaken dismissal only moves a leadership. */
    if (shard != 0 && view->now_ms < view->change.dismissed_until_ms && !view_root_is_fresh(view)) {
        return (struct membership_action){.step = MEMBERSHIP_TRANSFER_LEADER, .node = view->self};
    }
    struct membership_goal goal = {.replicas = placement_wanted_replicas(view->map),
                                   .self = view->self};
    goal.n_wanted = list_wanted_members(view, shard, goal.wanted);
    VIEW_EACH_MEMBER(member, view, shard) {
        goal.members[goal.n_members++] = make_goal_member(view, shard, member);
    }
    struct membership_action action = {.updates_marks = records_directories(view, shard)};
    action.step = membership_next(&goal, &action.node);
    if (action.step == MEMBERSHIP_PROMOTE && promotion_waits(view, shard)) {
        action.step = MEMBERSHIP_NONE;
    }
    action.successor = membership_successor(&goal);
    /* The root's commit index has grown since any earlier membership of the node. */
    action.membership = shard == 0 ? group->commit : view_member(view, 0, action.node)->membership;
    return action;
}

/* --- validating requests ---------------------------------------------------------------------- */

static bool is_member(const struct cluster_view *view, uint64_t id) {
    for (unsigned i = 0; i < view->n_shards; i++) {
        if (!view->shards[i].is_remote && view_has_member(view, i, id)) {
            return true;
        }
    }
    return false;
}

static bool has_shards(const struct cluster_view *view, uint64_t id) {
    const struct placement_node *node = placement_find(view->map, id);
    return !view->map->is_enabled || (node != NULL && (!shard_set_is_empty(&node->shards) ||
                                                       !shard_set_is_empty(&node->votes)));
}

/* The voters of a shard that has no leader may be known only from the map. */
static bool votes_in(const struct cluster_view *view, unsigned shard, uint64_t id) {
    if (!view->map->is_enabled || shard == 0) {
        /* A replica that could not be opened does not know its members. */
        bool is_unknown =
            view->shards[shard].n_members == 0 && view->shards[shard].condition == GROUP_HALTED;
        return view_member(view, is_unknown ? 0 : shard, id)->is_voter;
    }
    const struct announcement *latest = view->shards[shard].announced;
    return latest->term > 0 ? announcement_has(latest, id, true)
                            : placement_assigns(view->map, shard, id);
}

/* Returns an unreachable voter other than `node` if the shard lacks a quorum, or else 0. */
static uint64_t missing_for_quorum(const struct cluster_view *view, unsigned shard, uint64_t node) {
    unsigned voters = 0;
    unsigned reachable = 0;
    uint64_t missing = 0;
    VIEW_EACH_MEMBER(member, view, 0) {
        if (votes_in(view, shard, member->id)) {
            bool is_reachable = view_is_reachable(view, 0, member->id);
            voters++;
            reachable += is_reachable;
            missing = is_reachable || member->id == node ? missing : member->id;
        }
    }
    return quorum_is_reached(reachable, voters) ? 0 : missing;
}

/* The voters of a shard, as they would be without the node that is to be removed. */
struct remaining {
    unsigned voters; /* includes that node, whose removal needs a quorum of the present voters */
    unsigned running;
    unsigned healthy;
    uint64_t corrupt; /* a voter with a quarantined replica, or 0 */
    bool loses_healthy;
};

static void count_remaining_voters(const struct cluster_view *view, uint64_t id, uint64_t removed,
                                   struct remaining *shards) {
    struct node_info *report = mem_zalloc(1, sizeof *report);
    node_info_parse(report, view_node(view, id)->report);
    for (unsigned i = 0; i < view->n_shards; i++) {
        uint64_t condition =
            id == view->self ? view->shards[i].condition : node_info_shard(report, i)->corrupt;
        bool votes = votes_in(view, i, id);
        shards[i].voters += votes;
        if (!votes || !view_is_reachable(view, 0, id)) {
            continue;
        }
        if (id == removed) {
            shards[i].loses_healthy = condition == GROUP_HEALTHY;
        } else {
            shards[i].running += condition != GROUP_HALTED;
            shards[i].healthy += condition == GROUP_HEALTHY;
            shards[i].corrupt = condition != GROUP_HEALTHY ? id : shards[i].corrupt;
        }
    }
    node_info_free(report);
    mem_free(report);
}

/* A connected node is of no use to a shard in which its replica has halted. */
static enum error_code check_corruption(const struct cluster_view *view, uint64_t node,
                                        struct error *error) {
    struct remaining *shards = mem_zalloc(view->n_shards, sizeof *shards);
    enum error_code code = ERROR_NONE;
    VIEW_EACH_MEMBER(member, view, 0) {
        count_remaining_voters(view, member->id, node, shards);
    }
    for (unsigned i = 0; i < view->n_shards && code == ERROR_NONE; i++) {
        const struct remaining *shard = &shards[i];
        if (shard->corrupt != 0 && votes_in(view, i, node) &&
            (!quorum_is_reached(shard->running, shard->voters) ||
             (shard->loses_healthy && shard->healthy == 0))) {
            code = REFUSE(error, REASON_REMOVAL_NEEDS_REBUILD, .peer = shard->corrupt, .shard = i,
                          .node = node);
        }
    }
    mem_free(shards);
    return code;
}

/* Removing a failed node costs no redundancy, so it needs only a quorum in every shard. A request
 * to remove a working node while another one is down probably names the wrong node. */
static enum error_code check_removal(const struct cluster_view *view, uint64_t node,
                                     struct error *error) {
    bool is_working = view_is_reachable(view, 0, node);
    unsigned stay = 0;
    if (view_node(view, node)->is_reader) {
        return ERROR_NONE;
    }
    VIEW_EACH_MEMBER(member, view, 0) {
        uint64_t id = member->id;
        bool matters = id != node && !view_node(view, id)->is_reader && has_shards(view, id);
        stay += id != node && member->is_voter;
        if (is_working && matters && !view_is_reachable(view, 0, id)) {
            return REFUSE(error, REASON_REMOVAL_UNSAFE, .peer = id, .node = node);
        }
    }
    for (unsigned i = 0; i < view->n_shards; i++) {
        uint64_t missing = missing_for_quorum(view, i, node);
        if (missing != 0) {
            return REFUSE(error, REASON_REMOVAL_NEEDS_QUORUM, .peer = missing, .shard = i,
                          .node = node);
        }
    }
    if (view->shards[0].n_members == 0 && view->shards[0].condition == GROUP_HALTED) {
        return REFUSE(error, REASON_REMOVAL_NEEDS_REBUILD, .peer = view->self, .node = node);
    }
    return stay > 0 ? check_corruption(view, node, error)
                    : REFUSE(error, REASON_LAST_VOTER, .node = node);
}

static unsigned count_non_readers(const struct cluster_view *view) {
    unsigned holders = 0;
    VIEW_EACH_MEMBER(member, view, 0) {
        holders += view_node(view, member->id)->is_reader ? 0 : 1;
    }
    return holders;
}

/* Adding a member cancels its drain or removal. That cannot help a node that has lost its disk. */
static enum error_code check_add_member(const struct cluster_view *view, uint64_t id,
                                        struct error *error) {
    const struct view_member *member = view_member(view, 0, id);
    const struct view_node *node = view_node(view, id);
    bool is_refused = !node->is_connected && node->refused_directory != 0 &&
                      member->directory != 0 && node->refused_directory != member->directory;
    if (!is_refused || change_is_removing_old_dir(&view->change, id)) {
        return ERROR_NONE;
    }
    return member->is_leaving ? REFUSE(error, REASON_CHANGE_IN_PROGRESS, .node = id,
                                       .name = change_participle(CLUSTER_REMOVE))
                              : REFUSE(error, REASON_DIRECTORY_MISMATCH, .node = id);
}

static enum error_code check_add(const struct cluster_view *view, uint64_t node,
                                 struct error *error) {
    uint64_t cluster_id = view_node(view, node)->handshake.cluster_id;
    if (is_member(view, node)) {
        return check_add_member(view, node, error);
    }
    unsigned most = max_members(view);
    if (view->shards[0].n_members >= most) {
        return REFUSE(error, REASON_TOO_MANY_MEMBERS, .limit = most,
                      .level = view->shards[0].state->level);
    }
    if (!view->map->is_enabled && !view_node(view, node)->is_reader &&
        count_non_readers(view) >= LIMIT_VOTERS) {
        return REFUSE(error, REASON_TOO_MANY_VOTERS, .limit = LIMIT_VOTERS);
    }
    if (!view_node(view, node)->is_connected) {
        return REFUSE(error, REASON_NODE_NOT_CONNECTED, .node = node);
    }
    /* Its cluster ID is provisional until the restore is complete. */
    if (view_node(view, node)->handshake.is_restoring) {
        return REFUSE(error, REASON_NODE_RESTORING, .node = node);
    }
    if (cluster_id != 0 && cluster_id != view_node(view, view->self)->handshake.cluster_id) {
        return REFUSE(error, REASON_FOREIGN_NODE, .node = node);
    }
    return ERROR_NONE;
}

static enum error_code check_drain(const struct placement *map, uint64_t id, struct error *error) {
    if (map->replicas == 0) {
        return REFUSE(error, REASON_PLACEMENT_DISABLED);
    }
    if (placement_find(map, id) == NULL) {
        return REFUSE(error, REASON_NOT_DRAINABLE, .node = id);
    }
    unsigned others = placement_count_eligible(map, id);
    return others >= map->replicas
               ? ERROR_NONE
               : REFUSE(error, REASON_TOO_FEW_NODES, .count = others, .limit = map->replicas);
}

enum error_code membership_check(const struct cluster_view *view, const struct placement *map,
                                 enum cluster_change kind, uint64_t node, struct error *error) {
    const struct config *config = view->config;
    const struct change_request *change = &view->change;
    if (!view->is_started) {
        return REFUSE(error, REASON_NOT_JOINED);
    }
    if (kind == CLUSTER_REBALANCE) {
        return ERROR_NONE;
    }
    if (node == config->node_id) {
        return REFUSE(error, REASON_TARGET_IS_SELF, .node = node);
    }
    bool known = node <= UINT32_MAX && config_find_node(config, (uint32_t)node) != NULL;
    if (!known && !(kind == CLUSTER_REMOVE && is_member(view, node))) {
        return REFUSE(error, REASON_UNKNOWN_NODE, .node = node);
    }
    if (change->kind != CLUSTER_CHANGE_NONE && change->node != node) {
        return REFUSE(error, REASON_CHANGE_IN_PROGRESS, .node = change->node,
                      .name = change_participle(change->kind));
    }
    if (kind == CLUSTER_ADD) {
        return check_add(view, node, error);
    }
    if (kind == CLUSTER_DRAIN) {
        return check_drain(map, node, error);
    }
    if (kind == CLUSTER_REMOVE && placement_others_are_drained(map, node)) {
        return REFUSE(error, REASON_OTHERS_DRAINED);
    }
    if (kind == CLUSTER_REPLACE && !view_node(view, node)->is_reader &&
        config_count_nodes(config, CONFIG_ROLE_VOTER) < 3) {
        return REFUSE(error, REASON_TOO_FEW_VOTERS);
    }
    return check_removal(view, node, error);
}
