/* Rows of a shard in memory, in front of its files: what was read or written lately.
 *
 * A row is clean when files have it so; or changed. Where no file has a row of a key, that may be
 * known as well. Clean rows go when room is wanted, first those that were not used lately.
 *
 * A commit writes all rows that are changed when it begins: row_cache_leave() sets them aside as
 * they are, at once, however many they are. While they leave they are still found, and another
 * thread may sort and read them. Who changes one makes another row, which takes its place.
 *
 * Pure: knows rows, not files. */
#pragma once

#include <stddef.h>

#include "node/lsm/memtable/expiry_heap.h"
#include "node/lsm/memtable/row_memory.h"
#include "node/lsm/memtable/row_order.h"
#include "node/lsm/row/row.h"

enum { ROW_CACHE_FETCH_MAX = 32 };

/* Larger values are not kept once files have them. */
enum { ROW_KEPT_MAX = 64 << 10 };

/* Must stay where it is from row_cache_init() to row_cache_free(). */
struct row_cache {
    struct kept_row **buckets; /* grow one at a time: linear hashing (Litwin, 1980) */
    size_t n_buckets;
    size_t round; /* buckets when the round of splitting began, a power of two */
    size_t count;
    struct row_bag clean; /* the first goes next, unless it was used (Corbató's clock) */
    struct row_stock stock;
    struct row_order changed; /* in the order in which they are written */
    struct row_order leaving; /* changed before, and set aside */
    struct row_due due;       /* changed rows that expire, those that leave among them */
    uint32_t turn;            /* see row_is_leaving() */
    uint8_t age;              /* counts row_cache_age(), from 1 to 255 and again */
    size_t n_changed;
    size_t n_changed_stored; /* files have a row of the same key */
    uint64_t bytes;          /* of all rows */
    uint64_t changed_bytes;
    uint64_t leaving_bytes;
    uint64_t leaving_data_bytes; /* what their keys and values have of that */
    /* By so much changes have made rows smaller that files have, all in all. */
    int64_t shrunk_bytes;
    int64_t leaving_shrunk_bytes;
};

void row_cache_init(struct row_cache *cache);
void row_cache_free(struct row_cache *cache);

/* NULL when nothing is known. The row stays where it is until it is changed or evicted. */
struct kept_row *row_cache_find(const struct row_cache *cache, struct row_place place);

/* Has the processor bring these rows near, up to ROW_CACHE_FETCH_MAX, and tells which are known. */
void row_cache_fetch(const struct row_cache *cache, const struct row_place *places, unsigned n,
                     bool *is_known);

/* Notes what files have, or that they have no such row. The place must not be known yet. A value
 * that stands apart may be left out. */
struct kept_row *row_cache_learn(struct row_cache *cache, struct row_place place,
                                 const struct row *row, struct slice value);
/* Adds the value that was left out of a clean row; the row may move. */
struct kept_row *row_cache_learn_value(struct row_cache *cache, struct kept_row *kept,
                                       struct slice value);
/* Notes what a command made of the row. `is_stored`: files have one of this key, as far as nothing
 * else is known here. */
struct kept_row *row_cache_change(struct row_cache *cache, struct row_place place, bool is_stored,
                                  const struct row *row, struct slice value);
/* The same where the value stays as it is. The row may move. */
struct kept_row *row_cache_touch(struct row_cache *cache, struct kept_row *kept,
                                 const struct row *row);

static inline bool row_is_leaving(const struct row_cache *cache, const struct kept_row *kept) {
    return kept->is_changed && kept->turn != cache->turn;
}
/* Sets all changed rows aside. None may be leaving. */
void row_cache_leave(struct row_cache *cache);
/* Records the number under which a flush has stored the value of a leaving row. */
void row_cache_set_value_number(const struct row_cache *cache, struct kept_row *kept,
                                uint64_t number);
/* Ends the leaving, a few rows at a time: they are clean now, or changed as before unless they were
 * written. False when none leaves any more. */
bool row_cache_settle(struct row_cache *cache, bool is_written);

/* Lets clean rows go until all take `most_bytes`, or none are left. */
void row_cache_shrink(struct row_cache *cache, uint64_t most_bytes);
/* From now on a look at a row that was learnt so far says that it is wanted again. */
void row_cache_age(struct row_cache *cache);
/* Forgets a clean row. */
void row_cache_forget(struct row_cache *cache, struct kept_row *kept);
