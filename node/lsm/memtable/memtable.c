#include "node/lsm/memtable/memtable.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"

enum {
    BUCKETS_MIN = 64,
    CAPACITY_SLACK_BYTES = 64, /* a row's capacity may exceed twice its size by this much */
    ROW_OVERHEAD = 56          /* bytes per row in the allocator, hash table and ordered index */
};

void memtable_init(struct memtable *memtable) {
    *memtable = (struct memtable){.n_buckets = BUCKETS_MIN, .round = BUCKETS_MIN, .age = 1};
    memtable->buckets = mem_zalloc(BUCKETS_MIN, sizeof memtable->buckets[0]);
}

static void free_row(struct memtable_row *kept) {
    row_memory_free(kept, sizeof *kept + kept->capacity);
}

static void free_frozen(struct memtable *memtable) {
    struct memtable_row *rows[ROW_RUN_MAX];
    unsigned n;
    while ((n = row_order_take_run(&memtable->frozen, rows)) > 0) {
        for (unsigned i = 0; i < n; i++) {
            if (rows[i]->is_replaced) {
                free_row(rows[i]);
            }
        }
    }
    row_order_free(&memtable->frozen);
}

void memtable_free(struct memtable *memtable) {
    free_frozen(memtable);
    for (size_t i = 0; i < memtable->n_buckets; i++) {
        struct memtable_row *kept = memtable->buckets[i];
        while (kept != NULL) {
            struct memtable_row *next = kept->next_in_bucket;
            free_row(kept);
            kept = next;
        }
    }
    mem_free(memtable->buckets);
    row_bag_free(&memtable->clean);
    row_free_list_drain(&memtable->free_list);
    row_order_free(&memtable->changed);
    expiry_heap_free(&memtable->due);
    *memtable = (struct memtable){0};
}

/* --- the table -------------------------------------------------------------------------------- */

/* This hash is never stored in a file, so it can use XXH3, which is faster than digest_bytes(). Its
 * code for long inputs is left out, because that would add a large stack frame to every call. */
__attribute__((flatten, noinline)) static uint64_t hash_key(uint64_t seed, struct slice key) {
    enum { SHORT_KEY_MAX = 128 };
    return key.size <= SHORT_KEY_MAX ? XXH3_64bits_withSeed(key.data, key.size, seed)
                                     : digest_bytes(seed, key);
}

/* The memtable's address, which clients do not know, seeds the hash so that they cannot choose
 * colliding keys. */
static uint32_t hash_of(const struct memtable *memtable, struct internal_key place) {
    uint64_t seed = (uint64_t)(uintptr_t)memtable ^ digest_mix(place.project ^ (place.epoch << 32));
    return (uint32_t)hash_key(seed, place.key);
}

static struct memtable_row **bucket_of(const struct memtable *memtable, uint32_t hash) {
    size_t at = hash & (2 * memtable->round - 1);
    return &memtable->buckets[at -
                              (at >= memtable->n_buckets) * memtable->round]; /* without a branch */
}

static bool has_internal_key(const struct memtable_row *kept, uint32_t hash,
                             struct internal_key place) {
    return kept->hash == hash && kept->project == place.project && kept->epoch == place.epoch &&
           slice_equal(memtable_row_key(kept), place.key);
}

static struct memtable_row *find(const struct memtable *memtable, uint32_t hash,
                                 struct internal_key place) {
    struct memtable_row *kept = *bucket_of(memtable, hash);
    while (kept != NULL && !has_internal_key(kept, hash, place)) {
        kept = kept->next_in_bucket;
    }
    return kept;
}

static inline void distribute_chain(struct memtable *memtable, struct memtable_row *kept) {
    while (kept != NULL) {
        struct memtable_row *next = kept->next_in_bucket;
        struct memtable_row **bucket = bucket_of(memtable, kept->hash);
        kept->next_in_bucket = *bucket;
        *bucket = kept;
        kept = next;
    }
}

