/* The segment files of the log: those in use, and the housekeeping that recycles, removes and
 * prepares files, one job at a time in libuv's pool. */
#include <limits.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "os/fs.h"
#include "raft/log/log_internal.h"

enum {
    RETRY_MS = 1000,
    FILL_PAUSE_MS = 20, /* pause between fill steps if the spare is not urgent */
};

struct job {
    uv_work_t work;
    struct log *log;
    struct segment_list retired; /* segments to remove; failures remain in the list */
    struct log_spare spares[LOG_SPARES_MAX];
    unsigned n_spares;    /* made by this job */
    unsigned have_spares; /* spares that existed before the job */
    unsigned max_spares;
    struct log_spare excess; /* a surplus spare to remove, unless its file is -1 */
    struct log_filling filling;
    uint32_t next_spare;
    bool failed;
};

void log_segment_list_init(struct segment_list *list) {
    list->first = NULL;
    list->end = &list->first;
    list->n = 0;
}

void log_segment_list_push(struct segment_list *list, struct segment *segment) {
    segment->next = NULL;
    *list->end = segment;
    list->end = &segment->next;
    list->n++;
}

struct segment *log_segment_list_pop(struct segment_list *list) {
    struct segment *segment = list->first;
    if (segment != NULL) {
        list->first = segment->next;
        segment->next = NULL;
        list->n--;
        if (list->first == NULL) {
            list->end = &list->first;
        }
    }
    return segment;
}

struct segment *log_segment_new(uint32_t number, int file, uint64_t size) {
    struct segment *segment = mem_zalloc(1, sizeof *segment);
    segment->number = number;
    segment->file = file;
    segment->size = size;
    return segment;
}

struct segment *log_segment_find(const struct log *log, uint32_t number) {
    for (struct segment *segment = log->segments.first; segment != NULL; segment = segment->next) {
        if (segment->number == number) {
            return segment;
        }
    }
    ASSERT(false);
    return NULL;
}

static void segment_free(struct segment *segment) {
    ASSERT(segment->readers == 0);
    close(segment->file);
    mem_free(segment);
}

void log_segment_release(struct segment *segment) {
    ASSERT(segment->readers > 0);
    segment->readers--;
    if (segment->readers == 0 && segment->removed) {
        segment_free(segment);
    }
}

void log_segments_adopt(struct log *log, struct segment *segment) {
    log_segment_list_push(&log->segments, segment);
    log->segment_bytes += segment->size;
}

static int job_retire(struct job *job, const struct segment *segment) {
    const struct log_files *files = &job->log->files;
    if (segment->size != files->segment_size ||
        job->have_spares + job->n_spares >= job->max_spares) {
        return log_file_retire(files, segment->number, NULL);
    }
    struct log_spare *spare = &job->spares[job->n_spares];
    log_spare_name(job->next_spare++, spare->name);
    int result = log_file_retire(files, segment->number, spare);
    if (result == 0 && spare->file >= 0) {
        job->n_spares++;
    }
    return result;
}

static void job_remove_excess(struct job *job) {
    char path[PATH_MAX];
    if (job->excess.file >= 0) {
        close(job->excess.file);
        if (log_path(path, job->log->dir, job->excess.name)) {
            (void)fs_unlink(path); /* on failure, the next startup finds it again */
        }
    }
}

/* Starts a new spare if there is none, or continues filling one. The fill continues even if a
 * recycled spare appears. Otherwise, if segments are always recycled slightly late, a file would be
 * created and removed for each. */
static void job_fill(struct job *job) {
    struct log *log = job->log;
    struct log_filling *filling = &job->filling;
    uint64_t size = log->files.segment_size;
    if (job->have_spares + job->n_spares >= (filling->spare.file >= 0 ? job->max_spares : 1)) {
        if (filling->spare.file >= 0) {
            log_file_abandon(log->dir, &filling->spare);
        }
        return;
    }
    if (filling->spare.file < 0) {
        log_spare_name(job->next_spare++, filling->spare.name);
    }
    if (log_file_prepare_step(log->dir, &filling->spare, size, &filling->filled) != 0) {
        job->failed = true;
        return;
    }
    if (filling->filled == size) {
        job->spares[job->n_spares++] = filling->spare;
        filling->spare.file = -1;
    }
}

static void job_work(uv_work_t *work) {
    struct job *job = work->data;
    job_remove_excess(job);
    while (job->retired.first != NULL) {
        if (job_retire(job, job->retired.first) != 0) {
            job->failed = true;
            break;
        }
        struct segment *segment = log_segment_list_pop(&job->retired);
        if (segment->file >= 0) {
            close(segment->file);
        }
        mem_free(segment);
    }
    job_fill(job);
}

