/* Completes a reply slot with the result of its operation, and records the request. */
#include "base/assert.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/codec/reserve.h"
#include "node/metrics/requests.h"
#include "node/sessions/auth/redaction.h"
#include "node/sessions/call.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/recording.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/audit.h"
#include "node/sessions/state/memory.h"

static unsigned result_number(const struct result *result) {
    if (result->kind == RESULT_REPLY) {
        return requests_result_of(buffer_slice(&result->data));
    }
    return result->kind == RESULT_ERROR
               ? requests_result_index(slice_of(error_prefix(result->code)))
               : 0;
}

/* Most requests are counted when their slot is freed. This handles the others: those that were not
 * served, and local replies, to which the replies of later commands may be appended. */
__attribute__((noinline)) static void count_usage_early(struct reply_slot *slot, unsigned result) {
    enum request_outcome outcome = result == 0 ? REQUEST_SERVED : requests_outcome(result);
    if (outcome == REQUEST_REFUSED) {
        meter_note_index(slot->meter, slot->op.run.seen_index);
        slot->meter->counts[USAGE_REFUSED]++;
    }
    if (outcome != REQUEST_SERVED) {
        meter_release(&slot->meter);
    } else if (!slot->is_op) {
        slot_count_usage(slot, slot->local.size);
        slot->meter = NULL;
    }
}

/* The size of a read's result is not known in advance. The limit on concurrent reads therefore
 * starts low, grows with each small reply and shrinks after a large one, so that a burst of large
 * reads cannot far exceed max_output. */
static void session_adapt_window(struct session *session, size_t reply_size) {
    if (reply_size <= SESSION_LARGE_REPLY) {
        if (session->ops.read_window < SESSION_READ_WINDOW_MAX) {
            session->ops.read_window++;
        }
        return;
    }
    size_t fitting = session->host->limits.max_output / reply_size;
    if (fitting < session->ops.read_window) {
        session->ops.read_window = fitting > 1 ? (unsigned)fitting : 1;
    }
}

/* The result of EXEC may come from another node, so check that it matches the queued commands. */
static void check_exec(const struct reply_slot *slot, struct result *result) {
    bool fits =
        result->kind == RESULT_ERROR || result->kind == RESULT_NIL ||
        (result->kind == RESULT_REPLY && result->data.data[0] == '-') || /* from a script */
        (result->kind == RESULT_RESULTS && bytes_get_u32(result->data.data) == slot->plan.results);
    if (!fits) {
        result_set_error(result, ERROR_INVALID,
                         "internal error: the leader did not return one result for each command of "
                         "the transaction");
    }
}

/* Passes the result to the slot's step. The slot then holds a reply or waits to be resubmitted. */
static void slot_take_step(struct reply_slot *slot) {
    struct session *session = slot->session;
    struct call_step *step = slot->step;
    struct buffer reply = {0};
    step->again = false;
    step->suspends = false;
    step->seen_index = slot->op.run.seen_index;
    bool replies = step->done != NULL && step->done(step, session, &slot->result, &reply);
    if (step->again || step->suspends) {
        ASSERT(step->blocks && session->ops.again == NULL);
        slot->done = false;
        *(step->again ? &session->ops.again : &session->ops.suspended) = slot;
        result_free(&slot->result);
        return;
    }
    if (step->blocks) {
        ASSERT(session->ops.blocked);
        session->ops.blocked = false;
    }
    if (replies) {
        slot->is_op = false;
        slot->local = reply;
        result_free(&slot->result);
    }
}

static void report_slow_operation(const struct reply_slot *slot, uint64_t took_us, bool failed) {
    const struct session_host *host = slot->host;
    struct command command = {0};
    /* The state machine keeps the command of a read that has timed out. */
    if (slot->op.command.size > 0) {
        (void)command_decode(buffer_slice(&slot->op.command), &command, NULL);
    } else if (slot->session != NULL) {
        command.project = session_project(slot->session);
    }
    command.project = redaction_public_part(host->credentials, project_owner(command.project));
    struct session_slow_op slow = {.command = requests_verb_name(slot->verb),
                                   .project = command.project,
                                   .shard = slot->op.shard,
                                   .duration_us = took_us,
                                   .failed = failed};
    host->requests->slow++;
    host->port.on_slow(host->port.data, &slow);
}

static struct observed_request observed(const struct reply_slot *slot,
                                        const struct result *result) {
    return (struct observed_request){.host = slot->host,
                                     .session = slot->session,
                                     .op = &slot->op,
                                     .result = result,
                                     .meter = slot->meter,
                                     .verb = slot->sent_verb,
                                     .sent = buffer_slice(&slot->sent),
                                     .is_step = slot->step != NULL};
}

/* Returns the metrics label of a finished slot, whose step may have turned the result into a
 * reply. */
static unsigned slot_result_number(const struct reply_slot *slot) {
    return slot->is_op ? result_number(&slot->result)
                       : requests_result_of(buffer_slice(&slot->local));
}

__attribute__((always_inline)) static inline void
count_op(struct reply_slot *slot, unsigned result, uint64_t took_us, struct lookups lookups) {
    struct session_host *host = slot->host;
    if (host->requests != NULL) {
        unsigned bucket = requests_count(host->requests, slot->verb, result, took_us);
        host->stats.hits += lookups.hits;
        host->stats.misses += lookups.misses;
        if (host->statistics != NULL) {
            /* An administrator has a meter, but is not charged to the project. */
            uint64_t key = slot->meter != NULL ? slot->meter->node.hash : slot->project_key;
            statistics_count(host->statistics,
                             (struct counted_command){
                                 key, slot->sent_verb, result, bucket, took_us,
                                 slot->meter != NULL ? slot->op.run.seen_index : 0, lookups});
        }
    }
    if ((result != 0 || !slot->is_op) && slot->meter != NULL) {
        count_usage_early(slot, result);
    }
}

