/* Charges decide the results of logged entries, so those of a released feature level are fixed. */
#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/transaction_builder.h"

enum { BUDGET = 16 << 20, BITMAP = 512 << 10, BITMAPS = 34 };

static struct transaction_builder builder;

#define QUEUE(name, ...)                                                                           \
    builder_add(&builder, &(struct command){.kind = COMMAND_##name, .project = slice_of("p")},     \
                (struct slice[]){__VA_ARGS__},                                                     \
                sizeof((struct slice[]){__VA_ARGS__}) / sizeof(struct slice))

/* Applies the queued commands, and returns their work. */
static uint64_t exec(uint64_t budget_bytes) {
    struct buffer bytes = builder_encode(
        &builder, &(struct command){.kind = COMMAND_TRANSACTION, .project = slice_of("p")});
    at(1);
    command_batch_set_budget(f.batch.data, budget_bytes);
    command_batch_add(&f.batch, (struct gateway_request_id){0}, buffer_slice(&bytes));
    buffer_free(&bytes);
    apply_only();
    assert_false(budget_is_spent(&f.machine->keyspace.budget));
    return LIMIT_COMMAND_WORK - f.machine->keyspace.budget.total.work;
}

static void create_bitmaps(uint64_t level) {
    at(1);
    for (uint64_t next = 2; next <= level; next++) {
        batch_add(&f.batch, &(struct command){.kind = COMMAND_RAISE_LEVEL},
                  (struct slice[]){SLICE_U64(next)}, 1);
    }
    apply_only();
    for (uint64_t key = 0; key < BITMAPS; key++) {
        QUEUE(SETRANGE, SLICE_U64(key), SLICE_U64(BITMAP - 1), slice_of("x"), SLICE_U64(BITMAP));
    }
    (void)exec(0);
}

static uint64_t read_bitmaps_twice(uint64_t budget_bytes) {
    for (unsigned i = 0; i < 2 * BITMAPS; i++) {
        QUEUE(GETBIT, SLICE_U64(i % BITMAPS), SLICE_U64(0));
    }
    return exec(budget_bytes);
}

TEST_WITH(level_6_keeps_its_charges, setup, teardown) {
    create_bitmaps(MACHINE_LEVEL_6);
    assert_int_equal(read_bitmaps_twice(BUDGET), (2 * BITMAPS - 31) * (BITMAP / 32));
    QUEUE(SETBIT, SLICE_U64(0), SLICE_U64(0), SLICE_U64(1), SLICE_U64(BITMAP));
    QUEUE(BITPOS, SLICE_U64(0), SLICE_U64(1), SLICE_U64(0), SLICE_U64(BITMAP));
    assert_int_equal(exec(BUDGET), 3 * (BITMAP / 32));
    QUEUE(INCREMENT_FLOAT, slice_of("f"), slice_of("1e4931"), SLICE_U64(BITMAP));
    assert_int_equal(exec(BUDGET), 4932 / 32);
    QUEUE(PFADD, slice_of("h"), SLICE_U64(BITMAP), slice_of("a"));
    assert_int_equal(exec(BUDGET), 8 + 1024);
}

TEST_WITH(loaded_strings_use_half_of_the_memory_budget_whatever_is_cached, setup, teardown) {
    create_bitmaps(MACHINE_LEVEL_7);
    uint64_t work = read_bitmaps_twice(BUDGET);
    fixture_reopen(&f);
    assert_int_equal(read_bitmaps_twice(BUDGET), work);
    assert_in_range(f.machine->keyspace.budget.total.used_bytes, BUDGET / 2 - BITMAP, BUDGET / 2);
    assert_int_equal(read_bitmaps_twice(UINT64_C(4) * BUDGET) / (BITMAP / 128), BITMAPS);
}

static uint64_t combine_and_count(void) {
    QUEUE(BITOP, SLICE_U64(BITMAPS), SLICE_U64(BITMAP), SLICE_U64(0), SLICE_U64(1));
    QUEUE(BITCOUNT, SLICE_U64(BITMAPS), SLICE_U64(0), SLICE_U64(BITMAP));
    return exec(BUDGET) / (BITMAP / 128);
}

TEST_WITH(level_7_keeps_its_charges_for_bitmaps, setup, teardown) {
    create_bitmaps(MACHINE_LEVEL_7);
    assert_int_equal(combine_and_count(), 3 * 4 + 4);
}

TEST_WITH(level_8_charges_less_for_reading_bitmaps, setup, teardown) {
    create_bitmaps(MACHINE_LEVEL_8);
    assert_int_equal(combine_and_count(), 3 + 4);
}
