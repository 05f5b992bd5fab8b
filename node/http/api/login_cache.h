/* Remembers successful logins for a few seconds, so that a data request needs no AUTH, which costs
 * a linearizable read. Revocation is still immediate: the shard checks the token's ID with every
 * operation, and a named credential is looked up for every session. Requests that run no operation
 * must therefore not use the cache. It stores no secrets. Pure. */
#pragma once

#include "node/http/server/pass.h"

enum { LOGIN_CACHE_MS = 10000 };

struct login_cache;

struct login_attempt {
    const char *peer; /* its port is ignored */
    struct slice user;
    bool omits_user; /* The token selects the project, whatever `user` is. */
    struct slice secret;
    unsigned generation; /* of the secret files when the attempt began */
    uint64_t now_ms;
};

/* Free it with mem_free(). */
struct login_cache *login_cache_new(void);
/* A wrong secret evicts the entry, so the cache is no way around the limit on failed logins. */
bool login_cache_find(struct login_cache *cache, const struct login_attempt *attempt,
                      struct identity *who);
void login_cache_add(struct login_cache *cache, const struct login_attempt *attempt,
                     const struct identity *who);
void login_cache_remove(struct login_cache *cache, const struct login_attempt *attempt);
