/* Blob files: the bytes that operations write, and the space that compaction needs and frees. */
#include <glob.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "node/lsm/lsm_internal.h"
#include "os/files.h"
#include "tests/unit/test.h"

#define CHECK(condition) assert_true(condition)
#include "tests/unit/node/lsm/rows_model.h"

enum { ROWS = MODEL_PROJECTS * MODEL_KEYS, SIZE = 6144, DATA = ROWS * SIZE, BLOB_FILE = 256 << 10 };

static char dir[64];
static char path[80];
static struct model_test test;
static uint64_t disk_bytes;
static uint64_t peak_bytes;

static uint64_t used_bytes(void) {
    char pattern[100];
    glob_t found = {0};
    uint64_t bytes = 0;
    snprintf(pattern, sizeof pattern, "%s/*.db-[rv]*", dir);
    (void)glob(pattern, GLOB_NOSORT, NULL, &found);
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat info;
        assert_int_equal(stat(found.gl_pathv[i], &info), 0);
        bytes += (uint64_t)info.st_size / info.st_nlink;
    }
    globfree(&found);
    peak_bytes = bytes > peak_bytes ? bytes : peak_bytes;
    return bytes;
}

int statvfs(const char *file, struct statvfs *disk) {
    uint64_t used = used_bytes();
    *disk = (struct statvfs){.f_frsize = 1, .f_bavail = disk_bytes > used ? disk_bytes - used : 0};
    return access(file, F_OK);
}

static void leave_free(uint64_t bytes) {
    peak_bytes = 0;
    disk_bytes = used_bytes() + bytes;
}

static uint64_t written_bytes(void) {
    struct lsm_stats figures;
    lsm_stats(test.rows, &figures);
    return figures.written_bytes;
}

static int64_t query(const char *sql) {
    int64_t result = -1;
    assert_int_equal(database_query(&test.rows->shard, sql, &result, NULL), ERROR_NONE);
    return result;
}

/* ---- operations ---- */

struct target {
    struct model_row *row;
    struct internal_key place;
    struct memtable_row *kept;
};

static struct target find(unsigned at) {
    static char text[MODEL_KEY_SIZE];
    struct target target = {.row = &test.now.rows[at / MODEL_KEYS][at % MODEL_KEYS],
                            .place =
                                model_place(&test.now, at / MODEL_KEYS, at % MODEL_KEYS, text)};
    CHECK(lsm_get(test.rows, target.place, false, &target.kept, NULL) == ERROR_NONE);
    return target;
}

static void put(unsigned at, uint32_t size) {
    struct target target = find(at);
    *target.row = (struct model_row){.exists = true, .size = size, .seed = ++test.now.entry};
    struct row stored = model_row_as_stored(target.row);
    lsm_put(test.rows, target.place, target.kept != NULL, &stored, model_value(&test, target.row));
}

static void renew(unsigned at) {
    struct target target = find(at);
    target.row->expires_at_ms = ++test.now.entry;
    struct row stored = model_row_as_stored(target.row);
    lsm_update_metadata(test.rows, target.kept, &stored);
}

static void erase(unsigned at) {
    struct target target = find(at);
    *target.row = (struct model_row){0};
    lsm_delete(test.rows, target.place, true);
}

static void for_every(unsigned stride, void (*operation)(unsigned at)) {
    for (unsigned at = 0; at < ROWS; at += stride) {
        operation(at);
    }
}

static void put_all(uint32_t size) {
    for (unsigned at = 0; at < ROWS; at++) {
        put(at, size);
    }
}

static void begin_flush(void) {
    lsm_flush_begin(test.rows);
    CHECK(lsm_flush_write(test.rows, NULL) == ERROR_NONE);
}

static void flush(void) {
    begin_flush();
    CHECK(model_end_flush(&test, test.now.entry));
    while (lsm_mark_flushed_clean(test.rows)) {
    }
}

static bool step(bool is_idle) {
    bool did_work;
    struct error error = {0};
    model_check_code(lsm_compact(test.rows, is_idle, &did_work, &error), &error);
    if (lsm_manifest_is_stale(test.rows)) {
        (void)used_bytes();
        CHECK(model_end_flush(&test, 0));
    }
    return did_work;
}

static void compact(bool is_idle) {
    while (step(is_idle)) {
    }
}

