/* The commands for idempotent writes. docs/guarantees.md describes the rules.
 *
 * The log orders a retry after the earlier attempt, whichever nodes received them. It is therefore
 * enough to check the session table when the retry is applied. */
#include <inttypes.h>
#include <string.h>

#include "base/fair_share.h"
#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/codec/once_stamp.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/dispatch.h"
#include "node/machine/exec/once/once_store.h"

/* --- shares ---------------------------------------------------------------------------------- */

static bool uses_fair_shares(const struct executor *executor) {
    return executor->catalog->state.level >= MACHINE_LEVEL_2;
}

/* Returns the payer that is charged for this client's sessions. */
static struct slice payer_of(const struct command *command) {
    return command->token == COMMAND_TOKEN_SERVICE ? slice_of(ONCE_SERVICE_PAYER)
                                                   : project_owner(command->project);
}

static struct project_label payer_label(struct slice payer) {
    return project_label(once_payer_display_name(payer));
}

/* Whether the payer, who has `own` sessions, may have one more; otherwise fills the result. */
static bool may_have_session(const struct once *once, struct slice payer, uint64_t own,
                             struct result *result) {
    uint64_t all = once->payers.use.sessions;
    if (fair_share_allows(LIMIT_ONCE_SESSIONS, all, own)) {
        return true;
    }
    result_set_error(result, ERROR_BUSY,
                     "%s has %" PRIu64
                     " ONCE sessions, and its fair share on this shard is %" PRIu64
                     "; close some or wait until they expire",
                     payer_label(payer).text, own, fair_share(LIMIT_ONCE_SESSIONS, all));
    return false;
}

/* Whether the payer's sessions may keep one more result; otherwise fills the result. */
static bool may_store_result(const struct once *once, struct slice payer,
                             const struct once_usage *own, struct result *result) {
    uint64_t all = once->payers.use.memory;
    if (!fair_share_allows(LIMIT_ONCE_SHARD_BYTES, all, own->memory)) {
        result_set_error(result, ERROR_BUSY,
                         "%s has %" PRIu64 " bytes of unacknowledged ONCE results in memory, and "
                         "its fair share on this shard is %" PRIu64
                         "; say what is DONE (acknowledge results with the DONE option); the "
                         "command was not executed",
                         payer_label(payer).text, own->memory,
                         fair_share(LIMIT_ONCE_SHARD_BYTES, all));
        return false;
    }
    if (own->disk >= LIMIT_ONCE_PROJECT_BYTES) {
        result_set_error(result, ERROR_BUSY,
                         "%s has %" PRIu64
                         " bytes of large unacknowledged ONCE results, and the limit is %" PRIu64
                         "; say what is DONE (acknowledge results with the DONE option); the "
                         "command was not executed",
                         payer_label(payer).text, own->disk, LIMIT_ONCE_PROJECT_BYTES);
        return false;
    }
    return true;
}

/* Whether the payer may use more of the memory that the entry allows for the shard's sessions;
 * otherwise fills the result.
 *
 * Others can leave nothing free, for example because they have filled the shard below feature
 * level 8. A payer that holds much less than an equal part is therefore always admitted. */
static bool may_use_memory(const struct operation_context *context, struct slice payer,
                           uint64_t own, struct result *result) {
    enum { EQUAL_PART_DIVISOR = 8, ALLOWED_MIN = 1024 };
    const struct once *once = &context->executor->once;
    uint64_t limit = context->once_bytes;
    if (limit == 0 || own <= ALLOWED_MIN || context->catalog->state.level < MACHINE_LEVEL_8) {
        return true;
    }
    uint64_t share = fair_share(limit, once->payers.use.footprint);
    if (own <= share || own <= limit / EQUAL_PART_DIVISOR / once->payers.by_name.count) {
        return true;
    }
    result_set_error(result, ERROR_BUSY,
                     "%s has %" PRIu64 " bytes of ONCE sessions and results in memory, and its "
                     "fair share on this shard is %" PRIu64
                     "; say what is DONE (acknowledge results with the DONE option) or close "
                     "sessions; the command was not executed",
                     payer_label(payer).text, own, share);
    return false;
}

