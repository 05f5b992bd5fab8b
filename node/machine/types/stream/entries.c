/* The commands that add, remove and list the entries of a stream. */
#include "base/varint.h"
#include "node/machine/types/stream/stream.h"

/* With ~, XADD tolerates an excess of this many entries, but at most this fraction of the rest.
 * Most calls therefore touch only the end of the tree. */
enum { TRIM_SLACK_MAX = 100, TRIM_SLACK_DIVISOR = 8 };

struct trim {
    unsigned mode;
    uint64_t limit;
    uint64_t length;
    struct stream_id min_id;
};

static bool next_trim(struct operation *op, struct trim *trim) {
    struct reader reader = reader_make(next_arg(op));
    *trim = (struct trim){.mode = reader_u8(&reader)};
    trim->limit = reader_varint(&reader);
    trim->length = (trim->mode & TRIM_MAXLEN) != 0 ? reader_varint(&reader) : UINT64_MAX;
    return (trim->mode & TRIM_MINID) == 0 || id_require(op, reader.rest, &trim->min_id);
}

static uint64_t trim_stream(const struct stream *stream, const struct trim *trim, bool is_lazy) {
    uint64_t length = tree_count(stream->entries);
    uint64_t excess = (trim->mode & TRIM_MINID) != 0
                          ? tree_rank(stream->entries, ID_BYTES(trim->min_id))
                          : span_count((struct span){trim->length, length});
    if (excess == 0 ||
        (is_lazy && excess <= TRIM_SLACK_MAX && excess <= (length - excess) / TRIM_SLACK_DIVISOR)) {
        return 0;
    }
    excess = trim->limit != 0 && trim->limit < excess ? trim->limit : excess;
    tree_remove_range(stream->entries, 0, excess);
    collection_notify(stream->collection, "xtrim");
    return excess;
}

void apply_xtrim(struct operation *op) {
    struct slice name = next_arg(op);
    struct stream stream;
    struct trim trim;
    if (next_trim(op, &trim) && stream_open(op, name, &stream)) {
        result_set_integer(op->result, (int64_t)trim_stream(&stream, &trim, false));
    }
}

/* Converts the ID of XADD to the range of IDs that it permits. */
static bool next_wanted_id(struct operation *op, struct stream_id *min, struct stream_id *max) {
    struct slice text = next_arg(op), sequence = text;
    if (slice_equal_nocase(text, "*")) {
        *min = (struct stream_id){keyspace_now_ms(op), 0};
        *max = STREAM_ID_MAX;
        return true;
    }
    struct slice ms = slice_cut(&sequence, '-');
    bool is_open = slice_equal_nocase(sequence, "*");
    if (!id_require(op, is_open ? ms : text, min)) {
        return false;
    }
    *max = (struct stream_id){min->ms, is_open ? UINT64_MAX : min->sequence};
    return !id_equal(*max, STREAM_ID_MIN) || OP_REFUSE(op, REFUSAL_XADD_ZERO);
}

static bool advance_id(struct stream *stream, struct stream_id min, struct stream_id max) {
    struct stream_state *state = &stream->state;
    if (!id_increment(&state->last_id)) {
        return OP_REFUSE(stream->op, REFUSAL_XADD_EXHAUSTED);
    }
    state->last_id = id_max(state->last_id, min);
    state->entries_added = counter_next(state->entries_added);
    return !id_less(max, state->last_id) || OP_REFUSE(stream->op, REFUSAL_XADD_SMALLER);
}

void apply_xadd(struct operation *op) {
    struct slice name = next_arg(op);
    struct stream stream;
    struct stream_id min, max;
    struct trim trim;
    if (!next_trim(op, &trim) || !next_wanted_id(op, &min, &max) ||
        !stream_open(op, name, &stream)) {
        return;
    }
    if (!stream.exists && has_flag(op, XADD_NOMKSTREAM)) {
        op->result->kind = RESULT_NIL;
    } else if (advance_id(&stream, min, max) &&
               stream_put_entry(&stream, stream.state.last_id, op->command->n_args - 3)) {
        result_set_bulk(op->result, ID_TEXT(stream.state.last_id));
        stream_save(&stream);
        collection_notify(stream.collection, "xadd");
        (void)trim_stream(&stream, &trim, (trim.mode & TRIM_APPROXIMATE) != 0);
        stream_reply_end(op);
    }
}

void apply_xdel(struct operation *op) {
    struct stream stream;
    struct stream_id id;
    int64_t deleted = 0;
    if (!stream_open(op, next_arg(op), &stream)) {
        return;
    }
    while (stream.exists && op->args.rest.size > 0) {
        if (!id_require(op, next_arg(op), &id)) {
            return;
        }
        if (tree_delete(stream.entries, ID_BYTES(id))) {
            stream.state.max_deleted_id = id_max(stream.state.max_deleted_id, id);
            deleted++;
        }
    }
    result_set_integer(op->result, deleted);
    if (deleted > 0) {
        stream_save(&stream);
        collection_notify(stream.collection, "xdel");
    }
}

static bool set_state(struct stream *stream, struct stream_state wanted) {
    uint64_t length = tree_count(stream->entries);
    if (id_less(wanted.last_id, stream_id_at(stream->entries, length - 1))) {
        return OP_REFUSE(stream->op, REFUSAL_XSETID_SMALLER);
    }
    if (wanted.entries_added < 0) {
        wanted.entries_added = stream->state.entries_added;
    } else if ((uint64_t)wanted.entries_added < length) {
        return OP_REFUSE(stream->op, REFUSAL_XSETID_ADDED);
    }
    if (id_equal(wanted.max_deleted_id, STREAM_ID_MIN)) {
        wanted.max_deleted_id = stream->state.max_deleted_id;
    }
    stream->state = wanted;
    stream_save(stream);
    return true;
}

void apply_xsetid(struct operation *op) {
    struct slice name = next_arg(op);
    struct stream stream;
    struct stream_state wanted;
    if (!id_require(op, next_arg(op), &wanted.last_id) ||
        !id_require(op, next_arg(op), &wanted.max_deleted_id)) {
        return;
    }
    wanted.entries_added = (int64_t)next_number(op);
    if (id_less(wanted.last_id, wanted.max_deleted_id)) {
        OP_REFUSE(op, REFUSAL_XSETID_DELETED);
    } else if (stream_open_existing(op, name, &stream) && set_state(&stream, wanted)) {
        collection_notify(stream.collection, "xsetid");
    }
}

void read_xlen(struct operation *op) {
    struct stream stream;
    if (stream_open(op, next_arg(op), &stream)) {
        result_set_integer(op->result, (int64_t)tree_count(stream.entries));
    }
}

void read_xrange(struct operation *op) {
    struct slice name = next_arg(op);
    struct stream stream;
    struct stream_id start, end;
    if (!id_require_bound(op, next_arg(op), ID_START, &start) ||
        !id_require_bound(op, next_arg(op), ID_END, &end) || !stream_open(op, name, &stream)) {
        return;
    }
    int64_t count = (int64_t)next_number(op);
    result_begin_element(op->result);
    if (count <= 0 && stream.exists) {
        result_add_null_array(op->result);
        return;
    }
    struct span span = {.end = stream_entries_after(&stream, end).first};
    span.first = tree_rank(stream.entries, ID_BYTES(start));
    stream_reply_entries(&stream, span, (uint64_t)count, has_flag(op, RANGE_REVERSE));
    stream_reply_end(op);
}
