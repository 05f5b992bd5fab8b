#include "tests/sim/faults/reset_steps.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/job_failures.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/faults/quorum_loss.h"
#include "tests/sim/workloads/counters.h"

/* The replica that the current step resets. It has led before, so it has state to forget. */
static struct node *victim;
static unsigned shard;
static uint64_t lagging_nodes; /* which the current message filter starves */

static struct shard *replica_of(const struct node *node) {
    return shards_get(node->server->shards, shard);
}

static bool votes(const struct node *node) {
    return member_presence(group_of(leader_of(shard), shard), node->id) == VOTER;
}

static struct node *other_voter(void) {
    for (;;) {
        struct node *node = cluster_node(cluster_some_member());
        if (node != victim && votes(node)) {
            return node;
        }
    }
}

static void hand_over(void) {
    UNTIL(leader_of(shard) != victim ||
          (cluster_transfer(shard, other_voter()->id), run_for_ms(50), false));
}

/* Repeats a CLUSTER command until a node accepts it. */
static void order(const char *change, const struct node *node) {
    UNTIL((run_for_ms(50),
           text_starts_with(call_node(cluster_some_member(), "CLUSTER %s %u", change, node->id),
                            "OK")));
}

static bool is_running(const struct node *node) {
    return node->server != NULL && node->server->local.is_started &&
           shard < shards_count(node->server->shards);
}

/* ---- resets that keep the quorum ---- */

static void remove_and_return(void) {
    order("DRAIN", victim);
    UNTIL(!votes(victim) && sim_placement_is_optimal());
    order("ADD", victim);
    const struct node *other = other_voter();
    order("DRAIN", other);
    UNTIL(votes(victim) && sim_placement_is_optimal());
    UNTIL((run_for_ms(50), !resets_elect()));
    order("ADD", other);
    /* Until then, the placement looks optimal although a move is about to begin. */
    UNTIL(sim_placement_keeps(other));
}

static bool hides_split(unsigned from, unsigned to, const struct peer_message *message) {
    bool carries_data =
        message->type == PEER_MESSAGE_APPEND || (message->type >= PEER_MESSAGE_SNAPSHOT_FIRST &&
                                                 message->type <= PEER_MESSAGE_SNAPSHOT_LAST);
    (void)from;
    return carries_data && (lagging_nodes >> to & 1) != 0 &&
           (message->group == shard || message->group >= cluster_shards());
}

/* Splits the shard, while `nodes` receive no data of the parent or the child. */
static void split_without(uint64_t nodes) {
    unsigned before = cluster_shards();
    lagging_nodes = nodes;
    lose_messages(hides_split);
    UNTIL((run_for_ms(50), call_node(victim->id, "CLUSTER SPLIT %u", shard)[0] <= '9'));
    UNTIL(shards_count(victim->server->shards) > before);
    run_for_ms(kernel_random(4000));
}

static void split(void) {
    split_without(bit(other_voter()) & ~bit(leader_of(shard)));
    lose_messages(NULL);
}

static void truncate_log(void *node) {
    shard_flush(replica_of(node));
    shard_request_truncation(replica_of(node));
}

static void fall_behind(void) {
    partition_network(bit(victim));
    /* A connection that survives the partition would deliver the missed entries afterwards. */
    UNTIL(leader_of(shard) != victim && !peers_is_up(leader_of(shard)->server->peers, victim->id));
    uint64_t last = group_last_index(group_of(leader_of(shard), shard));
    UNTIL((run_for_ms(300), run_in_node(leader_of(shard), truncate_log, leader_of(shard)),
           log_state(shards_log(leader_of(shard)->server->shards), shard).first > last + 1));
    partition_network(0);
}

/* A follower's disk loses entries that it has acknowledged. The other voters have them. */
static void lose_log_tail(void) {
    for (shard = 0; shard < cluster_shards(); shard++) {
        hand_over();
    }
    shard = 0;
    run_for_ms(500);
    hold_jobs(victim, true);
    struct disk *image = disk_clone(victim->host->disk, victim->host);
    run_for_ms(kernel_random(500));
    partition_network(bit(victim));
    run_for_ms(50);
    node_kill(victim, true);
    victim->host->disk = image;
    partition_network(0);
    node_start(victim);
    UNTIL(is_running(victim));
}

