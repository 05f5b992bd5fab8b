#include "node/machine/exec/once/once_store.h"

/* Expired sessions have their own purge budget, separate from that of keys and counted in deleted
 * rows. A session is always purged whole. */
enum { PURGE_ROWS = MACHINE_PURGE_STEP };

bool once_is_closed(const struct once_session *session) {
    return session->low == INT64_MAX && once_stamp_of(session->id).until_ms != 0;
}

void once_update_digest(struct executor *executor) {
    struct once *once = &executor->once;
    executor->catalog->state.digest += once->digest - once->counted_digest;
    once->counted_digest = once->digest;
}

/* --- results ---------------------------------------------------------------------------------- */

/* Large results are stored in the LSM tree, as rows without a project. */
static struct internal_key large_result_key(const uint64_t *number, uint8_t key[sizeof(uint64_t)]) {
    bytes_put_u64(key, __builtin_bswap64(*number)); /* big-endian, to sort by number */
    return (struct internal_key){.key = slice_make(key, sizeof *number)};
}

void once_store_result(struct executor *executor, struct once_session *session, uint64_t sequence,
                       struct slice encoded) {
    uint64_t large = 0;
    uint8_t key[sizeof large];
    if (encoded.size > ONCE_SMALL_MAX) {
        large = ++executor->once.last_large;
        lsm_put(executor->keyspace->lsm, large_result_key(&large, key), false, &(struct row){0},
                encoded);
    }
    struct once_chunk *chunk =
        once_make_chunk(&executor->once, session, sequence / ONCE_CHUNK_RESULTS);
    once_put_result(&executor->once, session, chunk, (unsigned)(sequence % ONCE_CHUNK_RESULTS),
                    once_hash(session, sequence, encoded), encoded, large);
    chunk->is_changed = true;
    once_mark_dirty(&executor->once, session);
}

static enum error_code read_large(struct executor *executor, uint64_t large, struct buffer *encoded,
                                  struct error *error) {
    uint8_t key[sizeof large];
    struct memtable_row *stored;
    enum error_code code =
        lsm_get(executor->keyspace->lsm, large_result_key(&large, key), false, &stored, error);
    if (code != ERROR_NONE || stored == NULL) {
        return code;
    }
    keyspace_take_value_slot(executor->keyspace, stored->row.size);
    return lsm_get_value(executor->keyspace->lsm, &stored, encoded, error);
}

enum error_code once_load_result(struct executor *executor, const struct once_session *session,
                                 uint64_t sequence, const struct once_result *stored,
                                 struct buffer *encoded, struct error *error) {
    ASSERT(encoded->size == 0);
    if (!once_is_large(stored)) {
        buffer_append_slice(encoded, once_result_bytes(stored));
        return ERROR_NONE;
    }
    enum error_code code = read_large(executor, stored->at.large, encoded, error);
    if (code == ERROR_NONE &&
        (encoded->size != stored->size ||
         once_hash(session, sequence, buffer_slice(encoded)) != stored->hash)) {
        code = corruption_error(executor->keyspace->path,
                                "a stored ONCE result does not match its checksum", error);
    }
    return code;
}

/* Forgets the results of a chunk below the sequence, and the chunk when none is left. */
static void discard_in_chunk(struct executor *executor, struct once_session *session,
                             struct once_chunk *chunk, uint64_t low) {
    unsigned n = 0;
    for (; n < chunk->count && once_sequence(chunk, &chunk->results[n]) < low; n++) {
        const struct once_result *result = &chunk->results[n];
        uint8_t key[sizeof(uint64_t)];
        if (once_is_large(result)) {
            lsm_delete(executor->keyspace->lsm, large_result_key(&result->at.large, key), true);
        }
    }
    if (n > 0) {
        once_clear_results(&executor->once, session, chunk, n);
    }
    if (chunk->count > 0) {
        return;
    }
    if (chunk->row != 0) {
        STATEMENT_QUEUE(&executor->catalog->statements, STATEMENT_RESULTS_REMOVE,
                        SQL_NUMBER(chunk->row));
    }
    once_drop_chunk(&executor->once, session, chunk);
}

