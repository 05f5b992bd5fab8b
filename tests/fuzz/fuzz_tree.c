/* Runs tree operations on an arbitrary head and arbitrary pages. The input is a sequence of parts,
 * each with a u16 size: the operations, the head, and the pages from number 1 on. A page cache
 * must not change the outcome. */
#include "node/tree/forest.h"
#include "node/tree/page_cache.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { N_PAGES = 32 };

/* What the current run has written and charged. */
static struct buffer outcome;

static enum page_lookup get_page(void *data, uint64_t number, struct buffer *copy,
                                 struct slice *page) {
    const struct slice *pages = data;
    (void)copy;
    if (number >= N_PAGES) {
        return PAGE_MISSING;
    }
    *page = pages[number];
    return PAGE_FOUND;
}

static void put_page(void *data, uint64_t number, bool is_new, struct slice page) {
    (void)data, (void)is_new;
    ASSERT(number > 0 && page.size > 2);
    buffer_put_u64(&outcome, number);
    buffer_put_bytes(&outcome, page);
}

static void remove_page(void *data, uint64_t number) {
    (void)data;
    ASSERT(number > 0);
    buffer_put_u64(&outcome, number);
}

static void run_operation(struct forest *forest, struct slice words) {
    static const uint8_t zeros[2048];
    struct tree *tree = forest_tree(forest, words.data[0] >> 7);
    uint8_t rank = words.data[1], count = words.data[2];
    struct slice key = slice_make(&rank, 1), value = slice_make(zeros, (size_t)count * 8);
    struct element element;
    switch (words.data[0] % 8) {
    case 0:
        (void)tree_put(tree, key, value);
        break;
    case 1:
        (void)tree_delete(tree, key);
        break;
    case 2:
        tree_insert_at(tree, rank, value);
        break;
    case 3:
        tree_set_at(tree, rank, value);
        break;
    case 4:
        tree_remove_range(tree, rank, count);
        break;
    case 5:
        (void)tree_range_bytes(tree, rank, count);
        break;
    case 6:
        (void)tree_scan(tree, (uint64_t)rank << 20, count, 4096);
        break;
    default:
        (void)tree_at(tree, rank, &element);
        (void)tree_find(tree, element.key, &element);
    }
}

/* Returns the outcome, which the caller frees. */
static struct buffer run(struct reader operations, struct slice *pages, struct page_cache *cache) {
    static const struct page_store store = {get_page, put_page, remove_page, NULL};
    struct forest_budget budget = {.work = 100000, .max_bytes = 1 << 16};
    struct forest *forest = forest_open(pages[0], &store, pages, &budget);
    forest_use_cache(forest, cache, 1);
    outcome = (struct buffer){0};
    while (operations.rest.size >= 3) {
        run_operation(forest, reader_take(&operations, 3));
    }
    buffer_put_u64(&outcome, forest_status(forest));
    buffer_put_u64(&outcome, budget.work);
    buffer_put_u64(&outcome, (uint64_t)budget.used_bytes);
    if (forest_status(forest) == FOREST_OK) {
        forest_commit(forest, &outcome, &outcome);
    }
    forest_close(forest);
    return outcome;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    struct reader input = reader_make(slice_make(data, size));
    struct reader operations = reader_make(reader_take(&input, reader_u16(&input)));
    struct slice pages[N_PAGES];
    struct buffer list = {0};
    for (size_t i = 0; i < N_PAGES; i++) {
        struct page_ref ref = {0};
        pages[i] = reader_take(&input, reader_u16(&input));
        bool decodes = page_describe(pages[i], &ref);
        bool is_valid = page_list_expand(&list, &ref, pages[i]);
        ASSERT(decodes || !is_valid);
    }
    (void)page_list_of_head(&list, pages[0]);
    struct page_cache cache = {0};
    struct buffer expected = run(operations, pages, &cache);
    page_cache_resize(&cache, 32 << 10);
    for (unsigned i = 0; i < 2; i++) {
        struct buffer actual = run(operations, pages, &cache);
        ASSERT(slice_equal(buffer_slice(&actual), buffer_slice(&expected)));
        buffer_free(&actual);
    }
    page_cache_resize(&cache, 0);
    buffer_free(&expected);
    buffer_free(&list);
    return 0;
}