static void halt(void *node) {
    shard_quarantine(replica_of(node), GROUP_HALTED, "testing", "injected");
}

static void quarantine(void *node) {
    shard_quarantine(replica_of(node), kernel_random(2) == 0 ? GROUP_CORRUPT : GROUP_HALTED,
                     "testing", "injected");
}

static void rebuild(void) {
    victim->may_have_bit_rot = true;
    run_in_node(victim, quarantine, victim);
    UNTIL(!shard_is_quarantined(replica_of(victim)));
}

static bool is_rebuild_request(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    (void)to;
    return message->type == PEER_MESSAGE_REBUILD;
}

static struct conn *connect_to_shard(void) {
    char project[16];
    unsigned number = 0;
    do {
        snprintf(project, sizeof project, "large%u", number++);
    } while (slot_map_owner(splits_known(), slot_of(slice_of(project))) != shard);
    struct conn *conn = conn_open(other_voter()->id);
    EXPECT_OF("OK", conn, "AUTH %s any", project);
    return conn;
}

static void write_large_values(struct conn *conn, unsigned n) {
    static uint8_t value[512 * KIB];
    for (size_t i = 0; i < sizeof value; i++) {
        value[i] = (uint8_t)kernel_random(256);
    }
    for (unsigned i = 0; i < n; i++) {
        char command[32];
        snprintf(command, sizeof command, "SET large%u", i);
        UNTIL((conn_send_value(conn, slice_make(value, sizeof value), command),
               text_starts_with(conn_next_reply(conn), "OK")));
    }
}

static void keep_disk_full(unsigned ms) {
    struct disk *disk = victim->host->disk;
    for (; ms >= 100; ms -= 100) {
        disk->capacity = disk->used + victim->config.min_free_disk + MIB;
        run_for_ms(100);
    }
}

/* The rebuild is late, so the log grows, and the new files do not fit beside the corrupt ones. */
static void rebuild_on_full_disk(void) {
    uint64_t capacity = victim->host->disk->capacity;
    struct conn *conn = connect_to_shard();
    write_large_values(conn, 12);
    run_for_ms(1000);
    victim->may_have_bit_rot = true;
    lose_messages(is_rebuild_request);
    run_in_node(victim, quarantine, victim);
    write_large_values(conn, 1);
    keep_disk_full(shard_is_halted(replica_of(victim)) ? 2000 : 65000);
    lose_messages(NULL);
    keep_disk_full(3000);
    victim->host->disk->capacity = capacity;
    UNTIL(!shard_is_quarantined(replica_of(victim)));
    UNTIL((conn_send(conn, "FLUSHALL"), text_starts_with(conn_next_reply(conn), "OK")));
}

static void lead_again(void) {
    UNTIL(!shard_is_quarantined(replica_of(victim)));
    UNTIL((cluster_transfer(shard, victim->id), run_for_ms(20), leader_of(shard) == victim));
}

/* Makes the leader apply, purge, read, flush, compact and pin a snapshot. */
static void cause_jobs(struct conn *conn) {
    UNTIL((conn_send(conn, "SET brief 1 PX 1"), text_starts_with(conn_next_reply(conn), "OK")));
    run_in_node(victim, truncate_log, victim);
    uint64_t ticket = strtoull(call_node(victim->id, "CLUSTER BACKUP FILES %u", shard), NULL, 10);
    run_for_ms(100);
    (void)call_node(victim->id, "CLUSTER BACKUP END %" PRIu64, ticket);
    UNTIL((conn_send(conn, "GET brief"), text_starts_with(conn_next_reply(conn), "nil")));
}

/* After each failure, the replica must lead and do all of its work again. */
static void fail_each_job(void) {
    struct conn *conn = connect_to_shard();
    victim->may_have_bit_rot = true;
    for (unsigned i = 0; i < 2 * (JOB_PIN_SNAPSHOT + 1); i++) {
        enum job_kind kind = (enum job_kind)(i / 2);
        enum error_code code = i % 2 == 0 ? ERROR_CORRUPT : ERROR_NOSPACE;
        if (!job_may_fail_with(kind, code)) {
            continue;
        }
        lead_again();
        job_failure_plan(victim->id, shard, kind, code);
        for (unsigned n = 0; n < 20 && job_failure_is_planned(); n++) {
            cause_jobs(conn);
        }
        job_failure_cancel();
        run_for_ms(50);
    }
    lead_again();
    cause_jobs(conn);
}

