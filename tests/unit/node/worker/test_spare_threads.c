/* A long job that never yields again must not delay the other shards of its worker. */
#include <stdatomic.h>
#include <uv.h>

#include "node/worker/worker.h"
#include "tests/unit/test.h"

enum { SHARDS = WORKER_THREADS_MAX + 1 };

static struct fixture {
    struct worker *worker;
    uv_sem_t blocked, finished, maintained;
    atomic_uint running[SHARDS], n_finished[SHARDS];
    atomic_bool has_overlap, may_end[SHARDS];
} test;

static void use_slice(struct job *job) {
    work_meter_add(&job->work.meter, job->work.meter.slice_us);
}

static void block_on_semaphore(struct job *job) {
    use_slice(job);
    uv_sem_post(&test.blocked);
    uv_sem_wait(job->data);
}

static void keep_working(struct job *job) {
    uv_sem_post(&test.blocked);
    while (!test.may_end[job->shard]) {
        use_slice(job);
        uv_sleep(1);
    }
}

static void do_nothing(struct job *job) {
    (void)job;
}

/* The job's `done` callback serves as its work. */
static void run(void *data, struct job *job) {
    (void)data;
    if (test.running[job->shard]++ != 0) {
        test.has_overlap = true;
    }
    job->done(job);
    test.running[job->shard]--;
    test.n_finished[job->shard]++;
    job_free(job);
    uv_sem_post(&test.finished);
}

static bool maintain(void *data, unsigned worker_number) {
    (void)data;
    (void)worker_number;
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        if (test.running[shard] != 0) {
            test.has_overlap = true;
        }
    }
    uv_sem_post(&test.maintained);
    return false;
}

static int setup(void **state) {
    (void)state;
    memset(&test, 0, sizeof test);
    test.worker = worker_start(0, (struct worker_port){.run = run, .maintain = maintain});
    return uv_sem_init(&test.blocked, 0) | uv_sem_init(&test.finished, 0) |
           uv_sem_init(&test.maintained, 0);
}

static int teardown(void **state) {
    (void)state;
    worker_stop(test.worker);
    uv_sem_destroy(&test.blocked);
    uv_sem_destroy(&test.finished);
    uv_sem_destroy(&test.maintained);
    assert_false(test.has_overlap);
    return 0;
}

static void submit(unsigned shard, void (*work)(struct job *job), void *data) {
    struct list_node jobs;
    list_init(&jobs);
    list_push(&jobs, &job_new(JOB_READ, shard, work, data)->link);
    worker_enqueue(test.worker, shard, &jobs);
}

static void wait_for(uv_sem_t *event, unsigned count) {
    while (count-- > 0) {
        uv_sem_wait(event);
    }
}

TEST_WITH(a_blocked_job_delays_only_its_shard_and_maintenance, setup, teardown) {
    static uv_sem_t gates[2];
    (void)state;
    for (unsigned shard = 0; shard < 2; shard++) {
        assert_int_equal(uv_sem_init(&gates[shard], 0), 0);
        submit(shard, block_on_semaphore, &gates[shard]);
        submit(shard, do_nothing, NULL);
        wait_for(&test.blocked, 1);
    }
    worker_request_maintenance(test.worker);
    submit(2, do_nothing, NULL);
    wait_for(&test.finished, 1);
    assert_int_equal(test.n_finished[2], 1);
    for (unsigned shard = 0; shard < 2; shard++) {
        assert_int_equal(test.n_finished[shard], 0);
        uv_sem_post(&gates[shard]);
        wait_for(&test.finished, 2);
        assert_int_equal(test.n_finished[shard], 2);
        uv_sem_destroy(&gates[shard]);
    }
    wait_for(&test.maintained, 1);
}

/* The router pauses a shard's timeouts while this counter advances. */
TEST_WITH(a_shard_that_finds_no_thread_counts_long_steps, setup, teardown) {
    enum { LAST = SHARDS - 1 };
    (void)state;
    for (unsigned shard = 0; shard < LAST; shard++) {
        submit(shard, keep_working, NULL);
    }
    wait_for(&test.blocked, LAST);
    assert_int_equal(worker_long_steps(test.worker, LAST), 0);
    submit(LAST, do_nothing, NULL);
    while (worker_long_steps(test.worker, LAST) == 0) {
        uv_sleep(1);
    }
    assert_int_equal(test.n_finished[LAST], 0);
    test.may_end[1] = true;
    wait_for(&test.finished, 2);
    assert_int_equal(test.n_finished[LAST], 1);
    for (unsigned shard = 0; shard < LAST; shard++) {
        test.may_end[shard] = true;
    }
    wait_for(&test.finished, LAST - 1);
}

TEST_WITH(handovers_lose_no_job, setup, teardown) {
    enum { ROUNDS = 500 };
    (void)state;
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = 0; i < 2 * SHARDS; i++) {
            submit(i % SHARDS, (round >> i & 1) != 0 ? use_slice : do_nothing, NULL);
        }
        worker_request_maintenance(test.worker);
        wait_for(&test.finished, 2 * SHARDS);
        wait_for(&test.maintained, 1);
    }
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        assert_int_equal(test.n_finished[shard], 2 * ROUNDS);
    }
}
