/* Keeps a pipeline's reads of a project from going back in time.
 *
 * Reads usually run in order, but one whose reply was lost runs again, and may then see a newer
 * state than the reads behind it. A result is therefore held until the project's earlier reads have
 * finished, and held_reads.c repeats its read if one of them has seen a newer state.
 *
 * The read window limits the length of the list that this file searches. */
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"

static struct reply_slot *slot_at(const struct list_node *at) {
    return LIST_ENTRY(at, struct reply_slot, order.link);
}

struct reply_slot *read_order_neighbor(const struct reply_slot *slot, bool is_later) {
    const struct list_node *at = &slot->order.link;
    while ((at = is_later ? at->next : at->prev) != &slot->session->ops.order.reads) {
        if (slot_at(at)->order.hash_slot == slot->order.hash_slot) {
            return slot_at(at);
        }
    }
    return NULL;
}

/* After a split, the indexes of a project's old and new shard cannot be compared. */
bool read_order_is_outdated(const struct reply_slot *slot) {
    const struct read_position *least = &slot->order.least;
    return least->index > 0 && !slot->order.has_run_after_earlier &&
           (slot->op.shard != least->shard || slot->op.run.seen_index < least->index);
}

void read_order_add(struct reply_slot *slot) {
    struct session *session = slot->session;
    slot->order.hash_slot = (uint16_t)session->access.slot;
    list_push(&session->ops.order.reads, &slot->order.link);
}

/* A read that has failed without seeing any state cannot be out of order, and a script that was
 * refused or stopped must not run again. */
bool read_order_hold(struct reply_slot *slot, struct result *result) {
    if (!slot_is_ordered(slot) || slot->op.run.seen_index == 0 ||
        (result->kind == RESULT_ERROR && op_is_read_only_script(&slot->op))) {
        return false;
    }
    bool is_first = read_order_neighbor(slot, false) == NULL;
    if (is_first && !read_order_is_outdated(slot)) {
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
    struct reply_slot *next = read_order_neighbor(slot, true);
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
        slot->order.has_run_after_earlier = read_order_neighbor(slot, false) == NULL;
    }
}
