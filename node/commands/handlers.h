/* Declares the handler of each command, and includes what handlers need. */
#pragma once

#include "node/commands/args.h"
#include "node/commands/submit.h"

#define RUNS(function) void function(struct call *call);
#define PARSES(kind, function) RUNS(function)
#define PARSES_WITH(kind, flags, handler) RUNS(handler)
#define SUBMITS(kind, flags)
#define NEEDS_SUBCOMMAND
#define COMMAND(name, arity, flags, keys, syntax, summary, binding) binding
#include "protocol/commands/all.def"
#undef RUNS
#undef PARSES
#undef PARSES_WITH
#undef SUBMITS
#undef NEEDS_SUBCOMMAND
