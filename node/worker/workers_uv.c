#include "node/worker/workers_uv.h"

#include <pthread.h>
#include <stdatomic.h>
#include <uv.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"
#include "node/machine/keyspace/budget.h"
#include "node/machine/persist/ownership.h"
#include "node/process/slow_steps.h"
#include "node/worker/deaths.h"
#include "node/worker/memory_permit.h"
#include "os/clock.h"
#include "os/files.h"
#include "os/throttle.h"
#include "os/waker.h"

/* Limits on the completed jobs and results delivered per loop iteration, so that other work is not
 * delayed. The last job may exceed the result limit. */
enum { COMPLETIONS_PER_ITERATION = 8, RESULTS_PER_ITERATION = 256 };

/* The event loop runs jobs inline if that is faster than a round trip to a thread. HERE_BYTES
 * limits the entries and reads per shard and iteration. INLINE_DURING_IO_BYTES applies while the
 * thread waits for the disk, since the round trip is then much longer. Each read counts as at least
 * READ_COST_MIN_BYTES. */
enum { HERE_BYTES = 8192, INLINE_DURING_IO_BYTES = 256 << 10, READ_COST_MIN_BYTES = 128 };

/* The event loop's bookkeeping for a shard's jobs. */
struct shard_jobs {
    struct list_node waiting; /* submitted since the last workers_dispatch() */
    unsigned n_dispatched;    /* sent to the thread and not yet completed */
    unsigned n_outstanding;   /* submitted and not yet completed, including concurrent jobs */
    unsigned n_expecting;     /* those of them with reads.expects_permit */
    bool has_heavy;           /* a queued job cannot run inline, even during disk I/O */
    bool has_install;         /* A JOB_INSTALL is outstanding, so later jobs wait in `held`. */
    struct list_node held;
    atomic_bool is_installing; /* The thread has handed the machine over to that job. */
    atomic_bool is_halted;     /* see job.has_halted */
    char *corruption;          /* see workers_corruption() */
    /* The router paces a project once it has seen a long read. The jobs that it has submitted
     * before then skip that project, or others would wait for one long read in each of them. */
    struct {
        uint64_t project; /* worker: of the latest one */
        unsigned n_run;   /* worker */
        unsigned n_seen;  /* event loop */
    } long_reads;
};

/* A queue of concurrent jobs for libuv's thread pool. Each queue runs one job at a time, to leave
 * threads and disk bandwidth for other work. */
struct pool_queue {
    struct list_node waiting;
    struct job *running; /* or NULL */
    uv_work_t work;
};

enum { POOL_FLUSHES, POOL_COMPACTIONS, POOL_SNAPSHOTS, POOL_QUEUES };

struct workers {
    struct worker **pool;
    unsigned n_workers;
    struct machine **machines;
    struct ownership *ownerships; /* one per machine */
    struct machine_options *options;
    atomic_uint n_shards;       /* the arrays have room for LIMIT_SHARDS */
    bool drops_empty;           /* see workers_open() */
    struct shard_jobs *jobs;    /* loop thread */
    unsigned n_waiting;         /* loop thread: total length of the `waiting` lists */
    struct shard_set with_jobs; /* loop thread: shards with waiting or dispatched jobs */
    uv_loop_t *loop;
    struct waker *waker;
    struct pool_queue pool_queues[POOL_QUEUES];
    struct throttle throttle; /* of POOL_FLUSHES */
    struct memory_permit *permit;
    struct value_slots *value_slots;
    pthread_mutex_t done_mutex;
    struct list_node done; /* under done_mutex */
    uint64_t outstanding;  /* loop thread */
    bool closing;
    void (*closed)(void *data);
    void *closed_data;
};

static void post_completion(struct workers *workers, struct job *job) {
    pthread_mutex_lock(&workers->done_mutex);
    list_push(&workers->done, &job->link);
    pthread_mutex_unlock(&workers->done_mutex);
    waker_wake(workers->waker);
}

