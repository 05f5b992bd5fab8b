/* Rows that were changed in memory and are not in files yet, beside those that are. */
#include "base/number.h"
#include "base/prng.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/file_looks.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/test.h"

static void set_sized(const char *key, char fill, size_t size) {
    char *value = mem_alloc(size);
    memset(value, fill, size);
    batch_set(&f.batch, "p", slice_of(key), slice_make(value, size), 0, COMMAND_EXPIRY_NONE, 0);
    mem_free(value);
}

/* Nothing is left to clear when the project goes, and yet files still have the rows. */
TEST_WITH(a_project_is_deleted_right_after_its_keys, setup, teardown) {
    struct slice keys[] = {slice_of("a"), slice_of("b")};
    at(1);
    set("p", "a", "1");
    set("p", "b", "2");
    set("q", "a", "3");
    fixture_apply(&f);
    at(2);
    batch_delete(&f.batch, "p", keys, 2);
    batch_plain(&f.batch, COMMAND_PROJECT_DELETE, "p");
    apply_only();
    assert_int_equal(f.results[1].integer, 1);
    fixture_recount(&f);
    fixture_expect(&f, "q", "a", "3");
}

/* The number of a large value is free once that is gone: what a cleared epoch's row says of it must
 * not be taken for the one that has the number then. */
TEST_WITH(a_cleared_row_takes_no_large_value_with_it, setup, teardown) {
    enum { LARGE = 5000 };
    at(1);
    set_sized("was-large", 'a', LARGE);
    fixture_apply(&f);
    at(2);
    set("p", "was-large", "small");
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    set_sized("is-large", 'b', LARGE);
    apply_only();
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    fixture_merge_all(&f);
    fixture_recount(&f);
    struct slice key = slice_of("is-large");
    struct result result = fixture_read(&f, COMMAND_GET, 0, "p", &key, 1);
    assert_int_equal(result.data.size, LARGE);
    result_free(&result);
}

/* Half of the rows are in files, and of those half changed in memory since. All expire at
 * the same time, more of them than one step removes: it has to be the first keys that go. */
TEST_WITH(rows_expire_in_order_wherever_they_are, setup, teardown) {
    enum { ROWS = MACHINE_PURGE_STEP + 100 };
    char key[32];
    for (unsigned step = 0; step < 3; step++) {
        at(1 + step);
        for (unsigned i = 0; i < ROWS; i++) {
            bool is_written = step == 0 ? i % 2 == 0 : step == 1 ? i % 4 == 0 : i % 2 == 1;
            if (is_written) {
                snprintf(key, sizeof key, "key-%05u", i);
                batch_set(&f.batch, "p", slice_of(key), slice_of("v"), 0, COMMAND_EXPIRY_AT,
                          step == 0 ? 2000 : 1000);
            }
            if (is_written && step == 0 && i % 4 != 0) {
                batch_set(&f.batch, "p", slice_of(key), slice_of("v"), 0, COMMAND_EXPIRY_AT, 1000);
            }
        }
        if (step == 0) {
            fixture_apply(&f);
        } else {
            apply_only();
        }
    }
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 1000);
    at(1000);
    apply_only();
    assert_int_equal(machine_state(f.machine).keys, ROWS - MACHINE_PURGE_STEP);
    assert_int_equal(machine_state(f.machine).clock_ms, 999);
    for (unsigned i = MACHINE_PURGE_STEP - 10; i < MACHINE_PURGE_STEP + 10; i++) {
        snprintf(key, sizeof key, "key-%05u", i);
        fixture_expect(&f, "p", key, i < MACHINE_PURGE_STEP ? NULL : "v");
    }
    at(1001);
    apply_only();
    assert_int_equal(machine_state(f.machine).keys, 0);
    tick(2000, 2000, 0); /* passes the stale entries of the expiry index */
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 0);
    fixture_recount(&f);
}

static void reopen_with_room(void) {
    f.options.rows_bytes = 64 * MIB;
    fixture_reopen(&f);
}