/* Divides the next bucket of the round in two. */
static void split_bucket(struct memtable *memtable) {
    if (memtable->n_buckets == 2 * memtable->round) {
        memtable->round *= 2;
    }
    if (memtable->n_buckets == memtable->round) {
        memtable->buckets =
            mem_realloc(memtable->buckets, 2 * memtable->round * sizeof(memtable->buckets[0]));
    }
    struct memtable_row *kept = memtable->buckets[memtable->n_buckets - memtable->round];
    memtable->buckets[memtable->n_buckets - memtable->round] = NULL;
    memtable->buckets[memtable->n_buckets++] = NULL;
    distribute_chain(memtable, kept);
    /* Prefetch the bucket that the next insertion will split. */
    memory_prefetch_line(
        memtable->buckets[(memtable->n_buckets - memtable->round) & (memtable->round - 1)]);
}

/* One large request can leave megabytes of empty buckets, which no limit counts. The table is
 * rebuilt only while it has so few rows that this takes a few milliseconds. */
static void release_buckets(struct memtable *memtable) {
    enum { KEPT_BUCKETS = 1 << 17 };
    struct memtable_row **old = memtable->buckets;
    size_t n_old = memtable->n_buckets;
    if (n_old <= 4 * (size_t)KEPT_BUCKETS || memtable->count > KEPT_BUCKETS / 2) {
        return;
    }
    memtable->buckets = mem_zalloc(KEPT_BUCKETS, sizeof memtable->buckets[0]);
    memtable->n_buckets = memtable->round = KEPT_BUCKETS;
    for (size_t i = 0; i < n_old; i++) {
        distribute_chain(memtable, old[i]);
    }
    mem_free(old);
}

static uint64_t row_footprint(const struct memtable_row *kept) {
    return sizeof *kept + kept->capacity + ROW_OVERHEAD;
}

static void link_row(struct memtable *memtable, struct memtable_row *kept) {
    struct memtable_row **bucket = bucket_of(memtable, kept->hash);
    kept->next_in_bucket = *bucket;
    *bucket = kept;
    memtable->count++;
    while (memtable->n_buckets < 2 * memtable->count) {
        split_bucket(memtable);
    }
}

static void unlink_row(struct memtable *memtable, struct memtable_row *kept) {
    struct memtable_row **link = bucket_of(memtable, kept->hash);
    while (*link != kept) {
        link = &(*link)->next_in_bucket;
    }
    *link = kept->next_in_bucket;
    ASSERT(memtable->count > 0);
    memtable->count--;
}

static void drop_row(struct memtable *memtable, struct memtable_row *kept) {
    ASSERT(memtable->bytes >= row_footprint(kept));
    memtable->bytes -= row_footprint(kept);
    row_free_list_put(&memtable->free_list, kept, sizeof *kept + kept->capacity);
}

/* --- clean and changed ------------------------------------------------------------------------ */

static void mark_clean(struct memtable *memtable, struct memtable_row *kept) {
    kept->is_changed = false;
    kept->is_stored = kept->row.exists;
    row_bag_add(&memtable->clean, kept);
}

static void mark_changed(struct memtable *memtable, struct memtable_row *kept) {
    kept->is_changed = true;
    kept->flush_generation = memtable->flush_generation;
    row_order_add(&memtable->changed, kept);
    expiry_heap_update(&memtable->due, kept);
    memtable->n_changed++;
    memtable->n_changed_stored += kept->is_stored;
    memtable->changed_bytes += row_footprint(kept);
}

/* Removes the row from the clean or changed rows. It must not be frozen. */
static void remove_from_row_lists(struct memtable *memtable, struct memtable_row *kept) {
    if (!kept->is_changed) {
        row_bag_remove(&memtable->clean, kept);
        return;
    }
    ASSERT(kept->flush_generation == memtable->flush_generation);
    ASSERT(memtable->n_changed > 0 && memtable->changed_bytes >= row_footprint(kept));
    expiry_heap_remove(&memtable->due, kept);
    row_order_remove(&memtable->changed, kept);
    memtable->n_changed--;
    memtable->n_changed_stored -= kept->is_stored;
    memtable->changed_bytes -= row_footprint(kept);
}

