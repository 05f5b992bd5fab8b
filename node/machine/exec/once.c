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
#include "node/machine/exec/apply.h"

/* Expired sessions have their own purge budget, separate from that of keys and counted in deleted
 * rows. A session is always purged whole. */
enum { PURGE_ROWS = MACHINE_PURGE_STEP };

/* The payer for services and administrators, whose sessions write to many projects. No project can
 * have this name. */
static const char service_name[] = "\x01";

/* --- shares ---------------------------------------------------------------------------------- */

static bool has_shares(const struct machine *machine) {
    return machine->state.level >= MACHINE_LEVEL_2;
}

/* Returns the payer that is charged for this client's sessions. */
static struct slice payer_of(const struct command *command) {
    return command->token == COMMAND_TOKEN_SERVICE ? slice_of(service_name) : command->project;
}

static struct project_label label_of(struct slice payer) {
    return project_label(slice_equal(payer, slice_of(service_name)) ? slice_of("the service")
                                                                    : payer);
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
                     label_of(payer).text, own, fair_share(LIMIT_ONCE_SESSIONS, all));
    return false;
}

/* Whether the payer's sessions may keep one more result; otherwise fills the result. */
static bool may_keep(const struct once *once, struct slice payer, const struct once_use *own,
                     struct result *result) {
    uint64_t all = once->payers.use.memory;
    if (!fair_share_allows(LIMIT_ONCE_SHARD_BYTES, all, own->memory)) {
        result_set_error(result, ERROR_BUSY,
                         "%s has %" PRIu64 " bytes of unacknowledged ONCE results in memory, and "
                         "its fair share on this shard is %" PRIu64
                         "; say what is DONE (acknowledge results with the DONE option); the "
                         "command was not executed",
                         label_of(payer).text, own->memory,
                         fair_share(LIMIT_ONCE_SHARD_BYTES, all));
        return false;
    }
    if (own->disk >= LIMIT_ONCE_PROJECT_BYTES) {
        result_set_error(result, ERROR_BUSY,
                         "%s has %" PRIu64
                         " bytes of large unacknowledged ONCE results, and the limit is %" PRIu64
                         "; say what is DONE (acknowledge results with the DONE option); the "
                         "command was not executed",
                         label_of(payer).text, own->disk, LIMIT_ONCE_PROJECT_BYTES);
        return false;
    }
    return true;
}

/* Sets an error result unless the payer's fair share allows another write. A session from before
 * fair shares is charged to the first payer that writes with it. */
static bool has_share(struct once *once, struct once_session *session,
                      const struct command *command, struct result *result) {
    const struct once_payer *payer = session->payer;
    if (payer != NULL) {
        return may_keep(once, slice_make(payer->name, payer->name_size), &payer->use, result);
    }
    struct slice name = payer_of(command);
    struct once_use own = once_payers_use(&once->payers, name);
    if (!may_have_session(once, name, own.sessions, result) ||
        !may_keep(once, name, &own, result)) {
        return false;
    }
    once_charge(once, session, name);
    session->is_changed = true;
    once_mark(once, session);
    return true;
}

/* --- commands -------------------------------------------------------------------------------- */

/* Returns the expiry time of a session that is used now, or 0 on overflow. */
static uint64_t deadline_of(const struct batch_context *batch, uint64_t ttl_ms) {
    return ttl_ms <= INT64_MAX - batch->now_ms ? batch->now_ms + ttl_ms : 0;
}

static void answer_id(struct result *result, struct slice id) {
    result->kind = RESULT_BULK;
    for (size_t i = 0; i < id.size; i++) {
        buffer_printf(&result->data, "%02x", id.data[i]);
    }
}

/* Returns NULL and sets an error result if a session limit is reached. */
static struct once_session *add_session(struct machine *machine, const struct command *command,
                                        struct slice id, uint64_t ttl_ms, uint64_t expires_at_ms,
                                        struct result *result) {
    struct once *once = &machine->once;
    bool shares = has_shares(machine);
    struct slice payer = payer_of(command);
    if (!shares && once->count == LIMIT_ONCE_SESSIONS_LEVEL_1) {
        result_set_error(
            result, ERROR_BUSY,
            "a shard holds at most %d ONCE sessions; close some or wait until they expire",
            LIMIT_ONCE_SESSIONS_LEVEL_1);
        return NULL;
    }
    if (shares &&
        !may_have_session(once, payer, once_payers_use(&once->payers, payer).sessions, result)) {
        return NULL;
    }
    struct once_session *session = once_add(once, id, ttl_ms, expires_at_ms, 1);
    if (shares) {
        once_charge(once, session, payer);
    }
    once_mark(once, session);
    return session;
}

/* Returns the ID's stamp while other shards may adopt the session, otherwise zero
 * (once_stamp.h). */
