/* Tokens of projects in memory; what they are is told in node/machine/tokens.h. Pure. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "node/machine/command.h"

struct project;

struct token {
    uint64_t id;
    uint64_t created_ms;    /* cluster time */
    uint64_t expires_at_ms; /* cluster time, 0: never */
    uint8_t access;         /* enum command_access */
    uint8_t salt[COMMAND_SALT_SIZE];
    uint8_t hash[COMMAND_HASH_SIZE]; /* token_hash() of salt and secret's digest */
};

/* When a token expires, if it is still there then. */
struct token_expiry {
    uint64_t at_ms;
    uint64_t project;
    uint64_t token;
};

/* A zeroed struct is a valid, empty table. */
struct tokens {
    uint64_t digest;           /* sum over all tokens of the shard */
    struct token_expiry *heap; /* earliest first; also of tokens that are gone */
    size_t heap_count;
    size_t heap_capacity;
    size_t n_expiring; /* tokens that are there and expire */
};

void tokens_free(struct tokens *tokens);

/* SHA-256 of salt and the secret's digest. */
void token_hash(const uint8_t salt[COMMAND_SALT_SIZE], struct slice secret_digest,
                uint8_t hash[COMMAND_HASH_SIZE]);

/* What a token adds to the shard's digest; `seed` is its project's. */
uint64_t token_digest(uint64_t seed, const struct token *token);

/* Place of the token among the project's, or where it would be. */
size_t token_place(const struct project *project, uint64_t id);
/* NULL when the project is NULL or has no such token. Valid until a token is added or removed. */
const struct token *token_find(const struct project *project, uint64_t id);
