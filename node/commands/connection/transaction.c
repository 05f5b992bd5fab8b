/* MULTI, EXEC and WATCH. See docs/commands.md for their guarantees. */

#include "node/commands/connection/transaction.h"
#include "base/assert.h"
#include "base/mem.h"
#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/sessions/limits.h"
#include "protocol/resp.h"

static_assert(LIMIT_VALUE_SIZE_MAX + SESSION_REQUEST_SLACK + 2 * TRANSACTION_OVERHEAD <=
                  LIMIT_ENTRY_SIZE,
              "the largest transaction is an entry");

void call_abort_transaction(struct call *call, const char *reason) {
    transaction_end(&call->session->transaction);
    call_error_as(call, ERROR_KIND_RESTRICTION, "EXECABORT", "Transaction discarded because of%s",
                  reason);
}

void verb_multi(struct call *call) {
    if (call->session->transaction.is_open) {
        call_error(call, ERROR_GENERIC, "MULTI calls can not be nested");
        return;
    }
    if (call->session->ops.reads + call->session->ops.writes == 0) {
        call->session->transaction.has_dry_run = false;
    }
    transaction_open(&call->session->transaction);
    call_ok(call);
}

void verb_discard(struct call *call) {
    if (!call->session->transaction.is_open) {
        call_error(call, ERROR_GENERIC, "DISCARD without MULTI");
        return;
    }
    ASSERT(call->session->transaction.watching == 0);
    transaction_end(&call->session->transaction);
    call_ok(call);
}

/* Replies to a transaction that has no operations to submit. */
static void reply_immediately(struct call *call) {
    const struct transaction_plan *plan = &call->session->transaction.plan;
    struct buffer *out = call_reply(call);
    struct reader parts = reader_make(buffer_slice(&plan->parts));
    resp_write_array(out, plan->count);
    for (uint32_t i = 0; i < plan->count; i++) {
        struct slice reply;
        bool known = transaction_plan_next(&parts, &reply);
        ASSERT(known);
        buffer_append_slice(out, reply);
    }
}

static void set_queued_name(struct session *session, uint32_t number, struct result *result) {
    (void)number;
    if (result->kind == RESULT_RESULTS) {
        session_set_name(session, slice_of(session->queued_name));
    }
}

static void submit_transaction(struct call *call) {
    struct session *session = call->session;
    struct transaction *transaction = &session->transaction;
    struct command command = {.kind = transaction->writes ? COMMAND_TRANSACTION
                                                          : COMMAND_READ_TRANSACTION};
    uint8_t number[sizeof(uint64_t)];
    struct submission submission = {
        .command = &command,
        /* A lagging replica cannot validate the watched versions. */
        .level = transaction->n_watched > 0 ? READ_LINEARIZABLE : session->consistency.level,
        .is_exec = true,
        .settle = transaction->sets_name ? set_queued_name : NULL,
        .plan = transaction->plan,
    };
    struct slice *args = transaction_args(transaction, number, &submission.n_args);
    submission.args = args;
    transaction->plan = (struct transaction_plan){0};
    call_submit_as(call, &submission);
    mem_free(args);
}

static bool has_queued_error(const struct transaction_plan *plan) {
    struct reader parts = reader_make(buffer_slice(&plan->parts));
    for (uint32_t i = 0; i < plan->count; i++) {
        struct slice reply;
        if (transaction_plan_next(&parts, &reply) && slice_has_prefix(reply, "-")) {
            return true;
        }
    }
    return false;
}

void verb_exec(struct call *call) {
    struct session *session = call->session;
    struct transaction *transaction = &session->transaction;
    if (!transaction->is_open) {
        call_error(call, ERROR_GENERIC, "EXEC without MULTI");
        return;
    }
    ASSERT(transaction->watching == 0);
    if (transaction->is_broken || transaction->watch_failed || transaction->refused_watch != 0) {
        call_abort_transaction(call, " previous errors.");
        return;
    }
    if (call->once != NULL && !transaction->writes) {
        if (!has_queued_error(&transaction->plan)) {
            call_abort_transaction(call, ": ONCE requires a transaction that writes.");
            return;
        }
        /* The client needs the errors of its refused writes. The other commands change nothing, so
         * a retry may run them again. */
        call->once = NULL;
    }
    if (transaction->n_watched > 0 &&
        !slice_equal(buffer_slice(&transaction->project), session_database(session))) {
        call_abort_transaction(call, ": the watched keys belong to another project or database.");
        return;
    }
    /* A limit fails the whole transaction, also if the gateway has enforced it. */
    struct slice refusal = transaction_limit_reply(transaction);
    if (transaction->writes && refusal.size > 0) {
        buffer_append_slice(call_reply(call), refusal);
        session->host->stats.errors++;
    } else if (transaction->plan.results == 0 && transaction->n_watched == 0) {
        if (transaction->sets_name) {
            session_set_name(session, slice_of(session->queued_name));
        }
        reply_immediately(call);
    } else {
        submit_transaction(call);
    }
    transaction_end(transaction);
}