/* Returns the size that decides whether a payer may open a session, or store a result in an empty
 * one. The results of idle clients must not lock out the payer's others, so the sessions count only
 * with what they can hold at the limit: that result, and the one that unblocks them. */
static uint64_t capped_footprint(const struct once_usage *own) {
    enum { RESULT_MAX = ONCE_CHUNK_FOOTPRINT + ONCE_RESULT_FOOTPRINT + ONCE_SMALL_MAX };
    uint64_t cap = own->sessions * (ONCE_SESSION_FOOTPRINT + 2 * RESULT_MAX);
    return own->footprint < cap ? own->footprint : cap;
}

/* Sets an error result unless the payer's fair share allows another write. A session from before
 * fair shares is charged to the first payer that writes with it. */
static bool check_fair_share(const struct operation_context *context, struct once_session *session,
                             const struct command *command, uint64_t sequence,
                             struct result *result) {
    struct once *once = &context->executor->once;
    const struct once_payer *payer = session->payer;
    if (payer != NULL) {
        struct slice name = once_payer_name(payer);
        /* The client cannot acknowledge the session's other results before it has this one. */
        bool unblocks = sequence == session->low && session->n_chunks > 0;
        uint64_t own = session->n_chunks > 0 ? payer->use.footprint : capped_footprint(&payer->use);
        return may_store_result(once, name, &payer->use, result) &&
               (unblocks || may_use_memory(context, name, own, result));
    }
    struct slice name = payer_of(command);
    struct once_usage own = once_payers_usage(&once->payers, name);
    if (!may_have_session(once, name, own.sessions, result) ||
        !may_store_result(once, name, &own, result) ||
        !may_use_memory(context, name, own.footprint, result)) {
        return false;
    }
    once_assign_payer(once, session, name);
    session->is_changed = true;
    once_mark_dirty(once, session);
    return true;
}

/* --- commands -------------------------------------------------------------------------------- */

/* Returns the expiry time of a session that is used now, or 0 on overflow. */
static uint64_t session_expiry_ms(const struct operation_context *context, uint64_t ttl_ms) {
    return ttl_ms <= INT64_MAX - context->now_ms ? context->now_ms + ttl_ms : 0;
}

static void reply_id(struct result *result, struct slice id) {
    result->kind = RESULT_BULK;
    for (size_t i = 0; i < id.size; i++) {
        buffer_printf(&result->data, "%02x", id.data[i]);
    }
}

/* Returns NULL and sets an error result if a session limit is reached. */
static struct once_session *add_session(const struct operation_context *context,
                                        const struct command *command, struct slice id,
                                        uint64_t ttl_ms, uint64_t expires_at_ms,
                                        struct result *result) {
    struct once *once = &context->executor->once;
    bool shares = uses_fair_shares(context->executor);
    struct slice payer = payer_of(command);
    if (!shares && once->count == LIMIT_ONCE_SESSIONS_LEVEL_1) {
        result_set_error(
            result, ERROR_BUSY,
            "a shard holds at most %d ONCE sessions; close some or wait until they expire",
            LIMIT_ONCE_SESSIONS_LEVEL_1);
        return NULL;
    }
    const struct once_usage own = once_payers_usage(&once->payers, payer);
    if (shares && (!may_have_session(once, payer, own.sessions, result) ||
                   !may_use_memory(context, payer, capped_footprint(&own), result))) {
        return NULL;
    }
    struct once_session *session = once_add(once, id, ttl_ms, expires_at_ms, 1);
    if (shares) {
        once_assign_payer(once, session, payer);
    }
    once_mark_dirty(once, session);
    return session;
}

static struct once_stamp unexpired_stamp(const struct operation_context *context,
                                         const uint8_t *id) {
    return once_unexpired_stamp(context->executor, id, context->now_ms);
}

static struct slice next_session_id(struct operation *op) {
    struct slice id = next_arg(op);
    ASSERT(id.size == COMMAND_SESSION_SIZE);
    return id;
}

/* Finds the open session with this ID, or adopts it. Otherwise returns NULL with an error
 * result. */
