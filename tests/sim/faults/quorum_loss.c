#include "tests/sim/faults/quorum_loss.h"

#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/faults/resets.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/workloads/counters.h"
#include "tests/sim/workloads/journal.h"

#define EACH_NODE(id) for (unsigned id = 1; (id) <= cluster_options()->n_nodes; (id)++)

enum { RECOVERY_JUMP = 100000 }; /* Only a recovery advances the index by this much. */

static struct counter {
    uint64_t replicated;
    uint64_t acknowledged;
    uint64_t sent;
} counters[LOSS_PROJECTS];

static struct history {
    uint64_t term; /* the highest that had a leader */
    unsigned leader;
    uint64_t index;    /* the highest that any replica has applied */
    bool is_recovered; /* since the counters were last checked */
} histories[SIM_SHARDS];

static bool has_survived[LOSS_PROJECTS + 1]; /* the latest loss; see slot_of_project() */
static bool is_journal_emptied;
static uint64_t stalled;
static uint64_t heard_shards; /* by the stalled nodes */
static uint64_t lost;
static bool is_fenced;
static bool are_wiped; /* The lost nodes are running with empty disks. */
static uint64_t n_operations;

static bool is_lost(unsigned id) {
    return (lost >> id & 1) != 0;
}

/* ---- invariants ---- */

static void check_leader(const struct node *node, unsigned k, const struct shard *shard) {
    struct history *history = &histories[k];
    uint64_t term = group_term(shard->group);
    bool is_superseded = group_last_index(shard->group) + RECOVERY_JUMP < history->index;
    if (is_superseded || (is_fenced && !are_wiped && is_lost(node->id)) ||
        (term == history->term && node->id != history->leader)) {
        sim_fail("TWO-LEADERS shard %u: node %u serves in term %" PRIu64 ", after node %u", k,
                 node->id, term, history->leader);
    }
    if (term > history->term) {
        if (group_last_index(shard->group) <= history->index) {
            sim_fail("VERSIONS shard %u: node %u reuses index %" PRIu64, k, node->id,
                     history->index);
        }
        history->term = term;
        history->leader = node->id;
    }
}

static void check_node(struct process *process) {
    const struct server *server = process->node != NULL ? process->node->server : NULL;
    if (server == NULL) {
        return;
    }
    resets_observe(process->node);
    counters_observe(process->node);
    for (unsigned k = 0; k < shards_count(server->shards); k++) {
        const struct shard *shard = shards_get(server->shards, k);
        if (shard_is_quarantined(shard) && !process->node->may_have_bit_rot) {
            sim_fail("CORRUPT shard %u on node %u", k, process->node->id);
        }
        /* A leader can answer a read in the iteration in which it becomes ready, before this check
         * sees it. Its log has jumped by then. */
        histories[k].is_recovered |=
            group_role(shard->group) == GROUP_LEADER &&
            group_last_index(shard->group) > histories[k].index + RECOVERY_JUMP;
        if (shard_is_ready(shard)) {
            check_leader(process->node, k, shard);
        }
        if (shard_is_ready(shard) && shard->state.applied_index > histories[k].index) {
            histories[k].index = shard->state.applied_index;
        }
    }
}

/* ---- the cluster ---- */

static unsigned some_survivor(void) {
    for (;;) {
        unsigned id = cluster_some_member();
        if (!is_lost(id)) {
            return id;
        }
    }
}

static bool is_running(unsigned id) {
    return cluster_node(id)->server != NULL && cluster_node(id)->server->local.is_started;
}

static bool is_settled(void) {
    char reason[200];
    unsigned root = cluster_leader(0);
    if (root == 0) {
        return false;
    }
    splits_adopt(shards_slots(cluster_node(root)->server->shards));
    if (!cluster_is_healthy(reason, sizeof reason) || !cluster_has_converged()) {
        return false;
    }
    EACH_NODE(id) {
        for (unsigned k = 0; k < cluster_shards() && cluster_node(id)->reads; k++) {
            if (!is_running(id) || k >= shards_count(cluster_node(id)->server->shards) ||
                group_commit_index(group_of(cluster_node(id), k)) <
                    group_commit_index(group_of(cluster_node(cluster_leader(k)), k))) {
                return false;
            }
        }
    }
    return true;
}

static bool is_accepted(const char *change, unsigned id) {
    run_for_ms(200);
    return text_starts_with(call_node(some_survivor(), "CLUSTER %s %u", change, id), "OK");
}

