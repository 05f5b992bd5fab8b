#include "node/sessions/call.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/requests.h"
#include "node/metrics/status.h"
#include "node/router/op.h"
#include "node/sessions/audit.h"
#include "node/sessions/auth/redaction.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/recording.h"
#include "node/sessions/observe/sent_command.h"
#include "node/sessions/observe/statistics.h"
#include "node/sessions/reply_memory.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/write_window.h"
#include "protocol/resp.h"

/* A slot in a session's reply queue. It holds the reply of one operation, or the local replies that
 * follow an operation. It outlives its session if the operation is still in flight. */
struct reply_slot {
    struct list_node link;   /* in session->reply_slots */
    struct session *session; /* NULL after a disconnect */
    struct session_host *host;
    bool is_op;
    bool done;        /* the reply is known */
    bool is_deferred; /* a read that has to run again */
    bool is_silent;   /* see session.is_silent */
    int version;
    size_t deferred_size; /* of its discarded result */
    size_t op_bytes;
    struct write_window *window; /* set for a write that returns values */
    uint64_t project_key;        /* the project charged in host->projects, or 0 */
    struct meter *meter;         /* NULL if the request does not count toward usage */
    uint32_t request_bytes;
    enum usage_metric figure; /* reads or writes */
    size_t counted;           /* this slot's part of session->queued */
    struct buffer local;
    struct result result;
    struct call_step *step;     /* processes the result; may be NULL */
    struct audit_record *audit; /* NULL unless a record awaits the outcome */
    /* See struct submission. */
    bool is_exec;
    struct transaction_plan plan;
    void (*settle)(struct session *session, uint32_t number, struct result *result);
    uint32_t settle_number;
    unsigned verb;       /* its number in host->requests */
    uint64_t started_us; /* when the command was received */
    struct reply_slot *next_spare;
    struct op op;
    /* See sent_command_copy(). `sent` is the last field, because a reused slot keeps it. */
    const struct verb *sent_verb;
    struct buffer sent;
};

/* ---- counting ---- */

static unsigned result_number(const struct result *result) {
    if (result->kind == RESULT_REPLY) {
        return requests_result_of(buffer_slice(&result->data));
    }
    return result->kind == RESULT_ERROR
               ? requests_result_index(slice_of(error_prefix(result->code)))
               : 0;
}

static void slot_attach_meter(struct reply_slot *slot, bool is_write) {
    const struct session *session = slot->session;
    if (session->is_metered) {
        slot->meter = session->meter;
        slot->meter->references++;
        slot->request_bytes = (uint32_t)session->request_bytes;
        slot->figure = is_write ? USAGE_WRITES : USAGE_READS;
    }
}

/* Counts a served request, and releases its meter. */
static inline void count_usage(const struct reply_slot *slot, size_t reply_bytes) {
    struct meter *meter = slot->meter;
    meter_note_index(meter, slot->op.seen_index);
    meter->counts[slot->figure]++;
    meter->counts[USAGE_BYTES_RECEIVED] += slot->request_bytes;
    meter->counts[USAGE_BYTES_SENT] += reply_bytes;
    meter->references--;
}

/* Most requests are counted when their slot is freed. This handles the others: those that were not
 * served, and local replies, to which the replies of later commands may be appended. */
__attribute__((noinline)) static void count_usage_early(struct reply_slot *slot, unsigned result) {
    enum request_outcome outcome = result == 0 ? REQUEST_SERVED : requests_outcome(result);
    if (outcome == REQUEST_REFUSED) {
        meter_note_index(slot->meter, slot->op.seen_index);
        slot->meter->counts[USAGE_REFUSED]++;
    }
    if (outcome != REQUEST_SERVED) {
        meter_release(&slot->meter);
    } else if (!slot->is_op) {
        count_usage(slot, slot->local.size);
        slot->meter = NULL;
    }
}

/* ---- replies ---- */

