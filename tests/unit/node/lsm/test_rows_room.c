/* The room that rows take on the disk: what compactions give back, and files that are used again.
 */
#include <fcntl.h>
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

enum { ROWS = MODEL_PROJECTS * MODEL_KEYS, SIZE = 1000, ROWS_OF_FLUSH = 40, HELD_MAX = 1000 };

static char dir[64];
static char path[80];
static struct model_test test;

/* Every file of rows that there was. While it is open, no other one gets its inode. */
static struct {
    int fds[HELD_MAX];
    ino_t inodes[HELD_MAX];
    unsigned n;
} held;

static uint64_t free_bytes;

int statvfs(const char *file, struct statvfs *disk) {
    *disk = (struct statvfs){.f_frsize = KIB, .f_bavail = free_bytes / KIB};
    return access(file, F_OK);
}

static void put(unsigned at, uint32_t size) {
    char text[MODEL_KEY_SIZE];
    struct model_row *row = &test.now.rows[at / MODEL_KEYS][at % MODEL_KEYS];
    struct internal_key place = model_place(&test.now, at / MODEL_KEYS, at % MODEL_KEYS, text);
    model_look(&test, place, row);
    test.now.entry++;
    *row = (struct model_row){
        .exists = true, .size = size, .version = test.now.entry, .seed = test.now.entry};
    struct row stored = model_row_as_stored(row);
    lsm_put(test.rows, place, true, &stored, model_value(&test, row));
}

static void remove_row(unsigned at) {
    char text[MODEL_KEY_SIZE];
    struct model_row *row = &test.now.rows[at / MODEL_KEYS][at % MODEL_KEYS];
    struct internal_key place = model_place(&test.now, at / MODEL_KEYS, at % MODEL_KEYS, text);
    model_look(&test, place, row);
    test.now.entry++;
    lsm_delete(test.rows, place, row->exists);
    *row = (struct model_row){0};
}

static void hold(const char *file, ino_t inode) {
    for (unsigned i = 0; i < held.n; i++) {
        if (held.inodes[i] == inode) {
            return;
        }
    }
    assert_true(held.n < HELD_MAX);
    held.fds[held.n] = open(file, O_PATH);
    held.inodes[held.n++] = inode;
}

static glob_t files_of_rows(void) {
    char pattern[100];
    glob_t found;
    snprintf(pattern, sizeof pattern, "%s-[rv]*", path);
    assert_int_equal(glob(pattern, 0, NULL, &found), 0);
    return found;
}

static uint64_t room(void) {
    uint64_t bytes = 0;
    glob_t found = files_of_rows();
    for (size_t i = 0; i < found.gl_pathc; i++) {
        struct stat info;
        assert_int_equal(stat(found.gl_pathv[i], &info), 0);
        bytes += (uint64_t)info.st_size;
        hold(found.gl_pathv[i], info.st_ino);
    }
    globfree(&found);
    return bytes;
}

static uint64_t listed_bytes(void) {
    struct lsm_stats figures;
    lsm_stats(test.rows, &figures);
    return figures.file_bytes;
}

static void flush(void) {
    lsm_flush_begin(test.rows);
    CHECK(lsm_flush_write(test.rows, NULL) == ERROR_NONE);
    CHECK(model_end_flush(&test, test.now.entry));
}

/* Returns the most room that files took. */
static uint64_t merge(bool is_idle) {
    uint64_t most = room();
    for (bool did_work = true; did_work;) {
        CHECK(lsm_compact(test.rows, is_idle, &did_work, NULL) == ERROR_NONE);
        uint64_t now = room();
        most = now > most ? now : most;
        CHECK(!lsm_manifest_is_stale(test.rows) || model_end_flush(&test, 0));
    }
    return most;
}

