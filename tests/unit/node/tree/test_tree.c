/* Compares the B+tree with an array, and checks how many pages its operations read and write. */
#include <stdio.h>

#include "base/crc32c.h"
#include "base/prng.h"
#include "node/tree/forest.h"
#include "node/tree/page_cache.h"
#include "tests/unit/test.h"

enum { MAX_PAGES = 1 << 18, MAX_ITEMS = 8192, TREE = 2 };

static struct fixture {
    struct buffer *pages;
    size_t n_pages, n_read, n_written;
    struct buffer head, garbage;
    struct forest_budget budget;
    struct page_cache cache;
    struct forest *forest;
    struct tree *tree;
    struct prng prng;
    struct item {
        struct buffer key, value;
    } items[MAX_ITEMS];
    size_t n_items;
} f;

static enum page_lookup get_page(void *data, uint64_t number, struct buffer *copy,
                                 struct slice *page) {
    (void)data, (void)copy;
    f.n_read++;
    *page = buffer_slice(&f.pages[number]);
    return page->size > 0 ? PAGE_FOUND : PAGE_MISSING;
}

static void put_page(void *data, uint64_t number, bool is_new, struct slice page) {
    (void)data;
    assert_in_range(number, 1, MAX_PAGES - 1);
    assert_int_equal(is_new, f.pages[number].size == 0);
    buffer_assign(&f.pages[number], page);
    f.n_pages += is_new ? 1 : 0;
    f.n_written++;
}

static void remove_page(void *data, uint64_t number) {
    (void)data;
    assert_true(f.pages[number].size > 0);
    buffer_free(&f.pages[number]);
    f.n_pages--;
}

static void reopen(void) {
    static const struct page_store store = {get_page, put_page, remove_page, NULL};
    if (f.forest != NULL) {
        forest_close(f.forest);
    }
    f.budget = (struct forest_budget){.work = UINT64_MAX};
    f.forest = forest_open(buffer_slice(&f.head), &store, NULL, &f.budget);
    forest_use_cache(f.forest, &f.cache, 1);
    f.tree = forest_tree(f.forest, TREE);
}

static void commit(void) {
    struct buffer head = {0};
    forest_commit(f.forest, &head, &f.garbage);
    buffer_free(&f.head);
    f.head = head;
    reopen();
}

/* Frees the garbage, and checks that exactly the remaining pages are reachable. */
static void verify(void) {
    struct page_ref ref, described;
    size_t n_reached = 0;
    commit();
    while (page_list_pop(&f.garbage, &ref)) {
        assert_true(page_list_expand(&f.garbage, &ref, buffer_slice(&f.pages[ref.number])));
        remove_page(NULL, ref.number);
    }
    assert_true(page_list_of_head(&f.garbage, buffer_slice(&f.head)));
    for (; page_list_pop(&f.garbage, &ref); n_reached++) {
        struct slice page = buffer_slice(&f.pages[ref.number]);
        assert_true(page_list_expand(&f.garbage, &ref, page));
        assert_true(page_describe(page, &described) && described.bytes == ref.bytes);
        assert_true(ref.height > 0 || ref.count == 1 || page.size <= 1024);
    }
    assert_int_equal(n_reached, f.n_pages);
    f.n_read = f.n_written = 0;
}

static void model_remove(size_t first, size_t count) {
    for (size_t i = first; i < first + count; i++) {
        buffer_free(&f.items[i].key);
        buffer_free(&f.items[i].value);
    }
    f.n_items -= count;
    memmove(f.items + first, f.items + first + count, (f.n_items - first) * sizeof *f.items);
}

static int setup(void **state) {
    (void)state;
    memset(&f, 0, sizeof f);
    f.pages = mem_zalloc(MAX_PAGES, sizeof *f.pages);
    prng_seed(&f.prng, tests_seed());
    page_cache_resize(&f.cache, 128 << 10);
    reopen();
    return 0;
}

static int teardown(void **state) {
    (void)state;
    forest_close(f.forest);
    page_cache_resize(&f.cache, 0);
    model_remove(0, f.n_items);
    for (size_t i = 0; i < MAX_PAGES; i++) {
        buffer_free(&f.pages[i]);
    }
    mem_free(f.pages);
    buffer_free(&f.head);
    buffer_free(&f.garbage);
    return 0;
}

#define TREE_TEST(name) TEST_WITH(name, setup, teardown)

/* ---- the model ---- */