/* Runs one step of machine_maintain() to release memory. Returns true if more work remains. */
static bool maintain_shard(const struct workers *workers, unsigned shard) {
    const struct shard_jobs *jobs = &workers->jobs[shard];
    struct machine *machine =
        jobs->is_installing || jobs->is_halted ? NULL : workers->machines[shard];
    if (machine == NULL) {
        return false;
    }
    ownership_begin_maintenance(&workers->ownerships[shard]);
    bool more = machine_maintain(machine);
    ownership_end_maintenance(&workers->ownerships[shard]);
    return more;
}

/* Closes the empty machine that JOB_REMOVE_REPLICA created, and renames its files so that they are
 * removed with the old replica's. A failure leaves only an empty state behind. */
static void drop_empty(struct machine **machine, const struct machine_options *options,
                       const struct job *vacated) {
    char *aside = files_path_with_suffix(vacated->path, ".empty");
    struct error error = {0};
    machine_abandon(*machine);
    *machine = NULL;
    (void)machine_remove(options, aside, &error);
    mem_free(aside);
}

/* A machine that has halted may be in the middle of an entry, which must be neither read nor
 * flushed. */
static void run_unless_halted(struct workers *workers, struct job *job) {
    struct shard_jobs *jobs = &workers->jobs[job->shard];
    if (jobs->is_halted && !job_replaces_state(job->kind)) {
        job->code = error_set(&job->error, ERROR_CORRUPT, "this replica of shard %u is corrupt",
                              job->shard);
        job->has_halted = true;
        return;
    }
    if (job->apply.watch != NULL) {
        death_watch_begin(job->apply.watch, job);
    }
    job_run(job, &workers->machines[job->shard], &workers->options[job->shard]);
    if (job->apply.watch != NULL) {
        death_watch_end(job->apply.watch);
    }
    if (job->has_halted || job_replaces_state(job->kind)) {
        jobs->is_halted = job->has_halted;
    }
}

/* Creates the machine on demand. That should not fail, because a node with a full disk accepts
 * neither entries nor snapshots. */
static void run_on_thread(struct workers *workers, struct job *job) {
    struct machine **machine = &workers->machines[job->shard];
    const struct machine_options *options = &workers->options[job->shard];
    struct error error = {0};
    if (*machine == NULL && job->kind != JOB_OPEN_CHILD && !workers->jobs[job->shard].is_halted &&
        machine_open(machine, options, &error) != ERROR_NONE) {
        assert_fatal("shard %u: cannot create a replica: %s", job->shard, error.message);
    }
    if (job->kind == JOB_INSTALL) { /* see begin_install() */
        workers->jobs[job->shard].is_installing = true;
        return;
    }
    run_unless_halted(workers, job);
    if (job->kind == JOB_REMOVE_REPLICA && job->code == ERROR_NONE &&
        (workers->drops_empty || job->shard >= LIMIT_FEW_SHARDS)) {
        drop_empty(machine, options, job);
    }
}

static void report_if_slow(const struct job *job, uint64_t began_ms) {
    uint64_t duration_ms = clock_coarse_ms() - began_ms;
    if (duration_ms > SLOW_STEP_MS) {
        char doing[512] = "evicting rows and loading Bloom filters";
        if (job != NULL) {
            job_describe(job, doing, sizeof doing);
        }
        slow_steps_report(SLOW_STEP_WORKER, duration_ms, doing);
    }
}

static bool run_maintenance(void *data, unsigned worker_number) {
    const struct workers *workers = data;
    uint64_t began_ms = clock_coarse_ms();
    bool more = false;
    for (unsigned shard = worker_number; shard < workers->n_shards; shard += workers->n_workers) {
        more = maintain_shard(workers, shard) || more;
    }
    report_if_slow(NULL, began_ms);
    return more;
}

static struct worker *worker_of(const struct workers *workers, unsigned shard) {
    return workers->pool[shard % workers->n_workers];
}

