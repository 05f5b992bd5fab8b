/* Expiry from feature level 4 on: expired keys are missing before they are purged, and the cost of
 * an operation does not depend on the number of expiring keys. */
#include "base/prng.h"
#include "node/lsm/expiry_index.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/one_machine.h"

enum { MANY = 30000, STEP_WORK_MAX = 600 };

static void raise_level(struct fixture *fixture) {
    batch_begin(&fixture->batch, 1, FIXTURE_QUOTA);
    fixture_add_levels(&fixture->batch);
    fixture_apply_only(fixture);
}

static int setup_level_4(void **state) {
    setup(state);
    raise_level(&f);
    return 0;
}

#define EXPIRY_TEST(name) TEST_WITH(name, setup_level_4, teardown)

static uint64_t work(void) {
    return lsm_expiry_work(f.machine->keyspace.lsm);
}

static uint64_t keys(void) {
    return machine_state(f.machine).keys;
}

static void flush(struct fixture *fixture) {
    assert_int_equal(machine_flush(fixture->machine, NULL), ERROR_NONE);
}

/* Key i expires at first_ms + i * spacing_ms. */
static void load(const char *project, unsigned n, uint64_t first_ms, uint64_t spacing_ms) {
    for (unsigned i = 0; i < n;) {
        at(machine_state(f.machine).clock_ms);
        do {
            set_numbered(project, i, slice_of("v"), first_ms + i * spacing_ms);
        } while (++i < n && i % 1000 != 0);
        apply_only();
    }
}

/* Acts as the leader, and returns the number of steps. */
static unsigned purge_all(uint64_t now_ms) {
    unsigned steps = 0;
    for (; expiry_is_due(machine_state(f.machine).next_expiry_ms, now_ms); steps++) {
        uint64_t work_before = work();
        uint64_t keys_before = keys();
        f.batch.size = 0;
        assert_int_equal(machine_plan_purge(f.machine, now_ms, false, &f.batch, NULL), ERROR_NONE);
        if (f.batch.size > 0) {
            apply_only();
        }
        assert_in_range(work() - work_before, 0, STEP_WORK_MAX);
        assert_in_range(keys_before - keys(), 0, 2 * STEP_WORK_MAX);
        assert_true(steps < MANY);
    }
    return steps;
}

static struct slice number(uint8_t bytes[8], uint64_t value) {
    bytes_put_u64(bytes, value);
    return slice_make(bytes, 8);
}

static void add(struct buffer *batch, enum command_kind kind, const char *project,
                const struct slice *args, uint32_t n_args) {
    batch_add(batch, &(struct command){.kind = kind, .project = slice_of(project)}, args, n_args);
}

/* ---- semantics ---- */

EXPIRY_TEST(a_backlog_does_not_keep_other_keys_alive) {
    load("big", MANY, 1000, 0);
    load("p", 3, 1500, 0);
    tick(2000, 2000, MANY + 3);
    fixture_reopen(&f);
    fixture_expect(&f, "p", "key-000000", NULL);
    assert_int_equal(pttl("key-000000"), -2);
    at(2000);
    set_with("key-000000", "mine", COMMAND_FLAG_NX | COMMAND_FLAG_KEEPTTL, COMMAND_EXPIRY_NONE, 0);
    add(&f.batch, COMMAND_PERSIST, "p", (struct slice[]){slice_of("key-000001")}, 1);
    apply_only();
    expect_result(0, RESULT_OK);
    assert_int_equal(f.results[1].integer, 0);
    assert_int_equal(pttl("key-000000"), -1);
    fixture_recount(&f);
    purge_all(2000);
    assert_int_equal(keys(), 1);
}

static int64_t purge_delay(const char *project) {
    uint64_t work_before = work();
    machine_set_read_time(f.machine, 9000);
    struct result result = fixture_read(&f, COMMAND_PURGE_DELAY, 0, project, NULL, 0);
    assert_int_equal(result.kind, RESULT_INTEGER);
    assert_in_range(work() - work_before, 0, STEP_WORK_MAX);
    return result.integer;
}

