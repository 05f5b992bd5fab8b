/* Shared by shard.c and the shard_*.c beside it. */
#pragma once

#include "node/replica/shard.h"

uint64_t shard_now_of(const struct shard *shard);
/* Takes over the state machine's state after a job. */
void shard_take_state(struct shard *shard, const struct job *job);
/* Hands committed entries to the state machine, within bounds. */
void shard_pump(struct shard *shard);

/* Proposes a command with this argument as an entry of its own. False: not now. */
bool shard_ask(struct shard *shard, enum command_kind kind, struct slice arg,
               struct shard_asked *asked);
/* It may still be applied. */
bool shard_is_asked(const struct shard *shard, const struct shard_asked *asked);

/* Whether this node leads and may put times into batches. */
bool shard_has_opened(const struct shard *shard);
/* Proposes the batch with the current cluster time, and frees it. Sets *index only on success. */
bool shard_propose_batch(struct shard *shard, struct buffer *batch, uint64_t now_ms,
                         uint64_t *index);

/* shard_expiry.c */

/* Whether something may have to be purged at this cluster time. */
bool shard_has_expired(const struct shard *shard, uint64_t time_ms);
/* Proposes an empty batch, which counts as the step in flight. */
bool shard_propose_tick(struct shard *shard, uint64_t now_ms);
/* Starts the next step if one is due. */
void shard_expire(struct shard *shard, uint64_t now_ms);
/* This node no longer leads. */
void shard_abandon_expiry(struct shard *shard);

/* shard_split.c */
/* The next entry is a SPLIT. False: it waits until the child is made, and no other may pass. */
bool shard_may_pass(struct shard *shard, const struct log_entry *entry);
void shard_go_on_splitting(struct shard *shard);
void shard_drop_old_spares(struct shard *shard, uint64_t now_ms);
void shard_end_waiting(struct shard *shard);

/* shard_flush.c */

/* The state machine's new state says so much, while shard->state has what it said before. What is
 * not committed will be. */
void shard_note_replay(struct shard *shard, const struct machine_state *state);
/* Notes that entries were applied. */
void shard_note_applied(struct shard *shard);
/* Commits when it is time, and merges. */
void shard_commit_due(struct shard *shard, uint64_t now_ms);
void shard_merge_due(struct shard *shard, uint64_t now_ms);
/* Commits and merges under way have to end before files are replaced. */
bool shard_uses_files(const struct shard *shard);
/* shard_commit() for which nobody waits. */
void shard_commit_at_leisure(struct shard *shard);
/* Does what waited for them. */
void shard_go_on(struct shard *shard);

static inline void shard_note_event(const struct shard *shard) {
    shard_set_add(shard->options.with_events, shard->options.number);
}

/* shard_log.c */

/* The job has committed: the log may be cut behind it. */
void shard_note_commit(struct shard *shard, const struct job *job);
/* What was kept for somebody may be wanted no more. That needs no commit. */
void shard_cut_again(struct shard *shard, uint64_t now_ms);
bool shard_cut_is_due(const struct shard *shard, uint64_t now_ms);
/* It is cut behind that entry: what counts for its length begins there. */
void shard_count_log_from(struct shard *shard, uint64_t durable_index);

/* shard_snapshots.c */

void shard_send_snapshot(struct shard *shard, uint64_t to);
void shard_help_full_followers(struct shard *shard, uint64_t now_ms);
/* Goes on with a snapshot that had to wait for a commit. */
void shard_submit_waiting_pin(struct shard *shard);
/* The job has put another state in place, which has this configuration; ... */
void shard_take_place(struct shard *shard, const struct job *job, struct slice config);
/* ... and the group goes on behind it. */
void shard_note_new_state(struct shard *shard);
void shard_end_installing(struct shard *shard);
void shard_verify_received(struct shard *shard);
