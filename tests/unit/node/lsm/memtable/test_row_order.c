/* The order of changed rows, with keys that are hard to sort, beside plain comparisons. */
#include <stdio.h>

#include "base/prng.h"
#include "node/lsm/memtable/memtable.h"
#include "node/lsm/sstable/block.h"
#include "tests/unit/test.h"

enum { KEY_MAX = 400, STEPS = 12000 };

static struct prng prng;

/* They write a key and tell its size. */
static size_t any_bytes(uint8_t *key) {
    bytes_put_u64(key, prng_next(&prng));
    return prng_below(&prng, 9);
}

static size_t numbered(uint8_t *key) {
    return (size_t)snprintf((char *)key, KEY_MAX, "user:%u:with-a-long-stretch-that-is-alike:%u",
                            (unsigned)prng_below(&prng, 30), (unsigned)prng_below(&prng, 300));
}

static size_t ascending(uint8_t *key) {
    static unsigned last;
    return (size_t)snprintf((char *)key, KEY_MAX, "%012u", last++);
}

/* Eight bytes tell only a few from the rest, and some differ in nothing but their size. */
static size_t mostly_zeros(uint8_t *key) {
    key[prng_below(&prng, KEY_MAX)] = 255;
    return prng_below(&prng, KEY_MAX);
}

static void expect_order(struct memtable *cache) {
    struct buffer keys[2] = {{0}};
    const struct memtable_row *before = NULL;
    size_t n = 0;
    row_order_sort(&cache->changed, NULL);
    struct row_cursor at = row_order_seek(&cache->changed, (struct internal_key){0});
    for (; at.row != NULL; row_cursor_next(&at), n++) {
        struct internal_key place = memtable_row_internal_key(at.row);
        internal_key_encode(&keys[n % 2], place);
        assert_true(slice_compare(buffer_slice(&keys[1 - n % 2]), buffer_slice(&keys[n % 2])) < 0);
        assert_ptr_equal(memtable_find(cache, place), at.row);
        assert_ptr_equal(row_order_seek(&cache->changed, place).row, at.row);
        assert_ptr_equal(row_order_before(&cache->changed, place).row, before);
        before = at.row;
    }
    assert_int_equal(n, cache->n_changed);
    buffer_free(&keys[0]);
    buffer_free(&keys[1]);
}

static void come_and_go(size_t (*make_key)(uint8_t *), unsigned projects, unsigned tidy_every) {
    struct memtable cache;
    memtable_init(&cache);
    for (unsigned i = 1; i <= STEPS; i++) {
        uint8_t key[KEY_MAX] = {0};
        const struct row row = {.exists = prng_below(&prng, 4) > 0};
        struct internal_key place = {.project = prng_below(&prng, projects) * 255};
        place.epoch = prng_below(&prng, projects);
        place.key = slice_make(key, make_key(key));
        (void)memtable_put(&cache, place, false, &row, (struct slice){0});
        if (i % tidy_every == 0) {
            row_order_sort(&cache.changed, NULL);
        }
    }
    expect_order(&cache);
    memtable_free(&cache);
}

TEST(rows_stand_in_order_however_often_somebody_asks) {
    static size_t (*const makers[])(uint8_t *) = {any_bytes, numbered, ascending, mostly_zeros};
    static const unsigned intervals[] = {1, 700, 5000, STEPS};
    prng_seed(&prng, 1);
    for (unsigned maker = 0; maker < 4; maker++) {
        for (unsigned interval = 0; interval < 4; interval++) {
            come_and_go(makers[maker], 1, intervals[interval]);
            come_and_go(makers[maker], 3, intervals[interval]);
        }
    }
}