static void retry_fired(uv_timer_t *timer) {
    log_maintain_segments(timer->data);
}

static void job_after(uv_work_t *work, int status) {
    (void)status;
    struct job *job = work->data;
    struct log *log = job->log;
    struct shared *shared = &log->shared;
    uv_mutex_lock(&shared->mutex);
    ASSERT(shared->n_spares + job->n_spares <= LOG_SPARES_MAX);
    for (unsigned k = 0; k < job->n_spares; k++) {
        shared->spares[shared->n_spares++] = job->spares[k];
    }
    log->n_spares = shared->n_spares;
    uv_mutex_unlock(&shared->mutex);

    while (log->retired.first != NULL) {
        log_segment_list_push(&job->retired, log_segment_list_pop(&log->retired));
    }
    while (job->retired.first != NULL) {
        log_segment_list_push(&log->retired, log_segment_list_pop(&job->retired));
    }
    log->next_spare = job->next_spare;
    log->filling = job->filling;
    log->prepare_failed = job->failed && job->have_spares + job->n_spares == 0;
    log->job_running = false;
    bool has_time = log->n_spares > 0 || log->free_bytes >= log->files.segment_size / 2;
    bool should_pause = log->filling.spare.file >= 0 && has_time;
    if ((job->failed || should_pause) && !log->closing) {
        uv_timer_start(&log->retry, retry_fired, job->failed ? RETRY_MS : FILL_PAUSE_MS, 0);
    }
    mem_free(job);
    log_maintain_segments(log);
    log_maybe_closed(log);
}

static void job_take_excess(struct job *job) {
    struct shared *shared = &job->log->shared;
    job->excess.file = -1;
    uv_mutex_lock(&shared->mutex);
    if (shared->n_spares > job->max_spares) {
        job->excess = shared->spares[--shared->n_spares];
    }
    job->log->n_spares = shared->n_spares;
    uv_mutex_unlock(&shared->mutex);
}

static void job_maybe_start(struct log *log) {
    unsigned max_spares = log->is_disk_low ? 1 : LOG_SPARES_MAX;
    bool has_enough = log->n_spares > 0 && log->filling.spare.file < 0;
    if (log->job_running || uv_is_active((uv_handle_t *)&log->retry) ||
        (log->retired.first == NULL && has_enough && log->n_spares <= max_spares)) {
        return;
    }
    struct job *job = mem_zalloc(1, sizeof *job);
    job->work.data = job;
    job->log = log;
    job->max_spares = max_spares;
    job_take_excess(job);
    job->have_spares = log->n_spares;
    job->next_spare = log->next_spare;
    job->filling = log->filling;
    log_segment_list_init(&job->retired);
    while (log->retired.first != NULL) {
        log_segment_list_push(&job->retired, log_segment_list_pop(&log->retired));
    }
    log->job_running = true;
    int result = uv_queue_work(log->loop, &job->work, job_work, job_after);
    ASSERT(result == 0);
}

/* Retires the oldest segments that contain no live entries and no writes with undelivered
 * completions. A file is removed only when its LOG_OP_RETIRE completes, which means that the
 * preceding truncations are durable. */
static void retire_unused_segments(struct log *log) {
    if (log->queued_bytes == 0) {
        log->settled_segment = log_index_segment_newest(log->index);
    }
    while (log_index_segment_oldest(log->index) < log->settled_segment &&
           log_index_oldest_live_total(log->index) == 0) {
        struct segment *segment = log_segment_list_pop(&log->segments);
        ASSERT(segment->number == log_index_segment_oldest(log->index));
        log_index_segment_remove(log->index);
        log->segment_bytes -= segment->size;
        log_segment_list_push(&log->retiring, segment);
        log_push(log, log_op_new(LOG_OP_RETIRE, 0, segment->number, 0, 0), false);
    }
}

void log_segment_retired(struct log *log, uint64_t number) {
    struct segment *segment = log_segment_list_pop(&log->retiring);
    ASSERT(segment != NULL && segment->number == number);
    bool idle = segment->readers == 0;
    log_segment_list_push(
        &log->retired, log_segment_new(segment->number, idle ? segment->file : -1, segment->size));
    segment->removed = true;
    if (idle) {
        mem_free(segment); /* the job closes the file */
    }
    uv_timer_stop(&log->retry); /* retry now, since there is a file to recycle */
}

void log_maintain_segments(struct log *log) {
    if (log->closing) {
        return;
    }
    retire_unused_segments(log);
    if (log_relocation_is_due(log)) {
        log_relocate(log);
    }
    job_maybe_start(log);
    log_submit_background(log);
}
