/* Turns a shard's state into the initial state of a restored or recovered cluster. */
#include <inttypes.h>

#include "node/machine/exec/once/once_store.h"
#include "node/machine/persist/flush.h"

enum error_code machine_rebase(struct machine *machine, uint64_t index, struct error *error) {
    struct machine_state *state = &machine->catalog.state;
    if (index < state->applied_index) {
        return error_set(error, ERROR_INVALID,
                         "cannot restore or recover %s: it has applied log entry %" PRIu64
                         ", which is after the requested starting index %" PRIu64,
                         machine->tables.database.path, state->applied_index, index);
    }
    if (state->applied_index == 0 || state->applied_index == index) {
        return ERROR_NONE;
    }
    once_close_sessions(&machine->executor);
    state->applied_index = index;
    state->config_index = index;
    enum error_code code = executor_update_state(&machine->executor, error);
    return code == ERROR_NONE ? machine_flush_now(machine, error) : code;
}
