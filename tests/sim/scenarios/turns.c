/* Admission and fairness when disk space, memory or the write window runs out. */
#include <stdio.h>
#include <string.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/scenario.h"

enum { MANY = 40 };

static struct conn *connect_as(unsigned node, const char *project) {
    struct conn *conn = conn_open(node);
    conn_send(conn, "AUTH %s any", project);
    EXPECT_NEXT("OK", conn);
    return conn;
}

static void flood(struct conn *conn) {
    for (unsigned i = 0; i < MANY; i++) {
        conn_send(conn, "SET key-%u value", i);
    }
}

static unsigned count_inflight(const struct node *node, unsigned shard) {
    const struct list_node *list = &node->server->router->routes[shard].inflight;
    unsigned n = 0;
    for (const struct list_node *at = list->next; at != list; at = at->next) {
        n++;
    }
    return n;
}

/* Marks both shards as active. */
static void note_use(void *data) {
    struct router *router = ((struct node *)data)->server->router;
    for (unsigned shard = 0; shard < 2; shard++) {
        neighbors_note(&router->routes[shard], 0, router_now(router));
    }
}

/* Deletions are accepted, because they free space. */
SCENARIO(a_full_disk_refuses_what_grows) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key value");
    fill_disks(true);
    for (unsigned id = 1; id <= 3; id++) {
        EXPECT(text_starts_with(call_node(id, "SET other value"), "NOSPACE"));
        EXPECT_ANSWER(id == 1 ? "1" : "0", id, "DEL key");
    }
    fill_disks(false);
    EXPECT_ANSWER("nil", leader->id, "GET other");
    EXPECT_ANSWER("OK", leader->id, "SET other value");
}

/* Operations beyond the in-flight limit are refused instead of queued. */
SCENARIO(too_much_under_way_is_refused) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct conn *first = conn_open(leader->id);
    struct conn *second = conn_open(leader->id);
    uint8_t value[3000] = {0};
    leader->server->router->options.inflight_bytes_max = 5000;
    partition_network((uint64_t)1 << leader->id);
    conn_send_value(first, slice_make(value, sizeof value), "SET first");
    run_for_ms(5);
    conn_send_value(second, slice_make(value, sizeof value), "SET second");
    EXPECT(text_starts_with(conn_next_reply(second), "BUSY"));
    partition_network(0);
    EXPECT_NEXT("OK", first);
}

/* While another shard is active, most of a flood waits at its gateway, wherever the leader is.
 * Otherwise nothing waits. */
SCENARIO(a_flood_beside_another_shard) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_shards = 2, .shard_window = 128});
    settle_levels();
    for (unsigned id = 1; id <= 3; id++) {
        for (unsigned is_alone = 0; is_alone < 2; is_alone++) {
            struct router *router = cluster_node(id)->server->router;
            struct conn *writes = conn_open(id);
            unsigned most = 0;
            run_for_ms(2 * NEIGHBOR_ACTIVE_MS);
            if (is_alone == 0) {
                run_in_node(cluster_node(id), note_use, cluster_node(id));
            }
            flood(writes);
            while (conn_unread_replies(writes) < MANY) {
                unsigned a = count_inflight(cluster_node(id), 0);
                unsigned b = count_inflight(cluster_node(id), 1);
                most = a + b > most ? a + b : most;
                if (is_alone == 0) {
                    uv_loop_signal(cluster_node(id)->process, note_use, cluster_node(id));
                }
                kernel_run_until(kernel_now() + 20 * SIM_US);
            }
            EXPECT(is_alone == 0 ? most <= 6 : most > 6);
            EXPECT(router->routes[0].window.ops + router->routes[1].window.ops == 0);
        }
    }
}

/* A quiet project waits for only a few writes of a project that floods its shard, through any
 * node. */
SCENARIO(a_flood_beside_another_project) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .shard_window = 128});
    for (unsigned id = 1; id <= 3; id++) {
        struct conn *writes = connect_as(id, "loud");
        struct conn *quiet = connect_as(id, "quiet");
        struct conn *elsewhere = connect_as(1 + id % 3, "quiet");
        conn_send(elsewhere, "SET key before");
        EXPECT_NEXT("OK", elsewhere);
        run_for_ms(20);
        flood(writes);
        for (unsigned i = 0; i < 100; i++) {
            kernel_run_until(kernel_now() + 20 * SIM_US);
            EXPECT(count_inflight(cluster_node(id), 0) <= 6);
        }
        unsigned before = conn_unread_replies(writes);
        conn_send(quiet, "SET key value");
        conn_send(quiet, "GET key");
        UNTIL(conn_unread_replies(quiet) > 0);
        EXPECT(conn_unread_replies(writes) <= before + MANY / 3 &&
               conn_unread_replies(writes) < MANY);
        EXPECT_NEXT("OK", quiet);
        EXPECT_NEXT("value", quiet);
    }
}

