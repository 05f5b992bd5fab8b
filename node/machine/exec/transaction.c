/* Runs several commands atomically, provided that the watched keys are unchanged. As in Redis, an
 * error in one command does not undo the others, unless it reports a limit that Redis lacks
 * (all_or_nothing.c). */
#include "node/machine/exec/transaction.h"

#include "node/machine/exec/stage.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/savepoint.h"

/* The maximum size of a reply to INCRBYFLOAT. */
enum { FLOAT_REPLY_MAX = 8 * 1024 };

bool transaction_check_watches(struct operation *op) {
    for (uint64_t n = next_number(op); n > 0; n--) {
        uint64_t version = keyspace_find(op, next_arg(op)).version;
        if (version != next_number(op)) {
            return false;
        }
    }
    return true;
}

/* Returns an upper bound for the data in a write's reply. Integers and statuses count as 0. */
static uint64_t reply_size(const struct operation *op, const struct command *write) {
    if (command_has_trait(write->kind, TRAIT_RETURNS_INTEGERS)) {
        return write->args.size;
    }
    if (!command_returns_value(write)) {
        return command_has_trait(write->kind, TRAIT_RETURNS_FLOAT) ? FLOAT_REPLY_MAX : 0;
    }
    if (!command_returns_string(write)) {
        return 0; /* The handler checks keyspace_max_reply_size(). */
    }
    struct operation lookup = operation_make(op->context, write, NULL);
    return keyspace_find(&lookup, next_arg(&lookup)).size;
}

static bool reply_fits(const struct operation *op, uint64_t size) {
    return size == 0 || op->result->data.size + size <= LIMIT_TRANSACTION_REPLY;
}

/* A write is not executed if its reply would not fit, and a read's reply becomes an error. An error
 * that does not fit is reduced to its code, for which the front end supplies a message. */
static void run_next(struct operation *op, uint64_t *stage) {
    const struct command command = command_view(next_arg(op));
    struct result reply = {0};
    charge_nested_command(op->context->keyspace);
    bool runs = !command_is_write(command.kind) || reply_fits(op, reply_size(op, &command));
    if (runs) {
        stage_run(op->context, *stage, &command, &reply);
    }
    *stage = stage_after(*stage, &command);
    if (!runs || (reply.kind != RESULT_ERROR && !reply_fits(op, reply.data.size))) {
        const struct refusal refusal = {.id = REFUSAL_TRANSACTION_SIZE,
                                        .numbers = {LIMIT_TRANSACTION_REPLY}};
        catalog_refuse(op->context->catalog, refusal, &reply);
    }
    if (operation_fail_at_limit(op, &reply)) {
        return;
    }
    if (!reply_fits(op, reply.data.size)) {
        buffer_free(&reply.data);
        reply.integer = 0;
    }
    operation_reserve_memory(op->context, (int64_t)reply.data.size);
    result_add_result(op->result, &reply);
    result_free(&reply);
    operation_end_nested_command(op->context);
}

void apply_transaction(struct operation *op) {
    if (!transaction_check_watches(op)) {
        op->result->kind = RESULT_NIL;
        return;
    }
    uint32_t n = 0;
    uint64_t stage = 0;
    result_begin_results(op->result, 0);
    struct savepoint *savepoint = op->context->keyspace->savepoint;
    if (savepoint != NULL) {
        savepoint->defers_quota = true;
    }
    op->context->transaction = op->result;
    for (; op->args.rest.size > 0 && operation_may_continue(op); n++) {
        run_next(op, &stage);
    }
    op->context->transaction = NULL;
    if (savepoint != NULL) {
        savepoint_check_quota(op);
    }
    if (op->result->kind == RESULT_RESULTS) {
        bytes_put_u32(op->result->data.data, n);
    }
}

void read_transaction(struct operation *op) {
    apply_transaction(op);
}
