/* XPENDING and XINFO. */
#include "node/machine/types/stream/consumer_group.h"

static void add_name(struct operation *op, const char *name) {
    result_add_bulk(op->result, slice_of(name));
}

static void add_text(struct operation *op, const char *name, struct slice text) {
    add_name(op, name);
    result_add_bulk(op->result, text);
}

static void add_optional(struct operation *op, const char *name, bool is_known, int64_t number) {
    add_name(op, name);
    if (is_known) {
        result_add_integer(op->result, number);
    } else {
        result_add_nil(op->result);
    }
}

static void add_count(struct operation *op, const char *name, uint64_t count) {
    add_optional(op, name, true, (int64_t)count);
}

static struct pending_range all_pending(const struct consumer_group *group,
                                        const struct slice *consumer) {
    return pending_range(group, consumer, STREAM_ID_MIN, STREAM_ID_MAX);
}

static bool next_consumer(const struct stream *stream, struct span *span,
                          struct consumer *consumer) {
    struct element element;
    if (span_count(*span) == 0 || !stream_reply_fits(stream->op) ||
        !tree_at(stream_tree(stream, STREAM_CONSUMERS), span->first++, &element)) {
        return false;
    }
    *consumer = consumer_decode(element);
    return true;
}

/* ---- XPENDING ---- */

static bool next_group(struct operation *op, struct stream *stream, struct consumer_group *group) {
    return stream_open(op, next_arg(op), stream) &&
           consumer_group_require(stream, next_arg(op), REFUSAL_NO_KEY_OR_GROUP, group);
}

static void add_pending_counts(struct operation *op, const struct consumer_group *group) {
    struct span span = consumer_group_span(group, STREAM_CONSUMERS);
    struct buffer text = {0};
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    for (struct consumer consumer; next_consumer(group->stream, &span, &consumer);) {
        uint64_t count = span_count(all_pending(group, &consumer.name).span);
        if (count > 0) {
            text.size = 0;
            buffer_put_decimal(&text, count);
            result_add_array(op->result, 2);
            result_add_bulk(op->result, consumer.name);
            result_add_bulk(op->result, buffer_slice(&text));
            n++;
        }
    }
    result_close(op->result, array, n);
    buffer_free(&text);
}

void read_xpending(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    if (!next_group(op, &stream, &group)) {
        return;
    }
    struct span span = consumer_group_span(&group, STREAM_PENDING);
    result_begin_array(op->result, 4);
    result_add_integer(op->result, (int64_t)span_count(span));
    if (span_count(span) == 0) {
        result_add_nil(op->result);
        result_add_nil(op->result);
        result_add_null_array(op->result);
        return;
    }
    stream_reply_id(op, stream_id_at(stream_tree(&stream, STREAM_PENDING), span.first));
    stream_reply_id(op, stream_id_at(stream_tree(&stream, STREAM_PENDING), span.end - 1));
    add_pending_counts(op, &group);
    stream_reply_end(op);
}

/* XINFO shows delivery times instead of idle times, and does not repeat a consumer's name. */
static void add_pending(struct operation *op, struct pending_range range, int64_t count,
                        int64_t min_idle_ms) {
    bool is_info = op->command->kind == COMMAND_XINFO_STREAM;
    bool has_consumer = !is_info || range.tree == STREAM_PENDING;
    struct pending_entry pending;
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    int64_t n = 0;
    while (n < count && stream_reply_fits(op) && pending_next(&range, &pending)) {
        int64_t idle_ms = stream_idle_ms(op, pending.delivered_ms);
        if (idle_ms < min_idle_ms) {
            continue;
        }
        result_add_array(op->result, has_consumer ? 4 : 3);
        stream_reply_id(op, pending.id);
        if (has_consumer) {
            result_add_bulk(op->result, pending.consumer);
        }
        result_add_integer(op->result, is_info ? (int64_t)pending.delivered_ms : idle_ms);
        result_add_integer(op->result, pending.deliveries);
        n++;
    }
    result_close(op->result, array, (uint64_t)n);
}

void read_xpending_range(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    struct stream_id start, end;
    if (!id_require_bound(op, next_arg(op), ID_START, &start) ||
        !id_require_bound(op, next_arg(op), ID_END, &end)) {
        return;
    }
    int64_t count = (int64_t)next_number(op);
    int64_t min_idle_ms = (int64_t)next_number(op);
    struct slice name = next_arg(op);
    if (next_group(op, &stream, &group) && stream_check_name(op, name)) {
        const struct slice *consumer = has_flag(op, XPENDING_OF_CONSUMER) ? &name : NULL;
        result_begin_element(op->result);
        add_pending(op, pending_range(&group, consumer, start, end), count, min_idle_ms);
        stream_reply_end(op);
    }
}

/* ---- XINFO ---- */