/* Most of a flood of large reads waits at its gateway, where it delays no other project. */
SCENARIO(a_flood_of_reads_beside_another_project) {
    enum { VALUE_BYTES = 200 << 10, CONNECTIONS = 8, READS = 10 };
    static uint8_t value[VALUE_BYTES];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *gateway = other_node(leader_of(0)->id, 0);
    const struct route *route = &gateway->server->router->routes[0];
    struct conn *quiet = connect_as(gateway->id, "quiet"), *loud[CONNECTIONS];
    for (unsigned i = 0; i < CONNECTIONS; i++) {
        loud[i] = connect_as(gateway->id, "loud");
    }
    conn_send_value(loud[0], slice_make(value, sizeof value), "SET key");
    EXPECT_NEXT("OK", loud[0]);
    conn_send(loud[0], "GETRANGE key 0 -1");
    (void)conn_next_reply(loud[0]);
    conn_send(quiet, "SET key value");
    EXPECT_NEXT("OK", quiet);
    for (unsigned i = 0; i < CONNECTIONS * READS; i++) {
        conn_send(loud[i % CONNECTIONS], "GETRANGE key 0 -1");
    }
    UNTIL(route->queues.by_project.count > 0);
    conn_send(quiet, "GET key");
    conn_send(quiet, "SET key other");
    UNTIL(conn_unread_replies(quiet) == 2);
    EXPECT(route->queues.by_project.count > 0);
    EXPECT(count_inflight(gateway, 0) <= 2 * ROUTER_READ_WINDOW_BYTES / VALUE_BYTES);
    EXPECT_NEXT("value", quiet);
    EXPECT_NEXT("OK", quiet);
    for (unsigned i = 0; i < CONNECTIONS; i++) {
        UNTIL(conn_unread_replies(loud[i]) == READS);
    }
    EXPECT(route->window.reads.ops == 0 && route->queues.by_project.count == 0);
}

/* Reads that follow a write wait in the same queue as an operator's writes to their project. */
SCENARIO(an_operator_does_not_wait_for_the_read_window) {
    enum { VALUE_BYTES = 200 << 10, READS = 60 };
    static uint8_t value[VALUE_BYTES];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    struct node *gateway = other_node(leader_of(0)->id, 0);
    const struct route *route = &gateway->server->router->routes[0];
    struct conn *loud = connect_as(gateway->id, "loud"), *admin = conn_open(gateway->id);
    conn_send_value(loud, slice_make(value, sizeof value), "SET key");
    EXPECT_NEXT("OK", loud);
    conn_send(loud, "GETRANGE key 0 -1");
    (void)conn_next_reply(loud);
    EXPECT_ANSWER("OK", gateway->id, "SET key value");
    partition_network((uint64_t)1 << gateway->id);
    conn_send(loud, "SET other value");
    for (unsigned i = 0; i < READS; i++) {
        conn_send(loud, "GETRANGE key 0 -1");
    }
    run_for_ms(20);
    EXPECT(route->window.ops == 1 && route->window.reads.ops < READS / 3);
    conn_send(admin, "PROJECT SET-LIMITS loud RATE 100");
    run_for_ms(20);
    EXPECT(route->window.ops == 2);
    partition_network(0);
    EXPECT_NEXT("OK", admin);
}

/* A large write uses another priority class, so it waits for the reads in flight. A steady stream
 * of new reads must not starve it. */
SCENARIO(a_large_write_between_reads) {
    static uint8_t value[FORWARD_NORMAL_MAX + 1];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    struct node *origin = other_node(leader_of(0)->id, 0);
    struct conn *write = conn_open(origin->id);
    struct conn *reads = conn_open(origin->id);
    for (unsigned i = 0; i < 1000 && conn_unread_replies(write) == 0; i++) {
        if (i == 10) {
            conn_send_value(write, slice_make(value, sizeof value), "SET large");
        }
        conn_send(reads, "GET key");
        kernel_run_until(kernel_now() + 100 * SIM_US);
        while (conn_unread_replies(reads) > 0) {
            EXPECT_NEXT("nil", reads);
        }
    }
    EXPECT_NEXT("OK", write);
}

