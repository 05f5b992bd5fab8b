#include "node/machine/catalog/token_table.h"

#include <assert.h>
#include <openssl/crypto.h>
#include <openssl/sha.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/projects.h"
#include "node/machine/codec/project_name.h"

static_assert(COMMAND_HASH_SIZE == SHA256_DIGEST_LENGTH, "hashes are SHA-256");

void token_hash(const uint8_t salt[COMMAND_SALT_SIZE], struct slice secret_digest,
                uint8_t hash[COMMAND_HASH_SIZE]) {
    uint8_t bytes[COMMAND_SALT_SIZE + COMMAND_HASH_SIZE];
    ASSERT(secret_digest.size == COMMAND_HASH_SIZE);
    memcpy(bytes, salt, COMMAND_SALT_SIZE);
    memcpy(bytes + COMMAND_SALT_SIZE, secret_digest.data, COMMAND_HASH_SIZE);
    (void)SHA256(bytes, sizeof bytes, hash);
}

bool token_matches(const struct token *token, struct slice secret_digest) {
    static const struct token missing;
    const struct token *compared = token != NULL ? token : &missing;
    uint8_t hash[COMMAND_HASH_SIZE];
    token_hash(compared->salt, secret_digest, hash);
    return CRYPTO_memcmp(hash, compared->hash, sizeof hash) == 0 && token != NULL;
}

bool token_access_is_valid(struct slice project, uint64_t access) {
    if (project_kind_of(project) == PROJECT_OF_CREDENTIALS) {
        return credential_role_is_valid(access);
    }
    return access == COMMAND_ACCESS_READONLY || access == COMMAND_ACCESS_READWRITE;
}

uint64_t token_digest(uint64_t seed, const struct token *token) {
    struct buffer bytes = {0};
    buffer_put_u64(&bytes, token->id);
    buffer_put_u64(&bytes, token->created_ms);
    buffer_put_u64(&bytes, token->expires_at_ms);
    buffer_put_u8(&bytes, token->access);
    buffer_append(&bytes, token->salt, sizeof token->salt);
    buffer_append(&bytes, token->hash, sizeof token->hash);
    uint64_t digest = digest_mix(digest_bytes(seed, buffer_slice(&bytes)));
    buffer_free(&bytes);
    return digest;
}

size_t token_index(const struct project *project, uint64_t id) {
    size_t low = 0;
    LOWER_BOUND(low, project->n_tokens, i, project->tokens[i].id < id);
    return low;
}

const struct token *token_find(const struct project *project, uint64_t id) {
    if (project == NULL) {
        return NULL;
    }
    size_t at = token_index(project, id);
    return at < project->n_tokens && project->tokens[at].id == id ? &project->tokens[at] : NULL;
}
