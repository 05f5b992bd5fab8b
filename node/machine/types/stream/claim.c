/* The commands that acknowledge and transfer pending entries. */
#include "base/limits.h"
#include "node/machine/types/stream/consumer_group.h"

void apply_xack(struct operation *op) {
    struct stream stream;
    struct consumer_group group;
    struct stream_id id;
    result_set_integer(op->result, 0);
    if (stream_open(op, next_arg(op), &stream) &&
        consumer_group_find(&stream, next_arg(op), &group)) {
        while (op->args.rest.size > 0 && id_require(op, next_arg(op), &id)) {
            op->result->integer += pending_remove(&group, id);
        }
    }
}

struct claim {
    struct stream stream;
    struct consumer_group group;
    struct slice consumer;
    int64_t min_idle_ms;
    uint64_t delivered_ms;
    int64_t deliveries; /* negative unless RETRYCOUNT sets them */
    uint64_t n_claimed;
};

/* Reads the arguments that XCLAIM and XAUTOCLAIM share. */
static void next_claim(struct operation *op, struct claim *claim) {
    *claim = (struct claim){.delivered_ms = keyspace_now_ms(op), .deliveries = -1};
    claim->stream.name = next_arg(op);
    claim->group.name = next_arg(op);
    claim->consumer = next_arg(op);
    claim->min_idle_ms = (int64_t)next_number(op);
}

static bool open_claim(struct operation *op, struct claim *claim) {
    return stream_open(op, claim->stream.name, &claim->stream) &&
           consumer_group_require(&claim->stream, claim->group.name, REFUSAL_NO_KEY_OR_GROUP,
                                  &claim->group) &&
           stream_check_name(op, claim->consumer);
}

/* Transfers an entry if it qualifies, and adds it to the reply. Returns false if the entry has been
 * deleted, in which case it stops being pending. */
static bool claim_entry(struct operation *op, struct claim *claim, struct stream_id id) {
    struct element entry;
    struct pending_entry old;
    if (!tree_find(claim->stream.entries, ID_BYTES(id), &entry)) {
        (void)pending_remove(&claim->group, id);
        return false;
    }
    bool is_pending = pending_find(&claim->group, id, &old);
    if (is_pending ? stream_idle_ms(op, old.delivered_ms) < claim->min_idle_ms
                   : !has_flag(op, XCLAIM_FORCE)) {
        return true;
    }
    int64_t deliveries = is_pending ? old.deliveries : 1;
    if (has_flag(op, XCLAIM_JUSTID)) {
        stream_reply_id(op, id);
    } else {
        stream_reply_entry(op, id, entry.value);
        deliveries = counter_next(deliveries);
    }
    deliveries = claim->deliveries >= 0 ? claim->deliveries : deliveries;
    pending_put(&claim->group,
                (struct pending_entry){id, claim->delivered_ms, deliveries, claim->consumer});
    claim->n_claimed++;
    return true;
}

static void end_claim(struct operation *op, const struct claim *claim) {
    if (claim->n_claimed > 0) {
        consumer_touch(&claim->group, claim->consumer);
    }
    if (stream_may_exceed_quota(&claim->stream) && keyspace_has_allowance_left(op)) {
        keyspace_waive_quota(op);
    }
    stream_reply_end(op);
}

void apply_xclaim(struct operation *op) {
    enum { EXCERPT_MAX = 128 };
    struct claim claim;
    struct stream_id id;
    next_claim(op, &claim);
    /* The client's clock may be wrong, so an impossible time means now. */
    uint64_t time_ms = next_number(op);
    if (time_ms <= claim.delivered_ms) {
        claim.delivered_ms = has_flag(op, XCLAIM_TIME) ? time_ms : claim.delivered_ms - time_ms;
    }
    claim.deliveries = (int64_t)next_number(op);
    if (!open_claim(op, &claim) || !id_require(op, next_arg(op), &id)) {
        return;
    }
    claim.group.last_id = id_max(claim.group.last_id, id);
    consumer_group_save(&claim.group);
    result_begin_element(op->result);
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    while (op->args.rest.size > 0 && stream_reply_fits(op)) {
        struct slice word = next_arg(op);
        if (!id_parse(word, &id)) {
            word.size = word.size < EXCERPT_MAX ? word.size : EXCERPT_MAX;
            OP_REFUSE(op, REFUSAL_XCLAIM_OPTION, .name = word);
            return;
        }
        (void)claim_entry(op, &claim, id);
    }
    result_close(op->result, array, claim.n_claimed);
    end_claim(op, &claim);
}

/* Adds the arrays of claimed entries and deleted IDs to the reply. Returns the next cursor. */
static struct stream_id claim_from(struct operation *op, struct claim *claim,
                                   struct stream_id start, uint64_t count) {
    enum { EXAMINED_PER_CLAIM = 10 };
    struct pending_range range = pending_range(&claim->group, NULL, start, STREAM_ID_MAX);
    struct pending_entry pending;
    struct result deleted = {0};
    uint32_t n_deleted = 0;
    size_t array = result_open(op->result, RESULT_TAG_ARRAY);
    for (uint64_t i = 0;
         i < EXAMINED_PER_CLAIM * count && claim->n_claimed + n_deleted < count &&
         op->result->data.size < LIMIT_STREAM_BATCH_BYTES && pending_next(&range, &pending);
         i++) {
        if (!claim_entry(op, claim, pending.id)) {
            result_add_bulk(&deleted, ID_TEXT(pending.id));
            n_deleted++;
            range.span = (struct span){range.span.first - 1, range.span.end - 1};
        }
    }
    result_close(op->result, array, claim->n_claimed);
    result_add_array(op->result, n_deleted);
    buffer_append_slice(&op->result->data, buffer_slice(&deleted.data));
    result_free(&deleted);
    return pending_next(&range, &pending) ? pending.id : STREAM_ID_MIN;
}

void apply_xautoclaim(struct operation *op) {
    struct claim claim;
    struct stream_id cursor;
    next_claim(op, &claim);
    if (!id_require_bound(op, next_arg(op), ID_START, &cursor) || !open_claim(op, &claim)) {
        return;
    }
    uint64_t count = next_number(op);
    result_begin_element(op->result);
    cursor =
        claim_from(op, &claim, cursor, count < LIMIT_STREAM_BATCH ? count : LIMIT_STREAM_BATCH);
    /* The cursor is known last, but comes first. */
    struct result arrays = *op->result;
    *op->result = (struct result){0};
    result_begin_array(op->result, 3);
    stream_reply_id(op, cursor);
    buffer_append_slice(&op->result->data, buffer_slice(&arrays.data));
    result_free(&arrays);
    end_claim(op, &claim);
}
