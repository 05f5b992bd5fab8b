#include "node/sessions/call.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/history/slow_log.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/requests.h"
#include "node/metrics/status.h"
#include "node/router/op.h"
#include "node/sessions/auth/audit.h"
#include "node/sessions/auth/redaction.h"
#include "node/sessions/project_limits.h"
#include "node/sessions/reply_memory.h"
#include "protocol/resp.h"

/* A slot in a session's reply queue. It holds the reply of one operation, or the local replies that
 * follow an operation. It outlives its session if the operation is still in flight. */
struct reply_place {
    struct list_node link;   /* in session->places */
    struct session *session; /* NULL after a disconnect */
    struct session_host *host;
    bool is_op;
    bool done;        /* the reply is known */
    bool is_deferred; /* a read that has to run again */
    int version;
    size_t deferred_size; /* of its discarded result */
    size_t op_bytes;
    uint64_t project_key; /* the project charged in host->projects, or 0 */
    size_t counted;       /* this slot's part of session->queued */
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
    struct reply_place *next_spare;
    struct op op;
};

/* ---- counting ---- */

static unsigned pending_number(const struct session *session) {
    const struct requests *requests = session->host->requests;
    return requests == NULL ? 0 : requests_number(requests, session->pending_leaf);
}

static unsigned result_number(const struct result *result) {
    if (result->kind == RESULT_REPLY) {
        return requests_result_of(buffer_slice(&result->data));
    }
    return result->kind == RESULT_ERROR ? requests_result(slice_of(error_prefix(result->code))) : 0;
}

/* ---- replies ---- */

/* Interleaves a transaction's results with the replies that were computed while queueing. */
static void write_planned(struct buffer *out, const struct reply_place *place) {
    struct reader results = reader_make(buffer_slice(&place->result.data));
    struct reader parts = reader_make(buffer_slice(&place->plan.parts));
    uint32_t count = reader_u32(&results);
    ASSERT(count == place->plan.results);
    buffer_reserve(out, place->result.data.size + place->plan.parts.size);
    resp_write_array(out, place->plan.count);
    for (uint32_t i = 0; i < place->plan.count; i++) {
        struct slice reply;
        if (transaction_plan_next(&parts, &reply)) {
            buffer_append_slice(out, reply);
        } else {
            render_next_result(out, &results, place->version);
        }
    }
}

static void write_exec(struct buffer *out, const struct reply_place *place) {
    struct result_view view = result_view_of(&place->result);
    if (view.kind == RESULT_RESULTS) {
        write_planned(out, place);
    } else if (view.kind == RESULT_NIL) {
        resp_write_null_array(out, place->version);
    } else {
        render_result(out, &view, place->version);
    }
}

/* An array may be large, so it is rendered into its own buffer, which is moved to the output. */
static void render_array(struct session *session, const struct reply_place *place) {
    struct buffer array = {0};
    struct result_view view = result_view_of(&place->result);
    if (place->is_exec) {
        write_exec(&array, place);
    } else {
        render_result(&array, &view, place->version);
    }
    session->unsent += array.size;
    output_move(&session->output, &array);
}