static uint64_t overwrite(unsigned flushes) {
    uint64_t most = 0;
    for (unsigned i = 0; i < flushes; i++) {
        for (unsigned k = 0; k < ROWS_OF_FLUSH; k++) {
            put((unsigned)prng_below(&test.prng, ROWS), SIZE);
        }
        flush();
        uint64_t now = merge(false);
        most = now > most ? now : most;
    }
    return most;
}

static int setup(void **state) {
    (void)state;
    snprintf(dir, sizeof dir, "%s/test-rows-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/shard.db", dir);
    memset(&test.now, 0, sizeof test.now);
    prng_seed(&test.prng, 1);
    free_bytes = GIB;
    model_open(&test, path);
    for (unsigned at = 0; at < ROWS; at++) {
        put(at, SIZE);
    }
    flush();
    return 0;
}

static int teardown(void **state) {
    (void)state;
    lsm_shrink(test.rows, 0);
    model_check_all(&test);
    model_close(&test);
    while (held.n > 0) {
        close(held.fds[--held.n]);
    }
    assert_int_equal(files_remove_all(dir, "/shard", NULL), ERROR_NONE);
    return rmdir(dir);
}

TEST_WITH(a_few_large_values_that_become_small_give_their_room_back, setup, teardown) {
    uint64_t small = room();
    for (unsigned at = 0; at < 4; at++) {
        put(at, 2 * MIB);
    }
    flush();
    (void)merge(true);
    assert_true(room() > small + 8 * MIB);
    for (unsigned at = 0; at < 4; at++) {
        put(at, 10);
    }
    flush();
    model_close(&test);
    model_open(&test, path);
    (void)merge(false);
    assert_true(room() < small / 10 * 13);
}

TEST_WITH(files_of_values_are_joined_only_where_the_disk_has_room, setup, teardown) {
    test.rows->options.file_bytes = 16 * MIB;
    for (unsigned at = 0; at < 8; at++) {
        put(at, MIB);
        flush();
    }
    uint64_t before = room();
    free_bytes = 10 * MIB;
    assert_true(merge(true) < before + 2 * MIB);
    free_bytes = 40 * MIB;
    assert_true(merge(true) > before + 7 * MIB);
}

TEST_WITH(values_whose_copy_does_not_fit_let_others_give_room_back, setup, teardown) {
    test.rows->options.file_bytes = 16 * MIB;
    for (unsigned at = 0; at < 10; at++) {
        put(at, MIB);
        if (at == 7 || at == 9) {
            flush();
        }
    }
    for (unsigned at = 5; at < 10; at++) {
        put(at, 10);
    }
    flush();
    uint64_t before = room();
    free_bytes = 3 * MIB;
    assert_in_range(merge(true), before, before + free_bytes);
    assert_in_range(before - room(), MIB, 3 * MIB);
    free_bytes = 6 * MIB;
    (void)merge(true);
    assert_in_range(before - room(), 4 * MIB, 6 * MIB);
}

TEST_WITH(the_steps_of_a_merge_are_as_short_as_a_full_disk_needs_them, setup, teardown) {
    for (unsigned at = 0; at < ROWS; at++) {
        put(at, SIZE);
    }
    flush();
    uint64_t before = room();
    free_bytes = 112 * KIB;
    assert_in_range(merge(true), before, before + free_bytes);
    assert_true(room() < before / 10 * 6);
}

/* Leaves one file with the first `n` rows and the last row, and a newer run with the next
 * `n_appended` rows. The steps of their compaction can end in the gap before the last row. */
static void append_before_last_row(unsigned n, unsigned n_appended) {
    for (unsigned at = 0; at < ROWS; at++) {
        if (at < n || at == ROWS - 1) {
            put(at, SIZE);
        } else {
            remove_row(at);
        }
    }
    flush();
    (void)merge(true);
    for (unsigned at = n; at < n + n_appended; at++) {
        put(at, SIZE);
    }
    flush();
}

