/* The budget of a request, and the credits that bound entries and pipelines. */
#include "base/prng.h"
#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/transaction_builder.h"

enum { BUDGET = 16 << 20, LARGE = 1 << 20, LAST_BIT = 8 * LARGE - 1 };

static struct transaction_builder builder;

#define ARGS(...)                                                                                  \
    (struct slice[]){__VA_ARGS__}, sizeof((struct slice[]){__VA_ARGS__}) / sizeof(struct slice)
#define OF(name, owner) (&(struct command){.kind = COMMAND_##name, .project = slice_of(owner)})
#define BUDGET_TEST(name) TEST_WITH(name, setup_newest, teardown)

static int setup_newest(void **state) {
    (void)setup(state);
    at(1);
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
    return 0;
}

/* At this level, a transaction keeps the commands that precede a refusal. */
static int setup_level_6(void **state) {
    (void)setup(state);
    at(1);
    for (uint64_t level = 2; level <= MACHINE_LEVEL_6; level++) {
        batch_add(&f.batch, &(struct command){.kind = COMMAND_RAISE_LEVEL}, ARGS(SLICE_U64(level)));
    }
    fixture_apply(&f);
    return 0;
}

static void begin_entry(uint64_t budget_bytes) {
    at(1);
    command_batch_set_budget(f.batch.data, budget_bytes);
}

static void grant(const char *project, uint64_t credit) {
    batch_add(&f.batch, OF(GRANT_CREDIT, project), ARGS(SLICE_U64(credit)));
}

static void queue_setbit(uint64_t key, uint64_t offset) {
    builder_add(&builder, OF(SETBIT, "p"),
                ARGS(SLICE_U64(key), SLICE_U64(offset), SLICE_U64(1), SLICE_U64(LARGE)));
}

static void add_transaction(void) {
    struct buffer bytes = builder_encode(&builder, OF(TRANSACTION, "p"));
    command_batch_add(&f.batch, (struct gateway_request_id){1, 2, 0}, buffer_slice(&bytes));
    buffer_free(&bytes);
}

/* Applies the queued commands, and returns how many of them were refused for this reason. */
static unsigned exec(uint64_t budget_bytes, int64_t refusal) {
    unsigned refused = 0;
    begin_entry(budget_bytes);
    grant("p", UINT64_MAX);
    add_transaction();
    apply_only();
    expect_result(1, RESULT_RESULTS);
    struct reader results = reader_make(buffer_slice(&f.results[1].data));
    for (uint32_t n = reader_u32(&results); n > 0; n--) {
        const struct result_view result = result_next(&results);
        assert_true(result.kind != RESULT_ERROR || result.integer == refusal);
        refused += result.kind == RESULT_ERROR;
    }
    return refused;
}

static void add_large_write(const char *project, uint64_t key) {
    batch_add(&f.batch, OF(SETBIT, project),
              ARGS(SLICE_U64(key), SLICE_U64(LAST_BIT), SLICE_U64(1), SLICE_U64(LARGE)));
}

static bool is_postponed(size_t i) {
    return result_is_postponed(&f.results[i]);
}

TEST_WITH(memory_is_limited_only_in_entries_that_have_a_budget, setup_level_6, teardown) {
    for (unsigned i = 0; i < 20; i++) {
        queue_setbit(i, LAST_BIT);
    }
    assert_int_equal(exec(BUDGET, REFUSAL_MEMORY), 5);
    assert_int_equal(machine_state(f.machine).keys, 15);
    for (unsigned i = 20; i < 40; i++) {
        queue_setbit(i, LAST_BIT);
    }
    assert_int_equal(exec(0, 0), 0);
    fixture_recount(&f);
}

