/* The file of a snapshot. And SQLite's locks, which every operation on a database in use has to
 * leave in place. */
#include <fcntl.h>
#include <sys/wait.h>

#include "node/machine/persist/flush.h"
#include "os/fs.h"
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/node/machine/shard_files.h"
#include "tests/unit/node/worker/snapshot_copy.h"
#include "tests/unit/test.h"

static const char *staged(void) {
    static char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s/staged", f.directory);
    return path;
}

static const char *linked(void) {
    static char path[2 * FIXTURE_PATH_SIZE];
    snprintf(path, sizeof path, "%s/shard" SNAPSHOT_SUFFIX "1", f.directory);
    return path;
}

/* Rows in two runs, some that expire, and values that stand apart. */
static void fill_files(void) {
    static const uint8_t large[3 * ROW_PACKED_MAX];
    at(1);
    fixture_add_levels(&f.batch);
    fixture_apply(&f);
    fill("p", 3000, slice_of("a value of some length"), 1, 1000000);
    fill("q", 20, slice_make(large, sizeof large), 1, 0);
}

static enum error_code try_link(struct snapshot_file **file) {
    struct machine_export *export = NULL;
    struct bundle_parts parts = {0};
    bool is_linked = false;
    *file = NULL;
    assert_int_equal(machine_export_begin(f.machine, &export, &f.error), ERROR_NONE);
    enum error_code code = machine_export_link(export, linked(), &parts, &is_linked, &f.error);
    machine_export_end(export);
    return code == ERROR_NONE && is_linked ? snapshot_file_take(file, linked(), &parts, &f.error)
                                           : code;
}

/* Teardown sees to it that no file is left. */
TEST_WITH(files_travel_as_they_were, setup, teardown) {
    struct snapshot_file *file;
    uint8_t byte;
    fill_files();
    struct machine_state before = machine_state(f.machine);
    assert_int_equal(try_link(&file), ERROR_NONE);
    assert_true(snapshot_file_parts(file)->n >= 3);
    at(2);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    batch_plain(&f.batch, COMMAND_CLEAR, "q");
    fixture_apply(&f);
    fixture_merge_all(&f);
    snapshot_copy(file, staged());
    assert_int_equal(snapshot_file_read(file, snapshot_file_size(file), &byte, 1, &f.error),
                     ERROR_INVALID);
    snapshot_file_close(file);

    assert_int_equal(bundle_unpack(staged(), &f.error), ERROR_NONE);
    machine_close(f.machine);
    assert_int_equal(machine_replace(&f.options, staged(), &f.error), ERROR_NONE);
    fixture_open(&f);
    assert_int_equal(machine_state(f.machine).digest, before.digest);
    assert_int_equal(machine_state(f.machine).keys, 3020);
    fixture_recount(&f);
}

/* Long files go piece by piece, which must spare the name that the shard has for them. */
TEST_WITH(the_end_of_a_snapshot_spares_the_shard, setup, teardown) {
    enum { SIZE = 1 << 20 };
    static const uint8_t large[SIZE];
    struct snapshot_file *file;
    fill_files();
    fill("r", FS_TRUNCATE_STEP_BYTES / SIZE + 4, slice_make(large, SIZE), 1, 0);
    assert_int_equal(try_link(&file), ERROR_NONE);
    snapshot_file_close(file);
    fixture_reopen(&f);
    fixture_recount(&f);
}

TEST_WITH(the_release_before_gets_no_files, setup, teardown) {
    struct snapshot_file *file;
    fill("p", 10, slice_of("value"), 1, 0);
    assert_int_equal(try_link(&file), ERROR_NONE);
    assert_null(file);
}

static void flip_bit(const char *path, off_t at) {
    uint8_t byte = 0;
    int fd = open(path, O_RDWR);
    assert_int_equal(pread(fd, &byte, 1, at), 1);
    byte ^= 4;
    assert_int_equal(pwrite(fd, &byte, 1, at), 1);
    close(fd);
}

/* The end of a page that holds a blob is a part of it. */
static void damage_table(const char *path, const char *table) {
    struct database database;
    char sql[128];
    int64_t page = 0;
    snprintf(sql, sizeof sql,
             "SELECT max(pageno) FROM dbstat WHERE name = '%s' AND pagetype = 'leaf'", table);
    assert_int_equal(database_open_immutable(&database, path, NULL, &f.error), ERROR_NONE);
    assert_int_equal(database_query(&database, sql, &page, &f.error), ERROR_NONE);
    database_close(&database);
    flip_bit(path, page * 4096 - 7);
}

TEST_WITH(damage_does_not_travel, setup, teardown) {
    static const char *const tables[] = {"blocks", "firsts", "due", "filter", "about", "large"};
    struct snapshot_file *file;
    char *paths[2] = {NULL};
    fill_files();
    fixture_merge_all(&f);
    assert_int_equal(try_link(&file), ERROR_NONE);
    const struct bundle_parts *parts = snapshot_file_parts(file);
    paths[0] = bundle_path(f.path, FILE_SSTABLE, parts->items[0].number);
    paths[1] = bundle_path(f.path, FILE_BLOB, parts->items[parts->n - 1].number);
    snapshot_file_close(file);
    for (unsigned i = 0; i < 6; i++) {
        damage_table(paths[i == 5], tables[i]);
        if (try_link(&file) != ERROR_CORRUPT) {
            fail_msg("damage of %s is not found", tables[i]);
        }
        damage_table(paths[i == 5], tables[i]);
    }
    mem_free(paths[0]);
    mem_free(paths[1]);
}

