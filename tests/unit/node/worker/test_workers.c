/* Which jobs the loop runs itself, and which it leaves to a shard's thread. */
#include <uv.h>

#include "node/worker/workers_uv.h"
#include "tests/unit/node/machine/machine_fixture.h"
#include "tests/unit/test.h"

enum { KEYS_MAX = 2000 };

struct reading {
    struct fixture machine;
    struct workers *workers;
    uv_loop_t loop;
    struct buffer command;
    bool is_done;
    uint32_t n_values;
    uint64_t applied;
    bool has_flushed;
};

static int setup(void **state) {
    struct reading *reading = mem_zalloc(1, sizeof *reading);
    fixture_make(&reading->machine);
    machine_close(reading->machine.machine);
    reading->machine.options.rows_bytes = 64 * MIB;
    reading->machine.options.filter_bytes = 64 * MIB;
    assert_int_equal(uv_loop_init(&reading->loop), 0);
    enum error_code code =
        workers_open(&reading->workers, &reading->loop, 1, 1, &reading->machine.options, 1, NULL,
                     &reading->machine.error);
    assert_int_equal(code, ERROR_NONE);
    *state = reading;
    return 0;
}

static void closed(void *data) {
    (void)data;
}

static int teardown(void **state) {
    struct reading *reading = *state;
    workers_close(reading->workers, closed, NULL);
    (void)uv_run(&reading->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&reading->loop), 0);
    fixture_open(&reading->machine);
    fixture_destroy(&reading->machine);
    buffer_free(&reading->command);
    mem_free(reading);
    return 0;
}

static void read_done(struct job *job) {
    struct reading *reading = job->data;
    assert_int_equal(job->code, ERROR_NONE);
    assert_int_equal(job->reads.n_done, 1);
    assert_int_equal(job->reads.items[0].result.kind, RESULT_ARRAY);
    reading->n_values = bytes_get_u32(job->reads.items[0].result.data.data);
    reading->is_done = true;
    result_free(&job->reads.items[0].result);
    job_free(job);
}

/* Reads so many keys, all of which are known to be missing. Returns whether the loop did it itself.
 */
static bool loop_reads(struct reading *reading, uint32_t n) {
    struct command command = {.kind = COMMAND_GET_MANY, .project = slice_of("nobody's")};
    struct slice keys[KEYS_MAX];
    for (uint32_t i = 0; i < n; i++) {
        keys[i] = slice_of("key");
    }
    reading->command.size = 0;
    command_encode(&reading->command, &command, keys, n);
    struct job *job = job_new(JOB_READ, 0, read_done, reading);
    job_add_read(job, buffer_slice(&reading->command), 0, reading);
    reading->is_done = false;
    workers_submit(reading->workers, job);
    workers_dispatch(reading->workers, true);
    bool is_done = reading->is_done;
    while (!reading->is_done) {
        (void)uv_run(&reading->loop, UV_RUN_ONCE);
    }
    assert_int_equal(reading->n_values, n);
    return is_done;
}

TEST_WITH(reads_of_many_keys_leave_the_loop, setup, teardown) {
    assert_true(loop_reads(*state, 1));
    assert_true(loop_reads(*state, 100));
    assert_false(loop_reads(*state, KEYS_MAX));
    assert_true(loop_reads(*state, 1)); /* the thread has nothing to do any more */
}

static void turn(struct reading *reading) {
    (void)uv_run(&reading->loop, UV_RUN_ONCE);
    workers_dispatch(reading->workers, true);
}

static void apply_done(struct job *job) {
    struct reading *reading = job->data;
    assert_int_equal(job->code, ERROR_NONE);
    reading->applied = job->state.applied_index;
    job_free(job);
}

/* Each part of a flush sends the next one. */
static void flush_done(struct job *job) {
    struct reading *reading = job->data;
    enum job_kind kind = job->kind;
    assert_int_equal(job->code, ERROR_NONE);
    job_free(job);
    if (kind == JOB_END_FLUSH) {
        reading->has_flushed = true;
        return;
    }
    bool is_begun = kind == JOB_BEGIN_FLUSH;
    job = job_new(is_begun ? JOB_WRITE_FLUSH : JOB_END_FLUSH, 0, flush_done, reading);
    job->is_written = !is_begun;
    workers_submit(reading->workers, job);
}

