/* What can happen between the leader's choice of victims and their eviction. */
#include "protocol/project_settings.h"
#include "tests/unit/node/machine/one_machine.h"

enum { NOW_MS = 1000, KEYS = 100, KEY_BYTES = 20 };

static struct buffer planned;

static void add_policy(const char *policy) {
    struct buffer changes = {0};
    assert_int_equal(setting_parse(&project_settings[PROJECT_SETTING_EVICTION], slice_of(policy),
                                   &changes, NULL),
                     ERROR_NONE);
    const struct slice arg = buffer_slice(&changes);
    batch_add(&f.batch, &(struct command){.kind = COMMAND_SET_SETTINGS, .project = slice_of("p")},
              &arg, 1);
    buffer_free(&changes);
}

static void add_quota(uint64_t n_keys) {
    const struct slice arg = SLICE_U64(n_keys * KEY_BYTES);
    batch_add(&f.batch,
              &(struct command){.kind = COMMAND_PROJECT_SET_QUOTA, .project = slice_of("p")}, &arg,
              1);
}

static void write_all_keys(void) {
    fill("p", KEYS, slice_of("0123456789"), NOW_MS, 0);
}

static void plan(void) {
    assert_int_equal(machine_plan_purge(f.machine, NOW_MS, false, &planned, NULL), ERROR_NONE);
}

/* Returns the number of keys that remain. */
static uint64_t apply_planned(void) {
    if (planned.size > 0) {
        buffer_assign(&f.batch, buffer_slice(&planned));
        fixture_apply(&f);
        fixture_recount(&f);
    }
    buffer_free(&planned);
    return machine_state(f.machine).keys;
}

/* Plans the eviction of the first half of the keys, and begins another batch. */
static int setup_planned(void **state) {
    setup(state);
    at(NOW_MS);
    fixture_add_levels(&f.batch);
    apply_only();
    write_all_keys();
    at(NOW_MS);
    add_policy("allkeys-lru");
    add_quota(KEYS / 2);
    fixture_apply(&f);
    fixture_reopen(&f);
    plan();
    assert_true(machine_entry_is_purge(buffer_slice(&planned)));
    at(NOW_MS);
    return 0;
}

#define PLANNED_TEST(name) TEST_WITH(name, setup_planned, teardown)

PLANNED_TEST(the_search_ends_within_the_quota) {
    assert_int_equal(apply_planned(), KEYS / 2);
    assert_int_equal(machine_state(f.machine).evicted_keys, KEYS / 2);
    plan();
    assert_int_equal(planned.size, 0);
    assert_int_equal(machine_state(f.machine).next_eviction_ms, 0);
}

PLANNED_TEST(a_victim_that_is_written_again_survives) {
    set("p", "key-000000", "new value!");
    apply_only();
    assert_int_equal(apply_planned(), KEYS / 2 + 1);
    fixture_expect(&f, "p", "key-000000", "new value!");
}

PLANNED_TEST(victims_survive_when_their_database_loses_its_policy) {
    add_policy("1=allkeys-lru");
    apply_only();
    assert_int_equal(apply_planned(), KEYS);
}

PLANNED_TEST(victims_without_a_ttl_survive_a_change_to_a_volatile_policy) {
    add_policy("volatile-lru");
    apply_only();
    assert_int_equal(apply_planned(), KEYS);
}

PLANNED_TEST(victims_survive_as_far_as_a_raised_quota_allows) {
    add_quota(KEYS / 2 + 10);
    apply_only();
    assert_int_equal(apply_planned(), KEYS / 2 + 10);
}

PLANNED_TEST(constant_writes_do_not_prevent_eviction) {
    write_all_keys();
    for (unsigned steps = 0; apply_planned() == KEYS; steps++) {
        assert_in_range(steps, 0, 30);
        plan();
        write_all_keys();
    }
}

PLANNED_TEST(the_search_ends_if_nothing_can_be_evicted) {
    add_policy("volatile-lru");
    apply_only();
    for (uint64_t steps = 0, due_ms; (due_ms = machine_state(f.machine).next_eviction_ms) != 0;) {
        assert_in_range(steps++, 0, 10);
        assert_int_equal(apply_planned(), KEYS);
        assert_int_equal(machine_plan_purge(f.machine, NOW_MS + due_ms, false, &planned, NULL),
                         ERROR_NONE);
    }
    at(NOW_MS);
    set("p", "new", "value");
    apply_only();
    assert_int_equal(f.results[0].code, ERROR_QUOTA);
}
