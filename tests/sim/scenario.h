/* Scenarios: hard moments that a test sets up by hand, on the simulated cluster. Whatever happens,
 * invariants.c checks the rules of Raft after each iteration of each node.
 *
 *     SCENARIO(a_write_survives_its_leader) {
 *         found_cluster((struct cluster_options){.n_nodes = 3});
 *         EXPECT_ANSWER("OK", 1, "SET a 1");
 *         node_kill(leader_of(0), true);
 *         UNTIL(cluster_leader(0) != 0);
 *         EXPECT_ANSWER("1", cluster_leader(0), "GET a");
 *     }
 *
 * Each runs in a process of its own, once for each of its seeds, which draw delays and the order of
 * events. `sim --scenarios WORD --log` shows those with this word in their name. What cluster.h,
 * disk.h and network.h do to nodes, disks and links is there, too. */
#pragma once

#include "raft/core/group.h"
#include "raft/core/messages.h"
#include "tests/sim/cluster.h"
#include "tests/sim/disk.h"
#include "tests/sim/network.h"

#define SCENARIO(name) SCENARIO_SEEDS(name, 1)
#define SCENARIO_SEEDS(name, n_seeds)                                                              \
    static void scenario_##name(void);                                                             \
    __attribute__((constructor)) static void add_##name(void) {                                    \
        scenario_add(#name, scenario_##name, n_seeds);                                             \
    }                                                                                              \
    static void scenario_##name(void)

void scenario_add(const char *name, void (*run)(void), unsigned n_seeds);
/* All whose name contains `word`; NULL: all. Returns 1 when one failed, 64 when there is none. */
int scenarios_run(const char *word, bool log);

/* Of this run, from 1 on. */
unsigned scenario_seed(void);

/* ---- time ---- */

/* Runs until it is so, and fails when it is not within a simulated minute. */
#define UNTIL(condition)                                                                           \
    do {                                                                                           \
        for (uint64_t end = kernel_now() + 60 * SIM_S; !(condition); run_for_ms(1)) {              \
            if (kernel_now() >= end) {                                                             \
                sim_fail("NEVER %s (%s:%d)", #condition, __FILE__, __LINE__);                      \
            }                                                                                      \
        }                                                                                          \
    } while (0)

#define EXPECT(condition)                                                                          \
    do {                                                                                           \
        if (!(condition)) {                                                                        \
            sim_fail("EXPECTED %s (%s:%d)", #condition, __FILE__, __LINE__);                       \
        }                                                                                          \
    } while (0)

void run_for_ms(uint64_t ms);

/* ---- the cluster ---- */

/* Fields that are 0 get a usual value: one node, one shard, heartbeats of 50 ms and elections
 * after 500 ms. Returns when all founders are up and every shard has a leader. */
void found_cluster(struct cluster_options options);
/* Like found_cluster(), but returns at once. */
void start_cluster(struct cluster_options options);
/* Runs until all members are up, led, and have applied the same. */
void settle_cluster(void);
/* Runs until a new cluster has applied the entries that enable its feature levels. */
void settle_levels(void);
/* Who leads, once it does and may answer. */
struct node *leader_of(unsigned shard);
/* What the node knows of the shard; only to look at, see run_in_node(). */
struct group *group_of(const struct node *node, unsigned shard);
/* The first running node that is none of these; 0 stands for nobody. */
struct node *other_node(unsigned a, unsigned b);
/* The nodes of a side (bit 1: node 1) hear only each other, the rest likewise. Clients reach all.
 * 0: everybody hears everybody. */
void part_network(uint64_t side);
static inline uint64_t bit(const struct node *node) {
    return (uint64_t)1 << node->id;
}
/* Checks the files of a node that is down, and then starts it. */
void verify_and_start(struct node *node);
/* Whether the path of any file on the disk contains `part`. */
bool has_file(const struct disk *disk, const char *part);
/* Runs `work(data)` in the node's process, as its loop would. */
void run_in_node(struct node *node, void (*work)(void *data), void *data);

/* Hands the shard 0 of `to` a message of consensus, as if `from` had sent it, and returns what `to`
 * has said last. */
const struct raft_wire *receive_wire(struct node *to, const struct node *from,
                                     const struct raft_wire *wire);

/* ---- parts of a server ---- */

/* Runs `work(data)` in a process of its own on host 1, where there is no node: what it calls of the
 * operating system is simulated. False when the process was killed or ended itself, see
 * last_words(). `dies_after`: so many of its calls of the disk later, by a power loss or without
 * one (0: never). */
enum death { DIES_ALONE, DIES_OF_POWER };
bool process_run(void (*work)(void *data), void *data, uint64_t dies_after, enum death death);
const char *last_words(void);
struct disk *lone_disk(void);

/* ---- clients ---- */

/* A client's connection to one node. Its commands are words between blanks. */
struct talk;

struct talk *talk_to(unsigned node);
void talk_send(struct talk *talk, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* The same with a value of any bytes as the last word. */
void talk_send_value(struct talk *talk, struct slice value, const char *text);
/* Answers that have come and were not taken; those of a connection that broke are "gone". */
unsigned talk_answers(const struct talk *talk);
/* Waits for the next one. Text, numbers and errors as they are, `nil`, and `[a, b]`. Valid until
 * the next call. */
const char *talk_answer(struct talk *talk);

#define EXPECT_NEXT(answer, talk) expect_text(answer, talk_answer(talk), __FILE__, __LINE__)
#define EXPECT_OF(answer, whom, ...)                                                               \
    do {                                                                                           \
        struct talk *at = (whom);                                                                  \
        talk_send(at, __VA_ARGS__);                                                                \
        EXPECT_NEXT(answer, at);                                                                   \
    } while (0)

/* One command on a connection of its own. */
const char *ask(unsigned node, const char *format, ...) __attribute__((format(printf, 2, 3)));
#define EXPECT_ANSWER(answer, node, ...)                                                           \
    expect_text(answer, ask(node, __VA_ARGS__), __FILE__, __LINE__)
void expect_text(const char *expected, const char *text, const char *file, int line);
/* What errors are known by. */
bool begins(const char *text, const char *with);
