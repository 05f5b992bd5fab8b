/* The tokens that a multiplexed connection has verified, so that a new lane needs no login.
 *
 * An entry grants no more than an ordinary connection keeps after AUTH: the shard still checks the
 * token's ID with every operation. The cache belongs to one connection, so a revoked token cannot
 * be used to log in on another. */
#pragma once

#include "base/hash_table.h"
#include "base/list.h"
#include "node/sessions/auth/credentials.h"

enum { TOKEN_CACHE_MAX = 16384 }; /* Beyond this, the least recently used token is forgotten. */

struct verified_token {
    uint64_t id;
    uint8_t digest[SECRET_DIGEST_SIZE];
    uint64_t login_index; /* a log index at which the token was valid */
    bool may_write;
    bool is_confirmed; /* by the shard's leader, rather than by any replica */
};

struct token_cache {
    struct hash_table by_id;
    struct list_node by_use; /* least recently used first */
};

void token_cache_init(struct token_cache *cache);
void token_cache_free(struct token_cache *cache);
void token_cache_put(struct token_cache *cache, struct slice project,
                     const struct verified_token *token);
/* Returns NULL unless this secret was verified for this project. The result is valid until the
 * cache changes. */
const struct verified_token *token_cache_find(struct token_cache *cache, struct slice project,
                                              struct slice secret);
void token_cache_forget(struct token_cache *cache, uint64_t id);
