#include "node/machine/exec/once/once_table.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"

static_assert(sizeof(struct once_result) == 32, "most results fit into their slot");
static_assert(sizeof(struct once_chunk) <= ONCE_CHUNK_BYTES + 64, "a chunk counts for its memory");
/* A session must be able to continue with a full window of unacknowledged results. */
static_assert((LIMIT_ONCE_WINDOW / ONCE_CHUNK_RESULTS + 1) * ONCE_CHUNK_BYTES <
                  LIMIT_ONCE_SESSION_BYTES,
              "a full window of small results stays within the bound of its session");

/* Sets the seed apart from those of projects. */
#define SESSION_SEED UINT64_C(0x6f6e6365)

void once_init(struct once *once) {
    *once = (struct once){0};
    list_init(&once->changed);
}

static void free_chunk(struct once_chunk *chunk) {
    for (unsigned i = 0; i < ONCE_CHUNK_RESULTS; i++) {
        struct once_result *result = &chunk->results[i];
        if (result->size > ONCE_INLINE_MAX && !once_is_large(result)) {
            mem_free(result->at.heap_bytes);
        }
    }
    mem_free(chunk);
}

static void free_session(struct once_session *session) {
    for (unsigned i = 0; i < session->n_chunks; i++) {
        free_chunk(session->chunks[i]);
    }
    mem_free(session->chunks);
    mem_free(session);
}

void once_free(struct once *once) {
    for (size_t i = 0; i < once->count; i++) {
        free_session(once->heap[i]);
    }
    once_payers_free(&once->payers);
    hash_table_free(&once->by_id);
    mem_free(once->heap);
    *once = (struct once){0};
}

/* --- by expiry ------------------------------------------------------------------------------- */

static bool expires_before(const struct once_session *a, const struct once_session *b) {
    return a->expires_at_ms != b->expires_at_ms ? a->expires_at_ms < b->expires_at_ms
                                                : memcmp(a->id, b->id, COMMAND_SESSION_SIZE) < 0;
}

static void heap_set(struct once *once, size_t at, struct once_session *session) {
    once->heap[at - 1] = session;
    session->heap_at = at;
}

/* Restores the heap order after the session's expiry time has changed. */
static void heap_fix(struct once *once, struct once_session *session) {
    size_t at = session->heap_at;
    while (at > 1 && expires_before(session, once->heap[at / 2 - 1])) {
        heap_set(once, at, once->heap[at / 2 - 1]);
        at /= 2;
    }
    while (2 * at <= once->count) {
        size_t child = 2 * at;
        if (child < once->count && expires_before(once->heap[child], once->heap[child - 1])) {
            child++;
        }
        if (!expires_before(once->heap[child - 1], session)) {
            break;
        }
        heap_set(once, at, once->heap[child - 1]);
        at = child;
    }
    heap_set(once, at, session);
}

static void heap_append(struct once *once, struct once_session *session) {
    ARRAY_GROW(once->heap, once->count, once->heap_capacity, 16);
    heap_set(once, ++once->count, session);
    heap_fix(once, session);
}

static void heap_remove(struct once *once, struct once_session *session) {
    struct once_session *last = once->heap[--once->count];
    if (last != session) {
        heap_set(once, session->heap_at, last);
        heap_fix(once, last);
    }
}

struct once_session *once_earliest_expiring(const struct once *once) {
    return once->count > 0 ? once->heap[0] : NULL;
}

uint64_t once_next_expiry(const struct once *once) {
    return once->count > 0 ? once->heap[0]->expires_at_ms : 0;
}

/* --- sessions -------------------------------------------------------------------------------- */

static uint64_t seed_of(struct slice id) {
    return digest_bytes(SESSION_SEED, id);
}

/* Returns the session's contribution to the digest, excluding its results. */
static uint64_t header_hash(const struct once_session *session) {
    uint64_t hash = digest_mix(session->seed ^ digest_mix(session->ttl_ms));
    hash ^= session->payer != NULL ? session->payer->seed : 0;
    return digest_mix(digest_mix(hash ^ session->expires_at_ms) ^ session->low);
}

struct once_session *once_find(const struct once *once, struct slice id) {
    ASSERT(id.size == COMMAND_SESSION_SIZE);
    uint64_t seed = seed_of(id);
    HASH_EACH_MATCH(struct once_session, session, &once->by_id, node, seed) {
        if (memcmp(session->id, id.data, id.size) == 0) {
            return session;
        }
    }
    return NULL;
}

struct once_session *once_add(struct once *once, struct slice id, uint64_t ttl_ms,
                              uint64_t expires_at_ms, uint64_t low) {
    ASSERT(once->count < ONCE_SESSIONS_MAX && id.size == COMMAND_SESSION_SIZE);
    ASSERT(low > 0 && expires_at_ms > 0);
    struct once_session *session = mem_zalloc(1, sizeof(*session));
    memcpy(session->id, id.data, COMMAND_SESSION_SIZE);
    session->seed = seed_of(id);
    session->ttl_ms = ttl_ms;
    session->expires_at_ms = expires_at_ms;
    session->low = low;
    list_init(&session->changed_link);
    hash_table_insert(&once->by_id, &session->node, session->seed);
    heap_append(once, session);
    once->digest += header_hash(session);
    return session;
}

