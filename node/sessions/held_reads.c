/* Finishes or repeats the reads whose results replies/read_order.c has held. */
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"

/* Scripts and each consistency level have their own queues, and overtake each other. */
static bool run_in_order(const struct op *a, const struct op *b) {
    return a->level == b->level && op_is_read_only_script(a) == op_is_read_only_script(b);
}

/* The held reads behind an outdated one would be outdated by its new result. */
static void repeat_from(struct reply_slot *first) {
    first->session->ops.order.is_repeating = true;
    for (struct reply_slot *slot = first;
         slot != NULL && slot->order.is_held && run_in_order(&first->op, &slot->op);
         slot = read_order_neighbor(slot, true)) {
        struct result result = read_order_take_result(slot);
        result_free(&result);
        read_order_prepare_repeat(slot);
        slot_route(slot);
    }
    session_count_replies(first->session);
}

void session_continue_held_reads(struct session *session) {
    LIST_EACH_SAFE(struct reply_slot, slot, &session->ops.order.reads, order.link) {
        if (!slot->order.is_held || read_order_neighbor(slot, false) != NULL) {
            continue;
        }
        if (read_order_is_outdated(slot)) {
            repeat_from(slot);
        } else {
            struct result result = read_order_take_result(slot);
            slot_finish(slot, &result);
            result_free(&result);
        }
    }
    session->ops.order.has_turn = false;
}