TEST_WITH(a_deletion_refunds_only_what_its_entry_has_written, setup_level_6, teardown) {
    for (unsigned i = 0; i < 20; i++) {
        queue_setbit(i, LAST_BIT);
    }
    assert_int_equal(exec(0, 0), 0);
    for (unsigned i = 0; i < 20; i++) {
        queue_setbit(100, LAST_BIT);
        builder_add(&builder, OF(DELETE, "p"), ARGS(SLICE_U64(100)));
    }
    assert_int_equal(exec(BUDGET, 0), 0);
    const struct command expire = {.kind = COMMAND_EXPIRE,
                                   .expiry_mode = COMMAND_EXPIRY_AFTER,
                                   .expiry_ms = 9000,
                                   .project = slice_of("p")};
    for (unsigned i = 0; i < 20; i++) {
        builder_add(&builder, &expire, ARGS(SLICE_U64(i)));
        builder_add(&builder, OF(DELETE, "p"), ARGS(SLICE_U64(i)));
        queue_setbit(100 + i, LAST_BIT);
    }
    assert_true(exec(BUDGET, REFUSAL_MEMORY) > 0);
}

TEST_WITH(an_older_entry_frees_the_rows_that_it_clears, setup_level_6, teardown) {
    for (unsigned i = 0; i < 100; i++) {
        queue_setbit(0, LAST_BIT);
        builder_add(&builder, OF(CLEAR, "p"), NULL, 0);
    }
    queue_setbit(1, 0);
    assert_int_equal(exec(0, 0), 0);
    assert_true(lsm_memory(f.machine->keyspace.lsm).bytes < 40 * MIB);
    fixture_recount(&f);
    assert_int_equal(machine_state(f.machine).keys, 1);
}

BUDGET_TEST(a_transaction_loads_and_hashes_a_large_value_once) {
    queue_setbit(0, LAST_BIT);
    assert_int_equal(exec(BUDGET, 0), 0);
    fixture_reopen(&f);
    for (unsigned i = 0; i < 5000; i++) {
        builder_add(&builder, OF(GETBIT, "p"), ARGS(SLICE_U64(0), SLICE_U64(i)));
    }
    for (unsigned i = 0; i < 5000; i++) {
        queue_setbit(0, i);
    }
    assert_int_equal(exec(BUDGET, 0), 0);
    assert_true(machine_state(f.machine).replay_us < 100000);
    fixture_recount(&f);
}

static void queue_random_command(struct prng *prng) {
    const struct command expire = {.kind = COMMAND_EXPIRE,
                                   .expiry_mode = COMMAND_EXPIRY_AFTER,
                                   .expiry_ms = 1000 + prng_below(prng, 9),
                                   .project = slice_of("p")};
    uint64_t number = prng_below(prng, 4);
    struct slice key = SLICE_U64(number), other = SLICE_U64((number + 1) % 4);
    switch (prng_below(prng, 7)) {
    case 0:
        queue_setbit(number, prng_below(prng, 1 << 20) >> prng_below(prng, 12));
        break;
    case 1:
        builder_add(&builder, OF(GETBIT, "p"), ARGS(key, other));
        break;
    case 2:
        builder_add(&builder, &expire, ARGS(key));
        break;
    case 3:
        builder_add(&builder, OF(RENAME, "p"), ARGS(key, other));
        break;
    case 4:
        builder_add(&builder, OF(APPEND, "p"), ARGS(key, other, SLICE_U64(LARGE)));
        break;
    case 5:
        builder_add(&builder, OF(LPUSH, "p"), ARGS(key, slice_make((uint8_t[3000]){0}, 3000)));
        break;
    default:
        builder_add(&builder, OF(DELETE, "p"), ARGS(key));
    }
}

BUDGET_TEST(charges_do_not_depend_on_what_a_replica_has_cached) {
    struct fixture cold;
    struct prng prng;
    prng_seed(&prng, tests_seed());
    fixture_make(&cold);
    buffer_assign(&cold.batch, buffer_slice(&f.batch));
    fixture_apply(&cold);
    for (unsigned i = 0; i < 60; i++) {
        begin_entry(BUDGET);
        grant("p", UINT64_MAX);
        for (unsigned n = 1; n <= 12; n++) {
            queue_random_command(&prng);
            if (n % 6 == 0) {
                add_transaction();
            }
        }
        apply_only();
        buffer_assign(&cold.batch, buffer_slice(&f.batch));
        machine_begin_flush(cold.machine); /* The entry meets frozen, cached and stored rows. */
        fixture_apply_only(&cold);
        assert_int_equal(cold.machine->keyspace.budget.total.work,
                         f.machine->keyspace.budget.total.work);
        assert_int_equal(cold.machine->keyspace.budget.row_bytes,
                         f.machine->keyspace.budget.row_bytes);
        assert_int_equal(machine_state(cold.machine).digest, machine_state(f.machine).digest);
        assert_int_equal(machine_write_flush(cold.machine, NULL), ERROR_NONE);
        assert_int_equal(machine_end_flush(cold.machine, true, NULL), ERROR_NONE);
        if (i % 3 == 0) {
            fixture_reopen(&cold);
        }
    }
    fixture_recount(&cold);
    fixture_destroy(&cold);
}

