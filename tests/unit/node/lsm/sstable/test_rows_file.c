/* A sorted file: what is written is found in it from every side, and damage is found and named. */
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/prng.h"
#include "node/lsm/blob/blob_file.h"
#include "node/lsm/sstable/sstable.h"
#include "tests/unit/abort.h"
#include "tests/unit/test.h"

enum { ROWS = 3000, KEY_MAX = 3000 };

static char path[64];
static struct prng prng;
static struct buffer keys[ROWS]; /* encoded, sorted */
static struct sstable_row rows[ROWS];
static struct buffer values[ROWS];
static unsigned n_rows;

static int compare_keys(const void *a, const void *b) {
    return slice_compare(buffer_slice(a), buffer_slice(b));
}

static void random_key(struct buffer *key) {
    uint8_t text[KEY_MAX];
    size_t size = prng_below(&prng, 50) == 0 ? prng_below(&prng, KEY_MAX) : prng_below(&prng, 12);
    for (size_t i = 0; i < size; i++) {
        text[i] = (uint8_t)(prng_below(&prng, 4) == 0 ? prng_below(&prng, 256) : 'a');
    }
    internal_key_encode(key, (struct internal_key){.project = 1 + prng_below(&prng, 3),
                                                   .epoch = prng_below(&prng, 300),
                                                   .key = slice_make(text, size)});
}

static void random_row(unsigned i) {
    struct row *row = &rows[i].row;
    rows[i] = (struct sstable_row){.key = buffer_slice(&keys[i])};
    if (prng_below(&prng, 8) == 0) {
        return;
    }
    size_t size = prng_below(&prng, 10) == 0 ? prng_below(&prng, 4097) : prng_below(&prng, 200);
    buffer_reserve(&values[i], size + 1);
    memset(values[i].data, (int)i, size);
    values[i].size = size;
    *row = (struct row){.exists = true, .version = prng_next(&prng) >> prng_below(&prng, 64)};
    row->hash = prng_next(&prng);
    row->type = (uint8_t)(row->hash % (ROW_TYPE_MAX + 1));
    row->expires_at_ms = prng_below(&prng, 3) == 0 ? 1 + prng_below(&prng, 500) : 0;
    row->large = prng_below(&prng, 20) == 0 ? 1 + prng_next(&prng) / 2 : 0;
    row->size = row->large != 0 ? prng_next(&prng) : size;
    rows[i].value = row->large != 0 ? (struct slice){0} : buffer_slice(&values[i]);
}

static uint64_t write_file(uint64_t seed) {
    struct sstable_writer writer;
    struct sstable_meta meta;
    struct error error = {0};
    prng_seed(&prng, seed);
    for (unsigned i = 0; i < ROWS; i++) {
        random_key(&keys[i]);
        values[i].size = 0;
    }
    qsort(keys, ROWS, sizeof keys[0], compare_keys);
    snprintf(path, sizeof path, "/tmp/test-rows-file-%d", (int)getpid());
    assert_int_equal(sstable_writer_begin(&writer, path, &error), ERROR_NONE);
    n_rows = 0;
    for (unsigned i = 0; i < ROWS; i++) {
        if (i > 0 && compare_keys(&keys[i], &keys[n_rows - 1]) == 0) {
            continue;
        }
        struct buffer taken = keys[n_rows];
        keys[n_rows] = keys[i];
        keys[i] = i == n_rows ? keys[i] : taken;
        random_row(n_rows);
        assert_int_equal(sstable_writer_add(&writer, &rows[n_rows], &error), ERROR_NONE);
        n_rows++;
    }
    assert_int_equal(sstable_writer_end(&writer, &meta, &error), ERROR_NONE);
    uint64_t salt = meta.salt;
    assert_int_equal(meta.rows, n_rows);
    sstable_meta_free(&meta);
    return salt;
}

static void assert_row(const struct sstable_cursor *cursor, unsigned i) {
    const struct sstable_row *row = &cursor->row;
    assert_true(cursor->has_row);
    assert_true(slice_equal(row->key, rows[i].key));
    assert_memory_equal(&row->row, &rows[i].row, sizeof row->row);
    assert_true(slice_equal(row->value, rows[i].value));
}

