/* Jobs of the state machine threads, run by hand against a real machine. */
#include "node/worker/jobs.h"
#include "tests/unit/node/machine/machine_fixture.h"
#include "tests/unit/node/worker/snapshot_copy.h"
#include "tests/unit/test.h"

enum { SELF = 2, OTHER = 3 };
#define BOOT UINT64_C(77)
#define START_MS UINT64_C(1000)

static struct fixture *make(void) {
    struct fixture *f = mem_zalloc(1, sizeof *f);
    fixture_make(f);
    return f;
}

static int setup(void **state) {
    *state = make();
    return 0;
}

static int teardown(void **state) {
    fixture_destroy(*state);
    mem_free(*state);
    return 0;
}

static struct payload *batch_of(uint64_t time_ms, uint32_t node, uint64_t boot, uint64_t sequence,
                                const char *key, const char *value) {
    struct buffer encoded = {0};
    struct buffer batch = {0};
    struct command command = {.kind = COMMAND_SET, .project = slice_of("p")};
    struct slice args[2] = {slice_of(key), slice_of(value)};
    struct gateway_request_id request_id = {.node = node, .boot = boot, .sequence = sequence};
    command_encode(&encoded, &command, args, 2);
    command_batch_begin(&batch, time_ms, FIXTURE_QUOTA);
    command_batch_add(&batch, request_id, buffer_slice(&encoded));
    struct payload *payload = payload_copy(buffer_slice(&batch));
    buffer_free(&encoded);
    buffer_free(&batch);
    return payload;
}

static void never_done(struct job *job) {
    (void)job;
}

static struct job *apply_job(unsigned capacity, uint64_t reply_term) {
    struct job *job = job_new(JOB_APPLY, 0, never_done, NULL);
    job->apply.entries = mem_zalloc(capacity, sizeof *job->apply.entries);
    job->apply.self = SELF;
    job->apply.boot = BOOT;
    job->reply_term = reply_term;
    return job;
}

/* Takes over the payload. */
static void add(struct job *job, uint64_t index, uint64_t term, struct payload *payload) {
    job->apply.entries[job->apply.n_entries++] = (struct job_entry){
        .index = index, .term = term, .kind = MACHINE_COMMANDS, .payload = payload};
}

static void run(struct fixture *f, struct job *job) {
    job_run(job, &f->machine, &f->options);
}

/* Results are kept for commands of this node and boot, and for others' in the term asked for. */
TEST_WITH(results_that_somebody_waits_for, setup, teardown) {
    struct fixture *f = *state;
    struct job *job = apply_job(8, 5);
    job->apply.voters.ids[0] = OTHER;
    add(job, 1, 4, batch_of(START_MS, SELF, BOOT, 10, "a", "v"));
    add(job, 2, 4, batch_of(START_MS, SELF, BOOT - 1, 11, "b", "v")); /* an earlier boot */
    add(job, 3, 4, batch_of(START_MS, OTHER, 1, 12, "c", "v"));       /* an earlier term */
    add(job, 4, 5, batch_of(START_MS, OTHER, 1, 13, "d", "v"));
    add(job, 5, 5, batch_of(START_MS, 0, 0, 0, "e", "v")); /* nobody's */
    add(job, 6, 5, batch_of(START_MS + 7, SELF, BOOT, 14, "f", "v"));
    run(f, job);
    assert_int_equal(job->code, ERROR_NONE);
    assert_int_equal(job->state.applied_index, 6);
    assert_int_equal(job->state.applied_term, 5);
    assert_int_equal(job->state.keys, 6);
    assert_int_equal(job->applied.batch_time_ms, START_MS + 7);
    assert_int_equal(job->applied.n_results, 3);
    const uint64_t sequences[] = {10, 13, 14};
    const uint64_t terms[] = {4, 5, 5};
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(job->applied.results[i].request_id.sequence, sequences[i]);
        assert_int_equal(job->applied.results[i].term, terms[i]);
        assert_int_equal(job->applied.results[i].result.kind, RESULT_OK);
    }
    job_free(job);
}

