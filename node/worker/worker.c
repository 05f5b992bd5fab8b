#include "node/worker/worker.h"

#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/shard_set.h"
#include "base/threshold.h"
#include "node/process/crash.h"
#include "os/clock.h"

enum { YIELD_SLICE_US = 2048, THREAD_SLOTS = WORKER_THREADS_MAX + LIMIT_SHARDS };

struct worker_thread {
    struct worker *worker;
    pthread_t id;
    pthread_cond_t wake;
    enum { THREAD_ABSENT, THREAD_IDLE, THREAD_ACTIVE, THREAD_IN_LONG_JOB, THREAD_BLOCKED } state;
    unsigned shard; /* of its job */
    uint64_t step_began_ms;
};

struct worker {
    unsigned number;
    struct worker_port port;
    atomic_uint long_steps[LIMIT_SHARDS];

    pthread_mutex_t mutex; /* protects all other fields */
    struct worker_thread threads[THREAD_SLOTS];
    struct list_node queues[LIMIT_SHARDS];
    struct shard_set running;
    struct shard_set ready; /* shards that have a queued job and no running one */
    unsigned next_shard;
    bool needs_maintenance;
    bool is_stopping;
};

static bool has_ready_job(const struct worker *worker) {
    return !shard_set_is_empty(&worker->ready);
}

static void update_ready(struct worker *worker, unsigned shard) {
    if (list_empty(&worker->queues[shard]) || shard_set_has(&worker->running, shard)) {
        shard_set_remove(&worker->ready, shard);
    } else {
        shard_set_add(&worker->ready, shard);
    }
}

static bool may_maintain(const struct worker *worker) {
    return worker->needs_maintenance && shard_set_is_empty(&worker->running);
}

/* Returns the only thread that may start work, or NULL. The first thread is preferred, because the
 * allocator keeps free memory for each thread that has run a large request. */
static struct worker_thread *current_thread(struct worker *worker) {
    for (unsigned i = 0, n_long = 0; i < THREAD_SLOTS && n_long < WORKER_THREADS_MAX; i++) {
        if (worker->threads[i].state == THREAD_IN_LONG_JOB) {
            n_long++;
        } else if (worker->threads[i].state != THREAD_BLOCKED) {
            return &worker->threads[i];
        }
    }
    return NULL;
}

static void *thread_main(void *data);

static int create_thread(struct worker *worker, struct worker_thread *thread) {
    if (thread->worker == NULL) {
        thread->worker = worker;
        pthread_cond_init(&thread->wake, NULL);
    }
    /* Each waiting shard has a thread, and `ulimit -d` counts its whole stack. */
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    (void)pthread_attr_setstacksize(&attributes, 2 * MIB);
    int code = pthread_create(&thread->id, &attributes, thread_main, thread);
    pthread_attr_destroy(&attributes);
    thread->state = code == 0 ? THREAD_ACTIVE : THREAD_ABSENT;
    return code;
}

/* Unlocks the mutex, and makes sure that a thread will take any pending work. If no spare thread
 * can be created, that work waits for the end of a long job. */
static void unlock_and_wake(struct worker *worker) {
    struct worker_thread *thread = current_thread(worker);
    bool is_needed = thread != NULL && thread->state != THREAD_ACTIVE &&
                     (has_ready_job(worker) || may_maintain(worker));
    if (is_needed && thread->state == THREAD_ABSENT) {
        (void)create_thread(worker, thread);
    }
    pthread_mutex_unlock(&worker->mutex);
    if (is_needed) {
        pthread_cond_signal(&thread->wake); /* after unlocking, so that the thread need not block */
    }
}

static void count_long_step(struct worker *worker, unsigned running_shard) {
    const struct worker_thread *spare = current_thread(worker);
    worker->long_steps[running_shard]++;
    if (spare == NULL || spare->state == THREAD_ABSENT) {
        SHARD_SET_EACH (shard, &worker->ready) {
            worker->long_steps[shard]++;
        }
    }
}

static void yield_to_other_shards(void *data) {
    struct worker_thread *thread = data;
    struct worker *worker = thread->worker;
    uint64_t now_ms = clock_coarse_ms();
    pthread_mutex_lock(&worker->mutex);
    thread->state = THREAD_IN_LONG_JOB;
    if (now_ms >= thread->step_began_ms + WORKER_LONG_STEP_MS) {
        thread->step_began_ms = now_ms;
        count_long_step(worker, thread->shard);
    }
    bool is_awaited = has_ready_job(worker) && current_thread(worker) != NULL;
    unlock_and_wake(worker);
    if (is_awaited) {
        (void)sched_yield(); /* The spare thread may need this processor. */
    }
}

void worker_set_blocked(const struct job *job, bool is_blocked) {
    struct worker_thread *thread = job->work.meter.data;
    pthread_mutex_lock(&thread->worker->mutex);
    thread->state = is_blocked ? THREAD_BLOCKED : THREAD_IN_LONG_JOB;
    unlock_and_wake(thread->worker);
}

