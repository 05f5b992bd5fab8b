#include "node/machine/exec/once/once_table.h"

#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/lsm/row/digest.h"

static_assert(sizeof(struct once_result) == 32, "most results fit into their slot");
static_assert(sizeof(struct once_chunk) <= ONCE_CHUNK_FOOTPRINT / 2 &&
                  sizeof(struct once_session) <= ONCE_SESSION_FOOTPRINT - 64,
              "the footprints cover the memory");
/* A session must be able to continue with a full window of unacknowledged results. */
static_assert((LIMIT_ONCE_WINDOW / ONCE_CHUNK_RESULTS + 1) * ONCE_CHUNK_BYTES <
                  LIMIT_ONCE_SESSION_BYTES,
              "a full window of small results stays within the bound of its session");
static_assert(LIMIT_ONCE_TTL_MAX_MS < ONCE_EXCLUSIVE_BIT, "no TTL uses the bit");

/* Sets the seed apart from those of projects. */
#define SESSION_SEED UINT64_C(0x6f6e6365)

void once_init(struct once *once) {
    *once = (struct once){0};
    list_init(&once->changed);
}

static void free_chunk(struct once_chunk *chunk) {
    for (unsigned i = 0; i < chunk->count; i++) {
        struct once_result *result = &chunk->results[i];
        if (result->size > ONCE_INLINE_MAX && !once_is_large(result)) {
            mem_free(result->at.heap_bytes);
        }
    }
    mem_free(chunk->results);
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

/* --- totals ---------------------------------------------------------------------------------- */

/* The fields of `change` are signed differences, which wrap around. */
static void add_usage(struct once_usage *use, struct once_usage change) {
    use->sessions += change.sessions;
    use->memory += change.memory;
    use->disk += change.disk;
    use->footprint += change.footprint;
    ASSERT((use->sessions | use->memory | use->disk | use->footprint) <= INT64_MAX);
}

static void charge_payer(struct once_payers *payers, struct once_payer *payer,
                         struct once_usage change) {
    add_usage(&payer->use, change);
    add_usage(&payers->use, change);
}

/* Adjusts the nominal sizes of in-memory and large results, and the footprint. */
static void count_bytes(struct once *once, struct once_session *session, int64_t memory,
                        int64_t large, int64_t footprint) {
    session->bytes += (uint64_t)(memory + large);
    session->large_bytes += (uint64_t)large;
    session->footprint += (uint64_t)footprint;
    once->bytes += (uint64_t)(memory + large);
    once->footprint += (uint64_t)footprint;
    ASSERT(session->large_bytes <= session->bytes && session->bytes <= once->bytes);
    if (session->payer != NULL) {
        charge_payer(&once->payers, session->payer,
                     (struct once_usage){.memory = (uint64_t)memory,
                                         .disk = (uint64_t)large,
                                         .footprint = (uint64_t)footprint});
    }
}

static struct once_payer *open_payer(struct once_payers *payers, struct slice name);

/* The session's usage must be zero. The payer is freed with its last session. */
static void leave_payer(struct once_payers *payers, struct once_session *session) {
    struct once_payer *payer = session->payer;
    list_remove(&session->payer_link);
    charge_payer(payers, payer, (struct once_usage){.sessions = UINT64_MAX});
    if (payer->use.sessions == 0) {
        ASSERT(payer->use.memory == 0 && payer->use.disk == 0 && payer->use.footprint == 0);
        hash_table_remove(&payers->by_name, &payer->node);
        mem_free(payer);
    }
}

/* --- sessions -------------------------------------------------------------------------------- */

static uint64_t seed_of(struct slice id) {
    return digest_bytes(SESSION_SEED, id);
}

/* Returns the session's contribution to the digest, excluding its results. */
static uint64_t header_hash(const struct once_session *session) {
    uint64_t hash = digest_mix(session->seed ^ digest_mix(once_stored_ttl(session)));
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
    count_bytes(once, session, 0, 0, ONCE_SESSION_FOOTPRINT);
    once->digest += header_hash(session);
    return session;
}

void once_assign_payer(struct once *once, struct once_session *session, struct slice payer) {
    ASSERT(session->payer == NULL);
    once->digest -= header_hash(session);
    session->payer = open_payer(&once->payers, payer);
    list_push(&session->payer->sessions, &session->payer_link);
    charge_payer(&once->payers, session->payer,
                 (struct once_usage){.sessions = 1,
                                     .memory = session->bytes - session->large_bytes,
                                     .disk = session->large_bytes,
                                     .footprint = session->footprint});
    once->digest += header_hash(session);
}

void once_set_exclusive(struct once *once, struct once_session *session, bool is_exclusive) {
    once->digest -= header_hash(session);
    session->is_exclusive = is_exclusive;
    once->digest += header_hash(session);
}

void once_drop(struct once *once, struct once_session *session) {
    ASSERT(session->n_chunks == 0 && session->bytes == 0);
    once->digest -= header_hash(session);
    count_bytes(once, session, 0, 0, -ONCE_SESSION_FOOTPRINT);
    if (session->payer != NULL) {
        leave_payer(&once->payers, session);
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

enum { CHUNKS_MIN = 4 };

/* realloc() would leave a small block in the middle of the memory that it frees. */
static void *shrink(void *array, size_t size) {
    void *copy = mem_dup(array, size);
    mem_free(array);
    return copy;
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
    ARRAY_GROW(session->chunks, session->n_chunks, session->capacity, CHUNKS_MIN);
    memmove(session->chunks + at + 1, session->chunks + at,
            (session->n_chunks - at) * sizeof(session->chunks[0]));
    session->n_chunks++;
    struct once_chunk *chunk = mem_zalloc(1, sizeof(*chunk));
    chunk->number = number;
    session->chunks[at] = chunk;
    count_bytes(once, session, ONCE_CHUNK_BYTES, 0, ONCE_CHUNK_FOOTPRINT);
    return chunk;
}

void once_drop_chunk(struct once *once, struct once_session *session, struct once_chunk *chunk) {
    ASSERT(chunk->count == 0);
    unsigned at = find_position(session, chunk->number);
    ASSERT(session->chunks[at] == chunk);
    session->n_chunks--;
    memmove(session->chunks + at, session->chunks + at + 1,
            (session->n_chunks - at) * sizeof(session->chunks[0]));
    if (session->capacity > CHUNKS_MIN && session->n_chunks < session->capacity / 4) {
        session->capacity /= 2;
        session->chunks = shrink(session->chunks, session->capacity * sizeof(session->chunks[0]));
    }
    count_bytes(once, session, -ONCE_CHUNK_BYTES, 0, -ONCE_CHUNK_FOOTPRINT);
    free_chunk(chunk);
}

/* --- results --------------------------------------------------------------------------------- */

/* Returns the index of the first result at or above `slot`. Most lookups are for the newest one. */
static unsigned find_slot(const struct once_chunk *chunk, unsigned slot) {
    unsigned at = chunk->count;
    while (at > 0 && chunk->results[at - 1].slot >= slot) {
        at--;
    }
    return at;
}

const struct once_result *once_find_result(const struct once_session *session, uint64_t sequence) {
    const struct once_chunk *chunk = once_find_chunk(session, sequence / ONCE_CHUNK_RESULTS);
    if (chunk == NULL) {
        return NULL;
    }
    unsigned slot = (unsigned)(sequence % ONCE_CHUNK_RESULTS);
    unsigned at = find_slot(chunk, slot);
    return at < chunk->count && chunk->results[at].slot == slot ? &chunk->results[at] : NULL;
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

/* Accounts for a result. `sign` is 1 to add it and -1 to remove it. */
static void count_result(struct once *once, struct once_session *session,
                         const struct once_result *result, int sign) {
    int64_t size = result->size > ONCE_INLINE_MAX ? sign * (int64_t)result->size : 0;
    bool large = once_is_large(result);
    int64_t memory = large ? 0 : size;
    count_bytes(once, session, memory, large ? size : 0, memory + sign * ONCE_RESULT_FOOTPRINT);
}

void once_put_result(struct once *once, struct once_session *session, struct once_chunk *chunk,
                     unsigned slot, uint64_t hash, struct slice encoded, uint64_t large) {
    unsigned at = find_slot(chunk, slot);
    ASSERT(slot < ONCE_CHUNK_RESULTS && (at == chunk->count || chunk->results[at].slot != slot));
    ASSERT(encoded.size > 0 && encoded.size <= UINT32_MAX);
    ARRAY_GROW(chunk->results, chunk->count, chunk->capacity, 1);
    struct once_result *result = &chunk->results[at];
    memmove(result + 1, result, (chunk->count - at) * sizeof *result);
    *result =
        (struct once_result){.hash = hash, .size = (uint32_t)encoded.size, .slot = (uint8_t)slot};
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

void once_clear_results(struct once *once, struct once_session *session, struct once_chunk *chunk,
                        unsigned n) {
    ASSERT(n > 0 && n <= chunk->count);
    for (unsigned i = 0; i < n; i++) {
        struct once_result *result = &chunk->results[i];
        once->digest -= result->hash;
        count_result(once, session, result, -1);
        if (once_is_large(result)) {
            session->n_large--;
        } else if (result->size > ONCE_INLINE_MAX) {
            mem_free(result->at.heap_bytes);
        }
    }
    chunk->count -= n;
    memmove(chunk->results, chunk->results + n, chunk->count * sizeof chunk->results[0]);
    /* The footprint counts only the results that remain. */
    if (chunk->count > 0 && chunk->count < chunk->capacity / 2) {
        chunk->capacity = chunk->count + chunk->count / 2 + 1;
        chunk->results = shrink(chunk->results, chunk->capacity * sizeof chunk->results[0]);
    }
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
        if (slice_equal(once_payer_name(payer), name)) {
            return payer;
        }
    }
    return NULL;
}

static struct once_payer *open_payer(struct once_payers *payers, struct slice name) {
    ASSERT(name.size > 0);
    uint64_t seed = digest_seed(name);
    struct once_payer *payer = find_payer(payers, name, seed);
    if (payer != NULL) {
        return payer;
    }
    payer = mem_zalloc(1, sizeof(*payer) + name.size);
    list_init(&payer->sessions);
    payer->seed = seed;
    payer->name_size = name.size;
    memcpy(payer->name, name.data, name.size);
    hash_table_insert(&payers->by_name, &payer->node, seed);
    return payer;
}

const struct once_payer *once_payers_find(const struct once_payers *payers, struct slice name) {
    return find_payer(payers, name, digest_seed(name));
}

const struct once_payer *once_payers_largest(const struct once_payers *payers) {
    const struct once_payer *largest = NULL;
    HASH_EACH(struct once_payer, payer, &payers->by_name, node) {
        if (largest == NULL || payer->use.footprint > largest->use.footprint) {
            largest = payer;
        }
    }
    return largest;
}

struct once_usage once_payers_usage(const struct once_payers *payers, struct slice name) {
    const struct once_payer *payer = once_payers_find(payers, name);
    return payer != NULL ? payer->use : (struct once_usage){0};
}

/* --- recount ---------------------------------------------------------------------------------- */

/* Also adds the session's hashes to `digest`. */
static struct once_usage recount_session(const struct once_session *session, uint64_t *digest) {
    struct once_usage use = {.sessions = 1, .footprint = ONCE_SESSION_FOOTPRINT};
    *digest += header_hash(session);
    for (unsigned i = 0; i < session->n_chunks; i++) {
        const struct once_chunk *chunk = session->chunks[i];
        use.memory += ONCE_CHUNK_BYTES;
        use.footprint += ONCE_CHUNK_FOOTPRINT;
        for (unsigned k = 0; k < chunk->count; k++) {
            const struct once_result *result = &chunk->results[k];
            bool is_on_heap = result->size > ONCE_INLINE_MAX && !once_is_large(result);
            use.disk += once_is_large(result) ? result->size : 0;
            use.memory += is_on_heap ? result->size : 0;
            use.footprint += ONCE_RESULT_FOOTPRINT + (is_on_heap ? result->size : 0);
            *digest += result->hash;
        }
    }
    ASSERT(session->bytes == use.memory + use.disk && session->large_bytes == use.disk &&
           session->footprint == use.footprint);
    return use;
}

void once_check(const struct once *once) {
    struct once_usage paid = {0}, all = {0};
    uint64_t digest = 0;
    HASH_EACH(struct once_payer, payer, &once->payers.by_name, node) {
        struct once_usage own = {0};
        LIST_EACH(struct once_session, session, &payer->sessions, payer_link) {
            add_usage(&own, recount_session(session, &digest));
        }
        ASSERT(memcmp(&own, &payer->use, sizeof own) == 0);
        add_usage(&paid, own);
    }
    ASSERT(memcmp(&paid, &once->payers.use, sizeof paid) == 0);
    for (size_t i = 0; i < once->count; i++) {
        if (once->heap[i]->payer == NULL) {
            add_usage(&all, recount_session(once->heap[i], &digest));
        }
    }
    add_usage(&all, paid);
    ASSERT(once->count == all.sessions && once->bytes == all.memory + all.disk &&
           once->footprint == all.footprint && once->digest == digest);
}