/* A digest is taken at the same indexes however the entries are cut into jobs. */
TEST_WITH(digests_do_not_depend_on_the_jobs, setup, teardown) {
    struct fixture *f = *state;
    struct fixture *g = make();
    struct job_digest one = {0};
    struct job_digest two = {0};
    const uint64_t n = JOB_DIGEST_EVERY + 100;
    struct job *whole = apply_job((unsigned)n, 0);
    for (uint64_t index = 1; index <= n; index++) {
        char key[16];
        snprintf(key, sizeof key, "key-%u", (unsigned)(index % 50));
        add(whole, index, 1, batch_of(START_MS, OTHER, 1, index, key, "v"));
        struct job *single = apply_job(1, 0);
        add(single, index, 1, batch_of(START_MS, OTHER, 1, index, key, "v"));
        run(g, single);
        assert_int_equal(single->code, ERROR_NONE);
        two = single->applied.digest.index > 0 ? single->applied.digest : two;
        job_free(single);
    }
    run(f, whole);
    one = whole->applied.digest;
    assert_int_equal(whole->state.applied_index, n);
    assert_int_equal(one.index, JOB_DIGEST_EVERY);
    assert_int_equal(two.index, JOB_DIGEST_EVERY);
    assert_int_equal(one.digest, two.digest);
    assert_int_not_equal(one.digest, 0);
    job_free(whole);
    fixture_destroy(g);
    mem_free(g);
}

static struct buffer get_command(const char *key) {
    struct buffer out = {0};
    struct command command = {.kind = COMMAND_GET, .project = slice_of("p")};
    struct slice args[1] = {slice_of(key)};
    command_encode(&out, &command, args, 1);
    return out;
}

static void apply_one(struct fixture *f, uint64_t index, const char *key, const char *value) {
    struct job *job = apply_job(1, 0);
    add(job, index, 1, batch_of(START_MS, 0, 0, 0, key, value));
    run(f, job);
    assert_int_equal(job->code, ERROR_NONE);
    job_free(job);
}

TEST_WITH(reads, setup, teardown) {
    struct fixture *f = *state;
    apply_one(f, 1, "key", "value");
    enum { READS = 40 };
    struct buffer commands[READS];
    struct job *job = job_new(JOB_READ, 0, never_done, NULL);
    for (unsigned i = 0; i < READS; i++) {
        commands[i] = get_command(i % 2 == 0 ? "key" : "missing");
        job_add_read(job, buffer_slice(&commands[i]), i % 2, &commands[i]);
    }
    assert_int_equal(job->reads.min_index, 1);
    job_read_abandon(&job->reads.items[0], &commands[0]);
    assert_int_equal(commands[0].size, 0);
    run(f, job);
    assert_false(job->reads.behind);
    assert_null(job->reads.items[0].data);
    char doing[128];
    job_describe(job, doing, sizeof doing);
    assert_string_equal(doing, "shard 0: reading, 40 commands including GET in project 'p'");
    for (unsigned i = 0; i < READS; i++) {
        assert_int_equal(job->reads.items[i].result.kind, i % 2 == 0 ? RESULT_BULK : RESULT_NIL);
        buffer_free(&commands[i]);
    }
    job_free(job);
}

TEST_WITH(a_pipeline_of_multi_key_reads_takes_several_steps, setup, teardown) {
    enum { KEYS = 1000, READS = 100 };
    struct fixture *f = *state;
    struct slice keys[KEYS];
    struct buffer many = {0};
    struct buffer single = get_command("key");
    apply_one(f, 1, "key", "value");
    for (unsigned i = 0; i < KEYS; i++) {
        keys[i] = slice_of("key");
    }
    command_encode(&many, &(struct command){.kind = COMMAND_EXISTS, .project = slice_of("p")}, keys,
                   KEYS);
    for (unsigned step = 0; step < 2; step++) {
        struct job *job = job_new(JOB_READ, 0, never_done, NULL);
        for (unsigned i = 0; i <= READS; i++) {
            job_add_read(job, buffer_slice(i < READS ? &many : &single), 1, f);
        }
        run(f, job);
        assert_int_equal(job->reads.items[0].result.integer, KEYS);
        assert_true(job->reads.items[READS / 2].has_paused);
        result_assert_bulk(&job->reads.items[READS].result, slice_of("value"));
        job_free(job);
    }
    buffer_free(&many);
    buffer_free(&single);
}

/* A machine that is behind what a read must see reads nothing. */
TEST_WITH(reads_ahead_of_the_machine, setup, teardown) {
    struct fixture *f = *state;
    apply_one(f, 1, "key", "value");
    struct buffer command = get_command("key");
    struct job *job = job_new(JOB_READ, 0, never_done, NULL);
    job_add_read(job, buffer_slice(&command), 2, &command);
    run(f, job);
    assert_true(job->reads.behind);
    assert_int_equal(job->reads.items[0].result.data.size, 0);
    job_free(job);
    buffer_free(&command);
}

