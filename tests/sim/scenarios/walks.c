/* Reads that pause among tombstones, or wait for other scans. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/checks/results.h"
#include "tests/sim/scenario.h"

enum { KEYS = 30000, PER_COMMAND = 400 };

static void send_for_all_keys(const char *command, const char *value) {
    struct conn *conn = conn_open(leader_of(0)->id);
    for (unsigned i = 0; i < KEYS; i += PER_COMMAND) {
        struct buffer words = {0};
        for (unsigned k = i; k < i + PER_COMMAND; k++) {
            buffer_printf(&words, " k%05u%s", k, value);
        }
        conn_send(conn, "%s%.*s", command, (int)words.size, (const char *)words.data);
        buffer_free(&words);
        EXPECT_NEXT(value[0] != '\0' ? "OK" : "400", conn);
    }
}

/* The seed selects the path: the leader, a forwarded read, or a follower's own replica. */
SCENARIO_SEEDS(a_paused_walk_completes_and_keeps_its_pipeline_in_order, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned leader = leader_of(0)->id;
    unsigned node = scenario_seed() == 1 ? leader : other_node(leader, 0)->id;
    const char *consistency = scenario_seed() == 3 ? "SESSION" : "LINEARIZABLE";
    send_for_all_keys("MSET", " v");
    run_for_ms(11000);
    send_for_all_keys("DEL", "");
    EXPECT_ANSWER("OK", leader, "SET z 0");
    run_for_ms(200);
    struct conn *walker = conn_open(node);
    struct conn *writer = conn_open(leader);
    EXPECT_OF("OK", walker, "CONSISTENCY %s", consistency);
    EXPECT_OF("1", writer, "INCR z");
    conn_send(writer, "INCR z");
    conn_send(walker, "MULTI");
    conn_send(walker, "KEYS *");
    conn_send(walker, "GET z");
    conn_send(walker, "EXEC");
    conn_send(walker, "GET z");
    EXPECT_NEXT("OK", walker);
    EXPECT_NEXT("QUEUED", walker);
    EXPECT_NEXT("QUEUED", walker);
    const char *answer = conn_next_reply(walker);
    EXPECT(text_starts_with(answer, "[[z], "));
    long first = strtol(answer + strlen("[[z], "), NULL, 10);
    EXPECT(strtol(conn_next_reply(walker), NULL, 10) >= first);
    EXPECT_OF("z", walker, "RANDOMKEY");
    EXPECT_OF("[0, [z]]", walker, "SCAN 0");
    EXPECT_OF("[nil, []]", walker, "BROWSE k COUNT 1 REVERSE");
    EXPECT_OF("OK", walker, "SET k12345 back");
    EXPECT_OF("[k12345, z]", walker, "KEYS *");
}

/* One key keeps moving between the two ends of the project, so a scan that was not atomic would see
 * it twice or miss it. The seed selects the path, as above. */
SCENARIO_SEEDS(keys_is_atomic_across_its_pauses, 3) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned leader = leader_of(0)->id;
    struct conn *walker = conn_open(scenario_seed() == 1 ? leader : other_node(leader, 0)->id);
    struct conn *writer = conn_open(leader);
    send_for_all_keys("MSET", " v");
    EXPECT_OF("OK", walker, "CONSISTENCY %s", scenario_seed() == 3 ? "SESSION" : "LINEARIZABLE");
    EXPECT_OF("OK", walker, "SET a! v");
    conn_send(walker, "KEYS *!");
    for (unsigned i = 0; conn_unread_replies(walker) == 0 || i % 2 == 0; i++) {
        conn_send(writer, "RENAME %s", i % 2 == 0 ? "a! z!" : "z! a!");
        kernel_run_until(kernel_now() + 100 * SIM_US);
    }
    const char *answer = conn_next_reply(walker);
    EXPECT(strcmp(answer, "[a!]") == 0 || strcmp(answer, "[z!]") == 0);
    run_for_ms(500);
    conn_send(walker, "KEYS *!");
    conn_send(walker, "GET z!");
    EXPECT_NEXT("[z!]", walker);
    EXPECT_NEXT("v", walker);
    /* A later write of the same pipeline must not overtake the scan. */
    conn_send(walker, "KEYS ?!");
    conn_send(walker, "DEL z!");
    EXPECT_NEXT("[z!]", walker);
    EXPECT_NEXT("1", walker);
}

