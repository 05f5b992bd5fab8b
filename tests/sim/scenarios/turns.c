/* Who waits for whom when space, memory and turns run out. */
#include <stdio.h>
#include <string.h>

#include "node/router/router_internal.h"
#include "node/server/server_internal.h"
#include "tests/sim/held.h"
#include "tests/sim/scenario.h"
#include "tests/sim/uv.h"

enum { MANY = 40 };

static struct talk *talk_as(unsigned node, const char *project) {
    struct talk *talk = talk_to(node);
    talk_send(talk, "AUTH %s any", project);
    EXPECT_NEXT("OK", talk);
    return talk;
}

static void flood(struct talk *talk) {
    for (unsigned i = 0; i < MANY; i++) {
        talk_send(talk, "SET key-%u value", i);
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

/* Clients use both shards. */
static void note_use(void *data) {
    struct router *router = ((struct node *)data)->server->router;
    for (unsigned shard = 0; shard < 2; shard++) {
        router_note_use(router, shard, router_now(router));
    }
}

/* Deletes pass: that is how space is won back. */
SCENARIO(a_full_disk_refuses_what_grows) {
    found_cluster((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    EXPECT_ANSWER("OK", leader->id, "SET key value");
    fill_disks(true);
    for (unsigned id = 1; id <= 3; id++) {
        EXPECT(begins(ask(id, "SET other value"), "NOSPACE"));
        EXPECT_ANSWER(id == 1 ? "1" : "0", id, "DEL key");
    }
    fill_disks(false);
    EXPECT_ANSWER("nil", leader->id, "GET other");
    EXPECT_ANSWER("OK", leader->id, "SET other value");
}

/* Beyond what may be under way operations are refused, not queued. */
SCENARIO(too_much_under_way_is_refused) {
    found_cluster((struct cluster_options){.n_nodes = 3});
    struct node *leader = leader_of(0);
    struct talk *first = talk_to(leader->id);
    struct talk *second = talk_to(leader->id);
    uint8_t value[3000] = {0};
    leader->server->router->options.inflight_bytes_max = 5000;
    part_network((uint64_t)1 << leader->id);
    talk_send_value(first, slice_make(value, sizeof value), "SET first");
    run_for_ms(5);
    talk_send_value(second, slice_make(value, sizeof value), "SET second");
    EXPECT(begins(talk_answer(second), "BUSY"));
    part_network(0);
    EXPECT_NEXT("OK", first);
}

/* While another shard is in use, most of a flood waits at the node it came to, wherever the leader
 * is. Without one nothing waits. */
SCENARIO(a_flood_beside_another_shard) {
    found_cluster((struct cluster_options){.n_nodes = 3, .n_shards = 2, .shard_window = 128});
    settle_levels();
    for (unsigned id = 1; id <= 3; id++) {
        for (unsigned is_alone = 0; is_alone < 2; is_alone++) {
            struct router *router = cluster_node(id)->server->router;
            struct talk *writes = talk_to(id);
            unsigned most = 0;
            run_for_ms(2 * ROUTER_WINDOW_HOLD_MS);
            if (is_alone == 0) {
                run_in_node(cluster_node(id), note_use, cluster_node(id));
            }
            flood(writes);
            while (talk_answers(writes) < MANY) {
                unsigned a = count_inflight(cluster_node(id), 0);
                unsigned b = count_inflight(cluster_node(id), 1);
                most = a + b > most ? a + b : most;
                if (is_alone == 0) {
                    uv_loop_signal(cluster_node(id)->process, note_use, cluster_node(id));
                }
                kernel_run_until(kernel_now() + 20 * SIM_US);
            }
            EXPECT(is_alone == 0 ? most <= 6 : most > 6);
            EXPECT(router->routes[0].window_ops + router->routes[1].window_ops == 0);
        }
    }
}

/* A project that sends little waits for a few writes of the one that floods their shard, whichever
 * node the flood came to. */
SCENARIO(a_flood_beside_another_project) {
    found_cluster((struct cluster_options){.n_nodes = 3, .shard_window = 128});
    for (unsigned id = 1; id <= 3; id++) {
        struct talk *writes = talk_as(id, "loud");
        struct talk *quiet = talk_as(id, "quiet");
        struct talk *elsewhere = talk_as(1 + id % 3, "quiet");
        talk_send(elsewhere, "SET key before");
        EXPECT_NEXT("OK", elsewhere);
        run_for_ms(20);
        flood(writes);
        for (unsigned i = 0; i < 100; i++) {
            kernel_run_until(kernel_now() + 20 * SIM_US);
            EXPECT(count_inflight(cluster_node(id), 0) <= 6);
        }
        unsigned before = talk_answers(writes);
        talk_send(quiet, "SET key value");
        talk_send(quiet, "GET key");
        UNTIL(talk_answers(quiet) > 0);
        EXPECT(talk_answers(writes) <= before + MANY / 3 && talk_answers(writes) < MANY);
        EXPECT_NEXT("OK", quiet);
        EXPECT_NEXT("value", quiet);
    }
}

/* It takes another priority than the reads under way, and waits until these are done: there is an
 * end to them although more come all the time. */
SCENARIO(a_large_write_between_reads) {
    static uint8_t value[FORWARD_NORMAL_MAX + 1];
    found_cluster((struct cluster_options){.n_nodes = 3});
    struct node *origin = other_node(leader_of(0)->id, 0);
    struct talk *write = talk_to(origin->id);
    struct talk *reads = talk_to(origin->id);
    for (unsigned i = 0; i < 1000 && talk_answers(write) == 0; i++) {
        if (i == 10) {
            talk_send_value(write, slice_make(value, sizeof value), "SET large");
        }
        talk_send(reads, "GET key");
        kernel_run_until(kernel_now() + 100 * SIM_US);
        while (talk_answers(reads) > 0) {
            EXPECT_NEXT("nil", reads);
        }
    }
    EXPECT_NEXT("OK", write);
}

/* Writes that never got their turn were not carried out, and the client hears that. */
SCENARIO(the_deadline_behind_the_window) {
    found_cluster((struct cluster_options){.n_nodes = 3, .n_shards = 2, .shard_window = 64});
    struct node *leader = leader_of(0);
    struct talk *writes = talk_to(leader->id);
    unsigned n_uncertain = 0;
    hold_jobs(leader, true);
    run_in_node(leader, note_use, leader);
    flood(writes);
    while (talk_answers(writes) < MANY) {
        uv_loop_signal(leader->process, note_use, leader);
        run_for_ms(10);
    }
    for (unsigned i = 0; i < MANY; i++) {
        const char *answer = talk_answer(writes);
        n_uncertain += begins(answer, "UNCERTAIN") ? 1 : 0;
        EXPECT(i < ROUTER_WINDOW_OPS || begins(answer, "BUSY"));
    }
    EXPECT(n_uncertain == ROUTER_WINDOW_OPS);
    hold_jobs(leader, false);
    run_for_ms(100);
    EXPECT_ANSWER("nil", leader->id, "GET key-5");
}
