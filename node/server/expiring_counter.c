#include "node/server/expiring_counter.h"

#include "node/router/router.h"

static void on_step(struct op *op, struct result *result) {
    struct expiring_counter *counter = op->data;
    op_free_command(op);
    counter->is_reading = false;
    counter->shard += result->kind == RESULT_ERROR;
}

void expiring_counter_tick(struct expiring_counter *counter, struct shards *shards,
                           struct router *router) {
    if (counter->is_reading) {
        return;
    }
    unsigned shard = counter->shard % shards_count(shards);
    const struct machine_state *state = router_local_state(router, shard);
    if (state == NULL || !state->is_counting_expiring || state->level < MACHINE_LEVEL_6 ||
        !router_replica_is_readable(router, shard)) {
        counter->shard = shard + 1;
        return;
    }
    counter->op = (struct op){
        .shard = shard, .stays = true, .level = READ_EVENTUAL, .done = on_step, .data = counter};
    command_encode(&counter->op.command, &(struct command){.kind = COMMAND_COUNT_EXPIRING}, NULL,
                   0);
    counter->is_reading = true;
    router_submit(router, &counter->op);
}
