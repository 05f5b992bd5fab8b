#include "tests/sim/faults/nemesis.h"

#include <stdio.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "raft/core/group_internal.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/members.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/faults/resets.h"
#include "tests/sim/faults/rot.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/platform/sandboxes.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/workloads/client.h"

enum { POLL_INTERVAL_MS = 20 };

static uint64_t kinds;
static uint64_t mean_ns;
static bool healing;
static bool ended;
static uint64_t restart_at[SIM_NODES + 1];
static uint64_t epoch; /* counts network and disk faults, so that stale repair timers are ignored */

/* The node whose files are missing or corrupt. */
static unsigned replaced; /* 0: none */
static unsigned damage_after_stop;
static bool replaced_is_wiped;
static bool must_detect_corruption; /* Every later start must detect the corruption and fail. */
static uint64_t replace_again_at;

static const char *const fault_names[] = {
#define FAULT_NAME(symbol, name) name,
    FAULT_LIST(FAULT_NAME)
#undef FAULT_NAME
};

const char *fault_name(enum fault fault) {
    return fault_names[fault];
}

static unsigned n_nodes(void) {
    return cluster_options()->n_nodes;
}

static struct node *some_node(void) {
    unsigned id = 1 + (unsigned)kernel_random(n_nodes());
    return cluster_node(cluster_node(id)->listed ? id : cluster_some_member());
}

struct node *nemesis_some_leader(void) {
    unsigned leader = cluster_leader((unsigned)kernel_random(cluster_shards()));
    return leader == 0 || kernel_random(2) == 0 ? some_node() : cluster_node(leader);
}

bool nemesis_is_replacing(void) {
    return replaced != 0 || damage_after_stop != 0 || members_are_changing();
}

/* ---- nodes ---- */

static uint64_t down_time(void) {
    return kernel_random(4) == 0 ? kernel_delay(4 * SIM_S) : kernel_delay(300 * SIM_MS);
}

static void kill_node(struct node *node, bool by_power) {
    if (node->state == NODE_DOWN) {
        return;
    }
    cover(by_power ? "power losses" : "kills");
    node_kill(node, by_power);
}

void nemesis_keep_down(struct node *node, uint64_t ns) {
    if (node->state == NODE_UP && damage_after_stop != node->id) {
        sim_log("n%u is lost for %llu ms", node->id, (unsigned long long)(ns / SIM_MS));
        kill_node(node, true);
        restart_at[node->id] = kernel_now() + ns;
    }
}

static void kill_all(void) {
    bool by_power = kernel_random(2) == 0;
    cover("all nodes down at once");
    for (unsigned i = 1; i <= n_nodes(); i++) {
        kill_node(cluster_node(i), by_power);
    }
}

static void plan_io_crash(struct node *node) {
    if (node->process != NULL && node->state != NODE_DOWN) {
        node->process->crash_is_power_loss = kernel_random(2) == 0;
        node->process->die_after_ios = 1 + kernel_random(kernel_random(2) == 0 ? 20 : 400);
    }
}

void nemesis_on_vote_or_ack(struct node *node, bool is_vote) {
    bool strikes = (kinds & ((uint64_t)1 << FAULT_IO_CRASH | (uint64_t)1 << FAULT_POWER)) != 0;
    /* Data that a failed sync dropped is missed only if the power fails before it is
     * overwritten. */
    bool has_failed_sync =
        node->host->disk->has_failed_sync && !node->host->disk->has_failed_database_sync;
    uint64_t one_in = has_failed_sync ? 1000 : 3000;
    if (!strikes || healing || node->state != NODE_UP || damage_after_stop == node->id ||
        node->process->die_after_ios != 0 || kernel_random(is_vote ? 8 : one_in) != 0) {
        return;
    }
    cover(has_failed_sync ? "power lost some time after a failed sync"
          : is_vote       ? "power lost behind a vote"
                          : "power lost behind an acknowledgement");
    node->process->crash_is_power_loss = true;
    node->process->die_after_ios = 1 + kernel_random(4);
}

static bool may_crash(const struct node *node) {
    bool strikes = (kinds & ((uint64_t)1 << FAULT_IO_CRASH | (uint64_t)1 << FAULT_POWER)) != 0;
    return strikes && !healing && node->process->die_after_ios == 0 &&
           damage_after_stop != node->id;
}

void nemesis_on_reset(struct node *node, bool at_start) {
    if (may_crash(node) && (at_start ? kernel_random(4) != 0 : kernel_random(6) == 0)) {
        cover("power lost behind a log's new beginning");
        node->process->crash_is_power_loss = true;
        node->process->die_after_ios = 1 + kernel_random(60);
    }
}

