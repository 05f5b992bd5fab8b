/* The state machine, one behaviour at a time. What commands do to keys, expiries and quotas is for
 * the most part the business of test_machine_model.c. */
#include "tests/unit/node/machine/one_machine.h"

#include "node/lsm/row/digest.h"
#include "node/machine/exec/prefetch.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/transaction_builder.h"
#include "tests/unit/test.h"

/* Commands are looked at some time before they are carried out. */
TEST_WITH(commands_of_a_batch_see_what_those_before_them_did, setup, teardown) {
    struct slice key = slice_of("k");
    at(1);
    for (unsigned i = 0; i < 3 * PREFETCH_COMMANDS; i++) {
        set("p", "k", i % 2 == 0 ? "even" : "odd");
        batch_delete(&f.batch, "p", &key, 1);
        batch_plain(&f.batch, COMMAND_PROJECT_DELETE, "p");
    }
    set("p", "k", "last");
    fixture_apply(&f);
    assert_int_equal(f.n_results, 9 * PREFETCH_COMMANDS + 1);
    for (unsigned i = 0; i < 9 * PREFETCH_COMMANDS; i++) {
        assert_int_equal(f.results[i].kind, i % 3 == 0 ? RESULT_OK : RESULT_INTEGER);
        assert_int_equal(f.results[i].integer, i % 3 != 0);
    }
    fixture_expect(&f, "p", "k", "last");
    fixture_recount(&f);
}

TEST_WITH(an_expiry_out_of_range_is_refused, setup, teardown) {
    at(1000);
    set("p", "k", "old");
    set_with("k", "1", 0, COMMAND_EXPIRY_AFTER, INT64_MAX - 999);
    set_with("k", "1", 0, COMMAND_EXPIRY_AFTER, UINT64_MAX);
    set_with("k", "1", 0, COMMAND_EXPIRY_AT, UINT64_MAX);
    set_with("m", "1", 0, COMMAND_EXPIRY_AT, INT64_MAX);
    fixture_apply(&f);
    for (size_t i = 1; i <= 3; i++) {
        expect_error(i, ERROR_INVALID, "invalid expire time in 'set' command");
    }
    expect_result(4, RESULT_OK);
    fixture_expect(&f, "p", "k", "old");
    fixture_reopen(&f);
    fixture_recount(&f);
}

TEST_WITH(expired_rows_go_in_bounded_steps, setup, teardown) {
    struct slice value = slice_of("v");
    fill("p", 3000, value, 10, 1000);
    fill("q", 3000, value, 10, 1000);
    fill("r", 3000, value, 10, 1005);
    tick(999, 999, 9000);
    /* 4096 of the 6000 that expire at 1000 go; the rest stays alive, one millisecond before. */
    tick(2000, 999, 9000 - MACHINE_PURGE_STEP);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 1000);
    assert_int_equal(fixture_number(&f, COMMAND_DBSIZE, 0, "p", NULL), 0);
    assert_int_equal(fixture_number(&f, COMMAND_DBSIZE, 0, "q", NULL), 6000 - MACHINE_PURGE_STEP);
    assert_int_equal(fixture_number(&f, COMMAND_EXISTS, 0, "q", "key-001095"), 0);
    assert_int_equal(fixture_number(&f, COMMAND_EXISTS, 0, "q", "key-001096"), 1);
    assert_int_equal(fixture_number(&f, COMMAND_PTTL, 0, "q", "key-002999"), 1);
    fixture_recount(&f);
    fixture_reopen(&f);
    /* Then the remaining 1904 of 1000 and 2192 of 1005, even when the leader's time stands still.
     */
    tick(2000, 1004, 9000 - 2 * MACHINE_PURGE_STEP);
    at(1500);
    set_with("late", "v", 0, COMMAND_EXPIRY_AT, 1400);
    fixture_apply(&f);
    assert_int_equal(machine_state(f.machine).clock_ms, 1500);
    assert_int_equal(machine_state(f.machine).keys, 0);
    tick(2000, 2000, 0);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 0);
    fixture_recount(&f);
}

TEST_WITH(a_step_is_bounded_in_bytes_too, setup, teardown) {
    size_t size = 12 * MIB;
    uint8_t *bytes = mem_zalloc(size, 1);
    for (unsigned i = 0; i < 8; i++) {
        at(10);
        set_numbered("p", i, slice_make(bytes, size), 100);
        fixture_apply(&f);
    }
    mem_free(bytes);
    tick(200, 99, 2); /* the sixth crosses 64 MiB */
    tick(200, 200, 0);
    fixture_recount(&f);
}

