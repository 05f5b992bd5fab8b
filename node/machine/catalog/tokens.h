/* Project tokens, which clients present to access a project. A token has a numeric ID and is stored
 * as a salted hash, so only its holder knows the secret.
 *
 * Each project holds up to LIMIT_PROJECT_TOKENS in memory, and they are also stored in the table
 * `tokens`. Expiry is replicated, as for keys: the next batch removes a token that has expired by
 * the shard's clock, and the leader proposes a tick when one is due. If many expire at once, some
 * remain for a few more batches, so callers must check the expiry time. */
#pragma once

#include "base/error.h"
#include "node/machine/catalog/token_table.h"

struct machine;

/* The project must have less than LIMIT_PROJECT_TOKENS and none of that id. */
void token_add(struct machine *machine, struct project *project, const struct token *token);
/* The token must be there. */
void token_remove(struct machine *machine, struct project *project, uint64_t id);
void token_remove_all(struct machine *machine, struct project *project);

/* Loads all tokens from the database. The projects must already be loaded. */
enum error_code tokens_load(struct machine *machine, struct error *error);
/* Removes up to MACHINE_PURGE_STEP tokens that have expired at `now_ms`. Sets *left_ms to the
 * expiry time of the first expired token that remains, or to 0. */
void tokens_purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms);
/* Returns the earliest expiry time of any token, or 0 if none expires. */
uint64_t tokens_next_expiry(struct machine *machine);
/* Compares the stored tokens with those in memory. *next_expiry_ms is the earliest stored
 * expiry. */
enum error_code tokens_recount(struct machine *machine, uint64_t *next_expiry_ms,
                               struct error *error);