/* This function and the next are called with the mutex, and release it while they work. */
static void run_next_job(struct worker_thread *thread) {
    struct worker *worker = thread->worker;
    unsigned shard = shard_set_next(&worker->ready, worker->next_shard);
    shard = shard < LIMIT_SHARDS ? shard : shard_set_next(&worker->ready, 0);
    struct job *job = LIST_ENTRY(worker->queues[shard].next, struct job, link);
    list_remove(&job->link);
    worker->next_shard = shard + 1;
    shard_set_add(&worker->running, shard);
    update_ready(worker, shard);
    thread->shard = shard;
    thread->step_began_ms = clock_coarse_ms();
    pthread_mutex_unlock(&worker->mutex);

    job->work.meter = (struct work_meter){
        .slice_us = THRESHOLD(YIELD_SLICE_US), .yield = yield_to_other_shards, .data = thread};
    worker->port.run(worker->port.data, job);

    pthread_mutex_lock(&worker->mutex);
    shard_set_remove(&worker->running, shard);
    update_ready(worker, shard);
    thread->state = THREAD_ACTIVE;
    if (thread != current_thread(worker)) {
        unlock_and_wake(worker);
        pthread_mutex_lock(&worker->mutex);
    }
}

/* No job is running, so this is the first thread, and no other thread can start one. */
static void run_maintenance(struct worker *worker) {
    worker->needs_maintenance = false;
    pthread_mutex_unlock(&worker->mutex);
    bool has_more = worker->port.maintain(worker->port.data, worker->number);
    pthread_mutex_lock(&worker->mutex);
    worker->needs_maintenance = worker->needs_maintenance || has_more;
}

static void *thread_main(void *data) {
    struct worker_thread *thread = data;
    struct worker *worker = thread->worker;
    void *signal_stack = crash_enter_thread();
    pthread_mutex_lock(&worker->mutex);
    while (!worker->is_stopping) {
        bool is_current = thread == current_thread(worker);
        if (is_current && has_ready_job(worker)) {
            run_next_job(thread);
        } else if (is_current && may_maintain(worker)) {
            run_maintenance(worker);
        } else {
            thread->state = THREAD_IDLE;
            pthread_cond_wait(&thread->wake, &worker->mutex);
            thread->state = THREAD_ACTIVE;
        }
    }
    pthread_mutex_unlock(&worker->mutex);
    crash_leave_thread(signal_stack);
    return NULL;
}

struct worker *worker_start(unsigned number, struct worker_port port) {
    struct worker *worker = mem_zalloc(1, sizeof *worker);
    worker->number = number;
    worker->port = port;
    pthread_mutex_init(&worker->mutex, NULL);
    for (unsigned shard = 0; shard < LIMIT_SHARDS; shard++) {
        list_init(&worker->queues[shard]);
    }
    pthread_mutex_lock(&worker->mutex);
    int code = create_thread(worker, &worker->threads[0]);
    pthread_mutex_unlock(&worker->mutex);
    if (code != 0) {
        assert_fatal("cannot start a state machine thread: error %d", code);
    }
    return worker;
}

void worker_stop(struct worker *worker) {
    unsigned n = 0;
    pthread_mutex_lock(&worker->mutex);
    worker->is_stopping = true;
    for (; n < THREAD_SLOTS && worker->threads[n].state != THREAD_ABSENT; n++) {
        pthread_cond_signal(&worker->threads[n].wake);
    }
    pthread_mutex_unlock(&worker->mutex);
    for (unsigned i = 0; i < n; i++) {
        pthread_join(worker->threads[i].id, NULL);
    }
    for (unsigned i = 0; i < THREAD_SLOTS && worker->threads[i].worker != NULL; i++) {
        pthread_cond_destroy(&worker->threads[i].wake);
    }
    pthread_mutex_destroy(&worker->mutex);
    mem_free(worker);
}

void worker_enqueue(struct worker *worker, unsigned shard, struct list_node *jobs) {
    pthread_mutex_lock(&worker->mutex);
    list_splice_tail(&worker->queues[shard], jobs);
    update_ready(worker, shard);
    unlock_and_wake(worker);
}

void worker_reclaim(struct worker *worker, unsigned shard, struct list_node *jobs) {
    pthread_mutex_lock(&worker->mutex);
    list_splice_tail(jobs, &worker->queues[shard]);
    update_ready(worker, shard);
    pthread_mutex_unlock(&worker->mutex);
}

void worker_request_maintenance(struct worker *worker) {
    pthread_mutex_lock(&worker->mutex);
    worker->needs_maintenance = true;
    unlock_and_wake(worker);
}

unsigned worker_long_steps(const struct worker *worker, unsigned shard) {
    return worker->long_steps[shard];
}