TEST_WITH(values_change_between_inline_and_large, setup, teardown) {
    static const size_t sizes[] = {10, 700, 5000, 3000000, 800, 0, 5000, 10};
    uint8_t *bytes = mem_alloc(3000000);
    for (size_t i = 0; i < 3000000; i++) {
        bytes[i] = (uint8_t)(i * 7 + i / 256);
    }
    for (size_t i = 0; i < sizeof(sizes) / sizeof(sizes[0]); i++) {
        struct slice value = slice_make(bytes + i, sizes[i] > 0 ? sizes[i] - i : 0);
        at(1);
        batch_set(&f.batch, "p", slice_of("k"), value, 0, COMMAND_EXPIRY_NONE, 0);
        fixture_apply(&f);
        fixture_recount(&f);
        struct slice key = slice_of("k");
        struct result result = fixture_read(&f, COMMAND_GET, 0, "p", &key, 1);
        result_assert_bulk(&result, value);
        result_free(&result);
        assert_int_equal(machine_state(f.machine).used_bytes, 1 + value.size);
    }
    mem_free(bytes);
}

TEST_WITH(clear_starts_a_new_epoch, setup, teardown) {
    at(1);
    set("q", "kept", "v");
    fixture_apply(&f);
    uint64_t digest_before = machine_state(f.machine).digest;
    uint8_t large[2000] = {1};
    fill("p", 50, slice_make(large, sizeof(large)), 1, 0);
    fill("p", 30, slice_of("small"), 1, 1000);
    at(2);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    fixture_apply(&f);
    expect_result(0, RESULT_OK);
    fixture_expect(&f, "p", "key-000000", NULL);
    assert_int_equal(fixture_number(&f, COMMAND_DBSIZE, 0, "p", NULL), 0);
    assert_int_equal(machine_state(f.machine).keys, 1);
    /* Only the project itself is left in the digest. */
    assert_true(machine_state(f.machine).digest ==
                digest_before + digest_project(digest_seed(slice_of("p")), FIXTURE_QUOTA));
    fixture_recount(&f);
    at(3);
    set("p", "key-000000", "again");
    fixture_apply(&f);
    fixture_reopen(&f);
    uint64_t digest = machine_state(f.machine).digest;
    fixture_merge_all(&f);
    assert_true(machine_state(f.machine).digest == digest);
    fixture_expect(&f, "p", "key-000000", "again");
    fixture_expect(&f, "p", "key-000001", NULL);
    fixture_recount(&f);
}

TEST_WITH(clearing_many_keys_is_quick, setup, teardown) {
    const unsigned keys = 200000;
    double empty_ms = fixture_cpu_ms();
    fill("p", keys, slice_of("value"), 1, 0);
    double start_ms = fixture_cpu_ms();
    at(2);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    fixture_apply(&f);
    double took_ms = fixture_cpu_ms() - start_ms;
    print_message("cleared %u keys in %.2f ms\n", keys, took_ms);
    assert_true(took_ms < (start_ms - empty_ms) / 10); /* of the CPU time for writing them */
    uint64_t before = machine_disk_usage(f.machine).file_bytes;
    fixture_merge_all(&f);
    assert_in_range(machine_disk_usage(f.machine).file_bytes, 1, before / 10);
    fixture_recount(&f);
}

TEST_WITH(many_projects, setup, teardown) {
    char name[32];
    for (unsigned i = 0; i < 3000; i++) {
        if (i % 100 == 0) {
            at(10);
        }
        snprintf(name, sizeof(name), "project-%u", i);
        batch_set(&f.batch, name, slice_of("k"), slice_of(name), 0, COMMAND_EXPIRY_AT,
                  1000 + (i * 7919) % 3000);
        if (i % 100 == 99) {
            fixture_apply(&f);
        }
    }
    fixture_reopen(&f);
    assert_int_equal(machine_state(f.machine).keys, 3000);
    fixture_expect(&f, "project-1234", "k", "project-1234");
    tick(2499, 2499, 1500);
    assert_int_equal(machine_state(f.machine).next_expiry_ms, 2500);
    fixture_recount(&f);
    tick(4000, 4000, 0);
    fixture_recount(&f);
}

static void put_command(enum command_kind kind, unsigned flags, const char *const *texts,
                        const uint64_t *numbers, const char *shape) {
    struct command command = {.kind = kind, .flags = (uint8_t)flags, .project = slice_of("p")};
    uint8_t bytes[4][8];
    struct slice args[4];
    uint32_t n = 0;
    for (uint32_t words = 0, count = 0; shape[n] != '\0'; n++) {
        if (shape[n] == 'n') {
            bytes_put_u64(bytes[n], numbers[count++]);
            args[n] = slice_make(bytes[n], 8);
        } else {
            args[n] = slice_of(texts[words++]);
        }
    }
    batch_add(&f.batch, &command, args, n);
}

