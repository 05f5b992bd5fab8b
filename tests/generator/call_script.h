/* The script `call`, for tests that run the script engine without Lua. */
#pragma once

#include "node/sandbox/engine/stage.h"

/* Runs the words as commands that are separated by `;`. Like redis.call(), it stops at an error.
 * Returns the last reply. Unless `on_success` is NULL, it receives each command that succeeds. */
struct slice call_script_run(struct stage *stage, const struct slice *words, unsigned n,
                             void (*on_success)(const struct slice *argv, unsigned argc));