static void add_random_write(struct prng *prng) {
    static const enum command_kind kinds[] = {COMMAND_DELETE, COMMAND_GETDEL, COMMAND_PERSIST,
                                              COMMAND_EXPIRE, COMMAND_GETEX,  COMMAND_SET,
                                              COMMAND_SET,    COMMAND_SET};
    static const char value[2000];
    char name[16];
    snprintf(name, sizeof name, "key-%02u", (unsigned)prng_below(prng, 30));
    bool expires = prng_below(prng, 3) == 0;
    struct slice args[] = {slice_of(name),
                           slice_make(value, prng_below(prng, 4) == 0 ? sizeof value : 5)};
    struct command command = {.kind = kinds[prng_below(prng, sizeof kinds / sizeof kinds[0])],
                              .project = slice_of(prng_below(prng, 2) == 0 ? "p" : "q"),
                              .expiry_mode = expires ? COMMAND_EXPIRY_AFTER : COMMAND_EXPIRY_NONE,
                              .expiry_ms = expires ? 1 + prng_below(prng, 5000) : 0};
    if ((command.kind == COMMAND_EXPIRE || command.kind == COMMAND_GETEX) && !expires) {
        command.kind = COMMAND_DELETE;
    }
    bool takes_expiry = command.kind == COMMAND_SET || command.kind == COMMAND_GETEX ||
                        command.kind == COMMAND_EXPIRE;
    if (!takes_expiry) {
        command.expiry_mode = COMMAND_EXPIRY_NONE;
        command.expiry_ms = 0;
    }
    batch_add(&f.batch, &command, args, command.kind == COMMAND_SET ? 2 : 1);
}

/* What is said to need memory alone looks at no file, and most small batches of hot keys do. */
TEST_WITH(hot_keys_need_no_files, setup, teardown) {
    enum { BATCHES = 20000 };
    struct prng prng;
    unsigned in_memory = 0;
    prng_seed(&prng, 1);
    reopen_with_room();
    for (unsigned i = 0; i < BATCHES; i++) {
        at(1000 + 10 * i);
        for (uint64_t n = 1 + prng_below(&prng, 3); n > 0; n--) {
            add_random_write(&prng);
        }
        bool can = machine_changes_memory_only(f.machine, buffer_slice(&f.batch));
        unsigned looks = file_looks;
        apply_only();
        assert_true(!can || file_looks == looks);
        in_memory += can;
        if (prng_below(&prng, 500) == 0) {
            assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
        }
    }
    print_message("%u of %u batches applied in memory\n", in_memory, BATCHES);
    assert_true(in_memory > BATCHES / 4);
    fixture_recount(&f);
}

/* Where more rows change than are kept in memory, files are not needed for each of them. */
TEST_WITH(most_changes_need_no_files_when_rows_are_many, setup, teardown) {
    enum { BATCHES = 20000, KEYS = 36000, SIZE = 600 };
    struct prng prng;
    unsigned in_memory = 0;
    prng_seed(&prng, 1);
    f.options.rows_bytes = 32 * MIB;
    fixture_reopen(&f);
    for (unsigned i = 0; i < KEYS + BATCHES; i++) {
        char name[16];
        snprintf(name, sizeof name, "%u", i < KEYS ? i : (unsigned)prng_below(&prng, KEYS));
        at(1);
        set_sized(name, 'v', SIZE);
        in_memory += i >= KEYS && machine_changes_memory_only(f.machine, buffer_slice(&f.batch));
        apply_only();
    }
    assert_true(machine_state(f.machine).has_many_rows);
    print_message("%u of %u batches applied in memory\n", in_memory, BATCHES);
    assert_true(in_memory > BATCHES / 4 * 3);
    fixture_recount(&f);
}

