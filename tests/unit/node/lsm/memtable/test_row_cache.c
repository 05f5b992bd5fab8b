/* Rows in memory beside a plain array of what they should be. */
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "node/lsm/memtable/memtable.h"
#include "tests/unit/test.h"

enum { PROJECTS = 2, EPOCHS = 2, KEYS = 300, PLACES = PROJECTS * EPOCHS * KEYS, STEPS = 200000 };
enum { VALUE_MAX = 400, LARGE_MIN = 300, LEAST_BYTES = 1000 };

/* A row, and a value all of whose bytes are `fill`. row.large tells where files have that apart. */
struct version {
    struct row row;
    char fill;
};

struct expected {
    struct version stored; /* what files have */
    struct version now;
    struct version frozen; /* what the flush under way has, ... */
    bool leaves;           /* ... if it has the row */
};

static struct memtable cache;
static struct prng prng;
static struct expected rows[PLACES];

/* Places count in the order that rows are written in. Ten keys differ late, and one of them is the
 * beginning of the others. */
static struct internal_key place_of(unsigned at, char key[16]) {
    unsigned number = at % KEYS;
    int size = snprintf(key, 16, number % 10 > 0 ? "key-%03u------%u" : "key-%03u", number / 10,
                        number % 10);
    return (struct internal_key){.project = 1 + at / KEYS / EPOCHS,
                                 .epoch = at / KEYS % EPOCHS,
                                 .key = slice_make(key, (size_t)size)};
}

static unsigned number_of(const struct memtable_row *kept) {
    char digits[5] = {0};
    memcpy(digits, kept->data + 4, 3);
    digits[3] = kept->key_size > 7 ? (char)kept->data[kept->key_size - 1] : '0';
    unsigned key = (unsigned)strtoul(digits, NULL, 10);
    return (unsigned)((kept->project - 1) * EPOCHS + kept->epoch) * KEYS + key;
}

static struct slice value_of(const struct row *row, char fill) {
    static char value[VALUE_MAX];
    memset(value, fill, sizeof value);
    return slice_make(value, (size_t)row->size);
}

static struct row random_row(void) {
    struct row row = {.exists = true, .size = prng_below(&prng, VALUE_MAX)};
    row.version = prng_next(&prng);
    row.expires_at_ms = prng_below(&prng, 2) * (1 + prng_below(&prng, 50));
    return row;
}

static bool is_same(const struct version *a, const struct version *b) {
    return a->row.exists == b->row.exists && a->row.version == b->row.version &&
           a->row.size == b->row.size && a->row.expires_at_ms == b->row.expires_at_ms &&
           (a->row.size == 0 || a->fill == b->fill);
}

static void check_row(const struct memtable_row *kept, const struct expected *expected) {
    const struct version *now = &expected->now;
    const struct version found = {kept->row, now->fill};
    assert_true(is_same(&found, now));
    if (kept->has_value) {
        assert_true(slice_equal(memtable_row_value(kept), value_of(&now->row, now->fill)));
    } else {
        assert_int_equal(kept->row.large, now->row.large);
        assert_int_not_equal(kept->row.large, 0);
    }
    if (!kept->is_changed) {
        assert_true(is_same(&expected->stored, now));
        assert_int_equal(kept->is_stored, now->row.exists);
    }
    /* Who takes it for new leaves an older row in a file. */
    bool is_stored =
        expected->stored.row.exists || (expected->leaves && expected->frozen.row.exists);
    assert_true(kept->is_stored || !is_stored || row_is_frozen(&cache, kept));
}

/* Finds the row, or reads it from a file; a value that stands apart only sometimes. */
static struct memtable_row *look_up(unsigned at) {
    char key[16];
    struct internal_key place = place_of(at, key);
    const struct version *stored = &rows[at].stored;
    struct memtable_row *kept = memtable_find(&cache, place);
    struct slice value = value_of(&stored->row, stored->fill);
    bool wants_value = prng_below(&prng, 2) == 0;
    if (kept == NULL) {
        assert_true(is_same(stored, &rows[at].now)); /* no change was lost */
        bool leaves_out = stored->row.large != 0 && !wants_value;
        kept = memtable_cache(&cache, place, &stored->row, leaves_out ? (struct slice){0} : value);
    } else if (!kept->has_value && !kept->is_changed && wants_value) {
        kept = memtable_cache_value(&cache, kept, value);
        assert_ptr_equal(kept, memtable_find(&cache, place));
        assert_true(kept->has_value);
    }
    check_row(kept, &rows[at]);
    return kept;
}

