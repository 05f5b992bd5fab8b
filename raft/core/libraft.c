#include "raft/core/libraft.h"

const struct raft_configuration *libraft_configuration(const struct raft *raft) {
    return &raft->configuration;
}

uint64_t libraft_committed_configuration(const struct raft *raft) {
    return raft->configuration_committed_index;
}

uint64_t libraft_changing_configuration(const struct raft *raft) {
    return raft->configuration_uncommitted_index;
}

bool libraft_confirm_configuration(struct raft *raft, uint64_t index,
                                   const struct raft_configuration *config) {
    if (index <= raft->configuration_committed_index ||
        index >= raft->configuration_uncommitted_index) {
        return false;
    }
    raft_configuration_close(&raft->configuration_committed);
    raft->configuration_committed = *config;
    raft->configuration_committed_index = index;
    return true;
}

uint64_t libraft_durable_index(const struct raft *raft) {
    return raft->last_stored;
}

uint64_t libraft_snapshot_index(const struct raft *raft) {
    return raft->trail.snapshot.index;
}

uint64_t libraft_snapshot_term(const struct raft *raft) {
    return raft->trail.snapshot.term;
}

uint64_t libraft_truncated_index(const struct raft *raft) {
    return raft->trail.offset;
}

bool libraft_is_barrier(const struct raft *raft, const struct raft_entry *batch) {
    return batch == &raft->barrier;
}

uint64_t libraft_leader(const struct raft *raft) {
    return raft->follower_state.current_leader.id;
}

void libraft_forget_leader(struct raft *raft) {
    raft->follower_state.current_leader.id = 0;
}

void libraft_skip_election(struct raft *raft, uint64_t now_ms) {
    libraft_forget_leader(raft);
    raft->election_timer_start = now_ms;
}

bool libraft_transfers_to(const struct raft *raft, uint64_t server) {
    return raft->leader_state.transferring && raft->leader_state.transferee == server;
}

int libraft_step_as_non_member(struct raft *raft, struct raft_event *event,
                               struct raft_update *update) {
    raft_id self = raft->id;
    raft->id = 0;
    int rv = raft_step(raft, event, update);
    raft->id = self;
    return rv;
}

int libraft_start(struct raft *raft, const struct raft_event *event, struct raft_update *update) {
    struct raft_event without_term = *event;
    without_term.start.term = 0;
    int rv = libraft_step_as_non_member(raft, &without_term, update);
    raft->current_term = event->start.term;
    return rv;
}

void libraft_begin_own_term(struct raft *raft) {
    raft->current_term++;
    raft->voted_for = raft->id;
    libraft_forget_leader(raft);
}

void libraft_require_pre_vote(struct raft *raft) {
    raft->candidate_state.in_pre_vote = true;
    raft->candidate_state.disrupt_leader = false;
}

uint64_t libraft_quorum_deadline(const struct raft *raft) {
    return raft->election_timer_start + raft->election_timeout;
}

void libraft_defer_quorum_check(struct raft *raft, uint64_t now_ms, uint64_t heard_until_ms) {
    uint64_t end_ms = libraft_quorum_deadline(raft);
    if (now_ms >= end_ms && heard_until_ms < end_ms) {
        raft->election_timer_start = now_ms - raft->election_timeout + 1;
    }
}

struct raft_configuration libraft_swap_configuration(struct raft *raft,
                                                     struct raft_configuration config) {
    struct raft_configuration own = raft->configuration;
    raft->configuration = config;
    return own;
}

bool libraft_expire_election_timer(struct raft *raft, uint64_t now_ms) {
    if (raft->state == RAFT_CANDIDATE && !raft->candidate_state.in_pre_vote) {
        return false;
    }
    raft->election_timer_start = now_ms - (raft_timeout(raft) - raft->election_timer_start);
    return true;
}