/* ---- bad entries ---- */

struct proposal {
    const char *key;
    uint64_t index; /* 0 until the entry is in the log */
};

static void propose_in_node(void *data) {
    struct proposal *proposal = data;
    struct shard *replica = replica_of(process_current()->node);
    const struct slice args[] = {slice_of(proposal->key), slice_of("1")};
    struct buffer command = {0};
    command_encode(&command, &(struct command){.kind = COMMAND_SET, .project = slice_of("p0")},
                   args, 2);
    struct payload *batch = command_batch_of_one(
        LIMIT_QUOTA_DEFAULT, (struct gateway_request_id){0}, buffer_slice(&command), NULL);
    if (!shard_is_ready(replica) ||
        !shard_propose(replica, &batch, 1, UINT64_MAX, &proposal->index)) {
        proposal->index = 0;
    }
    payload_unref(batch);
    buffer_free(&command);
}

/* Logs a SET without a gateway's checks, and returns its index. */
static uint64_t propose_set(const char *key) {
    struct proposal proposal = {.key = key};
    UNTIL((run_in_node(leader_of(shard), propose_in_node, &proposal), proposal.index != 0));
    return proposal.index;
}

static void save_death_record(void *data) {
    struct death_record *record = data;
    const struct shard *replica = replica_of(process_current()->node);
    struct error error = {0};
    record->environment = replica->options.deaths->environment;
    EXPECT(!shard_has_data(replica) ||
           death_record_save(replica->options.deaths->dir, shard, record, &error) == ERROR_NONE);
}

#define EACH_NODE_OF(nodes, id)                                                                    \
    for (unsigned id = 1; (id) <= cluster_options()->n_nodes; (id)++)                              \
        if (((nodes) >> (id)&1) != 0)

/* Restarts the nodes as if a new entry had ended their processes this many times. */
static void die_at_next_entry(uint64_t nodes, uint32_t deaths) {
    static struct death_record record;
    EACH_NODE_OF(nodes, id) {
        hold_entries(cluster_node(id), true);
    }
    record.deaths = deaths;
    record.entry = (struct bad_entry){propose_set("fatal"), 1, BAD_ENTRY_FATAL};
    run_for_ms(200);
    EACH_NODE_OF(nodes, id) {
        run_in_node(cluster_node(id), save_death_record, &record);
        node_kill(cluster_node(id), false);
    }
    EACH_NODE_OF(nodes, id) {
        node_start(cluster_node(id));
        UNTIL(is_running(cluster_node(id)));
    }
}

static void try_suspect(void) {
    die_at_next_entry(bit(victim), 1);
    UNTIL(shard_suspect_index(replica_of(victim)) == 0);
}

static void allow_halts(void) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        cluster_node(id)->may_have_bit_rot = true;
    }
}

static void discard(void) {
    unsigned node = cluster_some_member();
    const char *plan;
    run_for_ms(2000); /* A plan is void if a replica halts or connects after it was made. */
    UNTIL((run_for_ms(500),
           text_starts_with(plan = call_node(node, "CLUSTER RECOVER PLAN DISCARD"), "[plan, ")));
    EXPECT_ANSWER("OK", node, "CLUSTER RECOVER DISCARD %.16s", plan + strlen("[plan, "));
    EXPECT(text_starts_with(loss_outcome(node), "[state, done"));
}

static void discard_invalid_entry(void) {
    allow_halts();
    (void)propose_set(""); /* No replica accepts an empty key. */
    discard();
}

static void discard_fatal_entry(void) {
    allow_halts();
    die_at_next_entry(UINT64_MAX, DEATHS_TO_HALT);
    discard();
}

/* ---- lost quorums ---- */

static uint64_t pick_two_other_voters(void) {
    uint64_t nodes = 0;
    while (__builtin_popcountll(nodes) < 2) {
        nodes |= bit(other_voter());
    }
    return nodes;
}

static void recover_and_replace(void) {
    counters_allow_loss(true);
    loss_recover(0);
    lose_messages(NULL);
    loss_replace();
}

static void lose_quorum(void) {
    loss_kill(pick_two_other_voters());
    recover_and_replace();
}

