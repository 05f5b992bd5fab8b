/* The interfaces between the parts of a replica. The shard_*_reset() functions run after the
 * replica's data has been removed from this node. */
#pragma once

#include "node/replica/shard.h"

/* ---- shard.c ---- */

uint64_t shard_now_ms(const struct shard *shard);
/* Adopts the state machine's state after a job. */
void shard_adopt_job_state(struct shard *shard, const struct job *job);
void shard_set_durable(struct shard *shard, const struct machine_state *state, struct slice config);
/* Adopts a state that has replaced the previous one. shard_note_new_state() follows once the Raft
 * group continues from it. */
void shard_replace_state(struct shard *shard, const struct job *job, struct slice config);
void shard_note_new_state(struct shard *shard);
/* These queue events for shard_take_event(). shard_note_results() takes ownership of the job. */
void shard_note_results(struct shard *shard, struct job *job);
void shard_note_reads(struct shard *shard);
void shard_note_role(struct shard *shard);
void shard_note_lead_lost(struct shard *shard);
bool shard_has_results(const struct shard *shard);
/* Whether a background job uses the files, which must not be replaced until it ends. */
bool shard_uses_files(const struct shard *shard);
/* Resumes the work that waited for such a job. */
void shard_resume_after_job(struct shard *shard);

/* ---- shard_apply.c ---- */

void shard_applier_init(struct shard *shard);
/* Submits as many committed entries as the limits allow. */
void shard_apply_committed(struct shard *shard);
void shard_apply_after(struct shard *shard, uint64_t index);
bool shard_is_fetching(const struct shard *shard);
void shard_cancel_fetch(struct shard *shard);

/* ---- shard_oversized.c ---- */

/* Returns true if the replica may read and apply the entry, which it must then begin at once. */
bool shard_claim_oversized_entry(struct shard *shard, uint64_t index, uint64_t bytes);

/* ---- shard_lead.c ---- */

/* An entry that this node has proposed for the shard itself. */
struct shard_proposal {
    uint64_t index; /* 0 if nothing was proposed */
    uint64_t term;
};

void shard_lead_init(struct shard *shard);
void shard_lead_reset(struct shard *shard);
void shard_lead_tick(struct shard *shard);
void shard_lead_on_applied(struct shard *shard);
void shard_note_applied_lag(struct shard *shard, int64_t lag_ms);
void shard_forget_applied_lag(struct shard *shard);
void shard_on_role_change(struct shard *shard);
void shard_on_clock_report(struct shard *shard, uint64_t from, const struct group_clock *clock);
uint64_t shard_inherited_index(const struct shard *shard);
/* Whether this node leads and may put times into batches. */
bool shard_has_open_clock(const struct shard *shard);
bool shard_opening_awaits_clock(const struct shard *shard);
/* Proposes a command as an entry of its own. Returns false if that is not possible now. */
bool shard_propose_command(struct shard *shard, enum command_kind kind, struct slice arg,
                           struct shard_proposal *proposal);
/* Whether that entry may still be applied. */
bool shard_proposal_is_pending(const struct shard *shard, const struct shard_proposal *proposal);
/* Proposes the batch with the current cluster time, and frees it. Sets *index only on success. */
bool shard_propose_batch(struct shard *shard, struct buffer *batch, uint64_t *index);

/* ---- shard_expiry.c ---- */

struct expiry_step {
    uint64_t index;
    uint64_t time_ms;
};

void shard_expiry_init(struct shard *shard);
/* Returns the entry and the cluster time of the latest step. */
struct expiry_step shard_expiry_step(const struct shard *shard);
/* Whether something may have to be purged at this cluster time. */
bool shard_may_need_purge(const struct shard *shard, uint64_t time_ms);
/* Proposes an empty batch, which counts as the step in flight. */
bool shard_propose_tick(struct shard *shard, uint64_t now_ms);
/* Starts the next step if one is due. */
void shard_expire(struct shard *shard, uint64_t now_ms);
/* This node no longer leads. */
void shard_abandon_expiry(struct shard *shard);

/* ---- shard_flush.c ---- */

void shard_flusher_init(struct shard *shard);
void shard_flusher_reset(struct shard *shard);
/* Accounts for the replay cost of `state`. Call it before shard->state is replaced. */
void shard_note_replay(struct shard *shard, const struct machine_state *state);
void shard_note_applied(struct shard *shard);
/* These start a flush or a compaction step if one is due. */
void shard_flush_if_due(struct shard *shard, uint64_t now_ms);
void shard_compact_if_due(struct shard *shard, uint64_t now_ms);
bool shard_is_compacting(const struct shard *shard);

