/* Values that are numbers: INCR and its family. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/number.h"
#include "node/machine/types/float80.h"

/* The next argument is the limit on the value's size. */
static void store_text(struct operation *op, const struct key *key, const char *text) {
    struct slice value = slice_of(text);
    if (keyspace_check_size(op, value.size, next_number(op))) {
        keyspace_update(op, key, value);
    }
}

void apply_increment(struct operation *op) {
    struct buffer value = {0};
    const struct key key = keyspace_get(op, next_arg(op), &value);
    int64_t sum = 0;
    if (key.exists && !number_parse_integer(buffer_slice(&value), &sum)) {
        OP_REFUSE(op, REFUSAL_NOT_INTEGER);
    } else if (__builtin_add_overflow(sum, (int64_t)next_number(op), &sum)) {
        OP_REFUSE(op, REFUSAL_OVERFLOW);
    } else {
        char text[32];
        snprintf(text, sizeof text, "%" PRId64, sum);
        result_set_integer(op->result, sum);
        store_text(op, &key, text);
    }
    buffer_free(&value);
}

void apply_increment_float(struct operation *op) {
    struct buffer value = {0};
    const struct key key = keyspace_get(op, next_arg(op), &value);
    long double old = 0;
    long double added = 0;
    bool is_valid = (!key.exists || float80_parse(op, buffer_slice(&value), &old)) &&
                    float80_parse(op, next_arg(op), &added);
    long double sum = float80_add(op, old, added);
    if (!is_valid) {
        OP_REFUSE(op, REFUSAL_NOT_FLOAT);
    } else if (!isfinite(sum)) {
        OP_REFUSE(op, REFUSAL_NOT_FINITE);
    } else {
        char text[NUMBER_FLOAT_SIZE];
        float80_format(op, sum, text);
        op->result->kind = RESULT_BULK;
        buffer_put_text(&op->result->data, text);
        store_text(op, &key, text);
    }
    buffer_free(&value);
}
