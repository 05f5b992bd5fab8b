/* Rows in sorted files against a plain map, with flushes, compactions, snapshots and new starts
 * between the operations. Run it with a seed as its argument to repeat a failure. */
#include <stdlib.h>
#include <unistd.h>

#include "tests/unit/test.h"

#define CHECK(condition) assert_true(condition)
#include "tests/unit/node/lsm/rows_model.h"

static char dir[64];
static char path[80];
static struct model_test test;
static struct model flushed;

static struct {
    struct lsm_snapshot *snapshot;
    struct model model;
} pinned;

/* Where syncs are free, if there is such a place. */
static void make_dir(void) {
    snprintf(dir, sizeof dir, "%s/test-rows-XXXXXX",
             access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    assert_non_null(mkdtemp(dir));
    snprintf(path, sizeof path, "%s/shard.db", dir);
}

static void remove_dir(void) {
    char command[80];
    snprintf(command, sizeof command, "rm -r %s", dir);
    assert_int_equal(system(command), 0);
}

static void merge_some(void) {
    for (uint64_t n = prng_below(&test.prng, 6); n > 0; n--) {
        bool did_work;
        struct error error = {0};
        model_check_code(lsm_compact(test.rows, prng_below(&test.prng, 2) == 0, &did_work, &error),
                         &error);
        if (lsm_manifest_is_stale(test.rows) && prng_below(&test.prng, 3) > 0) {
            CHECK(model_end_flush(&test, 0));
        }
    }
}

/* A flush is refused at 64 runs, which some seeds reach. Compaction must get out of that state. */
static void compact_if_full(void) {
    struct lsm_stats stats;
    lsm_stats(test.rows, &stats);
    while (stats.runs >= 64 && lsm_compaction_is_behind(test.rows)) {
        bool did_work;
        CHECK(model_end_flush(&test, 0));
        assert_int_equal(lsm_compact(test.rows, false, &did_work, NULL), ERROR_NONE);
        assert_true(did_work || !lsm_compaction_is_behind(test.rows));
    }
}

/* Operations go on while the flush is written. */
static void flush(void) {
    compact_if_full();
    struct model point = test.now;
    lsm_flush_begin(test.rows);
    for (uint64_t n = prng_below(&test.prng, 40); n > 0; n--) {
        model_change(&test);
        model_check_walk(&test);
    }
    model_expire(&test);
    if (prng_below(&test.prng, 4) == 0) {
        lsm_manifest_end(test.rows, false);
        return;
    }
    assert_int_equal(lsm_flush_write(test.rows, NULL), ERROR_NONE);
    model_change(&test);
    if (prng_below(&test.prng, 4) == 0) {
        model_sql(&test, "BEGIN IMMEDIATE");
        assert_int_equal(lsm_manifest_write(test.rows, NULL), ERROR_NONE);
        model_sql(&test, "ROLLBACK");
        lsm_manifest_end(test.rows, false);
        CHECK(model_end_flush(&test, 0));
        return;
    }
    CHECK(model_end_flush(&test, point.entry));
    flushed = point;
}

static void reopen(void) {
    if (pinned.snapshot == NULL) {
        model_close(&test);
        model_open(&test, path);
        test.now = flushed;
    }
}

static sqlite3 *open_old_form(const char *name) {
    sqlite3 *old;
    assert_int_equal(sqlite3_open(name, &old), SQLITE_OK);
    int rc = sqlite3_exec(
        old,
        "PRAGMA application_id = 0x494b5653; PRAGMA user_version = 3;"
        "CREATE TABLE kv (project INTEGER NOT NULL, epoch INTEGER NOT NULL, key BLOB NOT NULL,"
        " version INTEGER NOT NULL, expires_at INTEGER NOT NULL, hash INTEGER NOT NULL,"
        " size INTEGER NOT NULL, large INTEGER NOT NULL, value BLOB,"
        " PRIMARY KEY (project, epoch, key)) WITHOUT ROWID;"
        "CREATE INDEX kv_expiry ON kv (project, epoch, expires_at, key) WHERE expires_at > 0;"
        "CREATE TABLE projects (id, name, epoch);"
        "CREATE TABLE large (id INTEGER PRIMARY KEY, value BLOB NOT NULL)",
        NULL, NULL, NULL);
    assert_int_equal(rc, SQLITE_OK);
    assert_int_equal(sqlite3_exec(old, lsm_legacy_type_column, NULL, NULL, NULL), SQLITE_OK);
    return old;
}

static void check_exported(sqlite3 *old, const struct model *model) {
    sqlite3_stmt *get;
    char text[MODEL_KEY_SIZE];
    int rc = sqlite3_prepare_v2(old,
                                "SELECT project, epoch, key, version, size, coalesce(kv.value, "
                                "large.value) FROM kv LEFT JOIN large ON large.id = large "
                                "ORDER BY project, epoch, key",
                                -1, &get, NULL);
    assert_int_equal(rc, SQLITE_OK);
    for (unsigned i = 0; i < MODEL_PROJECTS * MODEL_KEYS; i++) {
        const struct model_row *row = &model->rows[i / MODEL_KEYS][i % MODEL_KEYS];
        if (!row->exists) {
            continue;
        }
        assert_int_equal(sqlite3_step(get), SQLITE_ROW);
        assert_int_equal(sqlite3_column_int64(get, 0), i / MODEL_KEYS + 1);
        assert_int_equal(sqlite3_column_int64(get, 1), model->epochs[i / MODEL_KEYS]);
        struct slice key = model_key(i % MODEL_KEYS, text);
        assert_int_equal(sqlite3_column_bytes(get, 2), key.size);
        assert_int_equal(sqlite3_column_int64(get, 3), row->version);
        assert_int_equal(sqlite3_column_int64(get, 4), row->size);
        assert_int_equal(sqlite3_column_bytes(get, 5), row->size);
        if (row->size > 0) {
            assert_memory_equal(sqlite3_column_blob(get, 5), model_value(&test, row).data,
                                row->size);
        }
    }
    assert_int_equal(sqlite3_step(get), SQLITE_DONE);
    sqlite3_finalize(get);
}

/* Takes a snapshot, or looks whether the one that was taken still says what it did. */
static void use_snapshot(void) {
    if (pinned.snapshot == NULL) {
        pinned.snapshot = lsm_snapshot_take(test.rows);
        pinned.model = flushed;
        return;
    }
    struct error error = {0};
    sqlite3 *old = open_old_form(":memory:");
    model_check_code(lsm_snapshot_export(pinned.snapshot, old, &error), &error);
    check_exported(old, &pinned.model);
    assert_int_equal(sqlite3_close(old), SQLITE_OK);
    lsm_snapshot_release(pinned.snapshot);
    pinned.snapshot = NULL;
}

static void flush_all(void) {
    compact_if_full();
    lsm_flush_begin(test.rows);
    CHECK(lsm_flush_write(test.rows, NULL) == ERROR_NONE);
    CHECK(model_end_flush(&test, test.now.entry));
    flushed = test.now;
}

/* Once compactions are through, little is left of what was written over, deleted or cleared. */
static void check_room(void) {
    uint64_t bytes = 0;
    struct lsm_stats figures;
    bool did_work = true;
    flush_all();
    while (did_work || lsm_manifest_is_stale(test.rows)) {
        CHECK(lsm_compact(test.rows, true, &did_work, NULL) == ERROR_NONE);
        CHECK(!lsm_manifest_is_stale(test.rows) || model_end_flush(&test, 0));
    }
    for (unsigned i = 0; i < MODEL_PROJECTS * MODEL_KEYS; i++) {
        const struct model_row *row = &test.now.rows[i / MODEL_KEYS][i % MODEL_KEYS];
        bytes += row->exists ? row->size + 30 : 0;
    }
    lsm_stats(test.rows, &figures);
    print_message("%u runs, %u files, %llu KB for %llu KB\n", figures.runs, figures.files,
                  (unsigned long long)figures.file_bytes / 1000, (unsigned long long)bytes / 1000);
    assert_true(figures.file_bytes < bytes / 10 * 13 + 400000);
    /* The margin above would hide several such files, which are far larger in a real shard. Only a
     * restart may leave any. */
    assert_in_range(model_partly_compacted_bytes(&test), 0, test.interrupted_bytes);
}

static void operate(unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        uint64_t pick = prng_below(&test.prng, 10000);
        if (pick < 9000) {
            model_change(&test);
        } else if (pick < 9400) {
            model_check_walk(&test);
        } else if (pick < 9500) {
            model_expire(&test);
        } else if (pick < 9700) {
            flush();
        } else if (pick < 9900) {
            merge_some();
        } else if (pick < 9940) {
            use_snapshot();
        } else if (pick < 9960) {
            reopen();
        } else {
            model_check_all(&test);
        }
    }
    if (pinned.snapshot != NULL) {
        use_snapshot();
    }
}

