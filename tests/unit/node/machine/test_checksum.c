/* The checksum of a shard's database: when it appears, and where it is verified. */
#include "node/machine/persist/flush.h"
#include "os/files.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/shard_files.h"

static int64_t query(const char *sql) {
    int64_t number = 0;
    assert_int_equal(database_query(&f.machine->tables.database, sql, &number, NULL), ERROR_NONE);
    return number;
}

static void raise_level(uint8_t level) {
    const uint8_t bytes[8] = {level};
    const struct slice arg = slice_make(bytes, sizeof bytes);
    at(1);
    batch_add(&f.batch, &(struct command){.kind = COMMAND_RAISE_LEVEL}, &arg, 1);
    apply_only();
}

static int setup_filled(void **state) {
    setup(state);
    at(1);
    fixture_add_levels(&f.batch);
    set("p", "key", "value");
    fixture_apply(&f);
    return 0;
}

/* No other check notices this change. */
static const char corruption[] = "UPDATE meta SET applied_term = applied_term + 1";

TEST_WITH(the_format_changes_with_the_flush_of_the_level, setup, teardown) {
    raise_level(2);
    raise_level(3);
    fill("p", 10, slice_of("value"), 1, 0);
    raise_level(4);
    fixture_crash(&f);
    assert_int_equal(query("PRAGMA user_version"), 4);
    assert_int_equal(query("SELECT count(*) FROM sqlite_schema WHERE name = 'checksum'"), 0);
    raise_level(4);
    fixture_reopen(&f);
    assert_int_equal(query("PRAGMA user_version"), 5);
    assert_int_equal(query("SELECT count(*) FROM checksum"), 1);
}

TEST(startup_notices_a_change_to_any_table) {
    static const char *const changes[] = {corruption,
                                          "UPDATE form SET level = 3",
                                          "UPDATE projects SET epoch = epoch + 1",
                                          "UPDATE row_parts SET start = x'ff'",
                                          "UPDATE row_numbers SET value = value + 1",
                                          "DELETE FROM row_parts",
                                          "INSERT INTO row_dead VALUES (1, 1)",
                                          "INSERT INTO row_clears VALUES (1, 1, 1, 1)",
                                          "DROP TABLE row_dead",
                                          "DELETE FROM checksum",
                                          "DROP TABLE checksum",
                                          "PRAGMA user_version = 4"};
    for (size_t i = 0; i < sizeof changes / sizeof changes[0]; i++) {
        setup_filled(NULL);
        machine_close(f.machine);
        run_sql(f.path, changes[i]);
        expect_open_error(ERROR_CORRUPT);
        teardown(NULL);
    }
}

TEST_WITH(a_flush_does_not_make_corruption_valid, setup_filled, teardown) {
    run_sql(f.path, "INSERT INTO row_dead VALUES (1, 1)");
    fill("p", 10, slice_of("value"), 1, 0);
    machine_close(f.machine);
    expect_open_error(ERROR_CORRUPT);
}

/* SQLite rolls back by itself after an I/O error, but not after a failure of our own checks. */
TEST_WITH(a_flush_that_finds_corruption_is_rolled_back, setup_filled, teardown) {
    int64_t index = query("SELECT applied_index FROM meta");
    run_sql(f.path, "ALTER TABLE checksum RENAME COLUMN value TO other");
    at(2);
    set("p", "key", "other");
    apply_only();
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_CORRUPT);
    assert_int_equal(query("SELECT applied_index FROM meta"), index);
    machine_abandon(f.machine);
    f.machine = NULL;
}

TEST_WITH(maintenance_with_plain_sqlite_keeps_it_valid, setup_filled, teardown) {
    machine_close(f.machine);
    run_sql(f.path, "VACUUM; ANALYZE");
    fixture_open(&f);
    fixture_expect(&f, "p", "key", "value");
}

TEST_WITH(a_corrupt_database_yields_no_snapshot, setup_filled, teardown) {
    struct machine_export *export = NULL;
    struct bundle_parts parts = {0};
    bool is_linked = false;
    char *path = files_path_with_suffix(f.path, ".snapshot1");
    run_sql(f.path, corruption);
    assert_int_equal(machine_export(f.machine, path, NULL), ERROR_CORRUPT);
    assert_int_equal(machine_export_begin(f.machine, &export, NULL), ERROR_NONE);
    assert_int_equal(machine_export_link(export, path, &parts, &is_linked, NULL), ERROR_CORRUPT);
    machine_export_end(export);
    mem_free(path);
}

TEST(the_receiver_refuses_a_corrupt_database_of_either_format) {
    for (int is_legacy = 0; is_legacy <= 1; is_legacy++) {
        struct machine_state found;
        setup_filled(NULL);
        if (is_legacy) {
            make_old_form(&f);
        }
        machine_close(f.machine);
        f.machine = NULL;
        assert_int_equal(machine_set_identity(&f.options, slice_of("members"), NULL), ERROR_NONE);
        assert_int_equal(machine_verify(&f.options, &found, NULL), ERROR_NONE);
        run_sql(f.path, corruption);
        assert_int_equal(machine_verify(&f.options, &found, NULL), ERROR_CORRUPT);
        teardown(NULL);
    }
}

TEST_WITH(a_corrupt_write_version_is_reported_as_corruption, setup_filled, teardown) {
    struct machine_state found;
    machine_close(f.machine);
    FILE *file = fopen(f.path, "r+b");
    assert_int_equal(fseek(file, 18, SEEK_SET), 0);
    assert_int_equal(fputc(3, file), 3);
    assert_int_equal(fclose(file), 0);
    assert_int_equal(machine_verify(&f.options, &found, NULL), ERROR_CORRUPT);
    expect_open_error(ERROR_CORRUPT);
}
