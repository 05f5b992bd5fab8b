/* What consensus needs of libraft beyond its interface. Private fields are touched here and nowhere
 * else: a new version of libraft is checked against this file. docs/replication.md lists its traps.
 */
#pragma once

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>

/* RAFT_FOLLOWER, RAFT_CANDIDATE, RAFT_LEADER. */
static inline int libraft_state(const struct raft *raft) {
    return raft->state;
}

/* Otherwise it writes a line about each message, and throws it away. */
static inline void libraft_describe_nothing(struct raft *raft) {
    raft->tracer = NULL;
}

/* The newest configuration, committed or not. */
const struct raft_configuration *libraft_configuration(const struct raft *raft);
/* The newest committed one's index; that of a newer one that is not, 0: none. */
uint64_t libraft_committed_configuration(const struct raft *raft);
uint64_t libraft_changing_configuration(const struct raft *raft);
/* libraft takes note of a committed configuration only while it knows of no newer one. Should that
 * one get lost it would go back to a configuration that is older than this: so it is put in its
 * place here. True: `config` was taken over. False: it is for RAFT_CONFIGURATION. */
bool libraft_confirm_configuration(struct raft *raft, uint64_t index,
                                   const struct raft_configuration *config);

/* The last entry that it knows to be on this disk. */
uint64_t libraft_stored(const struct raft *raft);
/* The snapshot that its log begins with, and the last entry that was cut off; 0: none. */
uint64_t libraft_snapshot_index(const struct raft *raft);
uint64_t libraft_snapshot_term(const struct raft *raft);
uint64_t libraft_cut(const struct raft *raft);
/* The entry that libraft itself submits when it is elected. */
bool libraft_is_barrier(const struct raft *raft, const struct raft_entry *batch);

/* Of a follower: also the leader of an older term; 0: none. */
uint64_t libraft_leader(const struct raft *raft);
void libraft_forget_leader(struct raft *raft);
/* Restarts a follower's election timer, and lets the follower vote for other candidates. */
void libraft_skip_election(struct raft *raft, uint64_t now_ms);
/* A leader has asked this server to take its place. */
bool libraft_transfers_to(const struct raft *raft, uint64_t server);

/* As raft_step(), but libraft does not find itself in its configuration: it elects who does, at the
 * start or when time is over. */
int libraft_step_unseen(struct raft *raft, struct raft_event *event, struct raft_update *update);
/* A candidate repeats a lost election without asking beforehand again: terms would grow as long as
 * this node is alone, and depose the leader when it comes back. */
void libraft_ask_before_election(struct raft *raft);
/* When a leader that hears of no majority gives up. */
uint64_t libraft_end_of_wait(const struct raft *raft);
/* A leader's timeout is a heartbeat's, which must leave, and at the same time the end of its wait
 * for its followers, which may have answered: what came after `heard_until_ms` is still to be read.
 */
void libraft_wait_for_answers(struct raft *raft, uint64_t now_ms, uint64_t heard_until_ms);
/* Puts another configuration in the place of the newest one, and returns that. */
struct raft_configuration libraft_swap_configuration(struct raft *raft,
                                                     struct raft_configuration config);
/* Of one that does not lead: its election timeout is over now. False: it waits for real votes. */
bool libraft_end_wait(struct raft *raft, uint64_t now_ms);
