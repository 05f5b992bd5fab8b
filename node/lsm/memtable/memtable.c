#include "node/lsm/memtable/memtable.h"

#include "base/assert.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/lsm/row/digest.h"

enum {
    BUCKETS_MIN = 64,
    ROOM_UNUSED = 64, /* a row may have so much more than twice what it needs */
    ROW_OVERHEAD = 56 /* what memory, table and order take for a row */
};

void row_cache_init(struct row_cache *cache) {
    *cache = (struct row_cache){.n_buckets = BUCKETS_MIN, .round = BUCKETS_MIN, .age = 1};
    cache->buckets = mem_zalloc(BUCKETS_MIN, sizeof cache->buckets[0]);
}

static void free_row(struct kept_row *kept) {
    row_memory_give(kept, sizeof *kept + kept->capacity);
}

static void free_leaving(struct row_cache *cache) {
    struct kept_row *rows[ROW_RUN_MAX];
    unsigned n;
    while ((n = row_order_take_run(&cache->leaving, rows)) > 0) {
        for (unsigned i = 0; i < n; i++) {
            if (rows[i]->is_replaced) {
                free_row(rows[i]);
            }
        }
    }
    row_order_free(&cache->leaving);
}

void row_cache_free(struct row_cache *cache) {
    free_leaving(cache);
    for (size_t i = 0; i < cache->n_buckets; i++) {
        struct kept_row *kept = cache->buckets[i];
        while (kept != NULL) {
            struct kept_row *next = kept->next_in_bucket;
            free_row(kept);
            kept = next;
        }
    }
    mem_free(cache->buckets);
    row_bag_free(&cache->clean);
    row_stock_empty(&cache->stock);
    row_order_free(&cache->changed);
    row_due_free(&cache->due);
    *cache = (struct row_cache){0};
}

/* --- the table -------------------------------------------------------------------------------- */

/* Clients choose the keys: where the process stands in memory, which they do not know, keeps them
 * from choosing the buckets too. */
static uint32_t hash_of(const struct row_cache *cache, struct row_place place) {
    uint64_t seed = (uint64_t)(uintptr_t)cache ^ digest_mix(place.project ^ (place.epoch << 32));
    return (uint32_t)digest_bytes(seed, place.key);
}

static struct kept_row **bucket_of(const struct row_cache *cache, uint32_t hash) {
    size_t at = hash & (2 * cache->round - 1);
    return &cache->buckets[at - (at >= cache->n_buckets) * cache->round]; /* without a branch */
}

static bool is_at(const struct kept_row *kept, uint32_t hash, struct row_place place) {
    return kept->hash == hash && kept->project == place.project && kept->epoch == place.epoch &&
           slice_equal(kept_row_key(kept), place.key);
}

static struct kept_row *find(const struct row_cache *cache, uint32_t hash, struct row_place place) {
    struct kept_row *kept = *bucket_of(cache, hash);
    while (kept != NULL && !is_at(kept, hash, place)) {
        kept = kept->next_in_bucket;
    }
    return kept;
}

/* Divides the next bucket of the round in two. */
static void split_bucket(struct row_cache *cache) {
    if (cache->n_buckets == 2 * cache->round) {
        cache->round *= 2;
    }
    if (cache->n_buckets == cache->round) {
        cache->buckets = mem_realloc(cache->buckets, 2 * cache->round * sizeof(cache->buckets[0]));
    }
    struct kept_row *kept = cache->buckets[cache->n_buckets - cache->round];
    cache->buckets[cache->n_buckets - cache->round] = NULL;
    cache->buckets[cache->n_buckets++] = NULL;
    while (kept != NULL) {
        struct kept_row *next = kept->next_in_bucket;
        struct kept_row **bucket = bucket_of(cache, kept->hash);
        kept->next_in_bucket = *bucket;
        *bucket = kept;
        kept = next;
    }
    /* The next row that is added has the next bucket divided. */
    memory_fetch_line(cache->buckets[(cache->n_buckets - cache->round) & (cache->round - 1)]);
}

static uint64_t bytes_of(const struct kept_row *kept) {
    return sizeof *kept + kept->capacity + ROW_OVERHEAD;
}

static void link_row(struct row_cache *cache, struct kept_row *kept) {
    struct kept_row **bucket = bucket_of(cache, kept->hash);
    kept->next_in_bucket = *bucket;
    *bucket = kept;
    cache->count++;
    while (cache->n_buckets < 2 * cache->count) {
        split_bucket(cache);
    }
}

