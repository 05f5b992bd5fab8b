/* Steps that hold up a thread are counted, and idle time is not. */
#include "node/process/slow_steps.h"

#include <unistd.h>

#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/scenario.h"

static void block(void *data) {
    (void)data;
    (void)usleep(2 * SLOW_STEP_MS * 1000);
}

static void flush(void *shard) {
    shard_flush(shard);
}

SCENARIO(slow_steps_are_counted) {
    bootstrap_cluster((struct cluster_options){0});
    struct node *node = leader_of(0);
    run_for_ms(2000);
    uint64_t on_loop = slow_steps_count(SLOW_STEP_LOOP);
    uint64_t on_worker = slow_steps_count(SLOW_STEP_WORKER);
    EXPECT_ANSWER("OK", 1, "SET k v");
    uv_loop_signal(node->process, block, NULL);
    run_for_ms(2000);
    EXPECT(slow_steps_count(SLOW_STEP_LOOP) == on_loop + 1);
    EXPECT(collector_status(node->server->collector)->slow_loop_steps == on_loop + 1);
    EXPECT(slow_steps_count(SLOW_STEP_WORKER) == on_worker);

    /* Only the last sync of a flush runs on the state machine's thread. */
    (void)hold_flush(node, true);
    run_in_node(node, flush, shards_get(node->server->shards, 0));
    UNTIL(hold_flush(node, true));
    node->host->disk->faults.holds = true;
    (void)hold_flush(node, false);
    run_for_ms(2 * (uint64_t)SLOW_STEP_MS);
    node->host->disk->faults.holds = false;
    UNTIL(collector_status(node->server->collector)->slow_worker_steps > on_worker);
}
