/* Tokens of projects: what a client shows to work in a project. Each is known by a number and kept
 * as a salted hash; the secret itself is known to its holder only.
 *
 * All are in memory with their project, at most LIMIT_PROJECT_TOKENS each, and written through to
 * the table `tokens`. Expiry is a replicated event like that of keys: a token that has expired by
 * the shard's clock is removed by the next batch, and the leader's tick comes when one falls due.
 * If many expire at once, some stay for a few more batches, so users must check the expiry. */
#pragma once

#include "base/error.h"
#include "node/machine/token_table.h"

struct machine;

/* The project must have less than LIMIT_PROJECT_TOKENS and none of that id. */
void token_add(struct machine *machine, struct project *project, const struct token *token);
/* The token must be there. */
void token_remove(struct machine *machine, struct project *project, uint64_t id);
/* All of the project's. */
void token_remove_all(struct machine *machine, struct project *project);

/* Reads all from the file; the projects must be there. */
enum error_code tokens_load(struct machine *machine, struct error *error);
/* Removes what has expired at `now_ms`, MACHINE_PURGE_STEP tokens at most. *left_ms is the expiry
 * of the first that has expired and stays, 0 when none does. */
void tokens_purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms);
/* Of the first token to expire, 0 when none does. */
uint64_t tokens_next_expiry(struct machine *machine);
/* Compares the table with the memory; *next_expiry_ms is that of the table. */
enum error_code tokens_recount(struct machine *machine, uint64_t *next_expiry_ms,
                               struct error *error);
