#include "node/cluster/fitness/succession.h"

#include "raft/core/quorum.h"

struct candidates {
    const struct assessment *assessment;
    const struct group *group;
    unsigned own_faults;
    unsigned ignored_faults;
    unsigned n_voters;
    uint64_t voters[LIMIT_NODES];
};

/* Raft's replies report a full disk sooner, and earlier releases report it only there. */
static unsigned faults_of(const struct candidates *candidates, uint64_t node) {
    bool is_low = group_peer_space(candidates->group, node) == GROUP_SPACE_LOW;
    unsigned faults =
        assessment_successor_faults(candidates->assessment, node, candidates->own_faults);
    return (faults | (is_low ? FITNESS_DISK_LOW : 0U)) & ~candidates->ignored_faults;
}

/* Such a leader no longer serves even reads, so a doubtful election is the better choice. */
static bool has_stopped_serving(const struct candidates *candidates) {
    return (candidates->own_faults & FITNESS_APPLY_STALLED) != 0 &&
           candidates->assessment->log_wait_ms >= FITNESS_MEMORY_MS;
}

/* A vote has to be written to disk. */
static bool can_vote_for(const struct candidates *candidates, uint64_t voter, uint64_t successor) {
    const struct assessment *assessment = candidates->assessment;
    if (assessment_votes_slowly(assessment, voter) && !has_stopped_serving(candidates)) {
        return false;
    }
    if (voter == assessment->self) {
        return (candidates->own_faults & FITNESS_DISK_STALLED) == 0;
    }
    bool answers = group_peer_space(candidates->group, voter) != GROUP_SPACE_UNKNOWN;
    return (assessment_peer_faults(assessment, voter) & FITNESS_DISK_STALLED) == 0 &&
           (voter == successor ? answers
                               : assessment_peer_reaches(assessment, successor, voter, answers));
}

/* An election that fails would depose a leader that can at least serve reads. */
static bool can_be_elected(const struct candidates *candidates, uint64_t node) {
    unsigned n = 0;
    for (unsigned i = 0; i < candidates->n_voters; i++) {
        n += can_vote_for(candidates, candidates->voters[i], node);
    }
    return can_vote_for(candidates, node, node) && quorum_is_reached(n, candidates->n_voters);
}

static bool is_eligible(const struct candidates *candidates, uint64_t node, uint64_t now_ms) {
    const struct group *group = candidates->group;
    return node != candidates->assessment->self &&
           faults_of(candidates, node) < (candidates->own_faults & ~candidates->ignored_faults) &&
           group_is_caught_up(group, node, now_ms) && !group_peer_lags(group, node) &&
           !group_peer_is_joining(group, node) && can_be_elected(candidates, node);
}

/* The previous target is chosen again only if there is no alternative. */
static bool is_better(const struct candidates *candidates, uint64_t tried, uint64_t a, uint64_t b) {
    if (a == tried || b == tried) {
        return b == tried;
    }
    if (faults_of(candidates, a) != faults_of(candidates, b)) {
        return faults_of(candidates, a) < faults_of(candidates, b);
    }
    return group_match_index(candidates->group, a) > group_match_index(candidates->group, b);
}

/* The search starts at a different voter in each shard, which spreads the shards of a node. */
static uint64_t choose_successor(const struct candidates *candidates, unsigned shard,
                                 uint64_t tried, uint64_t now_ms) {
    uint64_t best = 0;
    unsigned first = shard / candidates->n_voters;
    for (unsigned i = 0; i < candidates->n_voters; i++) {
        uint64_t node = candidates->voters[(first + i) % candidates->n_voters];
        if (is_eligible(candidates, node, now_ms) &&
            (best == 0 || is_better(candidates, tried, node, best))) {
            best = node;
        }
    }
    return best;
}

static void note_attempt(struct succession *succession, uint64_t node, uint64_t now_ms) {
    bool is_first =
        succession->wait_ms == 0 || now_ms >= succession->retry_at_ms + FITNESS_MEMORY_MS;
    uint64_t wait_ms = is_first ? SUCCESSION_RETRY_MS : 2 * succession->wait_ms;
    succession->wait_ms = wait_ms > SUCCESSION_RETRY_MAX_MS ? SUCCESSION_RETRY_MAX_MS : wait_ms;
    succession->retry_at_ms = now_ms + succession->wait_ms;
    succession->tried = node;
}

struct succession_result succession_update(struct succession *succession,
                                           const struct assessment *assessment, struct group *group,
                                           unsigned shard, unsigned faults, uint64_t now_ms) {
    const struct succession_result none = {0};
    /* The backoff outlasts the leadership, because a successor that is leaving hands it back. */
    if (now_ms < succession->retry_at_ms) {
        return none;
    }
    if (faults == 0) {
        *succession = (struct succession){0};
        return none;
    }
    if (group_role(group) != GROUP_LEADER || group_is_transferring(group) ||
        group_has_pending_config(group)) {
        return none;
    }
    struct candidates candidates = {.assessment = assessment, .group = group, .own_faults = faults};
    /* If most disks are full, no other leader could accept writes either. */
    candidates.ignored_faults = group_quorum_has_space(group) ? 0 : faults & FITNESS_DISK_LOW;
    candidates.n_voters = group_voters(group, candidates.voters);
    uint64_t to = choose_successor(&candidates, shard, succession->tried, now_ms);
    if (to == 0) {
        return none;
    }
    note_attempt(succession, to, now_ms);
    unsigned cause = faults & ~candidates.ignored_faults & ~faults_of(&candidates, to);
    return group_transfer(group, now_ms, to) ? (struct succession_result){to, cause} : none;
}
