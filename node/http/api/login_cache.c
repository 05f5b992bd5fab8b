#include "node/http/api/login_cache.h"

#include <openssl/crypto.h>

#include "base/crc32c.h"

enum { SLOTS = 2048 };

struct entry {
    uint64_t until_ms;
    unsigned generation;
    bool omits_user;
    uint8_t digest[SECRET_DIGEST_SIZE];
    struct identity who;
};

struct login_cache {
    struct entry slots[SLOTS];
};

struct login_cache *login_cache_new(void) {
    return mem_zalloc(1, sizeof(struct login_cache));
}

/* All guesses for one secret from one address map to the same slot. */
static struct entry *slot_for(struct login_cache *cache, const struct login_attempt *attempt) {
    const char *port = strrchr(attempt->peer, ':');
    uint64_t id = token_text_id(attempt->secret) | credential_text_id(attempt->secret);
    uint32_t hash = crc32c(0, attempt->peer, port != NULL ? (size_t)(port - attempt->peer) : 0);
    hash = crc32c(hash, attempt->user.data, attempt->user.size);
    return &cache->slots[crc32c(hash, &id, sizeof id) % SLOTS];
}

static struct slice user_of(const struct identity *who) {
    return who->token != 0 ? slice_make(who->project, who->project_size)
                           : slice_of(session_role_name(who->role, false));
}

bool login_cache_find(struct login_cache *cache, const struct login_attempt *attempt,
                      struct identity *who) {
    struct entry *entry = slot_for(cache, attempt);
    uint8_t digest[SECRET_DIGEST_SIZE];
    bool is_same_user = attempt->omits_user == entry->omits_user &&
                        (entry->omits_user || slice_equal(attempt->user, user_of(&entry->who)));
    if (attempt->now_ms >= entry->until_ms || attempt->generation != entry->generation ||
        !is_same_user) {
        return false;
    }
    secret_digest(attempt->secret, digest);
    if (CRYPTO_memcmp(digest, entry->digest, sizeof digest) != 0) {
        entry->until_ms = 0;
        return false;
    }
    *who = entry->who;
    return true;
}

void login_cache_add(struct login_cache *cache, const struct login_attempt *attempt,
                     const struct identity *who) {
    struct entry *entry = slot_for(cache, attempt);
    entry->until_ms = attempt->now_ms + LOGIN_CACHE_MS;
    entry->generation = attempt->generation;
    entry->omits_user = attempt->omits_user;
    entry->who = *who;
    secret_digest(attempt->secret, entry->digest);
}

void login_cache_remove(struct login_cache *cache, const struct login_attempt *attempt) {
    slot_for(cache, attempt)->until_ms = 0;
}
