#include "node/cluster/membership/membership.h"

#include <inttypes.h>
#include <string.h>

#include "base/checked.h"
#include "node/cluster/membership/controller.h"
#include "node/cluster/membership/proposal_check.h"
#include "node/cluster/placement/controller.h"
#include "node/cluster/placement/placer.h"
#include "os/clock.h"
#include "protocol/health/reason.h"

enum { WARN_EVERY_MS = 5000 };

struct membership {
    const struct local_node *local;
    struct shards *shards;
    const struct locator *locator;
    struct changes *changes;
    struct observer *observer;
    uint64_t warned_ms;
    struct shard_set promoting; /* the shards in which this node has just proposed a promotion */
};

struct membership *membership_new(const struct local_node *local, struct shards *shards,
                                  const struct locator *locator, struct changes *changes,
                                  struct observer *observer) {
    struct membership *membership = mem_zalloc(1, sizeof *membership);
    membership->local = local;
    membership->shards = shards;
    membership->locator = locator;
    membership->changes = changes;
    membership->observer = observer;
    return membership;
}

enum error_code membership_change(struct membership *membership, enum cluster_change kind,
                                  uint64_t node, struct error *error) {
    changes_check_progress(membership->changes,
                           clock_monotonic_ms()); /* the last one may be done */
    const struct cluster_view *view = observer_capture(membership->observer);
    struct placement *map = placement_current(view);
    enum error_code code = membership_check(view, map, kind, node, error);
    mem_free(map);
    if (code == ERROR_NONE) {
        changes_submit(membership->changes, kind, node);
    }
    return code;
}

enum error_code membership_transfer(struct membership *membership, unsigned shard, uint64_t node,
                                    struct error *error) {
    if (shard >= shards_count(membership->shards)) {
        return REFUSE(error, REASON_UNKNOWN_SHARD, .shard = shard,
                      .total = shards_count(membership->shards));
    }
    struct group *group = shards_group(membership->shards, shard);
    uint64_t leader = locator_leader(membership->locator, shard);
    if (group_role(group) != GROUP_LEADER) {
        return leader == 0 ? REFUSE(error, REASON_NO_LEADER, .shard = shard)
                           : REFUSE(error, REASON_NOT_LEADER, .node = leader, .shard = shard);
    }
    if (node == membership->local->id) {
        return ERROR_NONE;
    }
    if (node != 0 && member_presence(group, node) != VOTER) {
        return REFUSE(error, REASON_NOT_VOTER, .node = node, .shard = shard);
    }
    if (!group_transfer(group, clock_monotonic_ms(), node)) {
        return REFUSE(error, REASON_TRANSFER_BLOCKED, .shard = shard);
    }
    /* Otherwise the preferred leader would take the shard back within seconds. */
    changes_submit(membership->changes, CLUSTER_TRANSFER, node);
    return ERROR_NONE;
}

static bool propose(struct group *group, uint64_t self, const struct group_server *servers,
                    unsigned n) {
    if (checks_enabled()) {
        proposal_check(group, self, servers, n);
    }
    struct payload *config = group_encode_config(servers, n);
    bool is_proposed = group_propose_config(group, clock_monotonic_ms(), config);
    payload_unref(config);
    return is_proposed;
}

/* Returns true if a change was proposed. */
static bool update_marks(struct group *group, const struct cluster_view *view, unsigned shard) {
    struct placement *map = shard == 0 ? placer_next_map(view) : NULL;
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers);
    char(*addresses)[MARKS_ADDRESS_SIZE] = mem_alloc(n * sizeof *addresses);
    bool differs = false;
    for (unsigned i = 0; i < n; i++) {
        CHECKED_ASSERT(view->shards[shard].members[i].id == servers[i].id);
        differs |= membership_wanted_marks(view, shard, map, &view->shards[shard].members[i],
                                           addresses[i]);
        servers[i].address = addresses[i];
    }
    bool is_proposed = differs && propose(group, view->self, servers, n);
    mem_free(addresses);
    mem_free(map);
    return is_proposed;
}

/* Too few members of such a shard may have the child's data for any of them to be replaced. */
static bool is_in_unsettled_split(struct shards *shards, unsigned shard) {
    const struct slot_map *slots = shards_slots(shards);
    const struct split *split = slot_map_unsettled_split(slots);
    return split != NULL && split->index != 0 &&
           (shard == split->parent || shard == slot_map_newest(slots));
}

