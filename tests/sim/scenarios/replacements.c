/* Faults while a file, a replica or a whole cluster is being replaced. */
#include <string.h>

#include "node/server/server_internal.h"
#include "os/fs.h"
#include "tests/sim/faults/disaster.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"
#include "tests/sim/thresholds.h"

static bool file_contains(const char *text) {
    struct inode *file = disk_find(standalone_disk(), "/file");
    return file != NULL && file->size == strlen(text) &&
           memcmp(inode_bytes(file), text, file->size) == 0;
}

static void replace_with_failures(void *data) {
    uint64_t call = 0;
    (void)data;
    for (int result = -1; result != 0;) {
        EXPECT(fs_replace("/file", slice_of("old")) == 0);
        standalone_disk()->calls_until_failure = ++call;
        result = fs_replace("/file", slice_of("newer"));
        EXPECT(disk_find(standalone_disk(), "/file.tmp") == NULL);
        disk_lose_power(standalone_disk());
        EXPECT(file_contains("newer") || (result != 0 && file_contains("old")));
    }
    EXPECT(call > 5);
}

SCENARIO(replacing_a_file_is_atomic_whichever_call_fails) {
    EXPECT(process_run(replace_with_failures, NULL, 0, DIES_OF_PROCESS_CRASH));
}

static void write_keys(void) {
    for (unsigned i = 0; i < 40; i++) {
        EXPECT_ANSWER("OK", leader_of(0)->id, "SET key-%u a-long-value-%u", i, i);
    }
    run_for_ms(200);
}

SCENARIO(replacing_a_replica_is_retried_after_a_rejected_snapshot) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .trailing_entries = 1});
    settle_levels();
    struct node *node = other_node(leader_of(0)->id, 0);
    node->host->disk->can_punch_holes = true;
    node_kill(node, true);
    run_for_ms(11 * cluster_options()->election_ms); /* The leader stops retaining its log. */
    write_keys();
    node_start(node);
    fail_jobs(node, 1U << JOB_VERIFY);
    UNTIL(node->server != NULL && shards_get(node->server->shards, 0)->stats.snapshots_failed > 0);
    EXPECT(shards_get(node->server->shards, 0)->stats.snapshots_installed == 0);
    fail_jobs(node, 0);
    UNTIL(shards_get(node->server->shards, 0)->stats.snapshots_installed > 0);
    settle_cluster();
}

SCENARIO_SEEDS(replacing_a_lost_cluster_survives_crashes, 3) {
    thresholds_minimize();
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .trailing_entries = 1});
    settle_levels();
    write_keys();
    disaster_prepare(1);
    for (unsigned i = 0; i < 5; i++) {
        EXPECT_ANSWER("OK", 1, "SET key-0 lost");
    }
    disaster_note_versions();
    for (unsigned id = 1; id <= 3; id++) {
        node_kill(cluster_node(id), true);
    }
    EXPECT(disaster_rebuild());
    EXPECT_ANSWER("a-long-value-0", leader_of(0)->id, "GET key-0");
}

/* The seed is the new number of shards, so the second one redistributes the projects. */
SCENARIO_SEEDS(an_interrupted_restore_does_not_start_with_missing_keys, 2) {
    bootstrap_cluster((struct cluster_options){.trailing_entries = 1});
    settle_levels();
    write_keys();
    disaster_prepare(1);
    run_for_ms(1);
    node_kill(cluster_node(1), true);
    disaster_interrupt_restores(scenario_seed());
}
