/* Keeps a session's reply slots in the order of their commands, and renders the finished ones. */
#include "base/assert.h"
#include "base/mem.h"
#include "node/router/op.h"
#include "node/sessions/call.h"
#include "node/sessions/replies/rendering.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"
#include "node/sessions/state/audit.h"
#include "protocol/resp.h"

/* ---- replies ---- */

enum { BULK_FRAMING_BYTES = 16 }; /* the length line and the CRLF of a value that is copied */

/* An array may be large, so it is rendered into its own buffer, which is moved to the output. */
static bool render_array(struct session *session, const struct reply_slot *slot) {
    struct buffer array;
    if (!rendering_step(slot, &array)) {
        return false;
    }
    reply_memory_note_array(session->host, array.size);
    session->replies.unsent += array.size;
    output_move(&session->replies.output, &array);
    return true;
}

/* Writes a finished slot's reply to the session's output. A large value is moved, not copied.
 * Returns false if that needs further steps. */
static bool slot_render(struct session *session, struct reply_slot *slot) {
    if (slot->is_silent) {
        return true;
    }
    if (!slot->is_op) {
        session->replies.unsent += slot->local.size;
        output_move(&session->replies.output, &slot->local);
        return true;
    }
    if (slot->result.kind == RESULT_REPLY) {
        session->replies.unsent += slot->result.data.size;
        output_move(&session->replies.output, &slot->result.data);
        return true;
    }
    if (slot->result.kind == RESULT_ARRAY || slot->result.kind == RESULT_RESULTS || slot->is_exec ||
        (slot->result.data.size > REPLY_SLACK && slot->result.kind != RESULT_BULK)) {
        return render_array(session, slot);
    }
    struct buffer *tail = output_tail(&session->replies.output);
    size_t before = tail->size;
    if (slot->result.data.size < OUTPUT_LINK_SIZE) {
        /* Otherwise the header would allocate a buffer, and the value would move it. */
        buffer_reserve(tail, slot->result.data.size + BULK_FRAMING_BYTES);
    }
    struct result_view view = result_view_of(&slot->result);
    render_result(tail, &view, slot->version);
    session->replies.unsent += tail->size - before;
    if (slot->result.kind == RESULT_BULK) {
        session->replies.unsent += slot->result.data.size + 2;
        output_move(&session->replies.output, &slot->result.data);
        buffer_append(output_tail(&session->replies.output), "\r\n", 2);
    }
    return true;
}

static void step_free(struct call_step *step) {
    if (step == NULL) {
        return;
    }
    if (step->release != NULL) {
        step->release(step);
    }
    buffer_free(&step->command);
    mem_free(step);
}

/* ---- reply slots ---- */

/* Allocating an operation and its command costs a tenth of a pipelined GET. While sessions exist,
 * slots are therefore pooled together with their small command buffers. */
enum { SPARES_MAX = 4096, SPARE_COMMAND_MAX = 256, SPARE_SENT_MAX = 1024 };
#ifdef IKV_SANITIZED
#define KEEPS_SPARES false /* pooling would hide use-after-free errors */
#else
#define KEEPS_SPARES true
#endif

/* Returns a slot that is zeroed except for its empty command buffers. */
static struct reply_slot *slot_take(struct session_host *host) {
    struct reply_slot *slot = host->spare_slots;
    if (slot == NULL) {
        return mem_zalloc(1, sizeof *slot);
    }
    host->spare_slots = slot->next_spare;
    host->n_spare_slots--;
    const struct buffer command = slot->op.command;
    memset(slot, 0, offsetof(struct reply_slot, sent));
    slot->op.command = command;
    slot->sent.size = 0;
    return slot;
}

void slot_free_command(struct reply_slot *slot) {
    if (slot->op.holder == NULL && slot->op.command.capacity <= SPARE_COMMAND_MAX) {
        slot->op.command.size = 0;
    } else {
        op_free_command(&slot->op);
    }
}

static void slot_destroy(struct reply_slot *slot) {
    op_free_command(&slot->op);
    buffer_free(&slot->sent);
    mem_free(slot);
}

static void slot_recycle(struct reply_slot *slot) {
    struct session_host *host = slot->host;
    if (KEEPS_SPARES && host->n_sessions > 0 && host->n_spare_slots < SPARES_MAX &&
        slot->sent.capacity <= SPARE_SENT_MAX) {
        slot_free_command(slot);
        slot->next_spare = host->spare_slots;
        host->spare_slots = slot;
        host->n_spare_slots++;
    } else {
        slot_destroy(slot);
    }
}

void session_host_free_spares(struct session_host *host) {
    while (host->spare_slots != NULL) {
        struct reply_slot *slot = host->spare_slots;
        host->spare_slots = slot->next_spare;
        slot_destroy(slot);
    }
    host->n_spare_slots = 0;
}

struct reply_slot *slot_new(struct session *session, bool is_op) {
    struct reply_slot *slot = slot_take(session->host);
    slot->session = session;
    slot->host = session->host;
    slot->is_op = is_op;
    slot->done = !is_op;
    slot->is_silent = session->replies.is_silent;
    slot->version = session->is_http ? RESP2_SHORT_DOUBLES : session->version;
    list_push(&session->replies.slots, &slot->link);
    return slot;
}

void slot_audit(struct reply_slot *slot, const struct result *result, const char *error) {
    audit_end(slot->host, slot->audit, result, error, slot->step != NULL ? slot->step->new_id : 0);
    slot->audit = NULL;
}

void slot_free(struct reply_slot *slot, size_t reply_bytes) {
    if (slot->meter != NULL) {
        slot_count_usage(slot, reply_bytes);
    }
    if (slot->audit != NULL) { /* The client left before the command reached its write. */
        slot_audit(slot, &slot->result, "DISCONNECTED");
    }
    step_free(slot->step);
    buffer_free(&slot->local);
    buffer_free(&slot->plan.parts);
    result_free(&slot->result);
    slot_recycle(slot);
}

void slot_count(struct reply_slot *slot) {
    size_t size = slot->local.size + slot->result.data.size + slot->plan.parts.size;
    slot->session->replies.queued += size - slot->counted;
    slot->counted = size;
}

static void render_finished_slots(struct session *session) {
    LIST_DRAIN(struct reply_slot, slot, &session->replies.slots, link) {
        size_t unsent = session->replies.unsent;
        if (!slot->done || !slot_render(session, slot)) {
            return;
        }
        list_remove(&slot->link);
        ASSERT(session->replies.queued >= slot->counted);
        session->replies.queued -= slot->counted;
        size_t reply_bytes = session->replies.unsent - unsent;
        if (slot->observer != NULL) {
            slot->observer(session, &slot->result, slot->op.run.seen_index);
        }
        slot_free(slot, reply_bytes);
    }
}

bool session_observe_reply(struct session *session, reply_observer observer) {
    if (list_empty(&session->replies.slots)) {
        return false;
    }
    struct reply_slot *last = LIST_ENTRY(session->replies.slots.prev, struct reply_slot, link);
    if (!last->is_op || last->observer != NULL) {
        return false;
    }
    last->observer = observer;
    return true;
}

void session_flush_slots(struct session *session) {
    if (session->replies.rendering == NULL) {
        render_finished_slots(session);
    }
}

bool session_may_render(const struct session *session) {
    return session->replies.rendering != NULL && rendering_has_turn(session);
}

void session_continue_rendering(struct session *session) {
    if (session_may_render(session)) {
        render_finished_slots(session);
    }
}
