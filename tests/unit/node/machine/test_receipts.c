/* How a shard stores the receipts of blocking pops, and returns their elements. */
#include "node/machine/codec/receipt.h"
#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/one_machine.h"

enum { DAY_MS = 24 * 3600 * 1000 };

static uint8_t zeros[LIMIT_VALUE_SIZE_MAX];
static const char *database;
static uint64_t now_ms;
static uint8_t process;

#define Q slice_of("q")
#define RUN(name, flags, ...)                                                                      \
    run((struct command){COMMAND_##name, flags, .n_args = 0}, (struct slice[]){__VA_ARGS__},       \
        sizeof((struct slice[]){__VA_ARGS__}) / sizeof(struct slice))
#define RECEIPT_TEST(name) TEST_WITH(name, setup_levels, verify_and_teardown)

static const struct result *run(struct command command, const struct slice *args, uint32_t n_args) {
    command.project = slice_of(database);
    batch_begin(&f.batch, now_ms, GIB);
    command_batch_set_budget(f.batch.data, 256 * MIB);
    batch_add(&f.batch, &(struct command){.kind = COMMAND_GRANT_CREDIT, .project = slice_of("p")},
              (struct slice[]){SLICE_U64(1)}, 1);
    batch_add(&f.batch, &command, args, n_args);
    apply_only();
    return &f.results[1];
}

static void add_level(unsigned level) {
    batch_add(&f.batch, &(struct command){.kind = COMMAND_RAISE_LEVEL},
              (struct slice[]){SLICE_U64(level)}, 1);
}

static void raise_to_level_7(void) {
    at(now_ms);
    add_level(MACHINE_LEVEL_7);
    apply_only();
}

static int setup_level_6(void **state) {
    setup(state);
    database = "p";
    process = 1;
    at(now_ms = 1000);
    for (unsigned level = MACHINE_LEVEL_2; level <= MACHINE_LEVEL_6; level++) {
        add_level(level);
    }
    apply_only();
    return 0;
}

static int setup_levels(void **state) {
    setup_level_6(state);
    raise_to_level_7();
    return 0;
}

static int verify_and_teardown(void **state) {
    fixture_recount(&f);
    return teardown(state);
}

static struct slice id_of(uint8_t number) {
    static uint8_t id[RECEIPT_ID_SIZE];
    id[0] = process;
    id[sizeof(uint64_t)] = number;
    return slice_make(id, sizeof id);
}

static const struct result *pop(uint8_t id, uint64_t attempt, uint64_t count) {
    return RUN(LMPOP_WITH_RECEIPT, 0, id_of(id), SLICE_U64(attempt), SLICE_U64(count), Q);
}

static void settle(uint8_t id, uint64_t attempt, enum delivery delivery) {
    const struct result *result =
        RUN(SETTLE_RECEIPTS, 0, id_of(id), SLICE_U64(attempt), SLICE_U64(delivery));
    assert_int_equal(result->kind, RESULT_OK);
}

static void push_three(void) {
    RUN(LPUSH, PUSH_LAST, Q, slice_of("a"), slice_of("b"), slice_of("c"));
}

static int64_t length(void) {
    return fixture_number(&f, COMMAND_LLEN, 0, database, "q");
}

static void purge_after(uint64_t ms) {
    for (now_ms += ms;; now_ms++) {
        f.batch.size = 0;
        assert_int_equal(machine_plan_purge(f.machine, now_ms, false, &f.batch, NULL), ERROR_NONE);
        if (f.batch.size == 0) {
            return;
        }
        apply_only();
    }
}

static void expect_no_receipts(void) {
    assert_int_equal(machine_state(f.machine).page_bytes, 0);
}

RECEIPT_TEST(only_the_latest_attempt_returns_and_only_once) {
    push_three();
    pop(1, 1, 1);
    pop(1, 2, 1);
    fixture_reopen(&f);
    for (unsigned i = 0; i < 2; i++) {
        settle(1, 2, DELIVERY_FAILED);
        assert_int_equal(length(), 2);
    }
    assert_int_equal(machine_state(f.machine).returned_elements, 1);
    pop(2, 1, 1);
    settle(2, 2, DELIVERY_FAILED);
    assert_int_equal(length(), 1);
    expect_no_receipts();
}

RECEIPT_TEST(by_default_an_element_that_may_have_arrived_never_returns) {
    push_three();
    for (uint8_t id = 1; id <= 3; id++) {
        pop(id, 1, 1);
    }
    settle(1, 1, DELIVERY_CONFIRMED);
    settle(2, 1, DELIVERY_UNKNOWN);
    purge_after(DAY_MS - 1);
    assert_true(machine_state(f.machine).page_bytes > 0);
    purge_after(1);
    assert_int_equal(length(), 0);
    expect_no_receipts();
}

RECEIPT_TEST(expiry_spares_a_receipt_that_was_replaced_after_it_was_listed) {
    struct buffer purge = {0};
    push_three();
    pop(1, 1, 1);
    now_ms += DAY_MS;
    assert_int_equal(machine_plan_purge(f.machine, now_ms, false, &purge, NULL), ERROR_NONE);
    assert_true(purge.size > 0);
    pop(1, 2, 1);
    buffer_assign(&f.batch, buffer_slice(&purge));
    apply_only();
    settle(1, 2, DELIVERY_FAILED);
    assert_int_equal(length(), 2);
    buffer_free(&purge);
}

RECEIPT_TEST(a_pop_that_arrives_after_its_cancellation_takes_nothing) {
    push_three();
    settle(1, 1, DELIVERY_CANCELED);
    settle(1, 1, DELIVERY_CANCELED);
    assert_int_equal(pop(1, 1, 1)->integer, REFUSAL_POP_CANCELED);
    purge_after(DAY_MS);
    assert_int_equal(length(), 3);
    expect_no_receipts();
}

RECEIPT_TEST(an_emptied_key_gets_its_expiry_time_back) {
    push_three();
    run((struct command){COMMAND_EXPIRE, .expiry_mode = COMMAND_EXPIRY_AFTER, .expiry_ms = 500},
        (struct slice[]){Q}, 1);
    pop(1, 1, 3);
    now_ms += 100;
    settle(1, 1, DELIVERY_FAILED);
    assert_int_equal(pttl("q"), 400);
    pop(2, 1, 1);
    pop(3, 1, 2);
    now_ms += 400;
    settle(2, 1, DELIVERY_FAILED);
    assert_int_equal(pttl("q"), -2);
    push_three();
    settle(3, 1, DELIVERY_FAILED);
    assert_int_equal(pttl("q"), -1);
    assert_int_equal(length(), 5);
}

RECEIPT_TEST(a_key_of_another_type_is_left_alone) {
    push_three();
    pop(1, 1, 3);
    RUN(SET, 0, Q, slice_of("text"));
    assert_int_equal(pop(2, 1, 1)->code, ERROR_WRONGTYPE);
    settle(1, 1, DELIVERY_FAILED);
    fixture_expect(&f, "p", "q", "text");
    expect_no_receipts();
}

RECEIPT_TEST(clearing_or_deleting_the_project_removes_receipts) {
    const enum command_kind kinds[] = {COMMAND_CLEAR, COMMAND_CLEAR_ALL, COMMAND_PROJECT_DELETE};
    for (unsigned i = 0; i < 3; i++) {
        database = "\4\3p";
        push_three();
        pop(1, 1, 100);
        database = i == 0 ? database : "p";
        run((struct command){.kind = kinds[i]}, NULL, 0);
        /* A deletion leaves a few bytes in the usage records. */
        assert_true(machine_state(f.machine).page_bytes < RECEIPT_ROW_HEAD);
        database = "\4\3p";
        push_three();
        settle(1, 1, DELIVERY_FAILED);
        assert_int_equal(length(), 3);
    }
}

static void return_in_steps(enum command_kind kind, uint8_t flags, int64_t count) {
    const struct command take = {.kind = kind, .flags = flags};
    const struct slice args[] = {id_of(1), SLICE_U64(1), SLICE_U64(INT32_MAX), Q};
    struct buffer first = {0};
    buffer_assign(&first, buffer_slice(&run(take, args, 4)->data));
    fixture_reopen(&f);
    settle(1, 1, DELIVERY_FAILED);
    assert_in_range(machine_state(f.machine).returned_elements, 1, count - 1);
    fixture_recount(&f);
    purge_after(1);
    assert_int_equal(machine_state(f.machine).returned_elements, count);
    assert_true(slice_equal(buffer_slice(&run(take, args, 4)->data), buffer_slice(&first)));
    settle(1, 1, DELIVERY_CONFIRMED);
    purge_after(1);
    expect_no_receipts();
    buffer_free(&first);
}

RECEIPT_TEST(many_elements_return_in_steps_and_in_order) {
    enum { N = 50000 };
    static uint64_t numbers[N];
    static struct slice args[1 + N];
    args[0] = Q;
    for (unsigned i = 0; i < N; i++) {
        numbers[i] = i;
        args[1 + i] = slice_make(&numbers[i], sizeof numbers[i]);
    }
    for (unsigned i = 0; i < 2; i++) {
        run((struct command){.kind = COMMAND_LPUSH}, args, 1 + N);
        return_in_steps(COMMAND_LMPOP_WITH_RECEIPT, i == 0 ? 0 : POP_LAST, N);
    }
    run((struct command){.kind = COMMAND_ZADD}, args, 1 + N);
    return_in_steps(COMMAND_ZMPOP_WITH_RECEIPT, 0, N / 2);
}

RECEIPT_TEST(the_largest_element_fills_one_gateways_limit_and_returns_above_the_quota) {
    RUN(LPUSH, 0, Q, slice_make(zeros, sizeof zeros));
    push_three();
    RUN(PROJECT_SET_QUOTA, 0, SLICE_U64(1));
    assert_true(pop(1, 1, 1)->data.size > sizeof zeros);
    fixture_reopen(&f);
    assert_int_equal(pop(2, 1, 1)->integer, REFUSAL_RECEIPTS_FULL);
    process = 2;
    assert_int_equal(pop(2, 1, 1)->kind, RESULT_ARRAY);
    process = 1;
    settle(1, 1, DELIVERY_FAILED);
    assert_int_equal(length(), 3);
    assert_true(pop(2, 1, 1)->data.size > sizeof zeros);
    run((struct command){.kind = COMMAND_CLEAR}, NULL, 0);
}

static const struct result *move_job_after_quota_cut(void) {
    RUN(PROJECT_SET_QUOTA, 0, SLICE_U64(GIB));
    RUN(PROJECT_SET_QUOTA, 0, SLICE_U64(1));
    fixture_reopen(&f);
    return RUN(LMOVE, 0, Q, slice_of("active"));
}

RECEIPT_TEST(a_lowered_quota_keeps_the_reserve_only_from_level_8_on) {
    RUN(SET, 0, slice_of("k"), slice_make(zeros, MIB));
    push_three();
    assert_int_equal(move_job_after_quota_cut()->code, ERROR_QUOTA);
    at(now_ms);
    add_level(MACHINE_LEVEL_8);
    apply_only();
    assert_int_equal(move_job_after_quota_cut()->kind, RESULT_BULK);
}

/* Moves up to 24 jobs of almost 1 MiB into receipts, and returns their number. */
static unsigned fill_receipts(void) {
    RUN(SET, 0, slice_of("k"), Q);
    RUN(PROJECT_SET_QUOTA, 0, SLICE_U64(MIB));
    for (uint8_t n = 0; n < 24; n++) {
        database = n % 2 == 0 ? "p" : "\4\3p";
        process = n % 3;
        if (RUN(LPUSH, 0, Q, slice_make(zeros, MIB - KIB))->code == ERROR_QUOTA) {
            return n;
        }
        assert_int_equal(pop(n, 1, 1)->kind, RESULT_ARRAY);
    }
    return 24;
}

RECEIPT_TEST(all_databases_and_gateways_share_one_allowance) {
    assert_int_equal(fill_receipts(), 17);
    fixture_reopen(&f);
    database = "p";
    process = 0;
    assert_int_equal(RUN(SET, 0, Q, slice_make(zeros, MIB / 2))->code, ERROR_QUOTA);
    settle(0, 1, DELIVERY_FAILED);
    assert_int_equal(pop(0, 2, 1)->kind, RESULT_ARRAY);
    settle(0, 2, DELIVERY_CONFIRMED);
    assert_int_equal(RUN(SET, 0, Q, slice_make(zeros, MIB / 2))->kind, RESULT_OK);
}

TEST_WITH(receipts_of_level_6_stay_outside_the_allowance, setup_level_6, verify_and_teardown) {
    assert_int_equal(fill_receipts(), 24);
    raise_to_level_7();
    push_three();
    assert_int_equal(pop(23, 2, 1)->kind, RESULT_ARRAY);
    fixture_recount(&f);
    purge_after(DAY_MS);
    purge_after(1);
    expect_no_receipts();
}

RECEIPT_TEST(a_late_renewal_leaves_the_next_pop_alone) {
    push_three();
    pop(1, 1, 1);
    pop(1, 2, 1);
    settle(1, 1, DELIVERY_PENDING);
    assert_int_equal(length(), 1);
    settle(1, 2, DELIVERY_FAILED);
    assert_int_equal(length(), 2);
}

RECEIPT_TEST(verification_notices_each_missing_row) {
    const enum receipt_row rows[] = {RECEIPT_ROW_TOTAL, RECEIPT_ROW_HEAD, RECEIPT_ROW_PART,
                                     RECEIPT_ROW_DATABASE};
    for (unsigned i = 0; i < 4; i++) {
        RUN(LPUSH, 0, Q, slice_make(zeros, RECEIPT_PART_BYTES));
        pop(1, 1, 1);
        fixture_recount(&f);
        uint8_t bytes[RECEIPT_ROW_PART];
        struct project *pages = projects_find(&f.machine->catalog.projects, slice_of("p"))->pages;
        struct key key = {.name = receipt_row_key(rows[i], id_of(1), 0, bytes)};
        assert_int_equal(row_find_any(&f.machine->keyspace, pages, &key, NULL, NULL), ERROR_NONE);
        row_remove(&f.machine->keyspace, pages, &key, 0);
        push_three();
        assert_int_equal(machine_recount(f.machine, &f.error), ERROR_CORRUPT);
        assert_non_null(strstr(f.error.message, "receipts"));
        run((struct command){.kind = COMMAND_CLEAR}, NULL, 0);
    }
}
