/* Schedules flushes and compactions. At most one of each is in flight.
 *
 * The longer a flush waits, the more updates of a row it combines, and the more entries must be
 * replayed after a crash. Once it is durable, shard_log.c can truncate the log. */
#include "base/assert.h"
#include "base/checked.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

enum {
    IDLE_MS = 10000,            /* idle time before a flush, so that a burst needs only one */
    LOW_DISK_IDLE_MS = 200,     /* replaces IDLE_MS while the disk is nearly full */
    FLUSH_DELAY_MAX_MS = 30000, /* the maximum time that an entry waits for a flush */
    RETRY_MS = 500,             /* the delay after a failed job */
    LOG_INTERVAL_MS = 60000,    /* the minimum interval between log messages about such failures */
    IDLE_COMPACTION_MS = 5000,  /* idle time after which compaction reclaims more space */
    APPLY_PAUSE_MS = 5          /* the pause between apply jobs while compaction is behind */
};

struct shard_flusher {
    bool is_flushing;
    bool is_writing;       /* The flush has frozen the memtable and is writing it. */
    bool needs_disk_alone; /* The last flush found the disk full beside a compaction. */
    bool is_alone;         /* No compaction starts beside the flush in flight. */
    uint64_t began_ms;     /* of the latest flush */
    uint64_t throttle_ms;  /* of the flush in flight */
    uint64_t live_bytes;   /* when that flush began */
    uint64_t due_ms;       /* the deadline for the next flush; 0 if nothing is unflushed */
    uint64_t last_applied_ms;

    bool is_compacting;
    bool has_compacted_all;    /* The last step found nothing to do. */
    bool has_compacted_idle;   /* That step also applied the stricter rules for an idle shard. */
    uint64_t corrupt_until_ms; /* A compaction that hit corruption is not repeated before then. */
    uint64_t compact_again_ms; /* when has_compacted_all expires */

    /* The latest flush that was larger than the free space: see note_overflow(). */
    struct overflow {
        uint64_t free_bytes;
        uint64_t live_bytes;
        uint64_t until_ms;
    } overflow;

    uint64_t retry_after_ms; /* 0 unless the last job failed */
    uint64_t quiet_until_ms; /* limits how often such a failure is logged */
};

void shard_flusher_init(struct shard *shard) {
    shard->flusher = mem_zalloc(1, sizeof *shard->flusher);
}

void shard_flusher_reset(struct shard *shard) {
    shard->flusher->due_ms = 0;
    shard->flusher->overflow = (struct overflow){0};
    shard->flusher->retry_after_ms = 0;
    shard->flusher->corrupt_until_ms = 0;
}

bool shard_is_flushing(const struct shard *shard) {
    return shard->flusher->is_flushing;
}

bool shard_is_compacting(const struct shard *shard) {
    return shard->flusher->is_compacting;
}

bool shard_cannot_write_files(const struct shard *shard) {
    return shard->flusher->retry_after_ms > 0;
}

/* Less than this makes no difference to a disk that has min_free_disk left. */
static uint64_t negligible_bytes(const struct shard *shard) {
    return shard->options.min_free_bytes / 8;
}

bool shard_has_expanded(const struct shard *shard) {
    return shard->state.grown_bytes > shard->state.logged_bytes + negligible_bytes(shard);
}

bool shard_accepts_only_clears(const struct shard *shard) {
    return shard->state.stranded_bytes > 0 &&
           workers_stranding(shard->options.workers, shard->options.number) ==
               STRANDING_ONLY_CLEARS;
}

static uint64_t live_bytes(const struct shard *shard) {
    return shard->state.used_bytes + shard->state.page_bytes;
}

/* Each attempt at such a flush fills the disk for a moment, during which deletions fail. It is
 * therefore repeated only rarely, unless the disk has gained space or data has been deleted. A
 * failure beside a compaction of any shard proves nothing, so the next attempt runs without one. */
static void note_overflow(struct shard *shard, uint64_t free_bytes) {
    enum { OVERFLOW_RETRY_MS = 60000 };
    struct replay_budget *node = shard->options.replay;
    if (free_bytes <= negligible_bytes(shard) || free_bytes >= shard->state.memtable_bytes) {
        return;
    }
    if (node->compactions.in_flight > 0 ||
        node->compactions.failed_ms >= shard->flusher->began_ms) {
        shard->flusher->needs_disk_alone = true;
        node->compactions.paused_until_ms = shard_now_ms(shard) + 2 * (uint64_t)RETRY_MS;
    } else {
        shard->flusher->overflow =
            (struct overflow){.free_bytes = free_bytes,
                              .live_bytes = shard->flusher->live_bytes,
                              .until_ms = shard_now_ms(shard) + OVERFLOW_RETRY_MS};
    }
}

