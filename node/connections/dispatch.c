#include "node/connections/dispatch.h"

#include "base/assert.h"
#include "node/commands/dispatch/run.h"
#include "node/process/logging.h"
#include "node/sessions/blocking/consumer.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/call.h"
#include "node/sessions/context.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/limits.h"
#include "node/sessions/observe/sent_command.h"
#include "node/sessions/observe/taps.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/state/memory.h"
#include "node/sessions/tracking/tracking.h"

/* A blocked session reads ahead until its input uses this much memory. Otherwise a pipelined
 * command would hide the client's disconnect. */
enum { BLOCKED_INPUT_MAX = 256 * 1024 };

/* Only the work of commands on keys has a budget. The event loop runs the others in one step. */
static bool may_be_long(const struct verb *verb) {
    if (verb == NULL || (verb->flags & VERB_CONTROL) != 0) {
        return verb != NULL && verb->operation == COMMAND_ONCE;
    }
    return verb_has_keys(verb) || (verb->flags & VERB_SCRIPT) != 0;
}

/* Returns false if the pending command is too large, after an error reply, or has to wait. */
static bool session_admit_size(struct call *call) {
    const struct resp_command *command = &call->session->pending.command;
    const struct session_limits *limits = &call->session->host->limits;
    uint64_t words = command->too_many > 0 ? command->too_many : command->argc;
    unsigned max_words = LIMIT_RESP_ARGS;
    if (words > max_words && may_be_long(call->session->pending.leaf_verb)) {
        if (level_wait_begin(call->session, MACHINE_LEVEL_6)) {
            return false;
        }
        max_words =
            session_has_level(call->session, MACHINE_LEVEL_6) ? LIMIT_LONG_COMMAND_ARGS : max_words;
    }
    if (words > max_words) {
        call_error(call, ERROR_TOOBIG, "%llu arguments exceed the limit of %u for a command",
                   (unsigned long long)words, max_words);
    } else if (command->oversized > 0) {
        call_error(call, ERROR_TOOBIG,
                   "%llu bytes exceed the limit of %llu bytes for an argument (max_value) or of "
                   "%llu bytes for a whole command",
                   (unsigned long long)command->oversized, (unsigned long long)limits->max_value,
                   (unsigned long long)(limits->max_value + SESSION_REQUEST_SLACK));
    } else {
        return true;
    }
    session_limits_count_refusal(call->session);
    session_limits_reached(call->session->host, CLIENT_LIMIT_REQUEST_SIZE, call->session->peer,
                           session_project(call->session), NULL);
    return false;
}

/* The confirmations of subscriptions are pushes, which CLIENT REPLY does not suppress. */
static bool session_skips_reply(struct session *session) {
    const unsigned subscribes = VERB_SUBSCRIBED | VERB_SETTLED;
    if (session->replies.mode == REPLIES_SKIP_NEXT) {
        session->replies.mode = REPLIES_ON;
    }
    return session->pending.leaf_verb == NULL ||
           (session->pending.leaf_verb->flags & subscribes) != subscribes;
}

/* Executes the pending command. */
static void session_dispatch(struct session *session) {
    struct call call = {.session = session,
                        .argc = session->pending.command.argc,
                        .argv = session->pending.command.argv};
    enum reply_mode reply_mode = session->replies.mode;
    session->pending.exists = false;
    session->usage.is_metered = false;
    session->replies.answered = false;
    session->active_ms = session->run_us / 1000;
    session->host->stats.commands++;
    session->commands++;
    session->replies.is_silent =
        session->replies.mode != REPLIES_ON && session_skips_reply(session);
    if (session->host->taps != NULL && session->commands != session->monitoring.repeated_command) {
        taps_record(session);
    }
    if (session->tracking != NULL) {
        tracking_before_command(session);
    }
    if ((session->parent != NULL && !context_admit_in_lane(&call)) || !session_admit_size(&call)) {
        if (session->transaction.is_open && !session_command_waits(session)) {
            transaction_mark_failed(&session->transaction);
        }
    } else if (session->transaction.is_open) {
        session->last_verb = session->pending.verb;
        transaction_run(&call, session->pending.verb);
    } else {
        session->last_verb = session->pending.verb;
        verb_run(&call, session->pending.verb);
    }
    if (session_command_waits(session)) { /* The command will be dispatched again. */
        ASSERT(!session->replies.answered);
        session->pending.exists = true;
        session->replies.mode = reply_mode;
        session->host->stats.commands--;
        session->monitoring.repeated_command = session->commands + 1;
        return;
    }
    const struct verb *leaf = session->pending.leaf_verb;
    if (leaf != NULL && (leaf->flags & VERB_SETS_CONTEXT) != 0) {
        context_after_command(session);
    }
    call_end(session);
    if (session->tracking != NULL) {
        tracking_after_command(session);
    }
}

