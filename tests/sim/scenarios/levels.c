/* What a node answers while it does not know the cluster's feature level. */
#include <string.h>

#include "node/server/server_internal.h"
#include "tests/sim/scenario.h"

static void crash_new_cluster(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), true);
    }
}

SCENARIO(level_is_unknown_after_a_crash_of_a_new_cluster) {
    crash_new_cluster();
    node_start(cluster_node(1));
    run_for_ms(1000);
    EXPECT(locator_level(cluster_node(1)->server->locator) == 1);
    EXPECT(text_starts_with(call_node(1, "EVAL return(1) 0"), "NOLEADER"));
    EXPECT(text_starts_with(call_node(1, "PUBLISH channel message"), "NOLEADER"));
}

static void note_unsure(void *data) {
    *(bool *)data = server_status(process_current()->node->server)->is_level_unsure;
}

static bool is_unsure(struct node *node) {
    bool result = false;
    run_in_node(node, note_unsure, &result);
    return result;
}

/* The other nodes may have finalized the upgrade since this node last heard a leader. */
SCENARIO(level_is_unknown_on_a_partitioned_node) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .upgrades = true});
    run_for_ms(3000);
    EXPECT(!is_unsure(cluster_node(1)));
    partition_network(bit(cluster_node(1)));
    run_for_ms(3000);
    EXPECT(is_unsure(cluster_node(1)));
    partition_network(0);
    UNTIL(!is_unsure(cluster_node(1)));
}

/* Returns while a new cluster has a leader but has not proposed any feature level. */
static void interrupt_bootstrap(void) {
    start_cluster((struct cluster_options){.n_nodes = 3});
    UNTIL(cluster_leader(0) != 0);
}

SCENARIO_SEEDS(level_of_a_new_cluster_needs_no_finalization, 2) {
    interrupt_bootstrap();
    unsigned leader = cluster_leader(0);
    struct node *absent = other_node(leader, 0);
    node_kill(absent, false);
    run_for_ms(20000);
    EXPECT(text_starts_with(call_node(leader, "PUBLISH channel message"), "NOLEADER"));
    node_start(absent);
    settle_levels();
    EXPECT_ANSWER("0", leader, "PUBLISH channel message");
}

SCENARIO_SEEDS(level_does_not_hide_the_full_disks_of_a_new_cluster, 2) {
    interrupt_bootstrap();
    for (unsigned id = 1; id <= 3; id++) {
        struct disk *disk = cluster_node(id)->host->disk;
        disk->capacity = disk->used + (scenario_seed() - 1) * MIB;
    }
    run_for_ms(5000);
    const char *health = call_node(1, "CLUSTER HEALTH");
    EXPECT(strstr(health, "disk nearly full") != NULL);
    EXPECT(strstr(health, "unready:starting") == NULL);
}