TEST(rows_are_found_from_every_side) {
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct sstable file;
        uint64_t salt = write_file(seed);
        assert_int_equal(
            sstable_open(&file, path, salt, (struct sstable_budget){1 << 20, 1 << 20}, NULL),
            ERROR_NONE);
        struct sstable_cursor cursor = {.file = &file};
        struct buffer key = {0};
        for (unsigned i = 0; i < n_rows; i++) {
            assert_true(bloom_may_have(&file.filter, bloom_hash(internal_key_decode(rows[i].key))));
            assert_int_equal(sstable_find(&cursor, rows[i].key, NULL), ERROR_NONE);
            assert_row(&cursor, i);
            key.size = 0;
            buffer_append_slice(&key, rows[i].key);
            buffer_put_u8(&key, 0);
            bool is_next = i + 1 < n_rows && slice_equal(buffer_slice(&key), rows[i + 1].key);
            assert_int_equal(sstable_find(&cursor, buffer_slice(&key), NULL), ERROR_NONE);
            assert_true(cursor.has_row == is_next);
            assert_int_equal(sstable_seek(&cursor, buffer_slice(&key), NULL), ERROR_NONE);
            assert_true(cursor.has_row == (i + 1 < n_rows));
            assert_int_equal(sstable_previous(&cursor, NULL), ERROR_NONE);
            assert_row(&cursor, i);
        }
        assert_int_equal(sstable_seek(&cursor, (struct slice){0}, NULL), ERROR_NONE);
        for (unsigned i = 0; i < n_rows; i++) {
            assert_row(&cursor, i);
            assert_int_equal(sstable_next(&cursor, NULL), ERROR_NONE);
        }
        assert_false(cursor.has_row);
        for (unsigned i = n_rows; i-- > 0;) {
            assert_int_equal(sstable_previous(&cursor, NULL), ERROR_NONE);
            assert_row(&cursor, i);
        }
        buffer_free(&key);
        sstable_cursor_free(&cursor);
        sstable_close(&file);
        unlink(path);
    }
}

TEST(expiries_stand_in_their_order) {
    struct sstable file;
    struct sstable_cursor cursor = {.file = &file};
    uint64_t last[2] = {0};
    unsigned expiring = 0;
    unsigned found = 0;
    uint64_t salt = write_file(7);
    assert_int_equal(sstable_open(&file, path, salt, (struct sstable_budget){0}, NULL), ERROR_NONE);
    for (uint64_t i = 0; i < file.meta.n_expiry_entries; i++) {
        struct expiry_page piece;
        assert_int_equal(sstable_read_expiry_page(&file, i / EXPIRY_PAGE_ENTRIES, &piece, NULL),
                         ERROR_NONE);
        const uint64_t entry[2] = {piece.expires_at_ms[i % EXPIRY_PAGE_ENTRIES],
                                   piece.blocks[i % EXPIRY_PAGE_ENTRIES]};
        assert_true(entry[0] > last[0] || (entry[0] == last[0] && entry[1] > last[1]));
        memcpy(last, entry, sizeof last);
        for (unsigned at = 0; sstable_seek_position(&cursor, entry[1], at, NULL), cursor.has_row;
             at++) {
            found += cursor.row.row.expires_at_ms == entry[0];
        }
    }
    for (unsigned i = 0; i < n_rows; i++) {
        expiring += rows[i].row.expires_at_ms != 0;
    }
    assert_true(expiring > 100);
    assert_int_equal(found, expiring);
    sstable_cursor_free(&cursor);
    sstable_close(&file);
    unlink(path);
}

/* Either the file cannot be opened or read, or it still says the truth. */
static bool is_found_damaged(uint64_t salt) {
    struct sstable file;
    struct error error = {0};
    enum error_code code =
        sstable_open(&file, path, salt, (struct sstable_budget){1 << 20, 1 << 20}, &error);
    if (code != ERROR_NONE) {
        return strstr(error.message, path) != NULL;
    }
    struct sstable_cursor cursor = {.file = &file};
    for (unsigned i = 0; i < n_rows && code == ERROR_NONE; i++) {
        if (!bloom_may_have(&file.filter, bloom_hash(internal_key_decode(rows[i].key)))) {
            assert_true(false);
        }
        code = sstable_find(&cursor, rows[i].key, &error);
        if (code == ERROR_NONE) {
            assert_row(&cursor, i);
        }
    }
    sstable_cursor_free(&cursor);
    sstable_close(&file);
    assert_true(code == ERROR_NONE || strstr(error.message, path) != NULL);
    return code != ERROR_NONE;
}