/* Sends a final error, and stops accepting commands. */
static void session_close_with_error(struct session *session, enum error_code code,
                                     const char *text) {
    struct call call = {.session = session};
    session->replies.is_silent = false;
    session->replies.answered = false;
    call_error(&call, code, "%s", text);
    session_count_reply(session);
    session->closing = true;
}

static void session_close_at_limit(struct session *session, enum client_limit client_limit,
                                   const struct error *error) {
    session_close_with_error(session, error->code, error->message);
    session_limits_reached(session->host, client_limit, session->peer, slice_make(NULL, 0),
                           error->message);
}

/* HTTP clients show only a well-formed response to their user. */
static void session_refuse_http(struct session *session) {
    const char *url = session->host->limits.http_url;
    struct call call = {.session = session};
    struct buffer body = {0};
    buffer_put_text(&body, "ERR this port speaks the Redis protocol only; ");
    if (url != NULL && url[0] != '\0') {
        buffer_printf(&body, "send HTTP requests to %s\n", url);
    } else {
        buffer_put_text(&body, "HTTP is off on this node (http_listen)\n");
    }
    session->replies.answered = false;
    struct buffer *out = call_reply(&call);
    buffer_printf(out,
                  "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\n"
                  "Content-Length: %zu\r\nConnection: close\r\n\r\n",
                  body.size);
    buffer_append_slice(out, buffer_slice(&body));
    buffer_free(&body);
    session_count_reply(session);
    session->closing = true;
}

void session_report_wrong_protocol(const struct session *session) {
    struct session_host *host = session->host;
    host->stats.foreign++;
    if (host->port.on_wrong_protocol != NULL) {
        host->port.on_wrong_protocol(host->port.data, session->peer);
    }
}

static void session_refuse_non_resp(struct session *session) {
    session_report_wrong_protocol(session);
    if (resp_parser_saw_http(session->input.parser)) {
        session_refuse_http(session);
    } else {
        session_close_with_error(session, ERROR_GENERIC, resp_parser_error(session->input.parser));
    }
}

/* The table's names are in lowercase, which makes this cheaper than slice_equal_nocase(). */
static bool is_named(const struct verb *verb, struct slice name) {
    size_t i = 0;
    for (; verb->name[i] != '\0'; i++) {
        if (i == name.size || ascii_lower(name.data[i]) != (uint8_t)verb->name[i]) {
            return false;
        }
    }
    return i == name.size;
}

/* Parses the next command into session->pending.command. Returns false if no command is complete.
 */
static bool session_parse(struct session *session) {
    for (;;) {
        switch (resp_parser_next(session->input.parser, &session->pending.command)) {
        case RESP_MORE:
            session->pending.level_deadline_ms = 0;
            return false;
        case RESP_BROKEN:
            session_close_with_error(session, ERROR_GENERIC,
                                     resp_parser_error(session->input.parser));
            return false;
        case RESP_WRONG_PROTOCOL:
            session_refuse_non_resp(session);
            return false;
        case RESP_COMMAND:
            break;
        }
        if (session->pending.command.argc > 0) {
            struct slice name = session->pending.command.argv[0];
            /* Clients often repeat a command, which saves the lookup. */
            if (session->pending.verb == NULL || !is_named(session->pending.verb, name)) {
                session->pending.verb = verb_find(name);
            }
            session->pending.leaf_verb =
                verb_resolve_subcommand(session->pending.verb, session->pending.command.argc,
                                        session->pending.command.argv);
            session->pending.exists = true;
            session->pending.has_drained = false;
            session->pending.parsed_us = session->run_us;
            return true;
        }
    }
}