/* Writes that time out before they enter the window are reported as having no effect. */
SCENARIO_SEEDS(the_deadline_behind_the_window, 8) {
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .n_shards = 2, .shard_window = 64});
    struct node *leader = leader_of(0);
    struct conn *writes = conn_open(leader->id);
    unsigned n_uncertain = 0;
    hold_jobs(leader, true);
    run_in_node(leader, note_use, leader);
    /* The node must read all writes at once. One with a later deadline would enter the window when
     * the first ones time out. */
    process_pause(leader->process, 20 * SIM_MS);
    flood(writes);
    while (conn_unread_replies(writes) < MANY) {
        uv_loop_signal(leader->process, note_use, leader);
        run_for_ms(10);
    }
    for (unsigned i = 0; i < MANY; i++) {
        const char *answer = conn_next_reply(writes);
        n_uncertain += text_starts_with(answer, "UNCERTAIN") ? 1 : 0;
        EXPECT(i < ROUTER_WINDOW_MIN_OPS || text_starts_with(answer, "BUSY"));
    }
    EXPECT(n_uncertain == ROUTER_WINDOW_MIN_OPS);
    EXPECT(waited_ms(leader, WAIT_WINDOW) > waited_ms(leader, WAIT_EXECUTION));
    hold_jobs(leader, false);
    run_for_ms(100);
    EXPECT_ANSWER("nil", leader->id, "GET key-5");
}

/* A leader that appears just before the deadline must not make an outage look like an overload. */
SCENARIO(a_timeout_reports_what_the_request_mostly_waited_for) {
    bootstrap_cluster((struct cluster_options){
        .n_nodes = 3, .n_shards = 2, .shard_window = 64, .request_timeout_ms = 10000});
    struct node *leader = leader_of(0);
    struct node *gateway = other_node(leader->id, 0);
    struct conn *writes = conn_open(gateway->id);
    partition_network((uint64_t)1 << gateway->id);
    UNTIL(!route_reaches_leader(&gateway->server->router->routes[0]));
    for (unsigned id = 1; id <= 3; id++) {
        hold_jobs(cluster_node(id), true);
    }
    flood(writes);
    run_for_ms(7000);
    partition_network(0);
    while (conn_unread_replies(writes) < MANY) {
        uv_loop_signal(gateway->process, note_use, gateway);
        run_for_ms(10);
    }
    EXPECT(waited_ms(gateway, WAIT_WINDOW) > 0);
    for (unsigned i = 0; i < MANY; i++) {
        const char *answer = conn_next_reply(writes);
        EXPECT(text_starts_with(answer, "NOLEADER") || text_starts_with(answer, "UNCERTAIN"));
    }
}

SCENARIO(a_queue_that_makes_progress_does_not_time_out) {
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = 3, .shard_window = 64, .request_timeout_ms = 1000});
    settle_levels();
    struct node *leader = leader_of(0), *gateway = other_node(leader->id, 0);
    struct conn *writes = connect_as(gateway->id, "loud"),
                *quiet = connect_as(gateway->id, "quiet");
    net_path(gateway->id, leader->id)->propagation_ns = 100 * SIM_MS;
    EXPECT_OF("OK", quiet, "SET key value");
    uint64_t began = kernel_now();
    flood(writes);
    for (unsigned i = 0; i < MANY; i++) {
        EXPECT_NEXT("OK", writes);
    }
    EXPECT(kernel_now() - began > 1500 * SIM_MS);
}

static void expect_cheap_copies(struct conn *conn, const struct route *route) {
    for (unsigned i = 0; i < MANY; i++) {
        conn_send(conn, "SETRANGE small 0 value");
    }
    UNTIL(route->window.ops > 0);
    EXPECT(route->window.bytes / route->window.ops < QUEUE_OP_BYTES + 256);
    for (unsigned i = 0; i < MANY; i++) {
        EXPECT_NEXT("5", conn);
    }
}

