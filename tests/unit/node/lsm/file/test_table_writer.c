/* SQLite is the judge of the databases that are written without it. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/prng.h"
#include "node/lsm/file/btree_writer.h"
#include "node/lsm/file/immutable_db.h"
#include "tests/unit/test.h"

static char path[64];
static struct btree_writer writer;
static uint8_t noise[3 << 20];

static int setup(void **state) {
    struct prng prng;
    (void)state;
    prng_seed(&prng, 1);
    for (size_t i = 0; i < sizeof noise; i += 8) {
        bytes_put_u64(noise + i, prng_next(&prng));
    }
    snprintf(path, sizeof path, "/tmp/test-table-writer-XXXXXX");
    return close(mkstemp(path));
}

static int teardown(void **state) {
    (void)state;
    (void)unlink(path);
    return 0;
}

/* Row i has `size` + i * `growth` bytes, at least 4, and these ascend. */
struct table {
    bool is_keyed;
    bool has_small_pages;
    uint32_t n;
    size_t size;
    size_t growth;
};

static struct slice bytes_of(struct table table, uint32_t i) {
    bytes_put_u32(noise, __builtin_bswap32(i));
    return slice_make(noise, table.size + i * table.growth);
}

static uint64_t id_of(uint64_t i) {
    return i * i * i;
}

static void add(struct table table) {
    if (table.has_small_pages) {
        btree_writer_use_small_pages(&writer);
    }
    for (uint32_t i = 0; i < table.n; i++) {
        const struct column columns[] = {{.kind = COLUMN_NULL},
                                         {.kind = COLUMN_BLOB, .bytes = bytes_of(table, i)},
                                         {.kind = COLUMN_INTEGER, .integer = ~i}};
        if (table.is_keyed) {
            btree_writer_add_keyed(&writer, columns + 1, 2);
        } else {
            btree_writer_add(&writer, id_of(i), columns, 3);
        }
    }
    btree_writer_end_table(&writer, "t",
                           table.is_keyed ? "(data BLOB PRIMARY KEY, n INTEGER) WITHOUT ROWID"
                                          : "(id INTEGER PRIMARY KEY, data BLOB, n INTEGER)");
}

/* Each row is searched from the root. */
static void expect_rows(struct database *file, struct table table) {
    int64_t count = -1;
    sqlite3_stmt *get =
        immutable_db_prepare(file,
                             table.is_keyed ? "SELECT data, n FROM t WHERE data = ?2"
                                            : "SELECT data, n FROM t WHERE id = ?1",
                             NULL);
    for (uint32_t i = 0; i < table.n; i++) {
        struct slice wanted = bytes_of(table, i);
        struct slice found;
        (void)sqlite3_bind_blob64(get, 2, wanted.data, wanted.size, SQLITE_STATIC);
        assert_int_equal(immutable_db_get(file, get, id_of(i), &found, NULL), ERROR_NONE);
        assert_true(slice_equal(found, wanted));
        assert_int_equal(sqlite3_column_int64(get, 1), ~i);
        (void)sqlite3_reset(get);
    }
    assert_int_equal(database_query(file, "SELECT count(*) FROM t", &count, NULL), ERROR_NONE);
    assert_int_equal(count, table.n);
}

static void write_and_check(struct table table) {
    struct database file;
    struct error error = {0};
    uint64_t bytes;
    assert_int_equal(btree_writer_begin(&writer, path, NULL), ERROR_NONE);
    add(table);
    assert_int_equal(btree_writer_end(&writer, &bytes, NULL), ERROR_NONE);
    assert_int_equal(database_open_immutable(&file, path, NULL, NULL), ERROR_NONE);
    assert_int_equal(database_file_bytes(&file), bytes);
    if (database_check_pages(&file, &error) != ERROR_NONE) {
        fail_msg("%u rows: %s", table.n, error.message);
    }
    expect_rows(&file, table);
    database_close(&file);
}

TEST_WITH(rows_of_each_size_are_found, setup, teardown) {
    write_and_check((struct table){.n = 8300, .size = 4, .growth = 1});
    write_and_check((struct table){.n = 5300, .size = 4, .growth = 1, .is_keyed = true});
    write_and_check((struct table){.n = 3100, .size = 4, .growth = 1, .has_small_pages = true});
    write_and_check((struct table){.n = 3, .size = sizeof noise});
}

/* A page has four such keys: the last row falls on each place of four levels. */
TEST_WITH(trees_may_end_anywhere, setup, teardown) {
    for (uint32_t n = 1; n < 100; n++) {
        write_and_check((struct table){.n = n, .size = 980, .is_keyed = true});
    }
    for (uint32_t n = 410; n < 430; n++) {
        write_and_check((struct table){.n = n, .size = 4000});
    }
    write_and_check((struct table){.n = 0});
}

/* The first GiB is a hole. */
TEST_WITH(the_page_of_locks_is_left_out, setup, teardown) {
    const struct table table = {.n = 2, .size = sizeof noise};
    struct database file;
    uint64_t bytes;
    assert_int_equal(btree_writer_begin(&writer, path, NULL), ERROR_NONE);
    writer.pages.at = GIB - PAGE_PIECE_BYTES;
    add(table);
    assert_int_equal(btree_writer_end(&writer, &bytes, NULL), ERROR_NONE);
    assert_int_equal(database_open_immutable(&file, path, NULL, NULL), ERROR_NONE);
    assert_int_equal(database_execute(&file, "PRAGMA mmap_size = 0", NULL), ERROR_NONE);
    expect_rows(&file, table);
    database_close(&file);
}

TEST_WITH(a_file_that_is_being_read_is_not_overwritten, setup, teardown) {
    const struct table table = {.n = 100, .size = 1000};
    struct database file = {.path = mem_strdup(path)};
    write_and_check(table);
    assert_int_equal(sqlite3_open_v2(path, &file.handle, SQLITE_OPEN_READONLY, NULL), SQLITE_OK);
    assert_int_equal(database_execute(&file, "BEGIN", NULL), ERROR_NONE);
    expect_rows(&file, table);
    assert_int_equal(btree_writer_begin(&writer, path, NULL), ERROR_LOCKED);
    write_and_check((struct table){.n = 200, .size = 700});
    expect_rows(&file, table);
    database_close(&file);
}

/* Whoever overlooks the error must not get a file with a hole for a whole one. */
TEST_WITH(a_write_that_failed_fails_the_end, setup, teardown) {
    struct rlimit before;
    struct error error = {0};
    uint64_t bytes;
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(btree_writer_begin(&writer, path, NULL), ERROR_NONE);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){MIB, before.rlim_max}), 0);
    add((struct table){.n = 1, .size = sizeof noise});
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_not_equal(btree_writer_end(&writer, &bytes, &error), ERROR_NONE);
    assert_non_null(strstr(error.message, path));
    assert_int_equal(access(path, F_OK), -1);
}