unsigned workers_long_steps(const struct workers *workers, unsigned shard) {
    bool is_delayed = memory_permit_is_delaying(workers->permit, shard) ||
                      value_slots_is_delaying(workers->value_slots, shard);
    uint64_t now_ms = is_delayed ? clock_coarse_ms() : 0;
    return worker_long_steps(worker_of(workers, shard), shard) +
           (unsigned)(now_ms / WORKER_LONG_STEP_MS);
}

bool workers_await_permit(const struct workers *workers, unsigned shard) {
    return memory_permit_is_queued(workers->permit, shard);
}

void workers_set_leader(struct workers *workers, unsigned shard, bool leads) {
    memory_permit_set_leader(workers->permit, shard, leads);
}

bool workers_permit_has_stalled(const struct workers *workers) {
    return memory_permit_has_stalled(workers->permit);
}

bool workers_reserve_permit(struct workers *workers, unsigned shard, bool is_script) {
    return memory_permit_reserve(workers->permit, shard, is_script);
}

bool workers_permit_is_reserved(const struct workers *workers, unsigned shard) {
    return memory_permit_is_reserved(workers->permit, shard);
}

enum stranding workers_stranding(const struct workers *workers, unsigned shard) {
    return stranding_of(workers->permit, workers->options[shard].budget_bytes);
}

unsigned workers_share_shift(const struct workers *workers) {
    return budget_share_shift(workers->n_shards);
}

static void reclaim_permit(struct workers *workers) {
    unsigned holder;
    while ((holder = memory_permit_holder(workers->permit)) != PERMIT_NO_HOLDER &&
           workers->jobs[holder].n_expecting == 0 &&
           memory_permit_reclaim(workers->permit, holder, workers->jobs[holder].n_outstanding > 0,
                                 workers->closing)) {
    }
}

static uint64_t estimate_ordinary_us(const struct job *job) {
    enum { BYTES_PER_US = 8 };
    uint64_t bytes = 0;
    for (unsigned i = 0; i < job->apply.n_entries; i++) {
        const struct job_entry *entry = &job->apply.entries[i];
        bytes += entry->kind == MACHINE_COMMANDS ? entry->payload->size : 0;
    }
    for (unsigned i = 0; i < job->reads.n_done; i++) {
        bytes += job->reads.items[i].has_paused ? 0 : job->reads.items[i].command.size;
    }
    return bytes / BYTES_PER_US;
}

/* The estimates divide the job's duration between ordinary work and each project's extra work. */
static void measure_extra_work(struct job *job, uint64_t duration_ms) {
    struct machine_work *work = &job->work;
    uint64_t estimate_us = 1 + estimate_ordinary_us(job);
    for (unsigned i = 0; i < work->n_extra; i++) {
        estimate_us += work->extra[i].us;
    }
    for (unsigned i = 0; i < work->n_extra; i++) {
        work->extra[i].us = work->extra[i].us * duration_ms * 1000 / estimate_us;
    }
}

static const struct extra_work *find_long_read(const struct job *job) {
    enum { LONG_READ_US = 32768 };
    for (unsigned i = 0; i < job->work.n_extra && job->kind == JOB_READ; i++) {
        if (job->work.extra[i].us >= THRESHOLD(LONG_READ_US)) {
            return &job->work.extra[i];
        }
    }
    return NULL;
}

static void run_job(void *data, struct job *job) {
    struct workers *workers = data;
    struct shard_jobs *jobs = &workers->jobs[job->shard];
    if (job->reads.long_reads_seen != jobs->long_reads.n_run) {
        job->work.paused_project = jobs->long_reads.project;
    }
    uint64_t began_ms = clock_coarse_ms();
    struct job_memory memory = {.permit = workers->permit,
                                .value_slots = workers->value_slots,
                                .machine = &workers->machines[job->shard],
                                .budget_bytes = workers->options[job->shard].budget_bytes};
    job_memory_begin(&memory, job);
    job->work.unreserved_bytes =
        budget_share_bytes(memory.budget_bytes, workers_share_shift(workers));
    run_on_thread(workers, job);
    job_memory_end(&memory, job);
    report_if_slow(job, began_ms);
    if (job->work.n_extra > 0 && clock_coarse_ms() > began_ms + memory.waited_ms) {
        measure_extra_work(job, clock_coarse_ms() - began_ms - memory.waited_ms);
    }
    const struct extra_work *long_read = find_long_read(job);
    if (long_read != NULL) {
        jobs->long_reads.project = digest_seed(long_read->project);
        jobs->long_reads.n_run++;
    }
    job->work.meter = (struct work_meter){0};
    /* A flush leaves rows to evict, and a new child has Bloom filters to load. */
    if (job->kind == JOB_END_FLUSH || job->kind == JOB_OPEN_CHILD) {
        worker_request_maintenance(worker_of(workers, job->shard));
    }
    post_completion(workers, job);
}

