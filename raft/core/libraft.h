/* All access to libraft's private fields. Review this module when upgrading libraft.
 * raft/README.md lists the behavior that it works around. */
#pragma once

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

/* RAFT_FOLLOWER, RAFT_CANDIDATE, RAFT_LEADER. */
static inline int libraft_state(const struct raft *raft) {
    return raft->state;
}

/* Disables tracing. Otherwise libraft formats and discards a line for every message. */
static inline void libraft_disable_tracing(struct raft *raft) {
    raft->tracer = NULL;
}

/* The newest configuration, committed or not. */
const struct raft_configuration *libraft_configuration(const struct raft *raft);
/* Return the index of the last committed configuration, and that of the uncommitted one or 0. */
uint64_t libraft_committed_configuration(const struct raft *raft);
uint64_t libraft_changing_configuration(const struct raft *raft);
/* libraft records a committed configuration only if no newer one is pending. If the newer one were
 * then discarded, it would roll back too far. In that case, this function stores `config`, takes
 * ownership of it and returns true. Otherwise the caller must pass it in a RAFT_CONFIGURATION
 * event. */
bool libraft_confirm_configuration(struct raft *raft, uint64_t index,
                                   const struct raft_configuration *config);

/* Returns the last index that libraft knows to be durable locally. */
uint64_t libraft_durable_index(const struct raft *raft);
/* Return the last snapshot's index and term, and the last truncated index. Each is 0 if there is
 * none. */
uint64_t libraft_snapshot_index(const struct raft *raft);
uint64_t libraft_snapshot_term(const struct raft *raft);
uint64_t libraft_truncated_index(const struct raft *raft);
/* Returns true for the barrier entry that libraft submits after winning an election. */
bool libraft_is_barrier(const struct raft *raft, const struct raft_entry *batch);

/* Returns a follower's last known leader, which may be from an older term, or 0. */
uint64_t libraft_leader(const struct raft *raft);
void libraft_forget_leader(struct raft *raft);
/* Restarts a follower's election timer, and lets the follower vote for other candidates. */
void libraft_skip_election(struct raft *raft, uint64_t now_ms);
/* Returns true if this leader has told `server` to take over. */
bool libraft_transfers_to(const struct raft *raft, uint64_t server);

/* Like raft_step(), but hides this node from its own configuration, so that it does not campaign at
 * startup or after a timeout. */
int libraft_step_as_non_member(struct raft *raft, struct raft_event *event,
                               struct raft_update *update);
/* Steps RAFT_START, always as a follower. libraft formats the range of the log into a buffer that
 * long terms and indexes overflow. It skips that in term 0, so the term is set afterwards. */
int libraft_start(struct raft *raft, const struct raft_event *event, struct raft_update *update);
/* Moves a follower to the next term, in which it has voted for itself. The caller saves both. */
void libraft_begin_own_term(struct raft *raft);
/* Forces a new pre-vote. libraft repeats a failed election without one, so an isolated candidate
 * would keep raising its term and depose the leader when it reconnects. */
void libraft_require_pre_vote(struct raft *raft);
/* Returns the time at which a leader without contact to a quorum steps down. */
uint64_t libraft_quorum_deadline(const struct raft *raft);
/* A leader's timeout both sends heartbeats and checks for a quorum. This postpones only the check
 * while replies that arrived after `heard_until_ms` may still be unread. */
void libraft_defer_quorum_check(struct raft *raft, uint64_t now_ms, uint64_t heard_until_ms);
/* Replaces the current configuration and returns the old one. */
struct raft_configuration libraft_swap_configuration(struct raft *raft,
                                                     struct raft_configuration config);
/* Expires the election timer of a non-leader. Returns false and does nothing during a real
 * election, as opposed to a pre-vote. */
bool libraft_expire_election_timer(struct raft *raft, uint64_t now_ms);
