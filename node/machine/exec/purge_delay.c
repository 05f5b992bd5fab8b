/* Tells gateways how late the `expired` events of a project may be. Client caches depend on those
 * events, so the question also moves the project ahead of other projects' expired keys. */
#include "node/lsm/expiry_index.h"
#include "node/machine/exec/dispatch.h"
#include "node/machine/keyspace/expiry.h"

/* A shorter delay of the whole shard is normal, and is not worth a search. */
enum { NORMAL_DELAY_MS = 250, SEARCH_ROWS = 256 };

/* Returns a time up to which all keys of the database have been purged. */
static uint64_t purged_until(struct operation_context *context, const struct project *database) {
    struct keyspace *keyspace = context->keyspace;
    struct expiry_sweep sweep = {.purged_ms = keyspace->expiry.purged_ms,
                                 .until_ms = context->catalog->read_time_ms,
                                 .max_rows = SEARCH_ROWS};
    expiry_prioritize(keyspace, database, sweep.until_ms);
    context->code =
        lsm_peek_expired(keyspace->lsm, database->rows_id, database->epoch, &sweep, context->error);
    uint64_t until_ms = sweep.complete_ms;
    for (unsigned i = 0; i < sweep.n_rows; i++) {
        uint64_t before_ms = sweep.rows[i].expires_at_ms - 1;
        until_ms = before_ms < until_ms ? before_ms : until_ms;
    }
    expiry_sweep_free(&sweep);
    return until_ms;
}

void read_purge_delay(struct operation *op) {
    const struct catalog *catalog = op->context->catalog;
    uint64_t now_ms = catalog->read_time_ms, oldest_ms = catalog->state.next_expiry_ms;
    uint64_t shard_ms = expiry_is_due(oldest_ms, now_ms) ? now_ms - oldest_ms : 0;
    uint64_t delay_ms = 0;
    for (const struct project *database = op->project;
         database != NULL && delay_ms < shard_ms && operation_may_continue(op);
         database = project_next_live(database)) {
        if (database->expiring.count > 0 || catalog->state.is_counting_expiring) {
            uint64_t own_ms = shard_ms > NORMAL_DELAY_MS
                                  ? now_ms - purged_until(op->context, database)
                                  : shard_ms;
            delay_ms = own_ms > delay_ms ? own_ms : delay_ms;
        }
    }
    result_set_integer(op->result, (int64_t)(delay_ms < shard_ms ? delay_ms : shard_ms));
}