/* Keeps the ordinary rebuild from repairing the victim before the recovery does. */
static bool is_lost_before_replay(unsigned from, unsigned to, const struct peer_message *message) {
    if (message->type == PEER_MESSAGE_REBUILD) {
        return from == victim->id && replica_of(victim)->recovery.step == RECOVERY_NONE;
    }
    return message->type == PEER_MESSAGE_APPEND && message->group == shard &&
           (lagging_nodes >> to & 1) != 0;
}

/* The victim has the longest surviving log but a corrupt state, which may be older or newer than
 * the intact one of another survivor. */
static void prepare_replay(void) {
    victim->may_have_bit_rot = true;
    lagging_nodes = 0;
    lose_messages(is_lost_before_replay);
    if (kernel_random(2) == 0) {
        run_in_node(victim, quarantine, victim);
        run_for_ms(kernel_random(1000));
    }
    uint64_t lost_nodes = pick_two_other_voters();
    lagging_nodes = ~(lost_nodes | bit(victim));
    uint64_t last = group_last_index(group_of(leader_of(shard), shard));
    UNTIL(group_commit_index(group_of(victim, shard)) > last);
    run_for_ms(kernel_random(50));
    loss_kill(lost_nodes);
    run_in_node(victim, halt, victim);
    run_for_ms(1000); /* If the victim leads, it would still pass on its entries. */
    lagging_nodes = 0;
}

static void replay(void) {
    prepare_replay();
    recover_and_replace();
}

/* The new state turns out to be corrupt too, so the operator has to begin again. */
static void fail_replay(void) {
    prepare_replay();
    counters_allow_loss(true);
    UNTIL(loss_survivors_are_connected());
    const char *plan = loss_plan(victim->id);
    if (strstr(plan, "source, replayed") != NULL) {
        hold_entries(victim, true);
        EXPECT(text_starts_with(loss_confirm(victim->id, plan), "OK"));
        UNTIL(replica_of(victim)->recovery.step == RECOVERY_REPLAYING);
        run_in_node(victim, halt, victim);
        hold_entries(victim, false);
        (void)loss_outcome(victim->id);
    }
    recover_and_replace();
}

/* No survivor has the child of a split, so the recovery creates it from the parent. */
static void lose_child(void) {
    hand_over();
    uint64_t lost_nodes = pick_two_other_voters();
    split_without(~lost_nodes);
    loss_kill(lost_nodes);
    lose_messages(NULL);
    recover_and_replace();
}

/* ---- all steps ---- */

const struct reset_step reset_steps[RESET_STEPS] = {
    {"removal", remove_and_return, RESET_REMOVAL},
    {"split", split, RESET_SPLIT},
    {"snapshot", fall_behind, RESET_SNAPSHOT},
    {"lost entries", lose_log_tail, RESET_KINDS},
    {"rebuild", rebuild, RESET_REBUILD},
    {"rebuild on a full disk", rebuild_on_full_disk, RESET_KINDS},
    {"failed jobs", fail_each_job, RESET_KINDS},
    {"trial", try_suspect, RESET_KINDS},
    {"invalid entry", discard_invalid_entry, RESET_INVALID_ENTRY},
    {"fatal entry", discard_fatal_entry, RESET_DISCARD},
    {"recovery", lose_quorum, RESET_RECOVERY},
    {"replay", replay, RESET_REPLAY},
    {"failed replay", fail_replay, RESET_KINDS},
    {"lost child", lose_child, RESET_KINDS}};

/* The client never fetches this backup, so the files stay pinned for a while. */
static void begin_backup(void) {
    (void)call_node(victim->id, "CLUSTER BACKUP FILES %u", shard);
}

/* Every node keeps shard 0, also on a full disk, and learns of splits from it. */
static unsigned pick_shard(const struct reset_step *step) {
    if (step->run == rebuild_on_full_disk) {
        return 0;
    }
    unsigned first =
        step->run == remove_and_return || step->run == split || step->run == lose_child;
    return first + (unsigned)kernel_random(cluster_shards() - first);
}

void reset_step_run(const struct reset_step *step) {
    shard = pick_shard(step);
    victim = leader_of(shard);
    run_for_ms(kernel_random(1000));
    if (kernel_random(8) == 0) {
        begin_backup();
    }
    if (kernel_random(2) == 0) {
        hand_over();
    }
    sim_log("reset of shard %u on n%u: %s", shard, victim->id, step->name);
    step->run();
}