/* Whether the pending ONCE wraps a script, or the EXEC of a transaction with one. */
static bool once_runs_script(const struct session *session) {
    const struct resp_command *once = &session->pending.command;
    if (session->transaction.is_open) {
        return session->transaction.has_script;
    }
    unsigned at = sent_command_once_position(once->argc, once->argv);
    return at < once->argc && (slice_equal_nocase(once->argv[at], "EVAL") ||
                               slice_equal_nocase(once->argv[at], "EVALSHA"));
}

/* Scripts use a separate route to the leader, so the session has to order them relative to other
 * operations. */
static bool keeps_script_order(const struct session *session, unsigned flags) {
    bool is_once =
        (flags & VERB_CONTROL) != 0 && session->pending.leaf_verb->operation == COMMAND_ONCE;
    if ((flags & VERB_SCRIPT) == 0 && !(is_once && once_runs_script(session))) {
        return (flags & (VERB_WRITE | VERB_READONLY)) == 0 || session->ops.scripts == 0;
    }
    return session->ops.writes == ((flags & VERB_WRITE) != 0 ? session->ops.scripts : 0);
}

/* An element whose reply is queued behind unsent ones would be kept from other workers. An HTTP
 * response is sent only after its last command, so it cannot wait. */
static bool pop_must_wait(const struct session *session) {
    enum command_kind kind = session->pending.leaf_verb->operation;
    return command_has_trait(kind, TRAIT_WORKER_POP) && !session->is_http &&
           (session->replies.unsent > 0 || !list_empty(&session->replies.slots));
}

static bool session_may_dispatch(const struct session *session) {
    const struct session_limits *limits = &session->host->limits;
    unsigned flags = session->pending.leaf_verb != NULL
                         ? transaction_flags(&session->transaction, session->pending.leaf_verb)
                         : 0;
    if (session->ops.blocked || session->ops.deferred > 0 || session->replies.rendering != NULL ||
        session->ops.order.is_repeating || !reply_memory_has_room(session, 0)) {
        return false;
    }
    if (session->ops.reads + session->ops.writes >= limits->max_pipeline ||
        session->replies.unsent + session->replies.queued >= limits->max_output) {
        return false;
    }
    if (session->ops.bytes >= SESSION_OP_BYTES || session_command_waits(session)) {
        return false;
    }
    if (!keeps_script_order(session, flags) ||
        ((flags & VERB_BLOCKS) != 0 && pop_must_wait(session))) {
        return false;
    }
    if ((flags & VERB_WRITE) != 0 && session->ops.reads > 0) {
        return false;
    }
    if ((flags & VERB_SETTLED) != 0 && session->ops.reads + session->ops.writes > 0) {
        return false;
    }
    if ((flags & VERB_READONLY) == 0) {
        return true;
    }
    /* The index that the read has to see is known when the writes before it are done. */
    bool sees_writes = session->consistency.level != READ_SESSION || session->ops.writes == 0;
    /* While results are being discarded, reading ahead would waste the shard's time. */
    return sees_writes && session->ops.reads < session->ops.read_window &&
           (session->ops.reads == 0 || reply_memory_has_room(session, SESSION_LARGE_REPLY));
}

static size_t session_input_memory(const struct session *session) {
    return resp_parser_memory(session->input.parser) + transaction_memory(&session->transaction);
}

/* A short header can make the parser allocate a buffer, and one read can feed thousands of lanes,
 * so the memory cannot wait until the transport frees the session. A multiplexed connection keeps
 * its buffer, which may hold the frames that are being handled. */
static void session_refuse_input(struct session *session, enum client_limit client_limit,
                                 const struct error *error) {
    session_close_at_limit(session, client_limit, error);
    if (!session->pending.exists && session->multiplexing == NULL) {
        resp_parser_discard(session->input.parser);
    }
    session_memory_set_input(session, session_input_memory(session));
}

static void session_limit_large_input(struct session *session) {
    struct session_host *host = session->host;
    uint64_t input_bytes = memory_ledger_input(&host->memory);
    struct error error;
    if (input_bytes > host->limits.max_input) {
        struct session *heaviest = session_limits_choose_victim(session, input_bytes);
        if (heaviest != NULL) {
            error_set(&error, ERROR_BUSY,
                      "this node is buffering %llu bytes of incomplete commands, more than the "
                      "limit of %llu bytes; try again later",
                      (unsigned long long)input_bytes, (unsigned long long)host->limits.max_input);
            session_refuse_input(heaviest, CLIENT_LIMIT_INPUT, &error);
            session_notify(heaviest);
            return;
        }
    }
    /* The limit on input may have ignored this session, but the node's limit does not. */
    if ((input_bytes <= host->limits.max_input || session_memory_is_frozen(session)) &&
        session_memory_check(session, true, &error) != ERROR_NONE) {
        session_refuse_input(session, CLIENT_LIMIT_MEMORY, &error);
    }
}