/* Interleaves a transaction's results with the replies that were computed while queueing. */
static void write_planned(struct buffer *out, const struct reply_slot *slot) {
    struct reader results = reader_make(buffer_slice(&slot->result.data));
    struct reader parts = reader_make(buffer_slice(&slot->plan.parts));
    uint32_t count = reader_u32(&results);
    ASSERT(count == slot->plan.results);
    buffer_reserve(out, slot->result.data.size + slot->plan.parts.size);
    resp_write_array(out, slot->plan.count);
    for (uint32_t i = 0; i < slot->plan.count; i++) {
        struct slice reply;
        if (transaction_plan_next(&parts, &reply)) {
            buffer_append_slice(out, reply);
        } else {
            render_next_result(out, &results, slot->version);
        }
    }
}

static void write_exec(struct buffer *out, const struct reply_slot *slot) {
    struct result_view view = result_view_of(&slot->result);
    if (view.kind == RESULT_RESULTS) {
        write_planned(out, slot);
    } else if (view.kind == RESULT_NIL) {
        resp_write_null_array(out, slot->version);
    } else {
        render_result(out, &view, slot->version);
    }
}

/* An array may be large, so it is rendered into its own buffer, which is moved to the output. */
static void render_array(struct session *session, const struct reply_slot *slot) {
    struct buffer array = {0};
    struct result_view view = result_view_of(&slot->result);
    if (slot->is_exec) {
        write_exec(&array, slot);
    } else {
        render_result(&array, &view, slot->version);
    }
    reply_memory_note_array(session->host, array.size);
    session->unsent += array.size;
    output_move(&session->output, &array);
}