BUDGET_TEST(a_pause_outlasts_entries_time_and_snapshots_until_a_grant) {
    begin_entry(BUDGET);
    for (unsigned i = 0; i < 8; i++) {
        add_large_write("p", i);
    }
    set("other", "k", "v");
    apply_only();
    assert_true(!is_postponed(0) && is_postponed(7) && !is_postponed(8));
    assert_int_equal(machine_close_to_file(f.machine, &f.error), ERROR_NONE);
    fixture_open(&f);
    at(3600000); /* Even an exhausted credit is renewed by then. */
    command_batch_set_budget(f.batch.data, BUDGET);
    set("p", "k", "early");
    grant("p", 1);
    set("p", "k", "v");
    apply_only();
    assert_true(is_postponed(0) && !is_postponed(2));
}

BUDGET_TEST(a_copy_of_a_collection_needs_memory_for_its_pages) {
    static const uint8_t element[LARGE / 2];
    for (unsigned i = 0; i < 4; i++) {
        builder_add(&builder, OF(LPUSH, "p"),
                    ARGS(slice_of("list"), slice_make(element, sizeof element)));
    }
    assert_int_equal(exec(BUDGET, 0), 0);
    for (unsigned fits = 0; fits <= 1; fits++) {
        for (unsigned i = 0; i < BUDGET / LARGE - 2 && !fits; i++) {
            queue_setbit(i, LAST_BIT);
        }
        builder_add(&builder, OF(COPY, "p"), ARGS(slice_of("list"), slice_of("copy")));
        begin_entry(BUDGET);
        grant("p", UINT64_MAX);
        add_transaction();
        apply_only();
        assert_int_equal(fixture_number(&f, COMMAND_LLEN, 0, "p", "copy"), fits ? 4 : 0);
    }
    fixture_recount(&f);
}

BUDGET_TEST(many_projects_cannot_overfill_one_entry) {
    begin_entry(BUDGET);
    for (unsigned i = 0; i < 50; i++) {
        char project[16];
        snprintf(project, sizeof project, "p%u", i);
        add_large_write(project, 0);
    }
    apply_only();
    assert_int_equal(machine_state(f.machine).keys, 32);
    assert_true(is_postponed(32) && machine_is_paused(f.machine, 1, slice_of("p49")));
    assert_false(machine_is_paused(f.machine, 2, slice_of("p49")));
}

BUDGET_TEST(entries_wait_for_a_flush_once_the_memtable_is_full) {
    begin_entry(0);
    for (unsigned i = 0; i < 10; i++) {
        add_large_write("p", i);
    }
    const struct machine_entry entries[] = {{2, 7, MACHINE_COMMANDS, buffer_slice(&f.batch)},
                                            {3, 7, MACHINE_COMMANDS, buffer_slice(&f.batch)}};
    assert_int_equal(machine_apply_until_full(f.machine, entries, 2, NULL, NULL, NULL), ERROR_NONE);
    assert_true(machine_applied_index(f.machine) == 2 && machine_state(f.machine).is_full);
    assert_int_equal(machine_flush(f.machine, NULL), ERROR_NONE);
    assert_int_equal(machine_apply_until_full(f.machine, entries + 1, 1, NULL, NULL, NULL),
                     ERROR_NONE);
    assert_int_equal(machine_applied_index(f.machine), 3);
}