/* A node that restarts without a quorum applies no entry, so its state would otherwise be empty. */
static void flush_root(void *data) {
    shard_flush(shards_get(((struct node *)data)->server->shards, 0));
}

void loss_use_checks(void) {
    splits_forget();
    uv_loop_observer = check_node;
}

void loss_start(struct cluster_options options) {
    bootstrap_cluster(options);
    settle_levels();
    loss_use_checks();
    EACH_NODE(id) {
        struct node *node = cluster_node(id);
        if (!node->member) {
            node->listed = node->joins = node->reads = true;
            cluster_reread_files();
            node_start(node);
            UNTIL(is_accepted("ADD", id));
        }
    }
    run_for_ms(3000); /* The placement map appears. */
    EACH_NODE(id) {
        run_in_node(cluster_node(id), flush_root, cluster_node(id));
    }
    loss_write_everywhere();
}

/* ---- clients ---- */

const char *loss_ask(unsigned node, unsigned project, const char *command) {
    n_operations++;
    EXPECT_ANSWER("OK", node, "PROJECT USE p%u", project);
    return call_node(node, "%s", command);
}

static bool increment(unsigned node, unsigned project) {
    struct counter *counter = &counters[project];
    counter->sent++;
    uint64_t value = strtoull(loss_ask(node, project, "INCR counter"), NULL, 10);
    EXPECT(value == 0 || (value > counter->acknowledged && value <= counter->sent));
    counter->acknowledged = value > 0 ? value : counter->acknowledged;
    return value > 0;
}

void loss_write_everywhere(void) {
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        UNTIL(increment(some_survivor(), i));
        counters[i].replicated = counters[i].acknowledged;
    }
    UNTIL(is_settled());
    run_for_ms(200); /* A follower may apply an entry before its own disk has it. */
}

static bool read_counter(unsigned node, unsigned project, uint64_t *value) {
    const char *reply = loss_ask(node, project, "GET counter");
    *value = strtoull(reply, NULL, 10);
    return *value > 0 || strcmp(reply, "nil") == 0;
}

/* Project number LOSS_PROJECTS is the journal's. */
static unsigned slot_of_project(unsigned project) {
    char name[16];
    snprintf(name, sizeof name, "p%u", project);
    return slot_of(slice_of(project < LOSS_PROJECTS ? name : JOURNAL_PROJECT));
}

/* Whether the project's shard, or the one that it was split from, has been recovered. */
static bool may_have_lost(unsigned node, unsigned project) {
    const struct slot_map *slots = shards_slots(cluster_node(node)->server->shards);
    unsigned shard = slot_map_owner(slots, slot_of_project(project));
    while (!histories[shard].is_recovered && slot_map_find_split(slots, shard) != NULL) {
        shard = slot_map_find_split(slots, shard)->parent;
    }
    return histories[shard].is_recovered;
}

void loss_check_counters(void) {
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        struct counter *counter = &counters[i];
        unsigned node = some_survivor();
        uint64_t value = 0;
        UNTIL(read_counter(node, i, &value));
        uint64_t least = may_have_lost(node, i) ? counter->replicated : counter->acknowledged;
        if (value < least || value > counter->sent) {
            sim_fail("COUNTER p%u is %" PRIu64 ", not from %" PRIu64 " to %" PRIu64, i, value,
                     least, counter->sent);
        }
        cover_add("projects that lost acknowledged writes", value < counter->acknowledged);
        counter->acknowledged = value;
    }
    for (unsigned k = 0; k < SIM_SHARDS; k++) {
        histories[k].is_recovered = false;
    }
}

/* ---- the operator ---- */

static bool is_unheard(unsigned from, unsigned to, const struct peer_message *message) {
    (void)from;
    return (stalled >> to & 1) != 0 &&
           (message->type != PEER_MESSAGE_APPEND || (heard_shards >> message->group & 1) == 0);
}

void loss_stall(uint64_t nodes, uint64_t shards) {
    stalled = nodes;
    heard_shards = shards;
    lose_messages(is_unheard);
    EACH_NODE(id) {
        if ((stalled >> id & 1) != 0) {
            hold_entries(cluster_node(id), true);
        }
    }
}

void loss_restart_stalled(void) {
    EACH_NODE(id) {
        if ((stalled >> id & 1) != 0) {
            node_kill(cluster_node(id), false);
            node_start(cluster_node(id));
        }
    }
    stalled = 0;
    lose_messages(NULL);
}

