/* Keeps a pipeline's reads of a project from going back in time.
 *
 * Reads usually run in order, but one whose reply was lost runs again, and may then see a newer
 * state than the reads behind it. A result is therefore held until the project's earlier reads have
 * finished, and its read is repeated if one of them has seen a newer state.
 *
 * The read window limits the length of the list that this file searches. */
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"

static struct reply_slot *slot_at(const struct list_node *at) {
    return LIST_ENTRY(at, struct reply_slot, order.link);
}

/* Returns the nearest unfinished read with the same hash slot, or NULL. */
static struct reply_slot *neighbor(const struct reply_slot *slot, bool is_later) {
    const struct list_node *at = &slot->order.link;
    while ((at = is_later ? at->next : at->prev) != &slot->session->ops.order.reads) {
        if (slot_at(at)->order.hash_slot == slot->order.hash_slot) {
            return slot_at(at);
        }
    }
    return NULL;
}

/* After a split, the indexes of a project's old and new shard cannot be compared. */
static bool is_outdated(const struct reply_slot *slot) {
    const struct read_position *least = &slot->order.least;
    return least->index > 0 && !slot->order.has_run_after_earlier &&
           (slot->op.shard != least->shard || slot->op.run.seen_index < least->index);
}

void read_order_add(struct reply_slot *slot) {
    struct session *session = slot->session;
    slot->order.hash_slot = (uint16_t)session->access.slot;
    list_push(&session->ops.order.reads, &slot->order.link);
}

static bool is_script(const struct op *op) {
    return command_is(buffer_slice(&op->command), COMMAND_EVAL_RO);
}

/* A read that has failed without seeing any state cannot be out of order, and a script that was
 * refused or stopped must not run again. */
bool read_order_hold(struct reply_slot *slot, struct result *result) {
    if (!slot_is_ordered(slot) || slot->op.run.seen_index == 0 ||
        (result->kind == RESULT_ERROR && is_script(&slot->op))) {
        return false;
    }
    bool is_first = neighbor(slot, false) == NULL;
    if (is_first && !is_outdated(slot)) {
        return false;
    }
    slot->order.is_held = true;
    slot->result = *result;
    *result = (struct result){.kind = RESULT_OK};
    slot_count(slot);
    session_count_replies(slot->session);
    if (is_first) {
        slot->session->ops.order.has_turn = true;
        session_notify(slot->session);
    }
    return true;
}

void read_order_remove(struct reply_slot *slot) {
    struct read_order *order = &slot->session->ops.order;
    struct reply_slot *next = neighbor(slot, true);
    if (next != NULL) {
        struct read_position seen = {slot->op.shard, slot->op.run.seen_index};
        const struct read_position *least = &slot->order.least;
        bool is_behind = seen.shard == least->shard && seen.index < least->index;
        next->order.least = seen.index == 0 || is_behind ? *least : seen;
        order->has_turn |= next->order.is_held;
    }
    list_remove(&slot->order.link);
    order->is_repeating &= !list_empty(&order->reads);
}

struct result read_order_take_result(struct reply_slot *slot) {
    struct result result = slot->result;
    slot->result = (struct result){0};
    slot->order.is_held = false;
    slot_count(slot);
    return result;
}

void read_order_prepare_repeat(struct reply_slot *slot) {
    op_reset(&slot->op);
    if (slot_is_ordered(slot)) {
        slot->op.shard = slot_map_owner(session_slots(slot->session), slot->order.hash_slot);
        slot->order.has_run_after_earlier = neighbor(slot, false) == NULL;
    }
}

/* Scripts and each consistency level have their own queues, and overtake each other. */
static bool run_in_order(const struct op *a, const struct op *b) {
    return a->level == b->level && is_script(a) == is_script(b);
}

/* The held reads behind an outdated one would be outdated by its new result. */
static void repeat_from(struct reply_slot *first) {
    first->session->ops.order.is_repeating = true;
    for (struct reply_slot *slot = first;
         slot != NULL && slot->order.is_held && run_in_order(&first->op, &slot->op);
         slot = neighbor(slot, true)) {
        struct result result = read_order_take_result(slot);
        result_free(&result);
        read_order_prepare_repeat(slot);
        slot_route(slot);
    }
    session_count_replies(first->session);
}

void read_order_continue(struct session *session) {
    LIST_EACH_SAFE(struct reply_slot, slot, &session->ops.order.reads, order.link) {
        if (!slot->order.is_held || neighbor(slot, false) != NULL) {
            continue;
        }
        if (is_outdated(slot)) {
            repeat_from(slot);
        } else {
            struct result result = read_order_take_result(slot);
            slot_finish(slot, &result);
            result_free(&result);
        }
    }
    session->ops.order.has_turn = false;
}
