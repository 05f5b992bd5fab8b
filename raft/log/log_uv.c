/* Implements raft/log/log.h: the event loop's side of the log, and the log thread.
 *
 * The event loop owns `struct log`, the index and the segment table. The log thread owns the
 * writer. They exchange operations and spare files through `struct shared`, whose mutex is never
 * held during I/O. log_segments_uv.c creates, recycles and removes files in libuv's thread pool. */
#include <inttypes.h>
#include <unistd.h>
#include <uv.h>

#include "base/assert.h"
#include "base/list.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "os/clock.h"
#include "raft/log/fingerprint.h"
#include "raft/log/log_internal.h"

enum {
    SEAL_AFTER_MS = 100,
    SLOW_SYNC_US = 1000,
    DISK_FULL_RETRY_MS = 50,   /* retry interval for a new segment on a full disk */
    DISK_FULL_WAIT_MAX_S = 60, /* time after which those retries stop */
};
#define NS_PER_S UINT64_C(1000000000)

/* ---- The log thread ------------------------------------------------------------------------- */

static bool thread_take_spare(void *context, struct log_spare *spare) {
    struct log *log = context;
    uv_mutex_lock(&log->shared.mutex);
    bool have = log->shared.n_spares > 0;
    if (have) {
        *spare = log->shared.spares[--log->shared.n_spares];
    }
    uv_mutex_unlock(&log->shared.mutex);
    return have;
}

static bool thread_wait_for_space(void *context) {
    struct log *log = context;
    struct shared *shared = &log->shared;
    uint64_t now_ns = clock_monotonic_ns();
    uv_mutex_lock(&shared->mutex);
    bool begins = shared->disk_full_since_ns == 0;
    shared->disk_full_since_ns = begins ? now_ns : shared->disk_full_since_ns;
    bool should_retry =
        !shared->closing && now_ns < shared->disk_full_since_ns + DISK_FULL_WAIT_MAX_S * NS_PER_S;
    if (begins) {
        waker_wake(log->waker); /* see log_has_space() */
    }
    if (should_retry) {
        (void)uv_cond_timedwait(&shared->wake, &shared->mutex,
                                DISK_FULL_RETRY_MS * NS_PER_S / 1000);
    }
    uv_mutex_unlock(&shared->mutex);
    return should_retry;
}

static void thread_segment_started(void *context, uint32_t number, int file, uint64_t size) {
    struct log *log = context;
    struct segment *segment = log_segment_new(number, file, size);
    uv_mutex_lock(&log->shared.mutex);
    log_segment_list_push(&log->shared.started, segment);
    log->shared.disk_full_since_ns = 0;
    uv_mutex_unlock(&log->shared.mutex);
    waker_wake(log->waker);
}

static void thread_completed(void *context, struct log_op_list *ops) {
    struct log *log = context;
    struct shared *shared = &log->shared;
    uint64_t free_bytes = log_writer_free_bytes(log->writer);
    uv_mutex_lock(&shared->mutex);
    log_op_list_move(&shared->completed, ops);
    shared->free_bytes = free_bytes;
    shared->stats = log_writer_stats(log->writer);
    uv_mutex_unlock(&shared->mutex);
    waker_wake(log->waker);
}

/* Waits for urgent work, for the log to close, or until background work or a seal is due. The
 * caller must hold the mutex. */
static void thread_wait(struct log *log) {
    struct shared *shared = &log->shared;
    bool sealed = log_writer_sealed(log->writer);
    while (!shared->urgent && !shared->closing) {
        if (sealed && shared->queued.first == NULL) {
            uv_cond_wait(&shared->wake, &shared->mutex);
            continue;
        }
        if (uv_cond_timedwait(&shared->wake, &shared->mutex,
                              (uint64_t)SEAL_AFTER_MS * 1000 * 1000) == UV_ETIMEDOUT) {
            return;
        }
    }
}