static void add_pending_fields(struct operation *op, struct pending_range range, int64_t count) {
    add_count(op, "pel-count", span_count(range.span));
    add_name(op, "pending");
    add_pending(op, range, count, 0);
}

/* `count` limits the pending entries that FULL lists. */
static void add_consumers(struct operation *op, const struct consumer_group *group, int64_t count) {
    struct span span = consumer_group_span(group, STREAM_CONSUMERS);
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    for (struct consumer consumer; next_consumer(group->stream, &span, &consumer); n++) {
        struct pending_range pending = all_pending(group, &consumer.name);
        result_add_map(op->result, has_flag(op, XINFO_FULL) ? 4 : 3);
        add_text(op, "name", consumer.name);
        if (has_flag(op, XINFO_FULL)) {
            add_count(op, "seen-time", consumer.seen_ms);
            add_pending_fields(op, pending, count);
        } else {
            add_count(op, "pending", span_count(pending.span));
            add_count(op, "idle", (uint64_t)stream_idle_ms(op, consumer.seen_ms));
        }
    }
    result_close(op->result, array, n);
}

static void add_group(struct operation *op, const struct consumer_group *group, int64_t count) {
    bool is_full = has_flag(op, XINFO_FULL);
    struct pending_range pending = all_pending(group, NULL);
    int64_t lag;
    bool has_lag = consumer_group_lag(group, &lag);
    result_add_map(op->result, is_full ? 7 : 6);
    add_text(op, "name", group->name);
    if (!is_full) {
        add_count(op, "consumers", span_count(consumer_group_span(group, STREAM_CONSUMERS)));
        add_count(op, "pending", span_count(pending.span));
    }
    add_text(op, "last-delivered-id", ID_TEXT(group->last_id));
    add_optional(op, "entries-read", group->entries_read >= 0, group->entries_read);
    add_optional(op, "lag", has_lag, lag);
    if (is_full) {
        add_pending_fields(op, pending, count);
        add_name(op, "consumers");
        add_consumers(op, group, count);
    }
}

static void add_groups(struct operation *op, const struct stream *stream, int64_t count) {
    struct element element;
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    uint64_t n = 0;
    for (; stream_reply_fits(op) && tree_at(stream_tree(stream, STREAM_GROUPS), n, &element); n++) {
        const struct consumer_group group = consumer_group_decode(stream, element);
        add_group(op, &group, count);
    }
    result_close(op->result, array, n);
}

void read_xinfo_consumers(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    if (stream_open_existing(op, next_arg(op), &stream) &&
        consumer_group_require(&stream, next_arg(op), REFUSAL_NO_GROUP, &group)) {
        result_begin_element(op->result);
        add_consumers(op, &group, 0);
        stream_reply_end(op);
    }
}

void read_xinfo_groups(struct operation *op) {
    struct stream stream;
    if (stream_open_existing(op, next_arg(op), &stream)) {
        result_begin_element(op->result);
        add_groups(op, &stream, 0);
        stream_reply_end(op);
    }
}

static void add_entry_at(const struct stream *stream, const char *name, uint64_t rank) {
    struct element entry;
    add_name(stream->op, name);
    if (tree_at(stream->entries, rank, &entry)) {
        stream_reply_entry(stream->op, id_decode(entry.key), entry.value);
    } else {
        result_add_nil(stream->op->result);
    }
}

void read_xinfo_stream(struct operation *op) {
    enum { REDIS_NODE_ENTRIES = 100 }; /* There is no radix tree, but clients expect its fields. */
    struct stream stream;
    if (!stream_open_existing(op, next_arg(op), &stream)) {
        return;
    }
    uint64_t count = next_number(op);
    uint64_t length = tree_count(stream.entries);
    uint64_t nodes = (length + REDIS_NODE_ENTRIES - 1) / REDIS_NODE_ENTRIES;
    result_begin_element(op->result);
    result_add_map(op->result, has_flag(op, XINFO_FULL) ? 9 : 10);
    add_count(op, "length", length);
    add_count(op, "radix-tree-keys", nodes);
    add_count(op, "radix-tree-nodes", nodes + 1);
    add_text(op, "last-generated-id", ID_TEXT(stream.state.last_id));
    add_text(op, "max-deleted-entry-id", ID_TEXT(stream.state.max_deleted_id));
    add_count(op, "entries-added", (uint64_t)stream.state.entries_added);
    add_text(op, "recorded-first-entry-id", ID_TEXT(stream_id_at(stream.entries, 0)));
    if (has_flag(op, XINFO_FULL)) {
        add_name(op, "entries");
        stream_reply_entries(&stream, (struct span){0, length}, count, false);
        add_name(op, "groups");
        add_groups(op, &stream, (int64_t)count);
    } else {
        add_count(op, "groups", tree_count(stream_tree(&stream, STREAM_GROUPS)));
        add_entry_at(&stream, "first-entry", 0);
        add_entry_at(&stream, "last-entry", length - 1);
    }
    stream_reply_end(op);
}