static struct memtable_row *row_new(struct memtable *memtable, uint32_t hash,
                                    struct internal_key place, size_t value_size) {
    size_t size = row_memory_size(sizeof(struct memtable_row) + place.key.size + value_size);
    struct memtable_row *kept = row_free_list_alloc(&memtable->free_list, size);
    *kept = (struct memtable_row){.project = place.project,
                                  .epoch = place.epoch,
                                  .hash = hash,
                                  .key_size = (uint32_t)place.key.size,
                                  .capacity = (uint32_t)(size - sizeof *kept)};
    if (place.key.size > 0) {
        memcpy(kept->data, place.key.data, place.key.size);
    }
    memtable->bytes += row_footprint(kept);
    return kept;
}

static void set_value(struct memtable_row *kept, const struct row *row, struct slice value) {
    ASSERT(kept->key_size + value.size <= kept->capacity);
    ASSERT(value.size == 0 || row->size == value.size);
    kept->row = *row;
    kept->has_value = value.size == row->size;
    kept->is_unchecked = false;
    kept->is_edited = false;
    kept->has_older_value = false;
    kept->shares_value = false;
    if (value.size > 0) {
        memcpy(kept->data + kept->key_size, value.data, value.size);
    }
}

/* Whether the value fits without wasting much of the row's capacity. */
static bool fits_in_place(const struct memtable_row *kept, size_t value_size) {
    size_t size = kept->key_size + value_size;
    return size <= kept->capacity && kept->capacity <= 2 * size + CAPACITY_SLACK_BYTES;
}

struct memtable_row *memtable_find(const struct memtable *memtable, struct internal_key place) {
    struct memtable_row *kept = find(memtable, hash_of(memtable, place), place);
    /* Further lookups by the command that loaded the row do not count as reuse. */
    if (kept != NULL && kept->age != memtable->age) {
        kept->is_used = true;
    }
    return kept;
}

const struct memtable_row *memtable_peek(const struct memtable *memtable,
                                         struct internal_key place) {
    return find(memtable, hash_of(memtable, place), place);
}

/* Prefetches each bucket, and its chain up to the row with the matching hash. */
static void prefetch_chains(const struct memtable *memtable, const uint32_t *hashes, unsigned n) {
    const void *buckets[MEMTABLE_PREFETCH_MAX];
    struct memtable_row *rows[MEMTABLE_PREFETCH_MAX];
    uint32_t wanted[MEMTABLE_PREFETCH_MAX];
    struct memtable_row *found[MEMTABLE_PREFETCH_MAX];
    unsigned n_rows = 0;
    unsigned n_found = 0;
    for (unsigned i = 0; i < n; i++) {
        buckets[i] = bucket_of(memtable, hashes[i]);
    }
    memory_touch_each(buckets, n, 1);
    for (unsigned i = 0; i < n; i++) {
        rows[n_rows] = *(struct memtable_row *const *)buckets[i];
        wanted[n_rows] = hashes[i];
        n_rows += rows[n_rows] != NULL;
    }
    while (n_rows > 0) {
        unsigned n_next = 0;
        memtable_rows_warm_headers(rows, n_rows);
        for (unsigned i = 0; i < n_rows; i++) {
            if (rows[i]->hash == wanted[i]) {
                found[n_found++] = rows[i];
                continue;
            }
            rows[n_next] = rows[i]->next_in_bucket;
            wanted[n_next] = wanted[i];
            n_next += rows[n_next] != NULL;
        }
        n_rows = n_next;
    }
    memtable_rows_warm_data(found, n_found, WARM_KEY_VALUE_BYTES);
}

void memtable_prefetch(const struct memtable *memtable, const struct internal_key *places,
                       unsigned n, bool *is_known) {
    uint32_t hashes[MEMTABLE_PREFETCH_MAX];
    ASSERT(n <= MEMTABLE_PREFETCH_MAX);
    if (n == 0) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        hashes[i] = hash_of(memtable, places[i]);
    }
    prefetch_chains(memtable, hashes, n);
    for (unsigned i = 0; i < n; i++) {
        is_known[i] = find(memtable, hashes[i], places[i]) != NULL;
    }
}

