/* Sends a session's operations to the router, once there is memory for their replies. */
#include "base/assert.h"
#include "node/sessions/call.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/replies/rendering.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/audit.h"
#include "node/sessions/state/memory.h"

void slot_attach_meter(struct reply_slot *slot, bool is_write) {
    const struct session *session = slot->session;
    if (session->usage.is_metered) {
        slot->meter = session->usage.meter;
        slot->meter->references++;
        slot->request_bytes = (uint32_t)session->usage.request_bytes;
        slot->figure = is_write ? USAGE_WRITES : USAGE_READS;
    }
}

/* The router cannot sample an operation that it does not have yet. */
static void count_wait(struct reply_slot *slot, enum wait_reason reason, uint32_t waited_ms) {
    slot->host->stats.waited_ms[reason] += waited_ms;
    main_wait_add(&slot->op.wait, reason, waited_ms);
}

static void begin_wait(struct reply_slot *slot) {
    slot->waiting_since_ms = (uint32_t)session_host_now_ms(slot->host);
}

static void end_wait(struct reply_slot *slot) {
    uint32_t waited_ms = (uint32_t)session_host_now_ms(slot->host) - slot->waiting_since_ms;
    count_wait(slot, WAIT_REPLY_MEMORY, waited_ms);
}

/* ---- deferred reads ---- */

static void mark_deferred(struct reply_slot *slot, size_t size) {
    session_memory_set_deferred(slot->session, slot->session->ops.deferred + !slot->is_deferred);
    slot->is_deferred = true;
    slot->deferred_size = size;
    begin_wait(slot);
}

/* A deferred read still counts as in flight, so later writes wait for it. The session's other reads
 * run again after it, or they could see an older state than it does. */
static void slot_defer(struct reply_slot *slot, size_t size) {
    struct session *session = slot->session;
    if (session->ops.deferred == 0) {
        session->reply_memory.until_ms = 0;
        session_limits_reached(session->host, CLIENT_LIMIT_OUTPUT, session->peer,
                               session_project(session), NULL);
        LIST_EACH(struct reply_slot, other, &session->replies.slots, link) {
            other->op.run.is_withdrawn = !other->op.is_write;
            if (other->order.is_held) {
                struct result result = read_order_take_result(other);
                mark_deferred(other, result.data.size);
                result_free(&result);
            }
        }
        session_count_replies(session);
    }
    mark_deferred(slot, size);
    session_notify(session);
}

static void slot_refuse_busy(struct reply_slot *slot) {
    struct result result = {0};
    result_set_error(&result, ERROR_BUSY,
                     "this project's unsent replies use its fair share of this node's memory "
                     "(max_memory_inflight); try again when its clients have read them");
    slot_finish(slot, &result);
    result_free(&result);
}

static bool may_keep_result(const struct reply_slot *slot, size_t size) {
    struct session *session = slot->session;
    if (slot == session->ops.rerun) {
        session->ops.rerun = NULL;
        if (size <= reply_memory_release(session) + REPLY_SLACK) {
            return true;
        }
    }
    return !slot->op.run.is_withdrawn && reply_memory_has_room(session, size);
}

void session_op_done(struct op *op, struct result *result) {
    struct reply_slot *slot = op->data;
    if (op->is_write || slot->session == NULL || may_keep_result(slot, result->data.size)) {
        if (slot->session == NULL || !read_order_hold(slot, result)) {
            slot_finish(slot, result);
        }
    } else if (op->command.size > 0) {
        slot_defer(slot, result->data.size);
    } else {
        slot_refuse_busy(slot); /* The state machine has kept the command of a late read. */
    }
}

static bool slot_must_wait(const struct op *op) {
    const struct reply_slot *slot = op->data;
    return slot->session != NULL && reply_memory_holds_writes(slot->session);
}

void slot_route(struct reply_slot *slot) {
    slot->op.must_wait = slot_must_wait;
    slot->op.may_use_reserve = slot->op.is_write && meter_redelivers(slot->session->usage.meter);
    slot->op.min_index = session_seen_index(slot->session, slot->op.shard);
    if (slot->op.min_index == SESSION_SEEN_UNKNOWN && slot->op.level == READ_SESSION) {
        slot->op.level = READ_LINEARIZABLE;
    }
    slot->host->port.submit(slot->host->port.data, &slot->op);
}

bool session_may_rerun(const struct session *session) {
    return session->ops.deferred > 0 && session->replies.rendering == NULL &&
           session->ops.deferred == session->ops.reads + session->ops.writes &&
           session->ops.rerun == NULL && session->replies.unsent <= REPLY_SLACK &&
           list_empty(&session->reply_memory.waiting);
}

void session_rerun(struct session *session) {
    struct reply_slot *slot = LIST_ENTRY(session->replies.slots.next, struct reply_slot, link);
    ASSERT(slot->is_deferred);
    enum reservation reservation = reply_memory_reserve(session, slot->deferred_size);
    if (reservation == RESERVATION_WAITING) {
        return;
    }
    end_wait(slot);
    if (reservation == RESERVATION_EXPIRED) {
        slot_refuse_busy(slot);
    } else {
        read_order_prepare_repeat(slot);
        slot->op.after_writes = false; /* They have finished by now. */
        session->ops.rerun = slot;
        slot_route(slot);
    }
}

/* ---- writes that return values ---- */