static void change(unsigned at, const struct row *row) {
    char key[16];
    char fill = (char)('a' + prng_below(&prng, 26));
    bool is_stored = rows[at].now.row.exists;
    rows[at].now = (struct version){*row, fill};
    (void)memtable_put(&cache, place_of(at, key), is_stored, row, value_of(row, fill));
}

static void touch(unsigned at) {
    struct memtable_row *kept = look_up(at);
    struct row row = random_row();
    if (kept->row.exists) {
        rows[at].now.row.expires_at_ms = row.expires_at_ms;
        rows[at].now.row.version = row.version;
        kept = memtable_update_metadata(&cache, kept, &rows[at].now.row);
        check_row(kept, &rows[at]);
    }
}

/* ---- flushes ---- */

static enum { AT_REST, LEAVING, SETTLING } phase;

/* All that is changed leaves, and nothing else. */
static void leave(void) {
    char key[16];
    size_t n = 0;
    for (unsigned at = 0; at < PLACES; at++) {
        const struct memtable_row *kept = memtable_find(&cache, place_of(at, key));
        rows[at].leaves = kept != NULL && kept->is_changed;
        rows[at].frozen = rows[at].now;
        n += rows[at].leaves;
    }
    assert_int_equal(n, cache.n_changed);
    memtable_freeze(&cache);
    assert_int_equal(cache.n_changed + cache.n_changed_stored + cache.changed_bytes, 0);
    phase = LEAVING;
}

/* What leaves stays as it was, for the thread that writes it. */
static void write_leaving(void) {
    static uint64_t last_large;
    row_order_sort(&cache.frozen, NULL);
    struct row_cursor next = row_order_seek(&cache.frozen, (struct internal_key){0});
    for (unsigned at = 0; at < PLACES; at++) {
        struct version *frozen = &rows[at].frozen;
        if (!rows[at].leaves) {
            continue;
        }
        const struct memtable_row *kept = next.row;
        assert_non_null(kept);
        row_cursor_next(&next);
        const struct version written = {kept->row, frozen->fill};
        assert_int_equal(number_of(kept), at);
        assert_true(is_same(&written, frozen));
        assert_true(kept->is_replaced || is_same(frozen, &rows[at].now));
        if (kept->has_value) {
            assert_true(
                slice_equal(memtable_row_value(kept), value_of(&frozen->row, frozen->fill)));
            frozen->row.large = frozen->row.size >= LARGE_MIN ? ++last_large : 0;
        } else {
            assert_int_equal(kept->row.large, frozen->row.large);
        }
    }
    assert_null(next.row);
}

/* What did not change since has its value where the flush put it. */
static void note_written(void) {
    for (unsigned at = 0; at < PLACES; at++) {
        if (rows[at].leaves) {
            rows[at].stored = rows[at].frozen;
            rows[at].now.row.large = is_same(&rows[at].frozen, &rows[at].now)
                                         ? rows[at].frozen.row.large
                                         : rows[at].now.row.large;
        }
        rows[at].leaves = false;
    }
}

static void go_on_with_flush(void) {
    if (phase == AT_REST) {
        leave();
    } else if (phase == SETTLING) {
        phase = memtable_unfreeze_some(&cache, true) ? SETTLING : AT_REST;
    } else if (prng_below(&prng, 4) == 0) {
        while (memtable_unfreeze_some(&cache, false)) {
        }
        for (unsigned at = 0; at < PLACES; at++) {
            rows[at].leaves = false;
        }
        phase = AT_REST;
    } else {
        write_leaving();
        note_written();
        phase = SETTLING;
    }
}

/* ---- all of it ---- */