static void unlink_row(struct row_cache *cache, struct kept_row *kept) {
    struct kept_row **link = bucket_of(cache, kept->hash);
    while (*link != kept) {
        link = &(*link)->next_in_bucket;
    }
    *link = kept->next_in_bucket;
    ASSERT(cache->count > 0);
    cache->count--;
}

static void drop_row(struct row_cache *cache, struct kept_row *kept) {
    ASSERT(cache->bytes >= bytes_of(kept));
    cache->bytes -= bytes_of(kept);
    row_stock_give(&cache->stock, kept, sizeof *kept + kept->capacity);
}

/* --- clean and changed ------------------------------------------------------------------------ */

static void mark_clean(struct row_cache *cache, struct kept_row *kept) {
    kept->is_changed = false;
    kept->is_stored = kept->row.exists;
    row_bag_add(&cache->clean, kept);
}

static void mark_changed(struct row_cache *cache, struct kept_row *kept) {
    kept->is_changed = true;
    kept->turn = cache->turn;
    row_order_add(&cache->changed, kept);
    row_due_update(&cache->due, kept);
    cache->n_changed++;
    cache->n_changed_stored += kept->is_stored;
    cache->changed_bytes += bytes_of(kept);
}

/* Takes the row out of the order that it stands in. It must not be leaving. */
static void take_out(struct row_cache *cache, struct kept_row *kept) {
    if (!kept->is_changed) {
        row_bag_remove(&cache->clean, kept);
        return;
    }
    ASSERT(kept->turn == cache->turn);
    ASSERT(cache->n_changed > 0 && cache->changed_bytes >= bytes_of(kept));
    row_due_remove(&cache->due, kept);
    row_order_remove(&cache->changed, kept);
    cache->n_changed--;
    cache->n_changed_stored -= kept->is_stored;
    cache->changed_bytes -= bytes_of(kept);
}

static struct kept_row *row_new(struct row_cache *cache, uint32_t hash, struct row_place place,
                                size_t value_size) {
    size_t size = row_memory_size(sizeof(struct kept_row) + place.key.size + value_size);
    struct kept_row *kept = row_stock_take(&cache->stock, size);
    *kept = (struct kept_row){.project = place.project,
                              .epoch = place.epoch,
                              .hash = hash,
                              .key_size = (uint32_t)place.key.size,
                              .capacity = (uint32_t)(size - sizeof *kept)};
    if (place.key.size > 0) {
        memcpy(kept->data, place.key.data, place.key.size);
    }
    cache->bytes += bytes_of(kept);
    return kept;
}

static void set_value(struct kept_row *kept, const struct row *row, struct slice value) {
    ASSERT(kept->key_size + value.size <= kept->capacity);
    ASSERT(value.size == 0 || row->size == value.size);
    kept->row = *row;
    kept->has_value = value.size == row->size;
    kept->is_unchecked = false;
    kept->shares_value = false;
    if (value.size > 0) {
        memcpy(kept->data + kept->key_size, value.data, value.size);
    }
}

/* Room for the value, without much of it unused. */
static bool has_room(const struct kept_row *kept, size_t value_size) {
    size_t size = kept->key_size + value_size;
    return size <= kept->capacity && kept->capacity <= 2 * size + ROOM_UNUSED;
}

struct kept_row *row_cache_find(const struct row_cache *cache, struct row_place place) {
    struct kept_row *kept = find(cache, hash_of(cache, place), place);
    /* The looks of the command that had it read say nothing of whether it is wanted again. */
    if (kept != NULL && kept->age != cache->age) {
        kept->is_used = true;
    }
    return kept;
}

/* Has the processor bring near the buckets, and the rows in them up to the one with each hash. */
static void fetch_chains(const struct row_cache *cache, const uint32_t *hashes, unsigned n) {
    const void *buckets[ROW_CACHE_FETCH_MAX];
    struct kept_row *rows[ROW_CACHE_FETCH_MAX];
    uint32_t wanted[ROW_CACHE_FETCH_MAX];
    struct kept_row *found[ROW_CACHE_FETCH_MAX];
    unsigned n_rows = 0;
    unsigned n_found = 0;
    for (unsigned i = 0; i < n; i++) {
        buckets[i] = bucket_of(cache, hashes[i]);
    }
    memory_touch_each(buckets, n, 1);
    for (unsigned i = 0; i < n; i++) {
        rows[n_rows] = *(struct kept_row *const *)buckets[i];
        wanted[n_rows] = hashes[i];
        n_rows += rows[n_rows] != NULL;
    }
    while (n_rows > 0) {
        unsigned n_next = 0;
        kept_rows_touch(rows, n_rows);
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
    kept_rows_fetch(found, n_found, ROW_WHOLE);
}

void row_cache_fetch(const struct row_cache *cache, const struct row_place *places, unsigned n,
                     bool *is_known) {
    uint32_t hashes[ROW_CACHE_FETCH_MAX];
    ASSERT(n <= ROW_CACHE_FETCH_MAX);
    if (n == 0) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        hashes[i] = hash_of(cache, places[i]);
    }
    fetch_chains(cache, hashes, n);
    for (unsigned i = 0; i < n; i++) {
        is_known[i] = find(cache, hashes[i], places[i]) != NULL;
    }
}

