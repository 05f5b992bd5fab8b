/* Commands on strings. */
#include <stdlib.h>

#include "base/limits.h"
#include "node/machine/keyspace/keyspace.h"

/* ---- whole values ---- */

/* Makes the key's value, or nil, the result. */
static inline struct key reply_value(struct operation *op, struct slice name) {
    const struct key key = keyspace_get(op, name, &op->result->data);
    op->result->kind = key.exists ? RESULT_BULK : RESULT_NIL;
    return key;
}

void read_get(struct operation *op) {
    (void)reply_value(op, next_arg(op));
}

void apply_getdel(struct operation *op) {
    const struct key key = reply_value(op, next_arg(op));
    if (keyspace_reserve_result(op)) {
        keyspace_delete(op, &key);
    }
}

void apply_getex(struct operation *op) {
    const struct key key = reply_value(op, next_arg(op));
    uint64_t expires_at_ms;
    if (key.exists && keyspace_reserve_result(op) &&
        keyspace_requested_expiry(op, "getex", &expires_at_ms)) {
        keyspace_expire(op, &key, expires_at_ms);
    }
}

/* A collection has a version but no value. Older clients end their watches after an error. */
void read_version(struct operation *op) {
    struct buffer value = {0};
    const struct key key = keyspace_get_any(op, next_arg(op), &value);
    op->result->kind = RESULT_NIL;
    if (key.exists) {
        result_begin_array(op->result, 2);
        if (key.type == KEY_STRING) {
            result_add_bulk(op->result, buffer_slice(&value));
        } else {
            result_add_nil(op->result);
        }
        result_add_integer(op->result, (int64_t)key.version);
    }
    buffer_free(&value);
}

/* Evaluates IFVER or IFEQ, if given. The stored value is read only if it could be equal. */
static inline bool condition_holds(struct operation *op, const struct key *key) {
    if (!has_flag(op, COMMAND_FLAG_IFEQ)) {
        return !has_flag(op, COMMAND_FLAG_IFVER) || key->version == next_number(op);
    }
    struct slice wanted = next_arg(op);
    struct buffer value = {0};
    bool holds = key->type == KEY_STRING && key->size == wanted.size &&
                 keyspace_get(op, key->name, &value).exists &&
                 slice_equal(buffer_slice(&value), wanted);
    buffer_free(&value);
    return holds;
}

void read_check(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    result_set_integer(op->result, condition_holds(op, &key));
}

void apply_delete_matching(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    bool deletes = key.exists && condition_holds(op, &key);
    result_set_integer(op->result, deletes);
    if (deletes) {
        keyspace_delete(op, &key);
    }
}

void apply_set(struct operation *op) {
    struct slice name = next_arg(op);
    struct slice value = next_arg(op);
    bool returns_old = has_flag(op, COMMAND_FLAG_GET);
    const struct key key = returns_old ? reply_value(op, name) : keyspace_find(op, name);
    if (returns_old && !keyspace_reserve_result(op)) {
        return;
    }
    bool sets =
        !has_flag(op, key.exists ? COMMAND_FLAG_NX : COMMAND_FLAG_XX) && condition_holds(op, &key);
    if (has_flag(op, COMMAND_FLAG_COUNT)) {
        result_set_integer(op->result, sets);
    } else if (!sets && !returns_old) {
        op->result->kind = RESULT_NIL;
    }
    uint64_t expires_at_ms;
    if (sets && has_flag(op, COMMAND_FLAG_KEEPTTL)) {
        keyspace_update(op, &key, value);
    } else if (sets && keyspace_requested_expiry(op, "set", &expires_at_ms)) {
        keyspace_set(op, &key, value, expires_at_ms);
    }
}

/* ---- ranges ---- */

void read_strlen(struct operation *op) {
    result_set_integer(op->result, (int64_t)keyspace_get(op, next_arg(op), NULL).size);
}

/* Resolves an index that may count from the end. */
static int64_t position_of(int64_t index, int64_t size) {
    return index >= 0 ? index : index < -size ? 0 : index + size;
}

void read_getrange(struct operation *op) {
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    int64_t size = (int64_t)key.size;
    int64_t first = (int64_t)next_number(op);
    int64_t last = (int64_t)next_number(op);
    /* As in Redis, a reversed range of negative indexes is empty before any clamping. */
    bool is_reversed = first < 0 && first > last;
    int64_t from = position_of(first, size);
    int64_t to = position_of(last, size);
    to = to < size ? to : size - 1;
    op->result->kind = RESULT_BULK;
    if (!is_reversed && from <= to) {
        size_t length = (size_t)(to - from) + 1;
        struct slice value = keyspace_view(op, &key, length);
        if (value.size > 0) {
            keyspace_reserve_value(op, &op->result->data, length);
            buffer_append(&op->result->data, value.data + from, length);
        }
    }
}

/* Writes `patch` at `offset`, and pads a shorter value with zeros. The next argument is the limit
 * on the value's size, and the result is its new size. */
