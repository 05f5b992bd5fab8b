/* The IDs of stream entries. */
#pragma once

#include "node/machine/keyspace/keyspace.h"

struct stream_id {
    uint64_t ms;
    uint64_t sequence;
};

enum { STREAM_ID_SIZE = 16, STREAM_ID_TEXT_SIZE = 20 + 1 + 20 };
#define STREAM_ID_MIN ((struct stream_id){0, 0})
#define STREAM_ID_MAX ((struct stream_id){UINT64_MAX, UINT64_MAX})

static inline bool id_less(struct stream_id a, struct stream_id b) {
    return a.ms != b.ms ? a.ms < b.ms : a.sequence < b.sequence;
}

static inline bool id_equal(struct stream_id a, struct stream_id b) {
    return a.ms == b.ms && a.sequence == b.sequence;
}

static inline struct stream_id id_max(struct stream_id a, struct stream_id b) {
    return id_less(a, b) ? b : a;
}

/* Returns false if the ID wraps around. */
static inline bool id_increment(struct stream_id *id) {
    return ++id->sequence != 0 || ++id->ms != 0;
}

/* The encoding is big-endian, so that it sorts like the ID. */
struct slice id_encode(struct stream_id id, uint8_t bytes[STREAM_ID_SIZE]);
/* Decodes the ID at the end of `bytes`. Returns 0-0 if they are too short. */
struct stream_id id_decode(struct slice bytes);
struct slice id_format(struct stream_id id, char text[STREAM_ID_TEXT_SIZE]);
/* These slices are valid until the end of the enclosing block. */
#define ID_BYTES(id) id_encode(id, (uint8_t[STREAM_ID_SIZE]){0})
#define ID_TEXT(id) id_format(id, (char[STREAM_ID_TEXT_SIZE]){0})

/* Parses "ms" or "ms-sequence". */
bool id_parse(struct slice text, struct stream_id *id);
/* Like id_parse(), but refuses the command if the ID is invalid. */
bool id_require(struct operation *op, struct slice text, struct stream_id *id);

enum id_bound { ID_START, ID_END };
/* Converts a bound of a range to an inclusive one. It may be -, + or an ID, which ( excludes. */
bool id_require_bound(struct operation *op, struct slice text, enum id_bound bound,
                      struct stream_id *id);
