/* Reads of the state machine; SCAN. */
#include "tests/unit/node/machine/one_machine.h"
#include "tests/unit/test.h"

TEST_WITH(reads_share_one_view, setup, teardown) {
    at(1);
    set("p", "a", "1");
    set("q", "b", "2");
    fixture_apply(&f);
    struct buffer encoded[3] = {0};
    struct command commands[3];
    struct slice a = slice_of("a");
    struct slice b = slice_of("b");
    command_encode(&encoded[0], &(struct command){.kind = COMMAND_GET, .project = slice_of("p")},
                   &a, 1);
    command_encode(&encoded[1], &(struct command){.kind = COMMAND_GET, .project = slice_of("q")},
                   &b, 1);
    command_encode(&encoded[2], &(struct command){.kind = COMMAND_CLEAR, .project = slice_of("q")},
                   NULL, 0);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(command_decode(buffer_slice(&encoded[i]), &commands[i], &f.error),
                         ERROR_NONE);
    }
    struct result results[3];
    unsigned n_done = 0;
    assert_int_equal(machine_read(f.machine, commands, 3, results, &n_done, &f.error), ERROR_NONE);
    assert_int_equal(n_done, 3);
    result_assert_bulk(&results[0], slice_of("1"));
    result_assert_bulk(&results[1], slice_of("2"));
    assert_int_equal(results[2].kind, RESULT_ERROR);
    assert_int_equal(results[2].code, ERROR_INVALID);
    for (size_t i = 0; i < 3; i++) {
        result_free(&results[i]);
        buffer_free(&encoded[i]);
    }
    fixture_expect(&f, "q", "b", "2");
}

TEST_WITH(reads_stop_when_enough_is_gathered, setup, teardown) {
    enum { N = 3, SIZE = MACHINE_READ_BYTES / 2 + 1 };
    char *value = mem_zalloc(1, SIZE);
    struct slice key = slice_of("k");
    at(1);
    batch_set(&f.batch, "p", key, slice_make(value, SIZE), 0, COMMAND_EXPIRY_NONE, 0);
    fixture_apply(&f);
    mem_free(value);
    struct command commands[N];
    struct result results[N];
    struct buffer encoded = {0};
    unsigned n_done = 0;
    command_encode(&encoded, &(struct command){.kind = COMMAND_GET, .project = slice_of("p")}, &key,
                   1);
    for (unsigned i = 0; i < N; i++) {
        assert_int_equal(command_decode(buffer_slice(&encoded), &commands[i], &f.error),
                         ERROR_NONE);
    }
    assert_int_equal(machine_read(f.machine, commands, N, results, &n_done, &f.error), ERROR_NONE);
    assert_int_equal(n_done, 2);
    assert_int_equal(results[1].data.size, SIZE);
    for (unsigned i = 0; i < N; i++) {
        result_free(&results[i]);
    }
    buffer_free(&encoded);
}

TEST_WITH(any_key_may_come_at_random, setup, teardown) {
    static const char *const keys[] = {"a",       "ab",      "abc",     "user:1",
                                       "user:22", "user:23", "\xff\xff"};
    enum { KEYS = sizeof(keys) / sizeof(keys[0]) };
    unsigned seen[KEYS] = {0};
    uint8_t seed[8] = {0};
    struct slice arg = slice_make(seed, 8);
    struct result none = fixture_read(&f, COMMAND_RANDOM_KEY, 0, "p", &arg, 1);
    assert_int_equal(none.kind, RESULT_NIL);
    at(1000);
    for (unsigned i = 0; i < KEYS; i++) {
        set("p", keys[i], "v");
    }
    fixture_apply(&f);
    for (uint64_t i = 0; i < 2000; i++) {
        bytes_put_u64(seed, i);
        struct result result = fixture_read(&f, COMMAND_RANDOM_KEY, 0, "p", &arg, 1);
        assert_int_equal(result.kind, RESULT_BULK);
        unsigned k = 0;
        while (k < KEYS && !slice_equal(buffer_slice(&result.data), slice_of(keys[k]))) {
            k++;
        }
        assert_true(k < KEYS);
        seen[k]++;
        result_free(&result);
    }
    for (unsigned k = 0; k < KEYS; k++) {
        assert_true(seen[k] > 0);
    }
}

enum { SCAN_KEYS = 300 };

struct scan {
    uint64_t cursor;
    unsigned calls;
    unsigned seen[SCAN_KEYS];
};

