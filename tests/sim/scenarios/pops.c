/* Blocking pops whose gateway fails or is cut off. */
#include "tests/sim/scenario.h"

/* Returns the leader for odd seeds, and a follower for even ones. */
static struct node *start_gateway(const char *redeliver) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    EXPECT_ANSWER("4", 1, "RPUSH jobs a b c d");
    EXPECT_ANSWER("OK", 1, "CONFIG SET redeliver %s", redeliver);
    return scenario_seed() % 2 == 1 ? leader_of(0) : other_node(leader_of(0)->id, 0);
}

SCENARIO_SEEDS(an_unconfirmed_pop_of_a_dead_gateway_returns_only_with_redeliver, 4) {
    bool redelivers = scenario_seed() <= 2;
    struct node *gateway = start_gateway(redelivers ? "yes" : "no");
    unsigned survivor = other_node(gateway->id, 0)->id;
    struct conn *slow = conn_open(gateway->id), *busy = conn_open(gateway->id);
    EXPECT_OF("[jobs, a]", slow, "BLPOP jobs 0");
    run_for_ms(6000);
    EXPECT_OF("PONG", slow, "PING");
    run_for_ms(1000);
    EXPECT_OF("[jobs, b]", busy, "BLPOP jobs 0");
    EXPECT_OF("[jobs, c]", busy, "BLPOP jobs 0");
    node_kill(gateway, true);
    run_for_ms(28000);
    EXPECT_ANSWER("[d]", survivor, "LPOP jobs 9");
    EXPECT_ANSWER(redelivers ? "[jobs, c]" : "nil", survivor, "BLPOP jobs 4");
    EXPECT_ANSWER("nil", survivor, "BLPOP jobs 40");
}

/* A silent client may be running a long job, or a proxy may have failed to pass the reply on. */
SCENARIO_SEEDS(a_silent_client_keeps_its_receipt_until_it_speaks_or_is_gone, 2) {
    struct node *gateway = start_gateway("yes");
    unsigned survivor = other_node(gateway->id, 0)->id;
    struct conn *slow = conn_open(gateway->id), *silent = conn_open(gateway->id);
    EXPECT_OF("[jobs, a]", slow, "BLPOP jobs 0");
    EXPECT_OF("[jobs, b]", silent, "BLPOP jobs 0");
    run_for_ms(100000);
    EXPECT_OF("[c, d]", slow, "LRANGE jobs 0 -1");
    run_for_ms(1000);
    node_kill(gateway, true);
    run_for_ms(35000);
    EXPECT_ANSWER("[b, c, d]", survivor, "LRANGE jobs 0 -1");
}

SCENARIO_SEEDS(an_isolated_node_disconnects_the_clients_that_pop, 6) {
    struct node *gateway = start_gateway("yes");
    unsigned survivor = other_node(gateway->id, 0)->id;
    struct conn *idle = conn_open(gateway->id), *busy = conn_open(gateway->id);
    struct conn *recorder = conn_open(gateway->id), *stranger = conn_open(gateway->id);
    struct conn *elsewhere = conn_open(survivor);
    EXPECT_OF("OK", stranger, "AUTH other any");
    conn_send(idle, "BLPOP later 0");
    conn_send(elsewhere, "BLPOP later 0");
    run_for_ms(3000);
    EXPECT_OF("[jobs, a]", busy, "BLPOP jobs 0");

    uint64_t since = kernel_now();
    partition_network(bit(gateway));
    conn_send(stranger, "GET k");
    EXPECT_OF("gone", recorder, "SADD running a");
    EXPECT_NEXT("gone", idle);
    EXPECT_ANSWER("1", survivor, "RPUSH later x");
    EXPECT_NEXT("[later, x]", elsewhere);
    EXPECT(kernel_now() < since + 3 * SIM_S);
    EXPECT(text_starts_with(conn_next_reply(stranger), "NOLEADER"));
    run_for_ms(5000);
    partition_network(0);
    run_for_ms(10000);
    EXPECT_ANSWER("[a, b, c, d]", survivor, "LRANGE jobs 0 -1");
}
