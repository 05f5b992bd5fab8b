/* How the event loop handles a shard's jobs while the worker thread waits for the disk. */
#include <uv.h>

#include "node/worker/workers_uv.h"
#include "tests/sim/scenarios/machine_process.h"

enum { ROWS_BYTES = 980 << 10, VALUE_SIZE = 600, LONG_SIZE = 1200, GETS_MAX = 300 };

static struct workers *workers;
static uv_loop_t loop;
static uint64_t applied;
static char ended[64]; /* job names in order of completion */
static size_t n_ended;
static unsigned n_quiet;  /* number of completed jobs without a name */
static uint8_t read_last; /* a byte of the last value that was read */

static void open_workers(void) {
    begin_machine();
    f.options.rows_bytes = ROWS_BYTES;
    EXPECT(uv_loop_init(&loop) == 0);
    EXPECT(workers_open(&workers, &loop, 1, 1, &f.options, 1, NULL, &f.error) == ERROR_NONE);
}

static void closed(void *data) {
    (void)data;
}

static void close_workers(void) {
    workers_close(workers, closed, NULL);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    EXPECT(uv_loop_close(&loop) == 0);
    fixture_end(&f);
}

/* ---- jobs, each named by a letter ---- */

static void note_quiet_end(struct job *job) {
    EXPECT(job->code == ERROR_NONE);
    n_quiet++;
    job_free(job);
}

static void note_end(struct job *job) {
    EXPECT(n_ended + 1 < sizeof ended);
    ended[n_ended++] = job->code == ERROR_NONE ? *(const char *)job->data : '!';
    ended[n_ended] = '\0';
    if (job->reads.n_done > 0) {
        const struct buffer *values = &job->reads.items[0].result.data;
        read_last = values->data[values->size - 1];
        result_free(&job->reads.items[0].result);
    }
    job_free(job);
}

/* Sets the keys in [from, to) to values that consist of the job's letter. */
static void submit_sets(char *name, unsigned from, unsigned to) {
    char value[LONG_SIZE];
    size_t size = *name == 'c' ? LONG_SIZE : VALUE_SIZE;
    memset(value, *name, size);
    batch_begin(&f.batch, 1, FIXTURE_QUOTA);
    for (unsigned i = from; i < to; i++) {
        char key[16];
        snprintf(key, sizeof key, "key-%u", i);
        batch_set(&f.batch, "p", slice_of(key), slice_make(value, size), 0, COMMAND_EXPIRY_NONE, 0);
    }
    struct job *job = job_new(JOB_APPLY, 0, note_end, name);
    job->apply.entries = mem_alloc(sizeof *job->apply.entries);
    job->apply.entries[0] = (struct job_entry){.index = ++applied,
                                               .term = 1,
                                               .kind = MACHINE_COMMANDS,
                                               .payload = payload_copy(buffer_slice(&f.batch))};
    job->apply.n_entries = 1;
    workers_submit(workers, job);
}

static void submit_gets(char *name, unsigned from, unsigned to, struct buffer *encoded) {
    struct command command = {.kind = COMMAND_GET_MANY, .project = slice_of("p")};
    char names[GETS_MAX][16];
    struct slice keys[GETS_MAX];
    for (unsigned i = from; i < to; i++) {
        snprintf(names[i - from], sizeof names[0], "key-%u", i);
        keys[i - from] = slice_of(names[i - from]);
    }
    encoded->size = 0;
    command_encode(encoded, &command, keys, to - from);
    struct job *job = job_new(JOB_READ, 0, note_end, name);
    job_add_read(job, buffer_slice(encoded), 0, &f);
    workers_submit(workers, job);
}

static void wait_ended(size_t n) {
    while (n_ended < n) {
        (void)uv_run(&loop, UV_RUN_ONCE);
        workers_dispatch(workers, true);
    }
}

static void run_quietly(enum job_kind kind) {
    unsigned before = n_quiet;
    workers_submit(workers, job_new(kind, 0, note_quiet_end, NULL));
    while (n_quiet == before) {
        workers_dispatch(workers, true);
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
}

/* Runs all steps of a flush except the last. */
static void write_flush(void) {
    run_quietly(JOB_BEGIN_FLUSH);
    run_quietly(JOB_WRITE_FLUSH);
}

static void submit_end(void) {
    struct job *end = job_new(JOB_END_FLUSH, 0, note_end, "C");
    end->is_written = true;
    workers_submit(workers, end);
}

/* Starts the last step of the flush, in which the worker thread blocks on the disk. */
static void end_flush(void) {
    submit_end();
    standalone_disk()->faults.holds = true;
    workers_dispatch(workers, false);
    thread_sleep(100 * SIM_MS);
}

/* ---- cases ---- */

/* A completed job is delivered before later jobs begin, although they need not wait for the
 * flush. */
static void jobs_end_in_their_order(void) {
    struct buffer get = {0};
    write_flush();
    submit_sets("a", 0, 1);
    end_flush();
    submit_gets("b", 0, 1, &get);
    workers_dispatch(workers, true);
    wait_ended(2);
    EXPECT(strcmp(ended, "ab") == 0);
    standalone_disk()->faults.holds = false;
    wait_ended(3);
    EXPECT(strcmp(ended, "abC") == 0);
    buffer_free(&get);
}

static void the_last_write_stays(void) {
    struct buffer get = {0};
    write_flush();
    submit_sets("a", 0, 1);
    end_flush();
    wait_ended(1);
    submit_sets("b", 0, 1);
    workers_dispatch(workers, false); /* This job is queued after the flush. */
    submit_sets("c", 0, 1);
    workers_dispatch(workers, true);
    wait_ended(3);
    submit_gets("d", 0, 1, &get);
    workers_dispatch(workers, true);
    wait_ended(4);
    EXPECT(strcmp(ended, "abcd") == 0);
    EXPECT(read_last == 'c');
    buffer_free(&get);
}

/* The rows exceed their memory budget, but must stay cached while the worker owns the database. */
static void what_was_in_memory_is_read_there(void) {
    enum { READS = 4, OLD = READS * GETS_MAX };
    struct buffer gets[READS] = {0};
    submit_sets("a", 0, OLD);
    workers_dispatch(workers, true);
    wait_ended(1);
    write_flush();
    submit_end();
    workers_dispatch(workers, true);
    wait_ended(2);
    write_flush();
    submit_sets("b", 0, 1);
    end_flush();
    wait_ended(3);
    submit_sets("c", GETS_MAX - 100, GETS_MAX + 100);
    workers_dispatch(workers, true);
    wait_ended(4);
    for (unsigned i = 0; i < READS; i++) {
        submit_gets("r", i * GETS_MAX, (i + 1) * GETS_MAX, &gets[i]);
    }
    workers_dispatch(workers, true);
    EXPECT(strcmp(ended, "aCbcrrrr") == 0);
    EXPECT(read_last == 'a');
    for (unsigned i = 0; i < READS; i++) {
        buffer_free(&gets[i]);
    }
}

static void run_with_workers(void *data) {
    void (**work)(void) = data;
    open_workers();
    (*work)();
    standalone_disk()->faults.holds = false;
    close_workers();
}

SCENARIO(a_loop_goes_on_beside_a_commit) {
    static void (*all[])(void) = {jobs_end_in_their_order, the_last_write_stays,
                                  what_was_in_memory_is_read_there};
    for (unsigned i = 0; i < sizeof all / sizeof all[0]; i++) {
        disk_wipe(standalone_disk());
        applied = 0;
        n_ended = 0;
        run_to_clean_exit(run_with_workers, &all[i]);
    }
}