static size_t below(size_t bound) {
    return (size_t)prng_below(&f.prng, bound);
}

static struct buffer random_value(void) {
    struct buffer value = {0};
    int width = (int)below(below(12) == 0 ? 6000 : 200);
    buffer_printf(&value, "%*zu", width, below(1000));
    value.size = (size_t)width;
    return value;
}

static void check_rank(size_t rank) {
    struct element element;
    assert_int_equal(tree_at(f.tree, rank, &element), rank < f.n_items);
    if (rank < f.n_items) {
        assert_true(slice_equal(element.key, buffer_slice(&f.items[rank].key)));
        assert_true(slice_equal(element.value, buffer_slice(&f.items[rank].value)));
    }
}

static size_t model_rank(struct slice key) {
    size_t low = 0, high = f.n_items;
    while (low < high) {
        size_t middle = (low + high) / 2;
        bool is_smaller = slice_compare(buffer_slice(&f.items[middle].key), key) < 0;
        low = is_smaller ? middle + 1 : low;
        high = is_smaller ? high : middle;
    }
    return low;
}

static void insert_random(bool is_sorted, size_t rank) {
    struct item item = {.value = random_value()};
    if (is_sorted) {
        /* Some keys share a prefix that is longer than a page, and some are empty. */
        int width = below(40) == 0 ? 1500 : 0;
        buffer_printf(&item.key, "%*.0zu", width, below(200) == 0 ? 0 : below(20000));
        struct slice key = buffer_slice(&item.key);
        rank = model_rank(key);
        bool exists = rank < f.n_items && slice_equal(key, buffer_slice(&f.items[rank].key));
        assert_int_equal(tree_rank(f.tree, key), rank);
        assert_int_equal(tree_put(f.tree, key, buffer_slice(&item.value)), !exists);
        model_remove(rank, exists ? 1 : 0);
    } else {
        tree_insert_at(f.tree, rank, buffer_slice(&item.value));
    }
    memmove(f.items + rank + 1, f.items + rank, (f.n_items++ - rank) * sizeof *f.items);
    f.items[rank] = item;
}

static void remove_random_range(size_t rank) {
    size_t count = below(below(150) == 0 ? f.n_items + 9 : 3);
    size_t clipped = count < f.n_items - rank ? count : f.n_items - rank, bytes = 0;
    for (size_t i = rank; i < rank + clipped; i++) {
        bytes += f.items[i].key.size + f.items[i].value.size;
    }
    assert_int_equal(tree_range_bytes(f.tree, rank, count), bytes);
    tree_remove_range(f.tree, rank, count);
    model_remove(rank, clipped);
}

static void change_random(bool is_sorted, unsigned insert_percent) {
    size_t rank = below(4) == 0 ? below(2) * f.n_items : below(f.n_items + 1);
    struct element element;
    if (below(100) < insert_percent && f.n_items < MAX_ITEMS) {
        insert_random(is_sorted, rank);
    } else if (rank < f.n_items && below(4) == 0) {
        buffer_free(&f.items[rank].value);
        f.items[rank].value = random_value();
        tree_set_at(f.tree, rank, buffer_slice(&f.items[rank].value));
    } else if (is_sorted && below(2) == 0 && tree_at(f.tree, rank, &element)) {
        assert_true(tree_delete(f.tree, element.key));
        assert_false(tree_delete(f.tree, buffer_slice(&f.items[rank].key)));
        model_remove(rank, 1);
    } else {
        remove_random_range(rank);
    }
    assert_int_equal(tree_count(f.tree), f.n_items);
    check_rank(below(f.n_items + 1));
}

static void run_model(bool is_sorted, unsigned n_rounds) {
    static const unsigned insert_percent[] = {95, 90, 50, 10, 35};
    for (unsigned round = 0; round < n_rounds; round++) {
        for (unsigned i = 0; i < 3000; i++) {
            change_random(is_sorted, insert_percent[round % 5]);
            if (below(round % 3 == 0 ? 1000 : 3) == 0) {
                commit();
            }
        }
        verify();
        for (size_t rank = 0; rank <= f.n_items; rank++) {
            check_rank(rank);
        }
    }
}

TREE_TEST(a_sorted_tree_matches_the_model) {
    run_model(true, tests_rounds(15, 100));
}

TREE_TEST(a_list_matches_the_model) {
    run_model(false, tests_rounds(15, 100));
}

static bool has_shorter_value(const struct element *element, void *size) {
    return element->value.size < *(const size_t *)size;
}

