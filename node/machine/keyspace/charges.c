#include "node/machine/keyspace/charges.h"

enum { SCANNED_KEY_WORK = 3, SCANNED_BYTES_PER_WORK = 256, MATCH_STEPS_PER_WORK = 16 };

const struct charges *keyspace_charges(const struct operation *op) {
    return charges_of(op->context->keyspace);
}

/* A script's process does not know the shard's level, and the replay of its writes must fit the
 * budget at any level. */
void keyspace_discount_bitmaps(const struct operation *op, bool is_reading) {
    bool is_discounted = is_reading && !op->context->keyspace->is_mirror;
    op->context->keyspace->budget.discount_shift =
        is_discounted ? keyspace_charges(op)->bitmap_discount_shift : 0;
}

bool keyspace_charge_computation(struct operation *op, uint64_t units) {
    struct keyspace *keyspace = op->context->keyspace;
    if (charges_of(keyspace)->counts_computation) {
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
    const struct charges *charges = charges_of(keyspace);
    if (!key->exists || key->fresh_bytes > 0) {
        return key->exists ? charges->fresh_row_work : charges->missing_row_work;
    }
    if (key->type != KEY_STRING) {
        return charges->stored_row_work;
    }
    if (key->size <= ROW_PACKED_MAX) {
        return charges->stored_row_work + charge_at_rate(key->size, charges->row_bytes_per_work);
    }
    return keyspace->loaded != NULL ? charges->large_string_row_work : charges->stored_row_work;
}

/* A script's process has its rows in memory, and is limited by its measured time. */
void charge_lookup(struct keyspace *keyspace, const struct key *key) {
    if (!keyspace->is_mirror) {
        budget_charge_work(
            &keyspace->budget,
            row_work(keyspace, key) +
                charge_at_rate(key->name.size, charges_of(keyspace)->row_bytes_per_work));
    }
}

void charge_nested_command(struct keyspace *keyspace) {
    budget_charge_work(&keyspace->budget, charges_of(keyspace)->nested_command_work);
}

void charge_minimum(const struct operation *op, uint64_t work_before) {
    struct keyspace *keyspace = op->context->keyspace;
    const struct charges *charges = charges_of(keyspace);
    uint64_t bytes = op->command->args.size + op->result->data.size;
    uint64_t minimum = charge_at_rate(op->command->n_args, charges->args_per_work) +
                       charge_at_rate(bytes, charges->message_bytes_per_work);
    uint64_t charged = work_before - keyspace->budget.total.work;
    if (minimum > charged && operation_may_continue(op)) {
        budget_charge_work(&keyspace->budget, minimum - charged);
    }
}

void charge_whole_string(struct keyspace *keyspace, uint64_t size) {
    if (budget_covers_all_types(&keyspace->budget)) {
        budget_charge_work(&keyspace->budget,
                           charge_at_rate(size, charges_of(keyspace)->string_bytes_per_work));
    }
}

/* The longest search for a cursor and the page after it must fit the lowest work limit. */
bool charge_scanned_key(struct operation *op, struct slice key) {
    return keyspace_charge_computation(op, SCANNED_KEY_WORK + key.size / SCANNED_BYTES_PER_WORK);
}

bool charge_match_steps(struct operation *op, uint64_t steps) {
    return keyspace_charge_computation(op, steps / MATCH_STEPS_PER_WORK);
}
