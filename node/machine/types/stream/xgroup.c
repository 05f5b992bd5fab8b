/* The subcommands of XGROUP. */
#include "node/machine/types/stream/consumer_group.h"

static bool next_stream(struct operation *op, struct stream *stream) {
    return stream_open(op, next_arg(op), stream) &&
           (stream->exists || has_flag(op, XGROUP_MKSTREAM) ||
            OP_REFUSE(op, REFUSAL_XGROUP_NO_KEY));
}

static bool next_group(struct operation *op, struct stream *stream, struct consumer_group *group) {
    return next_stream(op, stream) &&
           consumer_group_require(stream, next_arg(op), REFUSAL_NO_GROUP, group);
}

static bool next_consumer(struct operation *op, struct slice *name) {
    *name = next_arg(op);
    return stream_check_name(op, *name);
}

static bool next_position(struct operation *op, struct consumer_group *group) {
    struct slice id = next_arg(op);
    int64_t read = (int64_t)next_number(op);
    group->entries_read = read >= 0 ? read : ENTRIES_READ_UNKNOWN;
    group->last_id = group->stream->state.last_id;
    if (slice_equal_nocase(id, "$")) {
        return true;
    }
    /* Only SETID accepts - and +. */
    return op->command->kind == COMMAND_XGROUP_SETID && id.size == 1
               ? id_require_bound(op, id, ID_START, &group->last_id)
               : id_require(op, id, &group->last_id);
}

void apply_xgroup_create(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    if (!next_stream(op, &stream)) {
        return;
    }
    bool exists = consumer_group_find(&stream, next_arg(op), &group);
    if (stream_check_name(op, group.name) && next_position(op, &group) &&
        (!exists || OP_REFUSE(op, REFUSAL_GROUP_EXISTS))) {
        stream_save(&stream);
        consumer_group_save(&group);
        collection_notify(stream.collection, "xgroup-create");
    }
}

void apply_xgroup_setid(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    if (next_group(op, &stream, &group) && next_position(op, &group)) {
        consumer_group_save(&group);
        collection_notify(stream.collection, "xgroup-setid");
    }
}

void apply_xgroup_destroy(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    result_set_integer(op->result, 0);
    if (!next_stream(op, &stream) || !consumer_group_find(&stream, next_arg(op), &group)) {
        return;
    }
    for (enum stream_tree tree = STREAM_CONSUMERS; tree <= STREAM_PENDING_BY_CONSUMER; tree++) {
        struct span span = consumer_group_span(&group, tree);
        tree_remove_range(stream_tree(&stream, tree), span.first, span_count(span));
    }
    result_set_integer(op->result, tree_delete(stream_tree(&stream, STREAM_GROUPS), group.name));
    collection_notify(stream.collection, "xgroup-destroy");
}

void apply_xgroup_createconsumer(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    struct slice name;
    result_set_integer(op->result, 0);
    if (next_group(op, &stream, &group) && next_consumer(op, &name) &&
        !consumer_exists(&group, name)) {
        result_set_integer(op->result, 1);
        consumer_touch(&group, name);
        if (stream_may_exceed_quota(&stream) && keyspace_has_allowance_left(op)) {
            keyspace_waive_quota(op);
        }
    }
}

void apply_xgroup_delconsumer(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    struct slice name;
    result_set_integer(op->result, 0);
    if (next_group(op, &stream, &group) && next_consumer(op, &name) &&
        consumer_exists(&group, name)) {
        result_set_integer(op->result, (int64_t)consumer_remove(&group, name));
        collection_notify(stream.collection, "xgroup-delconsumer");
    }
}