static void open_rows(const char *file) {
    model_open(&test, file);
    test.rows->options.file_bytes = 2 * (uint64_t)BLOB_FILE;
}

static void reopen(const char *file) {
    model_close(&test);
    open_rows(file);
}

static int setup(void **state) {
    (void)state;
    snprintf(dir, sizeof dir, "%s/test-blobs-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/shard.db", dir);
    memset(&test.now, 0, sizeof test.now);
    prng_seed(&test.prng, 1);
    leave_free(GIB);
    open_rows(path);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    model_check_all(&test);
    reopen(path);
    model_check_all(&test);
    model_close(&test);
    assert_int_equal(files_remove_all(dir, "/shard", NULL), ERROR_NONE);
    return rmdir(dir);
}

/* ---- changes of expiry ---- */

static void assert_flush_writes_no_values(void) {
    uint64_t before = written_bytes();
    flush();
    compact(true);
    assert_in_range(written_bytes() - before, 1, ROWS * 200);
}

TEST_WITH(renewing_a_cached_value_does_not_rewrite_it, setup, teardown) {
    put_all(SIZE);
    flush();
    for_every(1, renew);
    assert_flush_writes_no_values();

    reopen(path);
    for (unsigned at = 0; at < ROWS; at++) {
        model_check_one(&test, at / MODEL_KEYS, at % MODEL_KEYS);
        renew(at);
    }
    assert_flush_writes_no_values();
}

TEST_WITH(renewing_a_value_during_its_flush_does_not_rewrite_it, setup, teardown) {
    put_all(SIZE);
    begin_flush();
    for_every(2, renew);
    put(0, SIZE); /* These two rows must not inherit the flushed value. */
    put(1, SIZE);
    renew(1);
    CHECK(model_end_flush(&test, test.now.entry));
    CHECK(lsm_mark_flushed_clean(test.rows));
    for_every(3, renew);
    assert_flush_writes_no_values();
}

TEST_WITH(rows_do_not_refer_to_the_values_of_a_failed_flush, setup, teardown) {
    put_all(SIZE);
    begin_flush();
    for_every(2, renew);
    lsm_manifest_end(test.rows, false);
    flush();
    for_every(1, renew);
    assert_flush_writes_no_values();
}

TEST_WITH(renewing_large_values_does_not_compact_other_rows, setup, teardown) {
    put_all(1000);
    put(0, MIB);
    put(ROWS / 2, MIB);
    flush();
    for_every(ROWS / 2, renew);
    assert_flush_writes_no_values();
}

TEST_WITH(a_renewed_value_counts_as_garbage_once, setup, teardown) {
    put_all(SIZE);
    for (unsigned i = 0; i < 3; i++) {
        flush();
        for_every(1, renew);
    }
    for_every(12, erase);
    assert_flush_writes_no_values();
    assert_int_equal(version_blob_totals(test.rows->current).live_bytes, DATA - DATA / 12);
}

/* Compacting the newer runs reports the value, and compacting the oldest run reports it again. */
TEST_WITH(a_collected_value_does_not_cause_another_collection, setup, teardown) {
    put_all(2000);
    put(0, SIZE);
    put(1, SIZE);
    put(2, SIZE);
    flush();
    for (unsigned i = 0; i < 8; i++) {
        (i < 7 ? renew : erase)(1);
        flush();
    }
    compact(true);
    assert_int_equal(test.rows->current->n_runs, 2);
    assert_int_equal(query("SELECT sum(bytes) FROM row_values"), 2 * SIZE);
    int64_t file = query("SELECT file FROM row_values");
    for_every(2, renew);
    flush();
    compact(true);
    assert_int_equal(test.rows->current->n_runs, 1);
    assert_int_equal(query("SELECT file FROM row_values"), file);
}

/* ---- space ---- */

TEST_WITH(pages_waste_little_space_at_any_value_size, setup, teardown) {
    enum { N = 20 };
    for (uint32_t size = ROW_PACKED_MAX + 1; size < BLOB_FILE / N; size += 256) {
        uint64_t before = used_bytes();
        for (unsigned at = 0; at < N; at++) {
            put(at, size);
        }
        flush();
        uint64_t bytes =
            used_bytes() - before - test.rows->current->parts[0].file->sstable.meta.bytes;
        assert_in_range(bytes, N * size,
                        N * (size + size / BLOB_OVERHEAD_DIVISOR) + 3 * PAGE_BYTES);
    }
}