static struct once_session *find_open(const struct operation_context *context,
                                      const struct command *command, struct slice id,
                                      struct result *result) {
    struct once_session *session = once_find(&context->executor->once, id);
    if (session != NULL && !once_is_closed(session)) {
        return session;
    }
    const struct once_stamp stamp = unexpired_stamp(context, id.data);
    if (session == NULL && stamp.until_ms != 0) {
        return add_session(context, command, id, stamp.ttl_ms, stamp.until_ms, result);
    }
    result_set_error(
        result, ERROR_NOSESSION,
        "this ONCE session was closed, has expired or never existed; this attempt had no effect");
    return NULL;
}

void apply_once_open(struct operation *op) {
    uint8_t bytes[COMMAND_SESSION_SIZE] = {0};
    struct slice id = slice_make(bytes, sizeof bytes);
    memcpy(bytes, next_session_id(op).data, sizeof bytes);
    uint64_t ttl_ms = next_number(op);
    if (ttl_ms < LIMIT_ONCE_TTL_MIN_MS || ttl_ms > LIMIT_ONCE_TTL_MAX_MS) {
        result_set_error(op->result, ERROR_INVALID,
                         "the session TTL must be from %d to %d ms, not %" PRIu64,
                         LIMIT_ONCE_TTL_MIN_MS, LIMIT_ONCE_TTL_MAX_MS, ttl_ms);
        return;
    }
    uint64_t expires_at_ms = session_expiry_ms(op->context, ttl_ms);
    if (expires_at_ms == 0) {
        result_set_error(op->result, ERROR_INVALID, "the session's expiry time is out of range");
        return;
    }
    if (slot_map_has_split(&op->context->catalog->slots, op->context->catalog->shard)) {
        once_stamp_put(bytes, (struct once_stamp){.until_ms = expires_at_ms, .ttl_ms = ttl_ms});
        uint64_t until_ms = once_stamp_of(bytes).until_ms;
        expires_at_ms = until_ms > expires_at_ms ? until_ms : expires_at_ms;
    }
    if (once_find(&op->context->executor->once, id) != NULL) {
        result_set_error(op->result, ERROR_INVALID, "a session with this ID already exists");
    } else if (add_session(op->context, op->command, id, ttl_ms, expires_at_ms, op->result) !=
               NULL) {
        reply_id(op->result, id);
    }
}

void apply_once_close(struct operation *op) {
    struct slice id = next_session_id(op);
    struct result refusal = {0};
    struct once_session *session = find_open(op->context, op->command, id, &refusal);
    result_free(&refusal);
    result_set_integer(op->result, session != NULL);
    if (session != NULL && unexpired_stamp(op->context, id.data).until_ms != 0) {
        once_discard_below(op->context->executor, session, INT64_MAX);
    } else if (session != NULL) {
        once_remove(op->context->executor, session);
    }
}

/* Renews only after half the TTL, so that a busy session's row is not written by every flush. */
static void renew(const struct operation_context *context, struct once_session *session) {
    uint64_t deadline_ms = session_expiry_ms(context, session->ttl_ms);
    if (deadline_ms > session->expires_at_ms &&
        deadline_ms - session->expires_at_ms > session->ttl_ms / 2) {
        once_update_session(&context->executor->once, session, deadline_ms, session->low);
    }
}

static enum error_code replay_result(const struct operation_context *context,
                                     const struct once_session *session, uint64_t sequence,
                                     const struct once_result *stored, struct result *result,
                                     struct error *error) {
    struct buffer encoded = {0};
    enum error_code code =
        once_load_result(context->executor, session, sequence, stored, &encoded, error);
    if (code == ERROR_NONE) {
        struct error reason;
        code = result_decode(buffer_slice(&encoded), result, &reason);
        if (code != ERROR_NONE) {
            code = error_set(error, ERROR_CORRUPT, "stored ONCE result: %s", reason.message);
        }
    }
    buffer_free(&encoded);
    return code;
}

/* A client cannot acknowledge any result while its lowest number is outstanding. If later writes
 * have filled the session, refusing that number would block the session until the client gives up.
 */
static bool session_has_space(const struct executor *executor, const struct once_session *session,
                              uint64_t sequence) {
    return session->bytes < LIMIT_ONCE_SESSION_BYTES ||
           (sequence == session->low && executor->catalog->state.level >= MACHINE_LEVEL_5);
}

