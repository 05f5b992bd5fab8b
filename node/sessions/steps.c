/* Runs the commands that process a result or need several operations: see struct call_step. */
#include "base/assert.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/requests.h"
#include "node/router/op.h"
#include "node/sessions/call.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"
#include "node/sessions/state/audit.h"

void call_step_prepare(struct call_step *step, const struct session *session,
                       const struct command *command, const struct slice *args, unsigned n_args) {
    step->command.size = 0;
    command_encode(&step->command, command, args, n_args);
    step->shard = command->project.size == 0
                      ? 0
                      : slot_map_owner(session_slots(session), project_slot(command->project));
    step->is_write = command_is_write(command->kind);
}

/* Ends a blocking step's command with the reply in slot->local. */
static void slot_end_locally(struct reply_slot *slot) {
    struct session *session = slot->session;
    slot->is_op = false;
    slot->done = true;
    session->ops.blocked = false;
    slot_count(slot);
    session_flush_slots(session);
    session_count_replies(session);
    session_notify(session);
}

static void slot_send_step(struct reply_slot *slot) {
    struct session *session = slot->session;
    struct call_step *step = slot->step;
    op_free_command(&slot->op);
    slot->op = (struct op){.command = step->command,
                           .shard = step->shard,
                           .is_write = step->is_write,
                           .after_writes = !step->is_write && session->ops.writes > 0,
                           .level = step->is_eventual ? READ_EVENTUAL
                                    : step->is_local  ? READ_SESSION
                                                      : READ_LINEARIZABLE,
                           .needs_feed = step->needs_feed,
                           .client = session->id,
                           .done = session_op_done,
                           .data = slot};
    step->command = (struct buffer){0};
    session->ops.blocked = session->ops.blocked || step->blocks;
    slot_charge(slot);
    slot_admit(slot, step->returns_values);
}

void call_submit_step(struct call *call, struct call_step *step) {
    struct session *session = call->session;
    ASSERT(!session->replies.answered && (!step->is_write || session->ops.reads == 0));
    session->replies.answered = true;
    struct reply_slot *slot = slot_new(session, true);
    slot->step = step;
    /* Whether a subscription needs an operation depends on the node, so it never counts. */
    if (session->usage.is_metered && (call->verb->flags & VERB_SUBSCRIBED) == 0) {
        slot_attach_meter(slot, (call->verb->flags & VERB_WRITE) != 0);
    }
    slot->audit = audit_begin(session, false);
    slot_note_command(slot, call);
    slot_send_step(slot);
}

void session_continue_step(struct session *session) {
    ASSERT(session->ops.suspended != NULL && session->ops.again == NULL);
    session->ops.again = session->ops.suspended;
    session->ops.suspended = NULL;
    /* The time that a client chooses to wait is not latency. */
    session->ops.again->started_us = session_host_now_us(session->host);
    session_notify(session);
}

void session_end_step(struct session *session, struct buffer *reply) {
    struct reply_slot *slot = session->ops.suspended;
    session->ops.suspended = NULL;
    slot->is_silent |= reply->size == 0;
    slot->local = *reply;
    *reply = (struct buffer){0};
    slot_count_request(slot, requests_result_of(buffer_slice(&slot->local)), 0,
                       (struct lookups){0});
    slot_end_locally(slot);
}

bool session_has_to_send_again(const struct session *session) {
    return session->ops.again != NULL || session_may_rerun(session) ||
           session_may_resume_write(session) || session->ops.order.has_turn;
}

void session_send_again(struct session *session) {
    if (session->ops.order.has_turn) {
        session_continue_held_reads(session);
    }
    if (session->ops.again != NULL) {
        struct reply_slot *slot = session->ops.again;
        session->ops.again = NULL;
        slot_send_step(slot);
    } else if (session_may_rerun(session)) {
        session_rerun(session);
    } else if (session_may_resume_write(session)) {
        session_resume_write(session);
    }
}
