/* Expiry in the state machine.
 *
 * From feature level 4 on, the shard's clock is the highest time of any applied batch. A key is
 * *expired* once its expiry is at or before the clock, and every command then treats it as missing.
 * It stays in the counts and in the digest until it is *purged*, which emits its `expired` event.
 * All replicas purge a key at the same point of the log, in one of three ways:
 *
 *   - A logged command looks the key up.
 *   - A write would exceed the quota, and purges its project's keys by expiry and name until
 *     the write fits.
 *   - The leader lists the key in a purge entry. The leader has to choose, because the cost of
 *     finding expired keys depends on each replica's files (node/lsm/expiry_index.h): a step that
 *     is bounded by work would end at a different key on each replica.
 *
 * A purge entry also carries a *watermark*, the time up to which all keys have been purged. It only
 * lets searches skip old index entries. A lower watermark gives the same results.
 *
 * Below level 4, each batch first purges keys by expiry, project and name, up to MACHINE_PURGE_STEP
 * keys or MACHINE_PURGE_BYTES. The clock stops one millisecond before the first one that remains.
 * Expired tokens and idempotency sessions are purged in such steps at every level. */
#include "node/lsm/expiry_index.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/exec/apply.h"

enum error_code expiry_index_is_corrupt(const struct machine *machine, struct error *error) {
    return error_set(
        error, ERROR_CORRUPT,
        "%s is corrupt: the expiry index does not match the stored keys; see docs/corruption.md",
        machine->tables.database.path);
}

/* Removes a row that the expiry index has returned. */
static enum error_code remove_indexed(struct machine *machine, const struct expired_row *row,
                                      struct error *error) {
    struct project *project = projects_by_id(&machine->projects, row->place.project);
    if (project == NULL || project->epoch != row->place.epoch) {
        return expiry_index_is_corrupt(machine, error);
    }
    uint64_t keys = project->keys;
    enum error_code code = row_purge(machine, project, row->place.key, row->expires_at_ms, error);
    return code == ERROR_NONE && project->keys == keys ? expiry_index_is_corrupt(machine, error)
                                                       : code;
}

/* ---- the clock ---- */

/* Below feature level 4, every batch starts with this step. *left_ms is the expiry of the first
 * expired row that remains, or 0. */
static enum error_code purge_in_order(struct machine *machine, uint64_t now_ms, uint64_t *left_ms,
                                      struct error *error) {
    const struct due_range range = {.purged_ms = machine->expiry.purged_ms, .until_ms = now_ms};
    uint64_t used_bytes = machine->state.used_bytes;
    enum error_code code = ERROR_NONE;
    for (unsigned n = 0; code == ERROR_NONE; n++) {
        struct expired_row first;
        code = lsm_first_expired(machine->lsm, range, &first, error);
        *left_ms = first.expires_at_ms;
        if (*left_ms == 0 || n == MACHINE_PURGE_STEP ||
            used_bytes - machine->state.used_bytes >= MACHINE_PURGE_BYTES) {
            break;
        }
        code = remove_indexed(machine, &first, error);
    }
    return code;
}

enum error_code expiry_advance(struct machine *machine, uint64_t now_ms, struct error *error) {
    uint64_t left_ms = 0;
    uint64_t session_left_ms = 0;
    uint64_t token_left_ms = 0;
    bool is_exact = expiry_is_exact(&machine->state);
    enum error_code code = is_exact ? ERROR_NONE : purge_in_order(machine, now_ms, &left_ms, error);
    if (code != ERROR_NONE) {
        return code;
    }
    once_purge(machine, now_ms, &session_left_ms);
    tokens_purge(machine, now_ms, &token_left_ms);
    if (is_exact) {
        machine->state.clock_ms = now_ms;
        return ERROR_NONE;
    }
    left_ms = expiry_earlier(left_ms, expiry_earlier(session_left_ms, token_left_ms));
    uint64_t clock_ms = left_ms != 0 ? left_ms - 1 : now_ms;
    /* Every remaining key expires after the old clock, so the clock cannot move back. */
    if (clock_ms < machine->state.clock_ms) {
        return expiry_index_is_corrupt(machine, error);
    }
    machine->state.clock_ms = clock_ms;
    machine->expiry.purged_ms = clock_ms;
    return ERROR_NONE;
}

enum error_code expiry_settle(struct machine *machine, struct error *error) {
    struct expiry *expiry = &machine->expiry;
    uint64_t row_ms = 0;
    enum error_code code = lsm_next_expiry(machine->lsm, expiry->purged_ms, &row_ms, error);
    uint64_t other_ms =
        expiry_earlier(once_next_expiry(&machine->once), tokens_next_expiry(machine));
    machine->state.next_expiry_ms = expiry_earlier(row_ms, other_ms);
    expiry->batch_purges_at_ms =
        expiry_is_exact(&machine->state) ? other_ms : machine->state.next_expiry_ms;
    return code;
}

