/* Implements read_audit.h. */
#include "base/assert.h"
#include "raft/core/group_internal.h"

/* This does not use quorum.h, so that a mistake there cannot hide itself. */
static bool is_majority(const struct group *group, const struct read_audit_reply *replies,
                        unsigned n_replies, uint64_t probe) {
    uint64_t voters[LIMIT_NODES];
    unsigned n_voters = group_voters(group, voters);
    unsigned n = 0;
    for (unsigned i = 0; i < n_voters; i++) {
        bool has_answered = voters[i] == group->options.self;
        for (unsigned k = 0; k < n_replies; k++) {
            has_answered |= replies[k].node == voters[i] && replies[k].probe >= probe;
        }
        n += has_answered;
    }
    return 2 * n > n_voters;
}

/* A membership change can turn earlier replies into a quorum, so all of them are counted again. */
static void count_replies(struct group *group) {
    struct read_audit *audit = &group->read_audit;
    for (unsigned i = 0; i <= LIMIT_VOTERS; i++) {
        uint64_t probe = i < LIMIT_VOTERS ? audit->replies[i].probe : audit->sent;
        if (probe > audit->answered && is_majority(group, audit->replies, LIMIT_VOTERS, probe)) {
            audit->answered = probe;
        }
    }
}

void read_audit_on_probe(struct group *group, uint64_t probe) {
    struct read_audit *audit = &group->read_audit;
    if (audit->term != group_term(group)) {
        *audit = (struct read_audit){.term = group_term(group)};
    }
    ASSERT(probe >= audit->sent);
    audit->sent = probe;
    count_replies(group);
}

/* Returns the node's entry, or else the one with the lowest probe. */
static struct read_audit_reply *find_reply(struct read_audit *audit, uint64_t node) {
    struct read_audit_reply *lowest = audit->replies;
    for (unsigned i = 0; i < LIMIT_VOTERS; i++) {
        if (audit->replies[i].node == node) {
            return &audit->replies[i];
        }
        lowest = audit->replies[i].probe < lowest->probe ? &audit->replies[i] : lowest;
    }
    return lowest;
}

void read_audit_on_reply(struct group *group, uint64_t from, uint64_t term, uint64_t probe) {
    struct read_audit *audit = &group->read_audit;
    if (term != audit->term || probe > audit->sent) {
        return;
    }
    struct read_audit_reply *reply = find_reply(audit, from);
    if (probe > reply->probe) {
        *reply = (struct read_audit_reply){from, probe};
    }
    count_replies(group);
}

/* An earlier leader may have acknowledged any entry of an earlier term. */
static bool has_committed_earlier_terms(const struct group *group) {
    uint64_t term = 0;
    enum log_entry_kind kind;
    return !log_lookup(group->options.log, group->options.number, group_commit_index(group) + 1,
                       &term, &kind) ||
           term == group_term(group);
}

struct read_arrival read_audit_on_arrival(const struct group *group) {
    const struct read_audit *audit = &group->read_audit;
    ASSERT(group_role(group) == GROUP_LEADER);
    ASSERT(has_committed_earlier_terms(group));
    return (struct read_arrival){.term = group_term(group),
                                 .sent = audit->term == group_term(group) ? audit->sent : 0,
                                 .commit_index = group_commit_index(group)};
}

void read_audit_on_gateway_term(const struct group *group, struct read_arrival *read,
                                uint64_t gateway, uint64_t term) {
    const struct read_audit_reply reply = {.node = gateway};
    read->is_confirmed = term == read->term && is_majority(group, &reply, 1, 0);
}

void read_audit_on_execution(const struct group *group, struct read_arrival *read) {
    const struct read_audit *audit = &group->read_audit;
    read->is_confirmed |= audit->term == read->term && audit->answered > read->sent;
    ASSERT(read->is_confirmed);
}

void read_audit_on_result(const struct read_arrival *read, uint64_t applied_index) {
    ASSERT(read->is_confirmed);
    ASSERT(applied_index >= read->commit_index);
}