/* Reopening files all the time makes operations five times slower. */
static bool has_tiny_cache(uint64_t seed) {
    return seed % 3 == 2;
}

static void begin(uint64_t seed) {
    memset(&test.now, 0, sizeof test.now);
    memset(&flushed, 0, sizeof flushed);
    prng_seed(&test.prng, seed);
    make_dir();
    test.files = file_cache_new(has_tiny_cache(seed) ? 2 + (unsigned)(seed % 8) : 1000);
    model_open(&test, path);
    test.most_value = 100000;
}

static void end(void) {
    check_room();
    model_check_all(&test);
    model_close(&test);
    file_cache_free(test.files);
    remove_dir();
}

TEST(rows_are_what_a_map_says) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(2, 5); seed++) {
        begin(seed);
        operate(has_tiny_cache(seed) ? 4000 : 20000);
        end();
    }
}

/* The shard as an earlier release would have it, and the rows are opened anew with that. */
static void go_through_old_form(void) {
    char old_path[100];
    struct error error = {0};
    snprintf(old_path, sizeof old_path, "%s-old", path);
    flush_all();
    struct lsm_snapshot *snapshot = lsm_snapshot_take(test.rows);
    sqlite3 *old = open_old_form(old_path);
    model_check_code(lsm_snapshot_export(snapshot, old, &error), &error);
    lsm_snapshot_release(snapshot);
    assert_int_equal(sqlite3_close(old), SQLITE_OK);
    model_close(&test);
    assert_int_equal(unlink(path), 0);
    model_open(&test, path);
    model_check_code(lsm_adopt_legacy(test.rows, old_path, &error), &error);
    CHECK(model_end_flush(&test, test.now.entry));
    assert_int_equal(unlink(old_path), 0);
    flushed = test.now;
}