static void apply_config(struct fixture *f, uint64_t index, const char *config) {
    struct job *job = apply_job(1, 0);
    job->apply.entries[job->apply.n_entries++] =
        (struct job_entry){.index = index,
                           .term = 1,
                           .kind = MACHINE_CONFIG,
                           .payload = payload_copy(slice_of(config))};
    run(f, job);
    assert_int_equal(job->code, ERROR_NONE);
    job_free(job);
}

static struct job *run_simple(struct fixture *f, enum job_kind kind) {
    struct job *job = job_new(kind, 0, never_done, NULL);
    run(f, job);
    assert_int_equal(job->code, ERROR_NONE);
    return job;
}

static struct job *end_flush(struct fixture *f, bool is_written) {
    struct job *end = job_new(JOB_END_FLUSH, 0, never_done, NULL);
    end->is_written = is_written;
    run(f, end);
    assert_int_equal(end->code, ERROR_NONE);
    return end;
}

static void flush(struct fixture *f) {
    job_free(run_simple(f, JOB_BEGIN_FLUSH));
    job_free(run_simple(f, JOB_WRITE_FLUSH));
    job_free(end_flush(f, true));
}

/* A flush does not hold what was applied since it began, and whoever asks for its file, or cuts
 * the log behind it, is not told otherwise. */
TEST_WITH(an_older_state_is_described_as_it_is, setup, teardown) {
    struct fixture *f = *state;
    char copy[FIXTURE_PATH_SIZE + 16];
    apply_config(f, 1, "servers");
    apply_one(f, 2, "key", "value");
    uint64_t digest = machine_state(f->machine).digest;
    job_free(run_simple(f, JOB_BEGIN_FLUSH));
    apply_one(f, 3, "other", "value");
    job_free(run_simple(f, JOB_WRITE_FLUSH));
    apply_config(f, 4, "other servers");
    struct job *end = end_flush(f, true);
    assert_int_equal(end->flushed.applied_index, 2);
    assert_int_equal(end->flushed.config_index, 1);
    assert_true(slice_equal(buffer_slice(&end->config), slice_of("servers")));
    assert_int_equal(end->state.applied_index, 4);
    assert_int_equal(end->state.flushed_index, 2);
    assert_true(end->room.file_bytes > 0);
    job_free(end);

    struct job *pin = run_simple(f, JOB_PIN_SNAPSHOT);
    assert_int_equal(pin->flushed.applied_index, 2);
    assert_true(pin->flushed.digest == digest);
    assert_true(slice_equal(buffer_slice(&pin->config), slice_of("servers")));
    flush(f);
    struct job *export = job_new(JOB_EXPORT, 0, never_done, NULL);
    export->snapshot.export = pin->snapshot.export;
    pin->snapshot.export = NULL;
    run(f, export);
    assert_int_equal(export->code, ERROR_NONE);
    snprintf(copy, sizeof copy, "%s/staged", f->directory);
    snapshot_copy(export->snapshot.file, copy);
    job_free(pin);
    job_free(export);
    struct job *verify = job_new(JOB_VERIFY, 0, never_done, NULL);
    verify->path = mem_strdup(copy);
    run(f, verify);
    assert_int_equal(verify->code, ERROR_NONE);
    assert_int_equal(verify->state.applied_index, 2);
    assert_true(verify->state.digest == digest);
    job_free(verify);
}

/* Nothing became durable, so that the log has to stay. */
TEST_WITH(a_flush_that_was_not_written_says_so, setup, teardown) {
    struct fixture *f = *state;
    apply_config(f, 1, "servers");
    apply_one(f, 2, "key", "value");
    job_free(run_simple(f, JOB_BEGIN_FLUSH));
    struct job *end = end_flush(f, false);
    assert_int_equal(end->flushed.applied_index, 0);
    assert_int_equal(end->config.size, 0);
    assert_int_equal(end->state.flushed_index, 0);
    assert_int_equal(end->state.unflushed_rows, 1);
    job_free(end);
    flush(f);
    assert_int_equal(machine_flushed(f->machine).applied_index, 2);
}

TEST_WITH(merges_end_when_all_is_merged, setup, teardown) {
    struct fixture *f = *state;
    bool did_work = true;
    unsigned steps = 0;
    for (uint64_t index = 1; index <= 20; index++) {
        apply_one(f, index, index % 2 == 0 ? "a" : "b", "value");
        flush(f);
    }
    for (; did_work; steps++) {
        struct job *merge = job_new(JOB_COMPACT, 0, never_done, NULL);
        merge->compaction.is_idle = true;
        run(f, merge);
        assert_int_equal(merge->code, ERROR_NONE);
        did_work = merge->compaction.did_work;
        job_free(merge);
        job_free(run_simple(f, JOB_SAVE_MANIFEST));
    }
    assert_in_range(steps, 2, 100);
    fixture_recount(f);
}