/* One call; counts the keys "key-NNN" that it answers. */
static void scan_step(struct scan *scan, uint64_t count, const char *pattern) {
    uint8_t numbers[2][8];
    bytes_put_u64(numbers[0], scan->cursor);
    bytes_put_u64(numbers[1], count);
    struct slice args[] = {slice_make(numbers[0], 8), slice_make(numbers[1], 8), slice_of(pattern)};
    struct result result = fixture_read(&f, COMMAND_SCAN, 0, "p", args, 3);
    assert_int_equal(result.kind, RESULT_ARRAY);
    struct reader reader = reader_make(buffer_slice(&result.data));
    assert_int_equal(reader_u32(&reader), 2);
    assert_int_equal(reader_u8(&reader), RESULT_TAG_BULK);
    struct slice cursor = reader_bytes(&reader);
    char text[32] = {0};
    assert_true(cursor.size < sizeof text);
    memcpy(text, cursor.data, cursor.size);
    scan->cursor = strtoull(text, NULL, 10);
    assert_true(scan->cursor < UINT64_C(1) << 53);
    assert_int_equal(reader_u8(&reader), RESULT_TAG_ARRAY);
    uint32_t n = reader_u32(&reader);
    assert_true(n <= count);
    for (uint32_t i = 0; i < n; i++) {
        assert_int_equal(reader_u8(&reader), RESULT_TAG_BULK);
        struct slice key = reader_bytes(&reader);
        memcpy(text, key.data, key.size);
        text[key.size] = '\0';
        unsigned number = (unsigned)strtoul(text + 4, NULL, 10);
        assert_true(number < SCAN_KEYS);
        scan->seen[number]++;
    }
    assert_true(reader_done(&reader));
    result_free(&result);
    scan->calls++;
}

static void make_scan_keys(void) {
    at(1000);
    for (unsigned i = 0; i < SCAN_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "key-%03u", i);
        set("p", key, "v");
    }
    fixture_apply(&f);
}

static void delete_key(unsigned number) {
    char key[16];
    snprintf(key, sizeof key, "key-%03u", number);
    struct slice name = slice_of(key);
    at(1000);
    batch_delete(&f.batch, "p", &name, 1);
    fixture_apply(&f);
}

TEST_WITH(a_scan_sees_each_key_once, setup, teardown) {
    struct scan empty = {0};
    scan_step(&empty, 10, "*");
    assert_true(empty.cursor == 0);
    make_scan_keys();
    for (uint64_t count = 1; count < 2 * SCAN_KEYS; count = 3 * count + 1) {
        struct scan scan = {0};
        do {
            scan_step(&scan, count, "*");
        } while (scan.cursor != 0);
        for (unsigned i = 0; i < SCAN_KEYS; i++) {
            assert_int_equal(scan.seen[i], 1);
        }
        assert_int_equal(scan.calls, (SCAN_KEYS + count - 1) / count);
    }
    struct scan matching = {0};
    do {
        scan_step(&matching, 7, "key-00[12]");
    } while (matching.cursor != 0);
    for (unsigned i = 0; i < SCAN_KEYS; i++) {
        assert_int_equal(matching.seen[i], i == 1 || i == 2);
    }
}

/* Between two calls the process may start anew, which forgets where scans stand, and keys may go,
 * among them the one that the cursor stands for. */
TEST_WITH(a_scan_misses_nothing_that_stays, setup, teardown) {
    make_scan_keys();
    struct scan scan = {0};
    bool deleted[SCAN_KEYS] = {0};
    do {
        scan_step(&scan, 10, "*");
        unsigned last = 0;
        for (unsigned i = 0; i < SCAN_KEYS; i++) {
            last = scan.seen[i] > 0 ? i : last;
        }
        if (scan.calls % 3 == 0) {
            fixture_reopen(&f);
        }
        /* With the table at hand; and twice without, so that the scan begins anew. */
        if (scan.cursor != 0 && (scan.calls % 3 == 1 || scan.calls == 6 || scan.calls == 12) &&
            !deleted[last]) {
            deleted[last] = true;
            delete_key(last);
        }
        assert_true(scan.calls < SCAN_KEYS);
    } while (scan.cursor != 0);
    bool repeated = false;
    for (unsigned i = 0; i < SCAN_KEYS; i++) {
        assert_true(scan.seen[i] > 0 || deleted[i]);
        repeated = repeated || scan.seen[i] > 1;
    }
    assert_true(repeated);
}

TEST_WITH(a_cursor_of_cleared_keys_begins_anew, setup, teardown) {
    make_scan_keys();
    struct scan scan = {0};
    scan_step(&scan, 200, "*");
    at(1000);
    batch_plain(&f.batch, COMMAND_CLEAR, "p");
    set("p", "key-001", "v");
    fixture_apply(&f);
    scan_step(&scan, 200, "*");
    assert_true(scan.cursor == 0);
    assert_int_equal(scan.seen[1], 2);
}

/* Keys "key-NNN" after `fill` equal bytes. */
static void make_long_keys(size_t fill, unsigned from, unsigned to) {
    struct buffer key = {0};
    buffer_reserve(&key, fill + 16);
    memset(key.data, 'k', fill);
    at(1000);
    for (unsigned i = from; i < to; i++) {
        char name[16];
        key.size = fill;
        buffer_append(&key, name, (size_t)snprintf(name, sizeof name, "key-%06u", i));
        batch_set(&f.batch, "p", buffer_slice(&key), slice_of("v"), 0, COMMAND_EXPIRY_NONE, 0);
    }
    buffer_free(&key);
    fixture_apply(&f);
}