TEST(rows_of_the_old_form_are_the_oldest) {
    uint64_t first = tests_seed();
    for (uint64_t seed = first; seed < first + tests_rounds(1, 3); seed++) {
        begin(seed);
        operate(3000);
        go_through_old_form();
        model_check_all(&test);
        operate(5000);
        end();
    }
}

/* Sixteen values of 1 MiB and one of 16, while small rows are merged again and again. */
TEST(merges_leave_large_values_where_they_are) {
    enum { LARGE = 16, FLUSHES = 60 };
    struct lsm_stats figures;
    begin(1);
    for (unsigned i = 0; i <= LARGE; i++) {
        struct model_row *row = &test.now.rows[0][i * 20];
        char text[MODEL_KEY_SIZE];
        *row = (struct model_row){
            .exists = true, .size = i < LARGE ? 1 * MIB : 16 * MIB, .version = i, .seed = i};
        struct row put = model_row_as_stored(row);
        lsm_put(test.rows, model_place(&test.now, 0, i * 20, text), true, &put,
                model_value(&test, row));
    }
    flush_all();
    test.most_value = 300;
    for (unsigned i = 0; i < FLUSHES; i++) {
        for (unsigned k = 0; k < 100; k++) {
            struct model_row *row = &test.now.rows[1][prng_below(&test.prng, MODEL_KEYS)];
            char text[MODEL_KEY_SIZE];
            *row = (struct model_row){.exists = true, .size = 200, .version = ++test.now.entry};
            struct row put = model_row_as_stored(row);
            unsigned at = (unsigned)(row - test.now.rows[1]);
            lsm_put(test.rows, model_place(&test.now, 1, at, text), true, &put,
                    model_value(&test, row));
        }
        flush_all();
        merge_some();
    }
    lsm_stats(test.rows, &figures);
    assert_true(figures.written_bytes > 32 * MIB);
    assert_true(figures.written_bytes < 40 * MIB);
    end();
}
