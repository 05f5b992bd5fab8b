/* Reads that pause among tombstones, or behind other walks. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/scenario.h"

enum { KEYS = 30000, PER_COMMAND = 400 };

static void send_for_all_keys(const char *command, const char *value) {
    struct talk *talk = talk_to(leader_of(0)->id);
    for (unsigned i = 0; i < KEYS; i += PER_COMMAND) {
        struct buffer words = {0};
        for (unsigned k = i; k < i + PER_COMMAND; k++) {
            buffer_printf(&words, " k%05u%s", k, value);
        }
        talk_send(talk, "%s%.*s", command, (int)words.size, (const char *)words.data);
        buffer_free(&words);
        EXPECT_NEXT(value[0] != '\0' ? "OK" : "400", talk);
    }
}

/* The seed selects the path: the leader, a forwarded read, or a follower's own replica. */
SCENARIO_SEEDS(a_paused_walk_completes_and_keeps_its_pipeline_in_order, 3) {
    found_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned leader = leader_of(0)->id;
    unsigned node = scenario_seed() == 1 ? leader : other_node(leader, 0)->id;
    const char *consistency = scenario_seed() == 3 ? "SESSION" : "LINEARIZABLE";
    send_for_all_keys("MSET", " v");
    run_for_ms(11000);
    send_for_all_keys("DEL", "");
    EXPECT_ANSWER("OK", leader, "SET z 0");
    run_for_ms(200);
    struct talk *walker = talk_to(node);
    struct talk *writer = talk_to(leader);
    EXPECT_OF("OK", walker, "CONSISTENCY %s", consistency);
    EXPECT_OF("1", writer, "INCR z");
    talk_send(writer, "INCR z");
    talk_send(walker, "MULTI");
    talk_send(walker, "KEYS *");
    talk_send(walker, "GET z");
    talk_send(walker, "EXEC");
    talk_send(walker, "GET z");
    EXPECT_NEXT("OK", walker);
    EXPECT_NEXT("QUEUED", walker);
    EXPECT_NEXT("QUEUED", walker);
    const char *answer = talk_answer(walker);
    EXPECT(begins(answer, "[[z], "));
    long first = strtol(answer + strlen("[[z], "), NULL, 10);
    EXPECT(strtol(talk_answer(walker), NULL, 10) >= first);
    EXPECT_OF("z", walker, "RANDOMKEY");
    EXPECT_OF("[0, [z]]", walker, "SCAN 0");
    EXPECT_OF("[nil, []]", walker, "BROWSE k COUNT 1 REVERSE");
    EXPECT_OF("OK", walker, "SET k12345 back");
    EXPECT_OF("[k12345, z]", walker, "KEYS *");
}

/* One key keeps moving between the two ends of the project, so a scan that was not atomic would see
 * it twice or miss it. The seed selects the path, as above. */
SCENARIO_SEEDS(keys_is_atomic_across_its_pauses, 3) {
    found_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned leader = leader_of(0)->id;
    struct talk *walker = talk_to(scenario_seed() == 1 ? leader : other_node(leader, 0)->id);
    struct talk *writer = talk_to(leader);
    send_for_all_keys("MSET", " v");
    EXPECT_OF("OK", walker, "CONSISTENCY %s", scenario_seed() == 3 ? "SESSION" : "LINEARIZABLE");
    EXPECT_OF("OK", walker, "SET a! v");
    talk_send(walker, "KEYS *!");
    for (unsigned i = 0; talk_answers(walker) == 0 || i % 2 == 0; i++) {
        talk_send(writer, "RENAME %s", i % 2 == 0 ? "a! z!" : "z! a!");
        kernel_run_until(kernel_now() + 100 * SIM_US);
    }
    const char *answer = talk_answer(walker);
    EXPECT(strcmp(answer, "[a!]") == 0 || strcmp(answer, "[z!]") == 0);
    run_for_ms(500);
    EXPECT_OF("[z!]", walker, "KEYS *!");
    /* A later write of the same pipeline must not overtake the scan. */
    talk_send(walker, "KEYS ?!");
    talk_send(walker, "DEL z!");
    EXPECT_NEXT("[z!]", walker);
    EXPECT_NEXT("1", walker);
}

/* The router lists a project as soon as one of its writes has visited a few hundred rows. */
SCENARIO(randomkey_skips_tombstones_before_its_transaction_is_logged) {
    found_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct route_costs *costs = &leader_of(0)->server->router->routes[0].costs;
    struct talk *talk = talk_to(other_node(leader_of(0)->id, 0)->id);
    send_for_all_keys("MSET", " v");
    run_for_ms(11000);
    send_for_all_keys("DEL", "");
    EXPECT_OF("OK", talk, "SET z 0");
    costs->n = 0;
    talk_send(talk, "MULTI");
    talk_send(talk, "RANDOMKEY");
    talk_send(talk, "INCR z");
    talk_send(talk, "EXEC");
    EXPECT_NEXT("OK", talk);
    EXPECT_NEXT("QUEUED", talk);
    EXPECT_NEXT("QUEUED", talk);
    EXPECT_NEXT("[z, 1]", talk);
    run_for_ms(100);
    EXPECT(costs->n == 0);
}
