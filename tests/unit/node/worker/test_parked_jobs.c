/* Entries that copy a value and then need the memory permit must not all wait with their copies. */
#include <sched.h>
#include <stdatomic.h>

#include "node/worker/job_memory.h"
#include "node/worker/worker.h"
#include "tests/unit/test.h"

enum { SLOTS = 2, SHARDS = 3 * WORKER_THREADS_MAX, HOLDER = SHARDS };

static struct memory_permit *permit;
static struct value_slots *slots;
static atomic_uint n_copied, n_finished, n_needless_slots;
static atomic_uint n_granted, order[SHARDS];

/* A read only copies a value. An entry then needs the permit, and copies a second value. */
static void run(void *data, struct job *job) {
    (void)data;
    struct job_memory memory = {.permit = permit, .value_slots = slots};
    job_memory_begin(&memory, job);
    job->work.acquire_value_slot(&job->work);
    if (job->kind == JOB_APPLY) {
        n_copied++;
        (void)job->work.acquire_permit(&job->work);
        order[n_granted++] = job->shard;
        job->work.acquire_value_slot(&job->work);
        n_needless_slots += job->work.has_value_slot;
    }
    job_memory_end(&memory, job);
    job_free(job);
    n_finished++;
}

static bool maintain(void *data, unsigned worker_number) {
    (void)data;
    (void)worker_number;
    return false;
}

static void ignore_completion(struct job *job) {
    (void)job;
}

static void submit(struct worker *worker, enum job_kind kind, unsigned shard) {
    struct list_node jobs;
    list_init(&jobs);
    list_push(&jobs, &job_new(kind, shard, ignore_completion, NULL)->link);
    worker_enqueue(worker, shard, &jobs);
}

static void wait_until_finished(unsigned count) {
    while (n_finished < count) {
        sched_yield();
    }
}

TEST(entries_take_the_permit_first_while_others_wait_with_their_copies) {
    permit = memory_permit_new();
    slots = value_slots_new(SLOTS);
    struct worker *worker = worker_start(0, (struct worker_port){.run = run, .maintain = maintain});
    assert_true(memory_permit_try(permit, HOLDER, false));
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        /* The followers park. The leaders that wait because of them must not overtake them. */
        memory_permit_set_leader(permit, shard, shard >= SLOTS);
        submit(worker, JOB_APPLY, shard);
        while (!memory_permit_is_queued(permit, shard)) {
            sched_yield();
        }
    }
    assert_int_equal(n_copied, SLOTS);

    /* The waiting entries hold no slot, so another shard can still read a large value. */
    submit(worker, JOB_READ, HOLDER + 1);
    wait_until_finished(1);

    memory_permit_end_job(permit, HOLDER, false);
    wait_until_finished(1 + SHARDS);
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_int_equal(order[i], i);
    }
    assert_int_equal(n_needless_slots, 0);
    assert_int_equal(memory_permit_holder(permit), PERMIT_NO_HOLDER);
    worker_stop(worker);
    value_slots_free(slots);
    memory_permit_free(permit);
}
