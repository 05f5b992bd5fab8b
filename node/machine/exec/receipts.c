/* Pops that leave a receipt (codec/receipt.h), and the return of their elements.
 *
 * Elements leave the receipt in the same entry in which they return to their key, so settling a
 * receipt can be repeated safely. */
#include "base/number.h"
#include "node/machine/catalog/settings.h"
#include "node/machine/keyspace/quota.h"
#include "node/machine/keyspace/receipt_rows.h"
#include "node/machine/types/members.h"

/* Replicas must agree on these numbers, so a change needs a feature level. */
enum {
    REDELIVER_AFTER_MS = 30 * 1000,
    DISCARD_AFTER_MS = 24 * 3600 * 1000,
    CANCELED_MS = 5 * 60 * 1000, /* far longer than a write can be in transit */
    STEP_BYTES = 4 << 20,
    STEP_WORK = 1 << 18
};

static bool has_room(const struct operation *op, const struct receipt_rows *rows) {
    return quota_admits_receipt(op, receipt_rows_other_charges(rows));
}

/* ---- popping ---- */

static void pop_into(struct operation *op, struct receipt_rows *rows, uint64_t attempt) {
    apply_pop_many(op);
    if (!operation_may_continue(op) || result_is_empty(op->result)) {
        receipt_rows_remove(rows);
        return;
    }
    bool redelivers = settings_value(op->project, PROJECT_SETTING_REDELIVER) != 0;
    struct receipt receipt = {.attempt = attempt,
                              .flags = (members_type(op) == KEY_ZSET ? RECEIPT_OF_ZSET : 0) |
                                       (has_flag(op, POP_LAST) ? RECEIPT_FROM_LAST : 0) |
                                       (redelivers ? RECEIPT_RETURNS_AT_EXPIRY : 0)};
    receipt.key = popped_key(op->result, &receipt.elements);
    receipt.key_expires_at_ms = keyspace_find(op, receipt.key).expires_at_ms;
    keyspace_finish(op); /* This may delete the key, or still refuse the pop. */
    if (operation_may_continue(op)) {
        uint64_t lifetime_ms = redelivers ? REDELIVER_AFTER_MS : DISCARD_AFTER_MS;
        receipt_rows_replace(rows, receipt, op->context->now_ms + lifetime_ms);
    }
}

void apply_pop_with_receipt(struct operation *op) {
    struct slice id = next_arg(op);
    uint64_t attempt = next_number(op);
    if (op->project == NULL) {
        apply_pop_many(op);
        return;
    }
    struct receipt_rows rows;
    receipt_rows_open(&rows, op, id);
    if (attempt <= rows.receipt.attempt) {
        OP_REFUSE(op, REFUSAL_POP_CANCELED);
    } else if (!has_room(op, &rows)) {
        OP_REFUSE(op, REFUSAL_RECEIPTS_FULL);
    } else {
        pop_into(op, &rows, attempt);
    }
    receipt_rows_close(&rows);
}

/* ---- returning ---- */

/* The reverse order restores a list. A member that has been added again keeps its newer score. */
static size_t insert_elements(struct collection *collection, unsigned flags, struct slice bytes) {
    bool is_zset = (flags & RECEIPT_OF_ZSET) != 0, is_last = (flags & RECEIPT_FROM_LAST) != 0;
    struct tree *tree = collection_tree(collection, MEMBER_TREE);
    size_t count;
    struct popped_element *elements = popped_decode(bytes, is_zset, &count);
    for (size_t i = count; i-- > 0;) {
        if (!is_zset) {
            tree_insert_at(tree, is_last ? tree_count(tree) : 0, elements[i].member);
        } else if (!tree_find(tree, elements[i].member, &(struct element){0})) {
            zset_put(collection, elements[i].member,
                     double_from_bits(bytes_get_u64(elements[i].score.data)));
        }
    }
    mem_free(elements);
    collection_notify(collection, is_zset ? "zadd" : is_last ? "rpush" : "lpush");
    return count;
}