void once_assign_payer(struct once *once, struct once_session *session, struct slice payer) {
    ASSERT(session->payer == NULL);
    once->digest -= header_hash(session);
    session->payer = once_payers_add_session(
        &once->payers, payer, session->bytes - session->large_bytes, session->large_bytes);
    once->digest += header_hash(session);
}

void once_drop(struct once *once, struct once_session *session) {
    ASSERT(session->n_chunks == 0 && session->bytes == 0);
    once->digest -= header_hash(session);
    if (session->payer != NULL) {
        once_payers_remove_session(&once->payers, session->payer);
    }
    hash_table_remove(&once->by_id, &session->node);
    heap_remove(once, session);
    list_remove(&session->changed_link);
    free_session(session);
}

void once_mark_dirty(struct once *once, struct once_session *session) {
    if (list_empty(&session->changed_link)) {
        list_push(&once->changed, &session->changed_link);
    }
}

void once_update_session(struct once *once, struct once_session *session, uint64_t expires_at_ms,
                         uint64_t low) {
    once->digest -= header_hash(session);
    session->expires_at_ms = expires_at_ms;
    session->low = low;
    once->digest += header_hash(session);
    heap_fix(once, session);
    session->is_changed = true;
    once_mark_dirty(once, session);
}

/* --- chunks ---------------------------------------------------------------------------------- */

/* Adjusts the sizes of in-memory and large results by signed byte counts. */
static void count_bytes(struct once *once, struct once_session *session, int64_t memory,
                        int64_t large) {
    session->bytes += (uint64_t)(memory + large);
    session->large_bytes += (uint64_t)large;
    once->bytes += (uint64_t)(memory + large);
    ASSERT(session->large_bytes <= session->bytes && session->bytes <= once->bytes);
    if (session->payer != NULL) {
        once_payers_add_bytes(&once->payers, session->payer, memory, large);
    }
}

/* Returns the index of the first chunk at or above `number`. Searches backward, because most
 * lookups are for the newest chunk. */
static unsigned find_position(const struct once_session *session, uint64_t number) {
    unsigned at = session->n_chunks;
    while (at > 0 && session->chunks[at - 1]->number >= number) {
        at--;
    }
    return at;
}

struct once_chunk *once_find_chunk(const struct once_session *session, uint64_t number) {
    unsigned at = find_position(session, number);
    return at < session->n_chunks && session->chunks[at]->number == number ? session->chunks[at]
                                                                           : NULL;
}

struct once_chunk *once_make_chunk(struct once *once, struct once_session *session,
                                   uint64_t number) {
    unsigned at = find_position(session, number);
    if (at < session->n_chunks && session->chunks[at]->number == number) {
        return session->chunks[at];
    }
    ARRAY_GROW(session->chunks, session->n_chunks, session->capacity, 4);
    memmove(session->chunks + at + 1, session->chunks + at,
            (session->n_chunks - at) * sizeof(session->chunks[0]));
    session->n_chunks++;
    struct once_chunk *chunk = mem_zalloc(1, sizeof(*chunk));
    chunk->number = number;
    session->chunks[at] = chunk;
    count_bytes(once, session, ONCE_CHUNK_BYTES, 0);
    return chunk;
}

void once_drop_chunk(struct once *once, struct once_session *session, struct once_chunk *chunk) {
    ASSERT(chunk->count == 0);
    unsigned at = find_position(session, chunk->number);
    ASSERT(session->chunks[at] == chunk);
    session->n_chunks--;
    memmove(session->chunks + at, session->chunks + at + 1,
            (session->n_chunks - at) * sizeof(session->chunks[0]));
    count_bytes(once, session, -ONCE_CHUNK_BYTES, 0);
    mem_free(chunk);
}

/* --- results --------------------------------------------------------------------------------- */

const struct once_result *once_find_result(const struct once_session *session, uint64_t sequence) {
    const struct once_chunk *chunk = once_find_chunk(session, sequence / ONCE_CHUNK_RESULTS);
    const struct once_result *result =
        chunk != NULL ? &chunk->results[sequence % ONCE_CHUNK_RESULTS] : NULL;
    return result != NULL && result->size > 0 ? result : NULL;
}

uint64_t once_hash(const struct once_session *session, uint64_t sequence, struct slice encoded) {
    return digest_mix(digest_bytes(session->seed ^ digest_mix(sequence), encoded));
}

bool once_is_large(const struct once_result *result) {
    return result->size > ONCE_SMALL_MAX;
}

