/* The column `id` of once_sessions holds the session's ID followed by its payer's name. Sessions
 * from feature level 1 have no payer. The column `ttl` can include ONCE_EXCLUSIVE_BIT.
 *
 * A row of once_results holds the results of one chunk, ordered by sequence number:
 *
 *     u8   slot in the chunk
 *     u64  hash, see once_hash()
 *     u32  size of the encoded result
 *     ...  up to ONCE_SMALL_MAX: the encoded result; else u64, the number of its row
 *
 * Results below the session's `low` are ignored, but stay in their row until it is rewritten for
 * another reason. Otherwise a client that sends DONE with every write would cause two row writes
 * each time. */
#include "node/machine/persist/once_rows.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/mem.h"
#include "base/search.h"
#include "node/machine/exec/once/once_store.h"

enum { SESSION_NUMBER, SESSION_ID, SESSION_TTL, SESSION_EXPIRES_AT, SESSION_LOW };
enum { RESULTS_ID, RESULTS_SESSION, RESULTS_CHUNK, RESULTS_RESULTS };

/* --- loading ---------------------------------------------------------------------------------- */

/* Lists the sessions by row ID, to find the session of each row of results. */
struct loading {
    struct machine *machine;
    struct once *once;
    struct once_session **by_row;
    size_t count;
};

static const char *load_session(void *data) {
    struct loading *loading = data;
    struct tables *tables = &loading->machine->tables;
    const enum statement all = STATEMENT_SESSION_ALL;
    struct slice id = tables_bytes(tables, all, SESSION_ID);
    uint64_t expires_at_ms = tables_u64(tables, all, SESSION_EXPIRES_AT);
    uint64_t low = tables_u64(tables, all, SESSION_LOW);
    uint64_t ttl = tables_u64(tables, all, SESSION_TTL);
    struct reader reader = reader_make(id);
    id = reader_take(&reader, COMMAND_SESSION_SIZE);
    if (reader.failed || reader.rest.size > LIMIT_PROJECT_NAME || expires_at_ms == 0 || low == 0 ||
        low > INT64_MAX || loading->count == ONCE_SESSIONS_MAX ||
        once_find(loading->once, id) != NULL) {
        return "a ONCE session record is invalid";
    }
    struct once_session *session =
        once_add(loading->once, id, ttl & ~ONCE_EXCLUSIVE_BIT, expires_at_ms, low);
    if (reader.rest.size > 0) {
        once_assign_payer(loading->once, session, reader.rest);
        once_set_exclusive(loading->once, session, (ttl & ONCE_EXCLUSIVE_BIT) != 0);
    }
    session->row = tables_u64(tables, all, SESSION_NUMBER);
    loading->once->last_row = session->row;
    loading->by_row[loading->count++] = session;
    return NULL;
}

static struct once_session *find_by_row(const struct loading *loading, uint64_t row) {
    size_t low = 0;
    LOWER_BOUND(low, loading->count, i, loading->by_row[i]->row < row);
    return low < loading->count && loading->by_row[low]->row == row ? loading->by_row[low] : NULL;
}

/* Loads one result into its slot. Returns false if it is corrupt. */
static bool load_result(struct once *once, struct once_session *session, struct once_chunk *chunk,
                        struct reader *reader) {
    unsigned slot = reader_u8(reader);
    uint64_t hash = reader_u64(reader);
    uint32_t size = reader_u32(reader);
    struct slice encoded = {.size = size};
    uint64_t large = 0;
    if (size > ONCE_SMALL_MAX) {
        large = reader_u64(reader);
    } else {
        encoded = reader_take(reader, size);
    }
    uint64_t sequence = chunk->number * ONCE_CHUNK_RESULTS + slot;
    if (reader->failed || slot >= ONCE_CHUNK_RESULTS || size == 0 ||
        once_find_result(session, sequence) != NULL) {
        return false;
    }
    bool is_whole =
        size > ONCE_SMALL_MAX ? large != 0 : once_hash(session, sequence, encoded) == hash;
    if (!is_whole || (sequence >= session->low && sequence - session->low >= LIMIT_ONCE_WINDOW)) {
        return false;
    }
    if (sequence < session->low) {
        return true;
    }
    once->last_large = large > once->last_large ? large : once->last_large;
    once_put_result(once, session, chunk, slot, hash, encoded, large);
    return true;
}

static const char *load_chunk(void *data) {
    struct loading *loading = data;
    struct machine *machine = loading->machine;
    struct tables *tables = &machine->tables;
    const enum statement all = STATEMENT_RESULTS_ALL;
    struct once_session *session = find_by_row(loading, tables_u64(tables, all, RESULTS_SESSION));
    uint64_t number = tables_u64(tables, all, RESULTS_CHUNK);
    struct reader reader = reader_make(tables_bytes(tables, all, RESULTS_RESULTS));
    if (session == NULL || number > INT64_MAX / ONCE_CHUNK_RESULTS || reader.rest.size == 0 ||
        once_find_chunk(session, number) != NULL) {
        return "stored ONCE results refer to a missing session";
    }
    struct once_chunk *chunk = once_make_chunk(loading->once, session, number);
    chunk->row = tables_u64(tables, all, RESULTS_ID);
    loading->once->last_row =
        chunk->row > loading->once->last_row ? chunk->row : loading->once->last_row;
    while (reader.rest.size > 0) {
        if (!load_result(loading->once, session, chunk, &reader)) {
            return "a stored ONCE result is invalid";
        }
    }
    if (chunk->count == 0) {
        return "a record of stored ONCE results is empty";
    }
    return NULL;
}