/* Discards the elements if they would have expired with their key, or if it has another type. */
static void return_elements(const struct operation *outer, const struct receipt *receipt,
                            struct slice elements) {
    struct result result = {0};
    struct operation op = *outer;
    op.result = &result;
    bool restores_ttl = receipt->key_expires_at_ms != 0 && !keyspace_find(&op, receipt->key).exists;
    if (restores_ttl && expiry_is_due(receipt->key_expires_at_ms, op.context->now_ms)) {
        return;
    }
    keyspace_waive_quota(&op);
    struct collection *collection = collection_open(
        &op, receipt->key, (receipt->flags & RECEIPT_OF_ZSET) != 0 ? KEY_ZSET : KEY_LIST);
    size_t count = collection != NULL ? insert_elements(collection, receipt->flags, elements) : 0;
    keyspace_finish(&op);
    op.context->catalog->state.returned_elements += count;
    if (restores_ttl) {
        const struct key key = keyspace_find(&op, receipt->key);
        keyspace_expire(&op, &key, receipt->key_expires_at_ms);
    }
    result_free(&result);
}

static bool has_elements(const struct receipt *receipt) {
    return receipt->n_parts > 0 || receipt->elements.size > 0;
}

static bool step_is_over(const struct operation_context *context) {
    const struct budget *budget = &context->keyspace->budget;
    return context->code != ERROR_NONE || context->entry_bytes + budget->row_bytes > STEP_BYTES ||
           budget->max_work - budget->total.work > STEP_WORK;
}

/* A refusal would lose the elements, so steps bound the cost instead of the request's budget. A
 * receipt that is not empty after this step expires at once, and the purge continues with it. */
static void return_receipt(struct operation *op, struct receipt_rows *rows) {
    struct receipt *receipt = &rows->receipt;
    struct machine_state *state = &op->context->catalog->state;
    op->context->keyspace->budget.total.max_bytes = INT64_MAX;
    while (has_elements(receipt) && !step_is_over(op->context)) {
        struct buffer part = {0};
        if (receipt->n_parts > 0) {
            receipt_rows_take_part(rows, &part);
        }
        return_elements(op, receipt, part.size > 0 ? buffer_slice(&part) : receipt->elements);
        receipt->elements.size = 0;
        buffer_free(&part);
    }
    if (has_elements(receipt)) {
        receipt->flags |= RECEIPT_RETURNS_AT_EXPIRY;
        state->garbage_ms = state->clock_ms + 1;
        receipt_rows_update(rows, state->garbage_ms);
    } else {
        receipt_rows_remove(rows);
    }
}

/* ---- settling ---- */

/* A gateway reuses an ID only after a confirmed delivery, so an earlier attempt never returns. */
static void settle(struct operation *op, struct receipt_rows *rows, uint64_t attempt,
                   uint64_t delivery) {
    bool returns = delivery == DELIVERY_UNKNOWN
                       ? (rows->receipt.flags & RECEIPT_RETURNS_AT_EXPIRY) != 0
                       : delivery != DELIVERY_CONFIRMED;
    if (returns && rows->receipt.attempt == attempt && has_elements(&rows->receipt)) {
        return_receipt(op, rows);
    } else if (delivery == DELIVERY_CANCELED && has_room(op, rows)) {
        /* This write may have overtaken the attempt, which an empty receipt will refuse. */
        receipt_rows_replace(rows, (struct receipt){.attempt = attempt},
                             op->context->now_ms + CANCELED_MS);
    } else {
        receipt_rows_remove(rows);
    }
}

/* A late renewal must not affect the receipt of the connection's next pop. */
static void renew(const struct operation *op, struct receipt_rows *rows, uint64_t attempt) {
    if (rows->receipt.attempt == attempt &&
        (rows->receipt.flags & RECEIPT_RETURNS_AT_EXPIRY) != 0) {
        receipt_rows_update(rows, op->context->now_ms + REDELIVER_AFTER_MS);
    }
}

void apply_settle_receipts(struct operation *op) {
    while (op->project != NULL && op->args.rest.size > 0) {
        struct receipt_rows rows;
        receipt_rows_open(&rows, op, next_arg(op));
        uint64_t attempt = next_number(op);
        uint64_t delivery = next_number(op);
        if (delivery == DELIVERY_PENDING) {
            renew(op, &rows, attempt);
        } else {
            settle(op, &rows, attempt, delivery);
        }
        receipt_rows_close(&rows);
    }
}

/* A receipt may have been replaced or removed since the leader listed it. */
void apply_expire_receipts(struct operation *op) {
    while (op->project != NULL && op->args.rest.size > 0) {
        struct receipt_rows rows;
        receipt_rows_open(&rows, op, next_arg(op));
        if (expiry_is_due(rows.head.expires_at_ms, op->context->catalog->state.clock_ms)) {
            settle(op, &rows, rows.receipt.attempt, DELIVERY_UNKNOWN);
        }
        receipt_rows_close(&rows);
    }
}