void once_discard_below(struct executor *executor, struct once_session *session, uint64_t low) {
    ASSERT(low > session->low);
    once_update_session(&executor->once, session, session->expires_at_ms, low);
    while (session->n_chunks > 0 && session->chunks[0]->number * ONCE_CHUNK_RESULTS < low) {
        struct once_chunk *first = session->chunks[0];
        bool ends_above = first->number * ONCE_CHUNK_RESULTS + ONCE_CHUNK_RESULTS > low;
        discard_in_chunk(executor, session, first, low);
        if (ends_above) {
            break;
        }
    }
}

static void discard_all(struct executor *executor, struct once_session *session) {
    while (session->n_chunks > 0) {
        discard_in_chunk(executor, session, session->chunks[session->n_chunks - 1], UINT64_MAX);
    }
}

void once_remove(struct executor *executor, struct once_session *session) {
    discard_all(executor, session);
    if (session->row != 0) {
        STATEMENT_QUEUE(&executor->catalog->statements, STATEMENT_SESSION_REMOVE,
                        SQL_NUMBER(session->row));
    }
    once_drop(&executor->once, session);
}

static void adopt_large_results(struct executor *executor, const struct once_chunk *chunk) {
    for (unsigned i = 0; i < chunk->count; i++) {
        const struct once_result *result = &chunk->results[i];
        uint8_t key[sizeof(uint64_t)];
        if (once_is_large(result)) {
            lsm_adopt_value(executor->keyspace->lsm, large_result_key(&result->at.large, key),
                            result->at.large, result->size);
        }
    }
}

void once_adopt_large(struct executor *executor) {
    for (size_t at = 0; at < executor->once.count; at++) {
        const struct once_session *session = executor->once.heap[at];
        for (unsigned i = 0; i < session->n_chunks; i++) {
            adopt_large_results(executor, session->chunks[i]);
        }
    }
}

/* --- expiry ---------------------------------------------------------------------------------- */

struct once_stamp once_unexpired_stamp(const struct executor *executor, const uint8_t *id,
                                       uint64_t now_ms) {
    const struct once_stamp stamp = once_stamp_of(id);
    bool is_in_force = stamp.until_ms > now_ms && stamp.ttl_ms >= LIMIT_ONCE_TTL_MIN_MS &&
                       stamp.ttl_ms <= LIMIT_ONCE_TTL_MAX_MS &&
                       stamp.until_ms <= now_ms + 2 * (uint64_t)LIMIT_ONCE_TTL_MAX_MS &&
                       slot_map_has_split(&executor->catalog->slots, executor->catalog->shard);
    return is_in_force ? stamp : (struct once_stamp){0};
}

/* once_release_payer() can make a session expire before its stamp does. The shard would adopt it
 * again, and could apply a write twice, so it stays as a closed session. */
static void expire(struct executor *executor, struct once_session *session, uint64_t now_ms) {
    uint64_t until_ms = executor->catalog->state.level >= MACHINE_LEVEL_8
                            ? once_unexpired_stamp(executor, session->id, now_ms).until_ms
                            : 0;
    if (until_ms == 0) {
        once_remove(executor, session);
        return;
    }
    if (!once_is_closed(session)) {
        once_discard_below(executor, session, INT64_MAX);
    }
    once_update_session(&executor->once, session, until_ms, session->low);
}

/* The shard refuses the commands of such a project, and shards never merge. */
static bool has_only_moved_results(const struct executor *executor,
                                   const struct once_session *session) {
    const struct catalog *catalog = executor->catalog;
    if (!session->is_exclusive || session->n_chunks == 0 || catalog->slots.n_splits == 0) {
        return false;
    }
    struct slice name = once_payer_name(session->payer);
    return !catalog_owns(catalog, name) && projects_find(&catalog->projects, name) == NULL;
}