void nemesis_on_database_write(struct node *node) {
    if (node->state == NODE_UP && node->host->disk->has_failed_database_sync && may_crash(node) &&
        kernel_random(4) == 0) {
        cover("power lost while a database is written after a failed sync");
        node->process->crash_is_power_loss = true;
        node->process->die_after_ios = 1 + kernel_random(12);
    }
}

static void pause_node(struct node *node) {
    if (node->state == NODE_UP) {
        uint64_t ns = kernel_delay(kernel_random(3) == 0 ? 5 * SIM_S : 300 * SIM_MS);
        sim_log("n%u is paused for %llu ms", node->id, (unsigned long long)(ns / SIM_MS));
        cover("pauses");
        if (kernel_random(4) == 0) {
            process_pause(node->process, ns);
        } else {
            process_pause_later(node->process, 1 + kernel_random(1000), ns);
        }
    }
}

/* ---- network ---- */

static void all_paths(void (*change)(struct net_path *path)) {
    for (unsigned a = 0; a < SIM_HOSTS; a++) {
        for (unsigned b = 0; b < SIM_HOSTS; b++) {
            change(net_path(a, b));
        }
    }
}

static void repair_path(struct net_path *path) {
    *path = (struct net_path){.latency_ns = 100 * SIM_US};
}

static void end_network_faults(void *data) {
    uint64_t *of = data;
    if (*of == epoch) {
        all_paths(repair_path);
        sim_log("the network is whole again");
    }
    sim_free(of);
}

static void repair_later(void) {
    uint64_t *of = sim_alloc(sizeof *of);
    *of = ++epoch;
    uint64_t mean = kernel_random(4) == 0 ? 15 * SIM_S : 2 * SIM_S;
    kernel_at(kernel_now() + kernel_delay(mean), NULL, end_network_faults, of);
}

void nemesis_partition_nodes(uint64_t side) {
    sim_log("partition %llx", (unsigned long long)side);
    cover("partitions");
    for (unsigned a = 1; a <= n_nodes(); a++) {
        for (unsigned b = 1; b <= n_nodes(); b++) {
            bool apart = (side >> (a - 1) & 1) != (side >> (b - 1) & 1);
            net_path(a, b)->cut = apart;
        }
    }
    repair_later();
}

static void partition(void) {
    uint64_t side = 1 + kernel_random(((uint64_t)1 << n_nodes()) - 1);
    if (kernel_random(2) == 0) {
        side = (uint64_t)1 << (nemesis_some_leader()->id - 1);
    }
    nemesis_partition_nodes(side);
}

static void partition_one_way(void) {
    unsigned from = (unsigned)kernel_random(n_nodes() + 1);
    unsigned to = (unsigned)kernel_random(n_nodes() + 1);
    if (from != to) {
        sim_log("path %u to %u is cut", from, to);
        cover("one-way cuts");
        net_path(from, to)->cut = true;
        repair_later();
    }
}

static void slow_links(void) {
    unsigned node = 1 + (unsigned)kernel_random(n_nodes());
    uint64_t latency = SIM_MS + kernel_delay(30 * SIM_MS);
    sim_log("links of %u are slow: %llu us", node, (unsigned long long)(latency / SIM_US));
    cover("slow links");
    for (unsigned other = 0; other <= n_nodes(); other++) {
        net_path(node, other)->latency_ns = latency;
        net_path(other, node)->latency_ns = latency;
        if (kernel_random(2) == 0) {
            net_path(node, other)->bytes_per_s = 1000000;
        }
    }
    repair_later();
}

/* Delays the path from a follower to a leader by seconds, but not the reverse path. The follower
 * keeps its leader, queries the outcomes of forwarded writes, and gets many replies at once. */
static void delay_path(void) {
    unsigned to = nemesis_some_leader()->id;
    unsigned from = 1 + (unsigned)kernel_random(n_nodes());
    if (from != to) {
        uint64_t latency = 100 * SIM_MS + kernel_random(2 * SIM_S);
        sim_log("%u hears late from %u: %llu ms", to, from, (unsigned long long)(latency / SIM_MS));
        cover("late paths");
        net_path(from, to)->latency_ns = latency;
        repair_later();
    }
}

/* Transfers the leadership and delays messages to the old leader, which must not serve stale reads.
 * Messages from non-members are not delayed, because they must not count towards a quorum. */
