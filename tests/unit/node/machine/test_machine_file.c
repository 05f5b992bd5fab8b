/* The files of a state machine: whether they are the right ones and whole, and snapshots. */
#include "node/machine/codec/project_name.h"
#include "tests/unit/node/machine/one_machine.h"

#include <fcntl.h>
#include <inttypes.h>

#include "node/machine/persist/flush.h"
#include "tests/unit/node/machine/shard_files.h"
#include "tests/unit/test.h"

enum { APART = ROW_PACKED_MAX + 1 };

TEST_WITH(the_file_belongs_to_one_shard, setup, teardown) {
    struct machine *other = NULL;
    machine_close(f.machine);
    f.machine = NULL;
    struct machine_options options = f.options;
    options.shard = 4;
    assert_int_equal(machine_open(&other, &options, &f.error), ERROR_MISMATCH);
    options = f.options;
    options.cluster = "other";
    assert_int_equal(machine_open(&other, &options, &f.error), ERROR_MISMATCH);
    fixture_open(&f);
}

static void close_machine(void) {
    machine_close(f.machine);
    f.machine = NULL;
}

/* Runs SQL on the closed database, as a damaged or newer file would have it. */
static void tamper(const char *sql) {
    close_machine();
    run_sql(f.path, sql);
}

TEST_WITH(a_strange_file_is_refused, setup, teardown) {
    tamper("PRAGMA user_version = 1");
    expect_open_error(ERROR_VERSION);
    tamper("PRAGMA user_version = 1000");
    expect_open_error(ERROR_VERSION);
    tamper("PRAGMA user_version = 4; UPDATE form SET level = 1000");
    expect_open_error(ERROR_VERSION);
    tamper("UPDATE form SET level = 1; PRAGMA application_id = 7");
    expect_open_error(ERROR_CORRUPT);
    tamper("PRAGMA application_id = 0x494b5653; UPDATE meta SET keys = 1");
    expect_open_error(ERROR_CORRUPT);
    tamper("UPDATE meta SET keys = 0; ALTER TABLE tokens RENAME TO others");
    expect_open_error(ERROR_CORRUPT);
    tamper("ALTER TABLE others RENAME TO tokens; DELETE FROM meta");
    expect_open_error(ERROR_CORRUPT);
    FILE *file = fopen(f.path, "w");
    assert_non_null(file);
    for (int i = 0; i < 5000; i++) {
        fputc('x', file);
    }
    fclose(file);
    expect_open_error(ERROR_CORRUPT);
}

TEST_WITH(the_scripts_of_a_deleted_project_stay_deleted_after_a_crash, setup, teardown) {
    struct buffer scripts = project_of_scripts(slice_of("p"));
    const struct command store = {.kind = COMMAND_SET, .project = buffer_slice(&scripts)};
    at(1);
    set("p", "key", "value");
    batch_add(&f.batch, &store, (struct slice[]){slice_of("sha"), slice_of("return")}, 2);
    fixture_apply(&f);
    buffer_free(&scripts);
    assert_int_equal(machine_state(f.machine).keys, 2);
    at(2);
    batch_plain(&f.batch, COMMAND_PROJECT_DELETE, "p");
    fixture_apply(&f);
    fixture_crash(&f);
    assert_int_equal(machine_state(f.machine).keys, 0);
    fixture_recount(&f);
}

/* ---- damage ---- */

static void set_sized(const char *key, size_t size) {
    uint8_t *value = mem_alloc(size);
    memset(value, 'v', size);
    batch_set(&f.batch, "p", slice_of(key), slice_make(value, size), 0, COMMAND_EXPIRY_NONE, 0);
    mem_free(value);
}

static enum error_code get(const char *name) {
    struct buffer encoded = {0};
    struct slice key = slice_of(name);
    command_encode(&encoded, &(struct command){.kind = COMMAND_GET, .project = slice_of("p")}, &key,
                   1);
    struct command command;
    assert_int_equal(command_decode(buffer_slice(&encoded), &command, &f.error), ERROR_NONE);
    struct result result;
    unsigned n_done = 0;
    enum error_code code = machine_read(f.machine, &command, 1, &result, &n_done, &f.error);
    assert_int_equal(result.kind, code == ERROR_NONE ? RESULT_BULK : RESULT_ERROR);
    assert_int_equal(result.code, code);
    result_free(&result);
    buffer_free(&encoded);
    return code;
}