TEST(damage_is_found_and_named) {
    unsigned found = 0;
    uint64_t salt = write_file(9);
    FILE *file = fopen(path, "r+b");
    fseek(file, 0, SEEK_END);
    uint64_t size = (uint64_t)ftell(file);
    for (unsigned i = 0; i < 600; i++) {
        long at = (long)prng_below(&prng, size);
        fseek(file, at, SEEK_SET);
        int byte = fgetc(file);
        fseek(file, at, SEEK_SET);
        fputc(byte ^ (1 << prng_below(&prng, 8)), file);
        fflush(file);
        found += is_found_damaged(salt);
        fseek(file, at, SEEK_SET);
        fputc(byte, file);
        fflush(file);
    }
    fclose(file);
    assert_true(found > 400);
    assert_false(is_found_damaged(salt));
    assert_true(is_found_damaged(salt + 1)); /* another file by that name */
    unlink(path);
    assert_true(is_found_damaged(salt));
}

static void expect_one_damaged_value(size_t size) {
    enum { VALUES = 20 };
    struct blob_file_writer writer;
    struct blob_file_meta meta;
    struct blob_file file;
    struct buffer value = {0};
    struct error error = {0};
    unsigned n_damaged = 0;
    uint8_t *bytes = mem_alloc(size);
    snprintf(path, sizeof path, "/tmp/test-rows-file-%d", (int)getpid());
    assert_int_equal(blob_file_writer_begin(&writer, path, NULL), ERROR_NONE);
    for (uint64_t number = 1; number <= VALUES; number++) {
        memset(bytes, (int)number, size);
        struct slice written = slice_make(bytes, size);
        assert_int_equal(blob_file_writer_add(&writer, number, written, NULL), ERROR_NONE);
    }
    assert_int_equal(blob_file_writer_end(&writer, &meta, NULL), ERROR_NONE);
    FILE *damaged = fopen(path, "r+b");
    fseek(damaged, 5 * 4096 + 100, SEEK_SET);
    fputc(0xff, damaged);
    fclose(damaged);
    assert_int_equal(blob_file_open(&file, path, meta.salt, NULL), ERROR_NONE);
    for (uint64_t number = 1; number <= VALUES; number++) {
        value.size = 0;
        if (blob_file_read(&file, number, &value, &error) != ERROR_NONE) {
            assert_int_equal(error.code, ERROR_CORRUPT);
            assert_non_null(strstr(error.message, path));
            assert_int_equal(value.size, 0);
            n_damaged++;
            continue;
        }
        memset(bytes, (int)number, size);
        assert_true(slice_equal(buffer_slice(&value), slice_make(bytes, size)));
    }
    assert_int_equal(n_damaged, 1);
    blob_file_close(&file);
    buffer_free(&value);
    mem_free(bytes);
    unlink(path);
}

TEST(a_damaged_value_is_found_and_named) {
    const size_t sizes[] = {9000, 65536, 65537, 300000};
    for (size_t i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        expect_one_damaged_value(sizes[i]);
    }
}

static void add_a_key_twice(void) {
    struct sstable_writer writer;
    const struct sstable_row tombstone = {.key = slice_of("project.epoch...key")};
    if (sstable_writer_begin(&writer, path, NULL) == ERROR_NONE) {
        (void)sstable_writer_add(&writer, &tombstone, NULL);
        (void)sstable_writer_add(&writer, &tombstone, NULL);
    }
}

TEST(a_key_out_of_order_fails_an_assertion) {
    snprintf(path, sizeof path, "/tmp/test-rows-file-%d", (int)getpid());
    char *output = output_of_abort(add_a_key_twice);
    (void)unlink(path);
    assert_non_null(strstr(output, "block_add"));
    mem_free(output);
}
