/* A row is a key with its value and metadata. struct kept_row is its memtable entry. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "node/lsm/row/prefetch.h"

/* What a row says besides its value. Zeroed: there is no such row. */
struct row {
    bool exists;
    uint64_t expires_at_ms; /* 0: never */
    uint64_t hash;
    uint64_t size;    /* bytes of the value */
    uint64_t version; /* index of the entry that wrote it last, value or expiry */
    uint64_t large;   /* number of the value where that is in a blob file, 0: it does not */
};

struct row_place {
    uint64_t project;
    uint64_t epoch;
    struct slice key;
};

/* What the search for a row looks at comes first: each cache line costs more than the rest of it.
 */
struct kept_row {
    struct kept_row *next_in_bucket;
    uint32_t hash;     /* of its place */
    uint32_t bag_at;   /* see row_bag.h */
    uint32_t capacity; /* of data */
    uint32_t key_size;
    uint64_t project;
    uint64_t epoch;
    uint32_t due_at;   /* place in the heap of expiry_heap.h counted from 1; 0: not in it */
    uint32_t turn;     /* while it is changed: that of the table when it changed first */
    struct row row;    /* row.exists is false: it is known that there is none */
    bool is_changed;   /* no file has it so */
    bool is_replaced;  /* frozen, and superseded by a newer entry */
    bool is_stored;    /* files have a row of this key, or will */
    bool has_value;    /* in memory; if not, it is in a blob file */
    bool is_unchecked; /* its value came from a file, and nobody has compared it with row.hash */
    bool shares_value; /* It replaced a row that was being flushed, and has the same value. */
    bool is_used;      /* since it was last looked at for eviction */
    uint8_t age;       /* that of the table when it was read from a file */
    uint8_t data[];    /* the key, then the value if it is in memory */
};

static inline struct slice kept_row_key(const struct kept_row *kept) {
    return (struct slice){.data = kept->data, .size = kept->key_size};
}

/* Empty when the value is not in memory. */
static inline struct slice kept_row_value(const struct kept_row *kept) {
    return (struct slice){.data = kept->data + kept->key_size,
                          .size = kept->has_value ? (size_t)kept->row.size : 0};
}

/* These have the processor bring rows near: their beginnings, ... */
static inline void kept_rows_touch(struct kept_row *const *rows, size_t n) {
    for (size_t i = 0; i < n; i++) {
        memory_touch(&rows[i]->hash, 1);
    }
}

/* ... or all of each with up to so much of its data. They read only what a frozen row never
 * changes. */
static inline void kept_rows_fetch(struct kept_row *const *rows, size_t n, size_t data_size) {
    kept_rows_touch(rows, n);
    for (size_t i = 0; i < n; i++) {
        memory_touch(&rows[i]->row.size, 1);
        memory_touch(rows[i]->data, rows[i]->capacity < data_size ? rows[i]->capacity : data_size);
    }
}

/* Bytes of data: none but the flags before them, a key of common size, and such a value too. */
enum { ROW_HEAD = 1, ROW_WITH_KEY = 16, ROW_WHOLE = 128 };

static inline struct row_place kept_row_place(const struct kept_row *kept) {
    return (struct row_place){
        .project = kept->project, .epoch = kept->epoch, .key = kept_row_key(kept)};
}