uint64_t once_purge(struct executor *executor, uint64_t now_ms) {
    struct once_session *session;
    uint64_t rows = 0;
    while ((session = once_earliest_expiring(&executor->once)) != NULL &&
           session->expires_at_ms <= now_ms) {
        if (rows >= PURGE_ROWS) {
            return session->expires_at_ms;
        }
        rows += 1 + session->n_chunks + session->n_large;
        if (has_only_moved_results(executor, session)) {
            /* The first write of another project may be on its way, so the session stays open. */
            discard_all(executor, session);
            once_update_session(&executor->once, session, now_ms + session->ttl_ms, session->low);
        } else {
            expire(executor, session, now_ms);
        }
    }
    return 0;
}

/* A client may use one session for several projects, whose retries rely on its TTL. Sessions with
 * at most the default TTL, which include those of our clients, end soon enough by themselves. The
 * delay lets a write or retry renew a longer one, and the purge frees the rest in bounded steps. */
void once_release_payer(struct executor *executor, struct slice name, uint64_t now_ms) {
    enum { DELAY_MS = 10000 };
    const struct once_payer *payer = once_payers_find(&executor->once.payers, name);
    if (payer == NULL) {
        return;
    }
    LIST_EACH(struct once_session, session, &payer->sessions, payer_link) {
        if (session->ttl_ms > LIMIT_ONCE_TTL_DEFAULT_MS &&
            session->expires_at_ms > now_ms + DELAY_MS) {
            once_update_session(&executor->once, session, now_ms + DELAY_MS, session->low);
        }
    }
}

/* The sessions become due, so that the purge frees their results in bounded steps. */
void once_release_moved(struct executor *executor, uint64_t now_ms) {
    HASH_EACH(struct once_session, session, &executor->once.by_id, node) {
        if (has_only_moved_results(executor, session)) {
            once_update_session(&executor->once, session, now_ms + 1, session->low);
        }
    }
}

/* --- restores -------------------------------------------------------------------------------- */

/* If such a session were simply forgotten, a shard that has split would adopt it as new, and would
 * apply a retried write a second time. */
static bool needs_tombstone(const struct executor *executor, const struct once_session *session) {
    return once_stamp_of(session->id).until_ms > executor->catalog->state.clock_ms;
}

void once_close_sessions(struct executor *executor) {
    size_t n = executor->once.count;
    if (n == 0) {
        return;
    }
    /* Removing a session reorders the heap. */
    struct once_session **sessions = mem_dup(executor->once.heap, n * sizeof sessions[0]);
    for (size_t i = 0; i < n; i++) {
        if (!needs_tombstone(executor, sessions[i])) {
            once_remove(executor, sessions[i]);
        } else if (!once_is_closed(sessions[i])) {
            once_discard_below(executor, sessions[i], INT64_MAX);
        }
    }
    mem_free(sessions);
    once_update_digest(executor);
}

/* The tombstones have no payer, so they take nothing from the shares of new sessions. They last as
 * long as their stamps, because expire() extends a session only in a shard that has split. */
void once_copy_tombstones(struct executor *executor, const struct executor *from) {
    struct once *once = &executor->once;
    for (size_t i = 0; i < from->once.count && once->count < LIMIT_ONCE_SESSIONS_LEVEL_1; i++) {
        const struct once_session *session = from->once.heap[i];
        struct slice id = slice_make(session->id, sizeof session->id);
        if (needs_tombstone(from, session) && once_find(once, id) == NULL) {
            uint64_t until_ms =
                once_unexpired_stamp(from, session->id, from->catalog->state.clock_ms).until_ms;
            until_ms = until_ms > session->expires_at_ms ? until_ms : session->expires_at_ms;
            once_mark_dirty(once, once_add(once, id, session->ttl_ms, until_ms, INT64_MAX));
        }
    }
    once_update_digest(executor);
}
