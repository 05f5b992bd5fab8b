/* Looks up several rows at once, on the owner's thread.
 *
 * An SSTable lookup has four dependent CPU cache misses: the filter, the index, the block header
 * and the row. Running each stage for all rows before the next stage lets the misses overlap.
 * That works only in tight loops, so addresses are computed in one loop and read in another. */
#include <assert.h>

#include "node/lsm/lsm_internal.h"
#include "node/lsm/row/digest.h"
#include "os/clock.h"

enum { PREFETCH_KEY_MAX = 1024 }; /* longer keys would permanently enlarge the key buffers */

enum { DISK_LATENCY_MIN_US = 40 }; /* separates memory latency from disk latency */

static_assert((int)MEMTABLE_PREFETCH_MAX <= (int)BLOCK_SEARCHES_MAX, "one search for each row");

struct wanted {
    struct internal_key place;
    struct slice key; /* `place`, encoded */
    uint64_t seed;
    uint64_t hash;
    struct key_interval interval;
    unsigned at;        /* the first file of `interval` that may have the key */
    uint64_t number;    /* the block in that file, which is then pinned; 0 if unknown */
    struct slice block; /* the mapped block; empty if it is unmapped or might block */
};

static void prefetch_filters(const struct wanted *wanted, unsigned n) {
    enum { WORDS_MAX = 256 };
    const void *words[WORDS_MAX];
    unsigned n_words = 0;
    for (unsigned i = 0; i < n; i++) {
        for (unsigned k = 0; k < wanted[i].interval.n_files; k++) {
            words[n_words++] =
                bloom_word(&wanted[i].interval.files[k]->sstable.filter, wanted[i].hash);
            if (n_words == WORDS_MAX) {
                memory_touch_each(words, n_words, 1);
                n_words = 0;
            }
        }
    }
    memory_touch_each(words, n_words, 1);
}

static struct sstable *file_of(const struct wanted *wanted) {
    return &wanted->interval.files[wanted->at]->sstable;
}

/* Returns the next file that may have the key, or NULL. */
static struct sstable *next_file(struct wanted *wanted) {
    wanted->at = key_interval_next_file(wanted->interval, wanted->at, wanted->key, wanted->hash);
    return wanted->at < wanted->interval.n_files ? file_of(wanted) : NULL;
}

/* A disk can also read several pages in parallel. Requesting read-ahead costs more than reading a
 * cached page, so it is done only if the previous batch waited for the disk. */
static void read_pages_ahead(struct lsm *lsm, const struct block_search *searches, unsigned n) {
    bool may_wait = !lsm->cursor.must_not_wait;
    bool are_several = may_wait && n > 1;
    for (unsigned i = 0; i < n && are_several && lsm->has_waited; i++) {
        block_index_read_ahead(searches[i].index, searches[i].found.high, 1);
    }
    uint64_t began_us = are_several ? clock_monotonic_us() : 0;
    block_index_prefetch_pages(searches, n, may_wait);
    lsm->has_waited =
        are_several ? clock_monotonic_us() - began_us > DISK_LATENCY_MIN_US + n : lsm->has_waited;
}

static void prefetch_blocks(struct lsm *lsm, struct wanted *wanted, unsigned n) {
    struct block_search searches[MEMTABLE_PREFETCH_MAX];
    struct wanted *searching[MEMTABLE_PREFETCH_MAX];
    unsigned n_searches = 0;
    for (unsigned i = 0; i < n; i++) {
        struct sstable *file = next_file(&wanted[i]);
        wanted[i].number = 0;
        if (file != NULL && file->index.n > 0 && cached_file_try_pin(&file->index.cached)) {
            searching[n_searches] = &wanted[i];
            searches[n_searches++] =
                (struct block_search){.index = &file->index, .key = wanted[i].key};
        }
    }
    block_index_find(searches, n_searches);
    for (unsigned i = 0; i < n_searches; i++) {
        searching[i]->number = searches[i].found.high;
    }
    read_pages_ahead(lsm, searches, n_searches);
}

static void prefetch_tagged_rows(struct wanted *wanted, unsigned n, bool may_wait) {
    struct slice tagged[MEMTABLE_PREFETCH_MAX];
    unsigned n_tagged = 0;
    for (struct wanted *one = wanted; one < wanted + n; one++) {
        one->block = (struct slice){0};
        if (one->number != 0 &&
            block_index_mapped(&file_of(one)->index, one->number, may_wait, &one->block)) {
            tagged[n_tagged++] = block_row_bytes_by_tag(one->block, block_tag(one->hash));
        }
    }
    for (unsigned i = 0; i < n_tagged; i++) {
        memory_touch(tagged[i].data, tagged[i].size);
    }
}