EXPIRY_TEST(a_project_with_client_caches_does_not_wait_for_a_backlog) {
    load("big", MANY, 1000, 0);
    load("idle", 10, 100000, 0);
    load("cached", 10, 2000, 1000);
    flush(&f);
    load("cached", 2, 3000, 0);
    assert_int_equal(purge_delay("idle"), 0);
    assert_int_equal(purge_delay("big"), 8000);
    assert_in_range(purge_delay("cached"), 6000, 6001);
    for (unsigned step = 0; step < 2; step++) {
        f.batch.size = 0;
        assert_int_equal(machine_plan_purge(f.machine, 9000, false, &f.batch, NULL), ERROR_NONE);
        apply_only();
    }
    assert_int_equal(purge_delay("cached"), 0);
    assert_true(keys() > MANY / 2);
    fixture_recount(&f);
}

EXPIRY_TEST(a_read_reports_a_key_that_is_overdue) {
    load("p", 2, 1000, 1);
    machine_set_read_time(f.machine, 1000);
    fixture_expect(&f, "p", "key-000000", "v");
    assert_int_equal(machine_read_overdue_ms(f.machine), 1000);
    fixture_expect(&f, "p", "key-000001", "v");
    assert_int_equal(machine_read_overdue_ms(f.machine), 0);
}

EXPIRY_TEST(resharding_does_not_revive_an_expired_key) {
    struct fixture earlier, merged;
    fixture_make(&earlier);
    fixture_make(&merged);
    raise_level(&earlier);
    load("p", 2, 1000, 5000);
    tick(2000, 2000, 2);
    assert_int_equal(machine_copy_projects(merged.machine, f.machine, 0, 1, NULL), ERROR_NONE);
    assert_int_equal(machine_copy_projects(merged.machine, earlier.machine, 0, 1, NULL),
                     ERROR_NONE);
    fixture_expect(&merged, "p", "key-000000", NULL);
    fixture_expect(&merged, "p", "key-000001", "v");
    fixture_destroy(&earlier);
    fixture_destroy(&merged);
}

EXPIRY_TEST(a_token_is_invalid_before_it_is_purged) {
    static const uint8_t zeros[COMMAND_HASH_SIZE];
    uint8_t bytes[3][8];
    char name[16];
    const struct slice args[] = {
        number(bytes[0], 100), number(bytes[1], 7), number(bytes[2], COMMAND_ACCESS_READWRITE),
        slice_make(zeros, COMMAND_SALT_SIZE), slice_make(zeros, sizeof zeros)};
    at(10);
    for (unsigned i = 0; i <= MACHINE_PURGE_STEP; i++) {
        snprintf(name, sizeof name, "p%u", i);
        const struct command create = {.kind = COMMAND_PROJECT_CREATE,
                                       .flags = COMMAND_FLAG_TOKEN,
                                       .expiry_mode = COMMAND_EXPIRY_AT,
                                       .expiry_ms = 100 + i,
                                       .project = slice_of(name)};
        batch_add(&f.batch, &create, args, 5);
    }
    apply_only();
    at(9000);
    const struct command clear = {.kind = COMMAND_CLEAR, .token = 7, .project = slice_of(name)};
    batch_add(&f.batch, &clear, NULL, 0);
    apply_only();
    assert_int_equal(f.results[0].code, ERROR_NOAUTH);
    assert_int_equal(machine_state(f.machine).clock_ms, 9000);
    fixture_reopen(&f);
    fixture_recount(&f);
    assert_int_equal(purge_all(9000), 1);
}

/* ---- cost ---- */