__attribute__((noinline)) static void session_charge_input(struct session *session, size_t memory) {
    bool has_grown = memory > session->input.memory;
    struct error error;
    if (session->usage.project_key == 0) {
        session_memory_update_owner(session, session_project(session));
    }
    session_memory_set_input(session, memory);
    if (session->closing) {
        return;
    }
    if (memory > SESSION_INPUT_SLACK) {
        session_limit_large_input(session);
    } else if (has_grown &&
               (session_is_mid_command(session) || transaction_memory(&session->transaction) > 0) &&
               session_memory_check(session, true, &error) != ERROR_NONE &&
               session_memory_is_frozen(session)) {
        session_refuse_input(session, CLIENT_LIMIT_MEMORY, &error);
    }
}

static void session_count_input(struct session *session) {
    size_t memory = session_input_memory(session);
    if (memory != session->input.memory || memory > SESSION_INPUT_SLACK) {
        session_charge_input(session, memory);
    }
}

/* Dispatches commands until one has to wait or this iteration's budget is used up. That command
 * stays pending. */
static void session_take_commands(struct session *session) {
    struct session_host *host = session->host;
    unsigned left = host->iteration_commands < BUSY_ITERATION_COMMANDS
                        ? SESSION_COMMAND_BUDGET
                        : SESSION_COMMAND_BUDGET_BUSY;
    while (!session->closing) {
        if (!session->pending.exists && !session_parse(session)) {
            break;
        }
        if (left == 0 || !session_may_dispatch(session)) {
            break;
        }
        left--;
        host->iteration_commands++;
        session_dispatch(session);
    }
}

void session_resume(struct session *session) {
    ASSERT(!session->running);
    session->running = true;
    session->run_us = session_host_now_us(session->host);
    session_continue_rendering(session);
    session_send_again(session);
    session_take_commands(session);
    subscriptions_run(session);
    if (session->tracking != NULL) {
        tracking_run(session);
    }
    if (session->closing) {
        waiter_on_closing(session);
    }
    session->running = false;
    session_count_input(session);
    session_count_replies(session);
}

/* --- the interface for transports ------------------------------------------------------------- */

void session_host_begin_iteration(struct session_host *host) {
    host->iteration_commands = 0;
    host->iteration_feed_work = 0;
    host->turn++;
    reply_memory_grant(host);
}

const char *session_peer(const struct session *session) {
    return session->peer;
}

void session_input_space(struct session *session, uint8_t **data, size_t *size) {
    resp_parser_read_buffer(session->input.parser, data, size);
}

void session_input_filled(struct session *session, size_t size) {
    session->host->stats.bytes_in += size;
    if (session->consumer != NULL) {
        consumer_on_input(session);
    }
    resp_parser_filled(session->input.parser, size);
    session_resume(session);
}

void session_input_end(struct session *session) {
    session->input.has_ended = true;
    if (session->consumer != NULL) {
        consumer_on_input_end(session);
    }
    waiter_on_closing(session);
}

bool session_wants_read(const struct session *session) {
    bool has_room = !session->pending.exists ||
                    (session->waiter != NULL && session->input.memory < BLOCKED_INPUT_MAX);
    /* The lanes of a closing connection still need credit for their replies. */
    return (!session->closing || session->multiplexing != NULL) && !session->input.has_ended &&
           has_room &&
           session->replies.unsent + session->replies.queued < session->host->limits.max_output;
}

bool session_needs_resume(const struct session *session) {
    return session_has_to_send_again(session) || session_may_render(session) ||
           (session->closing && session->ops.suspended != NULL) ||
           (session->pending.exists && !session->closing && session_may_dispatch(session)) ||
           (session->tracking != NULL && tracking_is_due(session)) ||
           subscriptions_are_due(session);
}

bool session_is_mid_command(const struct session *session) {
    return !session->closing && !session->pending.exists &&
           !resp_parser_is_idle(session->input.parser);
}

