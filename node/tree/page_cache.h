/* Keeps decoded pages between forests, so that consecutive commands on a collection do not index
 * the same pages again.
 *
 * A forest still reads every page from its store, and uses a cached index only if all of the page's
 * bytes are equal. The cache therefore needs no invalidation, and cannot change a result or a
 * charge. A page leaves the cache while a forest uses it, so open forests can share a cache. */
#pragma once

#include "base/bytes.h"

struct page;

/* A zero-initialized cache keeps nothing. It is not thread-safe. */
struct page_cache {
    struct page *pages; /* by slot; allocated on first use */
    size_t bytes;
    size_t max_bytes;
    unsigned next_victim;
};

/* Sets the memory limit, and evicts pages as needed. A limit of 0 frees all memory. */
void page_cache_resize(struct page_cache *cache, size_t max_bytes);

/* Only this folder uses the remaining functions. */

/* Leaves are numerous and cheap to decode, so they have their own slots and displace no parents. */
enum { PAGE_CACHE_UPPER_SLOTS = 128, PAGE_CACHE_LEAF_SLOTS = 16 };

/* `name` should differ between pages, but a collision only causes a miss. */
static inline unsigned page_cache_slot(uint64_t name, bool is_leaf) {
    unsigned hash = (unsigned)(name * UINT64_C(0x9E3779B97F4A7C15) >> 48);
    return is_leaf ? PAGE_CACHE_UPPER_SLOTS + (hash * PAGE_CACHE_LEAF_SLOTS >> 16)
                   : hash * PAGE_CACHE_UPPER_SLOTS >> 16;
}

/* Has the effect of page_load() on a page that owns no memory. */
bool page_cache_load(struct page_cache *cache, unsigned slot, struct slice encoded,
                     struct page *page);
/* Has the effect of page_free(). The page must not be one that has failed to decode. */
void page_cache_release(struct page_cache *cache, unsigned slot, struct page *page);