static void free_all(struct workers *workers) {
    for (unsigned i = 0; i < workers->n_shards; i++) {
        ownership_destroy(&workers->ownerships[i]);
        mem_free(workers->jobs[i].corruption);
    }
    memory_permit_free(workers->permit);
    value_slots_free(workers->value_slots);
    mem_free(workers->jobs);
    mem_free(workers->machines);
    mem_free(workers->ownerships);
    mem_free(workers->options);
    mem_free(workers->pool);
    mem_free(workers);
}

static void waker_closed(void *context) {
    struct workers *workers = context;
    void (*closed)(void *) = workers->closed;
    void *data = workers->closed_data;
    free_all(workers);
    closed(data);
}

/* The last flush must not take the space that deletions need after the restart. */
static bool has_deferred_flush(const struct machine *machine) {
    const struct machine_state state = machine_state(machine);
    return state.lacks_space && state.grown_bytes > state.logged_bytes;
}

static void finish_close(struct workers *workers) {
    for (unsigned i = 0; i < workers->n_workers; i++) {
        worker_stop(workers->pool[i]);
    }
    for (unsigned i = 0; i < workers->n_shards; i++) {
        bool must_not_flush =
            workers->machines[i] != NULL &&
            (workers->jobs[i].is_halted || has_deferred_flush(workers->machines[i]));
        (must_not_flush ? machine_abandon : machine_close)(workers->machines[i]);
    }
    pthread_mutex_destroy(&workers->done_mutex);
    waker_free(workers->waker, waker_closed);
}

static struct job *take_completed_job(struct workers *workers) {
    struct job *job = NULL;
    pthread_mutex_lock(&workers->done_mutex);
    if (!list_empty(&workers->done)) {
        struct list_node *node = list_first(&workers->done);
        list_remove(node);
        job = LIST_ENTRY(node, struct job, link);
    }
    pthread_mutex_unlock(&workers->done_mutex);
    return job;
}

static bool has_done(struct workers *workers) {
    pthread_mutex_lock(&workers->done_mutex);
    bool any = !list_empty(&workers->done);
    pthread_mutex_unlock(&workers->done_mutex);
    return any;
}

static void end_job(struct workers *workers, struct job *job) {
    workers->outstanding--;
    workers->jobs[job->shard].n_outstanding--;
    workers->jobs[job->shard].n_expecting -= job->reads.expects_permit;
    job->done(job);
}

static void begin_next(struct workers *workers, struct pool_queue *queue);

/* Installing a snapshot removes, opens and checks files in proportion to the size of the shard,
 * which would stall the other shards of its thread. The job passes through that thread only to wait
 * for earlier jobs. It then runs between two compaction steps, which are shorter than an export. */
static void begin_install(struct workers *workers, struct job *job) {
    struct pool_queue *queue = &workers->pool_queues[POOL_COMPACTIONS];
    list_insert_before(queue->waiting.next, &job->link);
    begin_next(workers, queue);
}

