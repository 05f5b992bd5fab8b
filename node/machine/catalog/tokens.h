/* Project tokens, which clients present to access a project. A token has a numeric ID and is stored
 * as a salted hash, so only its holder knows the secret.
 *
 * Each project holds up to LIMIT_PROJECT_TOKENS in memory, and they are also stored in the table
 * `tokens`. Expiry is replicated, as for keys: the next batch removes a token that has expired by
 * the shard's clock, and the leader proposes a tick when one is due. If many expire at once, some
 * remain for a few more batches, so callers must check the expiry time. */
#pragma once

#include "node/machine/catalog/catalog.h"

/* The project must have fewer than LIMIT_PROJECT_TOKENS, and none with this ID. */
void token_add(struct catalog *catalog, struct project *project, const struct token *token);
/* Like token_add(), for a token that the database and the shard's digest already include. */
void token_load(struct catalog *catalog, struct project *project, const struct token *token);
/* The token must exist. Commands use keyspace_revoke_token(), which also informs subscribers. */
void token_remove(struct catalog *catalog, struct project *project, uint64_t id);
/* Returns the user's project that has this token, or NULL. `name_hash` is the low half of its
 * digest_seed(). */
const struct project *token_owner(const struct catalog *catalog, uint32_t name_hash, uint64_t id);
/* Returns the earliest expiry of an existing token, or NULL. */
const struct token_expiry *tokens_first_expiring(struct catalog *catalog);