static struct once_stamp stamp_in_force(const struct batch_context *batch, const uint8_t *id) {
    const struct machine *machine = batch->machine;
    const struct once_stamp stamp = once_stamp_of(id);
    bool is_in_force = stamp.until_ms > batch->now_ms && stamp.ttl_ms >= LIMIT_ONCE_TTL_MIN_MS &&
                       stamp.ttl_ms <= LIMIT_ONCE_TTL_MAX_MS &&
                       stamp.until_ms <= batch->now_ms + 2 * (uint64_t)LIMIT_ONCE_TTL_MAX_MS &&
                       slot_map_has_split(&machine->slots, machine->shard);
    return is_in_force ? stamp : (struct once_stamp){0};
}

/* A closed session is kept until its stamp expires. */
static bool is_closed(const struct once_session *session) {
    return session->low == INT64_MAX && once_stamp_of(session->id).until_ms != 0;
}

/* Finds the open session with this ID, or adopts it. Otherwise returns NULL with an error
 * result. */
static struct once_session *find_open(const struct batch_context *batch,
                                      const struct command *command, struct slice id,
                                      struct result *result) {
    struct once_session *session = once_find(&batch->machine->once, id);
    if (session != NULL && !is_closed(session)) {
        return session;
    }
    const struct once_stamp stamp = stamp_in_force(batch, id.data);
    if (session == NULL && stamp.until_ms != 0) {
        return add_session(batch->machine, command, id, stamp.ttl_ms, stamp.until_ms, result);
    }
    result_set_error(
        result, ERROR_NOSESSION,
        "this ONCE session was closed, has expired or never existed; this attempt had no effect");
    return NULL;
}

enum error_code apply_once_open(const struct batch_context *batch, const struct command *command,
                                struct result *result, struct error *error) {
    (void)error;
    struct machine *machine = batch->machine;
    struct reader args = reader_make(command->args);
    uint8_t bytes[COMMAND_SESSION_SIZE];
    struct slice id = slice_make(bytes, sizeof bytes);
    memcpy(bytes, command_next_arg(&args).data, sizeof bytes);
    uint64_t ttl_ms = apply_next_number(&args);
    if (ttl_ms < LIMIT_ONCE_TTL_MIN_MS || ttl_ms > LIMIT_ONCE_TTL_MAX_MS) {
        result_set_error(result, ERROR_INVALID,
                         "the session TTL must be from %d to %d ms, not %" PRIu64,
                         LIMIT_ONCE_TTL_MIN_MS, LIMIT_ONCE_TTL_MAX_MS, ttl_ms);
        return ERROR_NONE;
    }
    uint64_t expires_at_ms = deadline_of(batch, ttl_ms);
    if (expires_at_ms == 0) {
        result_set_error(result, ERROR_INVALID, "the session's expiry time is out of range");
        return ERROR_NONE;
    }
    if (slot_map_has_split(&machine->slots, machine->shard)) {
        once_stamp_put(bytes, (struct once_stamp){.until_ms = expires_at_ms, .ttl_ms = ttl_ms});
        uint64_t until_ms = once_stamp_of(bytes).until_ms;
        expires_at_ms = until_ms > expires_at_ms ? until_ms : expires_at_ms;
    }
    if (once_find(&machine->once, id) != NULL) {
        result_set_error(result, ERROR_INVALID, "a session with this ID already exists");
    } else if (add_session(machine, command, id, ttl_ms, expires_at_ms, result) != NULL) {
        answer_id(result, id);
    }
    return ERROR_NONE;
}

enum error_code apply_once_close(const struct batch_context *batch, const struct command *command,
                                 struct result *result, struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    struct slice id = command_next_arg(&args);
    struct result refusal = {0};
    struct once_session *session = find_open(batch, command, id, &refusal);
    result_free(&refusal);
    result->kind = RESULT_INTEGER;
    result->integer = session != NULL;
    if (session != NULL && stamp_in_force(batch, id.data).until_ms != 0) {
        once_forget(batch->machine, session, INT64_MAX);
    } else if (session != NULL) {
        once_remove(batch->machine, session);
    }
    return ERROR_NONE;
}

/* Renews only after half the TTL, so that a busy session's row is not written by every flush. */
static void renew(const struct batch_context *batch, struct once_session *session) {
    uint64_t deadline_ms = deadline_of(batch, session->ttl_ms);
    if (deadline_ms > session->expires_at_ms &&
        deadline_ms - session->expires_at_ms > session->ttl_ms / 2) {
        once_set(&batch->machine->once, session, deadline_ms, session->low);
    }
}