static void depose(unsigned shard, unsigned to, uint64_t late_ns) {
    unsigned leader = cluster_leader(shard);
    if (!cluster_transfer(shard, to) || late_ns == 0) {
        return;
    }
    uint64_t latency = SIM_MS + kernel_random(late_ns);
    sim_log("n%u hears late: %llu us", leader, (unsigned long long)(latency / SIM_US));
    cover("deposed leader that hears late");
    for (unsigned other = 1; other <= n_nodes(); other++) {
        if (cluster_node(other)->member) {
            net_path(other, leader)->latency_ns = latency;
        }
    }
    repair_later();
}

static void transfer(const struct node *to) {
    unsigned shard = (unsigned)kernel_random(cluster_shards());
    depose(shard, to->id, kernel_random(2) == 0 ? 60 * SIM_MS : 0);
}

void nemesis_depose(unsigned shard) {
    unsigned to = cluster_some_member();
    if (!healing) {
        depose(shard, to, cluster_options()->election_ms * SIM_MS);
    }
}

static double drop_rate;

static void set_drop(struct net_path *path) {
    path->drop = drop_rate;
}

static void set_corrupt(struct net_path *path) {
    path->corrupt = drop_rate;
}

static void make_links_lossy(bool corrupt) {
    static const double rates[] = {0.001, 0.01, 0.05, 0.2};
    drop_rate = rates[kernel_random(4)];
    sim_log("the network %s %g", corrupt ? "corrupts" : "drops", drop_rate);
    all_paths(corrupt ? set_corrupt : set_drop);
    repair_later();
}

/* ---- disks ---- */

static struct disk_faults good_disk(void) {
    return (struct disk_faults){
        .write_ns = 10 * SIM_US, .sync_ns = 300 * SIM_US, .survival_chance = -1};
}

static void repair_disk(void *data) {
    struct disk *disk = data;
    disk->faults = good_disk();
    disk->capacity = (uint64_t)8 << 30;
}

/* During a slow sync, the other voters may commit an entry that this node applies before its log
 * has begun to write it. This waits for that moment and then ends the process. */
struct crash_trigger {
    struct node *node;
    uint64_t until;
    uint64_t given[SIM_SHARDS]; /* last entry when the current sync may have begun */
};

static bool is_ahead_of_log(struct crash_trigger *crash_trigger, unsigned k) {
    const struct group *group = shards_group(crash_trigger->node->server->shards, k);
    if (libraft_durable_index(&group->raft) >= crash_trigger->given[k]) {
        crash_trigger->given[k] = group_last_index(group);
    }
    return shards_get(crash_trigger->node->server->shards, k)->state.applied_index >
           crash_trigger->given[k];
}

static void poll_crash_trigger(void *data) {
    struct crash_trigger *crash_trigger = data;
    struct node *node = crash_trigger->node;
    bool over = healing || kernel_now() >= crash_trigger->until || node->state != NODE_UP ||
                damage_after_stop == node->id || node->server == NULL ||
                !node->server->local.is_started;
    for (unsigned k = 0; !over && k < shards_count(node->server->shards); k++) {
        if (is_ahead_of_log(crash_trigger, k)) {
            cover("killed ahead of the log");
            kill_node(node, false);
            over = true;
        }
    }
    if (over) {
        sim_free(crash_trigger);
    } else {
        kernel_at(kernel_now() + SIM_MS, NULL, poll_crash_trigger, crash_trigger);
    }
}

void nemesis_stall_disk(struct node *node, uint64_t ns) {
    struct disk *disk = node->host->disk;
    disk->faults.stall = 1;
    disk->faults.stall_ns = ns;
    kernel_at(kernel_now() + kernel_delay(ns), NULL, repair_disk, disk);
}

static void stall(struct node *node) {
    struct disk *disk = node->host->disk;
    sim_log("n%u disk: %s", node->id, fault_names[FAULT_STALL]);
    disk->faults.stall = 0.2;
    disk->faults.stall_ns = 200 * SIM_MS;
    disk->faults.sync_ns = kernel_delay(5 * SIM_MS);
    if (node->state == NODE_UP && kernel_random(4) != 0) {
        disk->faults.stall = 1;
        disk->faults.stall_ns = 400 * SIM_MS;
        struct crash_trigger *crash_trigger = sim_alloc(sizeof *crash_trigger);
        *crash_trigger = (struct crash_trigger){.node = node, .until = kernel_now() + 4 * SIM_S};
        poll_crash_trigger(crash_trigger);
    }
    kernel_at(kernel_now() + kernel_delay(4 * SIM_S), NULL, repair_disk, disk);
}