static void on_woken(void *data) {
    struct workers *workers = data;
    struct job *job;
    unsigned results = 0;
    for (unsigned i = 0; i < COMPLETIONS_PER_ITERATION && results < RESULTS_PER_ITERATION &&
                         (job = take_completed_job(workers)) != NULL;
         i++) {
        results += job->applied.n_results + job->reads.n_done;
        workers->jobs[job->shard].n_dispatched--;
        workers->jobs[job->shard].has_heavy = false;
        workers->jobs[job->shard].long_reads.n_seen += find_long_read(job) != NULL;
        (job->kind == JOB_INSTALL ? begin_install : end_job)(workers, job);
    }
    if (has_done(workers)) {
        waker_wake(workers->waker);
    }
    if (workers->closing && workers->outstanding == 0) {
        workers->closing = false;
        finish_close(workers);
    }
}

/* Wakes the event loop when a job starts waiting for the disk, because later jobs may now run
 * inline. */
static void on_machine_released(void *data) {
    const struct workers *workers = data;
    if (workers->waker != NULL) {
        waker_wake(workers->waker);
    }
}

enum error_code workers_add(struct workers *workers, const struct machine_options *options,
                            bool opens, struct error *error) {
    unsigned shard = workers->n_shards;
    ASSERT(shard < LIMIT_SHARDS);
    workers->options[shard] = *options;
    workers->options[shard].ownership = &workers->ownerships[shard];
    workers->options[shard].throttle = &workers->throttle;
    ownership_init(&workers->ownerships[shard], on_machine_released, workers);
    list_init(&workers->jobs[shard].waiting);
    list_init(&workers->jobs[shard].held);
    struct error reason = {0};
    enum error_code code =
        opens ? machine_open(&workers->machines[shard], &workers->options[shard], &reason)
              : ERROR_NONE;
    workers->options[shard].must_exist = false; /* The replica may be deleted and created again. */
    if (code == ERROR_CORRUPT) {
        workers_halt_shard(workers, shard, reason.message);
        code = ERROR_NONE;
    }
    workers->n_shards++; /* publishes the shard to the threads */
    return code == ERROR_NONE ? code : error_set(error, code, "%s", reason.message);
}

const char *workers_corruption(const struct workers *workers, unsigned shard) {
    return workers->jobs[shard].corruption;
}

void workers_halt_shard(struct workers *workers, unsigned shard, const char *reason) {
    workers->jobs[shard].is_halted = true;
    workers->jobs[shard].corruption = mem_strdup(reason);
}

static struct workers *workers_new(unsigned n_workers, unsigned n_value_slots) {
    struct workers *workers = mem_zalloc(1, sizeof *workers);
    workers->n_workers = n_workers;
    workers->permit = memory_permit_new();
    workers->value_slots = value_slots_new(n_value_slots);
    workers->pool = mem_zalloc(n_workers, sizeof(struct worker *));
    workers->machines = mem_zalloc(LIMIT_SHARDS, sizeof *workers->machines);
    workers->ownerships = mem_alloc(LIMIT_SHARDS * sizeof *workers->ownerships);
    workers->options = mem_alloc(LIMIT_SHARDS * sizeof *workers->options);
    workers->jobs = mem_zalloc(LIMIT_SHARDS, sizeof *workers->jobs);
    return workers;
}

enum error_code workers_open(struct workers **out, struct uv_loop_s *loop, unsigned n_workers,
                             unsigned n_value_slots, const struct machine_options *options,
                             unsigned n_shards, const struct shard_set *wanted,
                             struct error *error) {
    struct workers *workers = workers_new(n_workers, n_value_slots);
    *out = NULL;
    workers->drops_empty = wanted != NULL;
    for (unsigned i = 0; i < n_shards; i++) {
        enum error_code code =
            workers_add(workers, &options[i], wanted == NULL || shard_set_has(wanted, i), error);
        if (code != ERROR_NONE) {
            while (i-- > 0) {
                machine_close(workers->machines[i]);
            }
            free_all(workers);
            return code;
        }
    }
    list_init(&workers->done);
    for (unsigned i = 0; i < POOL_QUEUES; i++) {
        list_init(&workers->pool_queues[i].waiting);
    }
    pthread_mutex_init(&workers->done_mutex, NULL);
    workers->loop = loop;
    workers->waker = waker_new(loop, on_woken, workers);
    for (unsigned i = 0; i < n_workers; i++) {
        workers->pool[i] = worker_start(i, (struct worker_port){workers, run_job, run_maintenance});
    }
    *out = workers;
    return ERROR_NONE;
}