/* Returns the free space without which a flush is not attempted. Followers stop storing entries
 * below half of min_free_disk, so a flush that went that far would prevent the deletion of the data
 * that it has written. */
static uint64_t space_for_flush(const struct shard *shard) {
    const struct overflow *overflow = &shard->flusher->overflow;
    bool would_overflow = shard_now_ms(shard) < overflow->until_ms &&
                          live_bytes(shard) + negligible_bytes(shard) >= overflow->live_bytes;
    uint64_t for_retry = would_overflow ? overflow->free_bytes + negligible_bytes(shard) : 0;
    uint64_t for_growth = shard_has_expanded(shard)
                              ? shard->state.grown_bytes + shard->options.min_free_bytes / 4 * 3
                              : 0;
    return for_retry > for_growth ? for_retry : for_growth;
}

static void submit(struct shard *shard, enum job_kind kind, void (*done)(struct job *job)) {
    workers_submit(shard->options.workers, job_new(kind, shard->options.number, done, shard));
}

/* A full disk is not fatal: nothing became durable, and the next attempt includes all changes. */
static bool job_succeeded(struct shard *shard, const struct job *job, const char *what) {
    if (shard_found_corruption(shard, job)) {
        return false;
    }
    if (job->code != ERROR_NONE && job->code != ERROR_NOSPACE && job->code != ERROR_BUSY &&
        job->code != ERROR_LOCKED) {
        assert_fatal("shard %u: cannot %s: %s", shard->options.number, what, job->error.message);
    }
    uint64_t now_ms = shard_now_ms(shard);
    if (job->code != ERROR_NONE && now_ms >= shard->flusher->quiet_until_ms) {
        shard->flusher->quiet_until_ms = now_ms + LOG_INTERVAL_MS;
        say_info("cannot write to the shard's files; retrying", "shard=%u reason=%s",
                 shard->options.number, job->error.message);
    }
    shard->flusher->retry_after_ms = job->code != ERROR_NONE ? now_ms + RETRY_MS : 0;
    return job->code == ERROR_NONE;
}

/* ---- flushes ---- */

static void set_flushing(struct shard *shard, bool is_flushing) {
    struct shard_flusher *flusher = shard->flusher;
    shard->options.replay->compactions.lone_flushes -= flusher->is_alone;
    flusher->is_flushing = is_flushing;
    flusher->is_alone = is_flushing && flusher->needs_disk_alone;
    flusher->needs_disk_alone &= !is_flushing;
    shard->options.replay->compactions.lone_flushes += flusher->is_alone;
}

static void flush_ended(struct job *job) {
    struct shard *shard = job->data;
    shard_adopt_job_state(shard, job);
    shard->room = job->has_halted ? shard->room : job->room;
    set_flushing(shard, false);
    shard->flusher->has_compacted_all = false;
    if (job->is_written && job_succeeded(shard, job, "flush")) {
        CHECKED_ASSERT(job->flushed.applied_index >= shard->durable.applied_index);
        CHECKED_ASSERT(job->flushed.applied_index <= job->state.flushed_index);
        shard_set_durable(shard, &job->flushed, buffer_slice(&job->config));
        shard->flusher->overflow = (struct overflow){0};
        shard->stats.checkpoints++;
        shard->stats.checkpoint_ms += shard_now_ms(shard) - shard->flusher->began_ms;
        shard_truncate_log(shard);
    }
    job_free(job);
    shard_resume_after_job(shard);
    if (shard->state.is_full) {
        shard_flush(shard);
    }
    shard_apply_committed(shard); /* A full memtable may have blocked entries. */
}

static void flush_written(struct job *job) {
    struct shard *shard = job->data;
    struct job *end = job_new(JOB_END_FLUSH, shard->options.number, flush_ended, shard);
    shard->flusher->is_writing = false;
    end->is_written = job_succeeded(shard, job, "flush the memtable");
    /* A busy flush waits for a compaction or a manifest update, which need space too. */
    end->lacked_space =
        job->code == ERROR_NOSPACE || (job->code == ERROR_BUSY && shard->disk_is_low);
    if (job->code == ERROR_NOSPACE) {
        note_overflow(shard, job->overflowed_bytes);
    }
    job_free(job);
    workers_submit(shard->options.workers, end);
}

static void flush_begun(struct job *job) {
    struct shard *shard = job->data;
    shard_adopt_job_state(shard, job);
    bool has_begun = job_succeeded(shard, job, "begin a flush");
    job_free(job);
    shard->flusher->is_writing = has_begun;
    if (has_begun) {
        struct job *write = job_new(JOB_WRITE_FLUSH, shard->options.number, flush_written, shard);
        write->throttle_ms = shard->stopped ? 0 : shard->flusher->throttle_ms;
        write->needed_bytes = space_for_flush(shard);
        shard->flusher->live_bytes = live_bytes(shard);
        workers_submit(shard->options.workers, write);
    } else {
        set_flushing(shard, false);
        shard_resume_install(shard);
    }
}