/* Writes a finished slot's reply to the session's output. A large value is moved, not copied. */
static void place_render(struct session *session, struct reply_place *place) {
    if (!place->is_op) {
        session->unsent += place->local.size;
        output_move(&session->output, &place->local);
        return;
    }
    if (place->result.kind == RESULT_REPLY) {
        session->unsent += place->result.data.size;
        output_move(&session->output, &place->result.data);
        return;
    }
    if (place->result.kind == RESULT_ARRAY || place->result.kind == RESULT_RESULTS ||
        place->is_exec) {
        render_array(session, place);
        return;
    }
    struct buffer *tail = output_tail(&session->output);
    size_t before = tail->size;
    struct result_view view = result_view_of(&place->result);
    render_result(tail, &view, place->version);
    session->unsent += tail->size - before;
    if (place->result.kind == RESULT_BULK) {
        session->unsent += place->result.data.size + 2;
        output_move(&session->output, &place->result.data);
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
enum { SPARES_MAX = 4096, SPARE_COMMAND_MAX = 256 };
#ifdef IKV_SANITIZED
#define KEEPS_SPARES false /* pooling would hide use-after-free errors */
#else
#define KEEPS_SPARES true
#endif

/* Returns a slot that is zeroed except for its empty command buffer. */
static struct reply_place *place_take(struct session_host *host) {
    struct reply_place *place = host->spare_places;
    if (place == NULL) {
        return mem_zalloc(1, sizeof *place);
    }
    host->spare_places = place->next_spare;
    host->n_spare_places--;
    *place = (struct reply_place){.op.command = place->op.command};
    return place;
}

/* Discards a completed command, but keeps a small buffer for reuse. */
static void place_free_command(struct reply_place *place) {
    if (place->op.holder == NULL && place->op.command.capacity <= SPARE_COMMAND_MAX) {
        place->op.command.size = 0;
    } else {
        op_free_command(&place->op);
    }
}

static void place_give(struct reply_place *place) {
    struct session_host *host = place->host;
    if (KEEPS_SPARES && host->n_sessions > 0 && host->n_spare_places < SPARES_MAX) {
        place_free_command(place);
        place->next_spare = host->spare_places;
        host->spare_places = place;
        host->n_spare_places++;
    } else {
        op_free_command(&place->op);
        mem_free(place);
    }
}

void session_host_free_spares(struct session_host *host) {
    while (host->spare_places != NULL) {
        struct reply_place *place = host->spare_places;
        host->spare_places = place->next_spare;
        op_free_command(&place->op);
        mem_free(place);
    }
    host->n_spare_places = 0;
}

static struct reply_place *place_new(struct session *session, bool is_op) {
    struct reply_place *place = place_take(session->host);
    place->session = session;
    place->host = session->host;
    place->is_op = is_op;
    place->done = !is_op;
    place->version = session->version;
    list_push(&session->places, &place->link);
    return place;
}

static void place_audit(struct reply_place *place, const struct result *result, const char *error) {
    audit_end(place->host, place->audit, result, error,
              place->step != NULL ? place->step->new_id : 0);
    place->audit = NULL;
}

static void place_free(struct reply_place *place) {
    if (place->audit != NULL) { /* The client left before the command reached its write. */
        place_audit(place, &place->result, "DISCONNECTED");
    }
    step_free(place->step);
    buffer_free(&place->local);
    buffer_free(&place->plan.parts);
    result_free(&place->result);
    place_give(place);
}

/* Updates session->queued with the slot's current size. */
static void place_count(struct reply_place *place) {
    size_t size = place->local.size + place->result.data.size + place->plan.parts.size;
    place->session->queued += size - place->counted;
    place->counted = size;
}

/* Moves the finished replies at the head of the queue to the output. */
static void session_flush_places(struct session *session) {
    LIST_DRAIN(struct reply_place, place, &session->places, link) {
        if (!place->done) {
            return;
        }
        list_remove(&place->link);
        ASSERT(session->queued >= place->counted);
        session->queued -= place->counted;
        place_render(session, place);
        place_free(place);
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
static void check_exec(const struct reply_place *place, struct result *result) {
    bool fits =
        result->kind == RESULT_ERROR || result->kind == RESULT_NIL ||
        (result->kind == RESULT_RESULTS && bytes_get_u32(result->data.data) == place->plan.results);
    if (!fits) {
        result_set_error(result, ERROR_INVALID,
                         "internal error: the leader did not return one result for each command of "
                         "the transaction");
    }
}

/* Passes the result to the slot's step. The slot then holds a reply or waits to be resubmitted. */
static void place_take_step(struct reply_place *place) {
    struct session *session = place->session;
    struct call_step *step = place->step;
    struct buffer reply = {0};
    step->again = false;
    step->seen_index = place->op.seen_index;
    bool replies = step->done != NULL && step->done(step, session, &place->result, &reply);
    if (step->again) {
        ASSERT(step->blocks && session->again == NULL);
        place->done = false;
        session->again = place;
        result_free(&place->result);
        return;
    }
    if (step->blocks) {
        ASSERT(session->blocked);
        session->blocked = false;
    }
    if (replies) {
        place->is_op = false;
        place->local = reply;
        result_free(&place->result);
    }
}

static void report_slow_operation(const struct reply_place *place, uint64_t took_us, bool failed) {
    const struct session_host *host = place->host;
    struct command command = {0};
    /* The state machine keeps the command of a read that has timed out. */
    if (place->op.command.size > 0) {
        (void)command_decode(buffer_slice(&place->op.command), &command, NULL);
    } else if (place->session != NULL) {
        command.project = session_project(place->session);
    }
    command.project = redaction_public_part(host->credentials, command.project);
    struct session_slow slow = {.command = host->requests->names[place->verb],
                                .project = command.project,
                                .shard = place->op.shard,
                                .duration_us = took_us,
                                .failed = failed};
    host->requests->slow++;
    host->port.on_slow(host->port.data, &slow);
}

/* Appends an argument to a slow log entry as the client wrote it. Returns false for the argument
 * types that are omitted: secrets and values that the node has added. */
static bool put_word(struct buffer *words, char letter, struct slice arg) {
    char number[24];
    if (letter == 'i' || letter == 'o') {
        int size = snprintf(number, sizeof number, "%lld", (long long)bytes_get_u64(arg.data));
        slow_log_put_word(words, slice_make(number, (size_t)size));
        return true;
    }
    if (letter == '\0' || strchr("kvpf", letter) == NULL) {
        return false;
    }
    slow_log_put_word(words, arg);
    return true;
}

/* Reconstructs the client's command line, and returns the number of words. For a command of kind 0,
 * it writes only the name. */
static uint32_t put_words(struct buffer *words, const char *name, const struct command *command) {
    const struct command_rule *rule = command_rule_of((unsigned)command->kind);
    struct reader args = reader_make(command->args);
    size_t letters = rule != NULL ? strlen(rule->args) : 0;
    uint32_t i = 0, n = 1;
    slow_log_put_word(words, slice_of(name));
    for (; i < command->n_args && n < SLOW_WORDS && letters > 0; i++) {
        char letter = i < letters || rule->repeats ? rule->args[i % letters] : '\0';
        n += put_word(words, letter, command_next_arg(&args));
    }
    if (n == SLOW_WORDS && i < command->n_args) {
        char text[40];
        snprintf(text, sizeof text, "... (of %u arguments)", command->n_args);
        slow_log_put_word(words, slice_of(text));
        n++;
    }
    return n;
}

static void add_to_slow_log(const struct reply_place *place, uint64_t took_us, bool failed) {
    const struct session_host *host = place->host;
    const struct session *session = place->session;
    struct command command = {0};
    struct buffer words = {0};
    if (place->op.command.size > 0) {
        (void)command_decode(buffer_slice(&place->op.command), &command, NULL);
    } else if (session != NULL) {
        command.project = session_project(session);
    }
    if (place->step != NULL) {
        command.kind = 0;
        command.project = redaction_public_part(host->credentials, command.project);
    }
    uint32_t n_words = put_words(&words, host->requests->names[place->verb], &command);
    if (command.project.size > 0) {
        const struct slow_operation slow = {.at_ms = host->port.wall_ms(host->port.data),
                                            .duration_us = took_us,
                                            .failed = failed,
                                            .project = command.project,
                                            .client =
                                                slice_of(session != NULL ? session->peer : ""),
                                            .name = slice_of(session != NULL ? session->name : ""),
                                            .n_words = n_words,
                                            .words = buffer_slice(&words)};
        slow_log_add(host->slow_log, &slow);
    }
    buffer_free(&words);
}

/* Returns the metrics label of a finished slot, whose step may have turned the result into a
 * reply. */
static unsigned place_result_number(const struct reply_place *place) {
    return place->is_op ? result_number(&place->result)
                        : requests_result_of(buffer_slice(&place->local));
}

static void count_op(const struct reply_place *place, unsigned result, uint64_t took_us) {
    if (place->host->requests != NULL) {
        requests_count(place->host->requests, place->verb, result, took_us);
    }
}

static uint64_t place_took_us(const struct reply_place *place, const struct result *result) {
    const struct session_host *host = place->host;
    if (host->requests == NULL) {
        return 0;
    }
    uint64_t took_us = session_host_now_us(host) - place->started_us;
    if (host->limits.slow_us > 0 && took_us >= host->limits.slow_us) {
        report_slow_operation(place, took_us, result->kind == RESULT_ERROR);
    }
    if (host->limits.slowlog_us > 0 && took_us >= host->limits.slowlog_us &&
        host->slow_log != NULL) {
        add_to_slow_log(place, took_us, result->kind == RESULT_ERROR);
    }
    return took_us;
}

static unsigned is_script(const struct op *op) {
    return command_is(buffer_slice(&op->command), COMMAND_EVAL);
}

static bool is_error(const struct result *result) {
    return result->kind == RESULT_ERROR ||
           (result->kind == RESULT_REPLY && result->data.size > 0 && result->data.data[0] == '-');
}

/* Runs even if the client has disconnected. A blocking step can continue with another operation, so
 * its record waits. Of a split's operations, only the last returns an integer. */
static void audit_result(struct reply_place *place, const struct result *result) {
    const struct session_host *host = place->host;
    bool has_failed = result->kind == RESULT_ERROR;
    if (place->audit != NULL) {
        const struct call_step *step = place->step;
        bool is_last = has_failed || result->kind == RESULT_INTEGER;
        if (step == NULL || !step->blocks || (place->session == NULL && is_last)) {
            place_audit(place, result, has_failed ? error_prefix(result->code) : NULL);
        }
    } else if (has_failed && host->audit != NULL &&
               (result->code == ERROR_NOAUTH || result->code == ERROR_NOPERM)) {
        audit_refused_token(host, place->session, host->requests->names[place->verb],
                            buffer_slice(&place->op.command), result->code);
    }
}

static void place_finish(struct reply_place *place, struct result *result) {
    const struct op *op = &place->op;
    struct session *session = place->session;
    ASSERT(place->is_op && !place->done);
    place->host->n_operations--;
    if (place->project_key != 0) {
        project_limits_end(place->host->projects, place->project_key, place->op_bytes);
    }
    uint64_t took_us = place_took_us(place, result);
    audit_result(place, result);
    if (session == NULL) {
        count_op(place, result_number(result), took_us);
        place_free(place); /* the router frees what it still holds of the result */
        return;
    }
    session->deferred -= place->is_deferred;
    session->scripts -= is_script(op);
    place_free_command(place);
    if (place->is_exec) {
        check_exec(place, result);
    }
    if (place->settle != NULL) {
        place->settle(session, place->settle_number, result);
    }
    place->done = true;
    place->result = *result;
    *result = (struct result){.kind = RESULT_OK};
    if (place->step != NULL) {
        place_take_step(place);
    }
    if (place->done) {
        unsigned number = place_result_number(place);
        count_op(place, number, took_us);
        if (place->audit != NULL) {
            place_audit(place, &place->result, number != 0 ? requests_result_name(number) : NULL);
        }
    }
    place_count(place);

    session_note_seen(session, op->shard, op->seen_index,
                      op->is_write || op->level == READ_LINEARIZABLE);
    unsigned *in_flight = op->is_write ? &session->writes : &session->reads;
    ASSERT(*in_flight > 0 && session->op_bytes >= place->op_bytes);
    --*in_flight;
    session->op_bytes -= place->op_bytes;
    if (!op->is_write) {
        session_adapt_window(session, place->result.data.size);
    }
    if (is_error(&place->result)) {
        session->host->stats.errors++;
    }
    session_flush_places(session); /* may free the slot and its op */
    session_count_replies(session);
    if (!session->running) {
        session->wake(session->wake_data);
    }
}

/* ---- deferred reads ---- */

/* A deferred read still counts as in flight, so later writes wait for it. The session's other reads
 * run again after it, or they could see an older state than it does. */
static void place_defer(struct reply_place *place, size_t size) {
    struct session *session = place->session;
    if (session->deferred == 0) {
        session->reply_memory.until_ms = 0;
        session_limits_reached(session->host, BOUND_OUTPUT, session->peer, session_project(session),
                               NULL);
        LIST_EACH(struct reply_place, other, &session->places, link) {
            other->op.is_withdrawn = !other->op.is_write;
        }
    }
    session->deferred += !place->is_deferred;
    place->is_deferred = true;
    place->deferred_size = size;
    session_notify(session);
}

static void place_refuse_deferred(struct reply_place *place) {
    struct result result = {0};
    result_set_error(&result, ERROR_BUSY,
                     "this project's unsent replies use its fair share of this node's memory "
                     "(max_memory_inflight); try again when its clients have read them");
    place_finish(place, &result);
    result_free(&result);
}

static bool may_keep_result(const struct reply_place *place, size_t size) {
    struct session *session = place->session;
    if (place == session->rerun) {
        session->rerun = NULL;
        if (size <= reply_memory_release(session) + REPLY_SLACK) {
            return true;
        }
    }
    return !place->op.is_withdrawn && reply_memory_has_room(session, size);
}

static void session_op_done(struct op *op, struct result *result) {
    struct reply_place *place = op->data;
    if (op->is_write || place->session == NULL || may_keep_result(place, result->data.size)) {
        place_finish(place, result);
    } else if (op->command.size > 0) {
        place_defer(place, result->data.size);
    } else {
        place_refuse_deferred(place); /* The state machine has kept the command of a late read. */
    }
}

/* Makes the operation see everything that its session has seen, and hands it to the node. */
static void place_route(struct reply_place *place) {
    place->op.min_index = session_seen(place->session, place->op.shard);
    if (place->op.min_index == SESSION_SEEN_UNKNOWN && place->op.level == READ_SESSION) {
        place->op.level = READ_LINEARIZABLE;
    }
    place->host->port.submit(place->host->port.data, &place->op);
}

/* A client that is not reading does not compete for memory. */
static bool session_may_rerun(const struct session *session) {
    return session->deferred > 0 && session->deferred == session->reads + session->writes &&
           session->rerun == NULL && session->unsent <= REPLY_SLACK &&
           list_empty(&session->reply_memory.waiting);
}

static void session_rerun(struct session *session) {
    struct reply_place *place = LIST_ENTRY(session->places.next, struct reply_place, link);
    ASSERT(place->is_deferred);
    enum reservation reservation = reply_memory_reserve(session, place->deferred_size);
    if (reservation == RESERVATION_EXPIRED) {
        place_refuse_deferred(place);
    } else if (reservation == RESERVATION_GRANTED) {
        const struct op before = place->op;
        place->op = (struct op){.command = before.command,
                                .holder = before.holder,
                                .shard = before.shard,
                                .level = before.level,
                                .max_stale_ms = before.max_stale_ms,
                                .needs_feed = before.needs_feed,
                                .client = before.client,
                                .done = before.done,
                                .data = place};
        session->rerun = place;
        place_route(place);
    }
}

/* ---- submitting ---- */

/* Handlers leave the project and token empty. */
struct command call_complete(const struct session *session, const struct command *command) {
    struct command complete = *command;
    complete.project = session_project(session);
    complete.token = session_access_token(&session->access);
    return complete;
}

/* Charges the slot's operation to its session and project, and submits it. */
static void place_submit(struct reply_place *place) {
    struct session *session = place->session;
    struct session_host *host = session->host;
    place->op_bytes = place->op.command.size;
    place->project_key = session->project_key;
    if (place->project_key != 0) {
        project_limits_begin(host->projects, place->project_key, place->op_bytes, session->run_us);
    }
    *(place->op.is_write ? &session->writes : &session->reads) += 1;
    session->scripts += is_script(&place->op);
    session->op_bytes += place->op_bytes;
    host->n_operations++;
    place_route(place);
}

void call_submit_as(struct call *call, struct submission *submission) {
    struct session *session = call->session;
    ASSERT(!session->answered && call->queueing == NULL);
    session->answered = true;

    struct reply_place *place = place_new(session, true);
    place->is_exec = submission->is_exec;
    place->plan = submission->plan;
    place->audit = audit_begin(session, submission->command->kind == COMMAND_CLEAR ||
                                            (submission->is_exec && session->transaction.clears));
    place->settle = submission->settle;
    place->settle_number = submission->settle_number;
    place->verb = pending_number(session);
    place->started_us = session->pending_us;
    place_count(place);
    struct command complete = call_complete(session, submission->command);
    place->op.is_write = command_is_write(complete.kind);
    call_encode(call, &place->op, &complete, submission);
    place->op.shard = slot_map_owner(session_slots(session), session->access.slot);
    place->op.after_writes = !place->op.is_write && session->writes > 0;
    place->op.level = submission->level;
    place->op.max_stale_ms = session->max_stale_ms;
    place->op.client = session->id;
    place->op.done = session_op_done;
    place->op.data = place;
    ASSERT(!place->op.is_write || session->reads == 0);

    place_submit(place);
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

static void place_send_step(struct reply_place *place) {
    struct session *session = place->session;
    struct call_step *step = place->step;
    op_free_command(&place->op);
    place->op = (struct op){.command = step->command,
                            .shard = step->shard,
                            .is_write = step->is_write,
                            .after_writes = !step->is_write && session->writes > 0,
                            .level = step->is_eventual ? READ_EVENTUAL
                                     : step->is_local  ? READ_SESSION
                                                       : READ_LINEARIZABLE,
                            .needs_feed = step->needs_feed,
                            .client = session->id,
                            .done = session_op_done,
                            .data = place};
    step->command = (struct buffer){0};
    session->blocked = session->blocked || step->blocks;
    place_submit(place);
}

void call_submit_step(struct call *call, struct call_step *step) {
    struct session *session = call->session;
    ASSERT(!session->answered && (!step->is_write || session->reads == 0));
    session->answered = true;
    struct reply_place *place = place_new(session, true);
    place->step = step;
    place->audit = audit_begin(session, false);
    place->verb = pending_number(session);
    place->started_us = session->pending_us;
    place_send_step(place);
}

/* ---- what handlers use ---- */

/* Local replies go straight to the output, or are queued after the last pending operation. */
static struct buffer *session_reply(struct session *session) {
    if (list_empty(&session->places)) {
        return output_tail(&session->output);
    }
    struct reply_place *last = LIST_ENTRY(session->places.prev, struct reply_place, link);
    if (last->is_op) {
        last = place_new(session, false);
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
        session->reply = session_reply(session);
        session->reply_start = session->reply->size;
    }
    return session->reply;
}

int call_version(const struct call *call) {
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
        requests_count(host->requests, pending_number(session), requests_result_of(reply),
                       session_host_now_us(host) - session->pending_us);
    }
}

/* The reply is either in the output or in the last slot; see session_reply(). */
void session_count_reply(struct session *session) {
    if (session->reply == NULL) {
        return;
    }
    if (list_empty(&session->places)) {
        session->unsent += session->reply->size - session->reply_start;
    } else {
        place_count(LIST_ENTRY(session->places.prev, struct reply_place, link));
    }
    session->reply = NULL;
}

void call_end(struct session *session) {
    ASSERT(session->answered);
    session_count_local(session);
    session_count_reply(session);
}

bool session_has_to_send_again(const struct session *session) {
    return session->again != NULL || session_may_rerun(session);
}

void session_send_again(struct session *session) {
    if (session->again != NULL) {
        struct reply_place *place = session->again;
        session->again = NULL;
        place_send_step(place);
    } else if (session_may_rerun(session)) {
        session_rerun(session);
    }
}

void session_abandon_operations(struct session *session) {
    LIST_DRAIN(struct reply_place, place, &session->places, link) {
        list_remove(&place->link);
        if (place->done || place == session->again) {
            place_free(place);
        } else {
            place->session = NULL;
            if (place->is_deferred && place != session->rerun) {
                place_refuse_deferred(place);
            }
        }
    }
}
