/* A large write waits for the memory permit at its gateway, so that its shard keeps serving others.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "node/worker/memory_permit.h"
#include "protocol/slot.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"
#include "tests/sim/thresholds.h"

/* Every node stores shard 0, so only the other one can move. */
enum { OTHER_SHARD, SHARD, SHARDS, VALUE_BYTES = 32 << 10 };

static char project[16]; /* of the latest connection */

static struct conn *open_project(const struct node *gateway) {
    static unsigned number;
    do {
        snprintf(project, sizeof project, "p%u", number++);
    } while (slot_shard(slot_of(slice_of(project)), SHARDS) != SHARD);
    struct conn *conn = conn_open(gateway->id);
    EXPECT_OF("OK", conn, "AUTH %s open", project);
    return conn;
}

/* With the lowest thresholds, changing or copying these values is a large write. */
static struct conn *open_writer(const struct node *gateway) {
    static const uint8_t value[VALUE_BYTES];
    struct conn *conn = open_project(gateway);
    conn_send_value(conn, slice_make(value, sizeof value), "SET large");
    EXPECT_NEXT("OK", conn);
    conn_send_value(conn, slice_make(value, sizeof value), "RPUSH list");
    EXPECT_NEXT("1", conn);
    return conn;
}

static struct node *start(void) {
    thresholds_minimize();
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = 3, .n_shards = SHARDS, .request_timeout_ms = 1000});
    settle_levels();
    return leader_of(SHARD);
}

/* The reservation is never used, so it ends after two seconds. */
static void take_permit(void *node) {
    EXPECT(workers_reserve_permit(shards_workers(((struct node *)node)->server->shards),
                                  OTHER_SHARD, false));
}

static void expect_only_the_writer_to_wait(const struct node *gateway, struct conn *writer) {
    struct conn *neighbor = open_project(gateway);
    for (unsigned i = 0; i < 12; i++) {
        run_for_ms(100);
        EXPECT_OF("OK", neighbor, "SET k v");
        EXPECT_OF("v", neighbor, "GET k");
    }
    EXPECT(conn_unread_replies(writer) == 0 && waited_ms(gateway, WAIT_MEMORY) > 500);
}

static void expect_length(struct conn *writer, unsigned n_appended) {
    char length[16];
    snprintf(length, sizeof length, "%u", VALUE_BYTES + n_appended);
    EXPECT_NEXT(length, writer);
}

SCENARIO_SEEDS(a_large_write_that_waits_for_memory_delays_no_other_project, 2) {
    struct node *leader = start();
    struct node *gateway = scenario_seed() == 1 ? leader : other_node(leader->id, 0);
    struct conn *writer = open_writer(gateway);
    char once[64];
    conn_send(writer, "ONCE OPEN");
    snprintf(once, sizeof once, "ONCE %s 1 COPY", conn_next_reply(writer));
    const char *const commands[] = {"COPY", once, "EVAL call 0 COPY"};
    for (unsigned i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        run_for_ms(1000);
        run_in_node(leader, take_permit, leader);
        conn_send(writer, "%s list copy", commands[i]);
        conn_send(writer, "DEL copy");
        expect_only_the_writer_to_wait(gateway, writer);
        EXPECT_NEXT("1", writer);
        EXPECT_NEXT("1", writer);
    }
}

SCENARIO_SEEDS(a_logged_command_with_a_large_result_waits_for_memory, 2) {
    static char value[VALUE_BYTES + 1];
    struct node *leader = start();
    struct node *gateway = scenario_seed() == 1 ? leader : other_node(leader->id, 0);
    struct conn *writer = open_project(gateway);
    char write[96], read[96];
    memset(value, 'x', VALUE_BYTES);
    conn_send(writer, "ONCE OPEN");
    const char *session = conn_next_reply(writer);
    snprintf(write, sizeof write, "ONCE %s 1 GETDEL large", session);
    snprintf(read, sizeof read, "ONCE %s 2 AFTER 1 GETRANGE large 0 -1", session);
    const char *const commands[] = {"GETEX large PERSIST", "SET large new GET", write, read};
    for (unsigned i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        conn_send_value(writer, slice_of(value), "SET large");
        EXPECT_NEXT("OK", writer);
        run_for_ms(1000);
        run_in_node(leader, take_permit, leader);
        conn_send(writer, "%s", commands[i]);
        expect_only_the_writer_to_wait(gateway, writer);
        EXPECT(text_starts_with(conn_next_reply(writer), "xxxxxxxx"));
    }
}