uint64_t session_command_count(const struct session *session) {
    return session->commands;
}

uint64_t session_unauthenticated_since_ms(const struct session *session) {
    bool is_unauthenticated = session->access.role == ROLE_NONE &&
                              list_empty(&session->replies.slots) &&
                              (session->multiplexing == NULL || !session->multiplexing->has_login);
    return is_unauthenticated ? session->reset_ms : UINT64_MAX;
}

uint64_t session_idle_since_ms(const struct session *session) {
    bool waits = !list_empty(&session->replies.slots) || session->pending.exists ||
                 session->replies.unsent > 0 || subscriptions_exist(session) ||
                 subscriptions_is_watching(session) || session->monitoring.monitor != NULL;
    return waits ? UINT64_MAX : session->active_ms;
}

static bool session_has_input(const struct session *session) {
    return session->pending.exists || !resp_parser_is_idle(session->input.parser);
}

bool session_release_input(struct session *session) {
    if (session_has_input(session)) {
        return false;
    }
    resp_parser_release_buffers(session->input.parser);
    session_count_input(session);
    return true;
}

void session_trim(struct session *session) {
    if (session->replies.unsent > 0) {
        output_trim(&session->replies.output);
    }
    if (session_release_input(session)) {
        return;
    }
    /* The input limit ignores small buffers, but those of all lanes can add up to gigabytes. */
    const struct session_host *host = session->host;
    struct error error;
    if (session->parent != NULL && !session->closing &&
        memory_ledger_input(&host->memory) > host->limits.max_input &&
        session_memory_check(session, true, &error) != ERROR_NONE) {
        session_close_at_limit(session, CLIENT_LIMIT_MEMORY, &error);
        session_notify(session);
    }
}

size_t session_unfinished_bytes(const struct session *session) {
    size_t input = session_has_input(session) ? session->input.memory
                                              : transaction_memory(&session->transaction);
    return input + session->reply_memory.small + session->reply_memory.charged +
           session->memory.subscribed_bytes + session->memory.queued_input_bytes;
}

void session_close_for_memory(struct session *session, const struct error *error) {
    session_limits_reached(session->host, CLIENT_LIMIT_MEMORY, session->peer,
                           session_project(session), error->message);
    session_abort(session, error);
}

void session_abort(struct session *session, const struct error *error) {
    /* An error can be sent only as the next reply. */
    if (session->closing || session->multiplexing != NULL || session->replies.unsent > 0 ||
        !list_empty(&session->replies.slots)) {
        reply_memory_evict(session, "");
        return;
    }
    session_close_with_error(session, error->code, error->message);
    session_drop(session, "");
}

struct output *session_output(struct session *session) {
    return &session->replies.output;
}

void session_sent(struct session *session, size_t size) {
    ASSERT(session->replies.unsent >= size);
    session->replies.unsent -= size;
    session_count_replies(session);
    session->host->stats.bytes_out += session->parent == NULL ? size : 0;
    if (session->consumer != NULL) {
        consumer_on_sent(session, size);
    }
    if (session->subscriptions != NULL) {
        subscriptions_on_sent(session);
    }
}

/* A chunk stays in memory, and so counts as unsent, until its last byte has been sent. */
void session_consume_output(struct session *session, struct output *taken, size_t size) {
    size_t sent_before = taken->offset;
    output_consume(taken, size);
    session_sent(session, sent_before + size - taken->offset);
}

void session_drain(struct session *session) {
    session->closing = true;
}

bool session_is_finished(const struct session *session) {
    if (session->dropped != NULL) {
        return true;
    }
    bool no_more = session->closing || (session->input.has_ended && !session->pending.exists);
    return no_more && list_empty(&session->replies.slots) && session->replies.unsent == 0 &&
           (session->consumer == NULL || !consumer_delays_quit(session)) &&
           (session->multiplexing == NULL || session->multiplexing->n_lanes == 0);
}

const char *session_drop_reason(const struct session *session) {
    return session->dropped;
}

void session_log_drop(const struct session *session) {
    const char *reason = session_drop_reason(session);
    if (reason != NULL && reason[0] != '\0' && !session->reply_memory.is_evicted) {
        say_warn("subscriber's connection closed", "peer=%s reason=%s", session->peer, reason);
    }
}