TEST_WITH(verify_and_install, setup, teardown) {
    struct fixture *f = *state;
    struct fixture *g = make();
    char staged[FIXTURE_PATH_SIZE + 16];
    snprintf(staged, sizeof staged, "%s.incoming", g->path);
    apply_config(f, 1, "servers");
    apply_one(f, 2, "key", "value");
    assert_int_equal(machine_export(f->machine, staged, &f->error), ERROR_NONE);

    struct job *verify = job_new(JOB_VERIFY, 0, never_done, NULL);
    verify->path = mem_strdup(staged);
    run(g, verify);
    assert_int_equal(verify->code, ERROR_NONE);
    assert_int_equal(verify->state.applied_index, 2);
    assert_int_equal(machine_state(g->machine).applied_index, 0);
    job_free(verify);

    struct job *install = job_new(JOB_INSTALL, 0, never_done, NULL);
    install->path = mem_strdup(staged);
    run(g, install);
    assert_int_equal(install->code, ERROR_NONE);
    assert_int_equal(install->state.applied_index, 2);
    assert_int_equal(machine_state(g->machine).digest, machine_state(f->machine).digest);
    job_free(install);
    apply_one(g, 3, "more", "value");
    fixture_destroy(g);
    mem_free(g);
}

TEST_WITH(verify_rejects_damage, setup, teardown) {
    struct fixture *f = *state;
    char staged[FIXTURE_PATH_SIZE + 16];
    snprintf(staged, sizeof staged, "%s.incoming", f->path);
    FILE *file = fopen(staged, "wb");
    assert_non_null(file);
    fputs("this is not a database, although it is long enough to be taken for one", file);
    fclose(file);
    struct job *verify = job_new(JOB_VERIFY, 0, never_done, NULL);
    verify->path = mem_strdup(staged);
    run(f, verify);
    assert_int_not_equal(verify->code, ERROR_NONE);
    job_free(verify);
    unlink(staged);
    apply_one(f, 1, "key", "value"); /* the shard's own machine is as it was */
}

enum { MANY_KEYS = 20000 };

static void change_many_keys(struct fixture *f, bool deletes) {
    for (unsigned i = 0; i < MANY_KEYS; i += 1000) {
        batch_begin(&f->batch, START_MS, FIXTURE_QUOTA);
        for (unsigned k = i; k < i + 1000; k++) {
            char text[16];
            snprintf(text, sizeof text, "k%05u", k);
            const struct slice key = slice_of(text);
            if (deletes) {
                batch_delete(&f->batch, "p", &key, 1);
            } else {
                batch_set(&f->batch, "p", key, key, 0, COMMAND_EXPIRY_NONE, 0);
            }
        }
        batch_set(&f->batch, "neighbor", slice_of("a"), slice_of("v"), 0, COMMAND_EXPIRY_NONE, 0);
        fixture_apply_only(f);
    }
    fixture_reopen(f);
}

/* Runs KEYS twice in "p" and then in "neighbor", and returns one bit for each read that paused. */
static unsigned run_walks(struct fixture *f, const char *pattern) {
    struct job *job = job_new(JOB_READ, 0, never_done, NULL);
    struct buffer commands[3] = {{0}};
    const struct slice argument = slice_of(pattern);
    unsigned paused = 0;
    for (unsigned i = 0; i < 3; i++) {
        struct command command = {.kind = COMMAND_KEYS,
                                  .project = slice_of(i < 2 ? "p" : "neighbor")};
        command_encode(&commands[i], &command, &argument, 1);
        job_add_read(job, buffer_slice(&commands[i]), 0, f);
    }
    run(f, job);
    assert_int_equal(job->code, ERROR_NONE);
    assert_int_equal(job->reads.n_done, 3);
    for (unsigned i = 0; i < 3; i++) {
        paused |= (unsigned)job->reads.items[i].has_paused << i;
        buffer_free(&commands[i]);
    }
    job_free(job);
    return paused;
}

TEST_WITH(long_walks_pause_without_holding_up_a_neighbor, setup, teardown) {
    struct fixture *f = *state;
    change_many_keys(f, false);
    assert_int_equal(run_walks(f, "*"), 3);
    assert_int_equal(run_walks(f, "*"), 3);
    assert_int_equal(run_walks(f, "*"), 2);
    change_many_keys(f, true);
    assert_int_equal(run_walks(f, "a*"), 0);
    assert_int_equal(run_walks(f, "*"), 3);
    assert_int_equal(run_walks(f, "*"), 3);
    assert_int_equal(run_walks(f, "*"), 0);
}
