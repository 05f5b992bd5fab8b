/* Clients that wait for the entries of a stream. */
#include "tests/sim/scenario.h"

/* Returns a follower. */
static unsigned start_with_group(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned gateway = other_node(leader_of(0)->id, 0)->id;
    EXPECT_ANSWER("1-0", gateway, "XADD s 1 a 1");
    EXPECT_ANSWER("OK", gateway, "XGROUP CREATE s g $");
    return gateway;
}

static struct conn *start_waiting(unsigned gateway, const char *command) {
    struct conn *conn = conn_open(gateway);
    conn_send(conn, "%s", command);
    run_for_ms(100);
    return conn;
}

SCENARIO_SEEDS(stream_waiters_write_nothing_and_survive_their_leader, 3) {
    unsigned gateway = start_with_group();
    struct conn *reader = start_waiting(gateway, "XREAD BLOCK 0 STREAMS none s $ $");
    struct conn *first = start_waiting(gateway, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    struct conn *second = start_waiting(gateway, "XREADGROUP GROUP g d BLOCK 0 STREAMS s >");
    run_for_ms(3000);
    uint64_t last = group_last_index(group_of(leader_of(0), 0));
    run_for_ms(5000);
    EXPECT(group_last_index(group_of(leader_of(0), 0)) == last);

    node_kill(leader_of(0), true);
    EXPECT_ANSWER("2-0", leader_of(0)->id, "XADD s 2 b 2");
    EXPECT_NEXT("[[s, [[2-0, [b, 2]]]]]", reader);
    EXPECT_NEXT("[[s, [[2-0, [b, 2]]]]]", first);
    EXPECT_ANSWER("3-0", gateway, "XADD s 3 c 3");
    EXPECT_NEXT("[[s, [[3-0, [c, 3]]]]]", second);
    EXPECT_ANSWER("[2, 2-0, 3-0, [[c, 1], [d, 1]]]", gateway, "XPENDING s g");
}

SCENARIO(stream_waiters_end_only_if_their_group_is_gone) {
    unsigned gateway = start_with_group();
    struct conn *reader = start_waiting(gateway, "XREAD BLOCK 0 STREAMS s $");
    struct conn *consumer = start_waiting(gateway, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
    EXPECT_ANSWER("OK", gateway, "SET s text");
    EXPECT(text_starts_with(conn_next_reply(consumer), "UNBLOCKED"));
    EXPECT_ANSWER("1", gateway, "DEL s");
    EXPECT_ANSWER("2-0", gateway, "XADD s 2 b 2");
    EXPECT_NEXT("[[s, [[2-0, [b, 2]]]]]", reader);
}
