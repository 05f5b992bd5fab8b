#include "node/commands/dispatch/run.h"

#include <stdio.h>

#include "node/commands/connection/once.h"
#include "node/commands/connection/transaction.h"
#include "node/commands/data/other_types.h"
#include "node/commands/empty_key.h"
#include "node/commands/handlers.h"
#include "node/sessions/context.h"
#include "node/sessions/limits.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/standalone.h"

#define RUNS(handler) handler
#define PARSES(kind, handler) handler
#define PARSES_WITH(kind, flags, handler) handler
#define SUBMITS(kind, flags) verb_submit
#define NEEDS_SUBCOMMAND NULL

static void (*const handlers[VERB_COUNT])(struct call *call) = {
#define COMMAND(name, arity, flags, keys, syntax, summary, binding) binding,
#include "protocol/commands/all.def"
};

static void refuse_unknown(struct call *call) {
    enum { SHOWN = 128 };
    struct error error;
    if (other_types_refuse(call->argv[0], &error)) {
        call_error(call, ERROR_GENERIC, "%s", error.message);
        return;
    }
    /* As in Redis, the error shows the first 128 bytes of the arguments. */
    char args[2 * SHOWN];
    size_t size = 0;
    args[0] = '\0';
    for (unsigned i = 1; i < call->argc && size < SHOWN; i++) {
        struct slice arg = call->argv[i];
        size_t shown = arg.size < SHOWN - size ? arg.size : SHOWN - size;
        size += (size_t)snprintf(args + size, sizeof args - size, "'%.*s' ", (int)shown,
                                 shown > 0 ? (const char *)arg.data : "");
    }
    struct slice name = call->argv[0];
    call_error(call, ERROR_GENERIC, "unknown command '%.*s', with args beginning with: %s",
               EXCERPT(name, SHOWN), args);
}

static void refuse_subcommand(struct call *call, const struct verb *container) {
    struct slice name = call->argv[1];
    char upper[32];
    size_t i = 0;
    for (; i < sizeof upper - 1 && container->name[i] != '\0'; i++) {
        upper[i] = (char)(container->name[i] - ('a' - 'A'));
    }
    upper[i] = '\0';
    call_error(call, ERROR_GENERIC, "unknown subcommand '%.*s'. Try %s HELP.", EXCERPT(name, 128),
               upper);
}

static bool lacks_project(const struct call *call, const struct verb *verb) {
    return session_project(call->session).size == 0 && context_needs_project(verb);
}

static bool refuse_without_project(struct call *call) {
    call_error(call, ERROR_NOPROJECT,
               "no project is selected, because the last AUTH or PROJECT USE failed; repeat it");
    return false;
}

static bool check_permission(struct call *call, const struct verb *verb) {
    switch (permission_of(call->session->access.role, verb->flags)) {
    case PERMISSION_GRANTED:
        return !lacks_project(call, verb) || refuse_without_project(call);
    case PERMISSION_NOAUTH:
        call_error(call, ERROR_NOAUTH, "authentication required: AUTH project token");
        return false;
    case PERMISSION_NOPERM:
        break;
    }
    call_error(call, ERROR_NOPERM, "this connection is not permitted to run the command '%s'",
               verb->name);
    return false;
}

/* A subscribed RESP2 client could not distinguish a reply from a push. */
static bool refuse_while_subscribed(struct call *call, const struct verb *verb) {
    if (call_resp_version(call) >= 3 || (verb->flags & VERB_SUBSCRIBED) != 0 ||
        !subscriptions_exist(call->session)) {
        return false;
    }
    call_error(call, ERROR_GENERIC,
               "Can't execute '%s': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
               "are allowed in this context",
               verb->name);
    return true;
}

static bool check_arity(struct call *call, const struct verb *verb) {
    call->verb = verb;
    return verb_accepts_argc(verb, call->argc) || args_wrong_count(call);
}

