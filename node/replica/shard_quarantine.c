/* Takes a replica with corrupt files out of service until it is rebuilt (docs/corruption.md).
 *
 * Quarantine changes nothing on disk. The term, the vote and the log stay valid, and the files stay
 * in place until a verified snapshot replaces them, so a crash needs no recovery of its own.
 *
 * A quarantined follower applies no entries. A snapshot that is taken after it has stopped is
 * therefore never older than its state, and its log has all entries that follow the snapshot. */
#include "base/assert.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"
#include "os/clock.h"

void shard_set_condition(struct shard *shard, enum group_condition condition) {
    shard->condition = condition;
    shard->apply_limit = 0;
    shard->repair = REPAIR_POSSIBLE;
    shard->is_paused = false;
    group_set_condition(shard->group, shard_now_ms(shard), condition);
    shard_update_last_resort(shard);
    shard_note_role(shard);
    shard_note_reads(shard);
}

void shard_update_last_resort(struct shard *shard) {
    bool serves = shard->condition == GROUP_CORRUPT && !shard->is_paused &&
                  shard->recovery.step == RECOVERY_NONE &&
                  group_is_last_resort(shard->group, shard_now_ms(shard));
    if (serves == shard->is_last_resort) {
        return;
    }
    shard->is_last_resort = serves;
    shard_note_role(shard);
    if (serves) {
        say_error("no healthy replica can lead; serving the intact data", "shard=%u detail=%s",
                  shard->options.number,
                  "requests that need the corrupt data fail; start any nodes that are down, and "
                  "see docs/corruption.md");
    }
}

void shard_limit_halted_log(struct shard *shard) {
    enum { FLUSH_INTERVALS = 4 };
    if (shard_is_halted(shard) && shard_log_cost(shard, shard_enqueued_index(shard)) >
                                      FLUSH_INTERVALS * shard->options.snapshot_log_bytes) {
        group_decline_entries(shard->group);
    }
}

static void quarantine(struct shard *shard, enum group_condition condition, const char *activity,
                       const char *reason) {
    if (!shard_is_quarantined(shard)) {
        shard->stats.corruptions++;
        shard->stats.quarantined_at_ms = clock_wall_ms();
    }
    say_error(
        "corrupt replica quarantined", "shard=%u halted=%s while=%s reason=%s detail=%s",
        shard->options.number, condition == GROUP_HALTED ? "yes" : "no", activity, reason,
        "it is rebuilt automatically if a peer has a healthy replica; see docs/corruption.md");
    shard_set_condition(shard, condition);
}

void shard_quarantine(struct shard *shard, enum group_condition condition, const char *activity,
                      const char *reason) {
    if (condition > shard->condition) {
        quarantine(shard, condition, activity, reason);
    }
}

void shard_quarantine_unopened(struct shard *shard, uint64_t file_bytes, const char *reason) {
    shard->room.file_bytes = file_bytes;
    shard_quarantine(shard, GROUP_HALTED, "opening the shard", reason);
}

void shard_set_repair(struct shard *shard, enum shard_repair repair) {
    shard->repair = repair;
}

void shard_set_paused(struct shard *shard, bool is_paused) {
    shard->is_paused = is_paused;
}

uint64_t shard_take_corrupt_source(struct shard *shard) {
    uint64_t source = shard->corrupt_source;
    shard->corrupt_source = 0;
    return source;
}

bool shard_found_corruption(struct shard *shard, const struct job *job) {
    if (job->code != ERROR_CORRUPT) {
        return false;
    }
    if (shard_is_reopening(shard)) {
        return true; /* The job was queued behind an invalid entry. */
    }
    if (shard_has_bad_entry(shard)) {
        shard_forget_bad_entry(shard);
        quarantine(shard, GROUP_HALTED, job_activity(job->kind), job->error.message);
        return true;
    }
    shard_quarantine(shard, job->has_halted ? GROUP_HALTED : GROUP_CORRUPT, job_activity(job->kind),
                     job->error.message);
    return true;
}

