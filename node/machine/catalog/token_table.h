/* The in-memory table of project tokens (see node/machine/catalog/tokens.h). It performs no I/O. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "node/machine/codec/command.h"

struct project;

/* The role of a named credential. These numbers are stored, and follow enum command_access. */
enum credential_role {
    CREDENTIAL_ADMIN = 3,
    CREDENTIAL_PLATFORM = 4,
    CREDENTIAL_BACKUP = 5,
    CREDENTIAL_MONITOR = 6
};

static inline bool credential_role_is_valid(uint64_t role) {
    return role >= CREDENTIAL_ADMIN && role <= CREDENTIAL_MONITOR;
}

struct token {
    uint64_t id;
    uint64_t created_ms;    /* cluster time */
    uint64_t expires_at_ms; /* cluster time, 0: never */
    uint8_t access;         /* enum command_access or credential_role */
    uint8_t salt[COMMAND_SALT_SIZE];
    uint8_t hash[COMMAND_HASH_SIZE]; /* token_hash() of salt and secret's digest */
};

/* An entry of the expiry heap. The token may have been removed since. */
struct token_expiry {
    uint64_t at_ms;
    uint64_t project;
    uint64_t token;
};

/* A zeroed struct is a valid, empty table. */
struct tokens {
    uint64_t digest;           /* sum over all tokens of the shard */
    struct token_expiry *heap; /* earliest first; may include removed tokens */
    size_t heap_count;
    size_t heap_capacity;
    size_t n_expiring; /* existing tokens that have an expiry time */
};

/* SHA-256 of salt and the secret's digest. */
void token_hash(const uint8_t salt[COMMAND_SALT_SIZE], struct slice secret_digest,
                uint8_t hash[COMMAND_HASH_SIZE]);

/* Whether the secret is that of the token, in constant time. A NULL token matches nothing. */
bool token_matches(const struct token *token, struct slice secret_digest);

/* Whether a token of this project can have this access. */
bool token_access_is_valid(struct slice project, uint64_t access);

/* What a token adds to the shard's digest; `seed` is its project's. */
uint64_t token_digest(uint64_t seed, const struct token *token);

/* Returns the token's position in the project's array, or its insertion point. */
size_t token_index(const struct project *project, uint64_t id);
/* NULL when the project is NULL or has no such token. Valid until a token is added or removed. */
const struct token *token_find(const struct project *project, uint64_t id);