/* Returns the command or subcommand to run, or NULL after an error reply. */
static const struct verb *resolve(struct call *call, const struct verb *verb) {
    if (verb == NULL) {
        refuse_unknown(call);
        return NULL;
    }
    if (!check_arity(call, verb) || refuse_while_subscribed(call, verb)) {
        return NULL;
    }
    if ((verb->flags & VERB_CONTAINER) == 0 || call->argc == 1) {
        return check_permission(call, verb) ? verb : NULL;
    }
    const struct verb *subcommand = verb_find_subcommand(verb, call->argv[1]);
    if (subcommand == NULL) {
        refuse_subcommand(call, verb);
        return NULL;
    }
    return check_arity(call, subcommand) && check_permission(call, subcommand) ? subcommand : NULL;
}

static bool check_mode(struct call *call, const struct verb *leaf) {
    if ((leaf->flags & VERB_CLUSTER_MODE) == 0) {
        return true;
    }
    if (standalone_wait_begin(call->session)) {
        return false;
    }
    return !session_is_standalone(call->session) ||
           REJECT(call, "This instance has cluster support disabled");
}

static inline void run_handler(struct call *call, const struct verb *leaf) {
    for (unsigned i = 1; i < call->argc; i++) {
        if (call->argv[i].size == 0) {
            empty_key_run(call, handlers[leaf->row]);
            return;
        }
    }
    handlers[leaf->row](call);
}

void verb_run(struct call *call, const struct verb *verb) {
    const struct verb *leaf = resolve(call, verb);
    if (leaf != NULL && check_mode(call, leaf) &&
        (call->session->pending.has_drained || session_limits_admit(call, leaf))) {
        run_handler(call, leaf);
    }
}

bool verb_only_submits(const struct call *call, const struct verb *verb) {
    if (handlers[verb->row] != verb_submit || (verb->flags & VERB_CONTAINER) != 0 ||
        permission_of(call->session->access.role, verb->flags) != PERMISSION_GRANTED ||
        lacks_project(call, verb)) {
        return false;
    }
    struct verb_keys keys;
    (void)verb_keys_begin(&keys, verb, call->argc, call->argv);
    for (unsigned at; (at = verb_keys_next(&keys)) != 0;) {
        if (call->argv[at].size == 0) {
            return false;
        }
    }
    return true;
}

/* ---- MULTI ---- */

/* Runs the handler now, and queues the operation or reply that it produces. */
static void queue(struct call *call, const struct verb *leaf) {
    struct session *session = call->session;
    struct queueing queueing = {0};
    call->queueing = &queueing;
    call->error_kind = &queueing.reply_kind;
    run_handler(call, leaf);
    call->error_kind = NULL;
    call->queueing = NULL;
    if (session_command_waits(session)) {
        return;
    }
    ASSERT(queueing.answered);
    if (!queueing.is_command && queueing.code == ERROR_NONE) {
        call_queue_reply(session, &queueing);
    }
    buffer_free(&queueing.reply);
    if (queueing.code != ERROR_NONE) {
        transaction_mark_failed(&session->transaction);
        call_error(call, queueing.code, "%s", queueing.error.message);
    } else if (queueing.dry_run != NULL) {
        call_submit_step(call, queueing.dry_run);
    } else {
        resp_write_simple(call_reply(call), "QUEUED");
    }
}

/* As in Redis, a transaction is redirected while its commands are queued. If the leader
 * changes after that, EXEC is forwarded. */
static bool redirect(struct call *call, const struct verb *verb) {
    bool needs_leader =
        (verb->flags & VERB_WRITE) != 0 || call->session->consistency.level == READ_LINEARIZABLE;
    return verb_has_keys(verb) && call_redirect(call, needs_leader);
}

static bool is_exec(const struct verb *verb) {
    return verb != NULL && verb->operation == COMMAND_TRANSACTION;
}