static void overwrite_some(void) {
    for (unsigned i = 0; i < ROWS / 16; i++) {
        put((unsigned)prng_below(&test.prng, ROWS), SIZE);
    }
    flush();
}

TEST_WITH(overwrites_take_less_than_twice_the_data, setup, teardown) {
    put_all(SIZE);
    flush();
    for (unsigned i = 0; i < 48; i++) {
        overwrite_some();
        compact(false);
    }
    print_message("peak %.2f, written %.2f\n", (double)peak_bytes / DATA,
                  (double)written_bytes() / DATA);
    assert_in_range(peak_bytes, DATA, 2 * DATA);
    assert_in_range(written_bytes(), 3 * DATA, 10 * DATA);
    compact(true);
    assert_in_range(used_bytes(), DATA, DATA + DATA / 4);
}

TEST_WITH(backpressure_alone_keeps_overwrites_below_twice_the_data, setup, teardown) {
    put_all(SIZE);
    flush();
    for (unsigned i = 0; i < 48; i++) {
        overwrite_some();
        while (lsm_compaction_is_behind(test.rows)) {
            CHECK(step(false));
        }
    }
    print_message("peak %.2f, written %.2f\n", (double)peak_bytes / DATA,
                  (double)written_bytes() / DATA);
    assert_in_range(peak_bytes, DATA, 2 * DATA);
}

TEST_WITH(deletes_free_space_on_a_full_disk_without_backpressure, setup, teardown) {
    put_all(SIZE);
    flush();
    for_every(2, erase);
    flush();
    leave_free(BLOB_FILE);
    while (step(true)) {
        assert_false(lsm_compaction_is_behind(test.rows));
    }
    assert_in_range(peak_bytes, DATA, disk_bytes);
    assert_in_range(used_bytes(), DATA / 2, DATA / 10 * 6);
    assert_int_equal(query("SELECT count(*) FROM row_dead"), 0);
}

TEST_WITH(two_shards_free_their_shared_files_on_a_full_disk, setup, teardown) {
    char child[100];
    char sql[140];
    put_all(SIZE);
    flush();
    for_every(2, erase);
    for_every(3, erase);
    flush();
    snprintf(child, sizeof child, "%s/shard-child.db", dir);
    snprintf(sql, sizeof sql, "VACUUM INTO '%s'", child);
    model_sql(&test, sql);
    assert_int_equal(lsm_share_files(path, child, NULL), ERROR_NONE);
    leave_free(3 * (uint64_t)BLOB_FILE);
    for (unsigned turn = 0; turn < 8; turn++) {
        reopen(turn % 2 == 0 ? path : child);
        compact(true);
    }
    assert_in_range(peak_bytes, DATA, disk_bytes);
    assert_in_range(used_bytes(), DATA / 2, DATA / 10 * 8);
}

TEST_WITH(a_step_changes_a_bounded_part_of_the_manifest, setup, teardown) {
    static const uint8_t value[ROW_PACKED_MAX + 1];
    const uint32_t n = STEP_DEAD_VALUES + 2000;
    test.rows->options.file_bytes = 4 * MIB;
    for (uint32_t i = 0; i < n; i++) {
        lsm_put(test.rows, (struct internal_key){.project = 9, .key = slice_make(&i, sizeof i)},
                false, &(struct row){0}, slice_make(value, sizeof value));
    }
    flush();
    lsm_clear(test.rows, 9, 0, n * sizeof value);
    int changes = sqlite3_total_changes(test.shard);
    uint64_t written = written_bytes();
    flush();
    assert_in_range(sqlite3_total_changes(test.shard) - changes, 1, 10);
    while (step(true)) {
        assert_in_range(sqlite3_total_changes(test.shard) - changes, 0, STEP_DEAD_VALUES + 1000);
        changes = sqlite3_total_changes(test.shard);
    }
    assert_int_equal(used_bytes(), 0);
    assert_int_equal(written_bytes(), written);
}

/* ---- legacy and oversized files ---- */

