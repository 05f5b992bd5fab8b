#include "base/mem.h"

#include <malloc.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/assert.h"

enum { CACHE_ENTRIES = 16, SMALL_BLOCK_MAX = 1024 };
/* Sanitizers must see every allocation and free, so they disable the cache. */
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define CACHE_BYTES_MAX ((size_t)0)
#else
#define CACHE_BYTES_MAX ((size_t)128 << 20)
#endif
#define HUGE_PAGE ((uintptr_t)2 << 20)

struct cache_entry {
    void *block; /* NULL if this cache entry is empty */
    size_t size;
    unsigned idle; /* number of mem_trim() calls since the block was freed */
};

static pthread_mutex_t cache_lock = PTHREAD_MUTEX_INITIALIZER;
static struct cache_entry cache[CACHE_ENTRIES];
static size_t cached_bytes;
static bool is_cache_enabled;

_Noreturn void mem_exhausted(size_t size) {
    assert_fatal("out of memory: %zu bytes could not be allocated; give the process more memory or "
                 "lower its limits",
                 size);
}

/* malloc(0) may return NULL, which callers could not tell from a failure. */
static size_t nonzero_size(size_t size) {
    return size > 0 ? size : 1;
}

/* Takes a cached block of `size` bytes or up to 25% more. Returns NULL if there is none. */
static void *cache_take(size_t size) {
    void *block = NULL;
    pthread_mutex_lock(&cache_lock);
    for (unsigned i = 0; i < CACHE_ENTRIES && block == NULL; i++) {
        struct cache_entry *entry = &cache[i];
        if (entry->block != NULL && entry->size >= size && entry->size - size <= size / 4) {
            block = entry->block;
            cached_bytes -= entry->size;
            entry->block = NULL;
        }
    }
    pthread_mutex_unlock(&cache_lock);
    return block;
}

/* Adds a block to the cache. Returns false if the cache is full. */
static bool cache_put(void *block, size_t size) {
    bool is_kept = false;
    pthread_mutex_lock(&cache_lock);
    bool has_room = cached_bytes + size <= CACHE_BYTES_MAX;
    for (unsigned i = 0; i < CACHE_ENTRIES && has_room && !is_kept; i++) {
        if (cache[i].block == NULL) {
            cache[i] = (struct cache_entry){.block = block, .size = size};
            cached_bytes += size;
            is_kept = true;
        }
    }
    pthread_mutex_unlock(&cache_lock);
    return is_kept;
}

