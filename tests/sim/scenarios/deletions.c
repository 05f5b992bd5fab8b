/* Commands that delete or overwrite flushed data keep their effect across a power loss. With the
 * first seed they are replayed from the log, and with the second they have been flushed. */
#include <stdio.h>

#include "node/server/server_internal.h"
#include "tests/sim/scenario.h"

enum { IDLE_FLUSH_MS = 30000 };

static void bootstrap_node(void) {
    bootstrap_cluster((struct cluster_options){0});
    settle_levels();
}

static void lose_power(void) {
    struct node *node = cluster_node(1);
    const struct shard *shard = shards_get(node->server->shards, 0);
    run_for_ms(scenario_seed() == 2 ? IDLE_FLUSH_MS : 0);
    EXPECT((shard->state.flushed_index == shard->state.applied_index) == (scenario_seed() == 2));
    node_kill(node, true);
    verify_and_start(node);
    (void)leader_of(0);
}

SCENARIO_SEEDS(deleted_keys_stay_deleted, 2) {
    bootstrap_node();
    EXPECT_ANSWER("OK", 1, "MSET a 1 b 2 c 333 d 4");
    run_for_ms(IDLE_FLUSH_MS);
    EXPECT_ANSWER("OK", 1, "RENAME a b");
    EXPECT_ANSWER("3", 1, "SETRANGE c 1 x");
    EXPECT_ANSWER("4", 1, "GETDEL d");
    lose_power();
    EXPECT_ANSWER("[nil, 1, 3x3, nil]", 1, "MGET a b c d");
}

SCENARIO_SEEDS(deleted_projects_and_tokens_stay_deleted, 2) {
    char id[17];
    bootstrap_node();
    EXPECT(text_starts_with(call_node(1, "PROJECT CREATE deleted TOKEN READWRITE"), "ikv_"));
    EXPECT(text_starts_with(call_node(1, "PROJECT CREATE revoked TOKEN READWRITE"), "ikv_"));
    EXPECT(text_starts_with(
        call_node(1, "PROJECT CREATE expired TOKEN READWRITE EXPIRES %d", IDLE_FLUSH_MS - 1000),
        "ikv_"));
    EXPECT(sscanf(call_node(1, "PROJECT TOKEN LIST revoked"), "[[id, %16s", id) == 1);
    run_for_ms(IDLE_FLUSH_MS);
    EXPECT_ANSWER("1", 1, "PROJECT TOKEN REVOKE revoked %s", id);
    EXPECT_ANSWER("1", 1, "PROJECT DELETE deleted");
    lose_power();
    EXPECT(text_starts_with(call_node(1, "PROJECT TOKEN LIST deleted"), "NOPROJECT"));
    EXPECT_ANSWER("[]", 1, "PROJECT TOKEN LIST revoked");
    EXPECT_ANSWER("[]", 1, "PROJECT TOKEN LIST expired");
}