struct slice once_result_bytes(const struct once_result *result) {
    ASSERT(!once_is_large(result));
    return slice_make(result->size > ONCE_INLINE_MAX ? result->at.heap_bytes
                                                     : result->at.inline_bytes,
                      result->size);
}

/* Accounts for a result's bytes outside its slot. `sign` is 1 to add it and -1 to remove it. */
static void count_result(struct once *once, struct once_session *session,
                         const struct once_result *result, int sign) {
    int64_t size = result->size > ONCE_INLINE_MAX ? sign * (int64_t)result->size : 0;
    bool large = once_is_large(result);
    count_bytes(once, session, large ? 0 : size, large ? size : 0);
}

void once_put_result(struct once *once, struct once_session *session, struct once_chunk *chunk,
                     unsigned slot, uint64_t hash, struct slice encoded, uint64_t large) {
    struct once_result *result = &chunk->results[slot];
    ASSERT(slot < ONCE_CHUNK_RESULTS && result->size == 0);
    ASSERT(encoded.size > 0 && encoded.size <= UINT32_MAX);
    result->hash = hash;
    result->size = (uint32_t)encoded.size;
    if (once_is_large(result)) {
        ASSERT(large != 0);
        result->at.large = large;
        session->n_large++;
    } else if (encoded.size > ONCE_INLINE_MAX) {
        result->at.heap_bytes = mem_dup(encoded.data, encoded.size);
    } else {
        memcpy(result->at.inline_bytes, encoded.data, encoded.size);
    }
    chunk->count++;
    count_result(once, session, result, 1);
    once->digest += hash;
}

void once_clear_result(struct once *once, struct once_session *session, struct once_chunk *chunk,
                       unsigned slot) {
    struct once_result *result = &chunk->results[slot];
    ASSERT(slot < ONCE_CHUNK_RESULTS && result->size > 0 && chunk->count > 0);
    once->digest -= result->hash;
    count_result(once, session, result, -1);
    if (once_is_large(result)) {
        session->n_large--;
    } else if (result->size > ONCE_INLINE_MAX) {
        mem_free(result->at.heap_bytes);
    }
    *result = (struct once_result){0};
    chunk->count--;
}

/* --- payers ----------------------------------------------------------------------------------- */

void once_payers_free(struct once_payers *payers) {
    HASH_EACH(struct once_payer, payer, &payers->by_name, node) {
        mem_free(payer);
    }
    hash_table_free(&payers->by_name);
    *payers = (struct once_payers){0};
}

static struct once_payer *find_payer(const struct once_payers *payers, struct slice name,
                                     uint64_t seed) {
    HASH_EACH_MATCH(struct once_payer, payer, &payers->by_name, node, seed) {
        if (slice_equal(slice_make(payer->name, payer->name_size), name)) {
            return payer;
        }
    }
    return NULL;
}

static struct once_payer *add_payer(struct once_payers *payers, struct slice name, uint64_t seed) {
    struct once_payer *payer = mem_zalloc(1, sizeof(*payer) + name.size);
    payer->seed = seed;
    payer->name_size = name.size;
    memcpy(payer->name, name.data, name.size);
    hash_table_insert(&payers->by_name, &payer->node, seed);
    return payer;
}

struct once_usage once_payers_usage(const struct once_payers *payers, struct slice name) {
    const struct once_payer *payer = find_payer(payers, name, digest_seed(name));
    return payer != NULL ? payer->use : (struct once_usage){0};
}

static void count(struct once_usage *use, int64_t sessions, int64_t memory, int64_t disk) {
    use->sessions += (uint64_t)sessions;
    use->memory += (uint64_t)memory;
    use->disk += (uint64_t)disk;
    ASSERT(use->sessions <= INT64_MAX && use->memory <= INT64_MAX && use->disk <= INT64_MAX);
}

struct once_payer *once_payers_add_session(struct once_payers *payers, struct slice name,
                                           uint64_t memory, uint64_t disk) {
    ASSERT(name.size > 0);
    uint64_t seed = digest_seed(name);
    struct once_payer *payer = find_payer(payers, name, seed);
    payer = payer != NULL ? payer : add_payer(payers, name, seed);
    count(&payer->use, 1, (int64_t)memory, (int64_t)disk);
    count(&payers->use, 1, (int64_t)memory, (int64_t)disk);
    return payer;
}

void once_payers_remove_session(struct once_payers *payers, struct once_payer *payer) {
    count(&payer->use, -1, 0, 0);
    count(&payers->use, -1, 0, 0);
    if (payer->use.sessions > 0) {
        return;
    }
    ASSERT(payer->use.memory == 0 && payer->use.disk == 0);
    hash_table_remove(&payers->by_name, &payer->node);
    mem_free(payer);
}

void once_payers_add_bytes(struct once_payers *payers, struct once_payer *payer, int64_t memory,
                           int64_t disk) {
    count(&payer->use, 0, memory, disk);
    count(&payers->use, 0, memory, disk);
}