static void thread_main(void *context) {
    struct log *log = context;
    struct shared *shared = &log->shared;
    uv_mutex_lock(&shared->mutex);
    for (;;) {
        thread_wait(log);
        struct log_op_list ops;
        log_op_list_init(&ops);
        log_op_list_move(&ops, &shared->queued);
        shared->urgent = false;
        bool closing = shared->closing;
        uv_mutex_unlock(&shared->mutex);
        if (ops.first != NULL) {
            log_writer_write(log->writer, &ops);
        } else {
            log_writer_seal(log->writer);
        }
        uv_mutex_lock(&shared->mutex);
        /* In an idle log, only the seal can show that a slow write was an exception. */
        const struct log_writer_stats stats = log_writer_stats(log->writer);
        shared->stats.latest_batch_ms = stats.latest_batch_ms;
        shared->stats.latest_batch_bytes = stats.latest_batch_bytes;
        if (closing && shared->queued.first == NULL && log_writer_sealed(log->writer)) {
            break;
        }
    }
    shared->exited = true;
    uv_mutex_unlock(&shared->mutex);
    waker_wake(log->waker);
}

/* ---- Queueing ------------------------------------------------------------------------------- */

void log_push(struct log *log, struct log_op *op, bool urgent) {
    ASSERT(!log->closing);
    op->bytes += log_record_size(0);
    log->queued_bytes += op->bytes;
    log_op_list_push(&log->pending, op);
    log->pending_urgent = log->pending_urgent || urgent;
}

static void log_submit(struct log *log, bool closing) {
    if (log->pending.first == NULL && !closing) {
        return;
    }
    struct shared *shared = &log->shared;
    uv_mutex_lock(&shared->mutex);
    log_op_list_move(&shared->queued, &log->pending);
    shared->urgent = shared->urgent || log->pending_urgent;
    shared->closing = closing;
    uv_mutex_unlock(&shared->mutex);
    uv_cond_signal(&shared->wake); /* after unlocking, so that the thread need not block */
    log->pending_urgent = false;
}

void log_run_completions(struct log *log) {
    waker_check(log->waker);
}

void log_submit_pending(struct log *log) {
    log_submit(log, log->closing);
}

void log_submit_background(struct log *log) {
    if (!log->pending_urgent && !log->closing) {
        log_submit(log, false);
    }
}

void log_append(struct log *log, unsigned group, uint64_t first, const struct log_entry *entries,
                unsigned n, struct log_request *request) {
    uint64_t ticket = log->next_ticket++;
    struct log_op *op = log_op_new(LOG_OP_APPEND, group, first, 0, n);
    op->ticket = ticket;
    op->request = request;
    for (unsigned k = 0; k < n; k++) {
        log_op_set_entry(op, k, entries[k].term, entries[k].kind, entries[k].payload);
    }
    log_index_append(log->index, group, first, entries, n, ticket);
    log_push(log, op, true);
}

void log_set_vote(struct log *log, unsigned group, uint64_t term, uint64_t voted_for,
                  struct log_request *request) {
    struct log_op *op = log_op_new(LOG_OP_VOTE, group, voted_for, term, 0);
    op->request = request;
    log_index_set_vote(log->index, group, term, voted_for);
    log_push(log, op, true);
}

void log_reset(struct log *log, unsigned group, uint64_t index, uint64_t term,
               struct log_request *request) {
    struct log_op *op = log_op_new(LOG_OP_RESET, group, index, term, 0);
    op->request = request;
    log_index_reset(log->index, group, index, term);
    log_push(log, op, true);
    log_maintain_segments(log);
}

void log_truncate_prefix(struct log *log, unsigned group, uint64_t index) {
    struct log_group_state state = log_index_state(log->index, group);
    if (index < state.first) {
        return;
    }
    uint64_t term = log_index_truncate_prefix(log->index, group, index);
    log_push(log, log_op_new(LOG_OP_TRUNCATE_PREFIX, group, index, term, 0), false);
    log_maintain_segments(log);
}

/* ---- Looking up ----------------------------------------------------------------------------- */

struct log_group_state log_state(const struct log *log, unsigned group) {
    return log_index_state(log->index, group);
}

uint64_t log_group_bytes(const struct log *log, unsigned group) {
    return log_index_group_bytes(log->index, group);
}

bool log_lookup(const struct log *log, unsigned group, uint64_t index, uint64_t *term,
                enum log_entry_kind *kind) {
    const struct log_index_entry *entry = log_index_get(log->index, group, index);
    if (entry != NULL) {
        *term = entry->term;
        *kind = (enum log_entry_kind)entry->kind;
        return true;
    }
    struct log_group_state state = log_index_state(log->index, group);
    if (index + 1 != state.first || state.base_term == 0) {
        return false;
    }
    *term = state.base_term;
    *kind = 0;
    return true;
}

