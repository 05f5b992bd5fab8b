/* How replacements interact with the purge, and with other writes in the same log entry. */
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/transaction_builder.h"

#define OPERATION(name, ...)                                                                       \
    (&(struct command){.kind = COMMAND_##name, .project = slice_of("p"), __VA_ARGS__})
#define STAGE_ARGS(variant) (const struct slice[]){SLICE_U64(7), SLICE_U64(variant)}, 2

/* Stages "k", and a key that expires at 2000. The batch stays open. */
static int setup_stage(void **state) {
    struct transaction_builder builder = {0};
    setup(state);
    at(1000);
    fixture_add_levels(&f.batch);
    set("p", "k", "old");
    fixture_apply(&f);
    builder_add(&builder, OPERATION(STAGE, .flags = 0), STAGE_ARGS(STAGE_BEGIN));
    builder_add(&builder, OPERATION(STAGE, .flags = 0), STAGE_ARGS(STAGE_USE));
    builder_add(&builder, OPERATION(SET, .expiry_mode = COMMAND_EXPIRY_AT, .expiry_ms = 2000),
                (const struct slice[]){slice_of("brief"), slice_of("v")}, 2);
    for (int i = 0; i < 2; i++) {
        builder_add(&builder, OPERATION(APPEND, .flags = 0),
                    (const struct slice[]){slice_of("k"), slice_of("ab"), SLICE_U64(100)}, 3);
    }
    struct buffer transaction = builder_encode(&builder, OPERATION(TRANSACTION, .flags = 0));
    at(1000);
    command_batch_add(&f.batch, (struct gateway_request_id){0}, buffer_slice(&transaction));
    buffer_free(&transaction);
    return 0;
}

static void commit(void) {
    batch_add(&f.batch, OPERATION(STAGE_COMMIT, .flags = 0), STAGE_ARGS(0));
    apply_only();
}

static struct buffer plan_purge(uint64_t now_ms) {
    struct buffer batch = {0};
    at(now_ms);
    apply_only();
    assert_int_equal(machine_plan_purge(f.machine, now_ms, true, &batch, &f.error), ERROR_NONE);
    return batch;
}

static void apply_purge_batch(struct buffer batch) {
    buffer_free(&f.batch);
    f.batch = batch;
    fixture_apply(&f);
    fixture_recount(&f);
}

TEST_WITH(a_commit_can_share_an_entry_with_the_staged_writes, setup_stage, teardown) {
    commit();
    fixture_recount(&f);
    fixture_reopen(&f);
    fixture_merge_all(&f);
    fixture_expect(&f, "p", "k", "abab");
}

TEST_WITH(a_purge_follows_rows_that_were_committed_meanwhile, setup_stage, teardown) {
    apply_only();
    struct buffer purge = plan_purge(3000);
    at(3000);
    commit();
    assert_int_equal(machine_state(f.machine).keys, 2);
    apply_purge_batch(purge);
    assert_int_equal(machine_state(f.machine).keys, 1);
}

TEST_WITH(the_purge_frees_an_abandoned_replacement, setup_stage, teardown) {
    apply_only();
    assert_true(machine_state(f.machine).page_bytes > 0);
    apply_purge_batch(plan_purge(1000000));
    assert_int_equal(machine_state(f.machine).page_bytes, 0);
    fixture_expect(&f, "p", "k", "old");
}
