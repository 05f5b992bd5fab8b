/* The scheduling of scripts. sandboxes.c describes the scripts. */
#include "tests/sim/scenario.h"

/* Returns the leader for odd seeds, and a follower for even ones. */
static unsigned start_gateway(void) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned leader = leader_of(0)->id;
    return scenario_seed() % 2 == 1 ? leader : other_node(leader, 0)->id;
}

SCENARIO_SEEDS(scripts_wait_for_a_script_that_outlasts_the_request_timeout, 2) {
    unsigned gateway = start_gateway();
    struct conn *first = conn_open(gateway), *second = conn_open(gateway);
    conn_send(first, "EVAL slow 1 n 1 15000");
    run_for_ms(100);
    EXPECT_OF("2", second, "EVAL add 1 n 1");
    EXPECT_NEXT("1", first);
    EXPECT_OF("3", first, "INCR n");
}

SCENARIO_SEEDS(writes_wait_for_a_long_script_that_had_a_conflict, 2) {
    unsigned gateway = start_gateway();
    struct conn *conn = conn_open(gateway);
    conn_send(conn, "EVAL slow 1 n 1 12000");
    run_for_ms(1000);
    EXPECT_ANSWER("1", gateway, "INCR n");
    run_for_ms(12000);
    EXPECT_ANSWER("3", gateway, "INCR n");
    EXPECT_NEXT("2", conn);
}

SCENARIO_SEEDS(a_short_script_does_not_wait_for_long_ones_of_other_projects, 2) {
    enum { PROJECTS = 6, LARGE_BYTES = 200 << 10 };
    static const uint8_t large[LARGE_BYTES] = {0}; /* It needs another priority on the peer link. */
    unsigned gateway = start_gateway();
    struct conn *conns[PROJECTS], *quick = conn_open(gateway);
    for (unsigned i = 0; i < PROJECTS; i++) {
        conns[i] = conn_open(gateway);
        EXPECT_OF("OK", conns[i], "AUTH p%u any", i);
        conn_send(conns[i], "EVAL slow 1 n 1 10000");
    }
    run_for_ms(100);
    uint64_t began_ns = kernel_now();
    conn_send_value(quick, slice_make(large, sizeof large), "EVAL slow 1 n 1 0");
    EXPECT_NEXT("1", quick);
    EXPECT(kernel_now() - began_ns < SIM_S);
    for (unsigned i = 0; i < PROJECTS; i++) {
        EXPECT_NEXT("1", conns[i]);
    }
}

SCENARIO_SEEDS(queued_scripts_of_two_databases_stay_apart, 3) {
    unsigned gateway = start_gateway();
    struct conn *zero = conn_open(gateway), *one = conn_open(gateway);
    EXPECT_OF("OK", one, "SELECT 1");
    EXPECT_OF("OK", one, "SET n 100");
    conn_send(zero, "EVAL slow 1 n 1 200");
    run_for_ms(50);
    conn_send(zero, "EVAL add 1 n 1");
    run_for_ms(50);
    EXPECT_OF("101", one, "EVAL add 1 n 1");
    EXPECT_ANSWER("2", gateway, "GET n");
}

SCENARIO(a_script_does_not_return_a_wrong_guess) {
    unsigned gateway = start_gateway();
    for (unsigned i = 0; i < 20; i++) {
        EXPECT_ANSWER("nil", gateway, "EVAL call 0 HGET h f");
    }
    EXPECT_ANSWER("1", gateway, "HSET h f new");
    EXPECT_ANSWER("new", gateway, "EVAL call 0 HGET h f");
}
