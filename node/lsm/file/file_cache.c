#include "node/lsm/file/file_cache.h"

#include <pthread.h>

#include "base/assert.h"
#include "base/mem.h"

struct file_cache {
    atomic_uint limit;
    pthread_mutex_t mutex;
    struct list_node open; /* in the order in which eviction considers them */
    unsigned n_open;
};

struct file_cache *file_cache_new(unsigned limit) {
    struct file_cache *cache = mem_zalloc(1, sizeof *cache);
    int rc = pthread_mutex_init(&cache->mutex, NULL);
    ASSERT(rc == 0);
    list_init(&cache->open);
    cache->limit = limit;
    return cache;
}

void file_cache_free(struct file_cache *cache) {
    if (cache != NULL) {
        ASSERT(cache->n_open == 0);
        (void)pthread_mutex_destroy(&cache->mutex);
        mem_free(cache);
    }
}

void file_cache_set_limit(struct file_cache *cache, unsigned limit) {
    cache->limit = limit;
}

/* The second-chance algorithm. A file is closed under the mutex, so that its user cannot reopen or
 * free it in the meantime. */
static void evict_idle_files(struct file_cache *cache) {
    unsigned n = cache->n_open;
    for (unsigned i = 0; i < 2 * n && cache->n_open > 0 && cache->n_open >= cache->limit; i++) {
        struct cached_file *entry = LIST_ENTRY(cache->open.next, struct cached_file, link);
        int idle = CACHED_FILE_IDLE;
        bool is_spared = atomic_exchange(&entry->was_used, false) && i < n;
        list_remove(&entry->link);
        if (!is_spared &&
            atomic_compare_exchange_strong(&entry->state, &idle, CACHED_FILE_CLOSED)) {
            entry->close(entry);
            cache->n_open--;
        } else {
            list_push(&cache->open, &entry->link);
        }
    }
}

void cached_file_admit(struct cached_file *entry) {
    struct file_cache *cache = entry->cache;
    pthread_mutex_lock(&cache->mutex);
    ASSERT(entry->state == CACHED_FILE_CLOSED && entry->pins == 0);
    evict_idle_files(cache);
    entry->state = CACHED_FILE_PINNED;
    entry->pins = 1;
    list_push(&cache->open, &entry->link);
    cache->n_open++;
    pthread_mutex_unlock(&cache->mutex);
}

void file_cache_add(struct file_cache *cache, struct cached_file *entry,
                    void (*close)(struct cached_file *entry), bool is_open) {
    ASSERT(entry->cache == NULL);
    *entry = (struct cached_file){.cache = cache, .close = close};
    if (is_open) {
        cached_file_admit(entry);
        cached_file_unpin(entry);
    }
}

void cached_file_close(struct cached_file *entry) {
    struct file_cache *cache = entry->cache;
    if (cache == NULL) {
        return;
    }
    pthread_mutex_lock(&cache->mutex);
    if (atomic_exchange(&entry->state, CACHED_FILE_CLOSED) != CACHED_FILE_CLOSED) {
        list_remove(&entry->link);
        cache->n_open--;
    }
    pthread_mutex_unlock(&cache->mutex);
    entry->pins = 0;
    entry->close(entry);
}
