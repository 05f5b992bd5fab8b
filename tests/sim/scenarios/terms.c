/* Terms as high as those of a long-lived cluster. */
#include "tests/sim/faults/quorum_loss.h"

/* A recovery gives the log 16-digit indexes. The seed decides whether one voter or two remain. */
SCENARIO_SEEDS(nodes_start_with_long_terms_and_indexes, 2) {
    enum { NODES_2_3 = 4 | 8 };
    loss_start((struct cluster_options){.n_nodes = 2 + scenario_seed()});
    const struct raft_wire wire = {.kind = PEER_MESSAGE_APPEND_RESULT, .term = UINT64_C(1) << 40};
    struct node *leader = leader_of(0);
    (void)receive_wire(leader, other_node(leader->id, 0), &wire);
    loss_write_everywhere();
    loss_kill(NODES_2_3);
    loss_recover(0);
    EXPECT(text_starts_with(loss_ask(1, 0, "SET a 1"), "OK"));
    node_kill(cluster_node(1), false);
    node_start(cluster_node(1));
    EXPECT(group_term(group_of(leader_of(0), 0)) > wire.term);
    EXPECT(text_starts_with(loss_ask(1, 0, "GET a"), "1"));
}
