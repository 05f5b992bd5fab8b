#include "node/cluster/view/view.h"

enum { RECENT_MS = 2000 }; /* plus two election timeouts */

const struct view_node *view_node(const struct cluster_view *view, uint64_t id) {
    static const struct view_node unknown = {0};
    for (unsigned i = 0; i < view->n_nodes; i++) {
        if (view->nodes[i].id == id) {
            return &view->nodes[i];
        }
    }
    return &unknown;
}

const struct view_member *view_member(const struct cluster_view *view, unsigned shard,
                                      uint64_t id) {
    static const struct view_member absent = {0};
    VIEW_EACH_MEMBER(member, view, shard) {
        if (member->id == id) {
            return member;
        }
    }
    return &absent;
}

bool view_has_member(const struct cluster_view *view, unsigned shard, uint64_t id) {
    return view_member(view, shard, id)->id != 0;
}

/* A node that is down may have been downgraded. */
unsigned view_supported_level(const struct cluster_view *view, uint64_t id) {
    const struct view_node *node = view_node(view, id);
    return node->is_connected ? node->handshake.level : 0;
}

bool view_is_reachable(const struct cluster_view *view, unsigned shard, uint64_t id) {
    return view_node(view, id)->is_connected && !view_member(view, shard, id)->is_wiped;
}

bool view_is_leaving_unusable(const struct cluster_view *view, uint64_t id) {
    bool is_replaced = view->change.kind == CLUSTER_REPLACE && view->change.node == id;
    return view_member(view, 0, id)->is_leaving && (is_replaced || !view_is_reachable(view, 0, id));
}

bool view_root_is_fresh(const struct cluster_view *view) {
    return view->has_root_leader_contact && !view->shards[0].is_changing;
}

bool view_voters_are_identified(const struct cluster_view *view, unsigned shard) {
    VIEW_EACH_MEMBER(member, view, shard) {
        if (member->is_voter && member->directory == 0) {
            return false;
        }
    }
    return !view->shards[shard].is_changing;
}

const struct announcement *view_announcement(const struct cluster_view *view, unsigned shard) {
    const struct announcement *announced = view->shards[shard].announced;
    bool is_recent = announcement_is_recent(view->config, announced->heard_ms, view->now_ms);
    return announced->leader != 0 && is_recent ? announced : NULL;
}

bool announcement_is_recent(const struct config *config, uint64_t heard_ms, uint64_t now_ms) {
    return heard_ms > 0 && now_ms < heard_ms + RECENT_MS + 2 * config->election_ms;
}

bool announcement_has(const struct announcement *announced, uint64_t id, bool as_voter) {
    for (unsigned i = 0; i < announced->n_members; i++) {
        if (announced->members[i].id == id) {
            return announced->members[i].votes || !as_voter;
        }
    }
    return false;
}

bool change_is_removing(const struct change_request *change) {
    return change->kind == CLUSTER_REMOVE ||
           (change->kind == CLUSTER_REPLACE && !change->is_readding);
}

bool change_is_adding(const struct change_request *change) {
    return change->kind == CLUSTER_ADD || (change->kind == CLUSTER_REPLACE && change->is_readding);
}

bool change_is_removing_old_dir(const struct change_request *change, uint64_t id) {
    return change->kind == CLUSTER_REPLACE && change->node == id && !change->is_readding;
}

const char *change_participle(enum cluster_change kind) {
    static const char *const words[] = {[CLUSTER_ADD] = "added",
                                        [CLUSTER_REMOVE] = "removed",
                                        [CLUSTER_REPLACE] = "replaced",
                                        [CLUSTER_DRAIN] = "drained"};
    return words[kind];
}