struct machine_state workers_initial_state(const struct workers *workers, unsigned shard) {
    const struct machine *machine = workers->machines[shard];
    return machine != NULL ? machine_state(machine) : (struct machine_state){.level = 1};
}

struct slice workers_initial_config(const struct workers *workers, unsigned shard) {
    const struct machine *machine = workers->machines[shard];
    return machine != NULL ? machine_config(machine) : (struct slice){0};
}

const struct slot_map *workers_initial_slots(const struct workers *workers, unsigned shard) {
    const struct machine *machine = workers->machines[shard];
    return machine != NULL ? machine_slots(machine) : NULL;
}

struct machine_disk_usage workers_initial_disk_usage(const struct workers *workers,
                                                     unsigned shard) {
    struct machine *machine = workers->machines[shard];
    return machine != NULL ? machine_disk_usage(machine) : (struct machine_disk_usage){0};
}

/* JOB_COPY_FILE_METADATA is useful only before its split begins, so it must not wait for a
 * compaction step. */
static struct pool_queue *pool_queue_of(struct workers *workers, const struct job *job) {
    bool is_short = job->kind == JOB_WRITE_FLUSH || job->kind == JOB_COPY_FILE_METADATA;
    return &workers->pool_queues[is_short                   ? POOL_FLUSHES
                                 : job->kind == JOB_COMPACT ? POOL_COMPACTIONS
                                                            : POOL_SNAPSHOTS];
}

static void run_in_pool(uv_work_t *work) {
    struct workers *workers = work->data;
    struct job *job = LIST_ENTRY(work, struct pool_queue, work)->running;
    /* A snapshot is verified without the machine, which its thread may be opening. */
    if (job->kind == JOB_VERIFY) {
        struct machine *none = NULL;
        job_run(job, &none, &workers->options[job->shard]);
    } else {
        run_unless_halted(workers, job);
    }
}

static void pool_job_finished(uv_work_t *work, int status);

static void begin_next(struct workers *workers, struct pool_queue *queue) {
    if (queue->running != NULL || list_empty(&queue->waiting)) {
        return;
    }
    struct list_node *first = list_first(&queue->waiting);
    list_remove(first);
    queue->running = LIST_ENTRY(first, struct job, link);
    queue->work.data = workers;
    int rv = uv_queue_work(workers->loop, &queue->work, run_in_pool, pool_job_finished);
    ASSERT(rv == 0);
}

static void enqueue(struct workers *workers, struct job *job) {
    struct shard_jobs *jobs = &workers->jobs[job->shard];
    if (jobs->has_install) {
        list_push(&jobs->held, &job->link);
        return;
    }
    jobs->has_install = job->kind == JOB_INSTALL;
    job->reads.long_reads_seen = jobs->long_reads.n_seen;
    list_push(&jobs->waiting, &job->link);
    workers->n_waiting++;
    shard_set_add(&workers->with_jobs, job->shard);
}

static void end_install(struct workers *workers, struct shard_jobs *jobs) {
    struct list_node *node;
    jobs->is_installing = false;
    jobs->has_install = false;
    while (!jobs->has_install && (node = list_first(&jobs->held)) != NULL) {
        list_remove(node);
        enqueue(workers, LIST_ENTRY(node, struct job, link));
    }
    if (workers->closing) {
        workers_dispatch(workers, false);
    }
}

static void pool_job_finished(uv_work_t *work, int status) {
    struct workers *workers = work->data;
    struct pool_queue *queue = LIST_ENTRY(work, struct pool_queue, work);
    struct job *job = queue->running;
    (void)status;
    queue->running = NULL;
    begin_next(workers, queue);
    if (job->kind == JOB_INSTALL) {
        end_install(workers, &workers->jobs[job->shard]);
    }
    end_job(workers, job);
    waker_wake(workers->waker); /* workers_close() may be waiting for this job */
}

