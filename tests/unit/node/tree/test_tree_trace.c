/* Replicas of different releases and cache sizes must agree on everything that a forest does. These
 * tests reduce its results, charges, failures and page accesses to a checksum. The expected values
 * come from runs without a page cache, and can change only with a feature level. */
#include <stdio.h>

#include "base/crc32c.h"
#include "base/prng.h"
#include "node/tree/forest.h"
#include "node/tree/page_cache.h"
#include "tests/unit/test.h"

enum { MAX_PAGES = 1 << 14, N_COLLECTIONS = 2, N_REQUESTS = 30000, LIST = 2 };

/* The head is page 0. */
static struct buffer collections[N_COLLECTIONS][MAX_PAGES];
static struct buffer last_read;
static struct page_cache cache;
static struct prng prng;
static uint32_t checksum;
static unsigned n_outcomes[FOREST_KEY_TOO_LARGE + 1];
static bool is_corrupting;

static size_t below(size_t bound) {
    return (size_t)prng_below(&prng, bound);
}

static void trace(uint64_t number, struct slice bytes) {
    checksum = crc32c_salted(checksum, number, bytes);
}

static void trace_number(uint64_t number) {
    trace(0, SLICE_U64(number));
}

static void corrupt(struct buffer *page) {
    size_t at = below(page->size), kind = below(4);
    if (kind == 0) {
        page->size = at + 1;
    } else if (kind == 1) {
        memset(page->data + at, 0x80, below(page->size - at) % 12);
    } else {
        page->data[at] ^= (uint8_t)(1 << below(8));
    }
}

static struct slice read_copy(const struct buffer *page, struct buffer *copy) {
    buffer_assign(copy, buffer_slice(page));
    if (is_corrupting && copy->size > 0 && below(3) == 0) {
        corrupt(copy);
    }
    return buffer_slice(copy);
}

static enum page_lookup get_page(void *data, uint64_t number, struct buffer *copy,
                                 struct slice *page) {
    const struct buffer *stored = (struct buffer *)data + number % MAX_PAGES;
    trace_number(number);
    *page = read_copy(stored, stored->size > 4096 ? copy : &last_read);
    return page->size > 0 ? PAGE_FOUND : PAGE_MISSING;
}

static void put_page(void *data, uint64_t number, bool is_new, struct slice page) {
    struct buffer *pages = data;
    assert_in_range(number, 1, MAX_PAGES - 1);
    trace(2 * number + is_new, page);
    buffer_assign(&pages[number], page);
}

static void remove_page(void *data, uint64_t number) {
    struct buffer *pages = data;
    trace_number(number);
    buffer_free(&pages[number]);
}

static void run_operation(struct forest *forest) {
    static const uint8_t zeros[5000];
    char text[3000];
    unsigned index = (unsigned)below(LIST + 1);
    struct tree *tree = forest_tree(forest, index);
    int width = below(300) == 0 ? 2500 : 20 * (int)index;
    (void)snprintf(text, sizeof text, "%*zu", width, below(5000));
    struct slice key = slice_of(text);
    struct slice value = slice_make(zeros, below(below(60) == 0 ? sizeof zeros : 140));
    uint64_t rank = below(2) == 0 ? below(2) * tree_count(tree) : below(tree_count(tree) + 1);
    uint64_t count = below(below(200) == 0 ? 500 : 3);
    struct element element = {0};
    size_t kind = below(12);
    if (kind < 5 && index == LIST) {
        tree_insert_at(tree, rank, value);
    } else if (kind < 5) {
        trace_number(tree_put(tree, key, value));
    } else if (kind == 5) {
        trace_number(tree_delete(tree, key));
    } else if (kind == 6) {
        tree_set_at(tree, rank, value);
    } else if (kind == 7) {
        trace_number(tree_range_bytes(tree, rank, count));
        tree_remove_range(tree, rank, count);
    } else if (kind == 8) {
        trace_number(tree_scan(tree, rank << 21, count, 4096).cursor);
    } else if (kind == 9) {
        trace_number(tree_find(tree, key, &element));
    } else {
        for (uint64_t i = 0; i < 10 * count; i++) {
            trace_number(tree_at(tree, kind == 10 ? rank + i : rank - i, &element));
        }
    }
    trace(element.rank, element.key);
    trace(tree_bytes(tree), element.value);
}

/* Some requests exceed their budget, read corrupt pages, or discard their changes. */
static void run_request(bool limits_memory) {
    static const struct page_store store = {get_page, put_page, remove_page, NULL};
    struct buffer *pages = collections[below(N_COLLECTIONS)];
    struct buffer head = {0}, garbage = {0};
    struct forest_budget budget = {.work = below(8) == 0 ? below(600) : 1000000};
    if (limits_memory) {
        budget.max_bytes = below(8) == 0 ? 1 + (int64_t)below(20000) : INT32_MAX;
    }
    is_corrupting = below(8) == 0;
    struct forest *forest = forest_open(read_copy(&pages[0], &head), &store, pages, &budget);
    forest_use_cache(forest, &cache, 1); /* The collections compete for the same slots. */
    for (size_t n = 1 + below(4); n > 0; n--) {
        run_operation(forest);
        trace_number(budget.work);
        trace_number((uint64_t)budget.used_bytes);
        trace_number(forest_status(forest));
        trace_number(forest_is_changed(forest));
    }
    n_outcomes[forest_status(forest)]++;
    if (forest_status(forest) == FOREST_OK && !is_corrupting && below(10) > 0) {
        pages[0].size = 0;
        forest_commit(forest, &pages[0], &garbage);
        trace(0, buffer_slice(&pages[0]));
        trace(0, buffer_slice(&garbage));
    }
    forest_close(forest);
    assert_true(cache.bytes <= cache.max_bytes);
    buffer_free(&head);
    buffer_free(&garbage);
}

static uint32_t run_requests(bool limits_memory, size_t cache_bytes) {
    page_cache_resize(&cache, cache_bytes);
    prng_seed(&prng, 7);
    checksum = 0;
    memset(n_outcomes, 0, sizeof n_outcomes);
    for (unsigned i = 0; i < N_REQUESTS; i++) {
        run_request(limits_memory);
    }
    assert_true(n_outcomes[FOREST_CORRUPT] > 500 && n_outcomes[FOREST_OVER_BUDGET] > 500);
    for (unsigned i = 0; i < N_COLLECTIONS * MAX_PAGES; i++) {
        buffer_free(&collections[i / MAX_PAGES][i % MAX_PAGES]);
    }
    assert_int_equal(cache.bytes > 0, cache_bytes > 0);
    page_cache_resize(&cache, 0);
    assert_int_equal(cache.bytes, 0);
    buffer_free(&last_read);
    return checksum;
}

static void expect_trace(bool limits_memory, uint32_t expected) {
    assert_int_equal(run_requests(limits_memory, 0), expected);
    assert_int_equal(run_requests(limits_memory, 24 << 10), expected);
    assert_int_equal(run_requests(limits_memory, 1 << 20), expected);
}

TEST(the_trace_of_level_5_is_stable) {
    expect_trace(false, 0x4c0a0aa5);
}

TEST(the_trace_with_a_memory_limit_is_stable) {
    expect_trace(true, 0x40e156d6);
}
