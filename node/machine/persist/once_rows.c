/* Stores idempotency sessions in the database.
 *
 * The column `id` of once_sessions holds the session's ID followed by its payer's name. Sessions
 * from feature level 1 have no payer.
 *
 * A row of once_results holds the results of one chunk, ordered by sequence number:
 *
 *     u8   slot in the chunk
 *     u64  hash, see once_hash()
 *     u32  size of the encoded result
 *     ...  up to ONCE_APART_MAX: the encoded result; else u64, the number of its row
 *
 * Results below the session's `low` are ignored, but stay in their row until it is rewritten for
 * another reason. Otherwise a client that sends DONE with every write would cause two row writes
 * each time. */
#include <inttypes.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/machine/machine_internal.h"

enum { SESSION_NUMBER, SESSION_ID, SESSION_TTL, SESSION_EXPIRES_AT, SESSION_LOW };
enum { RESULTS_ID, RESULTS_SESSION, RESULTS_CHUNK, RESULTS_RESULTS };

static enum error_code damaged(const struct machine *machine, struct error *error,
                               const char *what) {
    return error_set(error, ERROR_CORRUPT, "%s is corrupt: %s; see docs/corruption.md",
                     machine->tables.database.path, what);
}

/* --- loading ---------------------------------------------------------------------------------- */

/* Lists the sessions by row ID, to find the session of each row of results. */
struct loading {
    struct machine *machine;
    struct once *once;
    struct once_session **by_row;
    size_t count;
};

static enum error_code load_session(struct loading *loading, struct error *error) {
    struct tables *tables = &loading->machine->tables;
    const enum statement all = STATEMENT_SESSION_ALL;
    struct slice id = tables_bytes(tables, all, SESSION_ID);
    uint64_t expires_at_ms = tables_u64(tables, all, SESSION_EXPIRES_AT);
    uint64_t low = tables_u64(tables, all, SESSION_LOW);
    struct reader reader = reader_make(id);
    id = reader_take(&reader, COMMAND_SESSION_SIZE);
    if (reader.failed || reader.rest.size > LIMIT_PROJECT_NAME || expires_at_ms == 0 || low == 0 ||
        low > INT64_MAX || loading->count == ONCE_SESSIONS_MAX ||
        once_find(loading->once, id) != NULL) {
        return damaged(loading->machine, error, "a ONCE session record is invalid");
    }
    struct once_session *session =
        once_add(loading->once, id, tables_u64(tables, all, SESSION_TTL), expires_at_ms, low);
    if (reader.rest.size > 0) {
        once_charge(loading->once, session, reader.rest);
    }
    session->row = tables_u64(tables, all, SESSION_NUMBER);
    loading->once->last_row = session->row;
    loading->by_row[loading->count++] = session;
    return ERROR_NONE;
}

static struct once_session *find_by_row(const struct loading *loading, uint64_t row) {
    size_t low = 0;
    LOWER_BOUND(low, loading->count, i, loading->by_row[i]->row < row);
    return low < loading->count && loading->by_row[low]->row == row ? loading->by_row[low] : NULL;
}

/* Loads one result into its slot. Returns false if it is corrupt. */
static bool load_result(struct once *once, struct once_session *session, struct once_chunk *chunk,
                        struct reader *reader) {
    unsigned place = reader_u8(reader);
    uint64_t hash = reader_u64(reader);
    uint32_t size = reader_u32(reader);
    struct slice encoded = {.size = size};
    uint64_t large = 0;
    if (size > ONCE_APART_MAX) {
        large = reader_u64(reader);
    } else {
        encoded = reader_take(reader, size);
    }
    if (reader->failed || place >= ONCE_CHUNK || size == 0 || chunk->results[place].size > 0) {
        return false;
    }
    uint64_t sequence = chunk->number * ONCE_CHUNK + place;
    bool is_whole =
        size > ONCE_APART_MAX ? large != 0 : once_hash(session, sequence, encoded) == hash;
    if (!is_whole || (sequence >= session->low && sequence - session->low >= LIMIT_ONCE_WINDOW)) {
        return false;
    }
    if (sequence < session->low) {
        return true;
    }
    once->last_large = large > once->last_large ? large : once->last_large;
    once_put(once, session, chunk, place, hash, encoded, large);
    return true;
}