void workers_unthrottle_flushes(struct workers *workers) {
    throttle_shorten(&workers->throttle, 0);
}

void workers_release_memory(struct workers *workers) {
    for (unsigned i = 0; i < workers->n_workers; i++) {
        worker_request_maintenance(workers->pool[i]);
    }
}

void workers_submit(struct workers *workers, struct job *job) {
    ASSERT(job->shard < workers->n_shards);
    workers->outstanding++;
    workers->jobs[job->shard].n_outstanding++;
    workers->jobs[job->shard].n_expecting += job->reads.expects_permit;
    if (job_is_concurrent(job->kind)) {
        struct pool_queue *queue = pool_queue_of(workers, job);
        if (queue == &workers->pool_queues[POOL_FLUSHES]) {
            (queue->running == NULL ? throttle_enable : throttle_shorten)(&workers->throttle,
                                                                          job->throttle_ms);
        }
        list_push(&queue->waiting, &job->link);
        begin_next(workers, queue);
        return;
    }
    enqueue(workers, job);
}

/* ---- inline execution on the event loop ---- */

/* Returns the job's cost against the inline budget. Jobs that cannot run inline exceed every
 * budget. */
static size_t inline_cost(const struct job *job) {
    size_t size = job->kind == JOB_APPLY || job->kind == JOB_READ ? 0 : INLINE_DURING_IO_BYTES + 1;
    for (unsigned i = 0; i < job->apply.n_entries && size <= INLINE_DURING_IO_BYTES; i++) {
        size += job->apply.entries[i].payload->size;
    }
    for (unsigned i = 0; i < job->reads.count && size <= INLINE_DURING_IO_BYTES; i++) {
        size_t read = job->reads.items[i].command.size; /* can be large for a multi-key read */
        size += read > READ_COST_MIN_BYTES ? read : READ_COST_MIN_BYTES;
    }
    return size;
}

/* Returns true if the job needs no disk I/O. */
static bool needs_memory_only(const struct job *job, const struct machine *machine) {
    for (unsigned i = 0; i < job->apply.n_entries; i++) {
        if (job->apply.entries[i].kind != MACHINE_COMMANDS ||
            !machine_changes_memory_only(machine, payload_slice(job->apply.entries[i].payload))) {
            return false;
        }
    }
    struct slice reads[INLINE_DURING_IO_BYTES / READ_COST_MIN_BYTES];
    ASSERT(job->reads.count <=
           INLINE_DURING_IO_BYTES / READ_COST_MIN_BYTES); /* see inline_cost() */
    for (unsigned i = 0; i < job->reads.count; i++) {
        reads[i] = job->reads.items[i].command;
    }
    return machine_reads_memory_only(machine, reads, job->reads.count);
}

/* Returns true if all waiting jobs can run inline. Checks the sizes first, because looking up rows
 * is most of a job's cost. */
static bool all_are_light(const struct workers *workers, unsigned shard, size_t max_bytes) {
    const struct list_node *waiting = &workers->jobs[shard].waiting;
    const struct list_node *at;
    size_t size = 0;
    for (at = waiting->next; at != waiting && size <= max_bytes; at = at->next) {
        size += inline_cost(LIST_ENTRY(at, struct job, link));
    }
    for (at = waiting->next; at != waiting && size <= max_bytes; at = at->next) {
        if (!needs_memory_only(LIST_ENTRY(at, struct job, link), workers->machines[shard])) {
            return false;
        }
    }
    return size <= max_bytes;
}

/* Moves the jobs that the thread has not started back to the front of the waiting list. */
static void reclaim_queued_jobs(struct workers *workers, struct worker *worker, unsigned shard) {
    struct shard_jobs *jobs = &workers->jobs[shard];
    struct list_node taken;
    list_init(&taken);
    worker_reclaim(worker, shard, &taken);
    unsigned n = list_count(&taken);
    jobs->n_dispatched -= n;
    workers->n_waiting += n;
    list_splice_tail(&taken, &jobs->waiting);
    list_splice_tail(&jobs->waiting, &taken);
}

