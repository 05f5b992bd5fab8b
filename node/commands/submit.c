#include "node/commands/submit.h"

#include "base/checked.h"
#include "node/commands/args.h"
#include "node/machine/codec/state.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/call.h"
#include "node/sessions/limits.h"
#include "node/sessions/standalone.h"
#include "protocol/slot.h"

/* Whether the transaction may grow by `size` bytes. */
static enum error_code check_capacity(struct session *session, size_t size, struct error *error) {
    const struct session_host *host = session->host;
    struct transaction *transaction = &session->transaction;
    uint64_t limit = host->limits.max_value + SESSION_REQUEST_SLACK;
    uint64_t wanted = transaction_size(transaction) + size;
    if (wanted > limit) {
        return error_set(error, ERROR_TOOBIG,
                         "transaction of %llu bytes exceeds the limit of %llu bytes",
                         (unsigned long long)wanted, (unsigned long long)limit);
    }
    /* Looking up the level is costly during an upgrade, so it happens only near the limit. */
    if (transaction->words + 2 * (uint64_t)transaction->n_watched + size > LIMIT_RESP_ARGS) {
        transaction->may_be_long = session_has_level(session, MACHINE_LEVEL_6);
    }
    uint64_t held = memory_ledger_input(&host->memory) - session->input.memory +
                    transaction_memory(transaction) + resp_parser_memory(session->input.parser) +
                    size;
    if (wanted > SESSION_INPUT_SLACK && held > host->limits.max_input &&
        session_limits_choose_victim(session, held) == session) {
        return error_set(error, ERROR_BUSY,
                         "this node is buffering %llu bytes of incomplete commands and "
                         "transactions, more than the limit of %llu bytes; try again later",
                         (unsigned long long)held, (unsigned long long)host->limits.max_input);
    }
    return ERROR_NONE;
}

static bool dry_run_done(struct call_step *step, struct session *session,
                         const struct result *result, struct buffer *out) {
    (void)step;
    (void)session;
    (void)result;
    resp_write_simple(out, "QUEUED");
    return true;
}

static void call_queue(struct call *call, const struct command *command, const struct slice *args,
                       unsigned n_args) {
    struct session *session = call->session;
    struct queueing *queueing = call->queueing;
    ASSERT(!queueing->answered);
    if (session->transaction.limits_growth &&
        !transaction_admit_growth(&session->transaction, command, args, n_args)) {
        call_error_as(call, ERROR_KIND_LEVEL_7_LIMIT, "QUOTA",
                      "'%s' could exceed the quota together with the transaction's STAGE COMMIT; "
                      "stage the write, or send it after EXEC",
                      call->verb->name);
        return;
    }
    queueing->answered = true;
    queueing->is_command = true;
    size_t size = CALL_HEADER_SIZE + command->project.size;
    for (unsigned i = 0; i < n_args; i++) {
        size += sizeof(uint32_t) + args[i].size;
    }
    queueing->code = check_capacity(session, size, &queueing->error);
    if (queueing->code == ERROR_NONE) {
        queueing->code =
            transaction_add_command(&session->transaction, command, args, n_args, &queueing->error);
    }
    bool needs_leader =
        session->transaction.writes || session->consistency.level == READ_LINEARIZABLE;
    /* RANDOMKEY may have to sort the memtable and skip many tombstones, and a log entry cannot
     * pause. A read with the same seed can, and it leaves that work done on the leader. An EXEC
     * that writes waits for it, as every write waits for the connection's earlier reads. A pipeline
     * therefore gets only one such read, or its transactions would run one at a time. */
    if (queueing->code == ERROR_NONE && command_has_trait(command->kind, TRAIT_SEEKS) &&
        needs_leader && !session->transaction.has_dry_run) {
        session->transaction.has_dry_run = true;
        queueing->dry_run = mem_zalloc(1, sizeof *queueing->dry_run);
        queueing->dry_run->done = dry_run_done;
        call_step_prepare(queueing->dry_run, session, command, args, n_args);
    }
}

void call_queue_reply(struct session *session, struct queueing *queueing) {
    struct slice reply = buffer_slice(&queueing->reply);
    /* A limit that was written without its kind would not roll the transaction back. */
    CHECKED_ASSERT(queueing->reply_kind != ERROR_KIND_ORDINARY ||
                   error_kind_implied_by(reply) != ERROR_KIND_LIMIT);
    queueing->code = check_capacity(session, 1 + sizeof(uint32_t) + reply.size, &queueing->error);
    if (queueing->code == ERROR_NONE) {
        bool is_limit = queueing->reply_kind == ERROR_KIND_LIMIT ||
                        (queueing->reply_kind == ERROR_KIND_LEVEL_7_LIMIT &&
                         session_has_level(session, MACHINE_LEVEL_7));
        queueing->code =
            transaction_add_reply(&session->transaction, reply, is_limit, &queueing->error);
    }
}

static bool queue_query_reply(struct call_step *step, struct session *session,
                              const struct result *result, struct buffer *out) {
    struct queueing queueing = {0};
    bool has_reply = step->queued_done(step, session, result, &queueing.reply);
    if (step->again) {
        return false;
    }
    if (has_reply) {
        queueing.reply_kind = error_kind_implied_by(buffer_slice(&queueing.reply));
        call_queue_reply(session, &queueing);
    }
    buffer_free(&queueing.reply);
    if (!has_reply || queueing.code != ERROR_NONE) {
        transaction_mark_failed(&session->transaction);
    }
    if (queueing.code != ERROR_NONE) {
        resp_write_error(out, error_prefix(queueing.code), queueing.error.message);
    } else if (has_reply) {
        resp_write_simple(out, "QUEUED");
    }
    return has_reply;
}