static void expect_free_removals(void) {
    load("cleared", MANY, 100000, 1);
    load("deleted", MANY, 100000, 1);
    load("renewed", MANY, 100000, 1);
    load("p", 1, 90000, 0);
    flush(&f);
    uint64_t before = work();
    load("renewed", MANY, 900000, 1);
    at(10);
    batch_plain(&f.batch, COMMAND_CLEAR, "cleared");
    batch_plain(&f.batch, COMMAND_PROJECT_DELETE, "deleted");
    batch_delete(&f.batch, "p", (struct slice[]){slice_of("key-000000")}, 1);
    apply_only();
    at(20);
    apply_only();
    assert_int_equal(keys(), MANY);
    assert_int_equal(work(), before);
}

TEST_WITH(removals_and_renewals_do_not_search_the_index_at_level_1, setup, teardown) {
    expect_free_removals();
}

EXPIRY_TEST(stale_entries_are_passed_in_steps_and_only_once) {
    expect_free_removals();
    assert_true(purge_all(500000) > 100);
    assert_int_equal(keys(), MANY);
    fixture_reopen(&f);
    assert_in_range(purge_all(500000), 0, 10);
    fixture_recount(&f);
}

EXPIRY_TEST(a_mass_expiry_costs_one_lookup_for_each_key) {
    load("flushed", MANY, 1000, 0);
    flush(&f);
    load("unflushed", MANY, 1000, 0);
    purge_all(1000);
    assert_int_equal(keys(), 0);
    assert_in_range(work(), MANY, MANY + MANY / 20);
}

EXPIRY_TEST(purge_steps_keep_up_with_writers) {
    for (unsigned i = 0; i < 10; i++) {
        char project[] = {(char)('a' + i), 0};
        load(project, 3000, 100 + i, 0);
        f.batch.size = 0;
        assert_int_equal(machine_plan_purge(f.machine, 100 + i, false, &f.batch, NULL), ERROR_NONE);
        apply_only();
        assert_in_range(keys(), 0, 3000);
    }
}

EXPIRY_TEST(a_write_at_the_quota_purges_only_what_it_needs) {
    enum { ROW_BYTES = 11, OWN = 1000 };
    uint8_t quota[8];
    load("big", MANY, 1000, 1);
    load("p", OWN, 50000, 0);
    at(10);
    add(&f.batch, COMMAND_PROJECT_SET_QUOTA, "p",
        (struct slice[]){number(quota, (uint64_t)OWN * ROW_BYTES)}, 1);
    fixture_apply(&f);
    for (unsigned i = 0; i <= OWN; i++) {
        uint64_t before = work();
        at(50000);
        set_numbered("p", OWN + i, slice_of("v"), 0);
        apply_only();
        assert_int_equal(f.results[0].code, i < OWN ? ERROR_NONE : ERROR_QUOTA);
        assert_int_equal(keys(), MANY + OWN);
        assert_in_range(work() - before, 0, i == 0 ? MANY / 100 : 5);
    }
}

EXPIRY_TEST(a_write_far_above_the_quota_does_not_purge_the_whole_backlog) {
    uint8_t quota[8];
    load("p", MANY, 1000, 0);
    at(10);
    add(&f.batch, COMMAND_PROJECT_SET_QUOTA, "p", (struct slice[]){number(quota, 100)}, 1);
    fixture_apply(&f);
    at(1000);
    set_numbered("p", MANY, slice_of("v"), 0);
    apply_only();
    assert_int_equal(f.results[0].code, ERROR_NONE);
    assert_in_range(MANY - keys(), 1, STEP_WORK_MAX);
    fixture_recount(&f);
}

/* Overwrites a key at time 100, through a script whose SET has these options. */
static void overwrite_by_script(uint8_t flags, enum command_expiry mode, uint64_t expiry_ms) {
    uint8_t n_watched[8];
    struct buffer write = {0};
    at(10);
    set("p", "key", "old");
    fixture_apply(&f);
    const struct command effect = {.kind = COMMAND_SET,
                                   .flags = flags,
                                   .project = slice_of("p"),
                                   .expiry_mode = mode,
                                   .expiry_ms = expiry_ms};
    command_encode(&write, &effect, (struct slice[]){slice_of("key"), slice_of("new")}, 2);
    at(100);
    add(&f.batch, COMMAND_SCRIPT, "p",
        (struct slice[]){slice_of("+OK\r\n"), number(n_watched, 0), buffer_slice(&write)}, 3);
    fixture_apply(&f);
    buffer_free(&write);
}

