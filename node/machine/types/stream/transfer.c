/* Exports and imports a stream as elements, each of which is a list of cells:
 *
 *     stream    last ID, entries added, highest deleted ID
 *     entry     ID, field, value ...
 *     group     name, last delivered ID, entries read or -1
 *     consumer  group, name, time at which it was last seen
 *     pending   group, ID, consumer, delivery time, deliveries
 *
 * From feature level 6 on, an import can continue an entry that is too large for one command:
 *
 *     fields    ID, field, value ... */
#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "node/machine/codec/state.h"
#include "node/machine/types/stream/consumer_group.h"

static void put_integer(struct buffer *cells, int64_t number) {
    char text[NUMBER_TEXT_SIZE];
    (void)snprintf(text, sizeof text, "%" PRId64, number);
    buffer_put_bytes(cells, slice_of(text));
}

static bool next_integer(struct operation *op, int64_t min, int64_t *number) {
    return number_parse_integer(next_arg(op), number) && *number >= min;
}

static bool next_name(struct operation *op, struct slice *name) {
    *name = next_arg(op);
    return stream_check_name(op, *name);
}

static void export_state(struct element element, struct buffer *cells) {
    const struct stream_state state = stream_decode_state(element.value);
    buffer_put_bytes(cells, ID_TEXT(state.last_id));
    put_integer(cells, state.entries_added);
    buffer_put_bytes(cells, ID_TEXT(state.max_deleted_id));
}

static bool restore_state(struct operation *op, struct stream *stream, uint64_t n) {
    struct stream_state *state = &stream->state;
    return n == 3 && id_parse(next_arg(op), &state->last_id) &&
           next_integer(op, 0, &state->entries_added) &&
           id_parse(next_arg(op), &state->max_deleted_id);
}

static void export_entry(struct element element, struct buffer *cells) {
    struct reader fields = reader_make(element.value);
    buffer_put_bytes(cells, ID_TEXT(id_decode(element.key)));
    for (struct slice field; stream_next_field(&fields, &field);) {
        buffer_put_bytes(cells, field);
    }
}

static bool restore_entry(struct operation *op, struct stream *stream, uint64_t n) {
    struct stream_id id;
    return n >= 3 && n % 2 == 1 && id_parse(next_arg(op), &id) && !id_equal(id, STREAM_ID_MIN) &&
           stream_put_entry(stream, id, n - 1);
}

static bool restore_fields(struct operation *op, struct stream *stream, uint64_t n) {
    struct stream_id id;
    struct element entry;
    return n >= 3 && n % 2 == 1 && id_parse(next_arg(op), &id) &&
           tree_find(stream->entries, ID_BYTES(id), &entry) &&
           stream_extend_entry(stream, id, entry.value, n - 1);
}

static void export_group(struct element element, struct buffer *cells) {
    const struct consumer_group group = consumer_group_decode(NULL, element);
    buffer_put_bytes(cells, group.name);
    buffer_put_bytes(cells, ID_TEXT(group.last_id));
    put_integer(cells, group.entries_read);
}

static bool restore_group(struct operation *op, struct stream *stream, uint64_t n) {
    struct consumer_group group = {.stream = stream};
    if (n != 3 || !next_name(op, &group.name) || !id_parse(next_arg(op), &group.last_id) ||
        !next_integer(op, ENTRIES_READ_UNKNOWN, &group.entries_read)) {
        return false;
    }
    consumer_group_save(&group);
    return true;
}

static void export_consumer(struct element element, struct buffer *cells) {
    const struct consumer consumer = consumer_decode(element);
    buffer_put_bytes(cells, stream_cut_name(&element.key));
    buffer_put_bytes(cells, consumer.name);
    put_integer(cells, (int64_t)consumer.seen_ms);
}

static bool restore_consumer(struct operation *op, struct stream *stream, uint64_t n) {
    struct consumer_group group;
    struct slice name;
    int64_t seen_ms;
    if (n != 3 || !consumer_group_require(stream, next_arg(op), REFUSAL_NO_GROUP, &group) ||
        !next_name(op, &name) || !next_integer(op, 0, &seen_ms)) {
        return false;
    }
    (void)consumer_save(&group, (struct consumer){name, (uint64_t)seen_ms});
    return true;
}