struct kept_row *row_cache_learn(struct row_cache *cache, struct row_place place,
                                 const struct row *row, struct slice value) {
    struct kept_row *kept = row_new(cache, hash_of(cache, place), place, value.size);
    set_value(kept, row, value);
    kept->age = cache->age;
    kept->is_unchecked = row->exists && kept->has_value;
    link_row(cache, kept);
    mark_clean(cache, kept);
    return kept;
}

/* The same row with room for another value; the old one is gone. */
static struct kept_row *move_row(struct row_cache *cache, struct kept_row *old, size_t value_size) {
    struct kept_row *kept = row_new(cache, old->hash, kept_row_place(old), value_size);
    kept->is_stored = old->is_stored;
    unlink_row(cache, old);
    drop_row(cache, old);
    link_row(cache, kept);
    return kept;
}

struct kept_row *row_cache_learn_value(struct row_cache *cache, struct kept_row *kept,
                                       struct slice value) {
    ASSERT(!kept->is_changed && !kept->has_value);
    const struct row row = kept->row;
    take_out(cache, kept);
    kept = move_row(cache, kept, value.size);
    set_value(kept, &row, value);
    mark_clean(cache, kept);
    return kept;
}

/* Another row of the same place, while the old one leaves. */
static struct kept_row *replace_row(struct row_cache *cache, struct kept_row *old,
                                    size_t value_size) {
    struct kept_row *kept = row_new(cache, old->hash, kept_row_place(old), value_size);
    kept->is_stored = old->is_stored || old->row.exists;
    row_due_remove(&cache->due, old);
    unlink_row(cache, old);
    old->is_replaced = true;
    link_row(cache, kept);
    return kept;
}

static int64_t stored_bytes(struct row_place place, const struct row *row) {
    enum { STORED_OVERHEAD = 16 };
    return row->exists ? (int64_t)(place.key.size + row->size + STORED_OVERHEAD) : 0;
}

static void note_shrinking(struct row_cache *cache, const struct kept_row *old,
                           const struct row *row) {
    if (old != NULL && (old->is_stored || (row_is_leaving(cache, old) && old->row.exists))) {
        struct row_place place = kept_row_place(old);
        cache->shrunk_bytes += stored_bytes(place, &old->row) - stored_bytes(place, row);
    }
}

struct kept_row *row_cache_change(struct row_cache *cache, struct row_place place, bool is_stored,
                                  const struct row *row, struct slice value) {
    uint32_t hash = hash_of(cache, place);
    struct kept_row *kept = find(cache, hash, place);
    bool stays = false;
    note_shrinking(cache, kept, row);
    if (kept == NULL) {
        kept = row_new(cache, hash, place, value.size);
        kept->is_stored = is_stored;
        link_row(cache, kept);
    } else if (row_is_leaving(cache, kept)) {
        kept = replace_row(cache, kept, value.size);
    } else {
        bool has_space = has_room(kept, value.size);
        stays = kept->is_changed && has_space && (row->exists || kept->is_stored);
        if (!stays) {
            take_out(cache, kept);
        }
        kept = has_space ? kept : move_row(cache, kept, value.size);
    }
    set_value(kept, row, value);
    if (stays) {
        row_due_update(&cache->due, kept);
    } else if (row->exists || kept->is_stored) {
        mark_changed(cache, kept);
    } else {
        mark_clean(cache, kept);
    }
    return kept;
}

struct kept_row *row_cache_touch(struct row_cache *cache, struct kept_row *kept,
                                 const struct row *row) {
    ASSERT(kept->row.exists && row->exists);
    struct row touched = *row;
    touched.large = kept->row.large;
    touched.size = kept->row.size;
    if (row_is_leaving(cache, kept)) {
        struct slice value = kept_row_value(kept);
        struct kept_row *old = kept;
        kept = replace_row(cache, old, value.size);
        set_value(kept, &touched, value);
        kept->has_value = old->has_value;
        kept->shares_value = true;
        mark_changed(cache, kept);
        return kept;
    }
    bool was_changed = kept->is_changed;
    if (!was_changed) {
        take_out(cache, kept);
    }
    kept->row = touched;
    if (was_changed) {
        row_due_update(&cache->due, kept);
    } else {
        mark_changed(cache, kept);
    }
    return kept;
}

