/* When the state machine commits what it has applied, and what its files need after that. A commit
 * writes all rows that were changed since the last one: the longer it waits, the more changes of a
 * row are one write, and the more entries are applied again after a crash. What is committed is
 * durable, so that the log can be cut: see shard_log.c. */
#include "base/assert.h"
#include "node/process/logging.h"
#include "node/replica/shard_internal.h"

enum {
    IDLE_MS = 10000,      /* without new entries: what comes in bursts is one commit */
    SHORT_MS = 200,       /* the same where room is short */
    COMMIT_MS = 30000,    /* after the first entry, at the latest */
    RETRY_MS = 500,       /* after there was no room */
    QUIET_MS = 60000,     /* between two lines about that */
    IDLE_MERGE_MS = 5000, /* without entries: merges have time to leave little unused */
    PACE_MS = 5           /* from one job of entries to the next, while merges are behind */
};

static void submit(struct shard *shard, enum job_kind kind, void (*done)(struct job *job)) {
    workers_submit(shard->options.workers, job_new(kind, shard->options.number, done, shard));
}

/* Lack of room only means that nothing became durable: the next attempt has all of it. */
static bool has_worked(struct shard *shard, const struct job *job, const char *what) {
    if (job->code != ERROR_NONE && job->code != ERROR_NOSPACE && job->code != ERROR_BUSY &&
        job->code != ERROR_LOCKED) {
        assert_fatal("shard %u: cannot %s: %s", shard->options.number, what, job->error.message);
    }
    uint64_t now_ms = shard_now_of(shard);
    if (job->code != ERROR_NONE && now_ms >= shard->quiet_until_ms) {
        shard->quiet_until_ms = now_ms + QUIET_MS;
        say_info("cannot write to the shard's files; retrying", "shard=%u reason=%s",
                 shard->options.number, job->error.message);
    }
    shard->retry_after_ms = job->code != ERROR_NONE ? now_ms + RETRY_MS : 0;
    return job->code == ERROR_NONE;
}

/* ---- commits ---- */

static void commit_ended(struct job *job) {
    struct shard *shard = job->data;
    shard_take_state(shard, job);
    shard->room = job->room;
    shard->is_committing = false;
    shard->has_merged_all = false;
    if (job->is_written && has_worked(shard, job, "commit")) {
        shard_note_commit(shard, job);
    }
    job_free(job);
    shard_go_on(shard);
    shard_pump(shard); /* which may have waited for this */
}

static void commit_written(struct job *job) {
    struct shard *shard = job->data;
    struct job *end = job_new(JOB_END_COMMIT, shard->options.number, commit_ended, shard);
    shard->is_writing = false;
    end->is_written = has_worked(shard, job, "write changed rows");
    job_free(job);
    workers_submit(shard->options.workers, end);
}

static void commit_begun(struct job *job) {
    struct shard *shard = job->data;
    shard_take_state(shard, job);
    bool has_begun = has_worked(shard, job, "begin a commit");
    job_free(job);
    shard->is_writing = has_begun;
    if (has_begun) {
        struct job *write = job_new(JOB_WRITE_COMMIT, shard->options.number, commit_written, shard);
        write->throttle_ms = shard->stopped ? 0 : shard->throttle_ms;
        workers_submit(shard->options.workers, write);
    } else {
        shard->is_committing = false;
    }
}

static bool is_committed(const struct shard *shard) {
    return shard->state.committed_index == shard->state.applied_index;
}

static void begin_commit(struct shard *shard, uint64_t throttle_ms) {
    if (shard->is_committing || shard->stopped || shard->receiving_job || is_committed(shard) ||
        shard_now_of(shard) < shard->retry_after_ms) {
        return;
    }
    shard->is_committing = true;
    shard->throttle_ms = throttle_ms;
    shard->commit_began_ms = shard_now_of(shard);
    shard->commit_after_ms = 0;
    submit(shard, JOB_BEGIN_COMMIT, commit_begun);
}

void shard_commit(struct shard *shard) {
    if (shard->is_committing && shard->throttle_ms > 0) {
        shard->throttle_ms = 0;
        workers_hurry(shard->options.workers);
    }
    begin_commit(shard, 0);
}

/* It may take a share of the time in which its rows came, unless the next ones come faster. */
void shard_commit_at_leisure(struct shard *shard) {
    enum { SHARE = 3, MOST_MS = 5000 };
    uint64_t ms = (shard_now_of(shard) - shard->commit_began_ms) / SHARE;
    bool is_pressed = shard->is_writing && shard->state.has_many_rows;
    if (is_pressed || shard->state.is_full || shard->is_short_of_room) {
        shard_commit(shard);
    } else {
        begin_commit(shard, ms < MOST_MS ? ms : MOST_MS);
    }
}

/* Among shards that go on together, those commit that have their share of the whole or more. */
static bool replays_much(const struct shard *shard) {
    const struct shard_replay *replay = shard->options.replay;
    return replay->us + replay->change_us >= replay->most_us &&
           shard->state.replay_us * replay->shards >= replay->us;
}