static void change_member(struct membership *membership, unsigned shard,
                          struct membership_action action) {
    static const char *const events[] = {[MEMBERSHIP_REMOVE] = "removing a member",
                                         [MEMBERSHIP_ADD] = "adding a learner",
                                         [MEMBERSHIP_PROMOTE] = "promoting a learner to voter",
                                         [MEMBERSHIP_DEMOTE] = "demoting a voter"};
    const struct config_node *node =
        config_find_node(membership->local->config, (uint32_t)action.node);
    struct group *group = shards_group(membership->shards, shard);
    struct group_server servers[LIMIT_NODES + 1];
    char address[MARKS_ADDRESS_SIZE];
    unsigned n = group_servers(group, servers);
    unsigned at = 0;
    while (at < n && servers[at].id != action.node) {
        at++;
    }
    ASSERT((at == n) == (action.step == MEMBERSHIP_ADD));
    CHECKED_ASSERT(action.step != MEMBERSHIP_PROMOTE || !servers[at].voter);
    CHECKED_ASSERT(action.step != MEMBERSHIP_DEMOTE || servers[at].voter);
    CHECKED_ASSERT(!is_in_unsettled_split(membership->shards, shard));
    if (action.step == MEMBERSHIP_REMOVE) {
        memmove(&servers[at], &servers[at + 1], (--n - at) * sizeof servers[0]);
    } else if (action.step != MEMBERSHIP_ADD) {
        servers[at].voter = action.step == MEMBERSHIP_PROMOTE;
    } else if (node != NULL) {
        marks_write_new_member(node, action.membership, address);
        servers[n++] = (struct group_server){.id = action.node, .address = address};
    } else {
        if (local_log_is_due(&membership->warned_ms, WARN_EVERY_MS)) {
            say_warn("cannot add a node: this node's configuration has no `node` line for it; add "
                     "the line and send SIGHUP",
                     "node=%" PRIu64, action.node);
        }
        return;
    }
    if (n <= LIMIT_NODES && propose(group, membership->local->id, servers, n)) {
        say_info(events[action.step], "shard=%u node=%" PRIu64, shard, action.node);
        if (action.step == MEMBERSHIP_PROMOTE) {
            shard_set_add(&membership->promoting, shard);
        }
    }
}

static void update_shard(struct membership *membership, const struct cluster_view *view,
                         unsigned shard) {
    struct group *group = shards_group(membership->shards, shard);
    const struct membership_action action = membership_decide(view, shard);
    if (action.updates_marks && update_marks(group, view, shard)) {
        return;
    }
    switch (action.step) {
    case MEMBERSHIP_NONE:
        break;
    case MEMBERSHIP_DISMISS:
        changes_dismiss_leader(membership->changes, action.node, view->now_ms);
        break;
    case MEMBERSHIP_UNSAFE:
        if (local_log_is_due(&membership->warned_ms, WARN_EVERY_MS)) {
            say_warn("cannot remove a member: a remaining voter is disconnected or lagging",
                     "shard=%u node=%" PRIu64, shard, action.node);
        }
        break;
    case MEMBERSHIP_TRANSFER_LEADER:
        if (group_transfer(group, view->now_ms, action.successor)) {
            say_info("transferring leadership before removal", "shard=%u", shard);
        }
        break;
    case MEMBERSHIP_REMOVE:
    case MEMBERSHIP_DEMOTE:
    case MEMBERSHIP_ADD:
    case MEMBERSHIP_PROMOTE:
        change_member(membership, shard, action);
        break;
    }
}

void membership_update(struct membership *membership, uint64_t now_ms) {
    changes_resend(membership->changes, now_ms);
    changes_check_progress(membership->changes, now_ms);
    const struct cluster_view *view = observer_capture(membership->observer);
    update_shard(membership, view, 0);
    if (view->shards[0].is_leader) {
        view = observer_capture(membership->observer); /* the root may just have changed */
    }
    for (unsigned i = 1; i < view->n_shards; i++) {
        update_shard(membership, view, i);
    }
}

void membership_finish_moves(struct membership *membership) {
    const struct cluster_view *view = NULL;
    SHARD_SET_EACH (i, &membership->promoting) {
        if (membership->local->is_closing ||
            group_has_pending_config(shards_group(membership->shards, 0)) ||
            group_has_pending_config(shards_group(membership->shards, i))) {
            continue;
        }
        shard_set_remove(&membership->promoting, i);
        view = view != NULL ? view : observer_capture(membership->observer);
        const struct membership_action action = membership_decide(view, i);
        if (action.step == MEMBERSHIP_REMOVE || action.step == MEMBERSHIP_DEMOTE) {
            change_member(membership, i, action);
            view = NULL; /* it points into the configuration that was just replaced */
        }
    }
}
