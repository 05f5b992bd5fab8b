/* Commands whose work far exceeds their size: KEYS pauses, and writes yield to other shards. */
#include "base/prng.h"
#include "node/lsm/expiry_index.h"
#include "node/lsm/lsm_internal.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/transaction_builder.h"

enum { MANY = 30000, STEP_ROWS_MAX = 12000, SLICE_US = 1000 };

static int setup_level_4(void **state) {
    setup(state);
    at(1);
    fixture_add_levels(&f.batch);
    apply_only();
    return 0;
}

#define STEP_TEST(name) TEST_WITH(name, setup_level_4, teardown)

static void delete_numbered(unsigned i) {
    char key[32];
    snprintf(key, sizeof key, "key-%06u", i);
    batch_delete(&f.batch, "p", (struct slice[]){slice_of(key)}, 1);
}

static void load_project(const char *project, unsigned n, uint64_t expires_at_ms) {
    for (unsigned i = 0; i < n;) {
        at(1);
        do {
            set_numbered(project, i, slice_of("v"), expires_at_ms);
        } while (++i < n && i % 1000 != 0);
        apply_only();
    }
}

static void load(unsigned n, uint64_t expires_at_ms) {
    load_project("p", n, expires_at_ms);
    assert_int_equal(machine_flush_now(f.machine, NULL), ERROR_NONE);
}

static struct command command_of(enum command_kind kind) {
    return (struct command){.kind = kind, .project = slice_of("p")};
}

static void queue(struct transaction_builder *builder, enum command_kind kind, struct slice arg) {
    const struct command command = command_of(kind);
    builder_add(builder, &command, &arg, 1);
}

static uint64_t rows_visited(void) {
    return f.machine->keyspace.lsm->walks.visited;
}

/* ---- KEYS ---- */

static struct buffer keys_command(const char *pattern) {
    const struct command command = command_of(COMMAND_KEYS);
    struct buffer encoded = {0};
    command_encode(&encoded, &command, (struct slice[]){slice_of(pattern)}, 1);
    return encoded;
}

/* Returns false if the read has paused. */
static bool read_step(const struct buffer *encoded, bool may_pause, struct result *result) {
    const struct command command = command_view(buffer_slice(encoded));
    unsigned n_done = 0;
    result_free(result);
    machine_allow_pauses(f.machine, may_pause);
    assert_int_equal(machine_read(f.machine, &command, 1, result, &n_done, NULL), ERROR_NONE);
    bool is_done = !machine_read_has_paused(f.machine);
    machine_allow_pauses(f.machine, false);
    return is_done;
}

/* Runs and frees the read, and compares its result with that of an uninterrupted one. */
static enum result_kind read_in_steps(struct buffer encoded, uint64_t rows_max,
                                      void (*between)(void)) {
    struct result got = {0};
    struct result wanted = {0};
    bool is_done = false;
    for (unsigned steps = 0; !is_done; steps++) {
        assert_true(steps < 100);
        if (between != NULL) {
            between();
        }
        uint64_t before = rows_visited();
        is_done = read_step(&encoded, true, &got);
        assert_in_range(rows_visited() - before, 0, rows_max);
    }
    assert_true(read_step(&encoded, false, &wanted));
    assert_true(slice_equal(buffer_slice(&got.data), buffer_slice(&wanted.data)));
    enum result_kind kind = got.kind;
    result_free(&got);
    result_free(&wanted);
    buffer_free(&encoded);
    return kind;
}

static struct prng prng;

static void write_randomly(void) {
    uint64_t now_ms = machine_state(f.machine).clock_ms + 10;
    at(now_ms);
    for (unsigned i = 0; i < 200; i++) {
        unsigned key = 97 * (unsigned)prng_below(&prng, MANY / 90);
        if (i % 3 == 0) {
            delete_numbered(key);
        } else {
            set_numbered(i % 7 == 0 ? "other" : "p", key, slice_of("w"),
                         i % 2 == 0 ? 0 : now_ms + 1 + prng_below(&prng, 30));
        }
    }
    apply_only();
}

