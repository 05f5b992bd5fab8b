/* Commands that apply to keys of any type. */
#include "base/limits.h"
#include "base/number.h"
#include "node/machine/keyspace/keyspace.h"

void apply_delete(struct operation *op) {
    /* Deletions cannot be undone, and the tombstones of a long command may exceed the budget. */
    if (op->command->n_args > LIMIT_RESP_ARGS && !keyspace_admit_deletions(op)) {
        return;
    }
    result_set_integer(op->result, 0);
    for (uint32_t i = 0; i < op->command->n_args; i++) {
        const struct key key = keyspace_find(op, next_arg(op));
        op->result->integer += key.exists;
        keyspace_delete(op, &key);
    }
}

void apply_rename(struct operation *op) {
    const struct key from = keyspace_find(op, next_arg(op));
    const struct key to = keyspace_find(op, next_arg(op));
    bool only_new = has_flag(op, COMMAND_FLAG_NX);
    bool moves = !slice_equal(from.name, to.name) && !(only_new && to.exists);
    if (only_new) {
        result_set_integer(op->result, moves);
    }
    if (!from.exists) {
        OP_REFUSE(op, REFUSAL_NO_KEY);
    } else if (moves) {
        keyspace_copy(op, &from, op, &to, true);
    }
}

static void copy_key(struct operation *op, const struct key *from, struct operation *target) {
    const struct key to = keyspace_find(target, next_arg(op));
    bool is_same = target->project == op->project && slice_equal(from->name, to.name);
    bool copies = from->exists && !is_same && (!to.exists || has_flag(op, COMMAND_FLAG_REPLACE));
    result_set_integer(op->result, copies);
    if (copies) {
        keyspace_copy(op, from, target, &to, has_flag(op, COMMAND_FLAG_MOVE));
    }
}

void apply_copy(struct operation *op) {
    const struct key from = keyspace_find(op, next_arg(op));
    copy_key(op, &from, op);
}

void apply_copy_to_database(struct operation *op) {
    const struct key from = keyspace_find(op, next_arg(op));
    uint64_t database = next_number(op);
    result_set_integer(op->result, 0);
    if (database >= LIMIT_DATABASES) {
        OP_REFUSE(op, REFUSAL_DATABASE);
    } else if (from.exists) {
        struct operation target = keyspace_in_database(op, (unsigned)database);
        copy_key(op, &from, &target);
    }
}

/* ---- expiry ---- */

/* A key without an expiry time compares as if its TTL were infinite. */
static bool may_expire(const struct operation *op, const struct key *key, uint64_t expires_at_ms) {
    uint64_t old_ms = key->expires_at_ms != 0 ? key->expires_at_ms : UINT64_MAX;
    return !has_flag(op, key->expires_at_ms != 0 ? COMMAND_FLAG_NX : COMMAND_FLAG_XX) &&
           !(has_flag(op, COMMAND_FLAG_GT) && expires_at_ms <= old_ms) &&
           !(has_flag(op, COMMAND_FLAG_LT) && expires_at_ms >= old_ms);
}

void apply_expire(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    uint64_t expires_at_ms;
    result_set_integer(op->result, 0);
    if (key.exists && keyspace_requested_expiry(op, "expire", &expires_at_ms) &&
        may_expire(op, &key, expires_at_ms)) {
        result_set_integer(op->result, 1);
        keyspace_expire(op, &key, expires_at_ms);
    }
}

void apply_persist(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    result_set_integer(op->result, key.expires_at_ms != 0);
    keyspace_expire(op, &key, 0);
}

static void reply_time(struct operation *op, int64_t ms) {
    bool rounds = ms > 0 && has_flag(op, COMMAND_FLAG_ROUND_S);
    result_set_integer(op->result, rounds ? ms / 1000 + (ms % 1000 >= 500) : ms);
}

void read_ttl(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    reply_time(op, keyspace_ttl_ms(op, &key));
}

void read_expiry_time(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    reply_time(op, key.expires_at_ms != 0 ? (int64_t)key.expires_at_ms : keyspace_ttl_ms(op, &key));
}

/* ---- metadata ---- */

void read_exists(struct operation *op) {
    result_set_integer(op->result, 0);
    for (uint32_t i = 0; i < op->command->n_args; i++) {
        op->result->integer += keyspace_find(op, next_arg(op)).exists;
    }
}

void read_versions(struct operation *op) {
    op->result->kind = RESULT_INTEGERS;
    for (uint32_t i = 0; i < op->command->n_args; i++) {
        buffer_put_u64(&op->result->data, keyspace_find(op, next_arg(op)).version);
    }
}

void read_type(struct operation *op) {
    op->result->kind = RESULT_STATUS;
    const struct key key = keyspace_find(op, next_arg(op));
    buffer_put_text(&op->result->data, key.exists ? key_type_name(key.type) : "none");
}

/* Returns the name of Redis's compact encoding for a collection that fits in one row. */
static const char *collection_encoding(const struct key *key) {
    switch (key->type) {
    case KEY_LIST:
        return "quicklist";
    case KEY_SET:
        return "hashtable";
    case KEY_HASH:
        return key->has_pages ? "hashtable" : "listpack";
    case KEY_ZSET:
        return key->has_pages ? "skiplist" : "listpack";
    default:
        return key_type_name(key->type);
    }
}

/* Returns the encoding that Redis would use for the value. */
static const char *encoding_of(struct operation *op, const struct key *key) {
    enum { INTEGER_LENGTH_MAX = 20, EMBSTR_LENGTH_MAX = 44 };
    struct buffer value = {0};
    int64_t number;
    bool is_integer = key->size <= INTEGER_LENGTH_MAX &&
                      keyspace_get(op, key->name, &value).exists &&
                      number_parse_integer(buffer_slice(&value), &number);
    buffer_free(&value);
    return is_integer ? "int" : key->size <= EMBSTR_LENGTH_MAX ? "embstr" : "raw";
}

void read_inspect(struct operation *op) {
    const struct key key = keyspace_find(op, next_arg(op));
    uint64_t aspect = next_number(op);
    if (!key.exists) {
        op->result->kind = RESULT_NIL;
    } else if (aspect == COMMAND_ASPECT_ENCODING) {
        op->result->kind = RESULT_BULK;
        buffer_put_text(&op->result->data,
                        key.type == KEY_STRING ? encoding_of(op, &key) : collection_encoding(&key));
    } else if (aspect == COMMAND_ASPECT_REFCOUNT || aspect == COMMAND_ASPECT_IDLETIME) {
        result_set_integer(op->result, aspect == COMMAND_ASPECT_REFCOUNT);
    } else if (aspect == COMMAND_ASPECT_MEMORY) {
        result_set_integer(op->result, (int64_t)key_usage(&key));
    } else if (aspect == COMMAND_ASPECT_FREQ) {
        OP_REFUSE(op, REFUSAL_NO_LFU);
    } else {
        OP_REFUSE(op, REFUSAL_KEY_ATTRIBUTE, .numbers = {aspect});
    }
}
