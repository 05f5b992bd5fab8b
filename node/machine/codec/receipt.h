/* A *receipt* keeps the elements of a blocking pop until its gateway has reported whether they were
 * delivered. Its ID consists of two u64: a random number of the gateway's process, and a counter.
 *
 * Receipts are rows in the companion of their database. Their keys begin with RECEIPT_PREFIX:
 *
 *     (nothing)        u64 sum of the charges of the receipts with RECEIPT_IN_ALLOWANCE
 *     process          u64 sum of the charges of that process's receipts
 *     ID               the receipt, which always has an expiry time:
 *                        u64  attempt
 *                        u64  expiry time of the popped key, or 0
 *                        u32  charge
 *                        u32  number of parts
 *                        u8   enum receipt_flag
 *                        u32+ popped key
 *                        ...  the elements, if there are no parts
 *     ID, u32 number   a part of the elements, so that a large receipt can return in steps
 *
 * The elements are encoded as in the result of the pop. A change needs a feature level. */
#pragma once

#include "node/machine/codec/command.h"

enum { RECEIPT_PREFIX = 0xff, RECEIPT_ID_SIZE = COMMAND_SESSION_SIZE };
enum { RECEIPT_PART_BYTES = 32 << 10 }; /* A part ends with the element that reaches this size. */

/* The size of a key tells the kind of its row. */
enum receipt_row {
    RECEIPT_ROW_DATABASE = 1,
    RECEIPT_ROW_TOTAL = 1 + sizeof(uint64_t),
    RECEIPT_ROW_HEAD = 1 + RECEIPT_ID_SIZE,
    RECEIPT_ROW_PART = RECEIPT_ROW_HEAD + sizeof(uint32_t)
};

enum receipt_flag {
    RECEIPT_OF_ZSET = 1,
    RECEIPT_FROM_LAST = 2,
    RECEIPT_RETURNS_AT_EXPIRY = 4,
    RECEIPT_IN_ALLOWANCE = 8 /* It was created at feature level 7 or later. */
};

/* What a gateway knows about the reply to an attempt. The log stores these numbers. */
enum delivery {
    DELIVERY_UNKNOWN = 0,
    DELIVERY_CONFIRMED = 1,
    DELIVERY_FAILED = 2,
    DELIVERY_CANCELED = 3, /* It has failed, and the attempt may still be on its way to the log. */
    DELIVERY_PENDING = 4   /* The client is still connected; from feature level 7 on. */
};

struct receipt {
    uint64_t attempt;
    uint64_t key_expires_at_ms;
    uint32_t charge;
    uint32_t n_parts;
    uint8_t flags;
    struct slice key;
    struct slice elements;
};

struct popped_element {
    struct slice member;
    struct slice score; /* only for sorted sets: the bits of a double */
};

/* Returns what the receipt adds to the total of its database. */
static inline uint32_t receipt_allowance_charge(const struct receipt *receipt) {
    return (receipt->flags & RECEIPT_IN_ALLOWANCE) != 0 ? receipt->charge : 0;
}

/* Whether a row of a companion belongs to receipts rather than to pages. */
static inline bool receipt_owns_row(struct slice key) {
    return key.size > 0 && key.data[0] == RECEIPT_PREFIX;
}
/* Returns the ID within the key of a RECEIPT_ROW_HEAD. */
static inline struct slice receipt_id_of_row(struct slice key) {
    return slice_make(key.data + 1, key.size - 1);
}
struct slice receipt_row_key(enum receipt_row row, struct slice id, uint32_t part,
                             uint8_t bytes[RECEIPT_ROW_PART]);
void receipt_encode(struct buffer *out, const struct receipt *receipt);
/* Returns false if the value is malformed. */
bool receipt_decode(struct slice value, struct receipt *receipt);

/* Returns the key in the result of a successful LMPOP or ZMPOP, and sets *elements to the rest. */
struct slice popped_key(const struct result *result, struct slice *elements);
/* Returns false at the end, or if the bytes are malformed. */
bool popped_next(struct reader *elements, bool is_zset, struct popped_element *element);
/* Decodes all elements into an array, which the caller frees. */
struct popped_element *popped_decode(struct slice elements, bool is_zset, size_t *count);