static void bad_disk(struct node *node, enum fault fault) {
    struct disk *disk = node->host->disk;
    sim_log("n%u disk: %s", node->id, fault_names[fault]);
    if (fault == FAULT_WRITE_ERROR) {
        disk->faults.write_error = 0.05;
    } else if (fault == FAULT_SYNC_ERROR) {
        disk->faults.sync_error = kernel_random(2) == 0 ? 0.1 : 0;
        disk->faults.database_sync_error = 0.3;
    } else {
        cover("full disks");
        /* Half of the disks fill so suddenly that the server's free space limit acts too late. */
        uint64_t most = kernel_random(2) == 0 ? (uint64_t)6 << 20 : (uint64_t)64 << 10;
        disk->capacity = disk->used + kernel_random(most);
    }
    kernel_at(kernel_now() + kernel_delay(2 * SIM_S), NULL, repair_disk, disk);
}

/* ---- lost and corrupt disks ---- */

/* Without `join = yes`, an empty node starts once all others have accepted it. */
static bool is_accepted(const struct node *blank) {
    return blank->server != NULL && blank->server->local.is_started &&
           (!blank->joins || cluster_all_connected_to(blank));
}

static void request_replacement(void *data) {
    struct node *node = data;
    struct error error = {0};
    if (node->server == NULL) {
        return;
    }
    /* If the node was accepted, but all nodes that knew of its replacement have since died, it must
     * be added instead. */
    bool is_in = is_accepted(cluster_node(replaced));
    enum error_code code = membership_change(
        node->server->membership, is_in ? CLUSTER_ADD : CLUSTER_REPLACE, replaced, &error);
    cover(is_in ? "nodes added by an operator" : "nodes replaced by an operator");
    sim_log("n%u told to %s %u: %s", node->id, is_in ? "add" : "replace", replaced,
            code == ERROR_NONE ? "OK" : error.message);
    replace_again_at = kernel_now() + (code == ERROR_NONE ? 62 : 1) * SIM_S;
}

static void wipe(struct node *node) {
    kill_node(node, true);
    disk_wipe(node->host->disk);
    invariants_forget_node(node);
    sim_placement_note_removal(node);
    node->damaged = false;
    node->blank = true;
    node->joins = node->joins || kernel_random(2) == 0;
    replaced = node->id;
    replaced_is_wiped = true;
    replace_again_at = 0;
    restart_at[node->id] = kernel_now() + down_time();
    sim_log("n%u lost its disk", node->id);
    cover("wiped disks");
}

/* Corrupts the log or identity of a node that stopped gracefully, where this is detectable. */
static void damage(struct node *node, enum fault fault) {
    char path[DISK_PATH_SIZE];
    uint64_t offset = 0;
    static const char *const flip_words[] = {".seg",      ".seg",  ".seg",   ".seg",
                                             "/identity", "/boot", "/peers", "/newest"};
    static const char *const lose_words[] = {".seg", ".seg", "/identity", "/newest"};
    bool is_oldest = false;
    bool done =
        fault == FAULT_BIT_FLIP
            ? disk_flip_bit(node->host->disk, flip_words[kernel_random(8)], path, &offset)
            : disk_lose_file(node->host->disk, lose_words[kernel_random(4)], path, &is_oldest);
    if (!done) {
        return;
    }
    /* The oldest segment may be obsolete. */
    must_detect_corruption = fault == FAULT_LOST_FILE && !is_oldest;
    sim_log("n%u %s: %s at %llu", node->id, fault_names[fault], path, (unsigned long long)offset);
    cover(fault == FAULT_BIT_FLIP ? "flipped bits" : "lost files");
    node->damaged = true;
    replaced = node->id;
    replaced_is_wiped = false;
    replace_again_at = 0;
    restart_at[node->id] = kernel_now() + down_time();
}

static enum fault planned_damage;

static void begin_data_loss(struct node *node, enum fault fault) {
    char reason[100];
    if (cluster_count_members() < 3 || replaced != 0 || damage_after_stop != 0 ||
        rot_is_present() || members_are_changing() || !node->member ||
        !cluster_is_healthy(reason, sizeof reason)) {
        return;
    }
    if (fault == FAULT_WIPE) {
        wipe(node);
        return;
    }
    planned_damage = fault;
    damage_after_stop = node->id;
    node_stop(node);
}