void shard_end_quarantine(struct shard *shard) {
    shard_guard_reset(shard);
    if (shard_is_quarantined(shard)) {
        shard_flusher_reset(shard);
        shard_abandon_expiry(shard);
        shard_set_condition(shard, GROUP_HEALTHY);
    }
}

uint64_t shard_rebuild_index(const struct shard *shard) {
    uint64_t truncated = log_state(shard->options.log, shard->options.number).first - 1;
    uint64_t index =
        truncated > shard_enqueued_index(shard) ? truncated : shard_enqueued_index(shard);
    return index > shard->bad_entry.index ? index : shard->bad_entry.index;
}

/* Logs that share an entry are identical up to it. */
void shard_note_committed(struct shard *shard, struct log_position entry) {
    uint64_t term = 0;
    enum log_entry_kind kind;
    if (group_is_started(shard->group) && group_leader(shard->group) == 0 &&
        entry.index > shard->known_commit &&
        log_lookup(shard->options.log, shard->options.number, entry.index, &term, &kind) &&
        term == entry.term) {
        shard->known_commit = entry.index;
        shard_apply_committed(shard);
    }
}

void shard_catch_up(struct shard *shard) {
    shard->apply_limit = group_commit_index(shard->group);
    shard_apply_committed(shard);
}

static void on_discarded(struct job *job) {
    struct shard *shard = job->data;
    if (job->code != ERROR_NONE) {
        assert_fatal("shard %u: cannot remove the corrupt files: %s", shard->options.number,
                     job->error.message);
    }
    shard->options.port.discard(shard->options.port.data, job->path);
    shard->room = (struct machine_disk_usage){0};
    shard->is_replacing = false;
    job_free(job);
}

void shard_discard_files(struct shard *shard) {
    if (!shard_is_bypassed(shard) || shard->stopped || shard->is_replacing ||
        shard_uses_files(shard) || shard_snapshot_pins(shard) > 0) {
        return;
    }
    say_warn("deleting a corrupt replica to make room for its replacement", "shard=%u",
             shard->options.number);
    shard_forget_bad_entry(shard);
    shard_set_condition(shard, GROUP_HALTED);
    shard->is_replacing = true;
    struct job *job = job_new(JOB_DISCARD_CORRUPT, shard->options.number, on_discarded, shard);
    job->snapshot.number = ++shard->n_snapshots;
    workers_submit(shard->options.workers, job);
}

static void on_scrubbed(struct job *job) {
    struct shard_scrub *scrub = job->data;
    struct shard *shard = scrub->shard;
    shard->is_scrubbing = false;
    (void)shard_found_corruption(shard, job);
    scrub->done(scrub, job);
    job_free(job);
    shard_resume_after_job(shard);
}

static void submit_scrub(struct shard_scrub *scrub, struct machine_export *export) {
    const struct shard *shard = scrub->shard;
    struct job *job = job_new(JOB_SCRUB, shard->options.number, on_scrubbed, scrub);
    scrub->cursor.is_urgent = scrub->cursor.is_urgent || shard->disk_is_low;
    job->scrub = &scrub->cursor;
    job->snapshot.export = export;
    workers_submit(shard->options.workers, job);
}

static void on_pinned_for_scrub(struct job *job) {
    if (job->code != ERROR_NONE) {
        on_scrubbed(job);
        return;
    }
    submit_scrub(job->data, job->snapshot.export);
    job->snapshot.export = NULL;
    job_free(job);
}

bool shard_scrub(struct shard_scrub *scrub) {
    struct shard *shard = scrub->shard;
    if (shard->stopped || shard->is_scrubbing || shard->is_replacing ||
        shard->state.applied_index == 0) {
        return false;
    }
    shard->is_scrubbing = true;
    if (scrub->cursor.phase == SCRUB_PIN) {
        workers_submit(shard->options.workers, job_new(JOB_PIN_SNAPSHOT, shard->options.number,
                                                       on_pinned_for_scrub, scrub));
    } else {
        submit_scrub(scrub, NULL);
    }
    return true;
}