uint64_t log_entry_size(const struct log *log, unsigned group, uint64_t index) {
    const struct log_index_entry *entry = log_index_get(log->index, group, index);
    return entry != NULL ? entry->size : 0;
}

uint16_t log_fingerprint(const struct log *log, unsigned group, uint64_t index) {
    const struct log_index_entry *entry = log_index_get(log->index, group, index);
    return entry != NULL ? entry->fingerprint : LOG_FINGERPRINT_UNKNOWN;
}

bool log_cached(const struct log *log, unsigned group, uint64_t index, struct log_entry *entry) {
    const struct log_index_entry *found = log_index_get(log->index, group, index);
    if (found == NULL || found->payload == NULL) {
        return false;
    }
    entry->term = found->term;
    entry->kind = (enum log_entry_kind)found->kind;
    entry->payload = payload_ref(found->payload);
    return true;
}

void log_keep_cached_from(struct log *log, unsigned group, uint64_t index) {
    log_index_keep_cached_from(log->index, group, index);
    log_index_evict(log->index);
}

static uint64_t vote_reserve(const struct log *log) {
    return log->files.segment_size / 8;
}

bool log_has_space(const struct log *log) {
    if (log->starved) {
        return false;
    }
    if (!log->prepare_failed) {
        return true;
    }
    /* Reserve an eighth of the segment for terms and votes. A value of the default maximum size
     * that is accepted now must also fit without a new segment. */
    uint64_t reserve = vote_reserve(log);
    uint64_t largest = LIMIT_VALUE_SIZE_DEFAULT + 1 * MIB;
    if (largest > log->files.segment_size / 2) {
        largest = log->files.segment_size / 2;
    }
    if (largest > reserve) {
        reserve = largest;
    }
    return log->free_bytes > reserve + log->queued_bytes;
}

bool log_has_space_for(const struct log *log, uint64_t bytes) {
    return log_has_space(log) ||
           (!log->starved && log->free_bytes > vote_reserve(log) + log->queued_bytes + bytes);
}

void log_set_disk_low(struct log *log, bool is_short) {
    if (log->is_disk_low != is_short) {
        log->is_disk_low = is_short;
        log_maintain_segments(log);
    }
}

void log_set_stalled(struct log *log, bool is_stalled) {
    log->is_stalled = is_stalled;
}

void log_add_groups(struct log *log, unsigned n_groups) {
    log_index_add_groups(log->index, n_groups);
}

unsigned log_groups(const struct log *log) {
    return log_index_groups(log->index);
}

bool log_pinned_by(const struct log *log, unsigned max_segments, unsigned *group) {
    if (log->segments.n <= max_segments ||
        log_index_segment_oldest(log->index) == log_index_segment_newest(log->index)) {
        return false;
    }
    uint64_t most = 0;
    for (unsigned g = 0; g < log_groups(log); g++) {
        uint64_t live = log_index_oldest_live(log->index, g);
        if (live > most) {
            most = live;
            *group = g;
        }
    }
    return most > 0;
}

bool log_syncs_slowly(const struct log *log) {
    return log->recent_sync_us >= SLOW_SYNC_US;
}

bool log_is_backlogged(const struct log *log, unsigned times) {
    uint64_t backlog_size = log->backlog_size;
    return backlog_size > 0 && log->queued_bytes > times * THRESHOLD(backlog_size);
}

struct log_stats log_stats(struct log *log) {
    struct shared *shared = &log->shared;
    uv_mutex_lock(&shared->mutex);
    struct log_writer_stats writer = shared->stats;
    uv_mutex_unlock(&shared->mutex);
    return (struct log_stats){
        .segments = log->segments.n,
        .bytes = log->segment_bytes,
        .cache_bytes = log_index_cache_bytes(log->index),
        .syncs = writer.syncs,
        .batches = writer.batches,
        .sync = writer.sync,
        .queued_bytes = log->queued_bytes,
        .latest_batch_ms = writer.latest_batch_ms,
        .latest_batch_bytes = writer.latest_batch_bytes,
    };
}

/* ---- Completion ----------------------------------------------------------------------------- */

