/* How a shard stores project settings, before and after their migration. */
#include "node/machine/codec/limits.h"
#include "tests/unit/node/machine/one_machine.h"

static void apply(enum command_kind kind, const char *project, const struct slice *args,
                  unsigned n) {
    at(1000);
    batch_add(&f.batch, &(struct command){.kind = kind, .project = slice_of(project)}, args, n);
    apply_only();
}

static void apply_number(enum command_kind kind, const char *project, uint64_t number) {
    const struct slice arg = SLICE_U64(number);
    apply(kind, project, &arg, 1);
}

static int setup_level_5(void **state) {
    setup(state);
    for (unsigned level = MACHINE_LEVEL_2; level <= MACHINE_LEVEL_5; level++) {
        apply_number(COMMAND_RAISE_LEVEL, "", level);
    }
    const struct slice limits[] = {SLICE_U64(LIMITS_VALUE_MAX), SLICE_U64(0),
                                   SLICE_U64(PROJECT_READ_ONLY)};
    apply_number(COMMAND_SET_NOTIFICATIONS, "p", 5);
    apply(COMMAND_PROJECT_SET_LIMITS, "p", limits, LIMITS_COUNT);
    return 0;
}

static void expect_settings(struct fixture *fixture, uint64_t n_projects) {
    static const int64_t expected[] = {5, LIMITS_VALUE_MAX, 0, PROJECT_READ_ONLY};
    for (unsigned round = 0; round < 2; round++) {
        struct result result = fixture_read(fixture, COMMAND_SETTINGS, 0, "p", NULL, 0);
        for (unsigned id = 0; id <= PROJECT_SETTING_STATE; id++) {
            assert_int_equal(setting_get(&project_settings[id], buffer_slice(&result.data), 0),
                             expected[id]);
        }
        result_free(&result);
        assert_int_equal(machine_state(fixture->machine).projects, n_projects);
        fixture_recount(fixture);
        fixture_reopen(fixture);
    }
}

TEST_WITH(the_migration_removes_holders_and_a_deletion_removes_the_row, setup_level_5, teardown) {
    expect_settings(&f, 2);
    apply_number(COMMAND_RAISE_LEVEL, "", MACHINE_LEVEL_6);
    expect_settings(&f, 1);
    apply(COMMAND_PROJECT_DELETE, "p", NULL, 0);
    fixture_recount(&f);
    fixture_reopen(&f);
    assert_int_equal(machine_state(f.machine).limits, 0);
}

TEST_WITH(resharding_merges_shards_of_different_levels, setup_level_5, teardown) {
    struct fixture newer;
    fixture_make(&newer);
    batch_begin(&newer.batch, 1000, FIXTURE_QUOTA);
    fixture_add_levels(&newer.batch);
    fixture_apply(&newer);
    struct machine *sources[] = {f.machine, newer.machine};
    for (unsigned first = 0; first < 2; first++) {
        struct fixture merged;
        fixture_make(&merged);
        assert_int_equal(machine_copy_projects(merged.machine, sources[first], 0, 1, NULL),
                         ERROR_NONE);
        assert_int_equal(machine_copy_projects(merged.machine, sources[1 - first], 0, 1, NULL),
                         ERROR_NONE);
        expect_settings(&merged, 1);
        fixture_destroy(&merged);
    }
    fixture_destroy(&newer);
}

TEST_WITH(invalid_changes_have_no_effect, setup_level_5, teardown) {
    apply_number(COMMAND_RAISE_LEVEL, "", MACHINE_LEVEL_6);
    /* An unknown setting, a rate for database 1, a rate out of range and an unknown state. */
    const uint64_t invalid[] = {UINT64_MAX, 0x0101000000000001, 0x0100000001000000,
                                0x0300000000000004};
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        apply_number(COMMAND_SET_SETTINGS, "p", invalid[i]);
        expect_result(0, RESULT_ERROR);
    }
    apply(COMMAND_SET_SETTINGS, "p", (struct slice[]){slice_of("short")}, 1);
    expect_result(0, RESULT_ERROR);
    apply_number(COMMAND_CONFIGURE, "tenant", 0x0100000000000001); /* its own rate limit */
    expect_result(0, RESULT_ERROR);
    expect_settings(&f, 1);
}

static void expect_work(int64_t value, enum result_kind kind, int64_t stored) {
    const struct project_setting *work = &project_settings[PROJECT_SETTING_WORK];
    struct buffer changes = {0};
    setting_add_change(work, &changes, 0, value);
    apply(COMMAND_SET_SETTINGS, "p", (struct slice[]){buffer_slice(&changes)}, 1);
    expect_result(0, kind);
    buffer_free(&changes);
    fixture_reopen(&f);
    struct result result = fixture_read(&f, COMMAND_SETTINGS, 0, "p", NULL, 0);
    assert_int_equal(setting_get(work, buffer_slice(&result.data), 0), stored);
    result_free(&result);
}

/* Earlier releases refuse such an entry, so accepting it would make the replicas diverge. */
TEST_WITH(a_work_limit_above_the_default_needs_level_8, setup_level_5, teardown) {
    for (unsigned level = MACHINE_LEVEL_6; level < MACHINE_LEVEL_8; level++) {
        apply_number(COMMAND_RAISE_LEVEL, "", level);
        expect_work(LIMIT_COMMAND_WORK, RESULT_OK, LIMIT_COMMAND_WORK);
        expect_work(LIMIT_COMMAND_WORK + 1, RESULT_ERROR, LIMIT_COMMAND_WORK);
    }
    apply_number(COMMAND_RAISE_LEVEL, "", MACHINE_LEVEL_8);
    expect_work(4 * LIMIT_COMMAND_WORK, RESULT_OK, 4 * LIMIT_COMMAND_WORK);
    expect_work(4 * LIMIT_COMMAND_WORK + 1, RESULT_ERROR, 4 * LIMIT_COMMAND_WORK);
}
