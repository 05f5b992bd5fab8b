/* Limits the descriptors and mappings that the SSTables and blob files of a node hold.
 *
 * An entry stands for one descriptor and its mapping. Its user pins it for the duration of a read.
 * Any thread may close an unpinned entry to make room, and the user then reopens the file by name.
 * This is safe because a shard has its own name for every file, including those that it shares by
 * hard link, and removes or recycles that name only after the last reference to the file has gone.
 *
 * Indexes and Bloom filters stay in memory while a file is closed.
 *
 * The cache is thread-safe, but each entry has one user at a time. Pinning an open entry takes no
 * lock. The limit is exceeded only if all entries are pinned. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>

#include "base/list.h"

struct file_cache;

enum cached_file_state { CACHED_FILE_CLOSED, CACHED_FILE_IDLE, CACHED_FILE_PINNED };

/* A zero-initialized entry belongs to no cache. Its file stays open, so pinning always succeeds. */
struct cached_file {
    struct file_cache *cache;
    atomic_int state;
    atomic_bool was_used; /* since eviction last considered the entry */
    unsigned pins;
    struct list_node link; /* protected by the cache's mutex */
    void (*close)(struct cached_file *entry);
};

struct file_cache *file_cache_new(unsigned limit);
/* All entries must be closed. Accepts NULL. */
void file_cache_free(struct file_cache *cache);
/* Does not block. A lower limit takes effect when the next file is opened. */
void file_cache_set_limit(struct file_cache *cache, unsigned limit);

/* Hands a file over to the cache. The entry must not move afterwards. `close` may run on any
 * thread, and must accept a file that is partly open or already closed. */
void file_cache_add(struct file_cache *cache, struct cached_file *entry,
                    void (*close)(struct cached_file *entry), bool is_open);

/* Pins the entry if its file is open. Never blocks. Pins can be nested. */
static inline bool cached_file_try_pin(struct cached_file *entry) {
    int idle = CACHED_FILE_IDLE;
    bool is_pinned = entry->pins > 0 || entry->cache == NULL ||
                     atomic_compare_exchange_strong(&entry->state, &idle, CACHED_FILE_PINNED);
    entry->pins += is_pinned;
    return is_pinned;
}

/* Makes room for a closed entry and pins it. The caller then opens the file, and calls
 * cached_file_close() if that fails. */
void cached_file_admit(struct cached_file *entry);

static inline void cached_file_unpin(struct cached_file *entry) {
    if (--entry->pins == 0) {
        atomic_store_explicit(&entry->was_used, true, memory_order_relaxed);
        atomic_store_explicit(&entry->state, CACHED_FILE_IDLE, memory_order_release);
    }
}

/* Closes the file and drops its pins. Does nothing if the entry belongs to no cache. */
void cached_file_close(struct cached_file *entry);