TREE_TEST(removing_the_matching_elements_matches_the_model) {
    for (unsigned round = 0; round < 20; round++) {
        while (f.n_items < 1500) {
            insert_random(true, 0);
        }
        commit();
        size_t size = round % 5 == 0 ? SIZE_MAX : below(250), count = below(3000);
        tree_remove_matching(f.tree, count, has_shorter_value, &size);
        for (size_t rank = 0; rank < f.n_items;) {
            if (count > 0 && f.items[rank].value.size < size) {
                model_remove(rank, 1);
                count--;
            } else {
                check_rank(rank++);
            }
        }
        verify();
        assert_int_equal(tree_count(f.tree), f.n_items);
    }
}

/* Replicas compare pages, so a change to this checksum needs a new feature level. */
TREE_TEST(the_page_layout_is_stable) {
    prng_seed(&f.prng, 7);
    run_model(true, 3);
    uint32_t checksum = crc32c_salted(0, 0, buffer_slice(&f.head));
    for (size_t i = 0; i < MAX_PAGES; i++) {
        checksum ^= f.pages[i].size > 0 ? crc32c_salted(0, i, buffer_slice(&f.pages[i])) : 0;
    }
    assert_int_equal(checksum, 0xaa3157a7);
}

/* ---- costs ---- */

static struct slice key_of(size_t number) {
    static char text[32];
    (void)snprintf(text, sizeof text, "member:%012zu", number);
    return slice_of(text);
}

static void fill(size_t count) {
    for (size_t i = 0; i < count; i++) {
        assert_true(tree_put(f.tree, key_of(i), SLICE_U64(i)));
    }
    verify();
}

TREE_TEST(a_small_collection_has_no_pages) {
    fill(2000);
    while (tree_count(f.tree) > 5) {
        tree_remove_range(f.tree, below(tree_count(f.tree)), 1);
    }
    verify();
    struct forest_totals totals;
    assert_true(forest_head_totals(buffer_slice(&f.head), &totals));
    assert_int_equal(totals.count[TREE], 5);
    assert_false(totals.has_pages);
    assert_int_equal(f.n_pages, 0);
}

TREE_TEST(removing_a_range_reads_only_its_ends) {
    fill(100000);
    tree_remove_range(f.tree, 3, 99990);
    commit();
    assert_in_range(f.n_read, 1, 12);
    verify();
    assert_int_equal(tree_count(f.tree), 10);
    assert_int_equal(f.n_pages, 0);
}

TREE_TEST(a_queue_does_not_grow) {
    fill(3500);
    for (size_t i = 3500; i < 20000; i++) {
        assert_true(tree_put(f.tree, key_of(i), SLICE_U64(i)));
        tree_remove_range(f.tree, 0, 1);
        commit();
        assert_in_range(f.n_pages, 100, 110);
    }
}

TREE_TEST(a_large_element_is_written_once) {
    static const uint8_t large[5000];
    for (size_t i = 0; i < 20; i++) {
        tree_insert_at(f.tree, below(i + 1), slice_make(large, sizeof large));
        commit();
        assert_in_range(f.head.size, 1, 200);
    }
    assert_int_equal(f.n_written, 20);
}

/* Returns the rank at which the search ends. */
static uint64_t search(uint64_t rank, bool is_reversed, struct slice value, bool skips) {
    struct element element;
    for (uint64_t rest = 150;
         rest > 0 && tree_at(f.tree, rank, &element) && !slice_equal(element.value, value);) {
        uint64_t n =
            1 + (skips ? tree_skip_unequal(f.tree, rank, is_reversed, rest - 1, value) : 0);
        rank = is_reversed ? rank - n : rank + n;
        rest -= n;
    }
    return rank;
}

TREE_TEST(skipping_elements_costs_the_same_as_reading_them) {
    fill(300);
    assert_int_equal(search(0, false, SLICE_U64(0), false), 0);
    assert_int_equal(tree_skip_unequal(f.tree, 0, false, 100, SLICE_U64(9)), 8);
    for (unsigned i = 0; i < 5000; i++) {
        uint64_t first = below(300), wanted = below(300), work = below(800), outcomes[2][3];
        for (unsigned skips = 0; skips < 2; skips++) {
            reopen();
            f.budget.work = work;
            outcomes[skips][0] = search(first, i % 2 == 0, SLICE_U64(wanted), skips);
            outcomes[skips][1] = f.budget.work;
            outcomes[skips][2] = forest_status(f.forest);
        }
        assert_memory_equal(outcomes[0], outcomes[1], sizeof outcomes[0]);
    }
}

