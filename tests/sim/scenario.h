/* A scenario runs a specific sequence of events on the simulated cluster. invariants.c checks the
 * rules of Raft after each loop iteration of each node.
 *
 *     SCENARIO(a_write_survives_its_leader) {
 *         bootstrap_cluster((struct cluster_options){.n_nodes = 3});
 *         EXPECT_ANSWER("OK", 1, "SET a 1");
 *         node_kill(leader_of(0), true);
 *         UNTIL(cluster_leader(0) != 0);
 *         EXPECT_ANSWER("1", cluster_leader(0), "GET a");
 *     }
 *
 * Each scenario runs in its own process, once per seed. The seed determines delays and the order of
 * events. `sim --scenarios WORD --log` shows the scenarios whose name contains WORD. Scenarios can
 * also use cluster.h, disk.h and network.h. */
#pragma once

#include "protocol/wait_reason.h"
#include "raft/core/group.h"
#include "raft/core/messages.h"
#include "tests/sim/cluster.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/platform/network.h"

#define SCENARIO(name) SCENARIO_SEEDS(name, 1)
#define SCENARIO_SEEDS(name, n_seeds)                                                              \
    static void scenario_##name(void);                                                             \
    __attribute__((constructor)) static void add_##name(void) {                                    \
        scenario_add(__FILE__, #name, scenario_##name, n_seeds);                                   \
    }                                                                                              \
    static void scenario_##name(void)

void scenario_add(const char *file, const char *name, void (*run)(void), unsigned n_seeds);
/* Runs the scenarios whose name contains `word` or whose file is named `word`, or all if it is
 * NULL. Returns 1 if one failed, and 64 if none matched. */
int scenarios_run(const char *word, bool log);

/* Returns the seed of this run. Seeds start at 1. */
unsigned scenario_seed(void);

/* ---- time ---- */

/* Runs the simulation until the condition holds, and fails after a simulated minute. */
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

/* Bootstraps a cluster, and returns when all initial members are up and every shard has a leader.
 * The defaults are one node, one shard, heartbeats every 50 ms and an election timeout of 500
 * ms. */
void bootstrap_cluster(struct cluster_options options);
/* Like bootstrap_cluster(), but returns at once. */
void start_cluster(struct cluster_options options);
/* Runs until all members are up, know the leaders, and have applied the same entries. */
void settle_cluster(void);
/* Runs until a new cluster has applied the entries that enable its feature levels. */
void settle_levels(void);
/* Waits until the shard has a leader that can serve, and returns it. */
struct node *leader_of(unsigned shard);
/* Returns the node's Raft group for inspection. Use run_in_node() to modify it. */
struct group *group_of(const struct node *node, unsigned shard);
/* Returns the first running node other than `a` and `b`, either of which may be 0. */
struct node *other_node(unsigned a, unsigned b);
/* Partitions the nodes in `side` (node n is bit n) from the rest. Clients still reach all nodes. 0
 * ends the partition. */
void partition_network(uint64_t side);
static inline uint64_t bit(const struct node *node) {
    return (uint64_t)1 << node->id;
}
/* Checks the files of a node that is down, and then starts it. */
void verify_and_start(struct node *node);
/* Whether the path of any file on the disk contains `part`. */
bool has_file(const struct disk *disk, const char *part);
/* Runs `work(data)` in the node's process, as its loop would. */
void run_in_node(struct node *node, void (*work)(void *data), void *data);
/* Returns how long the requests of the node's clients have waited for this reason. */
uint64_t waited_ms(const struct node *node, enum wait_reason reason);

/* Delivers a Raft message from `from` to shard 0 of `to`, and returns the last message that `to`
 * has sent. */
const struct raft_wire *receive_wire(struct node *to, const struct node *from,
                                     const struct raft_wire *wire);

/* ---- parts of a server ---- */

/* Runs `work(data)` in a simulated process on host 1, without a node. Returns false if the process
 * was killed or had a fatal error; last_exit_reason() gives the reason. Unless `dies_after` is 0,
 * the process dies after that many disk calls, with or without a power loss. */
enum death { DIES_OF_PROCESS_CRASH, DIES_OF_POWER_LOSS };
bool process_run(void (*work)(void *data), void *data, uint64_t dies_after, enum death death);
const char *last_exit_reason(void);
struct disk *standalone_disk(void);

/* ---- clients ---- */

/* A client connection to one node. Commands have space-separated arguments. */
struct conn;

struct conn *conn_open(unsigned node);
void conn_send(struct conn *conn, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Like conn_send(), with a binary value as the last argument. */
void conn_send_value(struct conn *conn, struct slice value, const char *text);
/* Stops or resumes reading from the connection. */
void conn_pause(struct conn *conn, bool is_paused);
/* Counts the unread replies. If the connection breaks, each outstanding reply becomes "gone". */
unsigned conn_unread_replies(const struct conn *conn);
/* Waits for the next reply and returns it as text, with `nil` for null and `[a, b]` for an array.
 * The text is valid until the next call. */
const char *conn_next_reply(struct conn *conn);

#define EXPECT_NEXT(answer, conn) expect_text(answer, conn_next_reply(conn), __FILE__, __LINE__)
#define EXPECT_OF(answer, whom, ...)                                                               \
    do {                                                                                           \
        struct conn *at = (whom);                                                                  \
        conn_send(at, __VA_ARGS__);                                                                \
        EXPECT_NEXT(answer, at);                                                                   \
    } while (0)

/* Sends one command on the node's default connection, and returns the reply. */
const char *call_node(unsigned node, const char *format, ...) __attribute__((format(printf, 2, 3)));
#define EXPECT_ANSWER(answer, node, ...)                                                           \
    expect_text(answer, call_node(node, __VA_ARGS__), __FILE__, __LINE__)
void expect_text(const char *expected, const char *text, const char *file, int line);
/* Whether `text` has the given prefix, such as an error code. */
bool text_starts_with(const char *text, const char *with);