static void random_step(void) {
    unsigned at = (unsigned)prng_below(&prng, PLACES);
    struct row row = random_row();
    switch (prng_below(&prng, 8)) {
    case 0:
    case 1:
        change(at, &row); /* whether the row is known or not */
        break;
    case 2:
        (void)look_up(at);
        change(at, &row);
        break;
    case 3:
        (void)look_up(at);
        change(at, &(struct row){0});
        break;
    case 4:
        touch(at);
        break;
    case 5:
        if (prng_below(&prng, 10) == 0) {
            go_on_with_flush();
        }
        break;
    case 6:
        memtable_shrink(&cache, LEAST_BYTES + prng_below(&prng, 100000));
        break;
    default:
        (void)look_up(at);
        break;
    }
}

/* The changed rows, and no others, stand in their order, and the first to expire on top. */
static void check_orders(void) {
    char key[16];
    row_order_sort(&cache.changed, NULL);
    row_order_sort(&cache.frozen, NULL);
    struct row_cursor next = row_order_seek(&cache.changed, (struct internal_key){0});
    const struct memtable_row *previous = NULL;
    const struct memtable_row *due = NULL;
    uint64_t changed_bytes = 0;
    size_t n = 0;
    for (unsigned at = 0; at < PLACES; at++) {
        struct internal_key place = place_of(at, key);
        const struct memtable_row *found = memtable_find(&cache, place);
        assert_ptr_equal(row_order_before(&cache.changed, place).row, previous);
        assert_ptr_equal(row_order_seek(&cache.changed, place).row, next.row);
        if (found == NULL || !found->is_changed) {
            continue;
        }
        /* Projects come before epochs in the one order, and epochs do not count in the other. */
        if (found->row.exists && found->row.expires_at_ms != 0 &&
            (due == NULL || found->row.expires_at_ms < due->row.expires_at_ms)) {
            due = found;
        }
        if (row_is_frozen(&cache, found)) {
            assert_ptr_equal(row_order_seek(&cache.frozen, place).row, found);
            continue;
        }
        assert_ptr_equal(found, next.row);
        changed_bytes += sizeof *found + found->capacity;
        previous = found;
        row_cursor_next(&next);
        n++;
    }
    assert_null(next.row);
    assert_int_equal(n, cache.n_changed);
    assert_true(cache.changed_bytes >= changed_bytes && cache.bytes >= cache.changed_bytes);
    const struct memtable_row *first = expiry_heap_first(&cache.due);
    assert_int_equal(due != NULL, first != NULL);
    assert_true(due == NULL || first->row.expires_at_ms == due->row.expires_at_ms);
}

TEST(rows_are_as_they_were_left) {
    memtable_init(&cache);
    for (unsigned i = 0; i < STEPS; i++) {
        random_step();
        if (i % 1000 == 0) {
            check_orders();
        }
    }
    for (unsigned at = 0; at < PLACES; at++) {
        (void)look_up(at);
    }
    while (phase != AT_REST) {
        go_on_with_flush();
    }
    for (unsigned at = 0; at < PLACES; at++) {
        (void)look_up(at);
    }
    check_orders();
    memtable_shrink(&cache, 0);
    assert_int_equal(cache.count, cache.n_changed);
    memtable_free(&cache);
    memset(rows, 0, sizeof rows);
}

/* Where a flush ends early, nothing that left or came since may be lost to the memory either. */
TEST(rows_go_while_others_leave) {
    memtable_init(&cache);
    struct row row = {.exists = true, .size = 100};
    for (unsigned at = 0; at < PLACES; at++) {
        change(at, &row);
    }
    memtable_freeze(&cache);
    for (unsigned at = 0; at < PLACES; at += 2) {
        change(at, &row);
    }
    memtable_free(&cache);
    memset(rows, 0, sizeof rows);
}