TEST_WITH(a_damaged_value_is_not_served, setup, teardown) {
    at(1);
    set_sized("a", APART);
    set_sized("b", APART);
    set("p", "c", "with its row");
    fixture_apply(&f);
    close_machine();
    assert_int_equal(run_sql_on_files(&f, "shard-values-", DAMAGE_VALUES " WHERE id = 2"), 1);
    for (unsigned round = 0; round < 2; round++) {
        fixture_open(&f);
        assert_int_equal(get("a"), ERROR_NONE);
        assert_int_equal(get("b"), ERROR_CORRUPT);
        assert_non_null(strstr(f.error.message, "shard-values-"));
        assert_int_equal(machine_recount(f.machine, &f.error), ERROR_CORRUPT);
        close_machine();
    }
    assert_int_equal(run_sql_on_files(&f, "shard-rows-", DAMAGE_ROWS), 1);
    fixture_open(&f);
    assert_int_equal(get("c"), ERROR_CORRUPT);
    assert_non_null(strstr(f.error.message, "shard-rows-"));
}

/* Legacy files have no block checksums, so a row is checked only after it has been cached. */
TEST_WITH(a_corrupt_legacy_row_is_not_served_from_the_cache, setup, teardown) {
    at(1);
    set("p", "a", "value");
    fixture_apply(&f);
    make_old_form(&f);
    assert_int_equal(run_sql_on_files(&f, "shard", "UPDATE kv SET value = x'76616c7566'"), 1);
    fixture_open(&f);
    assert_int_equal(get("a"), ERROR_CORRUPT);
    assert_int_equal(get("a"), ERROR_CORRUPT);
}

/* The list names each file, and knows it from others of the name. */
TEST_WITH(a_missing_file_is_named, setup, teardown) {
    static const char *const prefixes[] = {"shard-rows-", "shard-values-"};
    for (unsigned i = 0; i < 2; i++) {
        teardown(NULL);
        setup(NULL);
        at(1);
        set_sized("a", APART);
        fixture_apply(&f);
        close_machine();
        char command[2 * FIXTURE_PATH_SIZE];
        snprintf(command, sizeof command, "rm %s/%s*", f.directory, prefixes[i]);
        assert_int_equal(system(command), 0);
        assert_int_equal(machine_open(&f.machine, &f.options, &f.error), ERROR_CORRUPT);
        assert_non_null(strstr(f.error.message, prefixes[i]));
    }
}

static void make_some_of_all(void) {
    at(1);
    set("p", "a", "value");
    set_with("e", "value", 0, COMMAND_EXPIRY_AT, 1000);
    set_sized("large", APART);
    fixture_apply(&f);
    fixture_recount(&f);
}

TEST_WITH(recount_finds_what_is_wrong, setup, teardown) {
    static const char *const damage[] = {
        ("UPDATE projects SET used_bytes = used_bytes + 1;"
         "UPDATE meta SET used_bytes = used_bytes + 1"),
        "UPDATE projects SET keys = keys + 1; UPDATE meta SET keys = keys + 1",
        "UPDATE projects SET digest = digest + 1; UPDATE meta SET digest = digest + 1",
        "UPDATE projects SET epoch = epoch + 1",
        "DELETE FROM row_parts",
    };
    for (size_t i = 0; i < sizeof(damage) / sizeof(damage[0]); i++) {
        teardown(NULL);
        setup(NULL);
        make_some_of_all();
        tamper(damage[i]);
        fixture_open(&f);
        if (machine_recount(f.machine, &f.error) != ERROR_CORRUPT) {
            fail_msg("not found: %s", damage[i]);
        }
    }
}

