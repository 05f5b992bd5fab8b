/* Queries of a group's state. */
#include "raft/core/group_internal.h"
#include "raft/core/quorum.h"

enum group_role group_role(const struct group *group) {
    if (!group->started) {
        return GROUP_FOLLOWER;
    }
    switch (libraft_state(&group->raft)) {
    case RAFT_LEADER:
        return GROUP_LEADER;
    case RAFT_CANDIDATE:
        return GROUP_CANDIDATE;
    default:
        return GROUP_FOLLOWER;
    }
}

uint64_t group_leader(const struct group *group) {
    switch (libraft_state(&group->raft)) {
    case RAFT_LEADER:
        return group->options.self;
    case RAFT_FOLLOWER:
        /* libraft keeps reporting the leader of an older term. */
        return group->contact_term == raft_current_term(&group->raft) ? libraft_leader(&group->raft)
                                                                      : 0;
    default:
        return 0;
    }
}

uint64_t group_term(const struct group *group) {
    return raft_current_term(&group->raft);
}

uint64_t group_commit_index(const struct group *group) {
    return raft_commit_index(&group->raft);
}

uint64_t group_last_index(const struct group *group) {
    return log_state(group->options.log, group->options.number).last;
}

bool group_is_transferring(const struct group *group) {
    return raft_transferee(&group->raft) != 0;
}

void group_expect_successor(struct group *group, uint64_t node, uint64_t term) {
    if (term >= group->successor.term) {
        group->successor.node = node;
        group->successor.term = term;
        group->successor.until_ms = group->now_ms + 2 * (uint64_t)group->options.election_ms;
    }
}

uint64_t group_successor(const struct group *group, uint64_t now_ms) {
    uint64_t term = group_term(group);
    bool is_pending = now_ms < group->successor.until_ms && term == group->successor.term &&
                      group->contact_term < term && group_role(group) != GROUP_LEADER;
    return is_pending ? group->successor.node : 0;
}

bool group_is_installing(const struct group *group) {
    return group->installing;
}

uint64_t group_match_index(const struct group *group, uint64_t node) {
    raft_index index = 0;
    return raft_match_index(&group->raft, node, &index) == 0 ? index : 0;
}

bool group_leader_is_silent(const struct group *group, uint64_t now_ms) {
    return now_ms >= group->contact_ms + 2 * (uint64_t)group->options.election_ms;
}

bool group_is_caught_up(const struct group *group, uint64_t node, uint64_t now_ms) {
    uint64_t limit_ms = group->options.election_ms;
    for (unsigned i = 0; i < group->n_peers; i++) {
        const struct group_peer *peer = &group->peers[i];
        if (peer->id == node) {
            return group_match_index(group, node) > 0 && peer->round.term == group_term(group) &&
                   peer->round.previous_ms < limit_ms && now_ms < peer->round.began_ms + limit_ms;
        }
    }
    return false;
}

bool group_quorum_is_caught_up(const struct group *group, uint64_t now_ms) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    unsigned caught_up = 0;
    for (unsigned i = 0; i < n; i++) {
        caught_up +=
            voters[i] == group->options.self || group_is_caught_up(group, voters[i], now_ms);
    }
    return quorum_is_reached(caught_up, n);
}

uint64_t group_min_follower_match(const struct group *group) {
    uint64_t held = UINT64_MAX;
    uint64_t patience_ms = (uint64_t)GROUP_RETENTION_TIMEOUTS * group->options.election_ms;
    for (unsigned i = 0; i < group->n_peers && group_role(group) == GROUP_LEADER; i++) {
        const struct group_peer *peer = &group->peers[i];
        uint64_t match = group_match_index(group, peer->id);
        if (match > 0 && match < held && peer->heard_ms > 0 &&
            group->now_ms < peer->heard_ms + patience_ms) {
            held = match;
        }
    }
    return held;
}

