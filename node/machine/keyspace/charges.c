#include "node/machine/keyspace/charges.h"

enum {
    /* A replica may have to read any row from a file, unless the running entry has written it. */
    STORED_ROW_WORK = 24,
    MISSING_ROW_WORK = 16,
    FRESH_ROW_WORK = 3,
    LARGE_STRING_ROW_WORK = 10,
    NESTED_COMMAND_WORK = 6,
    SCANNED_KEY_WORK = 3,
    SCANNED_BYTES_PER_WORK = 256,
    BYTES_PER_WORK = 128,
    MESSAGE_BYTES_PER_WORK = 64,
    MATCH_STEPS_PER_WORK = 16
};

bool keyspace_has_current_charges(const struct operation *op) {
    return charges_are_current(op->context->keyspace);
}

bool keyspace_charge_computation(struct operation *op, uint64_t units) {
    struct keyspace *keyspace = op->context->keyspace;
    if (charges_are_current(keyspace)) {
        budget_charge_work(&keyspace->budget, units);
        /* A batch reports all its work when it ends. */
        keyspace_count_work(keyspace, op->batch == NULL ? units / BUDGET_UNITS_PER_US : 0, 0);
        if (keyspace->budget.total.work == 0 && operation_may_continue(op)) {
            op->failure = REFUSAL_WORK;
        }
    }
    return operation_may_continue(op);
}

/* A small string is read and verified with its row, even if the command does not need it. A large
 * one is charged when it is loaded, and a request that has loaded any tends to use the same rows
 * again. */
static uint64_t row_work(const struct keyspace *keyspace, const struct key *key) {
    if (!key->exists || key->fresh_bytes > 0) {
        return key->exists ? FRESH_ROW_WORK : MISSING_ROW_WORK;
    }
    if (key->type != KEY_STRING) {
        return STORED_ROW_WORK;
    }
    if (key->size <= ROW_PACKED_MAX) {
        return STORED_ROW_WORK + key->size / BYTES_PER_WORK;
    }
    return keyspace->loaded != NULL ? LARGE_STRING_ROW_WORK : STORED_ROW_WORK;
}

/* A script's process has its rows in memory, and is limited by its measured time. */
void charge_lookup(struct keyspace *keyspace, const struct key *key) {
    if (charges_are_current(keyspace) && !keyspace->is_mirror) {
        budget_charge_work(&keyspace->budget,
                           row_work(keyspace, key) + key->name.size / BYTES_PER_WORK);
    }
}

void charge_nested_command(struct keyspace *keyspace) {
    if (charges_are_current(keyspace)) {
        budget_charge_work(&keyspace->budget, NESTED_COMMAND_WORK);
    }
}

void charge_minimum(const struct operation *op, uint64_t work_before) {
    struct keyspace *keyspace = op->context->keyspace;
    uint64_t bytes = op->command->args.size + op->result->data.size;
    uint64_t minimum = op->command->n_args / 2 + bytes / MESSAGE_BYTES_PER_WORK;
    uint64_t charged = work_before - keyspace->budget.total.work;
    if (minimum > charged && charges_are_current(keyspace) && operation_may_continue(op)) {
        budget_charge_work(&keyspace->budget, minimum - charged);
    }
}

void charge_whole_string(struct keyspace *keyspace, uint64_t size) {
    if (charges_are_current(keyspace)) {
        budget_charge_work(&keyspace->budget, size / BYTES_PER_WORK);
    } else {
        budget_charge_bytes(&keyspace->budget, size);
    }
}

/* The longest search for a cursor and the page after it must fit the lowest work limit. */
bool charge_scanned_key(struct operation *op, struct slice key) {
    return keyspace_charge_computation(op, SCANNED_KEY_WORK + key.size / SCANNED_BYTES_PER_WORK);
}

bool charge_match_steps(struct operation *op, uint64_t steps) {
    return keyspace_charge_computation(op, steps / MATCH_STEPS_PER_WORK);
}
