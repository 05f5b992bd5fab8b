/* How a shard stores usage: duplicates, idle days, deleted projects and retention. */
#include "node/machine/codec/usage.h"
#include "tests/unit/node/machine/one_machine.h"

static uint64_t today;

static void begin(void) {
    at(today * USAGE_DAY_MS);
}

static int setup_project(void **state) {
    setup(state);
    today = 20000;
    begin();
    fixture_add_levels(&f.batch);
    set("p", "k", "v");
    apply_only();
    return 0;
}

/* Reports one read. */
static void report(const char *project, uint64_t sender, uint64_t sequence, uint64_t index) {
    const struct command command = {.kind = COMMAND_USAGE_ADD, .project = slice_of(project)};
    const struct slice zero = SLICE_U64(0);
    const struct slice args[] = {SLICE_U64(today),
                                 SLICE_U64(sender),
                                 SLICE_U64(sequence),
                                 SLICE_U64(index),
                                 SLICE_U64(1),
                                 zero,
                                 zero,
                                 zero,
                                 zero,
                                 zero};
    begin();
    batch_add(&f.batch, &command, args, 10);
    apply_only();
    expect_result(0, RESULT_OK);
}

static uint64_t figure(unsigned age, enum usage_metric which, uint64_t is_tenant) {
    const struct slice args[] = {SLICE_U64(today), SLICE_U64(is_tenant)};
    struct result result = fixture_read(&f, COMMAND_USAGE_DAYS, 0, "p", args, 2);
    assert_int_equal(result.kind, RESULT_INTEGERS);
    uint64_t number =
        bytes_get_u64(result.data.data + sizeof number * (age * USAGE_METRIC_COUNT + which));
    result_free(&result);
    return number;
}

static void delete_project(void) {
    begin();
    batch_plain(&f.batch, COMMAND_PROJECT_DELETE, "p");
    apply_only();
}

static void pass_days(unsigned days) {
    today += days;
    f.batch.size = 0;
    assert_int_equal(machine_plan_purge(f.machine, today * USAGE_DAY_MS, true, &f.batch, &f.error),
                     ERROR_NONE);
    if (f.batch.size > 0) {
        apply_only();
    }
}

TEST_WITH(duplicates_and_unknown_projects_change_nothing, setup_project, teardown) {
    report("p", 7, 1, 1);
    report("p", 8, 1, 1);
    report("p", 7, 5, 1);
    fixture_reopen(&f);
    uint64_t digest = machine_state(f.machine).digest;
    report("p", 7, 1, 1);
    report("p", 7, 5, 1);
    report("p", 8, 1, 1);
    report("invented", 7, 6, 1);
    assert_int_equal(machine_state(f.machine).digest, digest);
    assert_int_equal(figure(0, USAGE_READS, 0), 3);
    assert_int_equal(machine_state(f.machine).keys, 1);
    assert_int_equal(machine_state(f.machine).projects, 1);
}

TEST_WITH(the_size_of_idle_days_outlasts_the_retention, setup_project, teardown) {
    report("p", 7, 1, 1);
    pass_days(100);
    begin();
    set("p", "k", "larger");
    apply_only();
    report("p", 7, 2, 1);
    assert_int_equal(figure(USAGE_DAYS - 1, USAGE_STORED_BYTES, 0), 2);
    assert_int_equal(figure(0, USAGE_STORED_BYTES, 0), 7);
}

TEST_WITH(a_deleted_project_is_readable_until_its_rows_expire, setup_project, teardown) {
    delete_project();
    report("p", 7, 1, 1);
    pass_days(USAGE_DAYS - 1);
    assert_int_equal(figure(USAGE_DAYS - 1, USAGE_READS, 0), 1);
    assert_int_equal(figure(USAGE_DAYS - 1, USAGE_STORED_BYTES, 0), 2);
    assert_int_equal(figure(USAGE_DAYS - 2, USAGE_STORED_BYTES, 0), 0);
    pass_days(3);
    assert_int_equal(machine_state(f.machine).page_bytes, 0);
}

TEST_WITH(a_new_project_does_not_see_late_reports_of_the_old_one, setup_project, teardown) {
    report("p", 7, 1, 1);
    pass_days(2);
    delete_project();
    begin();
    set("p", "k", "new");
    apply_only();
    report("p", 7, 2, 1);
    report("p", 8, 1, 0);
    report("p", 7, 3, machine_state(f.machine).applied_index);
    assert_int_equal(figure(0, USAGE_READS, 0), 3);
    assert_int_equal(figure(0, USAGE_READS, 1), 1);
    assert_int_equal(figure(1, USAGE_STORED_BYTES, 0), 2);
    assert_int_equal(figure(1, USAGE_STORED_BYTES, 1), 0);
    assert_int_equal(figure(2, USAGE_READS, 1), 0);
}