void loss_corrupt_log_record(struct node *node, const char *value) {
    const struct disk_names *names = &node->host->disk->names;
    unsigned n_found = 0;
    for (size_t i = 0; i < names->n; i++) {
        struct inode *inode = names->items[i].inode;
        const uint8_t *at =
            inode->size > 0 ? memmem(inode_bytes(inode), inode->size, value, strlen(value)) : NULL;
        if (at != NULL) {
            inode_corrupt(inode, (uint64_t)(at - inode_bytes(inode)), 1);
            n_found++;
        }
    }
    EXPECT(n_found == 1);
}

/* A parent has the slots of its child until it applies the split. */
static bool has_slot(struct shards *shards, unsigned slot) {
    const struct slot_map *slots = shards_slots(shards);
    uint64_t until = UINT64_MAX;
    for (unsigned k = slot_map_owner(slots, slot);;) {
        const struct shard *shard = shards_get(shards, k);
        const struct split *split = slot_map_find_split(slots, k);
        bool has_it = shard->state.applied_index > 0 && shard->state.applied_index < until &&
                      !shard->is_replacing && !shard_is_quarantined(shard);
        if (has_it || split == NULL) {
            return has_it;
        }
        until = split->index;
        k = split->parent;
    }
}

static void note_surviving_projects(void) {
    for (unsigned i = 0; i <= LOSS_PROJECTS; i++) {
        has_survived[i] = false;
        EACH_NODE(id) {
            has_survived[i] |= !is_lost(id) && is_running(id) &&
                               has_slot(cluster_node(id)->server->shards, slot_of_project(i));
        }
    }
}

/* A plan may empty only the shards whose projects were on no survivor. */
static void check_emptied_projects(unsigned node, const char *plan) {
    const struct slot_map *slots = shards_slots(cluster_node(node)->server->shards);
    for (unsigned i = 0; i <= LOSS_PROJECTS; i++) {
        char step[48];
        unsigned shard = slot_map_owner(slots, slot_of_project(i));
        snprintf(step, sizeof step, "[shard, %u, source, empty", shard);
        if (strstr(plan, step) == NULL) {
            continue;
        }
        if (has_survived[i]) {
            sim_fail("DATA-LOST shard %u has no copy, although a survivor had the data of slot %u",
                     shard, slot_of_project(i));
        }
        if (i < LOSS_PROJECTS) {
            counters[i].replicated = 0;
        } else {
            is_journal_emptied = true;
        }
    }
}

void loss_kill(uint64_t nodes) {
    lost |= nodes;
    EACH_NODE(id) {
        if (is_lost(id)) {
            node_kill(cluster_node(id), kernel_random(2) == 0);
        }
    }
    partition_network(0);
    note_surviving_projects();
}

static const char *poll_node(unsigned node, const char *word, const char *pending) {
    const char *reply;
    UNTIL((run_for_ms(20),
           !text_starts_with(reply = call_node(node, "CLUSTER RECOVER %s", word), pending)));
    sim_log("n%u answers %s", node, reply);
    return reply;
}

const char *loss_plan(unsigned node) {
    return poll_node(node, "PLAN ALLOWEMPTY", "BUSY");
}

const char *loss_confirm(unsigned node, const char *plan) {
    EXPECT(text_starts_with(plan, "[plan, "));
    cover_add("plans with a parent as a source", strstr(plan, "source, parent") != NULL);
    return call_node(node, "CLUSTER RECOVER CONFIRM %.16s", plan + strlen("[plan, "));
}

const char *loss_outcome(unsigned node) {
    const char *reply = poll_node(node, "STATUS", "[state, running");
    is_fenced |= text_starts_with(reply, "[state, done");
    return reply;
}

bool loss_survivors_are_connected(void) {
    EACH_NODE(from) {
        EACH_NODE(to) {
            if (!is_lost(from) &&
                (!is_running(from) || (from != to && peers_is_up(cluster_node(from)->server->peers,
                                                                 to) == is_lost(to)))) {
                return false;
            }
        }
    }
    return true;
}

static void crash_survivor(void) {
    enum { CALLS = 120 };
    unsigned id = 1 + (unsigned)kernel_random(cluster_options()->n_nodes);
    struct node *node = cluster_node(is_lost(id) ? some_survivor() : id);
    node->process->crash_is_power_loss = kernel_random(2) == 0;
    node->process->die_after_ios = 1 + kernel_random(CALLS);
    run_for_ms(kernel_random(1500));
    node_kill(node, kernel_random(2) == 0);
    node_start(node);
    cover("crashes during recoveries");
}

