/* The commands that only hashes have. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/number.h"
#include "node/machine/types/float80.h"
#include "node/machine/types/range.h"

void apply_hset(struct operation *op) {
    struct members hash;
    if (!members_open(op, next_arg(op), &hash)) {
        return;
    }
    int64_t added = 0;
    while (op->args.rest.size > 0) {
        struct slice name = next_arg(op);
        added += tree_put(hash.tree, name, next_arg(op));
    }
    if (!has_flag(op, REPLY_OK)) {
        result_set_integer(op->result, added);
    }
    collection_notify(hash.collection, "hset");
}

void read_hgetall(struct operation *op) {
    struct members hash;
    if (!members_open(op, next_arg(op), &hash)) {
        return;
    }
    const struct range all = range_of_indexes(hash.tree, 0, -1);
    if (has_flag(op, REPLY_WITH_VALUES)) {
        (void)range_reply(op, &all, RESULT_TAG_MAP, SHOW_KEY | SHOW_VALUE, "HSCAN");
    } else {
        unsigned shown = has_flag(op, REPLY_ONLY_VALUES) ? SHOW_VALUE : SHOW_KEY;
        (void)range_reply(op, &all, RESULT_TAG_ARRAY, shown, "HSCAN");
    }
}

/* ---- single fields ---- */

struct field {
    struct members hash;
    struct slice name;
    struct slice value;
    bool exists;
};

/* Reads a key and a field from the arguments. Returns false if the command has been refused. */
static bool next_field(struct operation *op, struct field *field) {
    struct element element;
    if (!members_open(op, next_arg(op), &field->hash)) {
        return false;
    }
    field->name = next_arg(op);
    field->exists = tree_find(field->hash.tree, field->name, &element);
    field->value = element.value;
    return true;
}

void read_hget(struct operation *op) {
    struct field field;
    if (next_field(op, &field)) {
        (void)range_reply_one(op, field.exists, &field.value);
    }
}

void read_hstrlen(struct operation *op) {
    struct field field;
    if (next_field(op, &field)) {
        result_set_integer(op->result, (int64_t)field.value.size);
    }
}

void apply_hsetnx(struct operation *op) {
    struct field field;
    if (next_field(op, &field)) {
        bool is_added = !field.exists && tree_put(field.hash.tree, field.name, next_arg(op));
        members_reply_and_notify(op, field.hash.collection, is_added, "hset");
    }
}

/* The next argument is the limit on the value's size. */
static void store_sum(struct operation *op, const struct field *field, const char *text,
                      const char *event) {
    if (keyspace_check_size(op, strlen(text), next_number(op))) {
        (void)tree_put(field->hash.tree, field->name, slice_of(text));
        collection_notify(field->hash.collection, event);
    }
}

void apply_hincrby(struct operation *op) {
    struct field field;
    int64_t sum = 0;
    if (!next_field(op, &field)) {
        return;
    }
    if (field.exists && !number_parse_integer(field.value, &sum)) {
        OP_REFUSE(op, REFUSAL_FIELD_NOT_INTEGER);
    } else if (__builtin_add_overflow(sum, (int64_t)next_number(op), &sum)) {
        OP_REFUSE(op, REFUSAL_OVERFLOW);
    } else {
        char text[NUMBER_TEXT_SIZE];
        snprintf(text, sizeof text, "%" PRId64, sum);
        result_set_integer(op->result, sum);
        store_sum(op, &field, text, "hincrby");
    }
}

void apply_hincrbyfloat(struct operation *op) {
    struct operation ahead = *op; /* Redis checks the increment before the key's type. */
    struct field field;
    long double old = 0, added;
    (void)next_arg(&ahead);
    (void)next_arg(&ahead);
    if (!float80_parse(op, next_arg(&ahead), &added) || !isfinite(added)) {
        OP_REFUSE(op, REFUSAL_INFINITE_INCREMENT);
        return;
    }
    if (!next_field(op, &field)) {
        return;
    }
    op->args = ahead.args;
    bool is_valid = !field.exists || float80_parse(op, field.value, &old);
    long double sum = float80_add(op, old, added);
    if (!is_valid) {
        OP_REFUSE(op, REFUSAL_FIELD_NOT_FLOAT);
    } else if (!isfinite(sum)) {
        OP_REFUSE(op, REFUSAL_NOT_FINITE);
    } else {
        char text[NUMBER_FLOAT_SIZE];
        float80_format(op, sum, text);
        result_set_bulk(op->result, slice_of(text));
        store_sum(op, &field, text, "hincrbyfloat");
    }
}