static void op_completed(struct log *log, const struct log_op *op) {
    if (op->n > 0) {
        log->settled_segment = op->entries[op->n - 1].location.segment;
    }
    switch (op->type) {
    case LOG_OP_APPEND:
        for (unsigned k = 0; k < op->n; k++) {
            log_index_mark_durable(log->index, op->group, op->index + k, op->ticket,
                                   op->entries[k].location);
        }
        break;
    case LOG_OP_RELOCATE:
        ASSERT(log->relocations > 0);
        log->relocations--;
        log_index_relocated(log->index, op->group, op->index, op->from, op->entries[0].location);
        break;
    case LOG_OP_RETIRE:
        log_segment_retired(log, op->index);
        break;
    case LOG_OP_VOTE:
    case LOG_OP_RESET:
    case LOG_OP_TRUNCATE_PREFIX:
        break;
    }
}

static void log_completions(void *data) {
    struct log *log = data;
    struct shared *shared = &log->shared;
    struct log_op_list completed;
    struct segment_list started;
    log_op_list_init(&completed);
    log_segment_list_init(&started);

    uv_mutex_lock(&shared->mutex);
    log_op_list_move(&completed, &shared->completed);
    while (shared->started.first != NULL) {
        log_segment_list_push(&started, log_segment_list_pop(&shared->started));
    }
    log->free_bytes = shared->free_bytes;
    log->recent_sync_us = shared->stats.recent_sync_us;
    log->n_spares = shared->n_spares;
    log->starved = shared->disk_full_since_ns != 0;
    bool exited = shared->exited;
    uv_mutex_unlock(&shared->mutex);

    while (started.first != NULL) {
        struct segment *segment = log_segment_list_pop(&started);
        log_index_segment_add(log->index, segment->number);
        log_segments_adopt(log, segment);
    }
    for (struct log_op *op = log_op_list_pop(&completed); op != NULL;
         op = log_op_list_pop(&completed)) {
        op_completed(log, op);
        ASSERT(log->queued_bytes >= op->bytes);
        log->queued_bytes -= op->bytes;
        struct log_request *request = op->request;
        log_op_free(op);
        if (request != NULL) {
            request->done(request);
        }
    }
    log_index_evict(log->index);
    log_maintain_segments(log);
    if (exited && log->thread_running) {
        uv_thread_join(&log->thread);
        log->thread_running = false;
        log_maybe_closed(log);
    }
}

/* ---- Opening and closing -------------------------------------------------------------------- */

static void log_start_writer(struct log *log, const struct log_recovery *recovery) {
    struct log_group_state states[LIMIT_SHARDS];
    for (unsigned g = 0; g < log_groups(log); g++) {
        states[g] = log_index_state(log->index, g);
    }
    const struct log_writer_host host = {
        .context = log,
        .take_spare = thread_take_spare,
        .wait_for_space = thread_wait_for_space,
        .segment_started = thread_segment_started,
        .completed = thread_completed,
    };
    log->writer = log_writer_new(&log->files, &host, &recovery->tail, states, log_groups(log));
    log->free_bytes = log_writer_free_bytes(log->writer);
}

/* Takes over the files that recovery found. */
static void log_adopt(struct log *log, struct log_recovery *recovery) {
    for (unsigned k = 0; k < recovery->n_segments; k++) {
        const struct log_segment_file *file = &recovery->segments[k];
        log_segments_adopt(log, log_segment_new(file->number, file->file, file->size));
    }
    for (unsigned k = 0; k < recovery->n_spares; k++) {
        log->shared.spares[log->shared.n_spares++] = recovery->spares[k];
    }
    log->n_spares = log->shared.n_spares;
    log->next_spare = recovery->next_spare;
    log->shared.free_bytes = log->free_bytes;
}

static struct log *log_new(struct uv_loop_s *loop, const struct log_options *options) {
    struct log *log = mem_zalloc(1, sizeof *log);
    log->loop = loop;
    log->dir = mem_strdup(options->dir);
    log->files = (struct log_files){
        .dir = log->dir,
        .identity = options->identity,
        .segment_size = log_round_up(options->segment_size),
        .n_groups = options->n_groups,
    };
    log->index = log_index_new(options->n_groups, options->cache_size);
    log_index_limit_ahead(log->index, options->max_ahead_size);
    log->backlog_size = options->backlog_size;
    log->next_ticket = 1;
    log_op_list_init(&log->pending);
    log_op_list_init(&log->shared.queued);
    log_op_list_init(&log->shared.completed);
    log_segment_list_init(&log->segments);
    log_segment_list_init(&log->retiring);
    log_segment_list_init(&log->retired);
    log_segment_list_init(&log->shared.started);
    list_init(&log->reads);
    log->filling.spare.file = -1;
    return log;
}

