#include "node/lsm/memtable/row_sort.h"

#include <stdlib.h>

#include "node/lsm/row/key_prefix.h"

/* A comparison sort handles fewer than FEW rows, and rows that still tie after ROUNDS_MAX
 * rounds. */
enum { RADIX_ROWS_MIN = 32, ROUNDS_MAX = 8 };
enum { PREFETCH_ROWS = 64, RADIX_BUCKETS = 256 };

/* The position at which two rows first differ. AT_KEY + i is byte i of the key. */
enum { AT_PROJECT, AT_EPOCH, AT_KEY };

struct item {
    uint64_t head;
    struct memtable_row *row;
};

struct sorting {
    struct item *spare; /* scratch space for all items */
    const struct throttle *throttle;
};

static int compare_numbers(uint64_t a, uint64_t b) {
    return (a > b) - (a < b);
}

int row_compare(struct internal_key place, const struct memtable_row *row) {
    int order = compare_numbers(place.project, row->project);
    order = order != 0 ? order : compare_numbers(place.epoch, row->epoch);
    return order != 0 ? order : key_compare(place.key, memtable_row_key(row));
}

static int compare_items(const void *a, const void *b) {
    return row_compare(memtable_row_internal_key(((const struct item *)a)->row),
                       ((const struct item *)b)->row);
}

static size_t first_difference(const struct memtable_row *a, const struct memtable_row *b) {
    return a->project != b->project ? AT_PROJECT
           : a->epoch != b->epoch
               ? AT_EPOCH
               : AT_KEY + key_common_prefix_size(memtable_row_key(a), memtable_row_key(b));
}

static uint64_t head_of(const struct memtable_row *row, size_t at) {
    return at == AT_PROJECT ? row->project
           : at == AT_EPOCH ? row->epoch
                            : key_head(memtable_row_key(row), at - AT_KEY);
}

static void prefetch_first(const struct item *items, size_t n) {
    struct memtable_row *rows[PREFETCH_ROWS];
    n = n < PREFETCH_ROWS ? n : PREFETCH_ROWS;
    for (size_t i = 0; i < n; i++) {
        rows[i] = items[i].row;
    }
    memtable_rows_warm_data(rows, n, WARM_KEY_BYTES);
}

/* Extracts the heads at *at, and lowers *at whenever rows differ earlier. Returns how many heads
 * were extracted before its last change, which is few unless the input is sorted. */
static size_t extract_heads(const struct sorting *sorting, struct item *items, size_t n,
                            size_t *at) {
    size_t n_early = 0;
    for (size_t i = 0; i < n; i++) {
        if (i % PREFETCH_ROWS == 0) {
            throttle_yield(sorting->throttle);
            prefetch_first(items + i, n - i);
        }
        size_t differs_at = first_difference(items[0].row, items[i].row);
        if (differs_at < *at) {
            *at = differs_at;
            n_early = i;
        }
        items[i].head = head_of(items[i].row, *at);
    }
    return n_early;
}

/* A stable counting sort. */
static void sort_by_digit(const struct item *from, struct item *to, size_t n, unsigned shift) {
    uint32_t next[RADIX_BUCKETS] = {0};
    for (size_t i = 0; i < n; i++) {
        next[(from[i].head >> shift) % RADIX_BUCKETS]++;
    }
    for (uint32_t digit = 0, before = 0; digit < RADIX_BUCKETS; digit++) {
        before += next[digit];
        next[digit] = before - next[digit];
    }
    for (size_t i = 0; i < n; i++) {
        to[next[(from[i].head >> shift) % RADIX_BUCKETS]++] = from[i];
    }
}

static void insert_by_heads(struct item *items, size_t n) {
    for (size_t i = 1; i < n; i++) {
        const struct item item = items[i];
        size_t at = i;
        for (; at > 0 && items[at - 1].head > item.head; at--) {
            items[at] = items[at - 1];
        }
        items[at] = item;
    }
}

/* Counts the leading items whose heads are equal from bit `shift` upward. */
static size_t count_equal_heads(const struct item *items, size_t n, unsigned shift) {
    size_t alike = 1;
    while (alike < n && (items[alike].head ^ items[0].head) >> shift == 0) {
        alike++;
    }
    return alike;
}

/* Sorts by the most significant digit first, so that partitions soon fit in the CPU cache. */
static void sort_by_heads(const struct sorting *sorting, struct item *items, size_t n) {
    uint64_t differing = 0;
    for (size_t i = 0; i < n && n >= RADIX_ROWS_MIN; i++) {
        differing |= items[i].head ^ items[0].head;
    }
    if (differing == 0) {
        insert_by_heads(items, n);
        return;
    }
    unsigned shift = (63U - (unsigned)__builtin_clzll(differing)) / 8 * 8;
    throttle_yield(sorting->throttle);
    sort_by_digit(items, sorting->spare, n, shift);
    memcpy(items, sorting->spare, n * sizeof items[0]);
    for (size_t at = 0, alike; at < n; at += alike) {
        alike = count_equal_heads(items + at, n - at, shift);
        sort_by_heads(sorting, items + at, alike);
    }
}

static void sort_items(const struct sorting *sorting, struct item *items, size_t n,
                       unsigned round) {
    size_t differs_at = SIZE_MAX;
    if (n < RADIX_ROWS_MIN || round == ROUNDS_MAX) {
        prefetch_first(items, n);
        qsort(items, n, sizeof items[0], compare_items);
        return;
    }
    size_t n_early = extract_heads(sorting, items, n, &differs_at);
    (void)extract_heads(sorting, items, n_early, &differs_at);
    sort_by_heads(sorting, items, n);
    for (size_t at = 0, alike; at < n; at += alike) {
        alike = count_equal_heads(items + at, n - at, 0);
        if (alike > 1) {
            sort_items(sorting, items + at, alike, round + 1);
        }
    }
}

void row_sort(struct memtable_row **rows, size_t n, const struct throttle *throttle) {
    ASSERT(n <= UINT32_MAX);
    struct item *items = mem_alloc(2 * n * sizeof *items);
    for (size_t i = 0; i < n; i++) {
        items[i] = (struct item){.row = rows[i]};
    }
    sort_items(&(struct sorting){.spare = items + n, .throttle = throttle}, items, n, 0);
    for (size_t i = 0; i < n; i++) {
        rows[i] = items[i].row;
    }
    mem_free(items);
}