SCENARIO(an_unused_reservation_does_not_stall_the_entries_of_another_shard) {
    struct node *leader = start(), *follower = other_node(leader->id, 0);
    struct conn *writer = open_writer(leader);
    run_for_ms(1000);
    run_in_node(follower, take_permit, follower);
    EXPECT_OF("1", writer, "COPY list copy");
    uint64_t index = group_commit_index(group_of(leader, SHARD));
    run_for_ms(500);
    EXPECT(shards_get(follower->server->shards, SHARD)->state.applied_index >= index);
}

/* Each shard's read keeps the permit from the other's write, which postpones that shard's read. */
SCENARIO_SEEDS(large_reads_and_writes_of_two_shards_do_not_postpone_each_other_forever, 4) {
    static const uint8_t value[VALUE_BYTES];
    struct conn *conns[2 * SHARDS];
    thresholds_minimize();
    bootstrap_cluster((struct cluster_options){.n_shards = SHARDS});
    settle_levels();
    for (unsigned i = 0; i < 2 * SHARDS; i++) {
        conns[i] = conn_open(1);
        EXPECT_OF("OK", conns[i], "AUTH %s open", i < 2 ? "a" : "b"); /* in different shards */
        conn_send_value(conns[i], slice_make(value, sizeof value), "RPUSH list");
        EXPECT_NEXT(i % 2 == 0 ? "1" : "2", conns[i]);
    }
    run_for_ms(1000);
    run_in_node(cluster_node(1), take_permit, cluster_node(1));
    for (unsigned i = 0; i < 2 * SHARDS; i += 2) {
        conn_send(conns[i], "SET small 1");
        conn_send(conns[i], "LRANGE list 0 -1");
        run_for_ms(kernel_random(100));
        conn_send(conns[i + 1], "COPY list copy");
    }
    for (unsigned i = 0; i < 2 * SHARDS; i += 2) {
        EXPECT_NEXT("OK", conns[i]);
        EXPECT(text_starts_with(conn_next_reply(conns[i]), "["));
        EXPECT_NEXT("1", conns[i + 1]);
    }
}

/* Sends the next pipeline if the previous one is complete, and returns true if it was. */
static bool keep_reading(struct conn *reader, bool is_first) {
    if (!is_first && conn_unread_replies(reader) < 2) {
        return false;
    }
    if (!is_first) {
        EXPECT_NEXT("OK", reader);
        EXPECT(text_starts_with(conn_next_reply(reader), "["));
    }
    conn_send(reader, "SET small 1");
    conn_send(reader, "LRANGE list 0 -1");
    return true;
}

static bool keep_copying(struct conn *writer, bool is_first) {
    if (!is_first && conn_unread_replies(writer) == 0) {
        return false;
    }
    if (!is_first) {
        EXPECT_NEXT("1", writer);
    }
    conn_send(writer, "COPY list copy REPLACE");
    return true;
}

SCENARIO_SEEDS(no_client_starves_under_steady_large_reads_and_writes, 4) {
    enum { CLIENTS = 4 * SHARDS, STEP_MS = 2, WAIT_MAX_MS = 6000 };
    static const uint8_t value[VALUE_BYTES];
    struct conn *conns[CLIENTS];
    unsigned sent_ms[CLIENTS] = {0};
    thresholds_minimize();
    bootstrap_cluster((struct cluster_options){.n_shards = SHARDS});
    settle_levels();
    for (unsigned i = 0; i < CLIENTS; i++) {
        conns[i] = conn_open(1);
        EXPECT_OF("OK", conns[i], "AUTH %s open", i % SHARDS == 0 ? "a" : "b");
        if (i < SHARDS) {
            conn_send_value(conns[i], slice_make(value, sizeof value), "RPUSH list");
            EXPECT_NEXT("1", conns[i]);
        }
    }
    for (unsigned ms = 0; ms < 2 * WAIT_MAX_MS; ms += STEP_MS) {
        for (unsigned i = 0; i < CLIENTS; i++) {
            if ((i < SHARDS ? keep_copying : keep_reading)(conns[i], ms == 0)) {
                sent_ms[i] = ms;
            }
            EXPECT(ms < sent_ms[i] + WAIT_MAX_MS);
        }
        run_for_ms(STEP_MS);
    }
}

