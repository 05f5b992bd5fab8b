/* Expiry as a replicated event. Which rows one batch removes must be the same on every replica, so
 * only live rows count and the order is total: by expiry, then project, then key. */
#include "node/machine/machine_internal.h"
#include "node/machine/tokens.h"

static enum error_code damaged_list(const struct machine *machine, struct error *error) {
    return error_set(error, ERROR_CORRUPT,
                     "%s: the list of what expires does not match the rows; rebuild it from its "
                     "peers",
                     machine->tables.database.path);
}

static enum error_code remove_due(struct machine *machine, struct row_place place, uint64_t at_ms,
                                  uint64_t *removed_bytes, struct error *error) {
    struct project *project = projects_by_id(&machine->projects, place.project);
    struct row row;
    enum error_code code = row_find(machine, project, place.key, &row, error);
    if (code != ERROR_NONE) {
        return code;
    }
    if (!row.exists || project->epoch != place.epoch || row.expires_at_ms != at_ms) {
        return damaged_list(machine, error);
    }
    *removed_bytes += place.key.size + row.size;
    return row_expire(machine, project, place.key, &row, error);
}

/* Removes expired rows up to the bounds of a step. *left_ms is the expiry of the first row that has
 * expired and stays, 0 when none does. */
static enum error_code purge(struct machine *machine, uint64_t now_ms, uint64_t *left_ms,
                             struct error *error) {
    enum error_code code = ERROR_NONE;
    unsigned rows = 0;
    uint64_t bytes = 0;
    *left_ms = 0;
    while (code == ERROR_NONE) {
        struct row_place place;
        uint64_t at_ms;
        bool found;
        code =
            rows_first_due(machine->rows, machine->state.clock_ms, &found, &at_ms, &place, error);
        if (code != ERROR_NONE || !found || at_ms > now_ms) {
            break;
        }
        if (rows == MACHINE_PURGE_STEP || bytes >= MACHINE_PURGE_BYTES) {
            *left_ms = at_ms;
            break;
        }
        code = remove_due(machine, place, at_ms, &bytes, error);
        rows++;
    }
    return code;
}

enum error_code expiry_advance(struct machine *machine, uint64_t now_ms, struct error *error) {
    uint64_t left_ms = 0;
    uint64_t session_left_ms = 0;
    uint64_t token_left_ms = 0;
    enum error_code code = purge(machine, now_ms, &left_ms, error);
    if (code != ERROR_NONE) {
        return code;
    }
    once_purge(machine, now_ms, &session_left_ms);
    tokens_purge(machine, now_ms, &token_left_ms);
    left_ms = expiry_earlier(left_ms, expiry_earlier(session_left_ms, token_left_ms));
    uint64_t clock_ms = left_ms != 0 ? left_ms - 1 : now_ms;
    /* What was alive before expires after the old clock, so the clock cannot move back. */
    if (clock_ms < machine->state.clock_ms) {
        return damaged_list(machine, error);
    }
    machine->state.clock_ms = clock_ms;
    return ERROR_NONE;
}

enum error_code expiry_settle(struct machine *machine, struct error *error) {
    struct row_place place;
    uint64_t at_ms = 0;
    bool found = false;
    enum error_code code =
        rows_first_due(machine->rows, machine->state.clock_ms, &found, &at_ms, &place, error);
    machine->state.next_expiry_ms =
        expiry_earlier(found ? at_ms : 0, expiry_earlier(once_next_expiry(&machine->once),
                                                         tokens_next_expiry(machine)));
    return code;
}