/* --- rows that leave -------------------------------------------------------------------------- */

void row_cache_leave(struct row_cache *cache) {
    ASSERT(cache->leaving.count == 0);
    row_order_free(&cache->leaving);
    cache->leaving = cache->changed;
    cache->leaving_bytes = cache->changed_bytes;
    cache->leaving_data_bytes =
        cache->changed_bytes - cache->n_changed * (sizeof(struct kept_row) + ROW_OVERHEAD);
    cache->changed = (struct row_order){0};
    cache->changed_bytes = 0;
    cache->leaving_shrunk_bytes = cache->shrunk_bytes;
    cache->shrunk_bytes = 0;
    cache->n_changed = 0;
    cache->n_changed_stored = 0;
    cache->turn++;
}

void row_cache_set_value_number(const struct row_cache *cache, struct kept_row *kept,
                                uint64_t number) {
    ASSERT(row_is_leaving(cache, kept));
    struct kept_row *newer =
        kept->is_replaced ? find(cache, kept->hash, kept_row_place(kept)) : NULL;
    kept->row.large = number;
    if (newer != NULL && newer->shares_value) {
        newer->row.large = number;
    }
}

static void settle_row(struct row_cache *cache, struct kept_row *kept, bool is_written) {
    if (kept->is_replaced) {
        drop_row(cache, kept);
    } else if (!is_written) {
        mark_changed(cache, kept);
    } else if (kept->has_value && kept->row.size > THRESHOLD(ROW_KEPT_MAX)) {
        row_due_remove(&cache->due, kept);
        unlink_row(cache, kept);
        drop_row(cache, kept);
    } else {
        row_due_remove(&cache->due, kept);
        mark_clean(cache, kept);
    }
}

bool row_cache_settle(struct row_cache *cache, bool is_written) {
    struct kept_row *rows[ROW_RUN_MAX];
    unsigned n = row_order_take_run(&cache->leaving, rows);
    kept_rows_fetch(rows, n, ROW_HEAD);
    for (unsigned i = 0; i < n; i++) {
        settle_row(cache, rows[i], is_written);
    }
    bool has_more = cache->leaving.count > 0;
    cache->shrunk_bytes += is_written ? 0 : cache->leaving_shrunk_bytes;
    cache->leaving_shrunk_bytes = 0;
    cache->leaving_bytes = has_more ? cache->leaving_bytes : 0;
    return has_more;
}

void row_cache_forget(struct row_cache *cache, struct kept_row *kept) {
    ASSERT(!kept->is_changed);
    take_out(cache, kept);
    unlink_row(cache, kept);
    drop_row(cache, kept);
}

/* Rows that will go soon are fetched several at once, and whole: new ones take their memory. */
static struct kept_row *take_oldest(struct row_bag *clean) {
    enum { AHEAD = ROW_CACHE_FETCH_MAX };
    if (clean->first_at % AHEAD == 0 && clean->count >= AHEAD) {
        kept_rows_fetch(clean->rows, AHEAD, ROW_WHOLE);
    }
    return row_bag_take_first(clean);
}

/* Takes the oldest rows out of the bag, as far as all would take too much. One that was used gets
 * another round. */
static unsigned choose_leavers(struct row_cache *cache, uint64_t most_bytes,
                               struct kept_row *rows[ROW_CACHE_FETCH_MAX]) {
    uint64_t bytes = cache->bytes;
    unsigned n = 0;
    while (n < ROW_CACHE_FETCH_MAX && bytes > most_bytes && cache->clean.count > 0) {
        struct kept_row *kept = take_oldest(&cache->clean);
        if (kept->is_used) {
            kept->is_used = false;
            row_bag_add(&cache->clean, kept);
        } else {
            bytes -= bytes_of(kept);
            rows[n++] = kept;
        }
    }
    return n;
}

void row_cache_shrink(struct row_cache *cache, uint64_t most_bytes) {
    struct kept_row *rows[ROW_CACHE_FETCH_MAX];
    unsigned n;
    while ((n = choose_leavers(cache, most_bytes, rows)) > 0) {
        uint32_t hashes[ROW_CACHE_FETCH_MAX];
        for (unsigned i = 0; i < n; i++) {
            hashes[i] = rows[i]->hash;
        }
        fetch_chains(cache, hashes, n);
        for (unsigned i = 0; i < n; i++) {
            unlink_row(cache, rows[i]);
            drop_row(cache, rows[i]);
        }
    }
}

void row_cache_age(struct row_cache *cache) {
    cache->age = (uint8_t)(cache->age % UINT8_MAX + 1);
}