/* The commands are short, so their size alone would admit about 30 of them at a time. */
SCENARIO(renames_of_large_values_fill_the_window) {
    static uint8_t value[512 << 10];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .shard_window = 64 << 10});
    settle_levels();
    for (unsigned id = 1; id <= 2; id++) {
        struct node *gateway = id == 1 ? leader_of(0) : other_node(leader_of(0)->id, 0);
        const struct route *route = &gateway->server->router->routes[0];
        struct conn *loud = connect_as(gateway->id, "loud");
        struct conn *quiet = connect_as(gateway->id, "quiet");
        conn_send_value(loud, slice_make(value, sizeof value), "SET a");
        EXPECT_NEXT("OK", loud);
        run_for_ms(2 * NEIGHBOR_ACTIVE_MS); /* The burst begins while the project is alone. */
        for (unsigned i = 0; i < MANY; i++) {
            conn_send(loud, "RENAME %s", i % 2 == 0 ? "a b" : "b a");
        }
        UNTIL(route->window.ops > 0);
        /* The estimate from the SET is half the cost of a RENAME, which also reads the value. */
        const unsigned window = (8 << 20) / sizeof value;
        EXPECT(route->window.ops <= window);
        EXPECT_OF("OK", quiet, "SET key value");
        EXPECT(conn_unread_replies(loud) <= window + ROUTER_WINDOW_MIN_OPS);
        for (unsigned i = 0; i < MANY; i++) {
            EXPECT_NEXT("OK", loud);
        }
        for (unsigned i = 0; i < MANY; i++) {
            EXPECT_OF("5", loud, "SETRANGE small 0 value");
        }
        EXPECT(route->window.bytes == 0);
        expect_cheap_copies(loud, route);
    }
}

SCENARIO(storing_large_values_does_not_throttle_copies_of_small_ones) {
    static uint8_t value[512 << 10];
    bootstrap_cluster((struct cluster_options){.n_nodes = 3, .shard_window = 64 << 10});
    settle_levels();
    struct conn *conn = conn_open(leader_of(0)->id);
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
    for (unsigned i = 0; i < MANY; i++) {
        EXPECT_OF("5", conn, "SETRANGE small 0 value");
    }
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
    expect_cheap_copies(conn, &leader_of(0)->server->router->routes[0]);
}

enum { SHORT_JOBS = 3 };

struct race {
    struct buffer command;
    unsigned n_done;
};

static void race_job_done(struct job *job) {
    struct race *race = job->data;
    EXPECT((job->reads.count > 0) == (race->n_done == SHORT_JOBS));
    race->n_done++;
    job_free(job);
}

static void start_race(void *data) {
    struct race *race = data;
    struct workers *workers = cluster_node(1)->server->router->routes[0].shard->options.workers;
    unsigned shard = slot_shard(slot_of(slice_of("loud")), 2);
    struct job *job = job_new(JOB_READ, shard, race_job_done, race);
    job_add_read(job, buffer_slice(&race->command), 0, race);
    workers_submit(workers, job);
    for (unsigned i = 0; i < SHORT_JOBS; i++) {
        workers_submit(workers, job_new(JOB_READ, 1 - shard, race_job_done, race));
    }
    workers_dispatch(workers, false);
}

/* Round-robin between whole jobs would let only one of the short jobs finish first. */
SCENARIO(a_long_job_yields_to_the_other_shards_of_its_thread) {
    static uint8_t value[512 << 10];
    const struct command count_bits = {.kind = COMMAND_BITCOUNT, .project = slice_of("loud")};
    const struct slice args[] = {slice_of("a"), SLICE_U64(0), SLICE_U64(sizeof value)};
    struct race race = {0};
    bootstrap_cluster((struct cluster_options){.n_shards = 2, .workers = 1});
    settle_levels();
    struct conn *loud = connect_as(1, "loud");
    conn_send_value(loud, slice_make(value, sizeof value), "SET a");
    EXPECT_NEXT("OK", loud);
    run_for_ms(500);
    const struct command transaction = {.kind = COMMAND_READ_TRANSACTION,
                                        .project = count_bits.project};
    struct buffer nested = {0};
    struct slice parts[1 + MANY] = {slice_make(value, 8)}; /* No key is watched. */
    command_encode(&nested, &count_bits, args, 3);
    for (unsigned i = 1; i <= MANY; i++) {
        parts[i] = buffer_slice(&nested);
    }
    command_encode(&race.command, &transaction, parts, 1 + MANY);
    buffer_free(&nested);
    run_in_node(cluster_node(1), start_race, &race);
    UNTIL(race.n_done > SHORT_JOBS);
    buffer_free(&race.command);
}
