/* Which servers a shard's Raft group should have, and the next single step towards that. Pure.
 *
 * The members of a cluster are those of shard 0's group, which changes only on an operator's word;
 * the other shards have all of them, or those that the map names (members.c). A leader brings its
 * group there one server at a time: a node that is missing is added as a standby, which receives
 * the log but does not vote; a standby that has caught up is made a voter; a node that is not
 * wanted is taken out, but only while every voter that stays is there and has caught up. A leader
 * that is not wanted hands its leadership over first. Readers are standbys for ever, and nothing
 * waits for them. Where a shard moves, the new voter is there before the old one goes.
 *
 * Taking a node out makes any promise of its former self void, and makes the leader forget how much
 * of the log it had. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct member {
    uint64_t id;
    bool voter;
    bool reads_only; /* a reader: it stays a standby */
    bool is_spare;   /* is to keep its copy without a vote */
    bool can_wait;   /* if it is to lose its vote, then when all others have theirs */
    bool is_leaving; /* the cluster: it may leave fewer voters than `replicas` */
};

struct membership_view {
    const struct member *members; /* of the group now */
    unsigned n_members;
    const uint64_t *wanted; /* ids; empty: not known now, nobody is added or taken out */
    unsigned n_wanted;
    unsigned replicas; /* voters that can wait do not become fewer */
    uint64_t self;     /* the leader */
    bool (*is_connected)(void *data, uint64_t id);
    bool (*is_caught_up)(void *data, uint64_t id); /* holds (nearly) all of the leader's log */
    void *data;
};

enum membership_step {
    MEMBERSHIP_NONE,
    MEMBERSHIP_REMOVE,    /* take `id` out */
    MEMBERSHIP_DEMOTE,    /* make the voter `id` a standby */
    MEMBERSHIP_HAND_OVER, /* `id`, the leader, is to be taken out: another one must lead first */
    MEMBERSHIP_ADD,       /* add `id` as a standby */
    MEMBERSHIP_PROMOTE,   /* make the standby `id` a voter */
    MEMBERSHIP_UNSAFE     /* `id` should be taken out, but voters that stay are not all there */
};

/* Decides the next step and the server it concerns. */
enum membership_step membership_next(const struct membership_view *view, uint64_t *id);