struct memtable_row *memtable_cache(struct memtable *memtable, struct internal_key place,
                                    const struct row *row, struct slice value) {
    struct memtable_row *kept = row_new(memtable, hash_of(memtable, place), place, value.size);
    set_value(kept, row, value);
    kept->age = memtable->age;
    kept->is_unchecked = row->exists && kept->has_value;
    link_row(memtable, kept);
    mark_clean(memtable, kept);
    return kept;
}

/* Reallocates the row for a value of `value_size` bytes, and frees the old row. */
static struct memtable_row *move_row(struct memtable *memtable, struct memtable_row *old,
                                     size_t value_size) {
    struct memtable_row *kept =
        row_new(memtable, old->hash, memtable_row_internal_key(old), value_size);
    kept->is_stored = old->is_stored;
    unlink_row(memtable, old);
    drop_row(memtable, old);
    link_row(memtable, kept);
    return kept;
}

struct memtable_row *memtable_cache_value(struct memtable *memtable, struct memtable_row *kept,
                                          struct slice value) {
    ASSERT(!kept->is_changed && !kept->has_value);
    const struct row row = kept->row;
    remove_from_row_lists(memtable, kept);
    kept = move_row(memtable, kept, value.size);
    set_value(kept, &row, value);
    mark_clean(memtable, kept);
    return kept;
}

/* Creates the row that supersedes a frozen one. */
static struct memtable_row *replace_row(struct memtable *memtable, struct memtable_row *old,
                                        size_t value_size) {
    struct memtable_row *kept =
        row_new(memtable, old->hash, memtable_row_internal_key(old), value_size);
    kept->is_stored = old->is_stored || old->row.exists;
    expiry_heap_remove(&memtable->due, old);
    unlink_row(memtable, old);
    old->is_replaced = true;
    link_row(memtable, kept);
    return kept;
}

static int64_t stored_bytes(struct internal_key place, const struct row *row) {
    enum { STORED_OVERHEAD = 16 };
    return row->exists ? (int64_t)(place.key.size + row->size + STORED_OVERHEAD) : 0;
}

static void note_shrinking(struct memtable *memtable, const struct memtable_row *old,
                           const struct row *row) {
    if (old != NULL && (old->is_stored || (row_is_frozen(memtable, old) && old->row.exists))) {
        struct internal_key place = memtable_row_internal_key(old);
        memtable->shrunk_bytes += stored_bytes(place, &old->row) - stored_bytes(place, row);
    }
}

struct memtable_row *memtable_put(struct memtable *memtable, struct internal_key place,
                                  bool is_stored, const struct row *row, struct slice value) {
    uint32_t hash = hash_of(memtable, place);
    struct memtable_row *kept = find(memtable, hash, place);
    bool stays = false;
    note_shrinking(memtable, kept, row);
    if (kept == NULL) {
        kept = row_new(memtable, hash, place, value.size);
        kept->is_stored = is_stored;
        link_row(memtable, kept);
    } else if (row_is_frozen(memtable, kept)) {
        kept = replace_row(memtable, kept, value.size);
    } else {
        bool has_space = fits_in_place(kept, value.size);
        stays = kept->is_changed && has_space && (row->exists || kept->is_stored);
        if (!stays) {
            remove_from_row_lists(memtable, kept);
        }
        kept = has_space ? kept : move_row(memtable, kept, value.size);
    }
    set_value(kept, row, value);
    if (stays) {
        expiry_heap_update(&memtable->due, kept);
    } else if (row->exists || kept->is_stored) {
        mark_changed(memtable, kept);
    } else {
        mark_clean(memtable, kept);
    }
    return kept;
}