/* Returns true if the waiting jobs can run inline. The caller must have borrowed the machine. The
 * only other outstanding job may be one that is waiting for the disk. */
static bool can_run_inline(struct workers *workers, struct worker *worker, unsigned shard) {
    struct shard_jobs *jobs = &workers->jobs[shard];
    if (jobs->n_dispatched == 0) {
        return all_are_light(workers, shard, THRESHOLD(HERE_BYTES));
    }
    reclaim_queued_jobs(workers, worker, shard);
    if (jobs->n_dispatched > 1) {
        return false; /* earlier completions have not been delivered yet */
    }
    jobs->has_heavy = !all_are_light(workers, shard, INLINE_DURING_IO_BYTES);
    return !jobs->has_heavy;
}

/* Runs the shard's waiting jobs inline, or returns false if they must go to its thread. Jobs that
 * their `done` callbacks submit run later. */
static bool try_run_inline(struct workers *workers, struct worker *worker, unsigned shard) {
    struct list_node done;
    struct list_node *node;
    struct ownership *ownership = &workers->ownerships[shard];
    const struct shard_jobs *jobs = &workers->jobs[shard];
    /* Only a job on the thread can take the permit, or notice that it is no longer needed. */
    if (jobs->has_heavy || memory_permit_holder(workers->permit) == shard ||
        memory_permit_is_stranded(workers->permit, shard) ||
        !ownership_borrow(ownership, jobs->n_dispatched > 0)) {
        return false;
    }
    if (jobs->is_halted || workers->machines[shard] == NULL ||
        !can_run_inline(workers, worker, shard)) {
        ownership_return(ownership);
        return false;
    }
    list_init(&done);
    list_splice_tail(&done, &workers->jobs[shard].waiting);
    for (node = done.next; node != &done; node = node->next) {
        struct job *job = LIST_ENTRY(node, struct job, link);
        run_unless_halted(workers, job);
        workers->n_waiting--;
    }
    ownership_return(ownership);
    while ((node = list_first(&done)) != NULL) {
        list_remove(node);
        end_job(workers, LIST_ENTRY(node, struct job, link));
    }
    return true;
}

static void send_to_thread(struct workers *workers, struct worker *worker, unsigned shard) {
    struct shard_jobs *jobs = &workers->jobs[shard];
    unsigned n = list_count(&jobs->waiting);
    jobs->n_dispatched += n;
    workers->n_waiting -= n;
    worker_enqueue(worker, shard, &jobs->waiting);
}

void workers_dispatch(struct workers *workers, bool may_run_inline) {
    reclaim_permit(workers);
    SHARD_SET_EACH (shard, &workers->with_jobs) {
        struct worker *worker = worker_of(workers, shard);
        const struct shard_jobs *jobs = &workers->jobs[shard];
        bool has_more = !list_empty(&jobs->waiting) || jobs->n_dispatched > 1;
        bool is_done = has_more && may_run_inline && try_run_inline(workers, worker, shard);
        if (!is_done && !list_empty(&jobs->waiting)) {
            send_to_thread(workers, worker, shard);
        }
        if (list_empty(&jobs->waiting) && jobs->n_dispatched == 0) {
            shard_set_remove(&workers->with_jobs, shard);
        }
    }
    if (workers->closing && workers->outstanding == 0) {
        waker_wake(workers->waker); /* the last jobs ran inline, so finish closing */
    }
}

bool workers_have_waiting(const struct workers *workers) {
    return workers->n_waiting > 0;
}

void workers_close(struct workers *workers, void (*closed)(void *data), void *data) {
    workers->closed = closed;
    workers->closed_data = data;
    workers->closing = true;
    memory_permit_close(workers->permit);
    workers_unthrottle_flushes(workers);
    waker_wake(workers->waker);
}
