/* Shards that have halted at a log entry, and the discard of its operation. */
#include <stdio.h>
#include <string.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/quorum_loss.h"

#define EACH_NODE(id) for (unsigned id = 1; (id) <= cluster_options()->n_nodes; (id)++)

static struct shard *replica_of(unsigned id) {
    return shards_get(cluster_node(id)->server->shards, 0);
}

static bool is_up(unsigned id) {
    return cluster_node(id)->server != NULL && cluster_node(id)->server->local.is_started;
}

static void await_halt(unsigned id) {
    UNTIL(is_up(id) && shard_has_bad_entry(replica_of(id)));
}

static void restart(unsigned id) {
    node_kill(cluster_node(id), true);
    node_start(cluster_node(id));
    UNTIL(is_up(id));
}

/* The last node leads. */
static void start(unsigned n_nodes) {
    loss_start((struct cluster_options){.n_nodes = n_nodes});
    UNTIL((cluster_transfer(0, n_nodes), run_for_ms(100), leader_of(0)->id == n_nodes));
    EACH_NODE(id) {
        cluster_node(id)->may_have_bit_rot = true;
    }
}

/* Logs one entry with a SET for each letter. A dash stands for an empty key, which is invalid. */
static void propose(void *letters) {
    struct buffer batch = {0};
    uint64_t index;
    command_batch_begin(&batch, 0, LIMIT_QUOTA_DEFAULT);
    for (const char *key = letters; *key != '\0'; key++) {
        const struct slice args[] = {slice_make(key, *key != '-'), slice_of("1")};
        struct buffer command = {0};
        command_encode(&command, &(struct command){.kind = COMMAND_SET, .project = slice_of("p0")},
                       args, 2);
        command_batch_add(&batch, (struct gateway_request_id){0}, buffer_slice(&command));
        buffer_free(&command);
    }
    struct payload *payload = payload_copy(buffer_slice(&batch));
    EXPECT(shard_propose(replica_of(cluster_options()->n_nodes), &payload, 1, UINT64_MAX, &index));
    payload_unref(payload);
    buffer_free(&batch);
}

static void propose_invalid(void *data) {
    (void)data;
    propose("a-c");
    propose("-d");
}

static const char *plan_discard(void) {
    const char *reply;
    UNTIL((run_for_ms(20),
           !text_starts_with(reply = call_node(1, "CLUSTER RECOVER PLAN DISCARD"), "BUSY")));
    sim_log("n1 answers %s", reply);
    return reply;
}

static void confirm(const char *plan) {
    EXPECT(text_starts_with(plan, "[plan, "));
    (void)call_node(1, "CLUSTER RECOVER DISCARD %.16s", plan + strlen("[plan, "));
}

/* Node 1 is the source. Its power fails during the first attempt, later with each seed. */
static void discard_despite_power_loss(void) {
    enum { CALLS_PER_SEED = 9 };
    struct node *node = cluster_node(1);
    run_for_ms(8000);
    EXPECT(strstr(loss_plan(1), "[recovery_needs_discard shard=0") != NULL);
    confirm(plan_discard());
    node->process->crash_is_power_loss = true;
    node->process->die_after_ios = (uint64_t)(scenario_seed() - 1) * CALLS_PER_SEED;
    run_for_ms(3000);
    if (node->state == NODE_DOWN) {
        node_start(node);
    }
    UNTIL(is_up(1));
    node->process->die_after_ios = 0;
    run_for_ms(8000);
    const char *plan = plan_discard();
    if (strstr(plan, "[quorum_intact]") == NULL) {
        EXPECT(scenario_seed() > 1);
        confirm(plan);
        EXPECT(text_starts_with(loss_outcome(1), "[state, done"));
    }
}

static void expect_everywhere(const char *values) {
    loss_write_everywhere();
    loss_check_counters();
    EACH_NODE(id) {
        EXPECT(strcmp(loss_ask(id, 0, "MGET a b c d"), values) == 0);
        EXPECT(replica_of(id)->state.digest == replica_of(1)->state.digest);
        EXPECT(replica_of(id)->stats.corruptions == 0);
        EXPECT(!has_file(cluster_node(id)->host->disk, "bad-entry"));
    }
}

SCENARIO_SEEDS(bad_entry_that_is_invalid_is_discarded_without_fencing, 8) {
    start(3);
    node_kill(cluster_node(2), true);
    run_in_node(cluster_node(3), propose_invalid, NULL);
    await_halt(1);
    EXPECT(replica_of(1)->bad_entry.operation == 2);
    discard_despite_power_loss();
    node_start(cluster_node(2));
    UNTIL(is_up(2));
    expect_everywhere("[1, nil, 1, 1]");
}

