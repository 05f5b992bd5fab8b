#include "node/machine/types/stream/stream.h"

#include "base/limits.h"
#include "base/varint.h"

struct stream_state stream_decode_state(struct slice value) {
    struct reader reader = reader_make(value);
    struct stream_state state;
    state.last_id = id_decode(reader_take(&reader, STREAM_ID_SIZE));
    state.max_deleted_id = id_decode(reader_take(&reader, STREAM_ID_SIZE));
    state.entries_added = (int64_t)reader_u64(&reader);
    return state;
}

bool stream_open(struct operation *op, struct slice name, struct stream *stream) {
    struct element state;
    *stream = (struct stream){op, name, .collection = collection_open(op, name, KEY_STREAM)};
    if (stream->collection == NULL) {
        return false;
    }
    stream->entries = stream_tree(stream, STREAM_ENTRIES);
    stream->exists = tree_at(stream_tree(stream, STREAM_STATE), 0, &state);
    stream->state = stream_decode_state(state.value);
    return true;
}

bool stream_open_existing(struct operation *op, struct slice name, struct stream *stream) {
    return stream_open(op, name, stream) && (stream->exists || OP_REFUSE(op, REFUSAL_NO_KEY));
}

void stream_save(const struct stream *stream) {
    uint8_t value[STREAM_ID_SIZE + STREAM_ID_SIZE + sizeof(uint64_t)];
    (void)id_encode(stream->state.last_id, value);
    (void)id_encode(stream->state.max_deleted_id, value + STREAM_ID_SIZE);
    bytes_put_u64(value + sizeof value - sizeof(uint64_t), (uint64_t)stream->state.entries_added);
    (void)tree_put(stream_tree(stream, STREAM_STATE), slice_of(""),
                   slice_make(value, sizeof value));
}

struct stream_id stream_id_at(struct tree *tree, uint64_t rank) {
    struct element element;
    return tree_at(tree, rank, &element) ? id_decode(element.key) : STREAM_ID_MIN;
}

uint64_t stream_rank_after(struct tree *tree, struct slice key) {
    struct element element;
    bool exists = tree_find(tree, key, &element);
    return element.rank + exists;
}

struct span stream_entries_after(const struct stream *stream, struct stream_id id) {
    uint64_t end = tree_count(stream->entries);
    /* A reader that has caught up needs no page. */
    bool is_behind = id_less(id, stream->state.last_id);
    return (struct span){is_behind ? stream_rank_after(stream->entries, ID_BYTES(id)) : end, end};
}

bool stream_put_entry(const struct stream *stream, struct stream_id id, uint64_t n) {
    return stream_extend_entry(stream, id, (struct slice){0}, n);
}

bool stream_extend_entry(const struct stream *stream, struct stream_id id, struct slice old,
                         uint64_t n) {
    struct operation *op = stream->op;
    struct buffer value = {0};
    buffer_append_slice(&value, old);
    for (; n > 0; n--) {
        struct slice field = next_arg(op);
        buffer_put_varint(&value, field.size);
        buffer_append_slice(&value, field);
    }
    bool fits =
        value.size <= LIMIT_STREAM_ENTRY ||
        OP_REFUSE(op, REFUSAL_STREAM_ENTRY_SIZE, .numbers = {value.size, LIMIT_STREAM_ENTRY});
    if (fits) {
        (void)tree_put(stream->entries, ID_BYTES(id), buffer_slice(&value));
    }
    buffer_free(&value);
    return fits;
}

bool stream_next_field(struct reader *fields, struct slice *field) {
    uint64_t size = reader_varint(fields);
    *field = reader_take(fields, size);
    return !fields->failed;
}

/* ---- replies ---- */

void stream_reply_id(struct operation *op, struct stream_id id) {
    result_add_bulk(op->result, ID_TEXT(id));
}

void stream_reply_entry(struct operation *op, struct stream_id id, struct slice value) {
    result_add_array(op->result, 2);
    stream_reply_id(op, id);
    if (value.size == 0) {
        result_add_null_array(op->result);
        return;
    }
    struct reader fields = reader_make(value);
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    for (struct slice field; stream_next_field(&fields, &field); n++) {
        result_add_bulk(op->result, field);
    }
    result_close(op->result, array, n);
}

void stream_reply_entries(const struct stream *stream, struct span span, uint64_t count,
                          bool is_reversed) {
    struct operation *op = stream->op;
    struct element entry;
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    while (n < count && n < span_count(span) && stream_reply_fits(op) &&
           tree_at(stream->entries, is_reversed ? span.end - 1 - n : span.first + n, &entry)) {
        stream_reply_entry(op, id_decode(entry.key), entry.value);
        n++;
    }
    result_close(op->result, array, n);
}

bool stream_reply_batched(struct operation *op, uint64_t n, struct stream_id id,
                          struct slice value) {
    if (n >= LIMIT_STREAM_BATCH ||
        (n > 0 && op->result->data.size + value.size > LIMIT_STREAM_BATCH_BYTES)) {
        return false;
    }
    stream_reply_entry(op, id, value);
    return true;
}

bool stream_reply_fits(const struct operation *op) {
    return op->result->data.size <= keyspace_max_reply_size(op);
}

void stream_reply_end(struct operation *op) {
    if (!stream_reply_fits(op)) {
        OP_REFUSE(op, REFUSAL_STREAM_REPLY_SIZE, .numbers = {keyspace_max_reply_size(op)});
    }
}
