#include "node/tree/page_cache.h"

#include "node/tree/page.h"

enum {
    N_SLOTS = PAGE_CACHE_UPPER_SLOTS + PAGE_CACHE_LEAF_SLOTS,
    TABLE_BYTES = N_SLOTS * sizeof(struct page),
    PAGE_MEMORY_MAX = 16 * PAGE_TARGET_SIZE /* Larger pages have few entries to index. */
};

static size_t memory_of(const struct page *page) {
    return page->encoded.capacity + page->capacity * sizeof *page->slots;
}

static void evict(struct page_cache *cache, unsigned slot) {
    cache->bytes -= memory_of(&cache->pages[slot]);
    page_free(&cache->pages[slot]);
}

static inline void evict_excess(struct page_cache *cache) {
    while (cache->bytes > cache->max_bytes && cache->bytes > TABLE_BYTES) {
        evict(cache, cache->next_victim);
        cache->next_victim = (cache->next_victim + 1) % N_SLOTS;
    }
}

void page_cache_resize(struct page_cache *cache, size_t max_bytes) {
    cache->max_bytes = max_bytes;
    evict_excess(cache);
    if (cache->bytes > max_bytes) {
        mem_free(cache->pages);
        *cache = (struct page_cache){.max_bytes = max_bytes};
    }
}

bool page_cache_load(struct page_cache *cache, unsigned slot, struct slice encoded,
                     struct page *page) {
    if (cache->pages == NULL || cache->pages[slot].n == 0) {
        return page_load(page, encoded);
    }
    /* Even after a miss, the previous page's memory saves two allocations. */
    *page = cache->pages[slot];
    cache->pages[slot] = (struct page){0};
    cache->bytes -= memory_of(page);
    return (page->encoded.size == encoded.size &&
            memcmp(page->encoded.data, encoded.data, encoded.size) == 0) ||
           page_load(page, encoded);
}

void page_cache_release(struct page_cache *cache, unsigned slot, struct page *page) {
    size_t bytes = memory_of(page);
    /* A packed page has no index, and an empty one is invalid when it comes from a store. */
    if (page->slots == NULL || page->n == 0 || bytes > PAGE_MEMORY_MAX ||
        TABLE_BYTES + bytes > cache->max_bytes) {
        page_free(page);
        return;
    }
    if (cache->pages == NULL) {
        cache->pages = mem_zalloc(N_SLOTS, sizeof *cache->pages);
        cache->bytes = TABLE_BYTES;
    } else if (cache->pages[slot].n > 0) {
        evict(cache, slot);
    }
    cache->pages[slot] = *page;
    *page = (struct page){0};
    cache->bytes += bytes;
    evict_excess(cache);
}
