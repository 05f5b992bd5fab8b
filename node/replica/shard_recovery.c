/* Moves a replica of a shard without a quorum to a recovery point (docs/recovery.md).
 *
 * The old Raft group keeps running until the new state is durable. It has no leader, so its log
 * does not change. A crash before that flush leaves an old replica, and a crash after it leaves a
 * state that is ahead of its log, which group_start() reconciles.
 *
 * Before that, or instead of it, a corrupt replica can replace its state with an older, intact one
 * (the base) and replay its log. It stays quarantined until it is back at its previous index, so
 * clients never see the older state. A crash leaves a valid replica that is merely behind.
 *
 * A replica that has halted at a bad entry takes either path from its own state, and leaves out the
 * offending operation. Its old group may have a leader, but a halted one logs no writes.
 *
 * A replica that only provides the projects of a descendant applies its log up to the first SPLIT,
 * stages a copy, and is not rebased. It then resembles the source of an interrupted recovery. */
#include "base/assert.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"
#include "raft/core/rescue.h"

enum { RETRY_MS = 1000 };

void shard_begin_recovery(struct shard *shard, const struct recovery_point *point,
                          bool uses_snapshot) {
    ASSERT(shard->recovery.step == RECOVERY_NONE);
    shard->recovery =
        (struct shard_recovery){.point = point,
                                .uses_snapshot = uses_snapshot,
                                .step = uses_snapshot ? RECOVERY_RECEIVING : RECOVERY_APPLYING};
    shard_apply_committed(shard);
}

bool shard_recovery_holds_splits(const struct shard *shard) {
    return shard->recovery.point != NULL && shard->recovery.point->only_stages;
}

uint64_t shard_recovery_last_index(const struct shard *shard) {
    if (shard_recovery_holds_splits(shard) && shard_awaits_child(shard)) {
        return shard_enqueued_index(shard);
    }
    uint64_t readable = shard->recovery.point->readable_index;
    return readable > 0 ? readable : group_last_index(shard->group);
}

bool shard_cancel_recovery(struct shard *shard) {
    if (!shard->is_replacing) {
        if (shard_recovery_holds_splits(shard)) {
            shard_split_reset(shard); /* The SPLIT that it has held may be uncommitted. */
        }
        shard->recovery = (struct shard_recovery){0};
    }
    return shard->recovery.step == RECOVERY_NONE;
}

void shard_begin_replay(struct shard *shard) {
    ASSERT(shard->recovery.step == RECOVERY_NONE);
    shard->recovery = (struct shard_recovery){.step = RECOVERY_AWAITING_BASE};
    shard_update_last_resort(shard);
}

bool shard_awaits_base(const struct shard *shard, const struct snapshot_info *info) {
    return shard->recovery.step == RECOVERY_AWAITING_BASE && shard_is_quarantined(shard) &&
           !group_is_installing(shard->group) && group_config_is_valid(info->config) &&
           rescue_log_continues(shard->options.log, shard->options.number, info->index, info->term);
}

/* A replay that ended where the replica had stopped would miss an entry that stops it again. */
static uint64_t replay_index(const struct shard *shard) {
    uint64_t index = group_is_started(shard->group) ? group_commit_index(shard->group) : 0;
    index = index > shard->settled ? index : shard->settled;
    return index > shard->bad_entry.index ? index : shard->bad_entry.index;
}

enum error_code shard_begin_discard(struct shard *shard, const struct recovery_point *point,
                                    struct error *error) {
    ASSERT(shard->recovery.step == RECOVERY_NONE);
    enum error_code code = shard_approve_discard(shard, point, error);
    if (code != ERROR_NONE) {
        return code;
    }
    shard->recovery =
        (struct shard_recovery){.step = point != NULL ? RECOVERY_APPLYING : RECOVERY_REPLAYING,
                                .point = point,
                                .replay_index = replay_index(shard),
                                .discards = true};
    shard_set_condition(shard, GROUP_CORRUPT);
    shard_apply_committed(shard);
    return ERROR_NONE;
}

void shard_on_base_installed(struct shard *shard, uint64_t from) {
    shard_forget_bad_entry(shard);
    shard->recovery.replay_index = replay_index(shard);
    shard->recovery.step = RECOVERY_REPLAYING;
    shard->recovery.base_node = from;
    shard_split_reset(shard);
    shard_flusher_reset(shard);
    shard_set_condition(shard, GROUP_CORRUPT);
    /* A newer base hides the results of some entries. The router must learn that before it sees
     * the replayed entries, or it would take those writes for lost and resend them. */
    if (shard->state.applied_index == shard->settled) {
        shard_note_new_state(shard);
    }
    shard_apply_committed(shard);
}

static bool has_applied(const struct shard *shard, uint64_t index) {
    return shard->state.applied_index >= index && !shard_is_applying(shard) &&
           !shard_has_results(shard) && !shard->is_replacing;
}

/* Without the flush, a restart would halt at the same entry again. */
static void finish_discard(struct shard *shard) {
    if (shard->durable.applied_index < shard->recovery.replay_index) {
        shard_flush(shard);
        return;
    }
    shard->recovery = (struct shard_recovery){0};
    shard_end_quarantine(shard);
    shard_note_new_state(shard);
}