/* Another machine of the node wants more than its part: rows go a little at a time. */
TEST_WITH(rows_take_memory_that_others_leave, setup, teardown) {
    enum { ROWS = 2000, SIZE = 300, OWN = 256 * KIB };
    struct row_budget budget = {.total_bytes = 4 * OWN};
    struct row_share other = {.budget = &budget, .own_bytes = OWN};
    f.options.rows_bytes = OWN;
    f.options.rows_budget = &budget;
    fixture_reopen(&f);
    for (unsigned i = 0; i < ROWS; i++) {
        char name[16];
        snprintf(name, sizeof name, "%u", i);
        at(1);
        set_sized(name, 'v', SIZE);
        apply_only();
    }
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    while (lsm_mark_flushed_clean(f.machine->keyspace.lsm)) {
    }
    assert_in_range(lsm_memory(f.machine->keyspace.lsm).bytes, 2 * OWN + OWN / 4, 4 * OWN);
    row_share_update(&other, OWN);
    uint64_t before = lsm_memory(f.machine->keyspace.lsm).bytes;
    bool more = true;
    for (unsigned steps = 0; more; steps++) {
        more = machine_maintain(f.machine);
        assert_true(lsm_memory(f.machine->keyspace.lsm).bytes + OWN / 2 >= before);
        before = lsm_memory(f.machine->keyspace.lsm).bytes;
    }
    assert_in_range(before, OWN, 2 * OWN);
    assert_in_range(row_share_limit(&other), 2 * OWN, 2 * OWN + OWN / 8);
    fixture_recount(&f);
    machine_close(f.machine);
    assert_int_equal(atomic_load(&budget.taken_bytes), OWN);
    fixture_open(&f);
}

/* Changed rows stay until a flush has them. It is told when that is wanted, and when entries had
 * better wait for it. */
TEST_WITH(changed_rows_ask_for_a_flush, setup, teardown) {
    enum { LIMIT = MIB, SIZE = 1000 };
    unsigned n = 0;
    char name[16];
    f.options.rows_bytes = LIMIT;
    fixture_reopen(&f);
    while (!machine_state(f.machine).has_many_rows) {
        at(1);
        snprintf(name, sizeof name, "%u", n++);
        set_sized(name, 'v', SIZE);
        apply_only();
    }
    assert_in_range(n * SIZE, LIMIT / 2, LIMIT / 4 * 3);
    machine_begin_flush(f.machine);
    assert_false(machine_state(f.machine).has_many_rows);
    unsigned n_hurrying = 0;
    while (!machine_state(f.machine).is_full) {
        n_hurrying += machine_state(f.machine).has_many_rows;
        at(1);
        snprintf(name, sizeof name, "%u", n++);
        set_sized(name, 'v', SIZE);
        apply_only();
    }
    assert_in_range(n * SIZE, LIMIT / 2, 2 * LIMIT);
    assert_in_range(n_hurrying * SIZE, LIMIT / 8, LIMIT / 4);
    assert_int_equal(machine_write_flush(f.machine, &f.error), ERROR_NONE);
    assert_int_equal(machine_end_flush(f.machine, true, &f.error), ERROR_NONE);
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    while (machine_maintain(f.machine)) {
    }
    assert_in_range(lsm_memory(f.machine->keyspace.lsm).bytes, LIMIT / 2, LIMIT);
    assert_int_equal(machine_state(f.machine).keys, n);
    fixture_recount(&f);
}

static uint64_t filter_bytes(void) {
    struct lsm_stats figures;
    lsm_stats(f.machine->keyspace.lsm, &figures);
    return figures.filter_bytes;
}

/* Else every look for a key would read a block of each new run. */
TEST_WITH(the_oldest_run_leaves_filters_to_newer_ones, setup, teardown) {
    enum { ROWS = 20000 };
    fill("p", ROWS, slice_of("v"), 1, 0);
    fixture_merge_all(&f);
    fixture_reopen(&f);
    uint64_t wanted = filter_bytes();
    assert_true(wanted > ROWS);
    f.options.filter_bytes = wanted + 100;
    fixture_reopen(&f);
    uint64_t of_oldest = filter_bytes();
    assert_in_range(of_oldest, 1, wanted / 2); /* its index */
    fill("q", 1000, slice_of("v"), 1, 0);
    assert_in_range(filter_bytes(), of_oldest + 1000, wanted + 100);
}

TEST_WITH(filters_take_memory_that_others_leave, setup, teardown) {
    enum { ROWS = 20000 };
    struct row_budget budget = {.total_bytes = MIB};
    f.options.filter_bytes = KIB;
    f.options.filters_budget = &budget;
    fixture_reopen(&f);
    fill("p", ROWS, slice_of("v"), 1, 0);
    fixture_reopen(&f);
    assert_true(filter_bytes() > ROWS);
    assert_int_equal(atomic_load(&budget.taken_bytes), filter_bytes());
    machine_close(f.machine);
    assert_int_equal(atomic_load(&budget.taken_bytes), 0);
    atomic_store(&budget.taken_bytes, MIB); /* by others */
    fixture_open(&f);
    assert_true(filter_bytes() <= KIB);
    f.options.filters_budget = NULL;
    fixture_reopen(&f);
}

