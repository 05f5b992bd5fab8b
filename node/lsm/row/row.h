/* A row is a key with its value and metadata. struct memtable_row is its memtable entry. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "node/lsm/row/prefetch.h"

enum { ROW_TYPE_MAX = 31 };

/* The metadata of a row. A zeroed struct means that the row does not exist. */
struct row {
    bool exists;
    uint8_t type;           /* 0 for a string; the engine stores the tag without interpreting it */
    uint64_t expires_at_ms; /* 0: never */
    uint64_t hash;
    uint64_t size;    /* bytes of the value */
    uint64_t version; /* index of the entry that wrote it last, value or expiry */
    uint64_t large;   /* the value's number if it is in a blob file, otherwise 0 */
};

struct internal_key {
    uint64_t project;
    uint64_t epoch;
    struct slice key;
};

/* The fields that a lookup reads come first, because cache misses dominate its cost. */
struct memtable_row {
    struct memtable_row *next_in_bucket;
    uint32_t hash;         /* of project, epoch and key */
    uint32_t bag_position; /* see row_bag.h */
    uint32_t capacity;     /* of data */
    uint32_t key_size;
    uint64_t project;
    uint64_t epoch;
    uint32_t expiry_heap_position; /* one-based position in the expiry heap, or 0 */
    uint32_t flush_generation;     /* memtable.turn when the row became changed */
    struct row row;                /* row.exists is false if the key is known to be absent */
    bool is_changed;               /* not flushed yet */
    bool is_replaced;              /* frozen, and superseded by a newer entry */
    bool is_stored;                /* an SSTable has, or is about to have, a row with this key */
    bool has_value;                /* in memory; if not, it is in a blob file */
    bool is_unchecked;        /* the value was read from a file, and not yet verified by row.hash */
    bool is_edited : 1;       /* The value has changed in place, and row.hash is not current yet. */
    bool has_older_value : 1; /* The value was written before row.version. */
    bool shares_value : 1; /* It replaced a row that was being flushed, and has the same value. */
    bool is_tentative : 1; /* It was written since the undo log was opened. */
    bool is_used;          /* since it was last looked at for eviction */
    uint8_t age;           /* memtable.age when the row was read from a file */
    uint8_t data[];        /* the key, then the value if it is in memory */
};

static inline struct slice memtable_row_key(const struct memtable_row *kept) {
    return (struct slice){.data = kept->data, .size = kept->key_size};
}

/* Empty when the value is not in memory. */
static inline struct slice memtable_row_value(const struct memtable_row *kept) {
    return (struct slice){.data = kept->data + kept->key_size,
                          .size = kept->has_value ? (size_t)kept->row.size : 0};
}

/* Loads the first cache line of each row. */
static inline void memtable_rows_warm_headers(struct memtable_row *const *rows, size_t n) {
    for (size_t i = 0; i < n; i++) {
        memory_touch(&rows[i]->hash, 1);
    }
}

/* Loads each row and up to `data_size` bytes of its data into the CPU cache. Like
 * memtable_rows_warm_headers(), it reads only fields that never change in a frozen row. */
static inline void memtable_rows_warm_data(struct memtable_row *const *rows, size_t n,
                                           size_t data_size) {
    memtable_rows_warm_headers(rows, n);
    for (size_t i = 0; i < n; i++) {
        memory_touch(&rows[i]->row.size, 1);
        memory_touch(rows[i]->data, rows[i]->capacity < data_size ? rows[i]->capacity : data_size);
    }
}

/* Values for `data_size`: only the header, a typical key, and a typical key and value. */
enum { WARM_HEADER_BYTES = 1, WARM_KEY_BYTES = 16, WARM_KEY_VALUE_BYTES = 128 };

static inline struct internal_key memtable_row_internal_key(const struct memtable_row *kept) {
    return (struct internal_key){
        .project = kept->project, .epoch = kept->epoch, .key = memtable_row_key(kept)};
}
