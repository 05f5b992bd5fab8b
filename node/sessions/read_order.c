/* Keeps a pipeline's reads from going back in time.
 *
 * The router runs a client's reads in order, but one whose reply was lost runs again, and may then
 * see a newer state than the reads behind it. A result is therefore held until all earlier reads
 * have finished, and its read runs again if one of them has seen a newer state. */
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"

/* The operations of a call_step can concern any shard, and eventual reads promise no order. */
static bool is_ordered(const struct reply_slot *slot) {
    return slot->is_op && slot->step == NULL && !slot->op.is_write &&
           slot->op.level != READ_EVENTUAL;
}

/* A write waits for earlier reads, so the search ends at one. */
static bool follows_unfinished_read(const struct reply_slot *slot) {
    const struct list_node *slots = &slot->session->replies.slots;
    for (const struct list_node *at = slot->link.prev; at != slots; at = at->prev) {
        const struct reply_slot *earlier = LIST_ENTRY(at, const struct reply_slot, link);
        if (earlier->op.is_write || (is_ordered(earlier) && !earlier->done)) {
            return !earlier->op.is_write;
        }
    }
    return false;
}

/* After a split, the indexes of a project's old and new shard cannot be compared. */
static bool is_outdated(const struct reply_slot *slot) {
    const struct read_order *order = &slot->session->ops.order;
    if (order->index == 0 || slot->has_run_after_earlier) {
        return false;
    }
    return slot->op.shard == order->shard ? slot->op.run.seen_index < order->index
                                          : slot->hash_slot == order->hash_slot;
}

static void finish(struct reply_slot *slot, struct result *result) {
    struct read_order *order = &slot->session->ops.order;
    order->hash_slot = slot->hash_slot;
    order->shard = slot->op.shard;
    order->index = slot->op.run.seen_index;
    slot_finish(slot, result);
}

void read_order_finish(struct reply_slot *slot, struct result *result) {
    struct session *session = slot->session;
    /* A read that has failed without seeing any state cannot be out of order. */
    if (!is_ordered(slot) || slot->op.run.seen_index == 0) {
        slot_finish(slot, result);
    } else if (!follows_unfinished_read(slot) && !is_outdated(slot)) {
        finish(slot, result);
    } else {
        slot->is_held = true;
        session->ops.order.n_held++;
        slot->result = *result;
        *result = (struct result){.kind = RESULT_OK};
        slot_count(slot);
        session_count_replies(session);
    }
}

struct result read_order_take_result(struct reply_slot *slot) {
    struct result result = slot->result;
    slot->result = (struct result){0};
    slot->is_held = false;
    slot->session->ops.order.n_held--;
    slot_count(slot);
    return result;
}

static struct reply_slot *first_unfinished_read(const struct session *session) {
    LIST_EACH(struct reply_slot, slot, &session->replies.slots, link) {
        if (is_ordered(slot) && !slot->done) {
            return slot;
        }
    }
    return NULL;
}

void read_order_release(struct session *session) {
    struct reply_slot *slot;
    while (session->ops.order.n_held > 0 && (slot = first_unfinished_read(session))->is_held) {
        if (is_outdated(slot)) {
            session_notify(session);
            return;
        }
        struct result result = read_order_take_result(slot);
        finish(slot, &result);
        result_free(&result);
    }
}

bool read_order_must_repeat(const struct session *session) {
    return session->ops.order.n_held > 0 && first_unfinished_read(session)->is_held;
}

/* The first round repeats all held reads. Reads that run in different places, such as scripts and
 * plain reads, can stay out of order in that way, so later rounds repeat only the first. */
void read_order_repeat(struct session *session) {
    struct reply_slot *first = first_unfinished_read(session);
    bool repeats_all = !session->ops.order.is_repeating;
    session->ops.order.is_repeating = true;
    first->has_run_after_earlier = true;
    LIST_EACH(struct reply_slot, slot, &session->replies.slots, link) {
        if (slot->is_held && (repeats_all || slot == first)) {
            struct result result = read_order_take_result(slot);
            result_free(&result);
            op_reset(&slot->op);
            slot_route(slot);
        }
    }
    session_count_replies(session);
}
