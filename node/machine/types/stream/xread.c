/* XREAD and XREADGROUP, and the reads with which a gateway waits for them. */
#include "node/machine/types/stream/consumer_group.h"

struct reading {
    struct slice group;
    struct slice consumer;
    uint64_t count;
    uint64_t n_streams; /* in the reply so far */
    bool needs_quota;
};

static void begin_stream(struct reading *reading, const struct stream *stream) {
    result_add_entry(stream->op->result);
    result_add_bulk(stream->op->result, stream->name);
    reading->n_streams++;
}

/* Calls `serve` for each key and ID. It returns false if it has refused the command. */
static void read_streams(struct operation *op, struct reading *reading,
                         bool (*serve)(struct reading *, const struct stream *, struct slice id)) {
    reading->count = next_number(op);
    result_begin_element(op->result);
    size_t streams = result_open(op->result, RESULT_TAG_ENTRIES);
    while (op->args.rest.size > 0 && stream_reply_fits(op)) {
        struct stream stream;
        if (!stream_open(op, next_arg(op), &stream) || !serve(reading, &stream, next_arg(op))) {
            return;
        }
    }
    result_close(op->result, streams, reading->n_streams);
    if (reading->n_streams == 0) {
        op->result->data.size = 0;
        result_add_null_array(op->result);
    }
    stream_reply_end(op);
}

/* Adds the stream to the reply if it has entries after `id`. Returns those that were added. */
static struct span reply_after(struct reading *reading, const struct stream *stream,
                               struct stream_id id) {
    struct operation *op = stream->op;
    struct span span = stream_entries_after(stream, id);
    struct element entry;
    uint64_t n = 0;
    if (span_count(span) == 0) {
        return span;
    }
    begin_stream(reading, stream);
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    while (n < reading->count && tree_at(stream->entries, span.first + n, &entry) &&
           stream_reply_batched(op, n, id_decode(entry.key), entry.value)) {
        n++;
    }
    result_close(op->result, array, n);
    return (struct span){span.first, span.first + n};
}

/* ---- XREAD ---- */

static bool resolve_start_id(const struct stream *stream, struct slice text, struct stream_id *id) {
    *id = stream->state.last_id;
    if (slice_equal_nocase(text, ">")) {
        return OP_REFUSE(stream->op, REFUSAL_XREAD_NEW);
    }
    return slice_equal_nocase(text, "$") || id_require(stream->op, text, id);
}

static bool serve_reader(struct reading *reading, const struct stream *stream, struct slice text) {
    struct stream_id id;
    if (!resolve_start_id(stream, text, &id)) {
        return false;
    }
    (void)reply_after(reading, stream, id);
    return true;
}

void read_xread(struct operation *op) {
    read_streams(op, &(struct reading){0}, serve_reader);
}

void read_xread_resolve(struct operation *op) {
    struct stream stream;
    struct stream_id id;
    result_begin_array(op->result, op->command->n_args);
    result_add_bulk(op->result, next_arg(op));
    while (op->args.rest.size > 0) {
        if (!stream_open(op, next_arg(op), &stream) ||
            !resolve_start_id(&stream, next_arg(op), &id)) {
            return;
        }
        result_add_bulk(op->result, stream.name);
        stream_reply_id(op, id);
    }
    stream_reply_end(op);
}

/* An invalid ID counts as ready, so that the attempt reports it. */
void read_xread_probe(struct operation *op) {
    struct stream stream;
    struct stream_id id;
    if (stream_open(op, next_arg(op), &stream)) {
        bool is_ready =
            !id_parse(next_arg(op), &id) || span_count(stream_entries_after(&stream, id)) > 0;
        result_set_integer(op->result, is_ready ? INT64_MAX : 0);
    }
}

/* ---- XREADGROUP ---- */

static void deliver_new(struct reading *reading, struct consumer_group *group) {
    const struct stream *stream = group->stream;
    struct span span = reply_after(reading, stream, group->last_id);
    if (span_count(span) == 0) {
        return;
    }
    struct stream_id first_id = stream_id_at(stream->entries, 0);
    uint64_t now_ms = keyspace_now_ms(stream->op);
    for (uint64_t rank = span.first; rank < span.end; rank++) {
        consumer_group_advance(group, stream_id_at(stream->entries, rank), first_id);
        if (!has_flag(stream->op, XREADGROUP_NOACK)) {
            pending_put(group,
                        (struct pending_entry){group->last_id, now_ms, 1, reading->consumer});
        }
    }
    consumer_group_save(group);
}

static void deliver_again(struct reading *reading, const struct consumer_group *group,
                          struct stream_id after) {
    struct operation *op = group->stream->op;
    uint64_t count = id_increment(&after) ? reading->count : 0;
    struct pending_range range = pending_range(group, &reading->consumer, after, STREAM_ID_MAX);
    begin_stream(reading, group->stream);
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    for (struct pending_entry pending; n < count && pending_next(&range, &pending); n++) {
        struct element entry;
        bool exists = tree_find(group->stream->entries, ID_BYTES(pending.id), &entry);
        if (!stream_reply_batched(op, n, pending.id, entry.value)) {
            break;
        }
        if (exists) {
            pending_put(group, (struct pending_entry){pending.id, keyspace_now_ms(op),
                                                      counter_next(pending.deliveries),
                                                      reading->consumer});
        }
    }
    result_close(op->result, array, n);
}

static bool serve_consumer(struct reading *reading, const struct stream *stream,
                           struct slice text) {
    struct consumer_group group;
    struct stream_id after;
    uint64_t n_streams = reading->n_streams;
    if (!consumer_group_require(stream, reading->group, REFUSAL_XREADGROUP_NO_GROUP, &group)) {
        return false;
    }
    if (slice_equal_nocase(text, ">")) {
        deliver_new(reading, &group);
    } else if (id_parse(text, &after)) {
        deliver_again(reading, &group, after);
    } else {
        return OP_REFUSE(stream->op, slice_equal_nocase(text, "$") ? REFUSAL_XREADGROUP_LAST
                                                                   : REFUSAL_STREAM_ID);
    }
    /* A read that finds nothing leaves the stream unchanged, and wakes no waiter. */
    if (reading->n_streams > n_streams) {
        consumer_touch(&group, reading->consumer);
        reading->needs_quota |= !stream_may_exceed_quota(stream);
    }
    return true;
}

void apply_xreadgroup(struct operation *op) {
    struct reading reading = {.group = next_arg(op)};
    reading.consumer = next_arg(op);
    if (stream_check_name(op, reading.consumer)) {
        read_streams(op, &reading, serve_consumer);
    }
    if (!reading.needs_quota && keyspace_has_allowance_left(op)) {
        keyspace_waive_quota(op);
    }
}

/* If the group is gone, all of its waiters make an attempt, which tells them so. */
void read_xreadgroup_probe(struct operation *op) {
    struct slice name = next_arg(op);
    struct stream stream;
    struct consumer_group group;
    bool is_stream = keyspace_find(op, name).type == KEY_STREAM;
    result_set_integer(op->result, is_stream ? INT64_MAX : PROBE_STREAM_GONE);
    if (is_stream && stream_open(op, name, &stream) &&
        consumer_group_find(&stream, next_arg(op), &group)) {
        result_set_integer(op->result,
                           (int64_t)span_count(stream_entries_after(&stream, group.last_id)));
    }
}