SCENARIO(bad_entry_is_discarded_on_a_single_node) {
    start(1);
    run_in_node(cluster_node(1), propose_invalid, NULL);
    await_halt(1);
    run_for_ms(100);
    EXPECT(strstr(loss_ask(1, 0, "GET a"), "a log entry that it cannot apply") != NULL);
    discard_despite_power_loss();
    restart(1);
    expect_everywhere("[1, nil, 1, 1]");
}

SCENARIO(bad_entry_is_discarded_after_a_quorum_loss) {
    start(3);
    run_in_node(cluster_node(3), propose_invalid, NULL);
    await_halt(1);
    run_for_ms(200);
    loss_kill(bit(cluster_node(2)) | bit(cluster_node(3)));
    discard_despite_power_loss();
    loss_replace();
    expect_everywhere("[1, nil, 1, 1]");
}

static struct death_record record = {.deaths = DEATHS_TO_HALT};

static void save_record(void *data) {
    const struct death_options *options = ((struct shard *)data)->options.deaths;
    struct error error = {0};
    record.environment = options->environment;
    EXPECT(death_record_save(options->dir, 0, &record, &error) == ERROR_NONE);
}

static bool is_rebuild_request(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REBUILD;
}

/* Nodes 1 and 2 start as if SET b had killed them. Node 3 applies it and acknowledges SET d. */
static void apply_only_on_the_leader(void) {
    start(3);
    record.entry =
        (struct bad_entry){group_last_index(replica_of(3)->group) + 20, 2, BAD_ENTRY_FATAL};
    lose_messages(is_rebuild_request);
    for (unsigned id = 1; id <= 2; id++) {
        run_in_node(cluster_node(id), save_record, replica_of(id));
        restart(id);
        await_halt(id);
        run_for_ms(1500);
    }
    while (group_last_index(replica_of(3)->group) + 1 < record.entry.index) {
        run_in_node(cluster_node(3), propose, "");
    }
    run_in_node(cluster_node(3), propose, "abc");
    EXPECT(text_starts_with(loss_ask(3, 0, "SET d 1"), "OK"));
    run_for_ms(200);
}

SCENARIO(bad_entry_that_a_running_replica_has_applied_is_kept) {
    apply_only_on_the_leader();
    EXPECT(strstr(plan_discard(), "[quorum_intact]") != NULL);
    lose_messages(NULL);
    expect_everywhere("[1, 1, 1, 1]");
}

SCENARIO_SEEDS(bad_entry_discard_fences_an_offline_replica_that_has_applied_it, 16) {
    apply_only_on_the_leader();
    loss_kill(bit(cluster_node(3)));
    lose_messages(NULL);
    discard_despite_power_loss();
    EXPECT(replica_of(1)->state.applied_index > record.entry.index + 100000);
    loss_restart_lost_nodes();
    loss_replace();
    expect_everywhere("[1, nil, 1, 1]");
}

/* Checks node 2 at one moment, and returns whether its shard 0 still has a suspect. */
static bool is_still_suspected(unsigned *n_alone) {
    const struct shard *suspect = replica_of(2);
    const struct shard *other = shards_get(cluster_node(2)->server->shards, 1);
    if (suspect->state.flushed_index < record.entry.index) {
        EXPECT(has_file(cluster_node(2)->host->disk, "bad-entry"));
        if (suspect->state.applied_index >= record.entry.index) {
            EXPECT(suspect->state.applied_index == record.entry.index);
            EXPECT(!shard_is_applying(other));
            EXPECT(other->state.flushed_index == other->state.applied_index);
            ++*n_alone;
        }
    }
    return shard_suspect_index(suspect) != 0;
}

SCENARIO(bad_entry_suspect_runs_alone_and_is_remembered_until_it_is_flushed) {
    unsigned n_alone = 0;
    loss_start((struct cluster_options){.n_nodes = 3, .n_shards = 2});
    record.deaths = 1;
    record.entry =
        (struct bad_entry){group_last_index(replica_of(1)->group) + 5, 1, BAD_ENTRY_FATAL};
    run_in_node(cluster_node(2), save_record, replica_of(2));
    node_kill(cluster_node(2), true);
    run_for_ms(3000);
    for (unsigned i = 0; i < 10 * LOSS_PROJECTS; i++) {
        EXPECT(text_starts_with(loss_ask(1, i % LOSS_PROJECTS, "SET a 1"), "OK"));
    }
    node_start(cluster_node(2));
    UNTIL(is_up(2) && !is_still_suspected(&n_alone));
    EXPECT(n_alone > 0);
    expect_everywhere("[1, nil, nil, nil]");
}