/* A neighbor in the same shard makes the throttle deny grants. Each seed has another mix of clients
 * that send large writes (L), small ones (s), or large scripts (E). A round of turns takes up to
 * about two seconds. */
SCENARIO_SEEDS(the_clients_of_a_throttled_project_take_turns, 6) {
    enum { CLIENTS = 3, STEP_MS = 4, WAIT_MAX_MS = 3000 };
    static const char *const mixes[] = {"Lss", "LLs", "LLL", "LEs", "LEE", "LLE"};
    static const uint8_t value[VALUE_BYTES];
    const char *mix = mixes[scenario_seed() - 1];
    struct conn *conns[CLIENTS];
    unsigned sent_ms[CLIENTS] = {0};
    thresholds_minimize();
    bootstrap_cluster((struct cluster_options){.n_nodes = 3});
    settle_levels();
    unsigned gateway = other_node(leader_of(0)->id, 0)->id;
    struct conn *neighbor = conn_open(gateway);
    EXPECT_OF("OK", neighbor, "AUTH quiet open");
    for (unsigned i = 0; i < CLIENTS; i++) {
        conns[i] = conn_open(gateway);
    }
    conn_send_value(conns[0], slice_make(value, sizeof value), "RPUSH list");
    EXPECT_NEXT("1", conns[0]);
    for (unsigned ms = 0; ms < 2 * WAIT_MAX_MS; ms += STEP_MS) {
        for (unsigned i = 0; i < CLIENTS; i++) {
            if (ms == 0 || conn_unread_replies(conns[i]) > 0) {
                EXPECT(ms == 0 || strcmp(conn_next_reply(conns[i]), "1") == 0);
                conn_send(conns[i], "%s%s", mix[i] == 'E' ? "EVAL call 0 " : "",
                          mix[i] == 's' ? "SETRANGE n 0 x" : "COPY list copy REPLACE");
                sent_ms[i] = ms;
            }
            EXPECT(ms < sent_ms[i] + WAIT_MAX_MS);
        }
        if (ms % 100 == 0) {
            conn_send(neighbor, "GET k");
        }
        run_for_ms(STEP_MS);
    }
    EXPECT(waited_ms(cluster_node(gateway), WAIT_THROTTLE) > 0);
}

SCENARIO(a_large_write_that_waits_for_memory_survives_its_leader) {
    struct node *leader = start(), *gateway = other_node(leader->id, 0);
    struct conn *writer = open_writer(gateway);
    run_for_ms(1000);
    run_in_node(leader, take_permit, leader);
    conn_send(writer, "APPEND large x");
    expect_only_the_writer_to_wait(gateway, writer);
    node_kill(leader, false);
    expect_length(writer, 1);
}

SCENARIO(a_large_write_reports_a_lost_quorum_and_not_its_earlier_wait) {
    struct node *leader = start(), *gateway = other_node(leader->id, 0);
    struct conn *writer = open_writer(gateway);
    run_for_ms(1000);
    run_in_node(leader, take_permit, leader);
    conn_send(writer, "APPEND large x");
    conn_send(writer, "EVAL add 1 n 1");
    UNTIL(waited_ms(gateway, WAIT_MEMORY) > 100);
    node_kill(other_node(leader->id, gateway->id), false);
    node_kill(leader, false);
    EXPECT(text_starts_with(conn_next_reply(writer), "NOLEADER"));
    EXPECT(waited_ms(gateway, WAIT_LEADER) > 500);
    UNTIL(gateway->server->sessions.stats.waited_ms[WAIT_PIPELINE] > 500);
}

SCENARIO(a_large_write_is_not_starved_by_a_pipeline_of_them) {
    enum { PIPELINE = 200 };
    struct node *leader = start();
    struct conn *busy = open_writer(leader), *single = open_writer(other_node(leader->id, 0));
    for (unsigned i = 0; i < PIPELINE; i++) {
        conn_send(busy, "APPEND large x");
    }
    conn_send(single, "APPEND large x");
    expect_length(single, 1);
    EXPECT(conn_unread_replies(busy) < PIPELINE / 10);
    for (unsigned i = 1; i <= PIPELINE; i++) {
        expect_length(busy, i);
    }
}

