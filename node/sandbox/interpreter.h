/* Runs scripts in Lua 5.1 as Redis 7 does, with its functions, conversions and words for errors.
 * What a script sets anywhere but in keys is gone when it ends. */
#pragma once

#include "node/sandbox/stage.h"

struct interpreter;

/* A call of a script. */
struct interpreter_call {
    struct slice text;
    struct slice sha; /* SHA-1 of the text in hexadecimal digits */
    const struct slice *keys;
    uint32_t n_keys;
    const struct slice *args;
    uint32_t n_args;
    int version; /* of RESP, for the reply */
};

struct interpreter *interpreter_new(struct stage *stage, size_t memory_max);
/* Appends the reply. */
void interpreter_run(struct interpreter *interpreter, const struct interpreter_call *call,
                     struct buffer *reply);
/* Whether the text is Lua; otherwise appends the error. */
bool interpreter_compiles(struct interpreter *interpreter, struct slice sha, struct slice text,
                          struct buffer *reply);