/* The expiry time passes between the script's run on the leader and its entry. */
EXPIRY_TEST(a_script_that_sets_an_expired_value_deletes_the_key_durably) {
    overwrite_by_script(0, COMMAND_EXPIRY_AT, 50);
    fixture_crash(&f);
    assert_int_equal(keys(), 0);
    fixture_recount(&f);
}

EXPIRY_TEST(a_script_effect_with_an_expiry_out_of_range_deletes_the_key) {
    overwrite_by_script(0, COMMAND_EXPIRY_AT, UINT64_MAX);
    assert_int_equal(keys(), 0);
    overwrite_by_script(0, COMMAND_EXPIRY_AFTER, INT64_MAX);
    assert_int_equal(keys(), 0);
    overwrite_by_script(0, COMMAND_EXPIRY_AT, INT64_MAX);
    fixture_expect(&f, "p", "key", "new");
}

EXPIRY_TEST(the_conditions_of_a_script_effect_are_ignored) {
    overwrite_by_script(COMMAND_FLAG_NX, COMMAND_EXPIRY_NONE, 0);
    fixture_expect(&f, "p", "key", "new");
}

EXPIRY_TEST(a_purge_at_the_quota_is_replayed_identically_after_a_crash) {
    uint8_t quota[8];
    uint64_t digests[2];
    load("p", 10, 50000, 0);
    at(10);
    add(&f.batch, COMMAND_PROJECT_SET_QUOTA, "p", (struct slice[]){number(quota, 110)}, 1);
    fixture_apply(&f);
    flush(&f);
    for (unsigned round = 0; round < 2; round++) {
        at(50000);
        set_numbered("p", 10, slice_of("v"), 0);
        apply_only();
        assert_int_equal(f.results[0].code, ERROR_NONE);
        assert_int_equal(keys(), 10);
        digests[round] = machine_state(f.machine).digest;
        fixture_crash(&f);
    }
    assert_int_equal(digests[0], digests[1]);
}

/* ---- comparison with eager purging ----
 *
 * At level 1, each batch purges all expired keys first, as long as they are few. That machine is
 * the oracle for two replicas at level 4, which flush, compact and restart independently, take
 * turns at planning purges, and lose some of their plans. */

enum { ORACLE = 2, MACHINES = 3, PROJECTS = 3, KEYS = 26, SMALL_QUOTA = 1500 };

static struct {
    struct fixture machines[MACHINES];
    uint64_t histories[MACHINES][PROJECTS][KEYS]; /* a hash of each key's events, in their order */
    struct prng prng;
    uint64_t now_ms;
    unsigned n_refused;
} t;

static unsigned below(unsigned n) {
    return (unsigned)prng_below(&t.prng, n);
}

static const char *some_project(void) {
    static const char *const names[PROJECTS] = {"0", "1", "2"};
    return names[below(PROJECTS)];
}

static struct slice some_key(void) {
    return slice_make(&"abcdefghijklmnopqrstuvwxyz"[below(KEYS)], 1);
}

