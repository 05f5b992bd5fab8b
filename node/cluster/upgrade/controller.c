#include "node/cluster/upgrade/controller.h"

#include "protocol/health/reason.h"

enum { READ_REPLICA_WAIT_MS = 600000 };

static unsigned newest_level(const struct cluster_view *view) {
    return view_supported_level(view, view->self);
}

/* A lost read replica must not block the upgrade forever. If it returns with an older release, it
 * is refused until it is upgraded. That loses no data, but it does affect the replica's clients, so
 * the cluster waits out a restart or a short outage. */
bool upgrade_waits_for(const struct cluster_view *view, uint64_t id) {
    const struct view_node *node = view_node(view, id);
    return !node->is_reader || node->is_connected ||
           view->now_ms < node->heard_ms + READ_REPLICA_WAIT_MS;
}

/* A fenced member never applies another entry, so it cannot delay a level that is already final.
 * It does delay a finalization, because its replacement may run the older release. */
static bool all_support(const struct cluster_view *view, unsigned shard, unsigned level,
                        bool is_final) {
    VIEW_EACH_MEMBER(member, view, shard) {
        uint64_t id = member->id;
        bool is_gone = view_member(view, 0, id)->is_fenced && !view_node(view, id)->is_connected;
        if (upgrade_waits_for(view, id) && !(is_final && is_gone) &&
            view_supported_level(view, id) < level) {
            return false;
        }
    }
    return view->shards[shard].n_members > 0;
}

int64_t upgrade_remaining_ms(const struct cluster_view *view, const struct upgrade_timer *own) {
    const struct upgrade_timer *newest = own;
    uint64_t least_ms = UPGRADE_FOREVER;
    if (view->level >= newest_level(view) || !all_support(view, 0, newest_level(view), false)) {
        return -1;
    }
    VIEW_EACH_MEMBER(member, view, 0) {
        const struct upgrade_timer *timer =
            member->id == view->self ? own : &view_node(view, member->id)->timer;
        if (!upgrade_waits_for(view, member->id)) {
            continue;
        }
        if (timer->ordered >= newest_level(view)) {
            return 0;
        }
        newest = upgrade_timer_is_newer(timer, newest) ? timer : newest;
        least_ms = timer->known_ms < least_ms ? timer->known_ms : least_ms;
    }
    if (least_ms >= newest->after_ms) {
        return 0;
    }
    return newest->after_ms == UPGRADE_FOREVER ? -1 : (int64_t)(newest->after_ms - least_ms);
}

/* Whether a member runs a release so new that no peer may lack this level anyway. */
static bool is_superseded(const struct cluster_view *view, unsigned level) {
    unsigned newest = 0;
    VIEW_EACH_MEMBER(member, view, 0) {
        unsigned known = view_supported_level(view, member->id);
        newest = known > newest ? known : newest;
    }
    return level < newest;
}

/* The shards follow the root. After a recovery or a restore the root can be behind, and then it
 * follows the other local replicas. */
static unsigned level_to_follow(const struct cluster_view *view, unsigned shard) {
    unsigned level = view->shards[0].state->level;
    for (unsigned i = 1; i < view->n_shards && shard == 0; i++) {
        level = view->shards[i].state->level > level ? view->shards[i].state->level : level;
    }
    return level;
}

unsigned upgrade_target(const struct cluster_view *view, const struct upgrade_timer *own,
                        bool is_bootstrapping, unsigned shard) {
    unsigned next = view->shards[shard].state->level + 1;
    for (; next <= newest_level(view) && view->shards[shard].is_ready; next++) {
        bool is_final = next <= level_to_follow(view, shard) || is_superseded(view, next);
        /* Once a new cluster has the newest level, it must be able to split with a node down. */
        bool is_due = shard == 0 && upgrade_remaining_ms(view, own) == 0 &&
                      (!is_bootstrapping || view_voters_are_identified(view, 0));
        if (!all_support(view, shard, next, is_final) || !all_support(view, 0, next, is_final) ||
            !(is_final || is_due)) {
            break;
        }
    }
    return next - 1;
}

static enum error_code check_members(const struct cluster_view *view, uint64_t level,
                                     struct error *error) {
    VIEW_EACH_MEMBER(member, view, 0) {
        uint64_t id = member->id;
        unsigned known = view_supported_level(view, id);
        if (!upgrade_waits_for(view, id)) {
            continue;
        }
        if (known == 0) {
            return REFUSE(error, REASON_LEVEL_UNKNOWN, .node = id);
        }
        if (known < level) {
            return REFUSE(error, REASON_LEVEL_UNSUPPORTED, .node = id,
                          .name = view_node(view, id)->handshake.release, .limit = known);
        }
    }
    return view->shards[0].n_members > 0 ? ERROR_NONE : REFUSE(error, REASON_NOT_JOINED);
}

enum error_code upgrade_check(const struct cluster_view *view, uint64_t level,
                              struct error *error) {
    unsigned used = view->level;
    if (level > newest_level(view)) {
        return REFUSE(error, REASON_LEVEL_UNSUPPORTED, .node = view->self,
                      .name = view_node(view, view->self)->handshake.release,
                      .limit = newest_level(view));
    }
    if (level < used) {
        return REFUSE(error, REASON_UPGRADE_FINALIZED, .level = used);
    }
    return level > used ? check_members(view, level, error) : ERROR_NONE;
}