static void increment(const char *key, int64_t delta, uint64_t limit) {
    uint64_t numbers[] = {(uint64_t)delta, limit};
    put_command(COMMAND_INCREMENT, 0, &key, numbers, "knn");
}

TEST_WITH(results_keep_to_the_limit_of_their_command, setup, teardown) {
    const char *append[] = {"k", "56"};
    const char *patch[] = {"k", "x"};
    uint64_t five = 5;
    uint64_t six = 6;
    uint64_t far[] = {UINT64_MAX, UINT64_MAX};
    uint64_t at_five[] = {5, 5};
    at(1000);
    set("p", "k", "1234");
    put_command(COMMAND_APPEND, 0, append, &five, "kvn");
    put_command(COMMAND_SETRANGE, 0, patch, at_five, "knvn");
    put_command(COMMAND_SETRANGE, 0, patch, far, "knvn");
    increment("k", 99999, 5);
    put_command(COMMAND_APPEND, 0, append, &six, "kvn");
    fixture_apply(&f);
    expect_error(1, ERROR_TOOBIG, "value of 6 bytes exceeds the limit of 5 bytes (max_value)");
    expect_error(2, ERROR_TOOBIG, "value of 6 bytes exceeds the limit of 5 bytes (max_value)");
    /* The hard limit holds whatever the command says. */
    expect_error(3, ERROR_TOOBIG,
                 "value of 18446744073709551615 bytes exceeds the limit of 67108864 bytes "
                 "(max_value)");
    expect_error(4, ERROR_TOOBIG, "value of 6 bytes exceeds the limit of 5 bytes (max_value)");
    expect_result(5, RESULT_INTEGER);
    fixture_expect(&f, "p", "k", "123456");
    fixture_recount(&f);
}

TEST_WITH(every_entry_kind_moves_the_index, setup, teardown) {
    struct buffer batch = {0};
    batch_begin(&batch, 77, FIXTURE_QUOTA);
    batch_set(&batch, "p", slice_of("k"), slice_of("v"), 0, 0, 0);
    batch_plain(&batch, COMMAND_FENCE, "");
    struct machine_entry entries[] = {
        entry_of(1, MACHINE_CONFIG, slice_of("one")),
        entry_of(2, MACHINE_COMMANDS, buffer_slice(&batch)),
        entry_of(3, MACHINE_CONFIG, slice_of("three")),
        entry_of(4, MACHINE_BARRIER, (struct slice){0}),
    };
    assert_int_equal(machine_apply(f.machine, entries, 4, fixture_collect, &f, &f.error),
                     ERROR_NONE);
    assert_int_equal(f.n_results, 2);
    expect_result(1, RESULT_OK);
    for (int round = 0; round < 2; round++) {
        struct machine_state now = machine_state(f.machine);
        assert_true(now.applied_index == 4 && now.applied_term == 3 && now.config_index == 3);
        assert_int_equal(now.clock_ms, 77);
        assert_true(slice_equal(machine_config(f.machine), slice_of("three")));
        fixture_reopen(&f);
    }
    buffer_free(&batch);
}

/* Those before it in the same call are gone as well: the log has them. */
TEST_WITH(a_damaged_entry_leaves_the_last_flush, setup, teardown) {
    at(1);
    set("p", "k", "v");
    fixture_apply(&f);
    struct machine_state before = machine_state(f.machine);
    struct buffer good = {0};
    batch_begin(&good, 5, 0);
    batch_set(&good, "p", slice_of("k"), slice_of("changed"), 0, 0, 0);
    batch_set(&good, "new", slice_of("k"), slice_of("v"), 0, COMMAND_EXPIRY_AT, 100);
    struct buffer reads = {0};
    batch_begin(&reads, 5, 0);
    batch_plain(&reads, COMMAND_DBSIZE, "p");
    const struct slice damaged[] = {
        {0}, slice_make(good.data, good.size - 1), buffer_slice(&reads)};
    for (size_t i = 0; i < sizeof(damaged) / sizeof(damaged[0]); i++) {
        struct machine_entry entries[] = {
            entry_of(2, MACHINE_CONFIG, slice_of("config")),
            entry_of(3, MACHINE_COMMANDS, buffer_slice(&good)),
            entry_of(4, MACHINE_COMMANDS, damaged[i]),
        };
        assert_int_equal(machine_apply(f.machine, entries, 3, NULL, NULL, &f.error), ERROR_CORRUPT);
        assert_non_null(strstr(f.error.message, "entry 4: "));
        fixture_crash(&f);
        assert_same_state(before, machine_state(f.machine));
        assert_int_equal(machine_config(f.machine).size, 0);
        fixture_expect(&f, "p", "k", "v");
        fixture_recount(&f);
    }
    struct machine_entry retry = entry_of(2, MACHINE_COMMANDS, buffer_slice(&good));
    assert_int_equal(machine_apply(f.machine, &retry, 1, NULL, NULL, &f.error), ERROR_NONE);
    fixture_recount(&f);
    buffer_free(&good);
    buffer_free(&reads);
}