static void add_some_write(struct buffer *batch) {
    static const uint8_t zeros[300];
    static const enum command_kind kinds[] = {COMMAND_EXPIRE, COMMAND_GETEX,   COMMAND_PERSIST,
                                              COMMAND_GETDEL, COMMAND_DELETE,  COMMAND_RENAME,
                                              COMMAND_COPY,   COMMAND_SET_MANY};
    static const uint8_t flags[] = {0, COMMAND_FLAG_NX, COMMAND_FLAG_XX, COMMAND_FLAG_GET};
    struct command command = {.kind = COMMAND_SET, .project = slice_of(some_project())};
    struct slice args[2] = {some_key()};
    unsigned pick = below(24);
    command.kind = pick < 8 ? kinds[pick] : COMMAND_SET;
    command.flags = pick < 8 ? 0 : flags[pick % 4];
    args[1] = pick < 7 ? some_key() : slice_make(zeros, below(sizeof zeros));
    if (pick < 2 || pick >= 8) {
        command.expiry_mode = COMMAND_EXPIRY_AFTER;
        command.expiry_ms = 1 + below(60);
    }
    if (pick < 20) {
        batch_add(batch, &command, args, pick < 4 ? 1 : 2);
        return;
    }
    struct buffer nested = {0};
    command.flags = 0;
    command_encode(&nested, &command, args, 2);
    args[0] = buffer_slice(&nested);
    batch_add(batch, &(struct command){.kind = COMMAND_ATOMIC, .project = command.project}, args,
              1);
    buffer_free(&nested);
}

static void assert_same_result(const struct result *a, const struct result *b) {
    assert_int_equal(a->kind, b->kind);
    assert_int_equal(a->code, b->code);
    if (a->kind == RESULT_ERROR) { /* The encoding depends on the feature level. */
        struct buffer x = {0}, y = {0};
        refusal_describe(&x, a->code, a->integer, buffer_slice(&a->data));
        refusal_describe(&y, b->code, b->integer, buffer_slice(&b->data));
        assert_true(slice_equal(buffer_slice(&x), buffer_slice(&y)));
        buffer_free(&x);
        buffer_free(&y);
        return;
    }
    assert_int_equal(a->integer, b->integer);
    assert_true(slice_equal(buffer_slice(&a->data), buffer_slice(&b->data)));
}

static void apply_and_record(unsigned m, const struct buffer *batch) {
    struct fixture *fixture = &t.machines[m];
    struct machine_events events = {.limit_bytes = MIB};
    struct machine_event_cursor cursor = {0};
    struct machine_event event;
    fixture->batch.size = 0;
    buffer_append_slice(&fixture->batch, buffer_slice(batch));
    bytes_put_u64(fixture->batch.data + 1, t.now_ms);
    machine_record_events(fixture->machine, &events);
    fixture_apply_only(fixture);
    machine_record_events(fixture->machine, NULL);
    while (machine_event_next(buffer_slice(&events.bytes), &cursor, &event)) {
        uint64_t *history = &t.histories[m][event.project.data[0] - '0'][event.key.data[0] - 'a'];
        /* The oracle has a lower feature level, so only the events of watches are the same. */
        if ((event.muted & MUTED_FOR_WATCHES) == 0) {
            *history = *history * 31 +
                       (machine_event_edits_string(event.kind) ? MACHINE_EVENT_SET : event.kind);
        }
    }
    machine_events_free(&events);
}

static void apply_everywhere(struct buffer *batch) {
    for (unsigned m = 0; m < MACHINES && batch->size > 0; m++) {
        apply_and_record(m, batch);
        for (size_t i = 0; i < t.machines[m].n_results; i++) {
            assert_same_result(&t.machines[0].results[i], &t.machines[m].results[i]);
            t.n_refused += t.machines[m].results[i].code == ERROR_QUOTA;
        }
    }
    assert_int_equal(t.machines[0].machine->catalog.state.digest,
                     t.machines[1].machine->catalog.state.digest);
    buffer_free(batch);
}

static void compare_read(enum command_kind kind, unsigned flags, const struct slice *args,
                         uint32_t n_args) {
    const char *project = some_project();
    struct result got = fixture_read(&t.machines[below(2)], kind, flags, project, args, n_args);
    struct result wanted = fixture_read(&t.machines[ORACLE], kind, flags, project, args, n_args);
    if (kind == COMMAND_RANDOM_KEY && got.kind == RESULT_BULK) {
        const char key[] = {(char)got.data.data[0], 0};
        assert_int_equal(fixture_number(&t.machines[ORACLE], COMMAND_EXISTS, 0, project, key), 1);
    } else {
        assert_same_result(&got, &wanted);
    }
    result_free(&got);
    result_free(&wanted);
}

