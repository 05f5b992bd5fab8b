/* Replaces the keys of a project atomically, whatever their size.
 *
 * The client writes the new keys to staged databases, which nothing else can read. The commit then
 * clears each live database and lets it adopt the staged rows without touching them. A project has
 * at most one replacement, which is identified by a number that the client chooses.
 *
 * The replacement's lease is an expiring row with a u64 ID and a u8 that is 1 if the keys may
 * exceed the quota. Purging that row discards the staged keys of a client that has disappeared. */
#pragma once

#include "node/machine/exec/dispatch.h"

/* Runs a command of a transaction on the staged keys of replacement `id`, or on the live keys if
 * `id` is 0. */
void stage_run(struct operation_context *context, uint64_t id, const struct command *command,
               struct result *result);
/* Returns the `id` for the commands that follow. It does not depend on the command's result, so the
 * writes after a refused STAGE USE can never reach the live keys. */
uint64_t stage_after(uint64_t id, const struct command *command);