/* ---- shard_log.c ---- */

void shard_retention_init(struct shard *shard);
void shard_retention_reset(struct shard *shard);
void shard_count_entry(struct shard *shard, uint64_t size);
/* Restarts that count after the given entry. */
void shard_count_log_from(struct shard *shard, uint64_t durable_index);
uint64_t shard_untruncated_bytes(const struct shard *shard);
bool shard_truncation_is_due(const struct shard *shard);
void shard_truncate_log(struct shard *shard);
/* Removes retained entries that are no longer needed, which requires no flush. */
void shard_recheck_retention(struct shard *shard, uint64_t now_ms);

/* ---- shard_snapshots.c ---- */

/* A follower that got a snapshot at `index` will need the entries after it. */
struct log_hold {
    uint64_t follower;
    uint64_t index;
    uint64_t until_ms;
};

void shard_sender_init(struct shard *shard);
void shard_sender_reset(struct shard *shard);
void shard_sender_free(struct shard *shard);
void shard_send_snapshot(struct shard *shard, uint64_t to);
/* Stops waiting for the receiver of the latest snapshot, and retaining entries for it, once that
 * is no longer useful. */
void shard_review_latest_snapshot(struct shard *shard, uint64_t now_ms);
void shard_help_full_followers(struct shard *shard, uint64_t now_ms);
/* Continues a snapshot that had to wait for a flush. */
void shard_submit_waiting_pin(struct shard *shard);
unsigned shard_snapshot_pins(const struct shard *shard);
struct log_hold shard_snapshot_hold(const struct shard *shard);

/* ---- shard_install.c ---- */

void shard_install_free(struct shard *shard);
/* Ends the quarantine, and starts the Raft group if the shard could not be opened. */
void shard_end_rebuild(struct shard *shard, uint64_t from);
void shard_resume_install(struct shard *shard);
void shard_end_installing(struct shard *shard);

/* ---- shard_quarantine.c ---- */

void shard_update_last_resort(struct shard *shard);
/* A halted replica cannot truncate its log, so it eventually stops storing entries. */
void shard_limit_halted_log(struct shard *shard);
/* The corrupt state has been replaced or removed. */
void shard_end_quarantine(struct shard *shard);
void shard_set_condition(struct shard *shard, enum group_condition condition);

/* ---- shard_bad_entry.c ---- */

void shard_guard_init(struct shard *shard);
void shard_guard_reset(struct shard *shard);
void shard_guard_free(struct shard *shard);
/* Returns the last entry that may be applied instead of `commit`. This may halt the replica. */
uint64_t shard_guard_limit(struct shard *shard, uint64_t commit);
/* Halts the replica and returns true if a failed JOB_APPLY has stopped at an invalid entry. */
bool shard_found_invalid_entry(struct shard *shard, const struct job *job);
void shard_reopen_if_due(struct shard *shard);
/* The state from before the bad entry is corrupt or has been replaced. */
void shard_forget_bad_entry(struct shard *shard);
/* Makes shard_filter_entry() remove the bad entry's operation, also in a repeated attempt. */
enum error_code shard_approve_discard(struct shard *shard, const struct recovery_point *point,
                                      struct error *error);
void shard_filter_entry(const struct shard *shard, struct job_entry *entry);

/* ---- shard_recovery.c ---- */

bool shard_awaits_recovered(const struct shard *shard, const struct snapshot_info *info);
/* Returns the last entry that the recovery applies. */
uint64_t shard_recovery_last_index(const struct shard *shard);
/* Whether a recovery is about to copy the replica's projects, so that no split may drop any. */
bool shard_recovery_holds_splits(const struct shard *shard);
/* The state is durable at the recovery point. */
void shard_on_recovered(struct shard *shard);
void shard_on_base_installed(struct shard *shard, uint64_t from);

/* ---- shard_split.c ---- */

void shard_split_init(struct shard *shard);
void shard_split_reset(struct shard *shard);
void shard_split_free(struct shard *shard);
/* Returns whether the next entry, a SPLIT, may be applied. Otherwise it blocks all entries until
 * the child exists, and shard_awaits_child() is true. */
bool shard_may_apply_split(struct shard *shard, const struct log_entry *entry);
bool shard_awaits_child(const struct shard *shard);
void shard_advance_split(struct shard *shard);
bool shard_is_preparing_split(const struct shard *shard);
bool shard_has_child_metadata(const struct shard *shard);
void shard_expire_child_metadata(struct shard *shard, uint64_t now_ms);