TEST_WITH(the_receiver_verifies_every_file, setup, teardown) {
    static const char *const tables[] = {"blocks", "firsts", "due", "filter", "about", "large"};
    struct snapshot_file *file;
    struct machine_state found;
    struct machine_options options = f.options;
    options.path = staged();
    fill_files();
    fixture_merge_all(&f);
    assert_int_equal(try_link(&file), ERROR_NONE);
    snapshot_copy(file, staged());
    assert_int_equal(bundle_unpack(staged(), &f.error), ERROR_NONE);
    const struct bundle_parts *parts = snapshot_file_parts(file);
    for (unsigned i = 0; i < 6; i++) {
        const struct bundle_part *part = &parts->items[i == 5 ? parts->n - 1 : 0];
        char *path = bundle_path(staged(), part->kind, part->number);
        damage_table(path, tables[i]);
        assert_int_equal(machine_verify(&options, &found, &f.error), ERROR_CORRUPT);
        damage_table(path, tables[i]);
        mem_free(path);
    }
    assert_int_equal(machine_verify(&options, &found, &f.error), ERROR_NONE);
    snapshot_file_close(file);
    assert_int_equal(lsm_remove_files(staged(), &f.error), ERROR_NONE);
}

TEST_WITH(a_corrupt_value_of_a_legacy_file_is_not_converted_or_exported, setup, teardown) {
    fill_files();
    make_old_form(&f);
    fixture_open(&f);
    char *path = bundle_path(f.path, FILE_BLOB, 0);
    damage_table(path, "large");
    mem_free(path);
    enum error_code code = ERROR_NONE;
    for (bool did_work = true; did_work && code == ERROR_NONE;) {
        code = machine_compact(f.machine, true, &did_work, &f.error);
        assert_int_equal(machine_save_manifest(f.machine, &f.error), ERROR_NONE);
    }
    assert_int_equal(code, ERROR_CORRUPT);
    assert_int_equal(machine_export(f.machine, staged(), &f.error), ERROR_CORRUPT);
    assert_int_equal(access(staged(), F_OK), -1);
}

TEST_WITH(what_is_no_bundle_is_refused, setup, teardown) {
    struct bundle_parts parts = {0};
    struct buffer bytes = {0};
    bundle_parts_add(&parts, (struct bundle_part){.number = 1, .size = 1 << 30});
    bundle_put_trailer(&parts, &bytes);
    for (size_t from = 0; from < bytes.size; from++) {
        FILE *out = fopen(staged(), "wb");
        assert_int_equal(fwrite(bytes.data + from, 1, bytes.size - from, out), bytes.size - from);
        assert_int_equal(fclose(out), 0);
        assert_int_equal(bundle_unpack(staged(), &f.error), ERROR_CORRUPT);
    }
    bundle_parts_free(&parts);
    buffer_free(&bytes);
}

/* --- locks ------------------------------------------------------------------------------------ */

/* What another process sees. */
static void assert_locked(const char *after) {
    enum { SHARED_LOCK = 0x40000000 + 2, SHARED_SIZE = 510 };
    pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct flock lock = {.l_type = F_WRLCK, .l_start = SHARED_LOCK, .l_len = SHARED_SIZE};
        int fd = open(f.path, O_RDWR);
        bool locked = fd >= 0 && fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
        _exit(locked ? 0 : 1);
    }
    int status;
    assert_int_equal(waitpid(child, &status, 0), child);
    if (!WIFEXITED(status) || WEXITSTATUS(status) != 0) {
        fail_msg("SQLite's lock is gone after: %s", after);
    }
}

TEST_WITH(locks_stay, setup, teardown) {
    struct machine_export *export = NULL;
    struct machine_state verified;
    struct machine_options options = f.options;
    options.path = staged();
    assert_locked("open");
    fill("p", 500, slice_of("value"), 1, 0);
    assert_locked("commit");
    fixture_merge_all(&f);
    assert_locked("merge");
    assert_int_equal(machine_export_begin(f.machine, &export, &f.error), ERROR_NONE);
    assert_locked("the beginning of a snapshot");
    assert_int_equal(machine_export_write(export, staged(), &f.error), ERROR_NONE);
    machine_export_end(export);
    assert_locked("snapshot");
    assert_int_equal(machine_verify(&options, &verified, &f.error), ERROR_NONE);
    assert_locked("verify");
    assert_int_equal(machine_check(f.machine, &f.error), ERROR_NONE);
    assert_locked("check");
    machine_close(f.machine);
    assert_int_equal(machine_replace(&f.options, staged(), &f.error), ERROR_NONE);
    fixture_open(&f);
    assert_locked("install");
}
