/* The memtable, which also serves as the row cache. Each row is in one of three states:
 *
 *     changed   written since the last flush began
 *     frozen    being flushed; a write creates a new row instead of modifying it
 *     clean     equal to what the files contain, which may be that the key is absent
 *
 * Only clean rows are evicted. Freezing takes constant time. One thread owns the memtable, but
 * the flush thread may sort and read the frozen rows. This module does no I/O. */
#pragma once

#include <stddef.h>

#include "node/lsm/memtable/expiry_heap.h"
#include "node/lsm/memtable/row_memory.h"
#include "node/lsm/memtable/row_order.h"
#include "node/lsm/row/row.h"

enum { MEMTABLE_PREFETCH_MAX = 32 };

/* Larger values are not cached after they have been flushed. */
enum { ROW_KEPT_MAX = 64 << 10 };

/* The struct must not move between memtable_init() and memtable_free(). */
struct memtable {
    /* Unlike base/hash_table.h, this table grows one bucket at a time (linear hashing; Litwin,
     * 1980), because rehashing millions of rows at once would stall the shard. */
    struct memtable_row **buckets;
    size_t n_buckets;
    size_t round; /* buckets when the round of splitting began, a power of two */
    size_t count;
    struct row_bag clean; /* the eviction queue (Corbató's clock algorithm) */
    struct row_free_list free_list;
    struct row_order changed;  /* unflushed rows, in the order in which a flush writes them */
    struct row_order frozen;   /* being flushed */
    struct expiry_heap due;    /* changed and frozen rows that have an expiry */
    uint32_t flush_generation; /* see row_is_frozen() */
    uint8_t age;               /* advanced by memtable_age(); wraps from 255 to 1 */
    size_t n_changed;
    size_t n_changed_stored; /* changed rows whose key also exists in an SSTable */
    uint64_t bytes;          /* of all rows */
    uint64_t changed_bytes;
    uint64_t frozen_bytes;
    uint64_t frozen_data_bytes; /* the part of `frozen_bytes` in keys and values */
    /* The net amount by which changes have shrunk rows that exist in SSTables. */
    int64_t shrunk_bytes;
    int64_t frozen_shrunk_bytes;
};

void memtable_init(struct memtable *memtable);
void memtable_free(struct memtable *memtable);

/* Returns NULL on a miss. The pointer is valid until the row is changed or evicted. */
struct memtable_row *memtable_find(const struct memtable *memtable, struct internal_key place);
/* The same, but does not protect the row from eviction. */
const struct memtable_row *memtable_peek(const struct memtable *memtable,
                                         struct internal_key place);

/* Prefetches up to MEMTABLE_PREFETCH_MAX rows into the CPU cache, and reports the hits. */
void memtable_prefetch(const struct memtable *memtable, const struct internal_key *places,
                       unsigned n, bool *is_known);

/* Inserts a clean row or an absent key after a miss. A value in a blob file may be omitted. */
struct memtable_row *memtable_cache(struct memtable *memtable, struct internal_key place,
                                    const struct row *row, struct slice value);
/* Adds the value that was left out of a clean row; the row may move. */
struct memtable_row *memtable_cache_value(struct memtable *memtable, struct memtable_row *kept,
                                          struct slice value);
/* Writes a row or a tombstone. `is_stored` tells whether the files contain the key, and is used
 * only if the memtable does not know. */
struct memtable_row *memtable_put(struct memtable *memtable, struct internal_key place,
                                  bool is_stored, const struct row *row, struct slice value);
/* Like memtable_put(), but keeps the value. The row may move. */
struct memtable_row *memtable_update_metadata(struct memtable *memtable, struct memtable_row *kept,
                                              const struct row *row);
/* Truncates a value or pads it with zeros. Returns false unless it may be changed in place. */
bool memtable_resize(struct memtable *memtable, struct memtable_row *kept, size_t size);
/* Frees a project's changed rows up to `epoch`. */
void memtable_drop_changed(struct memtable *memtable, uint64_t project, uint64_t epoch);

/* Takes a changed row out of the memtable without freeing it. `next` is about to replace it. */
void memtable_detach(struct memtable *memtable, struct memtable_row *kept, const struct row *next);
void memtable_free_detached(struct memtable *memtable, struct memtable_row *kept);
/* Discards the key's current row, and puts back a detached or frozen one unless `old` is NULL. */
void memtable_restore(struct memtable *memtable, struct internal_key place,
                      struct memtable_row *old);

static inline bool row_is_frozen(const struct memtable *memtable, const struct memtable_row *kept) {
    return kept->is_changed && kept->flush_generation != memtable->flush_generation;
}
/* Freezes all changed rows. No row may be frozen already. */
void memtable_freeze(struct memtable *memtable);
/* Records the number under which a flush has stored the value of a frozen row. */
void memtable_set_value_number(const struct memtable *memtable, struct memtable_row *kept,
                               uint64_t number);
/* Unfreezes a few rows, which become clean if `is_written` and changed otherwise. Returns false
 * once no frozen row remains. */
bool memtable_unfreeze_some(struct memtable *memtable, bool is_written);

/* Evicts clean rows until the memtable fits in `max_bytes` or has no clean row left. */
void memtable_shrink(struct memtable *memtable, uint64_t max_bytes);
/* Makes later reads of the rows that are cached now count as reuse. */
void memtable_age(struct memtable *memtable);
/* The row must be clean. */
void memtable_evict(struct memtable *memtable, struct memtable_row *kept);