static bool is_holder_stuck;

bool __real_memory_permit_reclaim(struct memory_permit *permit, unsigned holder, bool has_jobs,
                                  bool is_urgent);
bool __wrap_memory_permit_reclaim(struct memory_permit *permit, unsigned holder, bool has_jobs,
                                  bool is_urgent);

bool __wrap_memory_permit_reclaim(struct memory_permit *permit, unsigned holder, bool has_jobs,
                                  bool is_urgent) {
    return !is_holder_stuck && __real_memory_permit_reclaim(permit, holder, has_jobs, is_urgent);
}

SCENARIO(a_large_write_and_a_large_read_time_out_behind_a_shard_that_cannot_flush) {
    struct node *leader = start(), *gateway = other_node(leader->id, 0);
    struct conn *writer = open_writer(gateway), *reader = open_writer(gateway);
    run_for_ms(1000);
    run_in_node(leader, take_permit, leader);
    is_holder_stuck = true;
    conn_send(writer, "APPEND large x");
    conn_send(reader, "MGET large large large");
    run_for_ms(55000);
    EXPECT(conn_unread_replies(writer) + conn_unread_replies(reader) == 0);
    run_for_ms(10000);
    EXPECT(text_starts_with(conn_next_reply(writer), "BUSY"));
    EXPECT(text_starts_with(conn_next_reply(reader), "BUSY"));
    is_holder_stuck = false;
    conn_send(writer, "APPEND large x");
    expect_length(writer, 1);
}

static void send_appends(struct conn *writer, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        conn_send(writer, "APPEND large x");
    }
}

/* Leaves a pipeline of large writes waiting for memory, until `is_holder_stuck` is reset. */
static void postpone_appends(struct conn *writer, const struct node *gateway, unsigned n) {
    run_for_ms(1000);
    run_in_node(leader_of(SHARD), take_permit, leader_of(SHARD));
    is_holder_stuck = true;
    send_appends(writer, n);
    UNTIL(waited_ms(gateway, WAIT_MEMORY) > 100);
}

static void expect_appends(struct conn *writer, unsigned n) {
    is_holder_stuck = false;
    for (unsigned i = 1; i <= n; i++) {
        expect_length(writer, i);
    }
    conn_send(writer, "STRLEN large");
    expect_length(writer, n);
}

SCENARIO_SEEDS(postponed_large_writes_follow_their_project_through_a_split, 2) {
    struct node *leader = start();
    struct node *gateway = scenario_seed() == 1 ? leader : other_node(leader->id, 0);
    struct conn *writer = open_writer(gateway);
    char isolated[sizeof project];
    memcpy(isolated, project, sizeof project);
    (void)open_writer(gateway);
    postpone_appends(writer, gateway, 5);
    UNTIL(strtoul(call_node(gateway->id, "CLUSTER ISOLATE %s", isolated), NULL, 10) == SHARDS);
    UNTIL(splits_are_done());
    EXPECT(conn_unread_replies(writer) == 0);
    expect_appends(writer, 5);
}

/* With the second seed, the departing replica is a follower whose entry waits for memory. */
SCENARIO_SEEDS(large_writes_apply_once_while_their_shard_moves, 2) {
    thresholds_minimize();
    bootstrap_cluster((struct cluster_options){.n_nodes = 4, .n_shards = SHARDS, .replicas = 3});
    settle_levels();
    UNTIL(sim_placement_is_optimal());
    struct node *drained = leader_of(SHARD), *gateway = other_node(drained->id, 0);
    struct conn *writer = open_writer(gateway);
    if (scenario_seed() == 1) {
        postpone_appends(writer, gateway, 5);
    } else {
        drained = other_node(drained->id, gateway->id);
        EXPECT(member_presence(group_of(leader_of(SHARD), SHARD), drained->id) == VOTER);
        run_for_ms(1000);
        run_in_node(drained, take_permit, drained);
        is_holder_stuck = true;
        send_appends(writer, 5);
    }
    UNTIL(strcmp(call_node(gateway->id, "CLUSTER DRAIN %u", drained->id), "OK") == 0);
    UNTIL(member_presence(group_of(leader_of(SHARD), SHARD), drained->id) != VOTER);
    expect_appends(writer, 5);
    UNTIL(sim_placement_is_optimal());
}