struct memtable_row *memtable_update_metadata(struct memtable *memtable, struct memtable_row *kept,
                                              const struct row *row) {
    ASSERT(kept->row.exists && row->exists);
    struct row touched = *row;
    touched.type = kept->row.type;
    touched.large = kept->row.large;
    touched.size = kept->row.size;
    if (row_is_frozen(memtable, kept)) {
        struct slice value = memtable_row_value(kept);
        struct memtable_row *old = kept;
        kept = replace_row(memtable, old, value.size);
        set_value(kept, &touched, value);
        kept->has_value = old->has_value;
        kept->has_older_value = true;
        kept->shares_value = true;
        mark_changed(memtable, kept);
        return kept;
    }
    bool was_changed = kept->is_changed;
    if (!was_changed) {
        remove_from_row_lists(memtable, kept);
    }
    kept->has_older_value = kept->has_older_value || touched.version != kept->row.version;
    kept->row = touched;
    if (was_changed) {
        expiry_heap_update(&memtable->due, kept);
    } else {
        mark_changed(memtable, kept);
    }
    return kept;
}

bool memtable_resize(struct memtable *memtable, struct memtable_row *kept, size_t size) {
    if (!kept->is_changed || row_is_frozen(memtable, kept) || !kept->has_value ||
        kept->shares_value || kept->row.large != 0 || !fits_in_place(kept, size)) {
        return false;
    }
    struct row row = kept->row;
    if (size > row.size) {
        memset(kept->data + kept->key_size + row.size, 0, size - row.size);
    }
    row.size = size;
    note_shrinking(memtable, kept, &row);
    kept->row = row;
    return true;
}

void memtable_drop_changed(struct memtable *memtable, uint64_t project, uint64_t epoch) {
    const struct internal_key first = {.project = project, .key = slice_of("")};
    row_order_sort(&memtable->changed, NULL);
    for (struct memtable_row *kept;
         (kept = row_order_seek(&memtable->changed, first).row) != NULL &&
         kept->project == project && kept->epoch <= epoch;) {
        remove_from_row_lists(memtable, kept);
        unlink_row(memtable, kept);
        drop_row(memtable, kept);
    }
}

/* --- rollback --------------------------------------------------------------------------------- */

void memtable_detach(struct memtable *memtable, struct memtable_row *kept, const struct row *next) {
    note_shrinking(memtable, kept, next);
    remove_from_row_lists(memtable, kept);
    unlink_row(memtable, kept);
}

void memtable_free_detached(struct memtable *memtable, struct memtable_row *kept) {
    drop_row(memtable, kept);
}

void memtable_restore(struct memtable *memtable, struct internal_key place,
                      struct memtable_row *old) {
    struct memtable_row *current = find(memtable, hash_of(memtable, place), place);
    if (current != NULL) {
        remove_from_row_lists(memtable, current);
        unlink_row(memtable, current);
        drop_row(memtable, current);
    }
    if (old == NULL) {
        return;
    }
    link_row(memtable, old);
    if (row_is_frozen(memtable, old)) {
        old->is_replaced = false;
        expiry_heap_update(&memtable->due, old);
    } else {
        mark_changed(memtable, old);
    }
}

/* --- frozen rows ------------------------------------------------------------------------------ */

void memtable_freeze(struct memtable *memtable) {
    ASSERT(memtable->frozen.count == 0);
    row_order_free(&memtable->frozen);
    memtable->frozen = memtable->changed;
    memtable->frozen_bytes = memtable->changed_bytes;
    memtable->frozen_data_bytes =
        memtable->changed_bytes -
        memtable->n_changed * (sizeof(struct memtable_row) + ROW_OVERHEAD);
    memtable->changed = (struct row_order){0};
    memtable->changed_bytes = 0;
    memtable->frozen_shrunk_bytes = memtable->shrunk_bytes;
    memtable->shrunk_bytes = 0;
    memtable->n_changed = 0;
    memtable->n_changed_stored = 0;
    memtable->flush_generation++;
}

