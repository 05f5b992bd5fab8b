/* A long transaction gives up its value slot while others wait, but does not keep reloading. */
#include <malloc.h>

#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/transaction_builder.h"

/* The work meter counts LOAD_US for loading the value, and the same for counting its bits. */
enum { VALUE_BYTES = 1 << 20, LOAD_US = VALUE_BYTES / 256, COMMANDS = 100 };

static struct slot {
    bool is_awaited;
    unsigned n_turns;
    uint64_t taken_us;
    uint64_t longest_turn_us;
} slot;

static void acquire_slot(struct machine_work *work) {
    work->has_value_slot = true;
    slot.n_turns++;
    slot.taken_us = work->meter.total_us;
}

static void return_slot(struct machine_work *work) {
    uint64_t turn_us = work->meter.total_us - slot.taken_us;
    slot.longest_turn_us = turn_us > slot.longest_turn_us ? turn_us : slot.longest_turn_us;
    work->has_value_slot = false;
}

static bool is_slot_awaited(const struct machine_work *work) {
    (void)work;
    return slot.is_awaited;
}

static int setup_value(void **state) {
    static uint8_t value[VALUE_BYTES];
    memset(value, 0xff, sizeof value);
    setup(state);
    at(1);
    fixture_add_levels(&f.batch);
    batch_set(&f.batch, "p", slice_of("a"), slice_make(value, sizeof value), 0, COMMAND_EXPIRY_NONE,
              0);
    apply_only();
    fixture_reopen(&f);
    return 0;
}

#define TURN_TEST(name) TEST_WITH(name, setup_value, teardown)

/* Counts the bits in the bytes up to `last_byte`, `times` times. */
static void queue_counts(struct transaction_builder *builder, uint64_t last_byte, unsigned times) {
    uint8_t first[sizeof last_byte] = {0}, last[sizeof last_byte];
    bytes_put_u64(last, last_byte);
    const struct slice args[] = {slice_of("a"), slice_make(first, sizeof first),
                                 slice_make(last, sizeof last)};
    for (unsigned i = 0; i < times; i++) {
        builder_add(builder, &(struct command){.kind = COMMAND_BITCOUNT, .project = slice_of("p")},
                    args, 3);
    }
}

static const struct machine_work with_slot = {.acquire_value_slot = acquire_slot,
                                              .return_value_slot = return_slot,
                                              .is_value_slot_awaited = is_slot_awaited,
                                              .unreserved_bytes = VALUE_BYTES / 2};

static struct result read_with_slot(const struct command *command, bool is_awaited,
                                    uint64_t *total_us) {
    struct machine_work work = with_slot;
    struct result result;
    unsigned n_done;
    slot = (struct slot){.is_awaited = is_awaited};
    machine_count_work(f.machine, &work);
    assert_int_equal(machine_read(f.machine, command, 1, &result, &n_done, NULL), ERROR_NONE);
    machine_count_work(f.machine, NULL);
    assert_int_equal(result.kind, RESULT_RESULTS);
    assert_false(work.has_value_slot);
    *total_us = work.meter.total_us;
    mem_free(work.extra);
    return result;
}

/* Runs the transaction alone and then beside a waiting shard, whose turns remain in `slot`. */
static void expect_short_turns(struct transaction_builder *builder) {
    struct buffer encoded = builder_encode(
        builder, &(struct command){.kind = COMMAND_READ_TRANSACTION, .project = slice_of("p")});
    const struct command command = command_view(buffer_slice(&encoded));
    uint64_t alone_us, contended_us;
    struct result alone = read_with_slot(&command, false, &alone_us);
    assert_int_equal(slot.n_turns, 1);
    struct result contended = read_with_slot(&command, true, &contended_us);
    assert_true(slice_equal(buffer_slice(&alone.data), buffer_slice(&contended.data)));
    assert_in_range(slot.longest_turn_us, LOAD_US, 6 * LOAD_US);
    assert_in_range(contended_us, 1, alone_us * 3 / 2);
    result_free(&alone);
    result_free(&contended);
    buffer_free(&encoded);
}

TURN_TEST(costly_commands_take_turns) {
    struct transaction_builder builder = {0};
    queue_counts(&builder, VALUE_BYTES, COMMANDS);
    expect_short_turns(&builder);
    assert_true(slot.n_turns >= COMMANDS / 5);
}

TURN_TEST(cheap_commands_share_one_copy) {
    struct transaction_builder builder = {0};
    queue_counts(&builder, 0, 10 * COMMANDS);
    expect_short_turns(&builder);
    assert_int_equal(slot.n_turns, 1);
}

TURN_TEST(a_turn_ends_within_a_long_command_on_other_keys) {
    struct transaction_builder builder = {0};
    fill("p", 10 * LOAD_US, slice_of("v"), 1, 0);
    fixture_reopen(&f);
    queue_counts(&builder, 0, 1);
    builder_add(&builder, &(struct command){.kind = COMMAND_KEYS, .project = slice_of("p")},
                (struct slice[]){slice_of("*none")}, 1);
    queue_counts(&builder, 0, 1);
    expect_short_turns(&builder);
    assert_int_equal(slot.n_turns, 2);
}

/* For one number of earlier commands, the turn becomes due while SETBIT is reading the copy. */
TURN_TEST(a_command_keeps_the_copy_that_it_uses) {
    (void)mallopt(M_PERTURB, 0x55); /* The allocator overwrites freed memory. */
    for (unsigned n_counts = 0; n_counts < 8; n_counts++) {
        struct transaction_builder builder = {0};
        uint8_t offset[8], zero[8] = {0}, max_value[8];
        bytes_put_u64(offset, n_counts);
        bytes_put_u64(max_value, VALUE_BYTES);
        queue_counts(&builder, VALUE_BYTES, n_counts);
        builder_add(&builder, &(struct command){.kind = COMMAND_SETBIT, .project = slice_of("p")},
                    (struct slice[]){slice_of("a"), slice_make(offset, 8), slice_make(zero, 8),
                                     slice_make(max_value, 8)},
                    4);
        struct buffer encoded = builder_encode(
            &builder, &(struct command){.kind = COMMAND_TRANSACTION, .project = slice_of("p")});
        at(1);
        command_batch_add(&f.batch, (struct gateway_request_id){0}, buffer_slice(&encoded));
        buffer_free(&encoded);
        struct machine_work work = with_slot;
        slot = (struct slot){.is_awaited = true};
        machine_count_work(f.machine, &work);
        apply_only();
        machine_count_work(f.machine, NULL);
        mem_free(work.extra);
        assert_true(slot.n_turns > 0);

        const struct slice key = slice_of("a");
        struct result value = fixture_read(&f, COMMAND_GET, 0, "p", &key, 1);
        assert_int_equal(value.data.size, VALUE_BYTES);
        assert_int_equal(value.data.data[0], 0xff >> (n_counts + 1));
        assert_int_equal(value.data.data[VALUE_BYTES / 2], 0xff);
        result_free(&value);
        fixture_reopen(&f);
    }
}
