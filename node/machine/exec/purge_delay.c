/* Tells gateways how late the `expired` events of a project may be. */
#include "node/machine/exec/dispatch.h"

static bool may_have_expiring_keys(const struct operation *op) {
    for (const struct project *database = op->project; database != NULL;
         database = project_next_live(database)) {
        if (database->expiring.count > 0) {
            return true;
        }
    }
    return op->context->catalog->state.is_counting_expiring;
}

/* A search for the project's own oldest key could have to skip any number of stale index entries,
 * so the result is the delay of the whole shard. */
void read_purge_delay(struct operation *op) {
    const struct catalog *catalog = op->context->catalog;
    uint64_t oldest_ms = catalog->state.next_expiry_ms;
    bool is_late = expiry_is_due(oldest_ms, catalog->read_time_ms) && may_have_expiring_keys(op);
    result_set_integer(op->result, is_late ? (int64_t)(catalog->read_time_ms - oldest_ms) : 0);
}