static bool is_flushed(const struct shard *shard) {
    return shard->state.flushed_index == shard->state.applied_index;
}

static void begin_flush(struct shard *shard, uint64_t throttle_ms) {
    /* Even during a shutdown, entries of other shards can be waiting for this memory. */
    bool is_stopped = shard->stopped && (!shard->state.is_full || shard_cannot_write_files(shard));
    if (shard->flusher->is_flushing || is_stopped || shard->is_replacing || is_flushed(shard) ||
        shard_is_halted(shard) || shard_now_ms(shard) < shard->flusher->retry_after_ms) {
        return;
    }
    set_flushing(shard, true);
    shard->flusher->throttle_ms = throttle_ms;
    shard->flusher->began_ms = shard_now_ms(shard);
    shard->flusher->due_ms = 0;
    submit(shard, JOB_BEGIN_FLUSH, flush_begun);
}

void shard_flush(struct shard *shard) {
    if (shard->flusher->is_flushing && shard->flusher->throttle_ms > 0) {
        shard->flusher->throttle_ms = 0;
        workers_unthrottle_flushes(shard->options.workers);
    }
    begin_flush(shard, 0);
}

/* Throttles the flush for a fraction of the time in which its rows arrived, unless the memtable is
 * filling up again or the disk is nearly full. */
static void flush_in_background(struct shard *shard) {
    enum { THROTTLE_DIVISOR = 3, THROTTLE_MAX_MS = 5000 };
    uint64_t ms = (shard_now_ms(shard) - shard->flusher->began_ms) / THROTTLE_DIVISOR;
    bool is_urgent = shard->flusher->is_writing && shard->state.has_many_rows;
    if (is_urgent || shard->state.is_full || shard->disk_is_low) {
        shard_flush(shard);
    } else {
        begin_flush(shard, ms < THROTTLE_MAX_MS ? ms : THROTTLE_MAX_MS);
    }
}

/* When the node exceeds its replay budget, the shards with at least an average share flush. */
static bool exceeds_replay_budget(const struct shard *shard) {
    const struct replay_budget *replay = shard->options.replay;
    return replay->us + replay->change_us >= replay->max_us &&
           shard->state.replay_us * replay->shards >= replay->us;
}

void shard_note_replay(struct shard *shard, const struct machine_state *state) {
    struct replay_budget *replay = shard->options.replay;
    replay->us = replay->us - shard->state.replay_us + state->replay_us;
    replay->change_us = replay->change_us - shard->state.change_us + state->change_us;
    if (state->replay_us > 0 && shard->flusher->due_ms == 0) {
        shard->flusher->due_ms = shard_now_ms(shard) + FLUSH_DELAY_MAX_MS;
    }
}

/* A node that restarts without a quorum cannot replay its log, because it does not know which
 * entries are committed. It must still accept new credentials and refuse revoked ones. */
static void flush_credentials(struct shard *shard) {
    if (shard->state.credentials != shard->durable.credentials) {
        shard_flush(shard);
    }
}

void shard_note_applied(struct shard *shard) {
    uint64_t now_ms = shard_now_ms(shard);
    shard->flusher->last_applied_ms = now_ms;
    shard->paced_until_ms = shard->room.is_behind ? now_ms + APPLY_PAUSE_MS : 0;
    flush_credentials(shard);
    if (shard->state.has_many_rows || exceeds_replay_budget(shard)) {
        flush_in_background(shard);
    }
}

/* Whether the offset between cluster time and the wall clock has changed enough that it has to be
 * made durable. */
static bool wall_offset_needs_flush(const struct shard *shard, uint64_t now_ms) {
    enum { WALL_OFFSET_CHANGE_MS = 50, OFFSET_EVERY_MS = 1000 };
    int64_t moved_ms = shard->state.wall_offset_ms - shard->durable.wall_offset_ms;
    return (moved_ms >= WALL_OFFSET_CHANGE_MS || moved_ms <= -WALL_OFFSET_CHANGE_MS) &&
           now_ms >= shard->flusher->began_ms + OFFSET_EVERY_MS;
}

void shard_request_truncation(struct shard *shard) {
    if (is_flushed(shard) && !shard->flusher->is_flushing) {
        shard_truncate_log(shard);
    } else {
        flush_in_background(shard);
    }
}

