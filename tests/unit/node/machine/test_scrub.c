/* The scrub and both ends of a snapshot must find what offline verification finds. */
#include "node/machine/persist/scrub.h"

#include "node/machine/persist/flush.h"
#include "os/files.h"
#include "tests/unit/node/machine/once_fixture.h"

enum { VALUES = 12 };

/* Writes enough data for a recount of several steps. */
static void write_values(int fill) {
    static char value[MIB];
    memset(value, fill, sizeof value);
    begin();
    for (unsigned i = 0; i < VALUES; i++) {
        batch_set(&f.batch, "p", slice_make(&i, sizeof i), slice_make(value, sizeof value), 0,
                  COMMAND_EXPIRY_NONE, 0);
    }
    fixture_apply(&f);
}

static int setup_values(void **state) {
    setup(state);
    begin();
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
    write_values('a');
    return 0;
}

static enum error_code scrub_until(struct scrub_cursor *cursor, enum scrub_phase phase) {
    enum error_code code = ERROR_NONE;
    while (code == ERROR_NONE && cursor->phase < phase) {
        struct machine_export *export = NULL;
        if (cursor->phase == SCRUB_PIN) {
            assert_int_equal(machine_export_begin(f.machine, &export, NULL), ERROR_NONE);
        }
        code = machine_scrub(f.machine, cursor, export, &f.error);
        machine_export_end(export);
    }
    return code;
}

/* Flushes the preceding change into files that have valid checksums, and runs every check. */
static void expect_every_check_to_fail(void) {
    struct scrub_cursor cursor = {0};
    struct machine_export *export;
    struct machine_state state;
    struct bundle_parts parts = {0};
    bool is_linked;
    char *path = files_join(f.path, ".snapshot");
    assert_int_equal(machine_force_flush(f.machine, NULL), ERROR_NONE);
    fixture_reopen(&f);
    assert_int_equal(machine_check(f.machine, NULL), ERROR_CORRUPT);
    assert_int_equal(scrub_until(&cursor, SCRUB_PIN), ERROR_NONE);
    assert_int_equal(scrub_until(&cursor, SCRUB_DONE), ERROR_CORRUPT);
    assert_int_equal(machine_export(f.machine, path, NULL), ERROR_CORRUPT);
    assert_int_equal(machine_export_begin(f.machine, &export, NULL), ERROR_NONE);
    assert_int_equal(machine_export_link(export, path, &parts, &is_linked, NULL), ERROR_CORRUPT);
    machine_export_end(export);
    machine_close(f.machine);
    f.machine = NULL;
    assert_int_equal(machine_verify(&f.options, &state, NULL), ERROR_CORRUPT);
    mem_free(path);
}

static struct row_place place_of_last_key(void) {
    static const unsigned key = VALUES - 1;
    const struct project *project = projects_find(&f.machine->catalog.projects, slice_of("p"));
    return (struct row_place){project->id, project->epoch, slice_make(&key, sizeof key)};
}

TEST_WITH(a_missing_row_is_found, setup_values, teardown) {
    lsm_delete(f.machine->keyspace.lsm, place_of_last_key(), true);
    expect_every_check_to_fail();
}

TEST_WITH(a_row_without_its_value_is_found, setup_values, teardown) {
    lsm_adopt_value(f.machine->keyspace.lsm, place_of_last_key(), VALUES + 1, MIB);
    expect_every_check_to_fail();
}

TEST_WITH(a_recount_keeps_its_files_only_until_it_ends, setup_values, teardown) {
    struct scrub_cursor cursor = {0};
    assert_int_equal(scrub_until(&cursor, SCRUB_RECOUNT), ERROR_NONE);
    write_values('b');
    fixture_merge_all(&f);
    assert_true(files_exists(f.path, "-values-1"));
    cursor.is_urgent = true;
    assert_int_equal(machine_scrub(f.machine, &cursor, NULL, NULL), ERROR_NONE);
    assert_int_equal(cursor.phase, SCRUB_DONE);
    fixture_merge_all(&f);
    assert_false(files_exists(f.path, "-values-1"));
}

TEST_WITH(a_machine_can_be_replaced_during_a_recount, setup_values, teardown) {
    struct scrub_cursor cursor = {0};
    assert_int_equal(scrub_until(&cursor, SCRUB_RECOUNT), ERROR_NONE);
    assert_int_equal(cursor.phase, SCRUB_RECOUNT);
    fixture_reopen(&f);
    assert_int_equal(scrub_until(&cursor, SCRUB_DONE), ERROR_NONE);
}