/* ---- quotas ---- */

/* A project can be far above a quota that was lowered. Only purging all of its expired keys would
 * show whether a write fits. After this many, it is enough that the write does not increase the
 * project's usage. The number decides results, so all replicas must agree on it. */
enum { RECLAIM_KEYS = 256 };

enum error_code expiry_reclaim(struct machine *machine, const struct project *project,
                               uint64_t growth, bool *fits, struct error *error) {
    const struct due_range range = {.purged_ms = machine->expiry.purged_ms,
                                    .until_ms = machine->state.clock_ms,
                                    .project = project->id,
                                    .epoch = project->epoch};
    uint64_t used_bytes = project->used_bytes;
    enum error_code code = ERROR_NONE;
    *fits = false;
    for (uint64_t n = 1; code == ERROR_NONE && range.purged_ms < range.until_ms && !*fits; n++) {
        struct expired_row first;
        code = lsm_first_expired(machine->lsm, range, &first, error);
        if (first.expires_at_ms == 0) {
            break;
        }
        code = remove_indexed(machine, &first, error);
        uint64_t wanted = project->used_bytes + growth;
        *fits = wanted <= project->quota || (n >= RECLAIM_KEYS && wanted <= used_bytes);
    }
    return code;
}

/* ---- the leader's purge entries ---- */

/* A key may have been renewed, deleted or moved to another shard since the leader listed it. */
enum error_code apply_purge(const struct batch_context *batch, const struct command *command,
                            struct result *result, struct error *error) {
    (void)result;
    struct machine *machine = batch->machine;
    struct project *project = apply_existing_project(batch, command);
    struct reader args = reader_make(command->args);
    enum error_code code = ERROR_NONE;
    while (project != NULL && args.rest.size > 0 && code == ERROR_NONE) {
        struct row_place places[AHEAD_MAX];
        uint64_t seeds[AHEAD_MAX];
        unsigned n = 0;
        for (; n < AHEAD_MAX && args.rest.size > 0; n++) {
            places[n] = (struct row_place){project->id, project->epoch, command_next_arg(&args)};
            seeds[n] = project->seed;
        }
        lsm_prefetch(machine->lsm, places, seeds, n, true);
        for (unsigned i = 0; i < n && code == ERROR_NONE; i++) {
            code = row_purge(machine, project, places[i].key, machine->state.clock_ms, error);
        }
    }
    return code;
}

enum error_code apply_purged_until(const struct batch_context *batch, const struct command *command,
                                   struct result *result, struct error *error) {
    (void)result;
    (void)error;
    struct machine *machine = batch->machine;
    struct reader args = reader_make(command->args);
    uint64_t purged_ms = apply_next_number(&args);
    if (purged_ms > machine->expiry.purged_ms && purged_ms <= machine->state.clock_ms) {
        machine->expiry.purged_ms = purged_ms;
    }
    return ERROR_NONE;
}

/* ---- the watermark on disk ---- */

/* An export or a resharded restore has no table, and needs none: it has no stale index entries. */
enum error_code expiry_load(struct machine *machine, struct error *error) {
    struct tables *tables = &machine->tables;
    struct expiry *expiry = &machine->expiry;
    bool found = false;
    enum error_code code = database_has_table(&tables->database, "purged", &found, error);
    if (code == ERROR_NONE && found) {
        code = tables_step(tables, STATEMENT_PURGED_GET, &found, error);
    }
    if (code == ERROR_NONE && found) {
        expiry->saved_ms = tables_u64(tables, STATEMENT_PURGED_GET, 0);
        tables_reset(tables, STATEMENT_PURGED_GET);
    }
    expiry->purged_ms =
        expiry_is_exact(&machine->state) ? expiry->saved_ms : machine->state.clock_ms;
    return code == ERROR_NONE ? expiry_settle(machine, error) : code;
}

void expiry_save(struct machine *machine) {
    struct expiry *expiry = &machine->expiry;
    if (expiry_is_exact(&machine->state) && expiry->purged_ms != expiry->saved_ms) {
        tables_note(&machine->tables, STATEMENT_PURGED_MAKE);
        tables_u64_is(&machine->tables, expiry->purged_ms);
        tables_note(&machine->tables, STATEMENT_PURGED_PUT);
        expiry->saved_ms = expiry->purged_ms;
    }
}