static enum error_code answer_again(const struct batch_context *batch,
                                    const struct once_session *session, uint64_t sequence,
                                    const struct once_result *kept, struct result *result,
                                    struct error *error) {
    struct buffer encoded = {0};
    enum error_code code = once_recall(batch->machine, session, sequence, kept, &encoded, error);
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

/* Whether a write that has no recorded result may run. If not, sets an error result. */
static bool may_run(struct machine *machine, struct once_session *session,
                    const struct command *command, uint64_t sequence, struct result *result) {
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
    } else if (session->bytes >= LIMIT_ONCE_SESSION_BYTES) {
        result_set_error(result, ERROR_BUSY,
                         "this session has %" PRIu64
                         " bytes of unacknowledged results, and the limit is %" PRIu64
                         "; say what is DONE (acknowledge results with the DONE option); the "
                         "command was not executed",
                         session->bytes, LIMIT_ONCE_SESSION_BYTES);
    } else if (has_shares(machine)) {
        return has_share(&machine->once, session, command, result);
    } else if (machine->once.bytes >= LIMIT_ONCE_SHARD_BYTES) {
        result_set_error(result, ERROR_BUSY,
                         "the ONCE sessions of this shard have %" PRIu64
                         " bytes of unacknowledged results, and the limit is %" PRIu64
                         "; the command was not executed",
                         machine->once.bytes, LIMIT_ONCE_SHARD_BYTES);
    } else {
        return true;
    }
    return false;
}

static enum error_code run_and_keep(const struct batch_context *batch,
                                    const struct command *command, struct once_session *session,
                                    uint64_t sequence, struct slice nested, struct result *result,
                                    struct error *error) {
    enum error_code code = apply_nested(batch, command, nested, result, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct buffer encoded = {0};
    result_encode(&encoded, result);
    once_keep(batch->machine, session, sequence, buffer_slice(&encoded));
    buffer_free(&encoded);
    return code;
}

enum error_code apply_once(const struct batch_context *batch, const struct command *command,
                           struct result *result, struct error *error) {
    struct machine *machine = batch->machine;
    struct reader args = reader_make(command->args);
    struct once_session *session = find_open(batch, command, command_next_arg(&args), result);
    uint64_t sequence = apply_next_number(&args);
    uint64_t low = apply_next_number(&args);
    struct slice nested = command_next_arg(&args);
    if (session == NULL) {
        return ERROR_NONE;
    }
    if (sequence == 0 || sequence > INT64_MAX || low > sequence) {
        result_set_error(
            result, ERROR_INVALID,
            "the sequence number must be from 1 to 2^63-1, and DONE must not exceed it");
        return ERROR_NONE;
    }
    renew(batch, session);
    if (low > session->low) {
        once_forget(machine, session, low);
    }
    const struct once_result *kept = once_find_result(session, sequence);
    if (kept != NULL) {
        return answer_again(batch, session, sequence, kept, result, error);
    }
    if (!may_run(machine, session, command, sequence, result)) {
        return ERROR_NONE;
    }
    return run_and_keep(batch, command, session, sequence, nested, result, error);
}

void once_purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms) {
    struct once_session *session;
    uint64_t rows = 0;
    *left_ms = 0;
    while ((session = once_first(&machine->once)) != NULL && session->expires_at_ms <= now_ms) {
        if (rows >= PURGE_ROWS) {
            *left_ms = session->expires_at_ms;
            return;
        }
        rows += 1 + session->n_chunks + session->n_large;
        once_remove(machine, session);
    }
}

/* --- restores -------------------------------------------------------------------------------- */

/* If such a session were simply forgotten, a shard that has split would adopt it as new, and would
 * apply a retried write a second time. */
static bool needs_tombstone(const struct machine *machine, const struct once_session *session) {
    return once_stamp_of(session->id).until_ms > machine->state.clock_ms;
}

void once_close_sessions(struct machine *machine) {
    size_t n = machine->once.count;
    if (n == 0) {
        return;
    }
    /* Removing a session reorders the heap. */
    struct once_session **sessions = mem_dup(machine->once.heap, n * sizeof sessions[0]);
    for (size_t i = 0; i < n; i++) {
        if (!needs_tombstone(machine, sessions[i])) {
            once_remove(machine, sessions[i]);
        } else if (!is_closed(sessions[i])) {
            once_forget(machine, sessions[i], INT64_MAX);
        }
    }
    mem_free(sessions);
    once_settle(machine);
}

/* The tombstones have no payer, so they take nothing from the shares of new sessions. */
void once_take_tombstones(struct machine *machine, const struct machine *from) {
    struct once *once = &machine->once;
    for (size_t i = 0; i < from->once.count && once->count < LIMIT_ONCE_SESSIONS_LEVEL_1; i++) {
        const struct once_session *session = from->once.heap[i];
        struct slice id = slice_make(session->id, sizeof session->id);
        if (needs_tombstone(from, session) && once_find(once, id) == NULL) {
            once_mark(once, once_add(once, id, session->ttl_ms, session->expires_at_ms, INT64_MAX));
        }
    }
    once_settle(machine);
}
