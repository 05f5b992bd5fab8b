/* The scrub and both ends of a snapshot must find what offline verification finds. */
#include "node/machine/persist/scrub.h"

#include "node/machine/keyspace/pages.h"
#include "node/machine/persist/flush.h"
#include "os/files.h"
#include "tests/unit/node/machine/list_fixture.h"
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
    char *path = files_path_with_suffix(f.path, ".snapshot");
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

static struct internal_key place_of_last_key(void) {
    static const unsigned key = VALUES - 1;
    const struct project *project = projects_find(&f.machine->catalog.projects, slice_of("p"));
    return (struct internal_key){project->id, project->epoch, slice_make(&key, sizeof key)};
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

/* ---- collections ----
 *
 * These tests change pages through the keyspace, as a bug would, so that hashes and totals stay
 * valid. */

enum { LIVE_ID = 1, DELETED_ID = 2, GARBAGE_NUMBER = 3, ELEMENTS = 1001 };

static int setup_lists(void **state) {
    const struct slice deleted = slice_of("deleted");
    setup(state);
    begin();
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
    begin();
    batch_push(&f.batch, "p", "live", ELEMENTS);
    batch_push(&f.batch, "p", "deleted", ELEMENTS);
    batch_delete(&f.batch, "p", &deleted, 1);
    fixture_apply(&f);
    fixture_recount(&f);
    return 0;
}

static struct project *companion(void) {
    return projects_find(&f.machine->catalog.projects, slice_of("p"))->pages;
}

/* Removes a row of the companion, and appends its value unless `value` is NULL. */
static void take_row(uint64_t id, uint64_t number, struct buffer *value) {
    uint8_t bytes[PAGE_KEY_SIZE];
    struct key key = {.name = page_key(id, number, bytes)};
    assert_int_equal(row_find_any(&f.machine->keyspace, companion(), &key, value, NULL),
                     ERROR_NONE);
    row_remove(&f.machine->keyspace, companion(), &key, 0);
}

static void put_row(uint64_t id, uint64_t number, struct slice value) {
    uint8_t bytes[PAGE_KEY_SIZE];
    assert_true(row_import(&f.machine->keyspace, companion(), page_key(id, number, bytes),
                           &(struct row){0}, value));
}

/* Removes the first leaf of the live list that has `count` elements, and returns its number. */
static uint64_t take_leaf(uint64_t count, struct buffer *page) {
    for (uint64_t number = 1;; number++) {
        uint8_t bytes[PAGE_KEY_SIZE];
        struct key key = {.name = page_key(LIVE_ID, number, bytes)};
        struct page_ref ref;
        page->size = 0;
        assert_true(number < 10 * ELEMENTS);
        assert_int_equal(row_find_any(&f.machine->keyspace, companion(), &key, page, NULL),
                         ERROR_NONE);
        if (key.exists && page_describe(buffer_slice(page), &ref) && ref.height == 0 &&
            ref.count == count) {
            take_row(LIVE_ID, number, NULL);
            return number;
        }
    }
}

static void expect_problem(const char *text) {
    expect_every_check_to_fail();
    assert_non_null(strstr(f.error.message, "project p, database 0"));
    assert_non_null(strstr(f.error.message, text));
}

/* The machine must fail instead of replying, because other replicas have an intact list. */
static void expect_commands_to_fail(void) {
    const struct slice range[] = {slice_of("live"), SLICE_U64(0), SLICE_U64(ELEMENTS)};
    struct command command = {.kind = COMMAND_LRANGE, .project = slice_of("p")};
    struct buffer encoded = {0};
    struct result result = {0};
    unsigned n_done;
    fixture_open(&f);
    command_encode(&encoded, &command, range, 3);
    assert_int_equal(command_decode(buffer_slice(&encoded), &command, NULL), ERROR_NONE);
    assert_int_equal(machine_read(f.machine, &command, 1, &result, &n_done, &f.error),
                     ERROR_CORRUPT);
    result_free(&result);
    buffer_free(&encoded);
    begin();
    batch_add(&f.batch, &(struct command){.kind = COMMAND_LREM, .project = slice_of("p")}, range,
              3);
    assert_int_equal(fixture_try_apply_only(&f), ERROR_CORRUPT);
    machine_abandon(f.machine);
    f.machine = NULL;
}

TEST_WITH(a_missing_page_is_found, setup_lists, teardown) {
    struct buffer page = {0};
    (void)take_leaf(2, &page);
    buffer_free(&page);
    expect_problem("a page of a collection is missing");
    expect_commands_to_fail();
}

TEST_WITH(a_malformed_page_is_found, setup_lists, teardown) {
    struct buffer page = {0};
    uint64_t number = take_leaf(2, &page);
    put_row(LIVE_ID, number, slice_make(page.data, page.size - 1));
    buffer_free(&page);
    expect_problem("malformed");
    expect_commands_to_fail();
}

TEST_WITH(pages_with_wrong_totals_are_found, setup_lists, teardown) {
    struct buffer full = {0}, half = {0};
    uint64_t full_number = take_leaf(2, &full);
    put_row(LIVE_ID, take_leaf(1, &half), buffer_slice(&full));
    put_row(LIVE_ID, full_number, buffer_slice(&half));
    buffer_free(&full);
    buffer_free(&half);
    expect_problem("does not match the totals");
    expect_commands_to_fail();
}

TEST_WITH(orphaned_pages_are_found, setup_lists, teardown) {
    take_row(GARBAGE_ID, GARBAGE_NUMBER, NULL);
    expect_problem("belongs to no collection");
}

TEST_WITH(garbage_that_is_never_due_is_found, setup_lists, teardown) {
    struct buffer garbage = {0};
    take_row(GARBAGE_ID, GARBAGE_NUMBER, &garbage);
    put_row(GARBAGE_ID, GARBAGE_NUMBER, buffer_slice(&garbage));
    buffer_free(&garbage);
    expect_problem("malformed");
}

TEST_WITH(a_counter_that_would_repeat_an_id_is_found, setup_lists, teardown) {
    catalog_set_quota(&f.machine->catalog, companion(), DELETED_ID - 1);
    expect_problem("malformed");
}

TEST_WITH(a_large_list_is_scrubbed_in_steps_while_it_changes, setup_lists, teardown) {
    const struct slice range[] = {slice_of("live"), SLICE_U64(ELEMENTS), SLICE_U64(INT64_MAX)};
    struct scrub_cursor cursor = {0};
    unsigned steps = 0;
    begin();
    batch_push(&f.batch, "p", "live", 30 * ELEMENTS);
    fixture_apply(&f);
    assert_int_equal(scrub_until(&cursor, SCRUB_RECOUNT), ERROR_NONE);
    for (; cursor.phase != SCRUB_DONE; steps++) {
        begin();
        batch_add(&f.batch, &(struct command){.kind = COMMAND_LTRIM, .project = slice_of("p")},
                  range, 3);
        batch_push(&f.batch, "p", "live", ELEMENTS);
        fixture_apply(&f);
        fixture_merge_all(&f);
        assert_int_equal(machine_scrub(f.machine, &cursor, NULL, &f.error), ERROR_NONE);
        assert_true(cursor.step_bytes < 5 * MIB);
    }
    assert_true(steps > 1);
}
