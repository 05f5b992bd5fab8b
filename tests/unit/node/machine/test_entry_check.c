/* The recount blames an entry for a new fault, but not for one that the machine has loaded. */
#include "node/machine/persist/instance.h"
#include "tests/unit/abort.h"
#include "tests/unit/node/machine/machine_fixture.h"

static struct fixture f;

static void set(const char *project, struct slice key, struct slice value) {
    batch_begin(&f.batch, 1000, GIB);
    batch_set(&f.batch, project, key, value, 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply_only(&f);
}

static void apply_one(void) {
    set("p", slice_of("key"), slice_of("value"));
}

static void apply_many(void) {
    for (unsigned i = 0; i < 10000; i++) {
        apply_one();
    }
}

static int setup(void **state) {
    (void)state;
    fixture_make(&f);
    apply_one();
    fixture_reopen(&f);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    fixture_destroy(&f);
    return 0;
}

/* The totals stay consistent, so only the rows reveal this fault. */
static void miscount(const char *project) {
    projects_find(&f.machine->catalog.projects, slice_of(project))->keys++;
    f.machine->catalog.state.keys++;
}

static void expect_abort(void (*body)(void)) {
    char *output = output_of_abort(body);
    assert_non_null(strstr(output, "recount after entry"));
    mem_free(output);
}

TEST_WITH(wrong_totals_abort_at_once_after_a_reopen, setup, teardown) {
    apply_one();
    f.machine->catalog.state.keys++;
    expect_abort(apply_one);
}

TEST_WITH(a_wrong_project_aborts_after_a_reopen, setup, teardown) {
    apply_one();
    miscount("p");
    expect_abort(apply_many);
}

TEST_WITH(a_project_that_exceeds_a_sample_is_recounted, setup, teardown) {
    void *value = mem_zalloc(1, MIB);
    for (uint64_t i = 0; i < 42; i++) {
        set("large", SLICE_U64(i), slice_make(value, MIB));
    }
    mem_free(value);
    fixture_reopen(&f);
    apply_one();
    miscount("large");
    expect_abort(apply_many);
}

TEST_WITH(a_loaded_fault_is_left_to_the_scrub_but_totals_are_checked, setup, teardown) {
    miscount("p");
    apply_many();
    assert_int_equal(machine_recount(f.machine, &f.error), ERROR_CORRUPT);
    f.machine->catalog.state.keys++;
    expect_abort(apply_one);
}