void transaction_run(struct call *call, const struct verb *verb) {
    struct transaction *transaction = &call->session->transaction;
    if (is_exec(verb) && !verb_accepts_argc(verb, call->argc)) {
        call_abort_transaction(call, ": wrong number of arguments for 'exec' command");
        return;
    }
    const struct verb *leaf = resolve(call, verb);
    if (leaf == NULL) {
        transaction_mark_failed(transaction);
    } else if ((verb->flags & VERB_CONTROL) != 0) {
        if (!is_exec(verb) || session_limits_admit(call, leaf)) {
            handlers[leaf->row](call);
        }
    } else if (!verb_may_be_queued(verb) && !verb_may_be_queued(leaf)) {
        transaction_mark_failed(transaction);
        call_error(call, ERROR_GENERIC, "Command not allowed inside a transaction");
    } else if (transaction->is_broken) {
        /* Redis replies in the same way, although EXEC will fail. */
        resp_write_simple(call_reply(call), "QUEUED");
    } else if (redirect(call, leaf) || !session_limits_admit(call, leaf)) {
        transaction_mark_failed(transaction);
    } else {
        queue(call, leaf);
    }
}

unsigned transaction_flags(const struct transaction *transaction, const struct verb *verb) {
    /* A command that ends a transaction or a watch needs the watched versions. Reads wait for them
     * too, or they could return a state older than the one that EXEC validates. */
    unsigned settled = transaction->watching > 0 ? VERB_SETTLED : 0;
    if (!transaction->is_open && settled == 0) {
        return verb->flags;
    }
    if (!transaction->is_open) {
        bool waits = (verb->flags & VERB_READONLY) != 0 || handlers[verb->row] == verb_unwatch;
        return waits ? verb->flags | settled : verb->flags;
    }
    if ((verb->flags & VERB_CONTROL) == 0) {
        return verb->flags & VERB_SETTLED; /* The command will be queued or refused. */
    }
    if (!is_exec(verb)) {
        return verb->flags | settled;
    }
    bool submits = transaction->plan.results > 0 || transaction->n_watched > 0;
    return settled | (transaction->has_script ? VERB_SCRIPT : 0) |
           (transaction->writes ? VERB_WRITE
            : submits           ? VERB_READONLY
                                : 0);
}

/* ---- ONCE ---- */

/* EXEC itself refuses a transaction that does not write. */
static bool is_allowed_in_once(const struct verb *verb, const struct once_prefix *prefix) {
    return is_exec(verb) || ((verb->flags & VERB_WRITE) != 0 && verb_may_be_queued(verb)) ||
           (prefix->order.size > 0 && verb_is_keyed_read(verb));
}

static void run_idempotent(struct call *call) {
    struct once_prefix prefix = {.low = 0};
    unsigned first;
    struct once_order order;
    if (!once_parse_prefix(call, &prefix, &order, &first)) {
        /* A client that has pipelined an ordered EXEC does not expect to remain in MULTI. */
        if (prefix.order.size > 0 && call->session->transaction.is_open &&
            !session_command_waits(call->session)) {
            transaction_end(&call->session->transaction);
        }
        return;
    }
    const struct verb *verb = verb_find(call->argv[first]);
    if (call->session->transaction.is_open && !is_exec(verb)) {
        call_error(call, ERROR_GENERIC, "inside MULTI, ONCE can only be used with EXEC");
        return;
    }
    if (verb != NULL && !is_allowed_in_once(verb, &prefix)) {
        call_error(call, ERROR_GENERIC, "ONCE is for commands that write keys; '%s' does not",
                   verb->name);
        return;
    }
    /* The handler is unaware of ONCE, because call_submit() adds the prefix. */
    struct call wrapped = *call;
    wrapped.argc = call->argc - first;
    wrapped.argv = call->argv + first;
    wrapped.once = &prefix;
    verb_run(&wrapped, verb);
}

void verb_once(struct call *call) {
    struct transaction *transaction = &call->session->transaction;
    bool queues = transaction->is_open;
    if (!queues && slice_equal_nocase(call->argv[1], "OPEN")) {
        once_submit_open(call);
    } else if (!queues && slice_equal_nocase(call->argv[1], "CLOSE")) {
        once_submit_close(call);
    } else if (!queues && slice_equal_nocase(call->argv[1], "ORDERED")) {
        once_confirm_order(call);
    } else {
        run_idempotent(call);
    }
    if (queues && transaction->is_open && !session_command_waits(call->session)) {
        transaction_mark_failed(transaction); /* The wrapped command was not EXEC. */
    }
}