static void compare_reads(void) {
    uint8_t bytes[3][8];
    const struct slice none = slice_of("");
    const struct slice all = slice_of("*");
    const struct slice count = number(bytes[0], 100);
    compare_read(COMMAND_GET_VERSION, 0, (struct slice[]){some_key()}, 1);
    compare_read(COMMAND_VERSIONS, 0, (struct slice[]){some_key()}, 1);
    compare_read(COMMAND_KEYS, 0, &all, 1);
    compare_read(COMMAND_SCAN, 0, (struct slice[]){number(bytes[1], 0), count, all}, 3);
    compare_read(COMMAND_RANDOM_KEY, 0, (struct slice[]){number(bytes[2], t.now_ms)}, 1);
    const struct slice range[] = {none, some_key(), all, none, none, count};
    compare_read(COMMAND_BROWSE_RANGE, below(2) * COMMAND_FLAG_REVERSE, range, 6);
}

static void disturb(struct fixture *fixture) {
    unsigned pick = below(100);
    if (pick < 10) {
        flush(fixture);
    } else if (pick < 12) {
        fixture_merge_all(fixture);
    } else if (pick == 12) {
        fixture_reopen(fixture);
        fixture_recount(fixture);
    } else if (pick == 13) { /* as after a restore from the legacy format */
        assert_int_equal(machine_close_to_file(fixture->machine, NULL), ERROR_NONE);
        fixture_open(fixture);
    }
}

static void plan_on(unsigned leader, uint64_t now_ms, bool restarts, struct buffer *plan) {
    assert_int_equal(machine_plan_purge(t.machines[leader].machine, now_ms, restarts, plan, NULL),
                     ERROR_NONE);
}

static void run_rounds(void) {
    struct buffer batch = {0};
    struct buffer plan = {0};
    uint64_t plan_ms = 0;
    unsigned leader = 0;
    for (unsigned round = 0; round < 1500; round++) {
        t.now_ms += below(3);
        batch_begin(&batch, t.now_ms, SMALL_QUOTA);
        for (unsigned n = below(8); n > 0; n--) {
            add_some_write(&batch);
        }
        apply_everywhere(&batch);
        compare_reads();
        disturb(&t.machines[below(2)]);
        if (t.now_ms >= plan_ms && below(10) == 0) {
            bool is_lost = below(4) == 0;
            plan.size = is_lost ? 0 : plan.size;
            leader = is_lost ? below(2) : leader;
            apply_everywhere(&plan);
            plan_ms = t.now_ms + below(10); /* entries with earlier times are still in flight */
            plan_on(leader, plan_ms, is_lost, &plan);
        }
    }
    t.now_ms += 100;
    apply_everywhere(&plan);
    while (machine_state(t.machines[leader].machine).next_expiry_ms != 0) {
        plan_on(leader, t.now_ms, false, &plan);
        apply_everywhere(&plan);
    }
}

TEST(lazy_purging_gives_the_results_and_events_of_eager_purging) {
    prng_seed(&t.prng, tests_seed());
    t.now_ms = 10;
    for (unsigned m = 0; m < MACHINES; m++) {
        fixture_make(&t.machines[m]);
        batch_begin(&t.machines[m].batch, 1, FIXTURE_QUOTA);
        (m == ORACLE ? fixture_apply_only : raise_level)(&t.machines[m]);
    }
    run_rounds();
    assert_true(t.n_refused > 100);
    for (unsigned m = 0; m < MACHINES; m++) {
        assert_int_equal(t.machines[m].machine->catalog.state.digest,
                         t.machines[ORACLE].machine->catalog.state.digest);
        assert_memory_equal(t.histories[m], t.histories[ORACLE], sizeof t.histories[m]);
        fixture_recount(&t.machines[m]);
        fixture_destroy(&t.machines[m]);
    }
}
