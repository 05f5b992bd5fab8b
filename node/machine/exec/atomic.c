/* ATOMIC reads, checks and writes several keys as one all-or-nothing command. Its parts run through
 * their ordinary handlers, in one batch. */
#include <stdlib.h>

#include "node/machine/exec/dispatch.h"

static struct slice key_of(const struct command *part) {
    struct reader args = reader_make(part->args);
    return command_next_arg(&args);
}

/* All checks see the state before the command. If one fails, the result is its part number. */
static bool run_checks(struct operation *op) {
    struct reader parts = op->args;
    uint32_t n_replies = 0;
    for (uint32_t i = 0; i < op->command->n_args; i++) {
        const struct command command = command_view(command_next_arg(&parts));
        if (command.kind != COMMAND_CHECK) {
            n_replies++;
            continue;
        }
        struct operation check = operation_in_batch(op, &command, op->result);
        operation_call(&check);
        if (result_is_limit(op->result) && op->context->keyspace->savepoint != NULL) {
            return false;
        }
        if (op->result->integer == 0) {
            result_set_integer(op->result, i + 1);
            return false;
        }
    }
    result_begin_array(op->result, n_replies);
    return true;
}

static int compare_names(const void *a, const void *b) {
    return slice_compare(*(const struct slice *)a, *(const struct slice *)b);
}

/* Every release purges and writes the keys in sorted order. */
static void find_keys(struct operation *op) {
    uint32_t n = op->command->n_args;
    struct slice *names = mem_zalloc(n, sizeof *names);
    struct reader parts = op->args;
    for (uint32_t i = 0; i < n; i++) {
        const struct command command = command_view(command_next_arg(&parts));
        names[i] = key_of(&command);
    }
    qsort(names, n, sizeof *names, compare_names);
    for (uint32_t i = 0; i < n; i++) {
        (void)keyspace_find(op, names[i]);
    }
    mem_free(names);
}

static void run_read(struct operation *part, struct result *replies) {
    const struct key key = keyspace_find(part, key_of(part->command));
    if (key.exists && key.type == KEY_STRING &&
        replies->data.size + key.size > LIMIT_TRANSACTION_REPLY) {
        OP_REFUSE(part, REFUSAL_ATOMIC_SIZE, .numbers = {LIMIT_TRANSACTION_REPLY});
        return;
    }
    operation_reserve_memory(part->context, (int64_t)key.size);
    operation_call(part);
    buffer_put_u8(&replies->data, key.exists ? RESULT_TAG_ARRAY : RESULT_TAG_NIL);
    buffer_append_slice(&replies->data, buffer_slice(&part->result->data));
}

/* An invalid expiry time is an error even if the key is missing. The reply is the key's version. */
static void run_write(struct operation *part, struct result *replies) {
    uint64_t expires_at_ms;
    if (keyspace_requested_expiry(part, "atomic", &expires_at_ms)) {
        operation_call(part);
        result_add_integer(replies, (int64_t)keyspace_find(part, key_of(part->command)).version);
    }
}

static void move_result(struct result *to, struct result *from) {
    result_free(to);
    *to = *from;
    *from = (struct result){0};
}

/* Only the final total must fit the quota. The error names the part from which the total stayed
 * above it. Returns false if a part has settled a job whose lease was lost. */
static bool run_parts(struct operation *op) {
    struct result over_quota = {0};
    for (uint32_t i = 0; i < op->command->n_args && operation_may_continue(op); i++) {
        const struct command command = command_view(next_arg(op));
        struct result result = {0};
        struct operation part = operation_in_batch(op, &command, &result);
        part.part = i + 1;
        if (command_is_write(command.kind)) {
            run_write(&part, op->result);
        } else if (command.kind != COMMAND_CHECK) {
            run_read(&part, op->result);
        }
        if (result.kind == RESULT_ERROR) {
            move_result(op->result, &result);
            result_free(&over_quota);
        } else if (part.has_failed_condition) {
            result_free(&result);
            result_free(&over_quota);
            result_free(op->result);
            result_set_integer(op->result, part.part);
            return false;
        } else if (keyspace_check_quota(&part)) {
            result_free(&over_quota);
        } else if (over_quota.kind != RESULT_ERROR && result.kind == RESULT_ERROR) {
            move_result(&over_quota, &result);
        }
        result_free(&result);
    }
    if (over_quota.kind == RESULT_ERROR) {
        move_result(op->result, &over_quota);
    }
    return true;
}

void apply_atomic(struct operation *op) {
    if (run_checks(op)) {
        keyspace_begin(op, BATCH_EXPIRES_AT_ONCE);
        find_keys(op);
        if (run_parts(op)) {
            (void)keyspace_commit(op);
        } else {
            keyspace_abort(op);
        }
    }
}