/* Before it replaces a shard. */
TEST_WITH(damage_of_a_received_file_is_found, setup, teardown) {
    static const char *const damage[] = {
        "DELETE FROM kv WHERE key = x'61'",
        "DELETE FROM large",
        "UPDATE kv SET value = x'76616c7566' WHERE key = x'61'",
        "UPDATE kv SET size = size + 1 WHERE large > 0",
        "UPDATE kv SET epoch = 9 WHERE key = x'61'",
        "UPDATE kv SET expires_at = expires_at + 1 WHERE key = x'65'",
        ("UPDATE projects SET used_bytes = used_bytes + 1;"
         "UPDATE meta SET used_bytes = used_bytes + 1"),
    };
    char staged[FIXTURE_PATH_SIZE];
    struct machine_state verified;
    struct machine_options options = f.options;
    snprintf(staged, sizeof staged, "%s/staged", f.directory);
    options.path = staged;
    make_some_of_all();
    for (size_t i = 0; i < sizeof(damage) / sizeof(damage[0]); i++) {
        assert_int_equal(machine_export(f.machine, staged, &f.error), ERROR_NONE);
        assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_NONE);
        run_sql(staged, damage[i]);
        if (machine_verify(&options, &verified, &f.error) != ERROR_CORRUPT) {
            fail_msg("not found: %s", damage[i]);
        }
    }
}

static void copy_bytes(const char *from, const char *to, uint64_t size) {
    int in = open(from, O_RDONLY);
    int out = open(to, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_true(in >= 0 && out >= 0);
    uint8_t *bytes = mem_alloc(size);
    assert_int_equal(pread(in, bytes, size, 0), size);
    assert_int_equal(write(out, bytes, size), size);
    mem_free(bytes);
    close(in);
    close(out);
}

TEST_WITH(verify_refuses_damaged_files, setup, teardown) {
    char staged[FIXTURE_PATH_SIZE];
    snprintf(staged, sizeof(staged), "%s/staged", f.directory);
    char image[FIXTURE_PATH_SIZE];
    snprintf(image, sizeof(image), "%s/image", f.directory);
    fill("p", 3000, slice_of("value"), 1, 500);
    assert_int_equal(machine_export(f.machine, image, &f.error), ERROR_NONE);
    struct stat file;
    assert_int_equal(stat(image, &file), 0);
    struct machine_options options = f.options;
    options.path = staged;
    struct machine_state verified;
    uint64_t size = (uint64_t)file.st_size;
    assert_int_not_equal(machine_verify(&options, &verified, &f.error), ERROR_NONE);
    copy_bytes(image, staged, 0);
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_CORRUPT);
    copy_bytes(image, staged, size - 4096);
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_CORRUPT);
    copy_bytes(image, staged, size);
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_NONE);
    options.shard++;
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_MISMATCH);
    options.shard--;
    /* One flipped bit in any page of rows: cells fill a page from its end. */
    for (uint64_t page = 11; page < size / 4096; page += 7) {
        copy_bytes(image, staged, size);
        int fd = open(staged, O_RDWR);
        uint8_t byte;
        off_t offset = (off_t)(page * 4096 + 4090);
        assert_int_equal(pread(fd, &byte, 1, offset), 1);
        byte ^= 4;
        assert_int_equal(pwrite(fd, &byte, 1, offset), 1);
        close(fd);
        if (machine_verify(&options, &verified, &f.error) != ERROR_CORRUPT) {
            fail_msg("a bit of page %" PRIu64 " is not missed", page + 1);
        }
    }
}

/* ---- snapshots ---- */

static void apply_config(uint64_t index, const char *text) {
    struct machine_entry config = entry_of(index, MACHINE_CONFIG, slice_of(text));
    assert_int_equal(machine_apply(f.machine, &config, 1, NULL, NULL, &f.error), ERROR_NONE);
}

/* Neither writes nor flushes nor compactions touch it, and entries of a later term are not in it.
 */