void memtable_set_value_number(const struct memtable *memtable, struct memtable_row *kept,
                               uint64_t number) {
    ASSERT(row_is_frozen(memtable, kept));
    struct memtable_row *newer =
        kept->is_replaced ? find(memtable, kept->hash, memtable_row_internal_key(kept)) : NULL;
    kept->row.large = number;
    if (newer != NULL && newer->shares_value) {
        newer->row.large = number;
    }
}

static void unfreeze_row(struct memtable *memtable, struct memtable_row *kept, bool is_written) {
    if (kept->is_replaced) {
        drop_row(memtable, kept);
    } else if (!is_written) {
        mark_changed(memtable, kept);
    } else if (kept->has_value && kept->row.size > THRESHOLD(ROW_KEPT_MAX)) {
        expiry_heap_remove(&memtable->due, kept);
        unlink_row(memtable, kept);
        drop_row(memtable, kept);
    } else {
        expiry_heap_remove(&memtable->due, kept);
        mark_clean(memtable, kept);
    }
}

bool memtable_unfreeze_some(struct memtable *memtable, bool is_written) {
    struct memtable_row *rows[ROW_RUN_MAX];
    unsigned n = row_order_take_run(&memtable->frozen, rows);
    memtable_rows_warm_data(rows, n, WARM_HEADER_BYTES);
    for (unsigned i = 0; i < n; i++) {
        unfreeze_row(memtable, rows[i], is_written);
    }
    bool has_more = memtable->frozen.count > 0;
    memtable->shrunk_bytes += is_written ? 0 : memtable->frozen_shrunk_bytes;
    memtable->frozen_shrunk_bytes = 0;
    memtable->frozen_bytes = has_more ? memtable->frozen_bytes : 0;
    return has_more;
}

void memtable_evict(struct memtable *memtable, struct memtable_row *kept) {
    ASSERT(!kept->is_changed);
    remove_from_row_lists(memtable, kept);
    unlink_row(memtable, kept);
    drop_row(memtable, kept);
}

/* Eviction candidates are prefetched whole and in batches, because new rows reuse their memory. */
static struct memtable_row *take_oldest(struct row_bag *clean) {
    enum { PREFETCH_ROWS = MEMTABLE_PREFETCH_MAX };
    if (clean->first_at % PREFETCH_ROWS == 0 && clean->count >= PREFETCH_ROWS) {
        memtable_rows_warm_data(clean->rows, PREFETCH_ROWS, WARM_KEY_VALUE_BYTES);
    }
    return row_bag_take_first(clean);
}

/* Picks the oldest clean rows for eviction until the rest fit in `max_bytes`. A recently used row
 * gets a second chance. */
static unsigned choose_eviction_victims(struct memtable *memtable, uint64_t max_bytes,
                                        struct memtable_row *rows[MEMTABLE_PREFETCH_MAX]) {
    uint64_t bytes = memtable->bytes;
    unsigned n = 0;
    while (n < MEMTABLE_PREFETCH_MAX && bytes > max_bytes && memtable->clean.count > 0) {
        struct memtable_row *kept = take_oldest(&memtable->clean);
        if (kept->is_used) {
            kept->is_used = false;
            row_bag_add(&memtable->clean, kept);
        } else {
            bytes -= row_footprint(kept);
            rows[n++] = kept;
        }
    }
    return n;
}

void memtable_shrink(struct memtable *memtable, uint64_t max_bytes) {
    struct memtable_row *rows[MEMTABLE_PREFETCH_MAX];
    unsigned n;
    while ((n = choose_eviction_victims(memtable, max_bytes, rows)) > 0) {
        uint32_t hashes[MEMTABLE_PREFETCH_MAX];
        for (unsigned i = 0; i < n; i++) {
            hashes[i] = rows[i]->hash;
        }
        prefetch_chains(memtable, hashes, n);
        for (unsigned i = 0; i < n; i++) {
            unlink_row(memtable, rows[i]);
            drop_row(memtable, rows[i]);
        }
    }
    release_buckets(memtable);
}

void memtable_age(struct memtable *memtable) {
    memtable->age = (uint8_t)(memtable->age % UINT8_MAX + 1);
}
