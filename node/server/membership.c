#include "node/server/membership.h"

#include <limits.h>
#include <stddef.h>

#include "raft/core/quorum.h"

static const struct member *find(const struct membership_view *view, uint64_t id) {
    for (unsigned i = 0; i < view->n_members; i++) {
        if (view->members[i].id == id) {
            return &view->members[i];
        }
    }
    return NULL;
}

static bool is_wanted(const struct membership_view *view, uint64_t id) {
    for (unsigned i = 0; i < view->n_wanted; i++) {
        if (view->wanted[i] == id) {
            return true;
        }
    }
    return false;
}

static bool is_to_vote(const struct membership_view *view, const struct member *member) {
    return is_wanted(view, member->id) && !member->is_spare;
}

static bool is_there(const struct membership_view *view, uint64_t id) {
    return id == view->self ||
           (view->is_connected(view->data, id) && view->is_caught_up(view->data, id));
}

/* True when the voters that stay are all there, and a majority is without `leaving`: then taking it
 * out cannot cost that. */
static bool can_spare(const struct membership_view *view, uint64_t leaving) {
    unsigned voters = 0;
    unsigned there = 0;
    unsigned staying = 0;
    for (unsigned i = 0; i < view->n_members; i++) {
        const struct member *member = &view->members[i];
        if (!member->voter || member->id == leaving) {
            continue;
        }
        if (is_to_vote(view, member) && !is_there(view, member->id)) {
            return false;
        }
        voters++;
        there += is_there(view, member->id) ? 1 : 0;
        staying += is_to_vote(view, member) ? 1 : 0;
    }
    return staying > 0 && quorum_is_reached(there, voters);
}

static bool all_have_votes(const struct membership_view *view) {
    for (unsigned i = 0; i < view->n_wanted; i++) {
        const struct member *member = find(view, view->wanted[i]);
        if (member == NULL || !(member->voter || member->reads_only || member->is_spare)) {
            return false;
        }
    }
    return true;
}

/* The map names too few while it has no successor for a node that is being replaced. */
static bool is_relieved(const struct membership_view *view, const struct member *member) {
    unsigned voters = 0;
    for (unsigned i = 0; i < view->n_members; i++) {
        voters += view->members[i].voter && view->members[i].can_wait ? 1 : 0;
    }
    return (voters > view->replicas || member->is_leaving) && all_have_votes(view);
}

/* Of those that are to go, or to lose their vote, the one that is missed least; NULL when there is
 * none or wishes are not known. */
static const struct member *unwanted(const struct membership_view *view) {
    const struct member *first = NULL;
    unsigned first_worth = UINT_MAX;
    for (unsigned i = 0; i < view->n_members && view->n_wanted > 0; i++) {
        const struct member *member = &view->members[i];
        bool goes = member->voter ? !is_to_vote(view, member) : !is_wanted(view, member->id);
        if (!goes || (member->voter && member->can_wait && !is_relieved(view, member))) {
            continue;
        }
        unsigned worth = !member->voter                ? 0
                         : !is_there(view, member->id) ? 1
                         : member->id != view->self    ? 2
                                                       : 3;
        if (worth < first_worth) {
            first = member;
            first_worth = worth;
        }
    }
    return first;
}

/* A standby never votes, so it can go at any time. */
static enum membership_step step_out(const struct membership_view *view,
                                     const struct member *leaving) {
    if (leaving->voter && !can_spare(view, leaving->id)) {
        return MEMBERSHIP_UNSAFE;
    }
    if (leaving->id != view->self && is_wanted(view, leaving->id)) {
        return MEMBERSHIP_DEMOTE;
    }
    return leaving->id == view->self ? MEMBERSHIP_HAND_OVER : MEMBERSHIP_REMOVE;
}

static enum membership_step step_in(const struct membership_view *view, uint64_t *id) {
    for (unsigned i = 0; i < view->n_members; i++) {
        const struct member *member = &view->members[i];
        bool stays = view->n_wanted == 0 || is_wanted(view, member->id);
        if (stays && !member->voter && !member->reads_only && !member->is_spare &&
            view->is_connected(view->data, member->id) &&
            view->is_caught_up(view->data, member->id)) {
            *id = member->id;
            return MEMBERSHIP_PROMOTE;
        }
    }
    for (unsigned i = 0; i < view->n_wanted; i++) {
        if (find(view, view->wanted[i]) == NULL) {
            *id = view->wanted[i];
            return MEMBERSHIP_ADD;
        }
    }
    *id = 0;
    return MEMBERSHIP_NONE;
}

enum membership_step membership_next(const struct membership_view *view, uint64_t *id) {
    const struct member *leaving = unwanted(view);
    enum membership_step out = leaving != NULL ? step_out(view, leaving) : MEMBERSHIP_NONE;
    if (leaving != NULL && out != MEMBERSHIP_UNSAFE) {
        *id = leaving->id;
        return out;
    }
    /* A joining replica may be what makes the other one dispensable. */
    enum membership_step in = step_in(view, id);
    if (in == MEMBERSHIP_NONE && leaving != NULL) {
        *id = leaving->id;
        return MEMBERSHIP_UNSAFE;
    }
    return in;
}