TEST_WITH(a_snapshot_is_the_flush_that_it_was_begun_after, setup, teardown) {
    char staged[FIXTURE_PATH_SIZE];
    struct machine_export *export = NULL;
    struct machine_state verified;
    struct machine_options options = f.options;
    snprintf(staged, sizeof(staged), "%s/staged", f.directory);
    options.path = staged;
    fill("p", 3000, slice_of("before"), 1, 500);
    apply_config(4, "four");
    struct machine_state expected = machine_state(f.machine);
    assert_int_equal(machine_flush(f.machine, &f.error), ERROR_NONE);
    apply_config(5, "five");
    apply_config(6, "six");
    assert_true(machine_state(f.machine).applied_term > expected.applied_term);
    assert_int_equal(machine_export_begin(f.machine, &export, &f.error), ERROR_NONE);
    struct machine_snapshot snapshot = machine_export_snapshot(export);
    assert_int_equal(snapshot.index, 4);
    assert_int_equal(snapshot.term, expected.applied_term);
    assert_int_equal(snapshot.config_index, 4);

    fill("p", 3000, slice_of("after"), 2, 0);
    at(3);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    fixture_apply(&f);
    fixture_merge_all(&f);
    assert_int_equal(machine_export_write(export, staged, &f.error), ERROR_NONE);
    machine_export_end(export);

    /* The file is whole by itself, and plain SQLite reads it. */
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_NONE);
    assert_same_state(verified, expected);
    run_sql(staged, "CREATE TEMP TABLE t (n CHECK (n = 3000));"
                    "INSERT INTO t SELECT count(*) FROM kv WHERE value = CAST('before' AS BLOB)");
    machine_close(f.machine);
    assert_int_equal(machine_replace(&f.options, staged, &f.error), ERROR_NONE);
    fixture_open(&f);
    assert_same_state(machine_state(f.machine), expected);
    assert_true(slice_equal(machine_config(f.machine), slice_of("four")));
    fixture_expect(&f, "p", "key-000001", "before");
    fixture_recount(&f);
}

/* What it held back goes with it. */
TEST_WITH(a_snapshot_keeps_its_files_and_no_longer, setup, teardown) {
    struct machine_export *export = NULL;
    uint8_t value[1000] = {1};
    fill("p", 3000, slice_make(value, sizeof value), 1, 0);
    fixture_merge_all(&f);
    uint64_t full = machine_disk_usage(f.machine).file_bytes;
    assert_int_equal(machine_export_begin(f.machine, &export, &f.error), ERROR_NONE);
    at(3);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    fixture_apply(&f);
    fixture_merge_all(&f);
    assert_int_not_equal(run_sql_on_files(&f, "shard-rows-", ""), 0);
    machine_export_end(export);
    fixture_merge_all(&f);
    assert_int_equal(run_sql_on_files(&f, "shard-rows-", ""), 0);
    assert_in_range(machine_disk_usage(f.machine).file_bytes, 1, full / 10);
}

/* ---- others ---- */

/* The small database has a write-ahead log, which a reader of long standing may hold up. */
TEST_WITH(the_wal_stays_small, setup, teardown) {
    enum { FLUSHES = 1500 };
    for (unsigned i = 0; i < FLUSHES; i++) {
        char name[32];
        at(i);
        snprintf(name, sizeof name, "project-%u", i % 50);
        set(name, "k", "v");
        fixture_apply(&f);
    }
    assert_in_range(machine_disk_usage(f.machine).wal_bytes, 1, 6 * MIB);
}

/* An operator looks with plain SQLite while the shard goes on: what he sees is of one flush. */
TEST_WITH(others_may_read_the_tables, setup, teardown) {
    sqlite3 *reader = NULL;
    const char *count = "CREATE TEMP TABLE IF NOT EXISTS t (n CHECK (n = 0)); DELETE FROM t;"
                        "INSERT INTO t SELECT (SELECT sum(keys) FROM projects) - keys FROM meta";
    fill("p", 100, slice_of("v"), 1, 0);
    assert_int_equal(sqlite3_open(f.path, &reader), SQLITE_OK);
    for (unsigned i = 0; i < 100; i++) {
        if (i % 10 == 0) {
            (void)sqlite3_exec(reader, "COMMIT", NULL, NULL, NULL);
            assert_int_equal(sqlite3_exec(reader, "BEGIN", NULL, NULL, NULL), SQLITE_OK);
        }
        assert_int_equal(sqlite3_exec(reader, count, NULL, NULL, NULL), SQLITE_OK);
        at(2);
        set_numbered(i % 2 == 0 ? "p" : "q", 1000 + i, slice_of("v"), 0);
        fixture_apply(&f);
        fixture_merge_all(&f);
    }
    assert_int_equal(sqlite3_close(reader), SQLITE_OK);
    fixture_reopen(&f);
    assert_int_equal(machine_state(f.machine).keys, 200);
    assert_int_equal(machine_check(f.machine, &f.error), ERROR_NONE);
}