/* Whether a write that has no recorded result may run. If not, sets an error result. */
static bool may_run(const struct operation_context *context, struct once_session *session,
                    const struct command *command, uint64_t sequence, struct result *result) {
    const struct executor *executor = context->executor;
    if (sequence < session->low) {
        result_set_error(result, ERROR_FORGOTTEN,
                         "results below sequence number %" PRIu64
                         " were acknowledged and discarded; this attempt had no effect",
                         session->low);
    } else if (sequence - session->low >= LIMIT_ONCE_WINDOW) {
        result_set_error(
            result, ERROR_BUSY,
            "sequence number %" PRIu64 " is not within %d of %" PRIu64
            ", the lowest number not acknowledged with DONE; the command was not executed",
            sequence, LIMIT_ONCE_WINDOW, session->low);
    } else if (!session_has_space(executor, session, sequence)) {
        result_set_error(result, ERROR_BUSY,
                         "this session has %" PRIu64
                         " bytes of unacknowledged results, and the limit is %" PRIu64
                         "; say what is DONE (acknowledge results with the DONE option); the "
                         "command was not executed",
                         session->bytes, LIMIT_ONCE_SESSION_BYTES);
    } else if (uses_fair_shares(executor)) {
        return check_fair_share(context, session, command, sequence, result);
    } else if (executor->once.bytes >= LIMIT_ONCE_SHARD_BYTES) {
        result_set_error(result, ERROR_BUSY,
                         "the ONCE sessions of this shard have %" PRIu64
                         " bytes of unacknowledged results, and the limit is %" PRIu64
                         "; the command was not executed",
                         executor->once.bytes, LIMIT_ONCE_SHARD_BYTES);
    } else {
        return true;
    }
    return false;
}

/* A number below DONE has a result that was discarded, or its client has given up on it. */
static bool follows_predecessors(struct operation *op, const struct once_session *session) {
    struct reader numbers = reader_make(command_once_predecessors(op->command));
    while (numbers.rest.size > 0) {
        uint64_t sequence = reader_u64(&numbers);
        if (sequence >= session->low && once_find_result(session, sequence) == NULL) {
            OP_REFUSE(op, REFUSAL_OUT_OF_ORDER, .numbers = {sequence});
            return false;
        }
    }
    return true;
}

/* --- results that are not kept --------------------------------------------------------------- */

/* Reads and scripts have a sequence number only to keep their order, and their results can be
 * large. They must not use up the room that writes need, so the session may keep only a marker: an
 * error whose text is the result's hash. */
enum { ALWAYS_KEPT_BYTES = 64 };

/* An idle session keeps its last results until it expires, and one payer has many sessions. */
static bool has_spare_room(const struct operation_context *context,
                           const struct once_session *session, size_t size) {
    enum { MEMORY_DIVISOR = 32 }; /* far below the share at which may_use_memory() refuses writes */
    const struct once_usage all =
        session->payer != NULL ? session->payer->use : (struct once_usage){0};
    return session->bytes + size <= LIMIT_ONCE_SESSION_BYTES / 2 &&
           all.memory + all.disk + size <= LIMIT_ONCE_PROJECT_BYTES / 4 &&
           (context->once_bytes == 0 || all.footprint <= context->once_bytes / MEMORY_DIVISOR);
}

static bool keeps_only_marker(const struct operation *op, const struct once_session *session,
                              enum command_kind kind, size_t size) {
    /* The effects of a transaction with a script have another kind of result. */
    bool is_script = command_is_script_effects(kind) && op->result->kind == RESULT_REPLY;
    return (is_script || !command_is_write(kind)) &&
           command_once_predecessors(op->command).size > 0 && size > ALWAYS_KEPT_BYTES &&
           !has_spare_room(op->context, session, size);
}

static void replace_with_marker(const struct once_session *session, uint64_t sequence,
                                struct buffer *encoded) {
    struct result marker = {0};
    result_set_error(&marker, ERROR_FORGOTTEN, "%016" PRIx64,
                     once_hash(session, sequence, buffer_slice(encoded)));
    encoded->size = 0;
    result_encode(encoded, &marker);
    result_free(&marker);
}

/* Replaces the marker in op->result. Later writes may have run, so a repeated read counts only if
 * it has the first result. */