/* Tries to cache the row without verifying its whole block. Returns false if the row is not found,
 * has no inline value, or is corrupt. */
static bool cache_row_by_tag(struct lsm *lsm, const struct wanted *wanted) {
    struct sstable *file = file_of(wanted);
    struct slice block = wanted->block;
    struct sstable_row packed;
    uint8_t page[BLOCK_PAGE_SIZE];
    bool has_block =
        block.size > 0 || block_index_read(&file->index, wanted->number, !lsm->cursor.must_not_wait,
                                           page, &block) == BLOCK_READ;
    if (!has_block ||
        !block_find_unverified(block, file->meta.salt, wanted->key, block_tag(wanted->hash),
                               &packed) ||
        packed.row.hash != digest_row(wanted->seed, wanted->place.key, packed.row.type,
                                      packed.value, packed.row.expires_at_ms)) {
        return false;
    }
    memtable_cache(&lsm->memtable, wanted->place, &packed.row, packed.value)->is_unchecked = false;
    return true;
}

/* Errors are ignored here, because the actual read of the row will report them. */
static void cache_row_by_key(struct lsm *lsm, struct wanted *wanted) {
    struct sstable *file;
    bool found = false;
    for (; !found && (file = next_file(wanted)) != NULL; wanted->at++) {
        sstable_cursor_set_file(&lsm->cursor, file);
        if (sstable_find(&lsm->cursor, wanted->key, NULL) != ERROR_NONE) {
            return;
        }
        found = lsm->cursor.has_row;
    }
    (void)lsm_cache_result(lsm, wanted->place, found);
}

/* A key may occur twice in a batch. The tags rule out most duplicates cheaply. */
static void cache_rows(struct lsm *lsm, struct wanted *wanted, unsigned n) {
    bool has_tag[UINT8_MAX + 1] = {false};
    for (struct wanted *one = wanted; one < wanted + n; one++) {
        bool is_known = has_tag[block_tag(one->hash)] && lsm_get_cached(lsm, one->place) != NULL;
        has_tag[block_tag(one->hash)] = true;
        if (one->number != 0) {
            is_known = is_known || cache_row_by_tag(lsm, one);
            cached_file_unpin(&file_of(one)->index.cached);
        }
        if (!is_known) {
            cache_row_by_key(lsm, one);
        }
    }
}

static void find_intervals(struct lsm *lsm, struct wanted *wanted, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        internal_key_encode(&lsm->wanted_keys[i], wanted[i].place);
        wanted[i].key = buffer_slice(&lsm->wanted_keys[i]);
        wanted[i].hash = bloom_hash(wanted[i].place);
    }
    for (unsigned i = 0; i < n; i++) { /* bytes that were just copied are slow to read */
        wanted[i].interval = version_find_interval(lsm->current, wanted[i].key);
        wanted[i].at = 0;
    }
}

static void fetch_from_files(struct lsm *lsm, struct wanted *wanted, unsigned n) {
    find_intervals(lsm, wanted, n);
    prefetch_filters(wanted, n);
    prefetch_blocks(lsm, wanted, n);
    prefetch_tagged_rows(wanted, n, !lsm->cursor.must_not_wait);
    cache_rows(lsm, wanted, n);
}

void lsm_prefetch(struct lsm *lsm, const struct internal_key *places, const uint64_t *seeds,
                  unsigned n, bool may_wait) {
    struct wanted wanted[MEMTABLE_PREFETCH_MAX];
    bool is_known[MEMTABLE_PREFETCH_MAX];
    unsigned n_wanted = 0;
    memtable_prefetch(&lsm->memtable, places, n, is_known);
    if (lsm->current->n_runs == 0) {
        return;
    }
    for (unsigned i = 0; i < n; i++) {
        if (!is_known[i] && places[i].key.size <= PREFETCH_KEY_MAX) {
            wanted[n_wanted].place = places[i];
            wanted[n_wanted++].seed = seeds[i];
        }
    }
    if (n_wanted == 0) {
        return;
    }
    lsm->cursor.must_not_wait = !may_wait;
    fetch_from_files(lsm, wanted, n_wanted);
    lsm->cursor.must_not_wait = false;
}
