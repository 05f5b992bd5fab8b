/* The hash table of a memtable gives its memory back. */
#include "node/lsm/memtable/memtable.h"
#include "tests/unit/test.h"

TEST(a_table_that_has_lost_most_rows_shrinks_and_keeps_the_rest) {
    enum { ROWS = 300000 };
    struct memtable memtable;
    size_t n_found = 0;
    memtable_init(&memtable);
    for (uint32_t i = 0; i < ROWS; i++) {
        const struct internal_key place = {.key = slice_make(&i, sizeof i)};
        (void)memtable_cache(&memtable, place, &(struct row){0}, (struct slice){0});
    }
    for (uint64_t limit = memtable.bytes / 10; memtable.bytes > limit;) {
        memtable_age(&memtable);
        memtable_shrink(&memtable, limit);
    }
    assert_true(memtable.count > 0 && memtable.n_buckets < ROWS);
    for (uint32_t i = 0; i < ROWS; i++) {
        const struct internal_key place = {.key = slice_make(&i, sizeof i)};
        n_found += memtable_find(&memtable, place) != NULL;
    }
    assert_int_equal(n_found, memtable.count);
    memtable_free(&memtable);
}
