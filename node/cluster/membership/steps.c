#include "node/cluster/membership/steps.h"

#include <limits.h>
#include <stddef.h>

#include "raft/core/quorum.h"

static const struct member *find_member(const struct membership_goal *goal, uint64_t id) {
    for (unsigned i = 0; i < goal->n_members; i++) {
        if (goal->members[i].id == id) {
            return &goal->members[i];
        }
    }
    return NULL;
}

static bool is_wanted(const struct membership_goal *goal, uint64_t id) {
    for (unsigned i = 0; i < goal->n_wanted; i++) {
        if (goal->wanted[i] == id) {
            return true;
        }
    }
    return false;
}

static bool should_vote(const struct membership_goal *goal, const struct member *member) {
    return is_wanted(goal, member->id) && !member->is_spare;
}

static bool is_available(const struct membership_goal *goal, const struct member *member) {
    return member->id == goal->self || member->is_current;
}

/* A quorum must be available without `leaving`. While a remaining voter is unavailable, the removal
 * must also not reduce the number of further failures that the group survives. */
static bool can_remove_voter_safely(const struct membership_goal *goal,
                                    const struct member *leaving) {
    bool is_degraded = false;
    unsigned voters = 0;
    unsigned available = 0;
    unsigned staying = 0;
    for (unsigned i = 0; i < goal->n_members; i++) {
        const struct member *member = &goal->members[i];
        if (!member->voter || member == leaving) {
            continue;
        }
        is_degraded |= should_vote(goal, member) && !is_available(goal, member);
        voters++;
        available += is_available(goal, member) ? 1 : 0;
        staying += should_vote(goal, member) ? 1 : 0;
    }
    bool weakens = is_available(goal, leaving) && quorum_size(voters) == quorum_size(voters + 1);
    return staying > 0 && quorum_is_reached(available, voters) && !(is_degraded && weakens);
}

static bool all_have_votes(const struct membership_goal *goal) {
    for (unsigned i = 0; i < goal->n_wanted; i++) {
        const struct member *member = find_member(goal, goal->wanted[i]);
        if (member == NULL || !(member->voter || member->reads_only || member->is_spare)) {
            return false;
        }
    }
    return true;
}

/* The map lists too few voters while a node that is being replaced has no successor. */
static bool is_voter_replaced(const struct membership_goal *goal, const struct member *member) {
    unsigned voters = 0;
    for (unsigned i = 0; i < goal->n_members; i++) {
        voters += goal->members[i].voter && goal->members[i].can_wait ? 1 : 0;
    }
    return (voters > goal->replicas || member->is_leaving) && all_have_votes(goal);
}

/* Returns the least valuable member that should be removed or demoted, or NULL. */
static const struct member *next_unwanted_member(const struct membership_goal *goal) {
    const struct member *first = NULL;
    unsigned first_worth = UINT_MAX;
    for (unsigned i = 0; i < goal->n_members && goal->n_wanted > 0; i++) {
        const struct member *member = &goal->members[i];
        bool goes = member->voter ? !should_vote(goal, member) : !is_wanted(goal, member->id);
        if (!goes || (member->voter && member->can_wait && !is_voter_replaced(goal, member))) {
            continue;
        }
        unsigned worth = !member->voter                ? 0
                         : !is_available(goal, member) ? 1
                         : member->id != goal->self    ? 2
                                                       : 3;
        if (worth < first_worth) {
            first = member;
            first_worth = worth;
        }
    }
    return first;
}

/* A standby never votes, so it can go at any time. */
static enum membership_step next_removal_step(const struct membership_goal *goal,
                                              const struct member *leaving) {
    if (leaving->voter && !can_remove_voter_safely(goal, leaving)) {
        return MEMBERSHIP_UNSAFE;
    }
    if (leaving->id != goal->self && is_wanted(goal, leaving->id)) {
        return MEMBERSHIP_DEMOTE;
    }
    return leaving->id == goal->self ? MEMBERSHIP_TRANSFER_LEADER : MEMBERSHIP_REMOVE;
}

static enum membership_step next_add_or_promote_step(const struct membership_goal *goal,
                                                     uint64_t *id) {
    for (unsigned i = 0; i < goal->n_members; i++) {
        const struct member *member = &goal->members[i];
        bool stays = goal->n_wanted == 0 || is_wanted(goal, member->id);
        if (stays && !member->voter && !member->reads_only && !member->is_spare &&
            member->is_current) {
            *id = member->id;
            return MEMBERSHIP_PROMOTE;
        }
    }
    for (unsigned i = 0; i < goal->n_wanted; i++) {
        if (find_member(goal, goal->wanted[i]) == NULL) {
            *id = goal->wanted[i];
            return MEMBERSHIP_ADD;
        }
    }
    *id = 0;
    return MEMBERSHIP_NONE;
}

uint64_t membership_successor(const struct membership_goal *goal) {
    for (unsigned i = 0; i < goal->n_members; i++) {
        const struct member *member = &goal->members[i];
        if (member->id != goal->self && member->voter && should_vote(goal, member) &&
            member->is_current && member->may_lead) {
            return member->id;
        }
    }
    return 0;
}

/* A leader cannot remove itself. If its own replica is moving, it transfers the leadership before
 * the promotion, so that the group does not have an extra voter for the length of an election. */
static bool must_transfer_first(const struct membership_goal *goal) {
    const struct member *self = find_member(goal, goal->self);
    return self != NULL && self->can_wait && !should_vote(goal, self) &&
           membership_successor(goal) != 0;
}

enum membership_step membership_next(const struct membership_goal *goal, uint64_t *id) {
    const struct member *leaving = next_unwanted_member(goal);
    enum membership_step out = leaving != NULL ? next_removal_step(goal, leaving) : MEMBERSHIP_NONE;
    if (leaving != NULL && out != MEMBERSHIP_UNSAFE) {
        *id = leaving->id;
        return out;
    }
    /* A joining replica may be what makes the other one dispensable. */
    enum membership_step in = next_add_or_promote_step(goal, id);
    if (in == MEMBERSHIP_PROMOTE && must_transfer_first(goal)) {
        *id = goal->self;
        return MEMBERSHIP_TRANSFER_LEADER;
    }
    if (in == MEMBERSHIP_NONE && leaving != NULL) {
        *id = leaving->id;
        return MEMBERSHIP_UNSAFE;
    }
    return in;
}