static void watch_replacement(void) {
    if (damage_after_stop != 0 && cluster_node(damage_after_stop)->state == NODE_DOWN) {
        struct node *node = cluster_node(damage_after_stop);
        damage_after_stop = 0;
        if (node->clean_stop && replaced == 0) {
            damage(node, planned_damage);
        }
    }
    if (replaced == 0) {
        return;
    }
    struct node *node = cluster_node(replaced);
    if (!replaced_is_wiped) {
        if (node->refused && node->state == NODE_DOWN) {
            wipe(node);
        } else if (node->server != NULL && node->server->local.is_started) {
            if (must_detect_corruption) {
                sim_fail("UNNOTICED node %u starts although a file of it was lost", node->id);
            }
            /* The corruption hit unused data. */
            cover("damage that did no harm");
            node->damaged = false;
            replaced = 0;
        }
        return;
    }
    if (node->server != NULL && node->server->local.is_started && cluster_has_all_voters() &&
        cluster_all_connected_to(node)) {
        sim_log("n%u is replaced", node->id);
        cover("replaced nodes");
        node->blank = false;
        replaced = 0;
        return;
    }
    if (kernel_now() >= replace_again_at) {
        struct node *gateway = cluster_node(cluster_some_member());
        if (gateway != node && gateway->server != NULL && gateway->server->local.is_started) {
            replace_again_at = kernel_now() + SIM_S;
            uv_loop_signal(gateway->process, request_replacement, gateway);
        }
    }
}

/* ---- scheduling ---- */

static bool may_inject_fault_on(const struct node *node) {
    /* A node whose disk will be corrupted must stop gracefully. */
    return damage_after_stop != node->id;
}

static void inject_fault(enum fault fault) {
    struct node *node = some_node();
    if (!may_inject_fault_on(node)) {
        return;
    }
    switch (fault) {
    case FAULT_KILL:
    case FAULT_POWER:
        kill_node(node, fault == FAULT_POWER);
        break;
    case FAULT_IO_CRASH:
        plan_io_crash(node);
        break;
    case FAULT_STOP:
        cover("orderly stops");
        node_stop(node);
        break;
    case FAULT_ALL:
        if (damage_after_stop == 0) {
            kill_all();
        }
        break;
    case FAULT_PAUSE:
        node = nemesis_some_leader();
        if (may_inject_fault_on(node)) {
            pause_node(node);
        }
        break;
    case FAULT_PARTITION:
        partition();
        break;
    case FAULT_ONE_WAY:
        partition_one_way();
        break;
    case FAULT_SLOW:
        if (kernel_random(2) == 0) {
            delay_path();
        } else {
            slow_links();
        }
        break;
    case FAULT_DROP:
        make_links_lossy(false);
        break;
    case FAULT_CORRUPT:
        make_links_lossy(true);
        break;
    case FAULT_RESET:
        if (net_reset_some(node->id, (unsigned)kernel_random(n_nodes() + 1))) {
            cover("connection resets");
        }
        break;
    case FAULT_STALL:
        stall(node->state == NODE_UP ? node : some_node());
        break;
    case FAULT_WRITE_ERROR:
    case FAULT_SYNC_ERROR:
    case FAULT_FULL:
        bad_disk(node, fault);
        break;
    case FAULT_TRANSFER:
        transfer(node);
        break;
    case FAULT_WALL:
        node->host->wall_offset_ms = kernel_random(4) * kernel_random(3600 * 1000);
        cover("wall clock jumps");
        break;
    case FAULT_WIPE:
    case FAULT_BIT_FLIP:
    case FAULT_LOST_FILE:
        begin_data_loss(node, fault);
        break;
    case FAULT_MEMBERS:
        members_want_change();
        break;
    case FAULT_UPGRADE:
        upgrades_maybe_finalize();
        break;
    case FAULT_PLACES:
        sim_placement_inject_fault();
        break;
    case FAULT_SPLITS:
    case FAULT_THRESHOLDS:
    case FAULT_FILE_SYSTEM:
    case FAULT_SHARD_FLIP:
    case FAULT_DISASTER:
    case FAULT_ROT:
    case FAULT_TRIGGERS:
    case FAULT_ELECT_RESET:
    case FAULT_PRESSURE:
    case FAULTS:
        break;
    }
}

static void inject_random_fault(void *data) {
    (void)data;
    uint64_t n = 0;
    enum fault chosen = FAULTS;
    for (unsigned i = 0; i < FAULTS; i++) {
        if ((kinds >> i & 1) != 0 && kernel_random(++n) == 0) {
            chosen = (enum fault)i;
        }
    }
    if (chosen != FAULTS && !healing) {
        inject_fault(chosen);
    }
}