static void submit_entry(struct reading *reading, uint64_t index, unsigned keys) {
    static uint8_t value[600];
    char key[16];
    struct buffer *batch = &reading->machine.batch;
    struct job *job = job_new(JOB_APPLY, 0, apply_done, reading);
    memset(value, (int)index, sizeof value);
    batch_begin(batch, 1, FIXTURE_QUOTA);
    for (unsigned i = 0; i < keys; i++) {
        snprintf(key, sizeof key, "key-%u", i);
        batch_set(batch, "p", slice_of(key), slice_make(value, sizeof value), 0,
                  COMMAND_EXPIRY_NONE, 0);
    }
    job->apply.entries = mem_alloc(sizeof *job->apply.entries);
    job->apply.entries[0] = (struct job_entry){.index = index,
                                               .term = 1,
                                               .kind = MACHINE_COMMANDS,
                                               .payload = payload_copy(buffer_slice(batch))};
    job->apply.n_entries = 1;
    workers_submit(reading->workers, job);
}

/* Entries behind a flush are applied while that is written. Where the disk is fast the loop may be
 * late, but not every time. */
TEST_WITH(entries_do_not_wait_for_a_flush, setup, teardown) {
    enum { TRIES = 30, MANY = 20000 };
    struct reading *reading = *state;
    uint64_t index = 0;
    bool came_first = false;
    for (unsigned i = 0; i < TRIES && !came_first; i++) {
        submit_entry(reading, ++index, MANY);
        workers_submit(reading->workers, job_new(JOB_BEGIN_FLUSH, 0, flush_done, reading));
        submit_entry(reading, ++index, 2);
        reading->has_flushed = false;
        workers_dispatch(reading->workers, true);
        while (reading->applied < index) {
            turn(reading);
        }
        came_first = !reading->has_flushed;
        while (!reading->has_flushed) {
            turn(reading);
        }
    }
    assert_true(came_first);
}

static void occupy_pool(uv_work_t *work) {
    uv_sem_wait(work->data);
}

static void other_shard_done(struct job *job) {
    ((struct reading *)job->data)->is_done = true;
    job_free(job);
}

TEST_WITH(an_install_holds_back_only_its_own_shard, setup, teardown) {
    enum { POOL_THREADS = 4 };
    static uv_work_t blockers[POOL_THREADS];
    static uv_sem_t gate;
    struct reading *reading = *state;
    struct fixture source;
    char staged[FIXTURE_PATH_SIZE + 16];
    snprintf(staged, sizeof staged, "%s.incoming", reading->machine.path);
    fixture_make(&source);
    batch_begin(&source.batch, 1, FIXTURE_QUOTA);
    fixture_apply(&source);
    assert_int_equal(machine_export(source.machine, staged, NULL), ERROR_NONE);
    uint64_t index = machine_state(source.machine).applied_index;
    fixture_destroy(&source);
    const struct machine_options other = {
        .path = ":memory:", .cluster = "test", .shard = 1, .is_in_memory = true};
    assert_int_equal(workers_add(reading->workers, &other, true, NULL), ERROR_NONE);
    assert_int_equal(uv_sem_init(&gate, 0), 0);
    for (unsigned i = 0; i < POOL_THREADS; i++) {
        blockers[i].data = &gate;
        assert_int_equal(uv_queue_work(&reading->loop, &blockers[i], occupy_pool, NULL), 0);
    }
    struct job *install = job_new(JOB_INSTALL, 0, apply_done, reading);
    install->path = mem_strdup(staged);
    workers_submit(reading->workers, install);
    submit_entry(reading, index + 1, 1);
    workers_submit(reading->workers, job_new(JOB_READ, 1, other_shard_done, reading));
    workers_dispatch(reading->workers, false);
    while (!reading->is_done) {
        turn(reading);
    }
    uint64_t applied_meanwhile = reading->applied;
    for (unsigned i = 0; i < POOL_THREADS; i++) {
        uv_sem_post(&gate);
    }
    while (reading->applied <= index) {
        turn(reading);
    }
    assert_int_equal(applied_meanwhile, 0);
}