/* Stores the versions of the watched keys from position `first` on, and turns a successful
 * result into OK. */
static void on_versions(struct session *session, uint32_t first, struct result *result) {
    struct transaction *transaction = &session->transaction;
    ASSERT(transaction->watching > 0);
    transaction->watching--;
    if (result->kind != RESULT_INTEGERS ||
        result->data.size != transaction->versions.size - first * sizeof(uint64_t)) {
        transaction->watch_failed = true;
        if (result->kind != RESULT_ERROR) {
            result_set_error(
                result, ERROR_INVALID,
                "WATCH failed: the shard's leader did not return the versions of the keys");
        }
        return;
    }
    transaction_set_versions(transaction, first, buffer_slice(&result->data));
    result_free(result);
}

void verb_watch(struct call *call) {
    struct session *session = call->session;
    struct transaction *transaction = &session->transaction;
    if (transaction->is_open) {
        call_error(call, ERROR_GENERIC, "WATCH inside MULTI is not allowed");
        return;
    }
    if (!args_keys(call, 1, call->argc) || call_redirect(call, true)) {
        return;
    }
    uint32_t first = transaction->n_watched;
    struct slice *keys = mem_zalloc(call->argc, sizeof(keys[0]));
    uint32_t n_keys = 0;
    struct error error;
    enum error_code code = ERROR_NONE;
    for (unsigned i = 1; i < call->argc && code == ERROR_NONE; i++) {
        /* A key that is already watched keeps its original version. */
        if (!transaction_is_watching(transaction, call->argv[i]) ||
            !slice_equal(buffer_slice(&transaction->project), session_database(session))) {
            code = transaction_watch(transaction, session_database(session), call->argv[i], &error);
            keys[n_keys++] = call->argv[i];
        }
    }
    if (code != ERROR_NONE) {
        call_error(call, code, "%s", error.message);
    } else if (n_keys == 0) {
        call_ok(call);
    } else {
        struct command command = {.kind = COMMAND_VERSIONS};
        struct submission submission = {.command = &command,
                                        .args = keys,
                                        .n_args = n_keys,
                                        .level = READ_LINEARIZABLE,
                                        .settle = on_versions,
                                        .settle_number = first};
        transaction->watching++;
        call_submit_as(call, &submission);
    }
    mem_free(keys);
}

/* Watches the keys of WATCHVER. Returns false after an error reply. */
static bool watch_versions(struct call *call) {
    struct transaction *transaction = &call->session->transaction;
    struct error error;
    for (unsigned i = 1; i < call->argc; i += 2) {
        int64_t version;
        if (!args_keys(call, i, i + 1)) {
            return false;
        }
        if (!number_parse_integer(call->argv[i + 1], &version) || version < 0) {
            return REJECT(call, "a version must be a non-negative integer, as returned by GETVER");
        }
        if (transaction_is_watching(transaction, call->argv[i])) {
            return REJECT(call, "this key is already watched; UNWATCH it first");
        }
        uint32_t number = transaction->n_watched;
        enum error_code code =
            transaction_watch(transaction, session_database(call->session), call->argv[i], &error);
        if (code != ERROR_NONE) {
            call_error(call, code, "%s", error.message);
            return false;
        }
        transaction_set_versions(transaction, number, SLICE_U64((uint64_t)version));
    }
    return true;
}

/* WATCHVER is allowed after MULTI, so that a client can pipeline the whole transaction. Any
 * error, including that of a server without this command, then aborts EXEC. */
void verb_watchver(struct call *call) {
    if (call->argc % 2 == 0) {
        args_wrong_count(call);
    } else if (watch_versions(call)) {
        call_ok(call);
    }
}

void verb_unwatch(struct call *call) {
    /* A queued UNWATCH has no effect, because EXEC unwatches all keys. */
    if (call->queueing == NULL) {
        ASSERT(call->session->transaction.watching == 0);
        transaction_unwatch(&call->session->transaction);
    }
    call_ok(call);
}
