/* Results that no peer message can hold. The simulated clients cannot parse such long replies, so
 * these scenarios submit their transactions directly to the gateway's router. */
#include <string.h>

#include "base/mem.h"
#include "node/server/server_internal.h"
#include "protocol/slot.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/scenario.h"

/* Every node has shard 0, so the project is in the other one. */
enum { SHARD = 1, N_SHARDS = 2, VALUE_BYTES = 1 << 20, N_VALUES = 59, N_COMMANDS = 360000 };
static_assert((uint64_t)N_VALUES * VALUE_BYTES + N_COMMANDS * RESULT_NESTED_HEADER_SIZE >
                  LIMIT_ENTRY_SIZE,
              "the result exceeds an attachment");
#define PROJECT "a"

struct request {
    struct node *gateway;
    struct op op;
    bool is_done;
    struct result result;
};

static struct conn *connect_to_project(const struct node *node) {
    struct conn *conn = conn_open(node->id);
    EXPECT_OF("OK", conn, "AUTH " PROJECT " x");
    return conn;
}

/* Starts the cluster, stores the value, and returns a node other than the leader. */
static struct node *start_with_gateway(bool has_replica) {
    static uint8_t value[VALUE_BYTES];
    EXPECT(slot_shard(slot_of(slice_of(PROJECT)), N_SHARDS) == SHARD);
    bootstrap_cluster((struct cluster_options){.n_nodes = 4,
                                               .n_shards = N_SHARDS,
                                               .replicas = 3,
                                               .election_ms = 5000,
                                               .request_timeout_ms = 40000});
    UNTIL(sim_placement_is_optimal());
    settle_levels();
    struct node *leader = leader_of(SHARD);
    struct conn *conn = connect_to_project(leader);
    conn_send_value(conn, slice_make(value, sizeof value), "SET k");
    EXPECT_NEXT("OK", conn);
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        bool votes = member_presence(group_of(leader, SHARD), id) == VOTER;
        if (id != leader->id && votes == has_replica) {
            return cluster_node(id);
        }
    }
    sim_fail("EXPECTED a gateway");
}

static void add_command(struct buffer *args, enum command_kind kind, const char *key) {
    struct buffer encoded = {0};
    const struct slice arg = slice_of(key);
    command_encode(&encoded, &(struct command){.kind = kind, .project = slice_of(PROJECT)}, &arg,
                   1);
    buffer_put_bytes(args, buffer_slice(&encoded));
    buffer_free(&encoded);
}

static void on_done(struct op *op, struct result *result) {
    struct request *request = op->data;
    request->is_done = true;
    request->result = *result;
    *result = (struct result){0};
    buffer_free(&op->command);
}

/* A transaction that writes ends by deleting the value. */
static void submit(void *data) {
    struct request *request = data;
    struct op *op = &request->op;
    struct buffer args = {0};
    buffer_put_bytes(&args, SLICE_U64(0));
    for (unsigned i = 0; i + 1 < N_COMMANDS; i++) {
        add_command(&args, COMMAND_GET, i < N_VALUES ? "k" : "x");
    }
    add_command(&args, op->is_write ? COMMAND_DELETE : COMMAND_GET, op->is_write ? "k" : "x");
    command_copy(&op->command, &(struct command){.kind = op->is_write ? COMMAND_TRANSACTION
                                                                      : COMMAND_READ_TRANSACTION,
                                                 .project = slice_of(PROJECT),
                                                 .n_args = 1 + N_COMMANDS,
                                                 .args = buffer_slice(&args)});
    buffer_free(&args);
    op->shard = SHARD;
    op->done = on_done;
    op->data = request;
    router_submit(request->gateway->server->router, op);
}

static void free_result(void *data) {
    result_free(&((struct request *)data)->result);
}

/* Expects the error `code`, or all results if it is ERROR_NONE. */
static void expect_outcome(struct node *gateway, struct op op, enum error_code code) {
    struct request request = {.gateway = gateway, .op = op};
    struct node *leader = leader_of(SHARD);
    run_in_node(gateway, submit, &request);
    UNTIL(request.is_done);
    const struct buffer *data = &request.result.data;
    EXPECT(request.result.code == code);
    if (code == ERROR_NONE) {
        EXPECT(request.result.kind == RESULT_RESULTS && bytes_get_u32(data->data) == N_COMMANDS);
    } else {
        EXPECT(slice_contains(buffer_slice(data), "too large to send"));
    }
    run_in_node(gateway, free_result, &request);
    EXPECT_OF(op.is_write ? "0" : "1", connect_to_project(gateway), "EXISTS k");
    EXPECT(leader_of(SHARD) == leader);
}

SCENARIO(a_forwarded_read_with_too_large_a_result_is_refused) {
    expect_outcome(start_with_gateway(true), (struct op){.level = READ_LINEARIZABLE}, ERROR_TOOBIG);
}

SCENARIO(a_session_read_with_too_large_a_result_is_refused_by_the_nearest_replica) {
    struct node *gateway = start_with_gateway(false);
    const struct op op = {.level = READ_SESSION,
                          .min_index = group_commit_index(group_of(leader_of(SHARD), SHARD))};
    expect_outcome(gateway, op, ERROR_TOOBIG);
}

SCENARIO(a_follower_takes_too_large_a_result_from_its_own_replica) {
    expect_outcome(start_with_gateway(true), (struct op){.is_write = true}, ERROR_NONE);
}

SCENARIO(a_write_with_too_large_a_result_is_uncertain_without_a_replica) {
    expect_outcome(start_with_gateway(false), (struct op){.is_write = true}, ERROR_UNCERTAIN);
}