void slot_count_request(struct reply_slot *slot, unsigned result, uint64_t took_us,
                        struct lookups lookups) {
    count_op(slot, result, took_us, lookups);
}

static uint64_t slot_took_us(struct reply_slot *slot, const struct result *result) {
    const struct session_host *host = slot->host;
    if (host->requests == NULL) {
        return 0;
    }
    uint64_t took_us = session_host_now_us(host) - slot->started_us;
    if (host->limits.slow_us > 0 && took_us >= host->limits.slow_us) {
        report_slow_operation(slot, took_us, result->kind == RESULT_ERROR);
    }
    if (host->limits.slowlog_us > 0 && took_us >= host->limits.slowlog_us &&
        host->slow_log != NULL && slot->sent.size > 0) {
        observe_slow_request(observed(slot, result), took_us);
        slot->sent.size = 0; /* A command with several operations gets one entry. */
    }
    return took_us;
}

/* Runs even if the client has disconnected. A blocking step can continue with another operation, so
 * its record waits. Of a split's operations, only the last returns an integer. */
static void audit_result(struct reply_slot *slot, const struct result *result) {
    const struct session_host *host = slot->host;
    bool has_failed = result->kind == RESULT_ERROR;
    if (slot->audit != NULL) {
        const struct call_step *step = slot->step;
        bool is_last = has_failed || result->kind == RESULT_INTEGER;
        if (step == NULL || !step->blocks || (slot->session == NULL && is_last)) {
            slot_audit(slot, result, has_failed ? error_prefix(result->code) : NULL);
        }
    } else if (has_failed && host->audit != NULL && result->integer != REFUSAL_READ_ONLY &&
               result->integer != REFUSAL_SUSPENDED &&
               (result->code == ERROR_NOAUTH || result->code == ERROR_NOPERM)) {
        audit_refused_token(host, slot->session, requests_verb_name(slot->verb),
                            buffer_slice(&slot->op.command), result->code);
    }
}

/* A worker that cannot record its job exits, and that close must not confirm the job's pop. */
static void count_failed_record(struct meter *meter, const struct op *op) {
    if (meter != NULL && op->command.size > 0) {
        const struct command command = command_view(buffer_slice(&op->command));
        meter->n_failed_records += reserve_worker_write(&command) == WORKER_RECORDS_JOB;
    }
}

void slot_finish(struct reply_slot *slot, struct result *result) {
    const struct op *op = &slot->op;
    struct session *session = slot->session;
    ASSERT(slot->is_op && !slot->done);
    slot->host->n_operations--;
    if (slot->returns_values && session != NULL) {
        session->reply_memory.n_writes--;
    }
    slot->returns_values = false;
    if (slot->project_key != 0) {
        project_limits_end_op(slot->host->projects, slot->project_key, slot->op_bytes);
    }
    uint64_t took_us = slot_took_us(slot, result);
    struct lookups lookups = {0};
    if (slot->step == NULL && slot->host->requests != NULL) {
        lookups = lookups_of(op, result);
        if (--slot->host->requests_until_sample == 0) {
            observe_keys(observed(slot, result));
        }
    }
    audit_result(slot, result);
    if (result->is_replay) {
        meter_release(&slot->meter);
    }
    if (session == NULL) {
        if (op->run.is_withdrawn && result->kind == RESULT_ERROR && result->code == ERROR_BUSY) {
            meter_release(&slot->meter); /* The read was neither served nor refused. */
        } else {
            count_op(slot, result_number(result), took_us, lookups);
        }
        slot_free(slot, 0); /* the router frees what it still holds of the result */
        return;
    }
    if (slot->is_deferred) {
        session_memory_set_deferred(session, session->ops.deferred - 1);
        slot->is_deferred = false;
    }
    session->ops.scripts -= op_runs_script(op);
    if (op->may_use_reserve && slot->is_exec && result->kind == RESULT_ERROR) {
        count_failed_record(session->usage.meter, op);
    }
    slot_free_command(slot);
    if (slot->is_exec) {
        check_exec(slot, result);
    }
    if (slot->settle != NULL) {
        slot->settle(session, slot->settle_number, result);
    }
    slot->done = true;
    slot->result = *result;
    *result = (struct result){.kind = RESULT_OK};
    if (slot->step != NULL) {
        slot_take_step(slot);
    }
    if (slot->done) {
        unsigned number = slot_result_number(slot);
        count_op(slot, number, took_us, lookups);
        if (slot->audit != NULL) {
            slot_audit(slot, &slot->result, number != 0 ? requests_result_name(number) : NULL);
        }
    }
    slot_count(slot);

    session_note_seen(session, op->shard, op->run.seen_index,
                      op->is_write || op->level == READ_LINEARIZABLE);
    unsigned *in_flight = op->is_write ? &session->ops.writes : &session->ops.reads;
    ASSERT(*in_flight > 0 && session->ops.bytes >= slot->op_bytes);
    --*in_flight;
    session->ops.bytes -= slot->op_bytes;
    if (!op->is_write) {
        session_adapt_window(session, slot->result.data.size);
        if (slot_is_ordered(slot)) {
            read_order_remove(slot);
        }
    }
    if (result_is_error(&slot->result)) {
        session->host->stats.errors++;
        if (session->parent != NULL && slot->result.code == ERROR_NOAUTH) {
            /* A revoked token must not go on using the limits of its project's name. */
            token_cache_forget(&session->parent->multiplexing->tokens, session->access.token);
        }
    }
    session_flush_slots(session); /* may free the slot and its op */
    session_count_replies(session);
    if (!session->running) {
        session->wake(session->wake_data);
    }
}