static enum error_code load_chunk(struct loading *loading, struct error *error) {
    struct machine *machine = loading->machine;
    struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_RESULTS_ALL;
    struct once_session *session = find_by_row(loading, tables_u64(tables, all, RESULTS_SESSION));
    uint64_t number = tables_u64(tables, all, RESULTS_CHUNK);
    struct reader reader = reader_make(tables_bytes(tables, all, RESULTS_RESULTS));
    if (session == NULL || number > INT64_MAX / ONCE_CHUNK || reader.rest.size == 0 ||
        once_find_chunk(session, number) != NULL) {
        return damaged(machine, error, "stored ONCE results refer to a missing session");
    }
    struct once_chunk *chunk = once_make_chunk(loading->once, session, number);
    chunk->row = tables_u64(tables, all, RESULTS_ID);
    loading->once->last_row =
        chunk->row > loading->once->last_row ? chunk->row : loading->once->last_row;
    while (reader.rest.size > 0) {
        if (!load_result(loading->once, session, chunk, &reader)) {
            return damaged(machine, error, "a stored ONCE result is invalid");
        }
    }
    if (chunk->count == 0) {
        return damaged(machine, error, "a record of stored ONCE results is empty");
    }
    return ERROR_NONE;
}

static enum error_code load_rows(struct loading *loading, enum statement statement,
                                 enum error_code (*load)(struct loading *loading,
                                                         struct error *error),
                                 struct error *error) {
    struct tables *tables = &loading->machine->tables;
    for (;;) {
        bool found = false;
        enum error_code code = tables_step(tables, statement, &found, error);
        if (code != ERROR_NONE || !found) {
            return code;
        }
        code = load(loading, error);
        if (code != ERROR_NONE) {
            tables_reset(tables, statement);
            return code;
        }
    }
}

enum error_code once_load(struct machine *machine, struct once *once, struct error *error) {
    once_free(once);
    once_init(once);
    struct loading loading = {
        .machine = machine,
        .once = once,
        .by_row = mem_zalloc(ONCE_SESSIONS_MAX, sizeof(loading.by_row[0])),
    };
    enum error_code code = load_rows(&loading, STATEMENT_SESSION_ALL, load_session, error);
    if (code == ERROR_NONE) {
        code = load_rows(&loading, STATEMENT_RESULTS_ALL, load_chunk, error);
    }
    mem_free(loading.by_row);
    once->settled_digest = once->digest;
    return code;
}

/* --- saving ----------------------------------------------------------------------------------- */

static struct slice join_id(const struct once_session *session, uint8_t *joined) {
    const struct once_payer *payer = session->payer;
    size_t name_size = payer != NULL ? payer->name_size : 0;
    ASSERT(name_size <= LIMIT_PROJECT_NAME);
    memcpy(joined, session->id, COMMAND_SESSION_SIZE);
    memcpy(joined + COMMAND_SESSION_SIZE, payer != NULL ? payer->name : joined, name_size);
    return slice_make(joined, COMMAND_SESSION_SIZE + name_size);
}

static void save_session(struct machine *machine, struct once_session *session) {
    struct tables *tables = &machine->tables;
    uint8_t id_and_payer[COMMAND_SESSION_SIZE + LIMIT_PROJECT_NAME];
    session->row = session->row != 0 ? session->row : ++machine->once.last_row;
    tables_u64_is(tables, session->row);
    tables_bytes_are(tables, join_id(session, id_and_payer));
    tables_u64_is(tables, session->ttl_ms);
    tables_u64_is(tables, session->expires_at_ms);
    tables_u64_is(tables, session->low);
    tables_note(tables, STATEMENT_SESSION_PUT);
    session->is_changed = false;
}

static void encode_chunk(struct buffer *out, const struct once_chunk *chunk) {
    for (unsigned i = 0; i < ONCE_CHUNK; i++) {
        const struct once_result *result = &chunk->results[i];
        if (result->size == 0) {
            continue;
        }
        buffer_put_u8(out, (uint8_t)i);
        buffer_put_u64(out, result->hash);
        buffer_put_u32(out, result->size);
        if (once_is_large(result)) {
            buffer_put_u64(out, result->at.large);
        } else {
            buffer_append_slice(out, once_bytes(result));
        }
    }
}