SCENARIO(randomkey_skips_tombstones_before_its_transaction_is_logged) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct conn *conn = conn_open(other_node(leader_of(0)->id, 0)->id);
    send_for_all_keys("MSET", " v");
    run_for_ms(11000);
    send_for_all_keys("DEL", "");
    EXPECT_OF("OK", conn, "SET z 0");
    results_leader_apply_us = 0;
    conn_send(conn, "MULTI");
    conn_send(conn, "RANDOMKEY");
    conn_send(conn, "INCR z");
    conn_send(conn, "EXEC");
    EXPECT_NEXT("OK", conn);
    EXPECT_NEXT("QUEUED", conn);
    EXPECT_NEXT("QUEUED", conn);
    EXPECT_NEXT("[z, 1]", conn);
    run_for_ms(100);
    EXPECT(results_leader_apply_us > 0 && results_leader_apply_us < 512);
}

/* A read before each transaction would make the pipeline wait for two round trips per EXEC. */
SCENARIO(randomkey_does_not_serialize_pipelined_transactions) {
    enum { TRANSACTIONS = 20 };
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    const struct node *gateway = other_node(leader_of(0)->id, 0);
    struct conn *conn = conn_open(gateway->id);
    EXPECT_OF("OK", conn, "SET z 0");
    for (unsigned round = 0; round < 2; round++) {
        uint64_t before = gateway->server->router->stats.forwarded;
        for (unsigned i = 0; i < TRANSACTIONS; i++) {
            conn_send(conn, "MULTI");
            conn_send(conn, "RANDOMKEY");
            conn_send(conn, "SET z 1");
            conn_send(conn, "EXEC");
        }
        for (unsigned i = 0; i < TRANSACTIONS; i++) {
            EXPECT_NEXT("OK", conn);
            EXPECT_NEXT("QUEUED", conn);
            EXPECT_NEXT("QUEUED", conn);
            EXPECT_NEXT("[z, OK]", conn);
        }
        /* The network delivers the pipeline in pieces, so the connection can become idle. */
        uint64_t reads = gateway->server->router->stats.forwarded - before - TRANSACTIONS;
        EXPECT(reads >= 1 && reads <= TRANSACTIONS / 4);
    }
}

struct crowd {
    struct buffer command;
    unsigned n_reads;
    unsigned n_answered;
};

static void crowd_done(struct job *job) {
    struct crowd *crowd = job->data;
    for (unsigned i = 0; i < job->reads.n_done; i++) {
        crowd->n_answered += !job->reads.items[i].has_paused;
    }
    job_free(job);
}

static void submit_crowd(void *data) {
    struct crowd *crowd = data;
    struct workers *workers = cluster_node(1)->server->router->routes[0].shard->options.workers;
    struct job *job = job_new(JOB_READ, 0, crowd_done, crowd);
    for (unsigned i = 0; i < crowd->n_reads; i++) {
        job_add_read(job, buffer_slice(&crowd->command), 0, crowd);
    }
    workers_submit(workers, job);
    workers_dispatch(workers, false);
}

/* Every step retries all paused reads, so a fixed number of replies would cost quadratic time. */
SCENARIO(a_step_answers_a_constant_share_of_many_pipelines) {
    static uint8_t value[100 << 10];
    const struct command get_range = {.kind = COMMAND_GETRANGE, .project = slice_of("default")};
    const struct slice args[] = {slice_of("a"), slice_make(value, 8), slice_make(value, 8)};
    bootstrap_cluster((struct cluster_options){.n_nodes = 1});
    struct conn *conn = conn_open(1);
    conn_send_value(conn, slice_make(value, sizeof value), "SET a");
    EXPECT_NEXT("OK", conn);
    for (unsigned n = 128; n <= ROUTER_READ_JOB; n *= 2) {
        struct crowd crowd = {.n_reads = n};
        command_encode(&crowd.command, &get_range, args, 3);
        run_in_node(cluster_node(1), submit_crowd, &crowd);
        UNTIL(crowd.n_answered > 0);
        EXPECT(crowd.n_answered >= n / 8 && crowd.n_answered <= n / 4);
        buffer_free(&crowd.command);
    }
}