void call_submit_query(struct call *call, struct call_step *step) {
    if (call->queueing == NULL) {
        call_submit_step(call, step);
        return;
    }
    step->queued_done = step->done;
    step->done = queue_query_reply;
    step->blocks = true;
    *call->queueing = (struct queueing){.answered = true, .is_command = true, .dry_run = step};
}

/* The leader of an initial shard proxies for all shards that were split from it. A client that
 * is unaware of splits assumes one leader for all of them, and would be redirected in a
 * loop. */
bool call_redirect(struct call *call, bool needs_leader) {
    const struct session *session = call->session;
    const struct session_port *port = &session->host->port;
    const char *host;
    uint16_t number;
    /* A cluster-mode client refreshes its slot map after -MOVED, but a standalone one fails. */
    bool is_evicted = session->host->is_departing && session->has_slot_map;
    if (!(session->redirect || is_evicted) || !needs_leader ||
        (!session->has_chosen_redirect && session_is_standalone(session))) {
        return false;
    }
    unsigned shard = session_shard(session);
    unsigned founder = slot_map_initial_ancestor(session_slots(session), shard);
    if ((founder != shard && !port->find_leader(port->data, founder, &host, &number)) ||
        !port->find_leader(port->data, shard, &host, &number)) {
        return false;
    }
    struct verb_keys keys;
    (void)verb_keys_begin(&keys, call->verb, call->argc, call->argv);
    unsigned first = verb_keys_next(&keys);
    call_error_as(call, ERROR_KIND_RESTRICTION, "MOVED", "%u %s:%u",
                  first > 0 ? slot_of_key(call->argv[first]) : 0, host, number);
    return true;
}

/* A read must not be older than the versions of the watched keys. */
static enum read_level read_level(const struct session *session) {
    bool raised = session->consistency.level == READ_EVENTUAL && session->transaction.n_watched > 0;
    return raised ? READ_SESSION : session->consistency.level;
}

static bool once_accepts(struct call *call, enum command_kind kind) {
    if (command_may_nest(COMMAND_ONCE, kind) ||
        (call->once->order.size > 0 && command_may_be_ordered_read(kind))) {
        return true;
    }
    return REJECT(call, "ONCE is for commands that write keys; '%s' does not", call->verb->name);
}

void call_submit(struct call *call, const struct command *command, const struct slice *args,
                 unsigned n_args) {
    const struct command_rule *rule = &command_rules[command->kind];
    if (rule->level != 0 && !call_check_level(call, rule->level)) {
        return;
    }
    if (call->queueing != NULL) {
        struct command complete = call_with_project_and_token(call->session, command);
        call_queue(call, &complete, args, n_args);
        return;
    }
    bool is_write = rule->is_write || call->once != NULL;
    if (call_redirect(call, (is_write || call->session->consistency.level == READ_LINEARIZABLE) &&
                                (call->verb->flags & VERB_NO_KEYSPACE) == 0)) {
        return;
    }
    if (call->once != NULL && !once_accepts(call, command->kind)) {
        return;
    }
    struct submission submission = {
        .command = command, .args = args, .n_args = n_args, .level = read_level(call->session)};
    call_submit_as(call, &submission);
}

void call_submit_blocking(struct call *call, const struct command *command,
                          const struct slice *args, unsigned n_args,
                          const struct blocking *blocking) {
    enum command_kind logged = blocking->with_receipt != 0 ? blocking->with_receipt : command->kind;
    if (call->queueing != NULL || call->session->host->waiters == NULL) {
        call_submit(call, command, args, n_args);
    } else if (call->once != NULL && call->once->order.size > 0) {
        call_error(call, ERROR_GENERIC, "AFTER cannot be used with a command that blocks");
    } else if (blocking->n_keys > BLOCKING_KEYS_MAX) {
        call_error(call, ERROR_TOOBIG, "%u keys exceed the limit of %d for a blocking command",
                   blocking->n_keys, BLOCKING_KEYS_MAX);
    } else if (call_check_level(call, command_rules[logged].level) && !call_redirect(call, true) &&
               (call->once == NULL || once_accepts(call, command->kind)) &&
               session_limits_may_subscribe(call)) {
        waiter_start(call, command, args, n_args, blocking);
    }
}

void call_submit_words(struct call *call, const struct command *command, const struct slice *words,
                       unsigned n_words) {
    enum { ON_STACK = 16 };
    struct slice few_args[ON_STACK];
    uint64_t few_numbers[ON_STACK];
    bool is_small = n_words < ON_STACK;
    struct slice *args = is_small ? few_args : mem_alloc((n_words + 1) * sizeof *args);
    uint64_t *numbers = is_small ? few_numbers : mem_alloc((n_words + 1) * sizeof *numbers);
    unsigned n_args;
    if (args_convert(call, command, words, n_words, args, numbers, &n_args)) {
        call_submit(call, command, args, n_args);
    }
    if (!is_small) {
        mem_free(args);
        mem_free(numbers);
    }
}

void verb_submit(struct call *call) {
    const struct command command = {.kind = call->verb->operation,
                                    .flags = call->verb->operation_flags};
    call_submit_words(call, &command, call->argv + 1, call->argc - 1);
}