/* Files have it, and it would take the place of a thousand others. */
TEST(a_large_value_goes_once_it_is_written) {
    static uint8_t value[ROW_KEPT_MAX + 1];
    const struct internal_key kept = {.project = 1, .key = slice_of("kept")};
    const struct internal_key gone = {.project = 1, .key = slice_of("gone")};
    struct row row = {.exists = true, .expires_at_ms = 5};
    memtable_init(&cache);
    row.size = ROW_KEPT_MAX;
    (void)memtable_put(&cache, kept, false, &row, slice_make(value, row.size));
    row.size = ROW_KEPT_MAX + 1;
    (void)memtable_put(&cache, gone, false, &row, slice_make(value, row.size));
    memtable_freeze(&cache);
    assert_non_null(memtable_find(&cache, gone));
    while (memtable_unfreeze_some(&cache, true)) {
    }
    assert_null(memtable_find(&cache, gone));
    assert_non_null(memtable_find(&cache, kept));
    assert_null(expiry_heap_first(&cache.due));
    memtable_free(&cache);
}

/* In the order of expiry, project and key, however they came. */
TEST(rows_fall_due_in_order) {
    char key[16];
    memtable_init(&cache);
    for (unsigned i = 0; i < PLACES; i++) {
        unsigned at = i * 7 % PLACES; /* each of them once */
        struct row row = {.exists = true, .expires_at_ms = 1 + at % 3};
        if (at / KEYS % EPOCHS == 1) {
            (void)memtable_put(&cache, place_of(at, key), false, &row, (struct slice){0});
        }
    }
    uint64_t last = 0;
    struct memtable_row *kept;
    unsigned n = 0;
    while ((kept = expiry_heap_first(&cache.due)) != NULL) {
        uint64_t order = kept->row.expires_at_ms * PLACES + number_of(kept);
        assert_true(order > last);
        last = order;
        (void)memtable_put(&cache, memtable_row_internal_key(kept), true, &(struct row){0},
                           (struct slice){0});
        n++;
    }
    assert_int_equal(n, PLACES / EPOCHS);
    memtable_free(&cache);
}

/* Who walks a whole project begins at no key at all, also where its keys share no first byte. */
TEST(a_walk_begins_before_all_keys) {
    static const char *const keys[] = {"apple", "berry", "cherry"};
    struct row row = {.exists = true};
    memtable_init(&cache);
    for (unsigned i = 0; i < 3; i++) {
        struct internal_key place = {.project = 1, .key = slice_of(keys[i])};
        (void)memtable_put(&cache, place, false, &row, (struct slice){0});
    }
    row_order_sort(&cache.changed, NULL);
    struct row_cursor at = row_order_seek(&cache.changed, (struct internal_key){.project = 1});
    for (unsigned i = 0; i < 3; i++) {
        assert_true(slice_equal(memtable_row_key(at.row), slice_of(keys[i])));
        row_cursor_next(&at);
    }
    assert_null(at.row);
    memtable_free(&cache);
}

/* Rows in use outlive those that are not; changed ones stay whatever the bound. */
TEST(unused_rows_go_first) {
    char key[16];
    struct row row = {.exists = true, .size = 100};
    memtable_init(&cache);
    for (unsigned at = 0; at < KEYS; at++) {
        (void)memtable_cache(&cache, place_of(at, key), &row, value_of(&row, 'x'));
    }
    change(KEYS - 1, &row);
    for (unsigned at = 10; at < 20; at++) { /* by the command that had them read */
        assert_non_null(memtable_find(&cache, place_of(at, key)));
    }
    memtable_age(&cache);
    for (unsigned at = 0; at < 10; at++) {
        assert_non_null(memtable_find(&cache, place_of(at, key)));
    }
    memtable_shrink(&cache, cache.bytes / 3 * 2);
    for (unsigned at = 0; at < 20; at++) {
        assert_int_equal(memtable_find(&cache, place_of(at, key)) != NULL, at < 10);
    }
    memtable_shrink(&cache, 0);
    assert_int_equal(cache.count, 1);
    assert_non_null(memtable_find(&cache, place_of(KEYS - 1, key)));
    memtable_free(&cache);
}

int main(int argc, char **argv) {
    uint64_t seed = argc > 1 ? strtoull(argv[1], NULL, 10) : 1;
    prng_seed(&prng, seed);
    return tests_run(NULL, NULL);
}