/* Shards that differ in their feature levels refuse commands that the cluster has served before. */
static bool levels_agree(void) {
    unsigned lowest = UINT_MAX, highest = 0;
    EACH_NODE(id) {
        const struct shards *shards =
            !is_lost(id) && is_running(id) ? cluster_node(id)->server->shards : NULL;
        for (unsigned k = 0; shards != NULL && k < shards_count(shards); k++) {
            const struct shard *shard = shards_get(shards, k);
            if (!shard_is_ready(shard) && group_role(shard->group) == GROUP_LEADER) {
                return false;
            }
            if (shard_is_ready(shard)) {
                lowest = shard->state.level < lowest ? shard->state.level : lowest;
                highest = shard->state.level > highest ? shard->state.level : highest;
            }
        }
    }
    return lowest >= highest;
}

void loss_recover(unsigned crashes) {
    for (unsigned attempt = 0;; attempt++) {
        unsigned node = some_survivor();
        UNTIL(loss_survivors_are_connected());
        const char *plan = loss_plan(node);
        if (strstr(plan, "[quorum_intact]") != NULL ||
            strstr(plan, "[recovery_needs_backup") != NULL) {
            UNTIL(levels_agree());
            return;
        }
        EXPECT(attempt < crashes + 4);
        if (strstr(plan, "source, empty") != NULL) {
            check_emptied_projects(node, plan);
            EXPECT(cluster_options()->replicas > 0 && __builtin_popcountll(lost) >= 3);
            cover("plans with an empty shard");
        }
        EXPECT(text_starts_with(loss_confirm(node, plan), "OK"));
        if (attempt < crashes) {
            crash_survivor();
        } else {
            cover(text_starts_with(loss_outcome(node), "[state, done") ? "recoveries"
                                                                       : "failed recoveries");
        }
    }
}

void loss_restart_lost_nodes(void) {
    is_fenced = true;
    EACH_NODE(id) {
        if (is_lost(id)) {
            cluster_node(id)->damaged = true; /* It may refuse to start. */
            node_start(cluster_node(id));
        }
    }
    EACH_NODE(id) {
        if (is_lost(id)) {
            UNTIL(cluster_node(id)->state == NODE_DOWN);
            cover("fenced nodes that came back");
        }
    }
}

static bool has_left(unsigned id) {
    unsigned root = cluster_leader(0);
    return root != 0 && member_presence(group_of(cluster_node(root), 0), id) == STANDBY &&
           member_marks(group_of(cluster_node(root), 0), id).directory == 0;
}

void loss_start_wiped(bool joins) {
    are_wiped = true;
    EACH_NODE(id) {
        struct node *node = cluster_node(id);
        if (is_lost(id)) {
            node->host->disk = disk_new(node->host);
            node->joins = joins;
            node_start(node);
        }
    }
    run_for_ms(kernel_random(4000));
}

static bool has_rejoined(unsigned id) {
    unsigned root = cluster_leader(0);
    return root != 0 && member_marks(group_of(cluster_node(root), 0), id).directory ==
                            cluster_node(id)->server->local.identity.incarnation;
}

static void replace_running(void) {
    EACH_NODE(id) {
        if (is_lost(id)) {
            UNTIL(is_accepted("REPLACE", id));
            UNTIL(has_left(id) || has_rejoined(id));
            run_for_ms(kernel_random(2) * kernel_random(8000));
        }
    }
    cover("replacements that ran during a recovery");
}

static void replace_stopped(void) {
    EACH_NODE(id) {
        struct node *node = cluster_node(id);
        if (is_lost(id)) {
            UNTIL(is_accepted("REPLACE", id));
            UNTIL(has_left(id));
            node->host->disk = disk_new(node->host);
            node->damaged = false;
            node->joins = true;
        }
    }
    EACH_NODE(id) {
        if (is_lost(id)) {
            node_start(cluster_node(id));
        }
    }
}

void loss_replace(void) {
    (are_wiped ? replace_running : replace_stopped)();
    are_wiped = false;
    lost = 0;
    is_fenced = false;
    UNTIL(is_settled());
    loss_check_counters();
    loss_write_everywhere();
}

/* ---- random runs ---- */

static uint64_t choose_victims(void) {
    const struct cluster_options *options = cluster_options();
    unsigned least = options->replicas > 0 ? 2 : (options->n_initial_members + 1) / 2;
    unsigned n = least + (least + 1 < options->n_initial_members && kernel_random(4) == 0);
    uint64_t victims = 0;
    while ((unsigned)__builtin_popcountll(victims) < n) {
        victims |= bit(cluster_node(cluster_some_member()));
    }
    return victims;
}

