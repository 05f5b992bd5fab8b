/* Derives hits and misses from results, so that they are counted once, at the client's node. */
#pragma once

#include "node/router/op.h"

struct lookups {
    uint64_t hits;
    uint64_t misses;
};

struct lookups lookups_examine(const struct op *op, const struct result *result);

static inline struct lookups lookups_of(const struct op *op, const struct result *result) {
    if (command_is(buffer_slice(&op->command), COMMAND_GET)) {
        return (struct lookups){result->kind == RESULT_BULK, result->kind == RESULT_NIL};
    }
    if (result->kind == RESULT_OK || (op->is_write && result->kind == RESULT_INTEGER)) {
        return (struct lookups){0};
    }
    return lookups_examine(op, result);
}