static void export_to(const char *file) {
    sqlite3 *legacy;
    struct lsm_snapshot *snapshot = lsm_snapshot_take(test.rows);
    CHECK(sqlite3_open(file, &legacy) == SQLITE_OK);
    CHECK(sqlite3_exec(legacy, "BEGIN", NULL, NULL, NULL) == SQLITE_OK);
    CHECK(sqlite3_exec(legacy, lsm_legacy_schema, NULL, NULL, NULL) == SQLITE_OK);
    CHECK(lsm_snapshot_export(snapshot, legacy, NULL) == ERROR_NONE);
    CHECK(sqlite3_exec(legacy, "COMMIT", NULL, NULL, NULL) == SQLITE_OK);
    CHECK(sqlite3_close(legacy) == SQLITE_OK);
    lsm_snapshot_release(snapshot);
}

static void restore_legacy_file(void) {
    char *legacy = files_path_with_suffix(path, ".legacy");
    put_all(SIZE);
    flush();
    export_to(legacy);
    model_close(&test);
    CHECK(lsm_remove_files(path, NULL) == ERROR_NONE && unlink(path) == 0);
    open_rows(path);
    CHECK(lsm_adopt_legacy(test.rows, legacy, NULL) == ERROR_NONE);
    CHECK(model_end_flush(&test, test.now.entry) && unlink(legacy) == 0);
    mem_free(legacy);
}

static bool has_legacy_file(void) {
    return files_exists(path, "-values-0");
}

static void convert_a_quarter(void) {
    while (written_bytes() < DATA / 4) {
        CHECK(step(false));
    }
    assert_true(has_legacy_file());
}

TEST_WITH(a_legacy_file_is_converted_in_short_steps, setup, teardown) {
    restore_legacy_file();
    for (uint64_t before = 0; step(false); before = written_bytes()) {
        assert_in_range(written_bytes() - before, 0, 2 * BLOB_FILE);
    }
    assert_false(has_legacy_file());
    assert_in_range(written_bytes(), DATA, DATA + DATA / 10);
}

TEST_WITH(values_that_die_during_a_conversion_are_collected, setup, teardown) {
    restore_legacy_file();
    convert_a_quarter();
    for_every(2, erase);
    flush();
    compact(true);
    assert_int_equal(query("SELECT sum(bytes) FROM row_values"), DATA / 2);
}

TEST_WITH(a_restart_discards_an_unfinished_conversion, setup, teardown) {
    restore_legacy_file();
    convert_a_quarter();
    reopen(path);
    compact(false);
    assert_false(has_legacy_file());
    assert_in_range(used_bytes(), DATA, DATA + DATA / 10);
}

TEST_WITH(a_conversion_gives_up_its_space_when_the_disk_fills, setup, teardown) {
    restore_legacy_file();
    uint64_t before = used_bytes();
    convert_a_quarter();
    leave_free(BLOB_FILE);
    compact(true);
    assert_true(has_legacy_file());
    assert_in_range(used_bytes(), before, before + BLOB_FILE);
    leave_free(2 * (uint64_t)DATA);
    compact(true);
    assert_false(has_legacy_file());
}

TEST_WITH(an_idle_shard_divides_an_oversized_file, setup, teardown) {
    test.rows->options.file_bytes = GIB;
    put_all(SIZE);
    flush();
    reopen(path);
    compact(false);
    assert_int_equal(query("SELECT max(bytes) FROM row_values"), DATA);
    compact(true);
    assert_in_range(query("SELECT max(bytes) FROM row_values"), SIZE, BLOB_FILE);
}

static unsigned n_connections;

static int count_connection(sqlite3 *handle, char **message, const sqlite3_api_routines *api) {
    (void)handle;
    (void)message;
    (void)api;
    n_connections++;
    return SQLITE_OK;
}

TEST_WITH(an_export_opens_interleaved_blob_files_once, setup, teardown) {
    for (unsigned first = 0; first < 2; first++) {
        for (unsigned at = first; at < 80; at += 2) {
            put(at, SIZE);
        }
        flush();
    }
    CHECK(sqlite3_auto_extension((void (*)(void))count_connection) == SQLITE_OK);
    export_to(":memory:");
    sqlite3_reset_auto_extension();
    assert_in_range(n_connections, 1, 10);
}

int main(void) {
    int failed = tests_run(NULL, NULL);
    buffer_free(&test.value);
    return failed;
}