static void log_free_segments(struct segment_list *list) {
    for (struct segment *segment = log_segment_list_pop(list); segment != NULL;
         segment = log_segment_list_pop(list)) {
        if (segment->file >= 0) {
            close(segment->file);
        }
        mem_free(segment);
    }
}

static void log_free(struct log *log) {
    log_free_segments(&log->segments);
    log_free_segments(&log->retiring);
    log_free_segments(&log->retired);
    for (unsigned k = 0; k < log->shared.n_spares; k++) {
        close(log->shared.spares[k].file);
    }
    if (log->filling.spare.file >= 0) {
        log_file_abandon(log->dir, &log->filling.spare);
    }
    if (log->writer != NULL) {
        log_writer_free(log->writer);
    }
    log_index_free(log->index);
    mem_free(log->dir);
    mem_free(log);
}

static enum error_code log_check_options(const struct log_options *options, struct error *error) {
    if (options->n_groups == 0 || options->n_groups > LIMIT_SHARDS) {
        return error_set(error, ERROR_INVALID, "the Raft log supports 1 to %d shards, not %u",
                         LIMIT_SHARDS, options->n_groups);
    }
    if (options->segment_size < THRESHOLD(LIMIT_SEGMENT_SIZE_MIN) ||
        options->segment_size > 16 * GIB) {
        return error_set(error, ERROR_INVALID,
                         "the log segment size must be from 1 MiB to 16 GiB, not %" PRIu64 " bytes",
                         options->segment_size);
    }
    return ERROR_NONE;
}

enum error_code log_open(struct log **out, struct uv_loop_s *loop,
                         const struct log_options *options, struct error *error) {
    *out = NULL;
    enum error_code code = log_check_options(options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct log *log = log_new(loop, options);
    struct log_recovery recovery;
    code = log_recover(&log->files, options->must_exist, log->index, &recovery, error);
    if (code != ERROR_NONE) {
        log_free(log);
        return code;
    }
    log->waker = waker_new(loop, log_completions, log);
    int result = uv_timer_init(loop, &log->retry);
    ASSERT(result == 0);
    log->retry.data = log;
    log->open_handles = 2;

    log_start_writer(log, &recovery);
    log_adopt(log, &recovery);
    log_recovery_free(&recovery, false);
    result = uv_mutex_init(&log->shared.mutex);
    ASSERT(result == 0);
    result = uv_cond_init(&log->shared.wake);
    ASSERT(result == 0);
    result = uv_thread_create(&log->thread, thread_main, log);
    if (result != 0) {
        assert_fatal("cannot start the log thread: %s; raise the limit on threads and start again",
                     uv_strerror(result));
    }
    log->thread_running = true;
    log_maintain_segments(log);
    *out = log;
    return ERROR_NONE;
}

static void part_closed(void *data) {
    struct log *log = data;
    ASSERT(log->open_handles > 0);
    log->open_handles--;
    if (log->open_handles > 0) {
        return;
    }
    if (log->closed != NULL) {
        log->closed(log->closed_data);
    }
    uv_cond_destroy(&log->shared.wake);
    uv_mutex_destroy(&log->shared.mutex);
    log_free(log);
}

static void timer_closed(uv_handle_t *timer) {
    part_closed(timer->data);
}

void log_maybe_closed(struct log *log) {
    if (!log->closing || log->thread_running || log->job_running || !list_empty(&log->reads) ||
        uv_is_closing((uv_handle_t *)&log->retry)) {
        return;
    }
    ASSERT(log->queued_bytes == 0);
    waker_free(log->waker, part_closed);
    uv_close((uv_handle_t *)&log->retry, timer_closed);
}

void log_close(struct log *log, void (*closed)(void *data), void *data) {
    ASSERT(!log->closing);
    log->closing = true;
    log->closed = closed;
    log->closed_data = data;
    uv_timer_stop(&log->retry);
    log_submit(log, true);
}
