/* The stored form of a stream. All of its state is in these trees:
 *
 *     tree       key                          value
 *     ENTRIES    ID                           each field and value as a varint size and bytes
 *     STATE      one empty key                last ID, highest deleted ID, u64 entries added
 *     GROUPS     name                         last delivered ID, u64 entries read
 *     CONSUMERS  <group> name                 u64 time at which it was last seen
 *     PENDING    <group> ID                   u64 delivery time, u64 deliveries, consumer
 *     OWNED      <group> <consumer> ID        empty; this is an index of PENDING
 *
 * <name> is a u16 size, the name and a zero byte. Numbers have a fixed width, so that updating them
 * works at the quota. The state keeps a stream without entries in existence. */
#pragma once

#include "node/machine/keyspace/collection.h"
#include "node/machine/types/stream/id.h"

enum stream_tree {
    STREAM_ENTRIES,
    STREAM_STATE,
    STREAM_GROUPS,
    STREAM_CONSUMERS,
    STREAM_PENDING,
    STREAM_PENDING_BY_CONSUMER
};

struct stream_state {
    struct stream_id last_id;
    struct stream_id max_deleted_id;
    int64_t entries_added;
};

struct stream {
    struct operation *op;
    struct slice name;
    struct collection *collection;
    struct tree *entries;
    bool exists;
    struct stream_state state;
};

/* The ranks from `first` up to, but not including, `end`. */
struct span {
    uint64_t first;
    uint64_t end;
};

static inline uint64_t span_count(struct span span) {
    return span.end > span.first ? span.end - span.first : 0;
}

/* Clients can set the counters of a stream, so they saturate. */
static inline int64_t counter_next(int64_t counter) {
    return counter < INT64_MAX ? counter + 1 : counter;
}

static inline struct tree *stream_tree(const struct stream *stream, enum stream_tree tree) {
    return collection_tree(stream->collection, tree);
}

/* Returns false if the key has another type. */
bool stream_open(struct operation *op, struct slice name, struct stream *stream);
/* Also refuses the command if the key is missing. */
bool stream_open_existing(struct operation *op, struct slice name, struct stream *stream);
/* Stores the state, which creates a missing stream. */
void stream_save(const struct stream *stream);
struct stream_state stream_decode_state(struct slice value);

/* Returns the ID that ends the key at this rank, or 0-0 if there is none. */
struct stream_id stream_id_at(struct tree *tree, uint64_t rank);
/* Returns the number of keys that are not greater than `key`. */
uint64_t stream_rank_after(struct tree *tree, struct slice key);
struct span stream_entries_after(const struct stream *stream, struct stream_id id);
/* Stores the operation's next `n` arguments as the fields and values of an entry. */
bool stream_put_entry(const struct stream *stream, struct stream_id id, uint64_t n);
/* The same, but the arguments follow the encoded fields in `old`. */
bool stream_extend_entry(const struct stream *stream, struct stream_id id, struct slice old,
                         uint64_t n);
/* Reads the next field or value of a stored entry. Returns false at the end. */
bool stream_next_field(struct reader *fields, struct slice *field);

/* ---- replies ---- */

void stream_reply_id(struct operation *op, struct stream_id id);
/* An entry with an empty value has been deleted. */
void stream_reply_entry(struct operation *op, struct stream_id id, struct slice value);
/* Adds an array of at most `count` entries. */
void stream_reply_entries(const struct stream *stream, struct span span, uint64_t count,
                          bool is_reversed);
/* Adds an entry to a batch that has `n` so far. Returns false instead if the batch is full. A
 * consumer that has fallen behind thus gets a part of its backlog rather than an error. */
bool stream_reply_batched(struct operation *op, uint64_t n, struct stream_id id,
                          struct slice value);
bool stream_reply_fits(const struct operation *op);
/* Refuses the command unless its reply fits. */
void stream_reply_end(struct operation *op);

/* ---- export ---- */

/* The trees to export, in the order that XRESTORE needs. */
#define STREAM_EXPORT_TREES                                                                        \
    STREAM_STATE, STREAM_ENTRIES, STREAM_GROUPS, STREAM_CONSUMERS, STREAM_PENDING
/* Appends the cells that XRESTORE takes for this element, each with buffer_put_bytes(). */
void stream_export_element(unsigned tree, struct element element, struct buffer *cells);
