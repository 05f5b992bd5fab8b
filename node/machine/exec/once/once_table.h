/* Idempotency sessions, which record the results of a shard's idempotent writes.
 *
 * All sessions are in memory. A session stores its results by sequence number, in chunks of
 * ONCE_CHUNK_RESULTS. A chunk is one database row and is written once per transaction, however many
 * of its results are new. Results above ONCE_SMALL_MAX bytes are stored separately, and the chunk
 * holds only a reference.
 *
 * Two sizes decide results, so both depend only on the replicated state. The *nominal* size counts
 * each chunk as if it were full. The *footprint* estimates the memory that is allocated, and is
 * limited from feature level 8 on.
 *
 * once_table.c manages the memory, the totals and the digest. once_store.c and
 * persist/once_rows.c handle storage, and once.c implements the commands. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/hash_table.h"
#include "base/limits.h"
#include "base/list.h"
#include "node/machine/codec/command.h"

/* Projects share the shard's session limits, so each session is charged to a payer: the project
 * that opened it.
 *
 * A payer is identified by name, because a session can be opened before its project exists and can
 * outlive it. */

/* The payer for services and administrators, whose sessions write to many projects. No project can
 * have this name. */
#define ONCE_SERVICE_PAYER "\x01"

static inline struct slice once_payer_display_name(struct slice name) {
    return slice_equal(name, slice_of(ONCE_SERVICE_PAYER)) ? slice_of("the service") : name;
}

struct once_usage {
    uint64_t sessions;
    uint64_t memory; /* the nominal size of the results in memory */
    uint64_t disk;   /* bytes of large results */
    uint64_t footprint;
};

struct once_payer {
    struct hash_node node;
    struct once_usage use;
    struct list_node sessions; /* The order differs between replicas. */
    uint64_t seed;             /* hash of the name */
    size_t name_size;
    uint8_t name[];
};

static inline struct slice once_payer_name(const struct once_payer *payer) {
    return slice_make(payer->name, payer->name_size);
}

/* A zeroed struct is valid and empty. */
struct once_payers {
    struct hash_table by_name;
    struct once_usage use; /* the total of all payers */
};

void once_payers_free(struct once_payers *payers);
/* Returns NULL if the named payer has no session. */
const struct once_payer *once_payers_find(const struct once_payers *payers, struct slice name);
/* Returns the payer with the largest footprint, or NULL. */
const struct once_payer *once_payers_largest(const struct once_payers *payers);
/* Returns the resources that the named payer's sessions use. */
struct once_usage once_payers_usage(const struct once_payers *payers, struct slice name);

enum {
    ONCE_CHUNK_RESULTS = 128, /* sequence numbers per chunk */
    ONCE_INLINE_MAX = 16,     /* the largest result that is stored inline, as most are */
    ONCE_SMALL_MAX = 256,     /* the largest result that is stored in the chunk's row */
    ONCE_CHUNK_BYTES = 4096,  /* the nominal size of a chunk */
    /* The footprints include the allocator's overhead and the average unused capacity. */
    ONCE_SESSION_FOOTPRINT = 256,
    ONCE_CHUNK_FOOTPRINT = 96,
    ONCE_RESULT_FOOTPRINT = 48,
    /* Sessions from before feature level 2 have no payer, and have a separate limit. */
    ONCE_SESSIONS_MAX = LIMIT_ONCE_SESSIONS + LIMIT_ONCE_SESSIONS_LEVEL_1
};

struct once_result {
    uint64_t hash; /* what it adds to the digest */
    uint32_t size; /* of the encoded result */
    uint8_t slot;  /* its sequence number modulo ONCE_CHUNK_RESULTS */
    union {
        uint8_t inline_bytes[ONCE_INLINE_MAX]; /* up to ONCE_INLINE_MAX bytes */
        uint8_t *heap_bytes;                   /* up to ONCE_SMALL_MAX; owned */
        uint64_t large;                        /* larger results: the number of their row */
    } at;
};

struct once_chunk {
    uint64_t row;    /* database row ID, or 0 if not stored yet */
    uint64_t number; /* holds the sequences from number * ONCE_CHUNK_RESULTS on */
    unsigned count;  /* number of results; empty chunks are removed */
    unsigned capacity;
    bool is_changed;
    struct once_result *results; /* ordered by slot */
};

