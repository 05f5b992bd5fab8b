/* What a batch knows about each row that it uses, indexed by name.
 *
 * A large script names a million rows, most of which do not exist, so cache misses dominate its
 * time. The table therefore keeps the hashes in an open-addressed array, where an insertion touches
 * one cache line, and allocates the rows consecutively. Rows never move, and are freed together. */
#pragma once

#include "node/machine/codec/script_rows.h"

enum { ROW_TABLE_PREFETCH = 32 };

enum row_state {
    ROW_UNKNOWN,
    ROW_WANTED,  /* The next round trip fetches it. */
    ROW_GUESSED, /* The same, but scripts already use it. */
    ROW_LOADED
};

struct row_guess {
    unsigned site;
    uint32_t script; /* the position in the batch of the script that made it */
    size_t size;
    uint8_t encoded[]; /* a ROW */
};

struct batch_row {
    struct batch_row *next_wanted;
    struct batch_row *next_touched;
    struct row_guess *guess; /* what a guess uses or would have used, or NULL */
    uint64_t version;        /* of the shard's row */
    uint32_t watch_at; /* where its version is in the batch's results, or 0 if it is not watched */
    uint32_t key_size;
    uint32_t hash;
    uint8_t space; /* enum row_space */
    uint8_t state; /* enum row_state */

    /* The shard's row. */
    uint8_t type;
    bool existed : 1;
    bool
        is_too_new : 1; /* It may not match the collection's other rows, which were read earlier. */
    bool is_pinned : 1; /* It was read while other writes are held, and has no expiry time. */
    bool is_replayed : 1;   /* A write has looked it up, and may do so again on the replicas. */
    bool is_forecast : 1;   /* It belongs to a loop over many IDs. */
    bool has_id : 1;        /* Its name contains one of those IDs. */
    bool is_unmirrored : 1; /* It is missing, but the mirror may still have it from an earlier
                               batch. */

    bool is_changed : 1; /* by any script of the batch */

    /* Its state within the current script. */
    bool is_touched : 1;
    bool is_set : 1; /* Its value was written, or it was removed. */
    bool is_expiry_changed : 1;
    bool was_present : 1; /* when the script first used it */
    bool is_indexed : 1;  /* Its list_index matches it. */
    bool may_expire : 1;  /* An earlier script had left it with an expiry time. */

    uint8_t key[];
};

/* A zero-initialized table is empty. */
struct row_table {
    struct batch_row **rows; /* in order of insertion */
    uint32_t count;
    uint32_t n_slots; /* 0 or a power of two */
    struct row_slot *slots;
    struct row_chunk *chunk;
    struct batch_row *latest; /* A command looks up the same row several times. */
};

static inline struct row_name batch_row_name(const struct batch_row *row) {
    return (struct row_name){row->space, slice_make(row->key, row->key_size)};
}

/* Returns NULL if the table has no such row. */
struct batch_row *row_table_find(const struct row_table *table, struct row_name name);
struct batch_row *row_table_find_or_add(struct row_table *table, struct row_name name);
/* Loads the slots of up to ROW_TABLE_PREFETCH names into the CPU cache. */
void row_table_prefetch(const struct row_table *table, const struct row_name *names, unsigned n);
/* Allocates memory that is freed with the table. */
void *row_table_allocate(struct row_table *table, size_t size);
/* Leaves the table empty. */
void row_table_free(struct row_table *table);