/* What is applied is seen at once, and gone with the process unless it is flushed. */
TEST_WITH(unflushed_entries_can_be_read, setup, teardown) {
    at(1);
    set("p", "k", "committed");
    fixture_apply(&f);
    struct machine_state before = machine_state(f.machine);
    struct buffer batch = {0};
    batch_begin(&batch, 5, FIXTURE_QUOTA);
    batch_set(&batch, "p", slice_of("k"), slice_of("applied"), 0, 0, 0);
    batch_set(&batch, "new", slice_of("k"), slice_of("applied"), 0, 0, 0);
    struct machine_entry entry = entry_of(2, MACHINE_COMMANDS, buffer_slice(&batch));
    for (int round = 0; round < 2; round++) {
        assert_int_equal(machine_apply(f.machine, &entry, 1, NULL, NULL, &f.error), ERROR_NONE);
        fixture_expect(&f, "p", "k", "applied");
        fixture_expect(&f, "new", "k", "applied");
        if (round == 0) {
            fixture_crash(&f);
            assert_same_state(before, machine_state(f.machine));
            fixture_expect(&f, "p", "k", "committed");
            fixture_expect(&f, "new", "k", NULL);
            fixture_recount(&f);
        }
    }
    fixture_reopen(&f); /* closing flushes */
    assert_int_equal(machine_state(f.machine).applied_index, 2);
    fixture_expect(&f, "new", "k", "applied");
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE); /* nothing to do */
    fixture_recount(&f);
    buffer_free(&batch);
}

static void raise_level(uint64_t level) {
    struct buffer number = {0};
    buffer_put_u64(&number, level);
    struct slice arg = buffer_slice(&number);
    at(1);
    batch_add(&f.batch, &(struct command){.kind = COMMAND_RAISE_LEVEL}, &arg, 1);
    buffer_free(&number);
}

TEST_WITH(the_feature_level_is_part_of_the_state, setup, teardown) {
    assert_int_equal(machine_state(f.machine).level, 1);
    raise_level(3);
    fixture_apply(&f); /* skips one: without effect */
    assert_int_equal(machine_state(f.machine).level, 1);
    raise_level(2);
    fixture_apply(&f);
    fixture_apply(&f); /* was proposed twice */
    assert_int_equal(machine_state(f.machine).level, 2);
    fixture_reopen(&f);
    assert_int_equal(machine_state(f.machine).level, 2);
}

TEST_WITH(an_unknown_feature_level_is_not_applied, setup, teardown) {
    for (unsigned level = 2; level <= MACHINE_LEVEL_MAX; level++) {
        raise_level(level);
        fixture_apply(&f);
    }
    raise_level(MACHINE_LEVEL_MAX + 1);
    struct machine_state before = machine_state(f.machine);
    assert_int_equal(fixture_try_apply(&f), ERROR_VERSION);
    assert_non_null(strstr(f.error.message, "start the newer release"));
    fixture_crash(&f);
    assert_same_state(before, machine_state(f.machine));
    assert_int_equal(machine_state(f.machine).level, MACHINE_LEVEL_MAX);
    machine_close(f.machine);
    f.options.level_max = MACHINE_LEVEL_MAX - 1; /* an older release */
    expect_open_error(ERROR_VERSION);
    f.options.level_max = MACHINE_LEVEL_MAX + 1;
    fixture_open(&f);
    fixture_apply(&f);
    assert_int_equal(machine_state(f.machine).level, MACHINE_LEVEL_MAX + 1);
}