void shard_flush_if_due(struct shard *shard, uint64_t now_ms) {
    flush_credentials(shard);
    /* Deletions free disk space only after a flush. */
    uint64_t idle_ms = shard->disk_is_low ? LOW_DISK_IDLE_MS : IDLE_MS;
    bool is_due =
        shard->flusher->due_ms > 0 &&
        (now_ms >= shard->flusher->due_ms || now_ms >= shard->flusher->last_applied_ms + idle_ms);
    if (is_due || exceeds_replay_budget(shard) || shard->state.has_many_rows) {
        flush_in_background(shard);
    } else if (shard_truncation_is_due(shard) || wall_offset_needs_flush(shard, now_ms)) {
        shard_request_truncation(shard);
    } else {
        shard_recheck_retention(shard, now_ms);
    }
}

/* ---- compactions ---- */

static void set_compacting(struct shard *shard, bool is_compacting) {
    shard->options.replay->compactions.in_flight -= shard->flusher->is_compacting;
    shard->flusher->is_compacting = is_compacting;
    shard->options.replay->compactions.in_flight += is_compacting;
}

static void manifest_saved(struct job *job) {
    struct shard *shard = job->data;
    shard_adopt_job_state(shard, job);
    shard->room = job->has_halted ? shard->room : job->room;
    set_compacting(shard, false);
    (void)job_succeeded(shard, job, "save the manifest");
    job_free(job);
    shard_resume_after_job(shard);
    shard_compact_if_due(shard, shard_now_ms(shard)); /* the next step */
}

static void on_compaction_done(struct job *job) {
    enum { RECHECK_SOON_MS = 1000, RECHECK_MS = 60000 };
    struct shard *shard = job->data;
    bool did_work = job_succeeded(shard, job, "compact files") && job->compaction.did_work;
    shard->flusher->has_compacted_all = job->code == ERROR_NONE && !job->compaction.did_work;
    shard->flusher->has_compacted_idle =
        shard->flusher->has_compacted_all && job->compaction.is_idle;
    if (job->code == ERROR_NOSPACE) {
        shard->options.replay->compactions.failed_ms = shard_now_ms(shard);
    }
    if (job->code == ERROR_CORRUPT) {
        shard->flusher->corrupt_until_ms = shard_now_ms(shard) + RECHECK_MS;
    }
    /* A compaction may be waiting for space that another shard or program frees without notice. */
    shard->flusher->compact_again_ms =
        shard_now_ms(shard) + (shard->disk_is_low ? RECHECK_SOON_MS : RECHECK_MS);
    job_free(job);
    if (did_work) {
        submit(shard, JOB_SAVE_MANIFEST, manifest_saved);
    } else {
        set_compacting(shard, false);
        shard_resume_after_job(shard);
    }
}

/* An unthrottled compaction takes CPU time and disk bandwidth from clients, on all replicas at
 * once. Each byte is compacted up to four times, so this rate leaves a margin. */
static uint64_t compaction_rate(struct replay_budget *replay, uint64_t now_ms) {
    enum { WRITE_RATE_FACTOR = 12, SAMPLE_MS = 1000 };
    uint64_t passed_ms = now_ms - replay->inflow.since_ms;
    if (passed_ms >= SAMPLE_MS) {
        replay->inflow.bytes_per_s = replay->inflow.bytes * 1000 / passed_ms;
        replay->inflow.since_ms = now_ms;
        replay->inflow.bytes = 0;
    }
    return WRITE_RATE_FACTOR * replay->inflow.bytes_per_s + 1;
}

void shard_compact_if_due(struct shard *shard, uint64_t now_ms) {
    const struct shard_port *port = &shard->options.port;
    bool is_idle =
        shard->disk_is_low || now_ms >= shard->flusher->last_applied_ms + IDLE_COMPACTION_MS;
    bool is_done = shard->flusher->has_compacted_all &&
                   (shard->flusher->has_compacted_idle || !is_idle) &&
                   now_ms < shard->flusher->compact_again_ms;
    bool awaits_flush = now_ms < shard->options.replay->compactions.paused_until_ms ||
                        shard->options.replay->compactions.lone_flushes > 0;
    if (shard->flusher->is_compacting || is_done || awaits_flush || shard->stopped ||
        shard->is_replacing || now_ms < shard->flusher->retry_after_ms || shard_is_halted(shard) ||
        now_ms < shard->flusher->corrupt_until_ms ||
        (!shard->room.is_behind && port->splits_soon(port->data))) {
        return;
    }
    struct job *job = job_new(JOB_COMPACT, shard->options.number, on_compaction_done, shard);
    job->compaction.is_idle = is_idle;
    job->compaction.bytes_per_s = is_idle ? 0 : compaction_rate(shard->options.replay, now_ms);
    set_compacting(shard, true);
    workers_submit(shard->options.workers, job);
}