static bool returns_values(const struct submission *submission) {
    if (!submission->is_exec && submission->command->kind != COMMAND_ATOMIC) {
        return !command_is_write(submission->command->kind) ||
               command_returns_value(submission->command);
    }
    /* The arguments that do not decode are watched keys and their versions. */
    for (unsigned i = 0; i < submission->n_args; i++) {
        struct command nested;
        if (command_decode(submission->args[i], &nested, NULL) == ERROR_NONE &&
            (!command_is_write(nested.kind) || command_returns_value(&nested))) {
            return true;
        }
    }
    return false;
}

static enum reservation admit_write(struct reply_slot *slot) {
    enum reservation reservation = reply_memory_admit_write(slot->session);
    slot->returns_values = reservation == RESERVATION_GRANTED;
    return reservation;
}

bool session_may_resume_write(const struct session *session) {
    return session->ops.waiting_write != NULL && list_empty(&session->reply_memory.waiting);
}

void session_resume_write(struct session *session) {
    struct reply_slot *slot = session->ops.waiting_write;
    enum reservation reservation = admit_write(slot);
    if (reservation == RESERVATION_WAITING) {
        return;
    }
    end_wait(slot);
    session->ops.waiting_write = NULL;
    session->ops.blocked = slot->step != NULL;
    if (reservation == RESERVATION_GRANTED) {
        slot_route(slot);
    } else {
        slot_refuse_busy(slot);
    }
}

/* ---- submitting ---- */

/* Handlers leave the project and token empty. */
struct command call_with_project_and_token(const struct session *session,
                                           const struct command *command) {
    struct command complete = *command;
    complete.project = session_database(session);
    complete.token = session_access_token(&session->access);
    return complete;
}

void slot_charge(struct reply_slot *slot) {
    struct session *session = slot->session;
    struct session_host *host = session->host;
    slot->op_bytes = slot->op.command.size;
    slot->project_key = session->usage.project_key;
    if (slot->project_key != 0) {
        project_limits_begin_op(host->projects, slot->project_key, slot->op_bytes, session->run_us);
    }
    *(slot->op.is_write ? &session->ops.writes : &session->ops.reads) += 1;
    session->ops.scripts += op_runs_script(&slot->op);
    session->ops.bytes += slot->op_bytes;
    host->n_operations++;
}

void slot_admit(struct reply_slot *slot, bool has_values) {
    struct session *session = slot->session;
    if (has_values && session->host->limits.max_replies > 0 &&
        admit_write(slot) != RESERVATION_GRANTED) {
        begin_wait(slot);
        session->ops.waiting_write = slot;
        session->ops.blocked = true; /* later commands must not overtake it */
        return;
    }
    slot_route(slot);
}

void call_submit_as(struct call *call, struct submission *submission) {
    struct session *session = call->session;
    ASSERT(!session->replies.answered && call->queueing == NULL);
    session->replies.answered = true;

    struct reply_slot *slot = slot_new(session, true);
    slot->is_exec = submission->is_exec;
    slot->plan = submission->plan;
    slot->audit = audit_begin(session, command_has_trait(submission->command->kind, TRAIT_CLEARS) ||
                                           (submission->is_exec && session->transaction.clears));
    slot->settle = submission->settle;
    slot->settle_number = submission->settle_number;
    slot_note_command(slot, call);
    slot_count(slot);
    struct command complete = call_with_project_and_token(session, submission->command);
    /* A read in ONCE goes through the log, but the project's usage counts it as a read. */
    slot->op.is_write = command_is_write(complete.kind) || call->once != NULL;
    slot_attach_meter(slot, command_is_write(complete.kind));
    call_encode(call, &slot->op, &complete, submission);
    slot->op.shard = slot_map_owner(session_slots(session), session->access.slot);
    slot->op.after_writes = !slot->op.is_write && session->ops.writes > 0;
    slot->op.level = submission->level;
    slot->op.max_stale_ms = session->consistency.max_stale_ms;
    slot->op.client = session->id;
    slot->op.done = session_op_done;
    slot->op.data = slot;
    ASSERT(!slot->op.is_write || session->ops.reads == 0);
    if (session->run_us > slot->started_us && slot->started_us != 0) {
        count_wait(slot, WAIT_PIPELINE, (uint32_t)((session->run_us - slot->started_us) / 1000));
    }

    if (!slot->op.is_write && slot->op.level != READ_EVENTUAL) {
        read_order_add(slot);
    }
    slot_charge(slot);
    slot_admit(slot, slot->op.is_write && returns_values(submission));
}

static void slot_abandon(struct reply_slot *slot) {
    slot->session = NULL;
    slot->op.run.is_withdrawn |= !slot->op.is_write && slot->step == NULL;
    if (slot->step != NULL && slot->step->on_abandoned != NULL) {
        slot->step->on_abandoned(slot->step);
    }
}

void session_abandon_operations(struct session *session) {
    if (session->replies.rendering != NULL) {
        rendering_end(session);
    }
    LIST_DRAIN(struct reply_slot, slot, &session->replies.slots, link) {
        list_remove(&slot->link);
        if (slot->done) {
            slot_free(slot, 0);
        } else if (slot == session->ops.again || slot == session->ops.suspended) {
            meter_release(&slot->meter);
            slot_free(slot, 0);
        } else if (slot->order.is_held) {
            struct result result = read_order_take_result(slot);
            slot_abandon(slot);
            slot_finish(slot, &result);
            result_free(&result);
        } else {
            slot_abandon(slot);
            if (slot == session->ops.waiting_write ||
                (slot->is_deferred && slot != session->ops.rerun)) {
                slot_refuse_busy(slot);
            }
        }
    }
}