enum error_code once_load(struct machine *machine, struct once *once, struct error *error) {
    once_free(once);
    once_init(once);
    struct loading loading = {
        .machine = machine,
        .once = once,
        .by_row = mem_zalloc(ONCE_SESSIONS_MAX, sizeof(loading.by_row[0])),
    };
    enum error_code code =
        tables_each(&machine->tables, STATEMENT_SESSION_ALL, load_session, &loading, error);
    if (code == ERROR_NONE) {
        code = tables_each(&machine->tables, STATEMENT_RESULTS_ALL, load_chunk, &loading, error);
    }
    mem_free(loading.by_row);
    once->counted_digest = once->digest;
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
    uint8_t id_and_payer[COMMAND_SESSION_SIZE + LIMIT_PROJECT_NAME];
    session->row = session->row != 0 ? session->row : ++machine->executor.once.last_row;
    STATEMENT_QUEUE(&machine->catalog.statements, STATEMENT_SESSION_PUT, SQL_NUMBER(session->row),
                    SQL_BYTES(join_id(session, id_and_payer)), SQL_NUMBER(once_stored_ttl(session)),
                    SQL_NUMBER(session->expires_at_ms), SQL_NUMBER(session->low));
    session->is_changed = false;
}

static void encode_chunk(struct buffer *out, const struct once_chunk *chunk) {
    for (unsigned i = 0; i < chunk->count; i++) {
        const struct once_result *result = &chunk->results[i];
        buffer_put_u8(out, result->slot);
        buffer_put_u64(out, result->hash);
        buffer_put_u32(out, result->size);
        if (once_is_large(result)) {
            buffer_put_u64(out, result->at.large);
        } else {
            buffer_append_slice(out, once_result_bytes(result));
        }
    }
}

static void save_chunk(struct machine *machine, const struct once_session *session,
                       struct once_chunk *chunk, struct buffer *scratch) {
    scratch->size = 0;
    encode_chunk(scratch, chunk);
    chunk->row = chunk->row != 0 ? chunk->row : ++machine->executor.once.last_row;
    STATEMENT_QUEUE(&machine->catalog.statements, STATEMENT_RESULTS_PUT, SQL_NUMBER(chunk->row),
                    SQL_NUMBER(session->row), SQL_NUMBER(chunk->number),
                    SQL_BYTES(buffer_slice(scratch)));
    chunk->is_changed = false;
}

void once_save(struct machine *machine) {
    struct once *once = &machine->executor.once;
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

/* --- recount ---------------------------------------------------------------------------------- */

static enum error_code check_large(struct machine *machine, const struct once_session *session,
                                   const struct once_chunk *chunk, struct error *error) {
    struct buffer encoded = {0};
    enum error_code code = ERROR_NONE;
    for (unsigned i = 0; i < chunk->count && code == ERROR_NONE; i++) {
        const struct once_result *result = &chunk->results[i];
        if (once_is_large(result)) {
            encoded.size = 0;
            code = once_load_result(&machine->executor, session, once_sequence(chunk, result),
                                    result, &encoded, error);
        }
    }
    buffer_free(&encoded);
    return code;
}

static enum error_code compare(struct machine *machine, const struct once *counted,
                               struct error *error) {
    const struct once *stored = &machine->executor.once;
    if (counted->count != stored->count || counted->bytes != stored->bytes ||
        counted->footprint != stored->footprint || counted->digest != stored->digest ||
        stored->digest != stored->counted_digest) {
        return error_set(error, ERROR_CORRUPT,
                         "%s is corrupt: found %zu sessions with %" PRIu64
                         " bytes and digest %" PRIx64 ", expected %zu with %" PRIu64 " and %" PRIx64
                         "; see docs/corruption.md",
                         machine->tables.database.path, counted->count, counted->bytes,
                         counted->digest, stored->count, stored->bytes, stored->digest);
    }
    return ERROR_NONE;
}

enum error_code once_recount(struct machine *machine, uint64_t *large, struct error *error) {
    struct once counted = {0};
    *large = 0;
    enum error_code code = once_load(machine, &counted, error);
    for (size_t i = 0; i < counted.count && code == ERROR_NONE; i++) {
        const struct once_session *session = counted.heap[i];
        *large += session->n_large;
        for (unsigned k = 0; k < session->n_chunks && code == ERROR_NONE; k++) {
            code = check_large(machine, session, session->chunks[k], error);
        }
    }
    if (code == ERROR_NONE) {
        code = compare(machine, &counted, error);
    }
    once_free(&counted);
    return code;
}