uint64_t group_quorum_acked_ms(const struct group *group) {
    uint64_t voters[LIMIT_NODES];
    uint64_t heard[LIMIT_NODES]; /* newest first */
    unsigned n = group_voters(group, voters);
    for (unsigned i = 0; i < n; i++) {
        uint64_t at_ms = voters[i] == group->options.self ? group->now_ms : 0;
        for (unsigned k = 0; k < group->n_peers; k++) {
            at_ms = group->peers[k].id == voters[i] ? group->peers[k].followed_ms : at_ms;
        }
        unsigned place = i;
        for (; place > 0 && heard[place - 1] < at_ms; place--) {
            heard[place] = heard[place - 1];
        }
        heard[place] = at_ms;
    }
    return n > 0 ? heard[quorum_size(n) - 1] : 0;
}

bool group_contact(const struct group *group, struct group_contact *contact) {
    switch (group_role(group)) {
    case GROUP_LEADER:
        contact->at_ms = group_quorum_acked_ms(group);
        contact->commit = raft_commit_index(&group->raft);
        contact->time_max_ms = UINT64_MAX;
        return contact->at_ms > 0;
    case GROUP_FOLLOWER:
        *contact = group->contact;
        return contact->at_ms > 0 && group->contact_noted_term == raft_current_term(&group->raft);
    case GROUP_CANDIDATE:
        return false;
    }
    return false;
}

bool group_is_started(const struct group *group) {
    return group->started;
}

static bool has_full_peer(const struct group *group) {
    for (unsigned i = 0; i < group->n_peers; i++) {
        if (group->peers[i].disk_full) {
            return true;
        }
    }
    return false;
}

/* Returns NULL unless the node has answered this leader within the last election timeout. */
static const struct group_peer *responsive_peer(const struct group *group, uint64_t node) {
    for (unsigned i = 0; i < group->n_peers && group_role(group) == GROUP_LEADER; i++) {
        const struct group_peer *peer = &group->peers[i];
        if (peer->id == node && peer->heard_ms > 0 &&
            group->now_ms < peer->heard_ms + group->options.election_ms) {
            return peer;
        }
    }
    return NULL;
}

bool group_needs_full_voter(const struct group *group) {
    if (!has_full_peer(group)) {
        return false;
    }
    /* A new leader cannot yet tell a slow voter from a dead one. */
    bool is_new = group->now_ms < group->role_since_ms + group->options.election_ms;
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    unsigned full = 0;
    unsigned silent = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct group_peer *peer = responsive_peer(group, voters[i]);
        full += peer != NULL && peer->disk_full;
        silent += peer == NULL && voters[i] != group->options.self && !is_new;
    }
    return full > 0 && !quorum_is_reached(n - full - silent, n);
}

bool group_quorum_has_space(const struct group *group) {
    uint64_t voters[LIMIT_NODES];
    unsigned n = group_voters(group, voters);
    unsigned low =
        group->options.port.disk_low(group->options.port.data, group->options.number) ? 1 : 0;
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < group->n_peers; k++) {
            low += group->peers[k].id == voters[i] && group->peers[k].disk_low ? 1 : 0;
        }
    }
    return quorum_is_reached(n - low, n) && !group_needs_full_voter(group);
}

enum group_space group_peer_space(const struct group *group, uint64_t node) {
    const struct group_peer *peer = responsive_peer(group, node);
    if (peer == NULL) {
        return GROUP_SPACE_UNKNOWN;
    }
    return peer->disk_low ? GROUP_SPACE_LOW : GROUP_SPACE_FINE;
}

void group_set_applied(struct group *group, uint64_t index) {
    group->applying.index = index;
}

bool group_peer_lags(const struct group *group, uint64_t node) {
    const struct group_peer *peer = responsive_peer(group, node);
    return peer != NULL && peer->lags;
}

uint64_t group_elections(const struct group *group) {
    return group->elections;
}

bool group_grants_votes(const struct group *group) {
    bool may_vote_when_empty =
        group->options.may_vote_when_empty && group->options.floor.index == 0;
    return group->started && !group->options.reads_only &&
           (libraft_configuration(&group->raft)->n > 0 || may_vote_when_empty);
}