static void save_chunk(struct machine *machine, const struct once_session *session,
                       struct once_chunk *chunk, struct buffer *scratch) {
    struct tables *tables = &machine->tables;
    scratch->size = 0;
    encode_chunk(scratch, chunk);
    chunk->row = chunk->row != 0 ? chunk->row : ++machine->once.last_row;
    tables_u64_is(tables, chunk->row);
    tables_u64_is(tables, session->row);
    tables_u64_is(tables, chunk->number);
    tables_bytes_are(tables, buffer_slice(scratch));
    tables_note(tables, STATEMENT_RESULTS_PUT);
    chunk->is_changed = false;
}

void once_save(struct machine *machine) {
    struct once *once = &machine->once;
    struct buffer scratch = {0};
    LIST_DRAIN(struct once_session, session, &once->changed, changed_link) {
        list_remove(&session->changed_link);
        if (session->is_changed || session->row == 0) {
            save_session(machine, session);
        }
        for (unsigned i = 0; i < session->n_chunks; i++) {
            if (session->chunks[i]->is_changed) {
                save_chunk(machine, session, session->chunks[i], &scratch);
            }
        }
    }
    buffer_free(&scratch);
}

void once_settle(struct machine *machine) {
    struct once *once = &machine->once;
    machine->state.digest += once->digest - once->settled_digest;
    once->settled_digest = once->digest;
}

/* --- results ---------------------------------------------------------------------------------- */

/* Large results are stored in the LSM tree, as rows without a project. */
static struct row_place place_of_large(const uint64_t *number, uint8_t key[sizeof(uint64_t)]) {
    bytes_put_u64(key, __builtin_bswap64(*number)); /* big-endian, to sort by number */
    return (struct row_place){.key = slice_make(key, sizeof *number)};
}

void once_keep(struct machine *machine, struct once_session *session, uint64_t sequence,
               struct slice encoded) {
    uint64_t large = 0;
    uint8_t key[sizeof large];
    if (encoded.size > ONCE_APART_MAX) {
        large = ++machine->once.last_large;
        lsm_put(machine->lsm, place_of_large(&large, key), false, &(struct row){0}, encoded);
    }
    struct once_chunk *chunk = once_make_chunk(&machine->once, session, sequence / ONCE_CHUNK);
    once_put(&machine->once, session, chunk, (unsigned)(sequence % ONCE_CHUNK),
             once_hash(session, sequence, encoded), encoded, large);
    chunk->is_changed = true;
    once_mark(&machine->once, session);
}

static enum error_code read_large(struct machine *machine, uint64_t large, struct buffer *encoded,
                                  struct error *error) {
    uint8_t key[sizeof large];
    struct kept_row *kept;
    enum error_code code = lsm_get(machine->lsm, place_of_large(&large, key), false, &kept, error);
    return code == ERROR_NONE && kept != NULL ? lsm_get_value(machine->lsm, &kept, encoded, error)
                                              : code;
}

enum error_code once_recall(struct machine *machine, const struct once_session *session,
                            uint64_t sequence, const struct once_result *kept,
                            struct buffer *encoded, struct error *error) {
    ASSERT(encoded->size == 0);
    if (!once_is_large(kept)) {
        buffer_append_slice(encoded, once_bytes(kept));
        return ERROR_NONE;
    }
    enum error_code code = read_large(machine, kept->at.large, encoded, error);
    if (code == ERROR_NONE && (encoded->size != kept->size ||
                               once_hash(session, sequence, buffer_slice(encoded)) != kept->hash)) {
        code = damaged(machine, error, "a stored ONCE result does not match its checksum");
    }
    return code;
}

static void forget_result(struct machine *machine, struct once_session *session,
                          struct once_chunk *chunk, unsigned place) {
    const struct once_result *result = &chunk->results[place];
    uint8_t key[sizeof(uint64_t)];
    if (once_is_large(result)) {
        lsm_delete(machine->lsm, place_of_large(&result->at.large, key), true);
    }
    once_clear(&machine->once, session, chunk, place);
}