/* What was not flushed has to be raised again. */
TEST_WITH(a_crash_takes_the_feature_level_back, setup, teardown) {
    raise_level(2);
    apply_only();
    assert_int_equal(machine_state(f.machine).level, 2);
    fixture_crash(&f);
    assert_int_equal(machine_state(f.machine).level, 1);
    fixture_apply(&f);
    fixture_crash(&f);
    assert_int_equal(machine_state(f.machine).level, 2);
}

TEST_WITH(digest_follows_the_published_hash, setup, teardown) {
    /* Values of the reference implementation; the last one crosses every branch. */
    assert_true(digest_bytes(0, slice_of("")) == UINT64_C(0xEF46DB3751D8E999));
    assert_true(digest_bytes(0, slice_of("a")) == UINT64_C(0xD24EC4F1A98C6E5B));
    assert_true(digest_bytes(0, slice_of("abc")) == UINT64_C(0x44BC2CF5AD770999));
    assert_true(digest_bytes(0, slice_of("Nobody inspects the spammish repetition")) ==
                UINT64_C(0xFBCEA83C8A378BF1));
}

TEST_WITH(the_digest_tells_states_apart, setup, teardown) {
    /* Key, value, expiry, project and quota each count, and nothing else does. */
    static const struct {
        const char *project, *key, *value;
        uint64_t expiry_ms, quota;
    } states[] = {{"p", "k", "v", 0, 100},  {"q", "k", "v", 0, 100}, {"p", "kv", "", 0, 100},
                  {"p", "l", "v", 0, 100},  {"p", "k", "w", 0, 100}, {"p", "k", "v", 9, 100},
                  {"p", "k", "v", 10, 100}, {"p", "k", "v", 0, 101}, {"p", "k", "v", 0, 100}};
    enum { STATES = sizeof(states) / sizeof(states[0]) };
    uint64_t digests[STATES];
    for (size_t i = 0; i < STATES; i++) {
        teardown(NULL);
        setup(NULL);
        batch_begin(&f.batch, 1, states[i].quota);
        batch_set(&f.batch, states[i].project, slice_of(states[i].key), slice_of(states[i].value),
                  0, states[i].expiry_ms != 0 ? COMMAND_EXPIRY_AT : COMMAND_EXPIRY_NONE,
                  states[i].expiry_ms);
        fixture_apply(&f);
        digests[i] = machine_state(f.machine).digest;
    }
    for (size_t i = 0; i < STATES; i++) {
        for (size_t k = i + 1; k < STATES; k++) {
            bool same = i == 0 && k == STATES - 1;
            assert_int_equal(digests[i] == digests[k], same);
        }
    }
}

/* ---- transactions ---- */

/* Adds to the batch a transaction of one SET, under this version of its key. */
static void put_transaction(uint64_t token, const char *key, uint64_t version) {
    struct transaction_builder builder = {0};
    struct command command = {.kind = COMMAND_SET, .token = token, .project = slice_of("p")};
    struct slice args[] = {slice_of(key), slice_of("new")};
    builder_watch(&builder, args[0], version);
    builder_add(&builder, &command, args, 2);
    command.kind = COMMAND_TRANSACTION;
    struct buffer bytes = builder_encode(&builder, &command);
    command_batch_add(&f.batch, (struct gateway_request_id){1, 2, 3}, buffer_slice(&bytes));
    buffer_free(&bytes);
}

/* What stands before it in the same entry was not seen by the client that watched. */
TEST_WITH(a_write_of_the_same_entry_prevents_it, setup, teardown) {
    at(1);
    set("p", "a", "1");
    fixture_apply(&f);
    at(2);
    set("p", "a", "2");
    put_transaction(COMMAND_TOKEN_OPEN, "a", 1);
    set("p", "z", "1");
    fixture_apply(&f);
    expect_result(1, RESULT_NIL);
    fixture_expect(&f, "p", "a", "2");
    fixture_expect(&f, "p", "z", "1");
}

/* As any write: by its token, for a project that exists. */
TEST_WITH(access_is_that_of_the_token, setup, teardown) {
    at(1);
    put_transaction(77, "k", 0);
    put_transaction(COMMAND_TOKEN_SERVICE, "k", 0);
    fixture_apply(&f);
    assert_int_equal(f.results[0].code, ERROR_NOAUTH);
    assert_int_equal(f.results[1].code, ERROR_NOPROJECT);
    assert_true(machine_state(f.machine).digest == 0);
}

/* Leaders propose writes only: a read by itself in an entry is damage. */
TEST_WITH(a_read_is_no_entry, setup, teardown) {
    at(1);
    batch_plain(&f.batch, COMMAND_DBSIZE, "p");
    assert_int_equal(fixture_try_apply(&f), ERROR_CORRUPT);
}