/* ---- scans ---- */

TREE_TEST(a_scan_visits_every_lasting_element_despite_changes) {
    enum { N = 20000, LASTING = 50 };
    bool seen[N] = {false};
    struct tree_scan scan = {0};
    unsigned n_steps = 0;
    fill(N);
    do {
        struct element element;
        size_t last = 0;
        scan = tree_scan(f.tree, scan.cursor, 10, UINT64_MAX);
        for (uint64_t rank = scan.first; rank < scan.end; rank++) {
            assert_true(tree_at(f.tree, rank, &element));
            last = bytes_get_u64(element.value.data);
            seen[last] = true;
        }
        /* The changes split and merge the pages around the cursor. */
        size_t n_changes = below(8) == 0 ? below(300) : 0;
        bool inserts = below(4) == 0;
        for (size_t i = last - below(last < 100 ? 1 : 100), n = n_changes; n > 0 && i < N;
             n--, i++) {
            if (i % LASTING != 0) {
                (void)(inserts ? tree_put(f.tree, key_of(i), SLICE_U64(i))
                               : tree_delete(f.tree, key_of(i)));
            }
        }
        commit();
        assert_in_range(++n_steps, 1, N);
    } while (scan.cursor != 0);
    for (size_t i = 0; i < N; i += LASTING) {
        assert_true(seen[i]);
    }
}

TREE_TEST(a_scan_without_changes_repeats_nothing) {
    struct tree_scan scan = {0};
    fill(5000);
    do {
        uint64_t end = scan.end;
        scan = tree_scan(f.tree, scan.cursor, 1000, 3000);
        assert_int_equal(scan.first, end);
        assert_in_range(tree_range_bytes(f.tree, end, scan.end - end), 1, 3000);
    } while (scan.cursor != 0);
    assert_int_equal(scan.end, 5000);
}

/* ---- failures ---- */

TREE_TEST(a_missing_or_outdated_page_is_corruption) {
    struct element element;
    struct buffer old = {0};
    fill(500);
    buffer_assign(&old, buffer_slice(&f.pages[1]));
    assert_true(tree_delete(f.tree, key_of(1)));
    commit();
    for (unsigned i = 0; i < 2; i++) {
        buffer_assign(&f.pages[1], buffer_slice(&old));
        buffer_free(&old);
        reopen();
        assert_false(tree_find(f.tree, key_of(0), &element));
        assert_int_equal(forest_status(f.forest), FOREST_CORRUPT);
        assert_int_equal(tree_count(f.tree), 0);
    }
}

TREE_TEST(the_budget_can_run_out_at_any_point) {
    fill(5000);
    enum forest_status status = FOREST_OVER_BUDGET;
    for (uint64_t budget = 0; status != FOREST_OK; budget += 5) {
        assert_int_equal(status, FOREST_OVER_BUDGET);
        reopen();
        f.budget.work = budget;
        (void)tree_put(f.tree, key_of(70), buffer_slice(&f.pages[2]));
        tree_remove_range(f.tree, 3, 4990);
        status = forest_status(f.forest);
    }
    assert_int_equal(f.n_written, 0);
    verify();
    assert_int_equal(tree_count(f.tree), 10);
}

/* Returns the work of a lookup whose pages have already been read. */
static uint64_t lookup_cost(struct slice key, int64_t max_bytes) {
    struct element element;
    f.budget.max_bytes = max_bytes;
    assert_true(tree_find(f.tree, key, &element));
    uint64_t before = f.budget.work;
    assert_true(tree_find(f.tree, key, &element));
    return before - f.budget.work;
}

TREE_TEST(a_long_common_prefix_is_charged_at_every_level) {
    static uint8_t bytes[4096];
    const struct slice key = slice_make(bytes, sizeof bytes);
    (void)tree_put(f.tree, key, (struct slice){0});
    uint64_t in_one_page = lookup_cost(key, INT32_MAX);
    for (unsigned i = 1; i < 256; i++) {
        bytes[sizeof bytes - 1] = (uint8_t)i;
        (void)tree_put(f.tree, key, (struct slice){0});
    }
    commit();
    assert_true(lookup_cost(key, INT32_MAX) > 3 * in_one_page);
    assert_int_equal(lookup_cost(key, 0), FOREST_COST_SEARCH); /* the rules of feature level 5 */
}
