/* What the clients of a node see while it stops gracefully. */
#include "tests/sim/scenario.h"

/* Like Celery, the worker records each popped job over a second connection. Its node is the leader
 * or a follower, and stops with a pop in flight or just after the reply. */
SCENARIO_SEEDS(a_stopping_node_lets_a_worker_record_its_last_job, 4) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *node = scenario_seed() % 2 == 0 ? leader_of(0) : other_node(leader_of(0)->id, 0);
    unsigned survivor = other_node(node->id, 0)->id;
    struct conn *popper = conn_open(node->id);
    struct conn *recorder = conn_open(node->id);
    EXPECT_OF("4", recorder, "LPUSH jobs a b c d");
    EXPECT_OF("[jobs, a]", popper, "BRPOP jobs 0");
    run_for_ms(2000);

    conn_send(popper, "BRPOP jobs 0");
    if (scenario_seed() / 2 % 2 == 0) {
        uint64_t last_index = group_last_index(group_of(leader_of(0), 0));
        UNTIL(group_last_index(group_of(leader_of(0), 0)) > last_index);
    } else {
        UNTIL(conn_unread_replies(popper) > 0);
    }
    node_stop(node);
    EXPECT_NEXT("[jobs, b]", popper);
    run_for_ms(100);
    EXPECT_OF("1", recorder, "SADD unacknowledged b");

    /* The node pops no further job, and must not claim that the list is empty. */
    EXPECT_OF("gone", popper, "BRPOP jobs 0.01");
    UNTIL(node->state == NODE_DOWN);
    EXPECT_ANSWER("[d, c]", survivor, "LRANGE jobs 0 -1");
}
