/* Runs Lua 5.1 scripts with the functions, type conversions and error messages of Redis 7. No Lua
 * state is visible from one script to the next. */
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
    int version; /* RESP version of the reply */
};

struct interpreter *interpreter_new(struct stage *stage, size_t memory_max);
/* Runs the script and appends its RESP reply. */
void interpreter_run(struct interpreter *interpreter, const struct interpreter_call *call,
                     struct buffer *reply);
/* Returns true if `text` compiles. Otherwise appends the error to `reply`. */
bool interpreter_compiles(struct interpreter *interpreter, struct slice sha, struct slice text,
                          struct buffer *reply);
