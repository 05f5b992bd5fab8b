/* Halts a replica at a log entry that it cannot apply, and discards the offending operation when a
 * recovery orders it (docs/bad-entries.md).
 *
 * Unlike a corrupt replica, such a replica has a consistent state from before the entry. It can
 * therefore be verified, and can be the source of a recovery. */
#include <inttypes.h>

#include "base/assert.h"
#include "node/machine/persist/recovery.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

struct shard_guard {
    struct death_watch *watch;
    struct death_record *record; /* NULL unless an entry is a suspect */
    bool needs_reopening;        /* The machine has stopped in the middle of an invalid entry. */
    uint64_t safe_index;         /* the last entry that the halted replica may apply */
    uint64_t next_trial_ms;
};

void shard_guard_init(struct shard *shard) {
    shard->guard = mem_zalloc(1, sizeof *shard->guard);
    shard->guard->watch = death_watch_new(shard->options.deaths, shard->options.number);
    shard->guard->record = death_record_open(shard->options.deaths, shard->options.number);
}

void shard_guard_free(struct shard *shard) {
    death_watch_free(shard->guard->watch);
    mem_free(shard->guard->record);
    mem_free(shard->guard);
}

struct death_watch *shard_death_watch(const struct shard *shard) {
    return shard->guard->watch;
}

/* --- halting ---------------------------------------------------------------------------------- */

static void end_trial(struct shard *shard) {
    if (shard->options.replay->on_trial == shard) {
        shard->options.replay->on_trial = NULL;
    }
}

static void drop_record(struct shard *shard) {
    if (shard->guard->record != NULL) {
        death_record_remove(shard->options.deaths->dir, shard->options.number);
        mem_free(shard->guard->record);
        shard->guard->record = NULL;
        end_trial(shard);
    }
}

void shard_forget_bad_entry(struct shard *shard) {
    shard->bad_entry = (struct bad_entry){0};
    shard->guard->needs_reopening = false;
    shard->guard->safe_index = 0;
}

void shard_guard_reset(struct shard *shard) {
    shard_forget_bad_entry(shard);
    drop_record(shard);
}

static void halt(struct shard *shard, struct bad_entry entry,
                 const struct bad_entry_project *project, const char *reason) {
    shard->bad_entry = entry;
    shard->bad_project = *project;
    say_error("replica halted at a bad entry",
              "shard=%u entry=%" PRIu64 " operation=%u project=%s cause=%s reason=%s detail=%s",
              shard->options.number, entry.index, entry.operation, project->name,
              bad_entry_cause_name(entry.cause), reason,
              "unless a peer has applied the entry, run invoke-kv cluster recover --discard; see "
              "docs/bad-entries.md");
    shard_set_condition(shard, GROUP_HALTED);
}

bool shard_found_invalid_entry(struct shard *shard, const struct job *job) {
    struct bad_entry bad = {.index = job->work.index, .cause = BAD_ENTRY_INVALID};
    const struct job_entry *entry = job_find_entry(job, bad.index);
    if (entry == NULL || entry->kind != MACHINE_COMMANDS ||
        !bad_entry_find_invalid(payload_slice(entry->payload), &bad.operation)) {
        return false;
    }
    shard->guard->needs_reopening = true;
    shard->guard->safe_index = shard->recovery.discards ? 0 : bad.index - 1;
    /* The discard of a later fatal operation removes the invalid ones too. */
    if (shard->bad_entry.cause != BAD_ENTRY_FATAL || shard->recovery.discards) {
        const struct bad_entry_project project =
            bad_entry_project(payload_slice(entry->payload), bad.operation);
        halt(shard, bad, &project, job->error.message);
    }
    return true;
}

bool shard_is_reopening(const struct shard *shard) {
    return shard->guard->needs_reopening;
}

static void on_reopened(struct job *job) {
    struct shard *shard = job->data;
    shard->is_replacing = false;
    shard->guard->needs_reopening = false;
    if (job->code == ERROR_NONE) {
        shard_replace_state(shard, job, buffer_slice(&job->config));
        shard_split_reset(shard);
        shard_apply_committed(shard);
    } else if (!shard_found_corruption(shard, job)) {
        assert_fatal("shard %u: cannot reopen: %s", job->shard, job->error.message);
    }
    job_free(job);
}

void shard_reopen_if_due(struct shard *shard) {
    if (shard->guard->needs_reopening && !shard->stopped && !shard->is_replacing &&
        !shard_is_applying(shard) && !shard_uses_files(shard) && shard_snapshot_pins(shard) == 0) {
        shard->is_replacing = true;
        shard_cancel_fetch(shard);
        workers_submit(shard->options.workers,
                       job_new(JOB_INSTALL, shard->options.number, on_reopened, shard));
    }
}

/* A replica that halted before its group had started would neither vote nor store entries. */
static void review_record(struct shard *shard) {
    const struct death_record *record = shard->guard->record;
    /* Until a suspect is flushed, every restart applies it again. */
    uint64_t done =
        record->recovery_index != 0 ? shard->state.applied_index : shard->state.flushed_index;
    if (death_record_is_obsolete(record, done)) {
        drop_record(shard);
    } else if (shard_is_halted(shard)) {
        end_trial(shard);
    } else if (!shard->recovery.discards && group_is_started(shard->group) &&
               death_record_halts(record, shard->options.deaths->environment)) {
        bool was_interrupted = record->recovery_index != 0;
        shard->guard->safe_index = was_interrupted ? 0 : record->entry.index - 1;
        halt(shard, record->entry, &record->project,
             was_interrupted ? "a discard was interrupted"
                             : "the process has died repeatedly while applying this entry");
    }
}