#ifdef __GLIBC__
static bool has_limit(unsigned resource) {
    struct rlimit limit;
    return getrlimit(resource, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY;
}

/* By default these thresholds rise to 32 and 64 MiB. Each thread that has run a large request would
 * then keep that much free memory, which malloc_trim() does not return. */
static void limit_free_memory_of_threads(void) {
    (void)mallopt(M_MMAP_THRESHOLD, 3 << 20);
    (void)mallopt(M_TRIM_THRESHOLD, 6 << 20);
}

/* Unlike a cgroup, these limits also count free heap space, which each thread's arena keeps at its
 * peak. One heap that has only small blocks is slower, but stays close to the resident size. */
static void save_address_space(void) {
    enum { MAPPED_BLOCK_MIN = 256 << 10 };
    if (has_limit(RLIMIT_DATA) || has_limit(RLIMIT_AS)) {
        (void)mallopt(M_ARENA_MAX, 1);
        (void)mallopt(M_MMAP_THRESHOLD, MAPPED_BLOCK_MIN);
    }
}
#endif

void mem_enable_large_cache(void) {
#ifdef __GLIBC__
    limit_free_memory_of_threads();
    save_address_space();
#endif
    is_cache_enabled = true;
}

size_t mem_cached_bytes(void) {
    pthread_mutex_lock(&cache_lock);
    size_t bytes = cached_bytes;
    pthread_mutex_unlock(&cache_lock);
    return bytes;
}

void mem_trim(bool all) {
    void *blocks[CACHE_ENTRIES];
    unsigned n = 0;
    if (!is_cache_enabled) {
        return;
    }
    pthread_mutex_lock(&cache_lock);
    for (unsigned i = 0; i < CACHE_ENTRIES; i++) {
        struct cache_entry *entry = &cache[i];
        if (entry->block != NULL && (all || ++entry->idle > MEM_IDLE_TRIMS)) {
            blocks[n++] = entry->block;
            cached_bytes -= entry->size;
            entry->block = NULL;
        }
    }
    pthread_mutex_unlock(&cache_lock);
    while (n > 0) {
        free(blocks[--n]);
    }
}

/* Huge pages reduce page faults. The request is harmless if the kernel does not support them. It
 * covers every page of the block, because realloc() has to copy a mapping that has been split. */
static void ask_for_huge_pages(void *block, size_t size) {
    if (size >= HUGE_PAGE) {
        uintptr_t from = (uintptr_t)block & ~((uintptr_t)sysconf(_SC_PAGESIZE) - 1);
        uintptr_t to = (uintptr_t)block + malloc_usable_size(block);
        (void)madvise((void *)from, to - from, MADV_HUGEPAGE);
    }
}

/* Repeats a failed allocation after releasing the cache, which counts toward the process's limit.
 */
static void *retry_allocation(void *pointer, size_t size) {
    mem_trim(true);
    void *block = realloc(pointer, nonzero_size(size));
    if (block == NULL) {
        mem_exhausted(size);
    }
    return block;
}

void *mem_alloc(size_t size) {
    bool is_large = is_cache_enabled && size >= MEM_LARGE;
    void *pointer = is_large ? cache_take(size) : NULL;
    if (pointer != NULL) {
        return pointer;
    }
    pointer = malloc(nonzero_size(size));
    if (pointer == NULL) {
        pointer = retry_allocation(NULL, size);
    }
    if (is_large) {
        ask_for_huge_pages(pointer, size);
    }
    return pointer;
}

void *mem_zalloc(size_t count, size_t size) {
    ASSERT(size == 0 || count <= SIZE_MAX / size);
    size_t total = nonzero_size(count * size);
    /* Small blocks use malloc(), because glibc's calloc() bypasses the per-thread cache. */
    bool is_small = total <= SMALL_BLOCK_MAX;
    void *pointer = is_small ? malloc(total) : calloc(1, total);
    if (pointer == NULL) {
        return memset(retry_allocation(NULL, total), 0, total);
    }
    return is_small ? memset(pointer, 0, total) : pointer;
}

void *mem_realloc(void *pointer, size_t size) {
    if (pointer == NULL) {
        return mem_alloc(size);
    }
    size_t old_size = is_cache_enabled ? malloc_usable_size(pointer) : 0;
    if (is_cache_enabled && size >= MEM_LARGE && old_size < MEM_LARGE) {
        void *large = mem_alloc(size);
        memcpy(large, pointer, old_size);
        free(pointer);
        return large;
    }
    void *moved = realloc(pointer, nonzero_size(size));
    if (moved == NULL) {
        return retry_allocation(pointer, size);
    }
    return moved;
}

char *mem_strdup(const char *text) {
    ASSERT(text != NULL);
    return mem_dup(text, strlen(text) + 1);
}

void *mem_dup(const void *data, size_t size) {
    ASSERT(data != NULL || size == 0);
    void *copy = mem_alloc(size);
    if (size > 0) {
        memcpy(copy, data, size);
    }
    return copy;
}

void mem_free(void *pointer) {
    if (pointer == NULL) {
        return;
    }
    size_t size = is_cache_enabled ? malloc_usable_size(pointer) : 0;
    if (size < MEM_LARGE || !cache_put(pointer, size)) {
        free(pointer);
    }
}