/* A snapshot from a leader may end the quarantine first. */
static void advance_replay(struct shard *shard) {
    bool is_replaying = shard->recovery.step == RECOVERY_REPLAYING;
    if (!shard_is_quarantined(shard) || (is_replaying && shard_is_halted(shard))) {
        (void)shard_cancel_recovery(shard);
        return;
    }
    if (!is_replaying || !has_applied(shard, shard->recovery.replay_index)) {
        return;
    }
    if (shard->recovery.discards) {
        finish_discard(shard);
    } else {
        shard->recovery.step = RECOVERY_NONE;
        shard_end_rebuild(shard, shard->recovery.base_node);
        shard_note_new_state(shard);
    }
}

bool shard_is_at_recovery_point(const struct shard *shard) {
    return shard->recovery.reached > 0 && shard->recovery.reached == shard->state.applied_index;
}

bool shard_awaits_recovered(const struct shard *shard, const struct snapshot_info *info) {
    return shard->recovery.step == RECOVERY_RECEIVING &&
           info->index == shard->recovery.point->index && info->term == shard->recovery.point->term;
}

/* An uncommitted SPLIT may have been superseded by one at another index, whose child exists. */
bool shard_recovery_needs_child(const struct shard *shard, unsigned child) {
    const struct recovery_point *point = shard->recovery.point;
    const struct split *known = slot_map_find_split(&point->slots, child);
    return known == NULL || known->index == 0 || shard_set_has(&point->orphans, child);
}

void shard_on_recovered(struct shard *shard) {
    shard->is_replacing = true;
    shard->recovery.step = RECOVERY_DURABLE;
}

static void on_rebased(struct job *job) {
    struct shard *shard = job->data;
    if (shard_found_corruption(shard, job)) {
        shard->is_replacing = false;
        (void)shard_cancel_recovery(shard);
    } else if (job->code == ERROR_NONE && job->recovery->only_stages) {
        shard_adopt_job_state(shard, job);
        shard->recovery.step = RECOVERY_DURABLE;
    } else if (job->code == ERROR_NONE) {
        shard_replace_state(shard, job, buffer_slice(&job->config));
        shard_on_recovered(shard);
    } else if (job->code == ERROR_NOSPACE || job->code == ERROR_BUSY || job->code == ERROR_LOCKED) {
        say_warn("cannot recover a shard; retrying", "shard=%u reason=%s", job->shard,
                 job->error.message);
        shard->recovery.retry_ms = shard_now_ms(shard) + RETRY_MS;
    } else {
        assert_fatal("shard %u: cannot recover: %s", job->shard, job->error.message);
    }
    job_free(job);
}

static bool may_serve_again(const struct shard *shard) {
    return shard->recovery.discards ? !shard_is_quarantined(shard)
                                    : group_role(shard->group) == GROUP_LEADER;
}

void shard_advance_recovery(struct shard *shard) {
    struct shard_recovery *recovery = &shard->recovery;
    if (recovery->step == RECOVERY_AWAITING_BASE || recovery->step == RECOVERY_REPLAYING) {
        advance_replay(shard);
    } else if (recovery->step == RECOVERY_APPLYING &&
               (shard_is_halted(shard) || may_serve_again(shard))) {
        (void)shard_cancel_recovery(shard);
    } else if (recovery->step == RECOVERY_APPLYING &&
               has_applied(shard, shard_recovery_last_index(shard))) {
        shard_flush(shard); /* A snapshot for a backup may be waiting for it. */
        shard->is_replacing = true;
        recovery->step = RECOVERY_REBASING;
    }
    if (recovery->step == RECOVERY_REBASING && !shard_uses_files(shard) &&
        shard_now_ms(shard) >= recovery->retry_ms) {
        struct job *job = job_new(JOB_REBASE, shard->options.number, on_rebased, shard);
        job->recovery = recovery->point;
        recovery->retry_ms = UINT64_MAX;
        workers_submit(shard->options.workers, job);
    }
}

bool shard_finish_recovery(struct shard *shard) {
    const struct machine_state *state = &shard->durable;
    struct error error = {0};
    ASSERT(shard->recovery.step == RECOVERY_DURABLE);
    if (shard->recovery.point->only_stages) {
        shard->is_replacing = false;
        return shard_cancel_recovery(shard);
    }
    if (shard_has_results(shard) || !group_reset(shard->group)) {
        return false;
    }
    if (shard->recovery.uses_snapshot || shard->recovery.discards) {
        shard_end_quarantine(shard);
    }
    shard->recovery = (struct shard_recovery){.reached = state->applied_index};
    shard->is_replacing = false;
    shard_sender_reset(shard);
    shard_split_reset(shard);
    group_set_condition(shard->group, shard_now_ms(shard), shard->condition);
    if (group_start(shard->group, shard_now_ms(shard), state->applied_index, state->applied_term,
                    state->config_index, buffer_slice(&shard->durable_config),
                    &error) != ERROR_NONE) {
        assert_fatal("cannot start: %s", error.message);
    }
    shard_note_new_state(shard);
    return true;
}