/* Forgets the results of a chunk below the sequence, and the chunk when none is left. */
static void forget_in_chunk(struct machine *machine, struct once_session *session,
                            struct once_chunk *chunk, uint64_t low) {
    for (unsigned i = 0; i < ONCE_CHUNK; i++) {
        if (chunk->results[i].size > 0 && chunk->number * ONCE_CHUNK + i < low) {
            forget_result(machine, session, chunk, i);
        }
    }
    if (chunk->count > 0) {
        return;
    }
    if (chunk->row != 0) {
        tables_u64_is(&machine->tables, chunk->row);
        tables_note(&machine->tables, STATEMENT_RESULTS_REMOVE);
    }
    once_drop_chunk(&machine->once, session, chunk);
}

void once_forget(struct machine *machine, struct once_session *session, uint64_t low) {
    ASSERT(low > session->low);
    once_set(&machine->once, session, session->expires_at_ms, low);
    while (session->n_chunks > 0 && session->chunks[0]->number * ONCE_CHUNK < low) {
        struct once_chunk *first = session->chunks[0];
        bool ends_above = first->number * ONCE_CHUNK + ONCE_CHUNK > low;
        forget_in_chunk(machine, session, first, low);
        if (ends_above) {
            break;
        }
    }
}

void once_remove(struct machine *machine, struct once_session *session) {
    while (session->n_chunks > 0) {
        forget_in_chunk(machine, session, session->chunks[session->n_chunks - 1], UINT64_MAX);
    }
    if (session->row != 0) {
        tables_u64_is(&machine->tables, session->row);
        tables_note(&machine->tables, STATEMENT_SESSION_REMOVE);
    }
    once_drop(&machine->once, session);
}

void once_adopt_large(struct machine *machine) {
    for (size_t at = 0; at < machine->once.count; at++) {
        const struct once_session *session = machine->once.heap[at];
        for (unsigned i = 0; i < session->n_chunks * ONCE_CHUNK; i++) {
            const struct once_result *result =
                &session->chunks[i / ONCE_CHUNK]->results[i % ONCE_CHUNK];
            uint8_t key[sizeof(uint64_t)];
            if (once_is_large(result)) {
                lsm_adopt_value(machine->lsm, place_of_large(&result->at.large, key),
                                result->at.large, result->size);
            }
        }
    }
}

/* --- recount ---------------------------------------------------------------------------------- */

static enum error_code check_large(struct machine *machine, const struct once_session *session,
                                   struct error *error) {
    struct buffer encoded = {0};
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < session->n_chunks * ONCE_CHUNK && code == ERROR_NONE; i++) {
        const struct once_chunk *chunk = session->chunks[i / ONCE_CHUNK];
        const struct once_result *result = &chunk->results[i % ONCE_CHUNK];
        if (once_is_large(result)) {
            encoded.size = 0;
            code = once_recall(machine, session, chunk->number * ONCE_CHUNK + i % ONCE_CHUNK,
                               result, &encoded, error);
        }
    }
    buffer_free(&encoded);
    return code;
}

static enum error_code compare(struct machine *machine, const struct once *counted,
                               struct error *error) {
    const struct once *kept = &machine->once;
    if (counted->count != kept->count || counted->bytes != kept->bytes ||
        counted->digest != kept->digest || kept->digest != kept->settled_digest) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: found %zu sessions with %" PRIu64
                         " bytes and digest %" PRIx64 ", expected %zu with %" PRIu64 " and %" PRIx64
                         "; see docs/corruption.md",
                         machine->tables.database.path, counted->count, counted->bytes,
                         counted->digest, kept->count, kept->bytes, kept->digest);
    }
    return ERROR_NONE;
}

enum error_code once_recount(struct machine *machine, uint64_t *large, struct error *error) {
    struct once counted = {0};
    *large = 0;
    enum error_code code = once_load(machine, &counted, error);
    for (size_t i = 0; i < counted.count && code == ERROR_NONE; i++) {
        *large += counted.heap[i]->n_large;
        code = check_large(machine, counted.heap[i], error);
    }
    if (code == ERROR_NONE) {
        code = compare(machine, &counted, error);
    }
    once_free(&counted);
    return code;
}