static void export_pending(struct element element, struct buffer *cells) {
    const struct pending_entry pending = pending_decode(element);
    buffer_put_bytes(cells, stream_cut_name(&element.key));
    buffer_put_bytes(cells, ID_TEXT(pending.id));
    buffer_put_bytes(cells, pending.consumer);
    put_integer(cells, (int64_t)pending.delivered_ms);
    put_integer(cells, pending.deliveries);
}

static bool restore_pending(struct operation *op, struct stream *stream, uint64_t n) {
    struct consumer_group group;
    struct pending_entry pending;
    int64_t delivered_ms;
    if (n != 5 || !consumer_group_require(stream, next_arg(op), REFUSAL_NO_GROUP, &group) ||
        !id_parse(next_arg(op), &pending.id) || !next_name(op, &pending.consumer) ||
        !next_integer(op, 0, &delivered_ms) || !next_integer(op, 0, &pending.deliveries)) {
        return false;
    }
    pending.delivered_ms = (uint64_t)delivered_ms;
    if (!consumer_exists(&group, pending.consumer)) {
        (void)consumer_save(&group, (struct consumer){pending.consumer, pending.delivered_ms});
    }
    pending_put(&group, pending);
    stream->state.last_id = id_max(stream->state.last_id, pending.id);
    return true;
}

static const struct {
    const char *name;
    void (*describe)(struct element element, struct buffer *cells);
    /* Reads the `n` cells that follow the name. Returns false if they are invalid. */
    bool (*restore)(struct operation *op, struct stream *stream, uint64_t n);
} kinds[] = {
    [STREAM_ENTRIES] = {"entry", export_entry, restore_entry},
    [STREAM_STATE] = {"stream", export_state, restore_state},
    [STREAM_GROUPS] = {"group", export_group, restore_group},
    [STREAM_CONSUMERS] = {"consumer", export_consumer, restore_consumer},
    [STREAM_PENDING] = {"pending", export_pending, restore_pending},
};
enum { N_KINDS = sizeof kinds / sizeof kinds[0] };

void stream_export_element(unsigned tree, struct element element, struct buffer *cells) {
    ASSERT(tree < N_KINDS);
    buffer_put_bytes(cells, slice_of(kinds[tree].name));
    kinds[tree].describe(element, cells);
}

static bool restore_element(struct operation *op, struct stream *stream, uint64_t *args_left) {
    uint64_t n;
    if (!number_parse_range(next_arg(op), 1, *args_left - 1, &n)) {
        return false;
    }
    *args_left -= 1 + n;
    struct slice name = next_arg(op);
    for (unsigned i = 0; i < N_KINDS; i++) {
        if (slice_equal_nocase(name, kinds[i].name)) {
            return kinds[i].restore(op, stream, n - 1);
        }
    }
    return slice_equal_nocase(name, "fields") && keyspace_has_level(op, MACHINE_LEVEL_6) &&
           restore_fields(op, stream, n - 1);
}

void apply_xrestore(struct operation *op) {
    struct stream stream;
    if (!stream_open(op, next_arg(op), &stream)) {
        return;
    }
    for (uint64_t args_left = op->command->n_args - 1, position = 1; args_left > 0; position++) {
        if (!restore_element(op, &stream, &args_left)) {
            if (op->result->kind != RESULT_ERROR) {
                OP_REFUSE(op, REFUSAL_XRESTORE_ELEMENT, .numbers = {position});
            }
            return;
        }
    }
    /* The source may have grown after its state was read. */
    struct stream_state *state = &stream.state;
    uint64_t length = tree_count(stream.entries);
    state->last_id = id_max(state->last_id, stream_id_at(stream.entries, length - 1));
    if ((uint64_t)state->entries_added < length) {
        state->entries_added = (int64_t)length;
    }
    stream_save(&stream);
}