void shard_note_replay(struct shard *shard, const struct machine_state *state) {
    struct shard_replay *replay = shard->options.replay;
    replay->us = replay->us - shard->state.replay_us + state->replay_us;
    replay->change_us = replay->change_us - shard->state.change_us + state->change_us;
    if (state->replay_us > 0 && shard->commit_after_ms == 0) {
        shard->commit_after_ms = shard_now_of(shard) + COMMIT_MS;
    }
}

void shard_note_applied(struct shard *shard) {
    uint64_t now_ms = shard_now_of(shard);
    shard->last_applied_ms = now_ms;
    shard->paced_until_ms = shard->room.is_behind ? now_ms + PACE_MS : 0;
    if (shard->state.has_many_rows || replays_much(shard)) {
        shard_commit_at_leisure(shard);
    }
}

void shard_commit_due(struct shard *shard, uint64_t now_ms) {
    /* What was deleted makes room only behind a commit. */
    uint64_t idle_ms = shard->is_short_of_room ? SHORT_MS : IDLE_MS;
    bool is_due = shard->commit_after_ms > 0 &&
                  (now_ms >= shard->commit_after_ms || now_ms >= shard->last_applied_ms + idle_ms);
    if (is_due || replays_much(shard) || shard->state.has_many_rows) {
        shard_commit_at_leisure(shard);
    } else if (shard_cut_is_due(shard, now_ms)) {
        shard_want_cut(shard);
    } else {
        shard_cut_again(shard, now_ms);
    }
}

/* ---- merges ---- */

static void merged_listed(struct job *job) {
    struct shard *shard = job->data;
    shard_take_state(shard, job);
    shard->room = job->room;
    shard->is_merging = false;
    (void)has_worked(shard, job, "list merged files");
    job_free(job);
    shard_go_on(shard);
    shard_merge_due(shard, shard_now_of(shard)); /* the next step */
}

static void merged(struct job *job) {
    enum { RECHECK_SOON_MS = 1000, RECHECK_MS = 60000 };
    struct shard *shard = job->data;
    bool did = has_worked(shard, job, "merge files") && job->did;
    shard->has_merged_all = job->code == ERROR_NONE && !job->did;
    shard->merged_idle = shard->has_merged_all && job->is_idle;
    /* A compaction may be waiting for space that another shard or program frees without notice. */
    shard->merge_again_ms =
        shard_now_of(shard) + (shard->is_short_of_room ? RECHECK_SOON_MS : RECHECK_MS);
    job_free(job);
    if (did) {
        submit(shard, JOB_LIST_MERGED, merged_listed);
    } else {
        shard->is_merging = false;
        shard_go_on(shard);
    }
}

/* A merge at full speed takes the processors and the disk from clients for as long as it lasts,
 * and on all replicas at once. Each byte is merged up to four times: this leaves room for more. */
static uint64_t merge_pace(struct shard_replay *replay, uint64_t now_ms) {
    enum { TIMES = 12, SAMPLE_MS = 1000 };
    uint64_t passed_ms = now_ms - replay->inflow.since_ms;
    if (passed_ms >= SAMPLE_MS) {
        replay->inflow.bytes_per_s = replay->inflow.bytes * 1000 / passed_ms;
        replay->inflow.since_ms = now_ms;
        replay->inflow.bytes = 0;
    }
    return TIMES * replay->inflow.bytes_per_s + 1;
}

void shard_merge_due(struct shard *shard, uint64_t now_ms) {
    const struct shard_port *port = &shard->options.port;
    bool is_idle = shard->is_short_of_room || now_ms >= shard->last_applied_ms + IDLE_MERGE_MS;
    bool is_done =
        shard->has_merged_all && (shard->merged_idle || !is_idle) && now_ms < shard->merge_again_ms;
    if (shard->is_merging || is_done || shard->stopped || shard->receiving_job ||
        now_ms < shard->retry_after_ms ||
        (!shard->room.is_behind && port->splits_soon(port->data))) {
        return;
    }
    struct job *job = job_new(JOB_MERGE, shard->options.number, merged, shard);
    job->is_idle = is_idle;
    job->bytes_per_s = is_idle ? 0 : merge_pace(shard->options.replay, now_ms);
    shard->is_merging = true;
    workers_submit(shard->options.workers, job);
}

/* ---- both ---- */

bool shard_uses_files(const struct shard *shard) {
    return shard->is_committing || shard->is_merging || shard->split.is_opening;
}

/* What waited until files are at rest, or until a commit was over. */
void shard_go_on(struct shard *shard) {
    if (shard->stopped) {
        return;
    }
    shard_submit_waiting_pin(shard);
    if (shard->verify_is_waiting && !shard_uses_files(shard)) {
        shard->verify_is_waiting = false;
        shard_verify_received(shard);
    }
}