TEST_WITH(a_compaction_finishes_every_file_that_it_has_begun, setup, teardown) {
    for (unsigned n = 4; n < 40; n += 7) {
        for (unsigned n_appended = 30; n_appended < 150; n_appended += 17) {
            append_before_last_row(n, n_appended);
            (void)merge(false);
            assert_int_equal(model_partly_compacted_bytes(&test), 0);
        }
    }
}

/* A restart after each step loses the plan, which is not in the manifest. */
static void merge_with_restarts(void) {
    for (bool did_work = true; did_work;) {
        CHECK(lsm_compact(test.rows, false, &did_work, NULL) == ERROR_NONE);
        CHECK(!lsm_manifest_is_stale(test.rows) || model_end_flush(&test, 0));
        model_close(&test);
        model_open(&test, path);
    }
}

/* The copy could take the last free space, which a later deletion or clear needs. */
TEST_WITH(an_interrupted_file_is_not_copied_until_a_compaction_is_due, setup, teardown) {
    unsigned n_interrupted = 0;
    for (unsigned n_appended = 10; n_appended < 100; n_appended++) {
        append_before_last_row(20, n_appended);
        merge_with_restarts();
        if (test.rows->current->n_runs > 1 || test.interrupted_bytes == 0) {
            continue;
        }
        n_interrupted++;
        (void)merge(true);
        assert_int_equal(model_partly_compacted_bytes(&test), test.interrupted_bytes);

        /* No tombstone lies in the rest of the file, but the compaction ends next to it. */
        for (unsigned at = 0; at < 20 + n_appended; at++) {
            remove_row(at);
        }
        flush();
        (void)merge(true);
        assert_int_equal(model_partly_compacted_bytes(&test), 0);
        assert_int_equal(test.rows->current->n_parts, 1);
        assert_int_equal(test.rows->current->parts[0].file->sstable.meta.rows, 1);
    }
    assert_true(n_interrupted > 0);
}

TEST_WITH(a_value_that_shrinks_and_grows_has_nothing_merged, setup, teardown) {
    uint64_t before = room();
    for (unsigned i = 0; i < 10000; i++) {
        put(7, i % 2 == 0 ? 10 : SIZE);
    }
    flush();
    assert_true(merge(true) < before + 64 * KIB);
}

TEST_WITH(files_are_used_again_while_rows_change_and_go_at_rest, setup, teardown) {
    struct lsm_stats before;
    struct lsm_stats after;
    uint64_t at_rest = room();
    (void)overwrite(40);
    unsigned n_files = held.n;
    lsm_stats(test.rows, &before);
    assert_true(overwrite(100) < 2 * at_rest);
    lsm_stats(test.rows, &after);
    uint64_t n_written = (after.written_bytes - before.written_bytes) / (100 * KIB);
    print_message("%u new files, %llu written\n", held.n - n_files, (unsigned long long)n_written);
    assert_true(held.n - n_files < n_written / 2);
    (void)merge(true);
    assert_int_equal(room(), listed_bytes());
}

TEST_WITH(writes_that_heed_only_the_brake_leave_less_than_twice_the_room, setup, teardown) {
    uint64_t at_rest = room();
    uint64_t most = 0;
    for (unsigned i = 0; i < 100; i++) {
        for (unsigned k = 0; k < ROWS_OF_FLUSH; k++) {
            put((unsigned)prng_below(&test.prng, ROWS), SIZE);
        }
        flush();
        most = listed_bytes() > most ? listed_bytes() : most;
        while (lsm_compaction_is_behind(test.rows)) {
            bool did_work;
            CHECK(lsm_compact(test.rows, false, &did_work, NULL) == ERROR_NONE && did_work);
            CHECK(!lsm_manifest_is_stale(test.rows) || model_end_flush(&test, 0));
        }
    }
    print_message("%u %% of the room at rest\n", (unsigned)(most * 100 / at_rest));
    assert_in_range(most * 100 / at_rest, 150, 199);
}

/* Flushes so many hundredths of the rows at a time, until a compaction. Returns the runs that it
 * leaves. */
