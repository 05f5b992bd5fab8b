/* The next single step from a Raft group's members towards the wanted ones. Pure.
 *
 * A missing node is added as a standby (a learner), and promoted once it has caught up. An unwanted
 * voter is removed only if the remaining voters have a quorum, and an unwanted leader first
 * transfers its leadership. When a replica moves, the new voter is promoted before the old one is
 * removed. Read replicas stay standbys, and nothing waits for them. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/limits.h"

struct member {
    uint64_t id;
    bool voter;
    bool is_current; /* connected and caught up */
    bool reads_only;
    bool may_lead;   /* see view_member */
    bool is_spare;   /* should keep its replica, but without a vote */
    bool can_wait;   /* keeps its vote until all wanted members have theirs */
    bool is_leaving; /* leaves the cluster, even if fewer than `replicas` voters remain */
};

struct membership_goal {
    struct member members[LIMIT_NODES];
    unsigned n_members;
    uint64_t wanted[LIMIT_NODES];
    unsigned n_wanted; /* 0: unknown, so no member is added or removed */
    unsigned replicas; /* the voters that can wait never become fewer than this */
    uint64_t self;     /* the leader */
};

enum membership_step {
    MEMBERSHIP_NONE,
    MEMBERSHIP_REMOVE,
    MEMBERSHIP_DEMOTE,
    MEMBERSHIP_TRANSFER_LEADER, /* the leader must transfer its leadership before it can be removed
                                 */
    MEMBERSHIP_ADD,
    MEMBERSHIP_PROMOTE,
    MEMBERSHIP_UNSAFE, /* the node should be removed, but a remaining voter is unavailable */
    MEMBERSHIP_DISMISS /* the node leads the shard, but is no longer a member of the cluster */
};

/* Returns the next step, and in `id` the node that it concerns. */
enum membership_step membership_next(const struct membership_goal *goal, uint64_t *id);
/* Returns a remaining voter that can take over the leadership, or 0. */
uint64_t membership_successor(const struct membership_goal *goal);
