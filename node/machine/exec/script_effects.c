/* Applies the effects of scripts that the leader has run (node/scripts/scripts.h). */
#include "node/machine/exec/transaction.h"

/* A SET holds a key's final state. Every release ignores its conditions, and treats an expiry time
 * that is out of range as one that has passed. Only a faulty script process sends either. */
static struct command next_effect(const struct operation *op, struct reader *effects) {
    struct command command = command_view(command_next_arg(effects));
    if (command.kind == COMMAND_SET) {
        uint64_t from_ms = command.expiry_mode == COMMAND_EXPIRY_AFTER ? op->context->now_ms : 0;
        command.flags &= COMMAND_FLAG_KEEPTTL;
        command.expiry_ms = command.expiry_ms <= INT64_MAX - from_ms ? command.expiry_ms : 0;
    }
    return command;
}

/* Runs either the writes or the messages. The script process is not trusted to name each key once.
 */
static void run_effects(struct operation *op, bool messages) {
    struct reader effects = op->args;
    for (size_t n_keys = 0; effects.rest.size > 0 && operation_may_continue(op);) {
        const struct command command = next_effect(op, &effects);
        if (command_has_trait(command.kind, TRAIT_PUBLISHES) != messages) {
            continue;
        }
        struct result ignored = {0};
        struct operation effect = operation_in_batch(op, &command, &ignored);
        operation_call(&effect);
        if (operation_fail_at_limit(op, &ignored)) {
            return;
        }
        result_free(&ignored);
        if (!messages && keyspace_batch_size(op) < ++n_keys) {
            OP_REFUSE(op, REFUSAL_SCRIPT_DUPLICATE);
        }
    }
}

void apply_script(struct operation *op) {
    struct slice reply = next_arg(op);
    if (!transaction_check_watches(op) || op->context->script_lost) {
        op->result->kind = RESULT_SCRIPT_CONFLICT;
        return;
    }
    if (op->args.rest.size > 0) {
        /* The script ran at an earlier time, when the keys that it wrote had not expired. */
        keyspace_begin(op, BATCH_EXPIRES_AT_COMMIT);
        run_effects(op, false);
        if (!keyspace_commit(op) || !keyspace_ensure_project(op)) {
            return;
        }
        run_effects(op, true);
    }
    if (!operation_may_continue(op)) {
        return;
    }
    op->context->script_applied = true;
    op->result->kind = RESULT_REPLY;
    buffer_append_slice(&op->result->data, reply);
}