/* --- trials ----------------------------------------------------------------------------------- */

/* A suspect must not be blamed for the memory of other entries, so it is retried in a *trial*. All
 * replicas of the node stop applying entries and flush. The suspect then runs alone, and the others
 * continue when it has been flushed too. */
static uint64_t limit_for_trial(struct shard *shard, uint64_t commit) {
    struct replay_budget *replay = shard->options.replay;
    uint64_t suspect = shard_suspect_index(shard);
    bool is_due =
        suspect > shard->state.applied_index && suspect <= commit && !shard->recovery.discards;
    if (replay->on_trial == NULL && is_due && suspect == shard->state.applied_index + 1 &&
        shard_now_ms(shard) >= shard->guard->next_trial_ms) {
        replay->on_trial = shard;
        replay->is_trial_alone = false;
    }
    if (replay->on_trial != NULL) {
        return replay->on_trial == shard && replay->is_trial_alone && is_due ? suspect : 0;
    }
    return is_due ? suspect - 1 : commit;
}

/* Returns whether the replica has released all the memory that it can. */
static bool flush_until_idle(struct shard *shard) {
    if (shard_is_applying(shard) || shard_is_fetching(shard)) {
        return false;
    }
    shard_flush(shard);
    return !shard_is_flushing(shard) || shard_cannot_write_files(shard);
}

void shard_advance_trial(struct replay_budget *replay, struct shard *replicas,
                         const struct shard_set *active) {
    enum { TRIAL_RETRY_MS = 2000 };
    struct shard *shard = replay->on_trial;
    if (shard != NULL && !replay->is_trial_alone) {
        bool are_idle = true;
        SHARD_SET_EACH (i, active) {
            are_idle &= flush_until_idle(&replicas[i]);
        }
        replay->is_trial_alone = are_idle;
    } else if (shard != NULL && flush_until_idle(shard)) {
        /* A replica that waits for something, such as disk space, must not stop the others. */
        shard->guard->next_trial_ms = shard_now_ms(shard) + TRIAL_RETRY_MS;
        end_trial(shard);
    }
}

uint64_t shard_suspect_index(const struct shard *shard) {
    const struct death_record *record = shard->guard->record;
    return record != NULL && !shard_is_halted(shard) ? record->entry.index : 0;
}

uint64_t shard_guard_limit(struct shard *shard, uint64_t commit) {
    const struct shard_guard *guard = shard->guard;
    if (guard->record != NULL) {
        review_record(shard);
    }
    if (!shard_is_halted(shard)) {
        return limit_for_trial(shard, commit);
    }
    if (guard->needs_reopening || guard->safe_index == 0 ||
        shard->options.replay->on_trial != NULL) {
        return 0;
    }
    /* The other shards rely on the credentials and the feature level in the earlier entries. */
    uint64_t committed = group_commit_index(shard->group);
    return committed < guard->safe_index ? committed : guard->safe_index;
}

/* --- discarding ------------------------------------------------------------------------------- */

enum error_code shard_prepare_discard(struct shard *shard, uint64_t recovery_index,
                                      struct error *error) {
    struct death_record *record = shard->guard->record;
    const struct bad_entry bad = shard->bad_entry;
    if (bad.cause != BAD_ENTRY_FATAL || record == NULL) {
        return ERROR_NONE;
    }
    record->recovery_index = recovery_index;
    return death_record_save(shard->options.deaths->dir, shard->options.number, record, error);
}

enum error_code shard_approve_discard(struct shard *shard, const struct recovery_point *point,
                                      struct error *error) {
    struct death_record *record = shard->guard->record;
    const struct bad_entry bad = shard->bad_entry;
    if (bad.cause == BAD_ENTRY_INVALID) {
        return ERROR_NONE;
    }
    if (bad.cause == BAD_ENTRY_NONE || record == NULL || point == NULL) {
        return error_set(error, ERROR_MISMATCH, "the replica has changed since the plan was made");
    }
    if (!discard_list_add(&record->discards,
                          (struct discard){bad.index, shard->options.number, bad.operation})) {
        return error_set(error, ERROR_TOOBIG,
                         "at most %d operations can be discarded; give the node more memory",
                         DISCARDS_MAX);
    }
    return shard_prepare_discard(shard, point->index, error);
}

static void log_discard(unsigned shard, struct bad_entry discarded, const char *project) {
    say_warn("operation discarded", "shard=%u entry=%" PRIu64 " operation=%u project=%s cause=%s",
             shard, discarded.index, discarded.operation, project,
             bad_entry_cause_name(discarded.cause));
}

void shard_filter_entry(const struct shard *shard, struct job_entry *entry) {
    const struct death_record *record = shard->guard->record;
    struct payload *filtered =
        bad_entry_discard(shard->options.number, entry->index, payload_slice(entry->payload),
                          record != NULL ? &record->discards : NULL, log_discard);
    if (filtered != NULL) {
        payload_unref(entry->payload);
        entry->payload = filtered;
    }
}