struct once_session {
    struct hash_node node;
    struct list_node changed_link; /* in once->changed */
    struct list_node payer_link;   /* in payer->sessions */
    bool is_changed;               /* the session's own row, not only its chunks */
    bool is_exclusive;             /* All results are the payer's own; from feature level 8 on. */
    uint64_t row;                  /* database row ID, or 0 if not stored yet */
    uint64_t seed;                 /* hash of the id */
    uint64_t ttl_ms;
    uint64_t expires_at_ms;
    uint64_t low;             /* results of lower sequences are forgotten; 1 or more */
    struct once_payer *payer; /* NULL: opened at feature level 1 and not used since */
    uint64_t bytes;           /* the nominal size, which counts toward the session's limit */
    uint64_t footprint;
    uint64_t large_bytes;       /* the part of `bytes` in large results */
    uint64_t n_large;           /* number of large results */
    size_t heap_at;             /* one-based position in the heap */
    struct once_chunk **chunks; /* by number */
    unsigned n_chunks;
    unsigned capacity;
    uint8_t id[COMMAND_SESSION_SIZE];
};

/* The digest and the database record `is_exclusive` in a bit that no TTL uses. */
#define ONCE_EXCLUSIVE_BIT (UINT64_C(1) << 32)

static inline uint64_t once_stored_ttl(const struct once_session *session) {
    return session->ttl_ms | (session->is_exclusive ? ONCE_EXCLUSIVE_BIT : 0);
}

/* A zeroed struct is empty and can be freed. Call once_init() before adding sessions. */
struct once {
    struct hash_table by_id;
    struct once_session **heap; /* least (expires_at_ms, id) first */
    size_t count;
    size_t heap_capacity;
    struct once_payers payers;
    struct list_node changed; /* of sessions to write back */
    uint64_t last_row;        /* the last database row ID that was assigned */
    uint64_t last_large;      /* the last number assigned to a large result */
    uint64_t bytes;           /* the nominal size of all sessions */
    uint64_t footprint;
    uint64_t digest;
    uint64_t counted_digest; /* the sessions' current contribution to machine_state.digest */
};

void once_init(struct once *once);
void once_free(struct once *once);

/* Recounts every session from its results, and aborts if a total or the digest is wrong. */
void once_check(const struct once *once);

/* NULL when there is none. The id has COMMAND_SESSION_SIZE bytes. */
struct once_session *once_find(const struct once *once, struct slice id);
/* Adds a session that is not there yet. */
struct once_session *once_add(struct once *once, struct slice id, uint64_t ttl_ms,
                              uint64_t expires_at_ms, uint64_t low);
/* Charges a session that has no payer yet, and its results, to `payer`. */
void once_assign_payer(struct once *once, struct once_session *session, struct slice payer);
/* The caller must mark the session as changed, unless it is being loaded. */
void once_set_exclusive(struct once *once, struct once_session *session, bool is_exclusive);
/* Drops a session without chunks. */
void once_drop(struct once *once, struct once_session *session);
/* Updates the session's mutable fields and marks it as changed. */
void once_update_session(struct once *once, struct once_session *session, uint64_t expires_at_ms,
                         uint64_t low);
/* The session with the least (expires_at_ms, id); NULL when there is none. */
struct once_session *once_earliest_expiring(const struct once *once);
/* Returns the earliest expiry time of any session, or 0 if there is none. */
uint64_t once_next_expiry(const struct once *once);
/* Puts the session on the list of those to write back. */
void once_mark_dirty(struct once *once, struct once_session *session);

/* NULL when there is none. */
struct once_chunk *once_find_chunk(const struct once_session *session, uint64_t number);
/* Returns the chunk with this number, and creates it if necessary. */
struct once_chunk *once_make_chunk(struct once *once, struct once_session *session,
                                   uint64_t number);
/* Drops a chunk without results. */
void once_drop_chunk(struct once *once, struct once_session *session, struct once_chunk *chunk);

/* NULL when nothing is kept under that sequence. */
const struct once_result *once_find_result(const struct once_session *session, uint64_t sequence);
uint64_t once_hash(const struct once_session *session, uint64_t sequence, struct slice encoded);
/* Stores a result in an empty slot. For a result above ONCE_SMALL_MAX, `large` is its row and
 * `encoded.data` may be NULL. */
void once_put_result(struct once *once, struct once_session *session, struct once_chunk *chunk,
                     unsigned slot, uint64_t hash, struct slice encoded, uint64_t large);
/* Removes the first `n` results of the chunk. */
void once_clear_results(struct once *once, struct once_session *session, struct once_chunk *chunk,
                        unsigned n);
static inline uint64_t once_sequence(const struct once_chunk *chunk,
                                     const struct once_result *result) {
    return chunk->number * ONCE_CHUNK_RESULTS + result->slot;
}
bool once_is_large(const struct once_result *result);
/* The bytes of a result that is not large. */
struct slice once_result_bytes(const struct once_result *result);