/* Leaves writes, a split and a move in flight, of which some survivors have missed a part. */
static void lead_up_to_loss(uint64_t victims) {
    unsigned gateway = (unsigned)__builtin_ctzll(victims);
    uint64_t lagging = kernel_random(2) == 0 ? kernel_random(256) & ~victims : 0;
    if (cluster_options()->replicas > 0 && kernel_random(2) == 0) {
        (void)call_node(cluster_some_member(), "CLUSTER DRAIN %u", gateway);
        run_for_ms(kernel_random(3000));
    }
    partition_network(lagging);
    journal_run(gateway, (unsigned)kernel_random(30));
    for (unsigned n = (unsigned)kernel_random(8); n > 0; n--) {
        (void)increment(gateway, (unsigned)kernel_random(LOSS_PROJECTS));
    }
    if (kernel_random(2) == 0) {
        (void)call_node(gateway, "CLUSTER SPLIT %u", (unsigned)kernel_random(cluster_shards()));
        run_for_ms(90 + kernel_random(150));
    }
    for (unsigned i = 0; i < LOSS_PROJECTS; i++) {
        struct conn *conn = conn_open(cluster_some_member());
        conn_send(conn, "PROJECT USE p%u", i);
        conn_send(conn, "INCR counter");
        counters[i].sent++;
    }
    run_for_ms(kernel_random(5));
}

/* Leaves splits of which the survivors know only through entries that they have not applied. */
static void split_behind_survivors(uint64_t victims) {
    unsigned gateway = (unsigned)__builtin_ctzll(victims);
    unsigned n_shards = cluster_shards();
    loss_stall(~victims, kernel_random(2) == 0 ? 1 : kernel_random(1U << n_shards));
    run_for_ms(2500); /* The victims take over the shards that survivors have led. */
    for (unsigned n = 1 + (unsigned)kernel_random(2); n > 0; n--) {
        const char *reply =
            call_node(gateway, "CLUSTER SPLIT %u", (unsigned)kernel_random(n_shards));
        bool is_planned = strtoul(reply, NULL, 10) == n_shards;
        cover_add("splits planned behind stalled survivors", is_planned);
        n_shards += is_planned;
        run_for_ms(100 + kernel_random(600));
    }
}

uint64_t loss_run_random(void) {
    bool is_placed = kernel_random(2) == 0;
    unsigned voters = is_placed ? 4 + (unsigned)kernel_random(2) : 3 + (unsigned)kernel_random(3);
    struct cluster_options options = {
        .n_initial_members = voters, .replicas = is_placed ? 3 : 0, .request_timeout_ms = 1500};
    options.n_nodes = voters + (kernel_random(3) == 0);
    options.n_shards = 1 + is_placed + (unsigned)kernel_random(2);
    options.trailing_entries = kernel_random(2) == 0 ? 1 : 4096;
    options.rebalance = kernel_random(2) == 0;
    loss_start(options);
    for (unsigned round = 0; round < 2; round++) {
        uint64_t victims = choose_victims();
        journal_run(some_survivor(), 200);
        loss_write_everywhere();
        size_t replicated = journal_length();
        /* Unless the victims are a majority, they can split only some placed shards alone. */
        bool is_majority = 2 * (unsigned)__builtin_popcountll(victims) > voters;
        if (kernel_random(is_majority ? 2 : 8) == 0) {
            split_behind_survivors(victims);
        } else {
            lead_up_to_loss(victims);
        }
        loss_kill(victims);
        loss_restart_stalled();
        if (kernel_random(3) == 0) {
            loss_start_wiped(kernel_random(2) == 0);
        }
        loss_recover((unsigned)kernel_random(4));
        loss_check_counters();
        journal_audit(some_survivor(), is_journal_emptied ? 0 : replicated);
        is_journal_emptied = false;
        const struct server *server = cluster_node(some_survivor())->server;
        unsigned victim = (unsigned)__builtin_ctzll(victims);
        /* With placement, every shard may have kept its quorum, so that nobody was fenced. */
        if (!are_wiped &&
            fence_list_has(fences_list(server->fences),
                           member_marks(shards_group(server->shards, 0), victim).directory)) {
            loss_restart_lost_nodes();
        }
        loss_replace();
    }
    journal_audit(some_survivor(), journal_length());
    return n_operations;
}
