/* Which wrong digests a machine repairs. test_digest_repair.py has the real faulty build. */
#include "node/machine/persist/instance.h"
#include "tests/unit/node/machine/machine_fixture.h"

static struct fixture f;

static int teardown(void **state) {
    (void)state;
    fixture_destroy(&f);
    return 0;
}

static void set(const char *project, const char *key) {
    batch_set(&f.batch, project, slice_of(key), slice_of("value"), 0, COMMAND_EXPIRY_NONE, 0);
}

/* Returns the project "wrong", which is unflushed, between a cleared project and an intact one. */
static struct project *fill(bool has_level_7) {
    fixture_make(&f);
    batch_begin(&f.batch, 1000, FIXTURE_QUOTA);
    if (has_level_7) {
        fixture_add_levels_to(&f.batch, MACHINE_LEVEL_7);
    }
    set("cleared", "a");
    set("wrong", "a");
    set("intact", "a");
    fixture_apply(&f);
    batch_begin(&f.batch, 2000, FIXTURE_QUOTA);
    batch_plain(&f.batch, COMMAND_CLEAR, "cleared");
    set("wrong", "b");
    fixture_apply_only(&f);
    return projects_find(&f.machine->catalog.projects, slice_of("wrong"));
}

static enum error_code reopen(void) {
    machine_close(f.machine);
    return machine_open(&f.machine, &f.options, &f.error);
}

TEST_WITH(wrong_digests_of_a_project_and_the_shard_are_repaired_once, NULL, teardown) {
    struct project *project = fill(true);
    uint64_t digest = machine_state(f.machine).digest;
    project->digest += 1;
    f.machine->catalog.state.digest += 2;
    assert_int_equal(reopen(), ERROR_NONE);
    assert_true(machine_state(f.machine).has_repaired_digests);
    assert_int_equal(machine_flushed(f.machine).digest, digest);
    fixture_crash(&f);
    fixture_recount(&f);
    fixture_expect(&f, "wrong", "b", "value");
}

TEST_WITH(a_snapshot_with_a_wrong_digest_is_refused, NULL, teardown) {
    struct machine_state verified;
    fill(true)->digest++;
    machine_close(f.machine);
    f.machine = NULL;
    assert_int_equal(machine_verify(&f.options, &verified, &f.error), ERROR_CORRUPT);
}

TEST_WITH(a_missing_key_is_not_repaired, NULL, teardown) {
    struct project *project = fill(true);
    project->digest++;
    project->keys++;
    f.machine->catalog.state.keys++;
    assert_int_equal(reopen(), ERROR_CORRUPT);
}

TEST_WITH(a_shard_of_another_level_is_not_repaired, NULL, teardown) {
    fill(false)->digest++;
    assert_int_equal(reopen(), ERROR_CORRUPT);
}