static unsigned runs_after_first_merge(unsigned percent, unsigned *flushes) {
    struct lsm_stats figures = {.runs = 1};
    for (*flushes = 0; figures.runs == *flushes + 1; ++*flushes) {
        for (unsigned k = 0; k < ROWS * percent / 100; k++) {
            put(k * 100 / percent, SIZE);
        }
        flush();
        (void)merge(false);
        lsm_stats(test.rows, &figures);
    }
    return figures.runs;
}

TEST_WITH(eight_small_runs_become_one, setup, teardown) {
    unsigned flushes;
    assert_int_equal(runs_after_first_merge(1, &flushes), 2);
    assert_int_equal(flushes, 8);
}

TEST_WITH(runs_wait_for_the_merge_of_all_when_that_is_near, setup, teardown) {
    unsigned flushes;
    assert_int_equal(runs_after_first_merge(5, &flushes), 1);
    assert_in_range(flushes, 9, 14);
}

/* Such a shard never rests. */
TEST_WITH(files_do_not_wait_for_ever_beside_a_trickle_of_writes, setup, teardown) {
    while (room() < listed_bytes() + 200 * KIB) {
        (void)overwrite(1);
    }
    for (unsigned i = 0; i < 5; i++) {
        put(0, SIZE);
        flush();
        (void)merge(false);
    }
    assert_true(room() < listed_bytes() + 200 * KIB);
}

static uint64_t sum_of(const char *file) {
    static uint8_t bytes[1 << 20];
    int fd = open(file, O_RDONLY);
    ssize_t size = read(fd, bytes, sizeof bytes);
    assert_true(size > 0);
    close(fd);
    return digest_bytes(0, slice_make(bytes, (size_t)size));
}

TEST_WITH(a_file_with_a_second_name_is_not_used_again, setup, teardown) {
    enum { LINKED = 8 };
    char names[LINKED][100];
    uint64_t sums[LINKED];
    glob_t found = files_of_rows();
    for (unsigned i = 0; i < LINKED; i++) {
        snprintf(names[i], sizeof names[i], "%s.linked%u", path, i);
        assert_int_equal(link(found.gl_pathv[i], names[i]), 0);
        sums[i] = sum_of(names[i]);
    }
    (void)overwrite(40);
    for (unsigned i = 0; i < LINKED; i++) {
        assert_false(files_exists(found.gl_pathv[i], ""));
        assert_int_equal(sum_of(names[i]), sums[i]);
    }
    globfree(&found);
}

static int count_blocks(sqlite3 *reader) {
    sqlite3_stmt *get;
    CHECK(sqlite3_prepare_v2(reader, "SELECT count(*) FROM blocks", -1, &get, NULL) == SQLITE_OK);
    CHECK(sqlite3_step(get) == SQLITE_ROW);
    int n = sqlite3_column_int(get, 0);
    sqlite3_finalize(get);
    return n;
}

TEST_WITH(a_reader_from_outside_holds_up_no_flush_or_merge, setup, teardown) {
    enum { READERS = 8 };
    sqlite3 *readers[READERS];
    glob_t found = files_of_rows();
    for (unsigned i = 0; i < READERS; i++) {
        CHECK(sqlite3_open_v2(found.gl_pathv[i], &readers[i], SQLITE_OPEN_READONLY, NULL) ==
              SQLITE_OK);
        CHECK(sqlite3_exec(readers[i], "BEGIN", NULL, NULL, NULL) == SQLITE_OK);
        assert_true(count_blocks(readers[i]) > 0);
    }
    (void)overwrite(40);
    for (unsigned i = 0; i < READERS; i++) {
        assert_false(files_exists(found.gl_pathv[i], ""));
        CHECK(sqlite3_close(readers[i]) == SQLITE_OK);
    }
    globfree(&found);
}

int main(void) {
    int failed = tests_run(NULL, NULL);
    buffer_free(&test.value);
    return failed;
}
