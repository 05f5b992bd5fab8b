#include "node/sessions/auth/token_cache.h"

#include <openssl/crypto.h>

#include "base/mem.h"

struct entry {
    struct hash_node node; /* The server draws token IDs at random, so each is its own hash. */
    struct list_node link;
    struct verified_token token;
    size_t project_size;
    uint8_t project[];
};

static void remove_entry(struct token_cache *cache, struct entry *entry) {
    hash_table_remove(&cache->by_id, &entry->node);
    list_remove(&entry->link);
    mem_free(entry);
}

void token_cache_init(struct token_cache *cache) {
    cache->by_id = (struct hash_table){0};
    list_init(&cache->by_use);
}

void token_cache_free(struct token_cache *cache) {
    LIST_EACH_SAFE(struct entry, entry, &cache->by_use, link) {
        remove_entry(cache, entry);
    }
    hash_table_free(&cache->by_id);
}

void token_cache_forget(struct token_cache *cache, uint64_t id) {
    struct entry *entry = HASH_FIND(struct entry, &cache->by_id, node, id);
    if (entry != NULL) {
        remove_entry(cache, entry);
    }
}

void token_cache_put(struct token_cache *cache, struct slice project,
                     const struct verified_token *token) {
    token_cache_forget(cache, token->id);
    if (cache->by_id.count == TOKEN_CACHE_MAX) {
        remove_entry(cache, LIST_ENTRY(list_first(&cache->by_use), struct entry, link));
    }
    struct entry *entry = mem_alloc(sizeof *entry + project.size);
    entry->token = *token;
    entry->project_size = project.size;
    memcpy(entry->project, project.data, project.size);
    hash_table_insert(&cache->by_id, &entry->node, token->id);
    list_push(&cache->by_use, &entry->link);
}

const struct verified_token *token_cache_find(struct token_cache *cache, struct slice project,
                                              struct slice secret) {
    uint64_t id = token_text_id(secret);
    struct entry *entry = HASH_FIND(struct entry, &cache->by_id, node, id);
    if (entry == NULL || !slice_equal(project, slice_make(entry->project, entry->project_size))) {
        return NULL;
    }
    uint8_t digest[SECRET_DIGEST_SIZE];
    secret_digest(secret, digest);
    if (CRYPTO_memcmp(digest, entry->token.digest, sizeof digest) != 0) {
        return NULL;
    }
    list_move(&cache->by_use, &entry->link);
    return &entry->token;
}