/* Writes a finished slot's reply to the session's output. A large value is moved, not copied. */
static void slot_render(struct session *session, struct reply_slot *slot) {
    if (slot->is_silent) {
        return;
    }
    if (!slot->is_op) {
        session->unsent += slot->local.size;
        output_move(&session->output, &slot->local);
        return;
    }
    if (slot->result.kind == RESULT_REPLY) {
        session->unsent += slot->result.data.size;
        output_move(&session->output, &slot->result.data);
        return;
    }
    if (slot->result.kind == RESULT_ARRAY || slot->result.kind == RESULT_RESULTS || slot->is_exec ||
        (slot->result.data.size > REPLY_SLACK && slot->result.kind != RESULT_BULK)) {
        render_array(session, slot);
        return;
    }
    struct buffer *tail = output_tail(&session->output);
    size_t before = tail->size;
    struct result_view view = result_view_of(&slot->result);
    render_result(tail, &view, slot->version);
    session->unsent += tail->size - before;
    if (slot->result.kind == RESULT_BULK) {
        session->unsent += slot->result.data.size + 2;
        output_move(&session->output, &slot->result.data);
        buffer_append(output_tail(&session->output), "\r\n", 2);
    }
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

/* Discards a completed command, but keeps a small buffer for reuse. */
static void slot_free_command(struct reply_slot *slot) {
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

static struct reply_slot *slot_new(struct session *session, bool is_op) {
    struct reply_slot *slot = slot_take(session->host);
    slot->session = session;
    slot->host = session->host;
    slot->is_op = is_op;
    slot->done = !is_op;
    slot->is_silent = session->is_silent;
    slot->version = session->is_http ? RESP2_SHORT_DOUBLES : session->version;
    list_push(&session->reply_slots, &slot->link);
    return slot;
}

static void slot_audit(struct reply_slot *slot, const struct result *result, const char *error) {
    audit_end(slot->host, slot->audit, result, error, slot->step != NULL ? slot->step->new_id : 0);
    slot->audit = NULL;
}

/* `reply_bytes` is the size of the reply that the client receives. */
static void slot_free(struct reply_slot *slot, size_t reply_bytes) {
    if (slot->meter != NULL) {
        count_usage(slot, reply_bytes);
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

/* Updates session->queued with the slot's current size. */
static void slot_count(struct reply_slot *slot) {
    size_t size = slot->local.size + slot->result.data.size + slot->plan.parts.size;
    slot->session->queued += size - slot->counted;
    slot->counted = size;
}

/* Moves the finished replies at the head of the queue to the output. */
static void session_flush_slots(struct session *session) {
    LIST_DRAIN(struct reply_slot, slot, &session->reply_slots, link) {
        if (!slot->done) {
            return;
        }
        list_remove(&slot->link);
        ASSERT(session->queued >= slot->counted);
        session->queued -= slot->counted;
        size_t unsent = session->unsent;
        slot_render(session, slot);
        slot_free(slot, session->unsent - unsent);
    }
}

/* ---- operations ---- */

/* The size of a read's result is not known in advance. The limit on concurrent reads therefore
 * starts low, grows with each small reply and shrinks after a large one, so that a burst of large
 * reads cannot far exceed max_output. */
static void session_adapt_window(struct session *session, size_t reply_size) {
    if (reply_size <= SESSION_LARGE_REPLY) {
        if (session->read_window < SESSION_READ_WINDOW_MAX) {
            session->read_window++;
        }
        return;
    }
    size_t fitting = session->host->limits.max_output / reply_size;
    if (fitting < session->read_window) {
        session->read_window = fitting > 1 ? (unsigned)fitting : 1;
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
    step->seen_index = slot->op.seen_index;
    bool replies = step->done != NULL && step->done(step, session, &slot->result, &reply);
    if (step->again || step->suspends) {
        ASSERT(step->blocks && session->again == NULL);
        slot->done = false;
        *(step->again ? &session->again : &session->suspended) = slot;
        result_free(&slot->result);
        return;
    }
    if (step->blocks) {
        ASSERT(session->blocked);
        session->blocked = false;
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
                             (struct counted_command){key, slot->sent_verb, result, bucket, took_us,
                                                      slot->meter != NULL ? slot->op.seen_index : 0,
                                                      lookups});
        }
    }
    if ((result != 0 || !slot->is_op) && slot->meter != NULL) {
        count_usage_early(slot, result);
    }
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

static unsigned is_script(const struct op *op) {
    return op->is_write && command_runs_script(buffer_slice(&op->command));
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

static void slot_leave_window(struct reply_slot *slot, size_t result_size) {
    if (slot->window != NULL) {
        if (slot->session != NULL) {
            slot->session->reply_memory.n_writes--;
        }
        write_window_leave(slot->host, slot->window, result_size);
        slot->window = NULL;
    }
}

static void slot_finish(struct reply_slot *slot, struct result *result) {
    const struct op *op = &slot->op;
    struct session *session = slot->session;
    ASSERT(slot->is_op && !slot->done);
    slot->host->n_operations--;
    slot_leave_window(slot, result->data.size);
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
        count_op(slot, result_number(result), took_us, lookups);
        slot_free(slot, 0); /* the router frees what it still holds of the result */
        return;
    }
    session->deferred -= slot->is_deferred;
    slot->is_deferred = false;
    session->scripts -= is_script(op);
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

    session_note_seen(session, op->shard, op->seen_index,
                      op->is_write || op->level == READ_LINEARIZABLE);
    unsigned *in_flight = op->is_write ? &session->writes : &session->reads;
    ASSERT(*in_flight > 0 && session->op_bytes >= slot->op_bytes);
    --*in_flight;
    session->op_bytes -= slot->op_bytes;
    if (!op->is_write) {
        session_adapt_window(session, slot->result.data.size);
    }
    if (result_is_error(&slot->result)) {
        session->host->stats.errors++;
    }
    session_flush_slots(session); /* may free the slot and its op */
    session_count_replies(session);
    if (!session->running) {
        session->wake(session->wake_data);
    }
}

/* ---- deferred reads ---- */

/* A deferred read still counts as in flight, so later writes wait for it. The session's other reads
 * run again after it, or they could see an older state than it does. */
static void slot_defer(struct reply_slot *slot, size_t size) {
    struct session *session = slot->session;
    if (session->deferred == 0) {
        session->reply_memory.until_ms = 0;
        session_limits_reached(session->host, CLIENT_LIMIT_OUTPUT, session->peer,
                               session_project(session), NULL);
        LIST_EACH(struct reply_slot, other, &session->reply_slots, link) {
            other->op.is_withdrawn = !other->op.is_write;
        }
    }
    session->deferred += !slot->is_deferred;
    slot->is_deferred = true;
    slot->deferred_size = size;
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
    if (slot == session->rerun) {
        session->rerun = NULL;
        if (size <= reply_memory_release(session) + REPLY_SLACK) {
            return true;
        }
    }
    return !slot->op.is_withdrawn && reply_memory_has_room(session, size);
}

static void session_op_done(struct op *op, struct result *result) {
    struct reply_slot *slot = op->data;
    if (op->is_write || slot->session == NULL || may_keep_result(slot, result->data.size)) {
        slot_finish(slot, result);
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

/* Makes the operation see everything that its session has seen, and hands it to the node. */
static void slot_route(struct reply_slot *slot) {
    slot->op.must_wait = slot_must_wait;
    slot->op.min_index = session_seen_index(slot->session, slot->op.shard);
    if (slot->op.min_index == SESSION_SEEN_UNKNOWN && slot->op.level == READ_SESSION) {
        slot->op.level = READ_LINEARIZABLE;
    }
    if (slot->step != NULL && slot->step->submit != NULL) {
        slot->step->submit(slot->step, &slot->op);
    } else {
        slot->host->port.submit(slot->host->port.data, &slot->op);
    }
}

/* A client that is not reading does not compete for memory. */
static bool session_may_rerun(const struct session *session) {
    return session->deferred > 0 && session->deferred == session->reads + session->writes &&
           session->rerun == NULL && session->unsent <= REPLY_SLACK &&
           list_empty(&session->reply_memory.waiting);
}

static void session_rerun(struct session *session) {
    struct reply_slot *slot = LIST_ENTRY(session->reply_slots.next, struct reply_slot, link);
    ASSERT(slot->is_deferred);
    enum reservation reservation = reply_memory_reserve(session, slot->deferred_size);
    if (reservation == RESERVATION_EXPIRED) {
        slot_refuse_busy(slot);
    } else if (reservation == RESERVATION_GRANTED) {
        const struct op before = slot->op;
        slot->op = (struct op){.command = before.command,
                               .holder = before.holder,
                               .shard = before.shard,
                               .level = before.level,
                               .max_stale_ms = before.max_stale_ms,
                               .needs_feed = before.needs_feed,
                               .client = before.client,
                               .done = before.done,
                               .data = slot};
        session->rerun = slot;
        slot_route(slot);
    }
}

/* ---- writes that return values ---- */

static bool returns_values(const struct submission *submission) {
    if (!submission->is_exec && submission->command->kind != COMMAND_ATOMIC) {
        return command_returns_value(submission->command);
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

static bool session_may_resume_write(const struct session *session) {
    return session->waiting_write != NULL && list_empty(&session->reply_memory.waiting);
}

static void session_resume_write(struct session *session) {
    struct reply_slot *slot = session->waiting_write;
    enum reservation reservation = reply_memory_admit_write(session, &slot->window);
    if (reservation == RESERVATION_WAITING) {
        return;
    }
    session->waiting_write = NULL;
    session->blocked = slot->step != NULL;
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

/* This must precede the encoding, which may take a large argument away from the parser. */
__attribute__((always_inline)) static inline void slot_note_command(struct reply_slot *slot,
                                                                    const struct call *call) {
    const struct session *session = call->session;
    slot->verb = requests_verb_index(session->pending_leaf_verb);
    slot->started_us = session->pending_us;
    if (session->host->requests != NULL) {
        slot->sent_verb = sent_command_copy(&slot->sent, session, call->once != NULL);
    }
}

/* Charges the slot's operation to its session and project. */
static void slot_charge(struct reply_slot *slot) {
    struct session *session = slot->session;
    struct session_host *host = session->host;
    slot->op_bytes = slot->op.command.size;
    slot->project_key = session->project_key;
    if (slot->project_key != 0) {
        project_limits_begin_op(host->projects, slot->project_key, slot->op_bytes, session->run_us);
    }
    *(slot->op.is_write ? &session->writes : &session->reads) += 1;
    session->scripts += is_script(&slot->op);
    session->op_bytes += slot->op_bytes;
    host->n_operations++;
}

static void slot_admit(struct reply_slot *slot, bool needs_window) {
    struct session *session = slot->session;
    if (needs_window && session->host->limits.max_replies > 0 &&
        reply_memory_admit_write(session, &slot->window) != RESERVATION_GRANTED) {
        session->waiting_write = slot;
        session->blocked = true; /* later commands must not overtake it */
        return;
    }
    slot_route(slot);
}

void call_submit_as(struct call *call, struct submission *submission) {
    struct session *session = call->session;
    ASSERT(!session->answered && call->queueing == NULL);
    session->answered = true;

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
    slot->op.is_write = command_is_write(complete.kind);
    slot_attach_meter(slot, slot->op.is_write);
    call_encode(call, &slot->op, &complete, submission);
    slot->op.shard = slot_map_owner(session_slots(session), session->access.slot);
    slot->op.after_writes = !slot->op.is_write && session->writes > 0;
    slot->op.level = submission->level;
    slot->op.max_stale_ms = session->max_stale_ms;
    slot->op.client = session->id;
    slot->op.done = session_op_done;
    slot->op.data = slot;
    ASSERT(!slot->op.is_write || session->reads == 0);

    slot_charge(slot);
    slot_admit(slot, slot->op.is_write && returns_values(submission));
}

void call_step_prepare(struct call_step *step, const struct session *session,
                       const struct command *command, const struct slice *args, unsigned n_args) {
    step->command.size = 0;
    command_encode(&step->command, command, args, n_args);
    step->shard = command->project.size == 0
                      ? 0
                      : slot_map_owner(session_slots(session), project_slot(command->project));
    step->is_write = command_is_write(command->kind);
}

static void slot_abandon(struct reply_slot *slot) {
    slot->session = NULL;
    if (slot->step != NULL && slot->step->on_abandoned != NULL) {
        slot->step->on_abandoned(slot->step);
    }
}

/* Ends a blocking step's command with the reply in slot->local. */
static void slot_end_locally(struct reply_slot *slot) {
    struct session *session = slot->session;
    slot->is_op = false;
    slot->done = true;
    session->blocked = false;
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
                           .after_writes = !step->is_write && session->writes > 0,
                           .level = step->is_eventual ? READ_EVENTUAL
                                    : step->is_local  ? READ_SESSION
                                                      : READ_LINEARIZABLE,
                           .needs_feed = step->needs_feed,
                           .client = session->id,
                           .done = session_op_done,
                           .data = slot};
    step->command = (struct buffer){0};
    session->blocked = session->blocked || step->blocks;
    slot_charge(slot);
    slot_admit(slot, step->returns_values);
}

void call_submit_step(struct call *call, struct call_step *step) {
    struct session *session = call->session;
    ASSERT(!session->answered && (!step->is_write || session->reads == 0));
    session->answered = true;
    struct reply_slot *slot = slot_new(session, true);
    slot->step = step;
    /* Whether a subscription needs an operation depends on the node, so it never counts. */
    if (session->is_metered && (call->verb->flags & VERB_SUBSCRIBED) == 0) {
        slot_attach_meter(slot, (call->verb->flags & VERB_WRITE) != 0);
    }
    slot->audit = audit_begin(session, false);
    slot_note_command(slot, call);
    slot_send_step(slot);
}

void session_continue_step(struct session *session) {
    ASSERT(session->suspended != NULL && session->again == NULL);
    session->again = session->suspended;
    session->suspended = NULL;
    /* The time that a client chooses to wait is not latency. */
    session->again->started_us = session_host_now_us(session->host);
    session_notify(session);
}

void session_end_step(struct session *session, struct buffer *reply) {
    struct reply_slot *slot = session->suspended;
    session->suspended = NULL;
    slot->is_silent |= reply->size == 0;
    slot->local = *reply;
    *reply = (struct buffer){0};
    count_op(slot, requests_result_of(buffer_slice(&slot->local)), 0, (struct lookups){0});
    slot_end_locally(slot);
}

/* ---- what handlers use ---- */

/* Local replies go straight to the output, or are queued after the last pending operation. */
static struct buffer *session_reply(struct session *session) {
    if (list_empty(&session->reply_slots)) {
        return output_tail(&session->output);
    }
    struct reply_slot *last = LIST_ENTRY(session->reply_slots.prev, struct reply_slot, link);
    if (last->is_op || last->is_silent) {
        last = slot_new(session, false);
    }
    return &last->local;
}

struct buffer *call_reply(struct call *call) {
    struct session *session = call->session;
    if (call->queueing != NULL) {
        call->queueing->answered = true;
        return &call->queueing->reply;
    }
    if (session->reply == NULL) {
        ASSERT(!session->answered);
        session->answered = true;
        session->reply = session->is_silent ? &session->discarded : session_reply(session);
        session->reply_start = session->reply->size;
    }
    return session->reply;
}

int call_resp_version(const struct call *call) {
    return call->session->version;
}

void call_error(struct call *call, const char *prefix, const char *format, ...) {
    char text[ERROR_MESSAGE_SIZE];
    int named = call->part > 0 ? snprintf(text, sizeof text, "part %u: ", call->part) : 0;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text + named, sizeof text - (size_t)named, format, arguments);
    va_end(arguments);
    resp_write_error(call_reply(call), prefix, text);
    call->session->host->stats.errors++;
}

void call_syntax_error(struct call *call) {
    call_error(call, "ERR", "syntax error");
}

bool call_check_project(struct call *call, struct slice name) {
    struct error error;
    enum error_code code = project_name_check(name, &error);
    if (code != ERROR_NONE) {
        call_error(call, error_prefix(code), "%s", error.message);
    }
    return code == ERROR_NONE;
}

bool call_check_level(struct call *call, unsigned level) {
    struct error error;
    if (level != 0 && level_wait_begin(call->session, level)) {
        return false;
    }
    if (level == 0 || session_host_require_level(call->session->host, level, call->verb->name,
                                                 &error) == ERROR_NONE) {
        return true;
    }
    call_error(call, error_prefix(error.code), "%s", error.message);
    return false;
}

void call_ok(struct call *call) {
    resp_write_simple(call_reply(call), "OK");
}

/* ---- pushes ---- */

struct buffer *session_begin_push(struct session *session) {
    ASSERT(session->reply == NULL);
    session->push = output_tail(&session->output);
    session->push_start = session->push->size;
    return session->push;
}

void session_end_push(struct session *session) {
    session->unsent += session->push->size - session->push_start;
    session->push = NULL;
    session_count_replies(session);
    session_notify(session);
}

/* ---- the end of a command ---- */

/* Records the metrics and audit event of a command that was answered without an operation. */
static void session_count_local(struct session *session) {
    struct session_host *host = session->host;
    if (session->reply != NULL && host->requests != NULL) {
        struct slice reply = slice_make(session->reply->data + session->reply_start,
                                        session->reply->size - session->reply_start);
        audit_local_reply(session, reply);
        struct counted_command done = {.key = session->project_key,
                                       .verb = sent_command_of(session).verb,
                                       .result = requests_result_of(reply),
                                       .took_us = session_host_now_us(host) - session->pending_us};
        done.bucket =
            requests_count(host->requests, requests_verb_index(session->pending_leaf_verb),
                           done.result, done.took_us);
        if (host->statistics != NULL && !sent_command_is_setup(session, done.verb)) {
            statistics_count(host->statistics, done);
        }
    }
}

/* The reply is either in the output or in the last slot; see session_reply(). */
void session_count_reply(struct session *session) {
    if (session->reply == NULL) {
        return;
    }
    if (session->reply == &session->discarded) {
        buffer_free(&session->discarded);
    } else if (list_empty(&session->reply_slots)) {
        session->unsent += session->reply->size - session->reply_start;
    } else {
        slot_count(LIST_ENTRY(session->reply_slots.prev, struct reply_slot, link));
    }
    session->reply = NULL;
}

void call_end(struct session *session) {
    ASSERT(session->answered);
    session_count_local(session);
    session_count_reply(session);
}

bool session_has_to_send_again(const struct session *session) {
    return session->again != NULL || session_may_rerun(session) ||
           session_may_resume_write(session);
}

void session_send_again(struct session *session) {
    if (session->again != NULL) {
        struct reply_slot *slot = session->again;
        session->again = NULL;
        slot_send_step(slot);
    } else if (session_may_rerun(session)) {
        session_rerun(session);
    } else if (session_may_resume_write(session)) {
        session_resume_write(session);
    }
}

void session_abandon_operations(struct session *session) {
    LIST_DRAIN(struct reply_slot, slot, &session->reply_slots, link) {
        list_remove(&slot->link);
        if (slot->done) {
            slot_free(slot, 0);
        } else if (slot == session->again || slot == session->suspended) {
            meter_release(&slot->meter);
            slot_free(slot, 0);
        } else {
            slot_abandon(slot);
            if (slot == session->waiting_write || (slot->is_deferred && slot != session->rerun)) {
                slot_refuse_busy(slot);
            }
        }
    }
}