static void answer_from_marker(struct operation *op, const struct once_session *session,
                               uint64_t sequence) {
    const struct command command = command_view(next_arg(op));
    struct buffer first = {0}, again = {0};
    result_encode(&first, op->result);
    if (!command_is_write(command.kind)) {
        result_free(op->result);
        *op->result = (struct result){0};
        /* A retry must change nothing, so it does not purge the expired keys that it meets. */
        op->context->keyspace->keeps_expired = true;
        operation_run(op->context, &command, op->result);
        op->context->keyspace->keeps_expired = false;
        (void)keyspace_reserve_result(op);
        result_encode(&again, op->result);
        replace_with_marker(session, sequence, &again);
    }
    if (op->context->code == ERROR_NONE && !operation_was_too_large(op->context, op->result) &&
        !slice_equal(buffer_slice(&first), buffer_slice(&again))) {
        result_free(op->result);
        *op->result = (struct result){0};
        result_set_error(op->result, ERROR_FORGOTTEN,
                         "the command was executed, but its result was too large to keep; this "
                         "attempt had no effect");
    }
    buffer_free(&first);
    buffer_free(&again);
}

/* --- numbered commands ----------------------------------------------------------------------- */

/* Call this before a result is stored. It lets a split discard results that no project of a shard
 * can ask for; see once_release_moved(). */
static void note_writer(const struct operation *op, struct once_session *session) {
    if (op->context->catalog->state.level < MACHINE_LEVEL_8) {
        return;
    }
    bool is_exclusive =
        (session->is_exclusive || session->n_chunks == 0) &&
        slice_equal(project_owner(op->command->project), once_payer_name(session->payer));
    if (is_exclusive != session->is_exclusive) {
        once_set_exclusive(&op->context->executor->once, session, is_exclusive);
        session->is_changed = true;
    }
}

static void run_and_store(struct operation *op, struct once_session *session, uint64_t sequence) {
    const struct command write = command_view(next_arg(op));
    operation_run(op->context, &write, op->result);
    if (!command_is_write(write.kind)) {
        (void)keyspace_reserve_result(op);
    }
    if (has_flag(op, COMMAND_FLAG_TENTATIVE) && result_is_empty(op->result)) {
        /* OK tells the gateway to keep waiting, whereas a stored timeout is final. */
        result_free(op->result);
        *op->result = (struct result){.kind = RESULT_OK};
    } else if (op->context->code == ERROR_NONE && op->result->kind != RESULT_SCRIPT_CONFLICT &&
               !operation_was_too_large(op->context, op->result)) {
        struct buffer encoded = {0};
        result_encode(&encoded, op->result);
        if (keeps_only_marker(op, session, write.kind, encoded.size)) {
            replace_with_marker(session, sequence, &encoded);
        }
        note_writer(op, session);
        once_store_result(op->context->executor, session, sequence, buffer_slice(&encoded));
        buffer_free(&encoded);
    }
}

void apply_once(struct operation *op) {
    struct once_session *session =
        find_open(op->context, op->command, next_session_id(op), op->result);
    uint64_t sequence = next_number(op);
    struct slice done = next_arg(op);
    ASSERT(done.size >= sizeof(uint64_t)); /* The predecessors follow the number. */
    uint64_t low = bytes_get_u64(done.data);
    if (session == NULL) {
        return;
    }
    if (sequence == 0 || sequence > INT64_MAX || low > sequence) {
        result_set_error(
            op->result, ERROR_INVALID,
            "the sequence number must be from 1 to 2^63-1, and DONE must not exceed it");
        return;
    }
    renew(op->context, session);
    if (low > session->low) {
        once_discard_below(op->context->executor, session, low);
    }
    const struct once_result *stored = once_find_result(session, sequence);
    if (stored != NULL) {
        op->context->code =
            replay_result(op->context, session, sequence, stored, op->result, op->context->error);
        if (op->result->kind == RESULT_ERROR && op->result->code == ERROR_FORGOTTEN) {
            answer_from_marker(op, session, sequence);
        }
        op->result->is_replay = op->context->catalog->state.level >= MACHINE_LEVEL_5;
    } else if (may_run(op->context, session, op->command, sequence, op->result) &&
               follows_predecessors(op, session)) {
        run_and_store(op, session, sequence);
    }
}
