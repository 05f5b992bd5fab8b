/* Runs Lua 5.1 scripts with the functions, type conversions and error messages of Redis 7. No Lua
 * state is visible from one script to the next. */
#pragma once

#include "node/sandbox/engine/stage.h"

struct interpreter;

struct interpreter *interpreter_new(struct stage *stage, size_t memory_max);
/* Seeds math.random(), which would otherwise be the same in all sandboxes. */
void interpreter_seed(struct interpreter *interpreter, uint64_t seed);
/* Discards the Lua state and returns true if it is too large for an idle process. */
bool interpreter_trim(struct interpreter *interpreter);
/* Runs or loads the script, whose source the call must have, and appends its RESP reply. Returns
 * false if the source does not compile. */
bool interpreter_run(struct interpreter *interpreter, const struct script_call *call,
                     struct buffer *reply);