/* One call of any SCAN; returns the next cursor. *n is the number of keys, *last the last one's. */
static uint64_t scan_any(uint64_t cursor, uint64_t count, unsigned *n, unsigned *last) {
    uint8_t numbers[2][8];
    bytes_put_u64(numbers[0], cursor);
    bytes_put_u64(numbers[1], count);
    struct slice args[] = {slice_make(numbers[0], 8), slice_make(numbers[1], 8), slice_of("*")};
    struct result result = fixture_read(&f, COMMAND_SCAN, 0, "p", args, 3);
    struct reader reader = reader_make(buffer_slice(&result.data));
    char text[32] = {0};
    assert_int_equal(reader_u32(&reader), 2);
    (void)reader_u8(&reader);
    struct slice next = reader_bytes(&reader);
    memcpy(text, next.data, next.size);
    (void)reader_u8(&reader);
    *n = reader_u32(&reader);
    for (unsigned i = 0; i < *n; i++) {
        (void)reader_u8(&reader);
        struct slice key = reader_bytes(&reader);
        char number[8] = {0};
        memcpy(number, key.data + key.size - 6, 6);
        *last = (unsigned)strtoul(number, NULL, 10);
    }
    result_free(&result);
    return strtoull(text, NULL, 10);
}

static void delete_long_key(size_t fill, unsigned number) {
    struct buffer key = {0};
    char name[16];
    buffer_reserve(&key, fill + 16);
    memset(key.data, 'k', fill);
    key.size = fill;
    buffer_append(&key, name, (size_t)snprintf(name, sizeof name, "key-%06u", number));
    struct slice slice = buffer_slice(&key);
    at(1000);
    batch_delete(&f.batch, "p", &slice, 1);
    fixture_apply(&f);
    buffer_free(&key);
}

/* The key that a cursor stands for goes, so only a place that is remembered leads on. */
TEST_WITH(places_behind_long_keys_are_remembered, setup, teardown) {
    enum { FILL = 60000, KEYS = 120, SCANS = 40 };
    make_long_keys(FILL, 0, KEYS);
    uint64_t cursors[SCANS];
    unsigned n;
    unsigned last = 0;
    for (unsigned i = 0; i < SCANS; i++) { /* 2 MB of keys */
        cursors[i] = scan_any(0, i + 1, &n, &last);
        /* A page ends at a megabyte of keys. */
        assert_int_equal(last, i < 17 ? i : 17);
    }
    for (unsigned i = 1; i < 17; i++) {
        delete_long_key(FILL, i);
    }
    for (unsigned i = 1; i < 17; i++) {
        (void)scan_any(cursors[i], 1, &n, &last);
        assert_int_equal(n, 1);
        assert_int_equal(last, 17);
    }
}

TEST_WITH(a_waiting_scan_is_not_forgotten_for_busy_ones, setup, teardown) {
    enum { KEYS = 20000 };
    make_long_keys(0, 0, KEYS);
    unsigned n;
    unsigned last = 0;
    uint64_t waiting = scan_any(0, 10, &n, &last);
    uint64_t busy = 0;
    do {
        busy = scan_any(busy, 1, &n, &last);
    } while (busy != 0);
    delete_long_key(0, 9);
    (void)scan_any(waiting, 1, &n, &last);
    assert_int_equal(last, 10);
}

TEST_WITH(many_keys_are_refused_and_searched_in_parts, setup, teardown) {
    enum { KEYS = LIMIT_KEYS_RETURNED + LIMIT_CURSOR_SEARCH_KEYS + 5000 };
    for (unsigned i = 0; i < KEYS; i += 5000) {
        make_long_keys(0, i, i + 5000);
    }
    struct slice pattern = slice_of("*");
    struct result result = fixture_read(&f, COMMAND_KEYS, 0, "p", &pattern, 1);
    assert_int_equal(result.kind, RESULT_ERROR);
    assert_int_equal(result.code, ERROR_TOOBIG);
    char text[256] = {0};
    memcpy(text, result.data.data, result.data.size < 255 ? result.data.size : 255);
    assert_non_null(strstr(text, "at most 100000 keys, but this project has 205000; use SCAN"));
    result_free(&result);

    unsigned n;
    unsigned last = 0;
    uint64_t cursor = 0;
    do {
        cursor = scan_any(cursor, 10000, &n, &last);
    } while (last < KEYS - 10000);
    fixture_reopen(&f);
    unsigned empty = 0;
    uint64_t next = scan_any(cursor, 10, &n, &last);
    for (; n == 0; next = scan_any(cursor, 10, &n, &last)) {
        assert_true(next == cursor);
        empty++;
    }
    assert_int_equal(empty, KEYS / LIMIT_CURSOR_SEARCH_KEYS - 1);
    assert_int_equal(last, KEYS - 5000 + 9);
}