STEP_TEST(keys_takes_bounded_steps_and_returns_the_final_state) {
    static const char *const patterns[] = {"*", "*[17]", "key-01*", "key-000097", "*", "key-01*"};
    prng_seed(&prng, tests_seed());
    load(MANY, 0);
    for (size_t i = 0; i < sizeof patterns / sizeof patterns[0]; i++) {
        read_in_steps(keys_command(patterns[i]), STEP_ROWS_MAX, write_randomly);
    }
    struct transaction_builder builder = {0};
    const struct command outer = command_of(COMMAND_READ_TRANSACTION);
    queue(&builder, COMMAND_KEYS, slice_of("*2"));
    queue(&builder, COMMAND_KEYS, slice_of("*3"));
    read_in_steps(builder_encode(&builder, &outer), 2 * STEP_ROWS_MAX, write_randomly);
    at(1);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    apply_only();
    read_in_steps(keys_command("*"), STEP_ROWS_MAX, write_randomly);
    at(9000);
    set("other", "key", "v");
    apply_only();
    assert_int_equal(f.machine->scans.listings.n, 0);
}

STEP_TEST(a_saved_listing_follows_the_limit_and_reports_overdue_keys) {
    load(LIMIT_KEYS_RETURNED + 1, 50);
    assert_int_equal(read_in_steps(keys_command("k*"), STEP_ROWS_MAX, NULL), RESULT_ERROR);
    at(2);
    delete_numbered(5);
    apply_only();
    assert_int_equal(read_in_steps(keys_command("k*"), 10, NULL), RESULT_ARRAY);
    struct buffer encoded = keys_command("k*");
    struct result result = {0};
    machine_set_read_time(f.machine, 50);
    assert_true(read_step(&encoded, true, &result));
    assert_int_equal(machine_read_overdue_ms(f.machine), 50);
    result_free(&result);
    buffer_free(&encoded);
}

/* Each request runs once per step until it is done, as the router does it. */
static void run_together(struct buffer *requests, unsigned n, uint64_t rows_max) {
    for (unsigned steps = 0, left = n; left > 0; steps++) {
        assert_true(steps < 200);
        uint64_t before = rows_visited();
        machine_allow_pauses(f.machine, true);
        for (unsigned i = 0; i < n; i++) {
            if (requests[i].size == 0) {
                continue;
            }
            const struct command command = command_view(buffer_slice(&requests[i]));
            struct result result;
            unsigned n_done;
            assert_int_equal(machine_read(f.machine, &command, 1, &result, &n_done, NULL),
                             ERROR_NONE);
            if (!machine_read_has_paused(f.machine)) {
                assert_non_null(memmem(result.data.data, result.data.size, "key-002999", 10));
                buffer_free(&requests[i]);
                left--;
            }
            result_free(&result);
        }
        machine_allow_pauses(f.machine, false);
        assert_in_range(rows_visited() - before, 0, rows_max);
    }
}

STEP_TEST(more_scans_than_listings_take_turns) {
    enum { PROJECTS = LISTINGS_MAX + 12, KEYS = 3000 };
    struct buffer singles[PROJECTS] = {0};
    struct buffer pairs[PROJECTS];
    for (unsigned p = 0; p < PROJECTS; p++) {
        const char name[] = {(char)('a' + p / 10), (char)('0' + p % 10), '\0'};
        load_project(name, KEYS, 0);
        struct command command = {.kind = COMMAND_KEYS, .project = slice_of(name)};
        struct transaction_builder builder = {0};
        command_encode(&singles[p], &command, (struct slice[]){slice_of("*999")}, 1);
        builder_add(&builder, &command, (struct slice[]){slice_of("*888")}, 1);
        builder_add(&builder, &command, (struct slice[]){slice_of("*2999")}, 1);
        command.kind = COMMAND_READ_TRANSACTION;
        pairs[p] = builder_encode(&builder, &command);
    }
    assert_int_equal(machine_flush_now(f.machine, NULL), ERROR_NONE);
    run_together(singles, PROJECTS, 3 * STEP_ROWS_MAX);
    /* Transactions that need two listings each must not deadlock. */
    run_together(pairs, PROJECTS, PROJECTS * KEYS / 2);
}

/* ---- large values ---- */

static void store_large_value(void) {
    static uint8_t value[256 << 10];
    at(1);
    batch_set(&f.batch, "p", slice_of("a"), slice_make(value, sizeof value), 0, COMMAND_EXPIRY_NONE,
              0);
    apply_only();
}