static void next_fault(void *data) {
    if (!healing) {
        inject_random_fault(data);
        kernel_at(kernel_now() + kernel_delay(mean_ns), NULL, next_fault, NULL);
    }
}

void nemesis_on_split(struct node *node) {
    if (node->state == NODE_UP && may_crash(node) && kernel_random(4) == 0) {
        cover("power lost while a child is made or taken up");
        node->process->crash_is_power_loss = true;
        node->process->die_after_ios = 1 + kernel_random(80);
    } else if (kinds != 0 && kernel_random(4) == 0) {
        kernel_at(kernel_now() + kernel_delay(2 * SIM_MS), NULL, inject_random_fault, NULL);
    }
}

/* Repairs at startup must be durable before anything relies on them. */
static void maybe_crash_start(struct node *node) {
    bool strikes = (kinds & ((uint64_t)1 << FAULT_IO_CRASH | (uint64_t)1 << FAULT_POWER)) != 0;
    if (strikes && !healing && kernel_random(4) == 0) {
        cover("power lost during a start");
        node->process->crash_is_power_loss = true;
        node->process->die_after_ios = 1 + kernel_random(kernel_random(2) == 0 ? 30 : 150);
    }
}

static void restart_nodes(void) {
    for (unsigned i = 1; i <= n_nodes(); i++) {
        struct node *node = cluster_node(i);
        if (node->state != NODE_DOWN || damage_after_stop == i || !members_may_restart(node) ||
            (node->refused && !replaced_is_wiped)) {
            restart_at[i] = node->state == NODE_DOWN ? restart_at[i] : 0;
            continue;
        }
        if (restart_at[i] == 0) {
            restart_at[i] = kernel_now() + down_time();
        } else if (kernel_now() >= restart_at[i]) {
            restart_at[i] = 0;
            node_start(node);
            maybe_crash_start(node);
        }
    }
}

static void watch(void *data) {
    (void)data;
    if (ended) {
        return;
    }
    if (invariants_may_use_wall_time()) {
        clients_allow_early_expiry();
    }
    watch_replacement();
    members_watch(replaced == 0 && damage_after_stop == 0 && !rot_is_present());
    upgrades_watch();
    restart_nodes();
    kernel_at(kernel_now() + POLL_INTERVAL_MS * SIM_MS, NULL, watch, NULL);
}

/* Few places are sensitive to a pause, so a run has to try many of them. */
static void pause_often(void *data) {
    struct node *node = nemesis_some_leader();
    if (healing) {
        return;
    }
    if (node->state == NODE_UP && may_inject_fault_on(node) &&
        node->process->pause_after_calls == 0) {
        uint64_t ms = kernel_random(4) == 0 ? 3 * cluster_options()->election_ms : 30;
        process_pause_later(node->process, 1 + kernel_random(1000), kernel_random(ms * SIM_MS));
    }
    kernel_at(kernel_now() + kernel_delay(200 * SIM_MS), NULL, pause_often, data);
}

static void elect_reset_replicas(void *data) {
    if (!healing) {
        (void)resets_elect();
        kernel_at(kernel_now() + kernel_delay(500 * SIM_MS), NULL, elect_reset_replicas, data);
    }
}

void nemesis_start(uint64_t wanted, uint64_t mean) {
    kinds = wanted & NEMESIS_FAULTS;
    mean_ns = mean;
    if ((wanted >> FAULT_PAUSE & 1) != 0) {
        pause_often(NULL);
    }
    if ((wanted >> FAULT_ELECT_RESET & 1) != 0) {
        elect_reset_replicas(NULL);
    }
    kernel_at(kernel_now(), NULL, watch, NULL);
    kernel_at(kernel_now() + kernel_delay(mean_ns), NULL, next_fault, NULL);
}

void nemesis_heal(void) {
    healing = true;
    members_heal();
    upgrades_heal();
    sandboxes_end_delays();
    epoch++;
    all_paths(repair_path);
    for (unsigned i = 1; i <= n_nodes(); i++) {
        struct node *node = cluster_node(i);
        repair_disk(node->host->disk);
        if (node->process != NULL && node->process->alive) {
            node->process->paused_until = 0;
            node->process->pause_after_calls = 0;
            node->process->die_after_ios = 0;
        }
    }
}

void nemesis_end(void) {
    ended = true;
}