TEST_WITH(a_costly_pattern_ends_a_scan_page_early, setup, teardown) {
    char key[2000];
    char pattern[1000];
    uint8_t numbers[2][8] = {{0}, {100}};
    memset(key, 'a', sizeof key);
    memset(pattern, 'a', sizeof pattern);
    pattern[0] = '*';
    pattern[sizeof pattern - 1] = 'b';
    at(1);
    for (unsigned i = 0; i < 20; i++) {
        batch_set(&f.batch, "p", slice_make(key, sizeof key - i), slice_of("v"), 0,
                  COMMAND_EXPIRY_NONE, 0);
    }
    apply_only();
    const struct slice args[] = {slice_make(numbers[0], 8), slice_make(numbers[1], 8),
                                 slice_make(pattern, sizeof pattern)};
    struct result result = fixture_read(&f, COMMAND_SCAN, 0, "p", args, 3);
    struct reader page = reader_make(buffer_slice(&result.data));
    assert_int_equal(reader_u32(&page), 2);
    assert_int_equal(reader_u8(&page), RESULT_TAG_BULK);
    assert_false(slice_equal(reader_bytes(&page), slice_of("0")));
    result_free(&result);
    result = fixture_read(&f, COMMAND_KEYS, 0, "p", &args[2], 1);
    assert_int_equal(result.code, ERROR_TOOBIG);
    result_free(&result);
}

static struct result read_in_one_step(enum command_kind kind, const struct slice *args,
                                      uint32_t n_args) {
    uint64_t before = lsm_tombstones_skipped(f.machine->keyspace.lsm);
    machine_allow_pauses(f.machine, true);
    struct result result = fixture_read(&f, kind, 0, "p", args, n_args);
    assert_false(machine_read_has_paused(f.machine));
    machine_allow_pauses(f.machine, false);
    assert_in_range(lsm_tombstones_skipped(f.machine->keyspace.lsm) - before, 1, 66000);
    return result;
}

TEST_WITH(tombstones_that_cannot_be_cached_end_a_page_early, setup, teardown) {
    enum { KEYS = 90000, PERIOD = 30 };
    char key[16];
    for (unsigned i = 0; i < 2 * KEYS;) {
        at(1);
        do {
            snprintf(key, sizeof key, "%05u", i % KEYS);
            if (i < KEYS) {
                batch_set(&f.batch, "p", slice_of(key), slice_of("v"), 0, COMMAND_EXPIRY_NONE, 0);
            } else if (i % PERIOD != 0) {
                batch_delete(&f.batch, "p", (struct slice[]){slice_of(key)}, 1);
            }
        } while (++i % 1000 != 0);
        apply_only();
        if (i % KEYS == 0) {
            assert_int_equal(machine_flush_now(f.machine, NULL), ERROR_NONE);
        }
    }
    uint8_t cursor[8] = {0};
    uint8_t count[8];
    bytes_put_u64(count, KEYS);
    const struct slice scan[] = {slice_make(cursor, 8), slice_make(count, 8), slice_of("*")};
    unsigned n_keys = 0;
    do {
        struct result result = read_in_one_step(COMMAND_SCAN, scan, 3);
        struct reader page = reader_make(buffer_slice(&result.data));
        int64_t next = 0;
        assert_int_equal(reader_u32(&page), 2);
        assert_int_equal(reader_u8(&page), RESULT_TAG_BULK);
        assert_true(number_parse_integer(reader_bytes(&page), &next));
        assert_int_equal(reader_u8(&page), RESULT_TAG_ARRAY);
        n_keys += reader_u32(&page);
        bytes_put_u64(cursor, (uint64_t)next);
        result_free(&result);
    } while (bytes_get_u64(cursor) != 0);
    assert_int_equal(n_keys, KEYS / PERIOD);
    const struct slice browse[] = {slice_of(""), slice_of(""), slice_of("*x"), slice_of(""),
                                   scan[1]};
    struct result result = read_in_one_step(COMMAND_BROWSE, browse, 5);
    result_free(&result);
}