STEP_TEST(a_pipeline_of_getrange_pauses) {
    enum { N = 32 };
    static const uint8_t zero[8];
    const struct slice args[] = {slice_of("a"), slice_make(zero, 8), slice_make(zero, 8)};
    struct command commands[N] = {command_of(COMMAND_GETRANGE)};
    struct result results[N];
    struct buffer encoded = {0};
    unsigned n_done;
    store_large_value();
    command_encode(&encoded, &commands[0], args, 3);
    for (unsigned i = 0; i < N; i++) {
        commands[i] = command_view(buffer_slice(&encoded));
    }
    machine_allow_pauses(f.machine, true);
    assert_int_equal(machine_read(f.machine, commands, N, results, &n_done, NULL), ERROR_NONE);
    assert_true(machine_read_has_paused(f.machine));
    machine_allow_pauses(f.machine, false);
    assert_in_range(n_done, 2, 9);
    for (unsigned i = 0; i < n_done; i++) {
        result_free(&results[i]);
    }
    buffer_free(&encoded);
}

STEP_TEST(the_event_loop_does_not_copy_a_large_value_for_a_write) {
    const struct command persist = command_of(COMMAND_PERSIST);
    const struct command getex = command_of(COMMAND_GETEX);
    store_large_value();
    at(1);
    batch_add(&f.batch, &persist, (struct slice[]){slice_of("a")}, 1);
    assert_true(machine_changes_memory_only(f.machine, buffer_slice(&f.batch)));
    batch_add(&f.batch, &getex, (struct slice[]){slice_of("a")}, 1);
    assert_false(machine_changes_memory_only(f.machine, buffer_slice(&f.batch)));
}

/* ---- writes ---- */

/* Follows a counter that is independent of the work meter. */
struct slices {
    uint64_t (*counter)(void);
    uint64_t last;
    uint64_t longest;
};

static void end_slice(void *data) {
    struct slices *slices = data;
    uint64_t length = slices->counter() - slices->last;
    slices->longest = length > slices->longest ? length : slices->longest;
    slices->last += length;
}

static void apply_in_slices(uint64_t (*counter)(void), uint64_t total_min, uint64_t slice_max) {
    uint64_t before = counter();
    struct slices slices = {.counter = counter, .last = before};
    struct machine_work work = {
        .meter = {.slice_us = SLICE_US, .yield = end_slice, .data = &slices}};
    machine_count_work(f.machine, &work);
    apply_only();
    machine_count_work(f.machine, NULL);
    end_slice(&slices);
    assert_true(counter() - before >= total_min);
    assert_in_range(slices.longest, 1, slice_max);
    fixture_recount(&f);
}

static uint64_t keys(void) {
    return machine_state(f.machine).keys;
}

STEP_TEST(a_batch_of_copies_yields_after_each_large_value) {
    const struct command copy = command_of(COMMAND_COPY);
    store_large_value();
    at(1);
    for (char name[] = "b"; name[0] <= 'k'; name[0]++) {
        batch_add(&f.batch, &copy, (struct slice[]){slice_of("a"), slice_of(name)}, 2);
    }
    apply_in_slices(keys, 10, 1);
}

STEP_TEST(randomkey_in_a_write_yields_while_it_sorts_and_skips_tombstones) {
    static const uint8_t seed[8];
    struct transaction_builder builder = {0};
    const struct command outer = command_of(COMMAND_TRANSACTION);
    load(MANY + 1, 0);
    at(1);
    for (unsigned i = 0; i < MANY; i++) {
        delete_numbered(i * 7 % MANY);
    }
    apply_only();
    queue(&builder, COMMAND_DELETE, slice_of("missing"));
    queue(&builder, COMMAND_RANDOM_KEY, slice_make(seed, sizeof seed));
    struct buffer encoded = builder_encode(&builder, &outer);
    at(1);
    command_batch_add(&f.batch, (struct gateway_request_id){1, 2, 0}, buffer_slice(&encoded));
    buffer_free(&encoded);
    apply_in_slices(rows_visited, 2 * MANY, 6 * SLICE_US);
    assert_non_null(memmem(f.results[0].data.data, f.results[0].data.size, "key-030000", 10));
}

static uint64_t expiry_work(void) {
    return lsm_expiry_work(f.machine->keyspace.lsm);
}

STEP_TEST(a_write_at_the_quota_yields_among_stale_index_entries) {
    const struct command set_quota = command_of(COMMAND_PROJECT_SET_QUOTA);
    uint8_t quota[8];
    load(MANY + 1, 1000);
    load(MANY, 0);
    bytes_put_u64(quota, machine_state(f.machine).used_bytes);
    at(1000);
    batch_add(&f.batch, &set_quota, (struct slice[]){slice_make(quota, sizeof quota)}, 1);
    set("p", "new", "v");
    apply_in_slices(expiry_work, MANY, 2 * SLICE_US);
    expect_result(1, RESULT_OK);
}