static void write_range(struct operation *op, const struct key *key, uint64_t offset,
                        struct slice patch) {
    uint64_t end = offset > UINT64_MAX - patch.size ? UINT64_MAX : offset + patch.size;
    uint64_t size = end > key->size ? end : key->size;
    if (!keyspace_check_size(op, size, next_number(op))) {
        return;
    }
    result_set_integer(op->result, (int64_t)size);
    uint8_t *value = keyspace_edit(op, key, size);
    if (value != NULL && patch.size > 0) {
        keyspace_save_bytes(op, value + offset, patch.size);
        memcpy(value + offset, patch.data, patch.size);
    }
}

void apply_append(struct operation *op) {
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    write_range(op, &key, key.size, next_arg(op));
}

void apply_setrange(struct operation *op) {
    const struct key key = keyspace_get(op, next_arg(op), NULL);
    uint64_t offset = next_number(op);
    struct slice patch = next_arg(op);
    result_set_integer(op->result, (int64_t)key.size);
    if (patch.size > 0) {
        write_range(op, &key, offset, patch);
    }
}

/* ---- several keys ---- */

static void reply_values(struct operation *op, bool with_metadata) {
    struct result *result = op->result;
    struct buffer value = {0};
    result_begin_array(result, op->command->n_args);
    for (uint32_t i = 0; i < op->command->n_args && result->kind != RESULT_ERROR; i++) {
        const struct key key = keyspace_get_any(op, next_arg(op), &value);
        if (result->data.size + value.size > LIMIT_REPLY_SIZE) {
            OP_REFUSE(op, REFUSAL_MGET_SIZE, .numbers = {LIMIT_REPLY_SIZE});
        } else if (with_metadata && key.type != KEY_STRING) {
            OP_REFUSE(op, REFUSAL_WRONG_TYPE);
        } else if (!key.exists || key.type != KEY_STRING) {
            result_add_nil(result);
        } else if (with_metadata) {
            result_add_array(result, 3);
            result_add_bulk(result, buffer_slice(&value));
            result_add_integer(result, (int64_t)key.version);
            result_add_integer(result, (int64_t)key.expires_at_ms);
        } else {
            result_add_bulk(result, buffer_slice(&value));
        }
    }
    buffer_free(&value);
}

void read_many(struct operation *op) {
    reply_values(op, false);
}

void read_rows(struct operation *op) {
    reply_values(op, true);
}

struct pair {
    struct slice key;
    struct slice value;
};

/* Orders by key, and then by position in the command. */
static int compare_pairs(const void *a, const void *b) {
    struct slice x = ((const struct pair *)a)->key;
    struct slice y = ((const struct pair *)b)->key;
    int order = slice_compare(x, y);
    return order != 0 ? order : (x.data > y.data) - (x.data < y.data);
}

/* Redis notifies in the order of the arguments. That takes a second event per key, which could
 * overflow the change feed if the command is large. */
static bool needs_own_notifications(const struct pair *pairs, uint32_t n) {
    enum { PAIRS_MAX = 100 };
    for (uint32_t i = 1; i < n && n <= PAIRS_MAX; i++) {
        if (slice_compare(pairs[i - 1].key, pairs[i].key) >= 0) {
            return true;
        }
    }
    return false;
}

static void notify_pairs(struct operation *op) {
    for (op->args = reader_make(op->command->args); op->args.rest.size > 0; (void)next_arg(op)) {
        keyspace_notify(op, MACHINE_EVENT_SET, next_arg(op));
    }
}

/* Watches get the events in key order. For a repeated key, the last value wins. */
void apply_set_many(struct operation *op) {
    uint32_t n = op->command->n_args / 2;
    struct pair *pairs = mem_zalloc(n, sizeof *pairs);
    for (uint32_t i = 0; i < n; i++) {
        pairs[i].key = next_arg(op);
        pairs[i].value = next_arg(op);
    }
    bool notifies = needs_own_notifications(pairs, n);
    if (notifies) {
        keyspace_take_notifications(op);
    }
    qsort(pairs, n, sizeof *pairs, compare_pairs);
    bool is_blocked = false;
    keyspace_begin(op, BATCH_EXPIRES_AT_ONCE);
    for (uint32_t i = 0; i < n && op->result->kind != RESULT_ERROR; i++) {
        if (i + 1 == n || !slice_equal(pairs[i].key, pairs[i + 1].key)) {
            const struct key key = keyspace_find(op, pairs[i].key);
            is_blocked = is_blocked || (key.exists && has_flag(op, COMMAND_FLAG_NX));
            keyspace_set(op, &key, pairs[i].value, 0);
        }
    }
    mem_free(pairs);
    if (has_flag(op, COMMAND_FLAG_NX) && op->result->kind != RESULT_ERROR) {
        result_set_integer(op->result, !is_blocked);
    }
    if (is_blocked) {
        keyspace_abort(op);
    } else if (keyspace_commit(op) && notifies) {
        notify_pairs(op);
    }
}
