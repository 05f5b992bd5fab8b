#include "tests/sim/cluster.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <uv.h>

#include "base/assert.h"
#include "base/threshold.h"
#include "node/server/server.h"
#include "node/server/server_internal.h"
#include "node/sessions/auth/logins.h"
#include "os/clock.h"
#include "tests/sim/checks/splits.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/faults/resets.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/platform/network.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/platform/uv.h"

#define SERVICE_FILE "/service"
#define ADMIN_FILE "/admin"

static struct cluster_options options;
static struct node nodes[SIM_NODES + 1];

const struct cluster_options *cluster_options(void) {
    return &options;
}

struct node *cluster_node(unsigned id) {
    ASSERT(id >= 1 && id <= options.n_nodes);
    return &nodes[id];
}

unsigned cluster_shards(void) {
    return slot_map_shards(splits_known());
}

/* ---- a node's process ---- */

static void set(struct config *config, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

static void set(struct config *config, const char *format, ...) {
    char line[200];
    struct error error;
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(line, sizeof line, format, arguments);
    va_end(arguments);
    if (config_set(config, line, &error) != ERROR_NONE) {
        sim_fail("CONFIG %s", error.message);
    }
}

static void make_config(const struct node *node, struct config *config) {
    struct error error;
    config_init(config);
    set(config, "cluster=sim");
    set(config, "node_id=%u", node->id);
    set(config, "data_dir=/data");
    set(config, "insecure_listen=yes");
    set(config, "join=%s", node->joins ? "yes" : "no");
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        if (!nodes[i].listed) {
            continue;
        }
        set(config, "node=%u 10.0.0.%u:%d 10.0.0.%u:%d %s", i, i, CLIENT_PORT, i, PEER_PORT,
            nodes[i].reads ? "reader" : "");
    }
    set(config, "shards=%u", options.n_shards);
    set(config, "heartbeat_ms=%llu", (unsigned long long)options.heartbeat_ms);
    set(config, "election_ms=%llu", (unsigned long long)options.election_ms);
    set(config, "request_timeout_ms=%llu", (unsigned long long)options.request_timeout_ms);
    set(config, "segment_size=1MiB");
    set(config, "log_cache=%llu", (unsigned long long)options.log_cache);
    set(config, "shard_cache=%llu", (unsigned long long)options.shard_cache);
    set(config, "shard_window=%llu", (unsigned long long)options.shard_window);
    set(config, "workers=%u", options.workers);
    set(config, "snapshot_log_bytes=%llu", (unsigned long long)options.snapshot_log_bytes);
    set(config, "trailing_entries=%llu", (unsigned long long)options.trailing_entries);
    set(config, "min_free_disk=%uMiB", options.min_free_mib > 0 ? options.min_free_mib : 4);
    set(config, "feed_history=%s", node->id % 2 == 0 ? "256KiB" : "8MiB");
    set(config, "rebalance=%s", options.rebalance ? "yes" : "no");
    set(config, "default_quota=%llu", (unsigned long long)options.default_quota);
    set(config, "replicas=%u", sim_placement_replicas());
    if (options.repair_after_ms > 0) {
        set(config, "repair_after=%llu", (unsigned long long)options.repair_after_ms);
    }
    if (options.split_after_ms > 0) {
        set(config, "shard_split_size=%llu", (unsigned long long)options.split_size);
        set(config, "shard_split_load=%llu", (unsigned long long)options.split_load);
        set(config, "shard_split_after=%llu", (unsigned long long)options.split_after_ms);
    }
    if (options.scrub_interval_ms > 0) {
        set(config, "scrub_interval=%llu", (unsigned long long)options.scrub_interval_ms);
        set(config, "quarantine_size=1MiB");
    }
    if (options.has_small_budget) {
        set(config, "max_value=1MiB");
        set(config, "max_memory=256MiB");
        config->memory_limit = 72 * MIB;
    }
    if (options.n_zones > 0) {
        set(config, "zone=z%u", sim_placement_zone_of(node));
    }
    if (options.auth) {
        set(config, "auth=required");
        set(config, "service_token_file=%s", SERVICE_FILE);
        set(config, "admin_token_file=%s", ADMIN_FILE);
        /* All clients share one address, and some keep presenting invalid tokens. */
        set(config, "login_failures=%d", LIMIT_LOGIN_FAILURES);
    }
    if (config_finish(config, &error) != ERROR_NONE) {
        sim_fail("CONFIG %s", error.message);
    }
    /* These can be lower than a configuration file allows. */
    config->segment_size = THRESHOLD(LIMIT_SEGMENT_SIZE_MIN);
    config->catch_up_log = threshold_value("catch_up_log", config->catch_up_log);
    config->max_output = threshold_value("max_output", config->max_output);
}

void node_configure(struct node *node) {
    make_config(node, &node->config);
}

bool node_may_exit(const struct node *node) {
    return node->damaged ||
           node->host->disk->used + ((uint64_t)8 << 20) > node->host->disk->capacity;
}

static void node_main(void *data) {
    struct node *node = data;
    struct process *process = process_current();
    struct error error = {0};
    uv_loop_t loop;
    struct server *server = NULL;
    uv_loop_init(&loop);
    uint64_t n_refused = node->host->disk->n_refused_for_space;
    if (server_open(&server, &loop, &node->config, &error) != ERROR_NONE) {
        sim_log("n%u cannot start: %s", node->id, error.message);
        /* A slow disk can have space again by the time that the error is reported. */
        bool lacked_space = node->host->disk->n_refused_for_space != n_refused;
        if (!process->io_failed && !lacked_space && !node_may_exit(node)) {
            sim_fail("START node %u cannot start: %s", node->id, error.message);
        }
        node->refused = node->damaged;
        cover(node->damaged ? "damaged node refused to start" : "node could not start for now");
        process_kill(process, error.message);
    }
    node->server = server;
    uv_run(&loop, UV_RUN_DEFAULT);
    node->server = NULL;
    (void)uv_loop_close(&loop);
}

/* Installs a secret file, also on a new disk. If the disk is full, the node cannot start, and the
 * next start tries again. */
static void provide_secret(struct disk *disk, const char *path, const char *secret) {
    struct inode *inode = disk_find(disk, path);
    bool is_there = inode != NULL || disk_create(disk, path, false, &inode) == 0;
    if (is_there && inode->size == 0) {
        (void)disk_write(disk, inode, secret, strlen(secret), 0);
        (void)disk_sync(disk, inode);
        (void)disk_sync_dir(disk, "/");
    }
}

void node_start(struct node *node) {
    ASSERT(node->state == NODE_DOWN && node->listed);
    node->state = NODE_UP;
    node->starts++;
    node->refused = false;
    node->clean_stop = false;
    node->host->powered = true;
    upgrades_on_start(node);
    node_configure(node);
    if (options.auth) {
        provide_secret(node->host->disk, SERVICE_FILE, CLUSTER_SERVICE_SECRET);
        provide_secret(node->host->disk, ADMIN_FILE, CLUSTER_ADMIN_SECRET);
    }
    sim_log("n%u starts", node->id);
    node->process = process_start(node->host, node, node_main, node);
}

static bool ends_by_power_loss;

static void on_process_ended(struct process *process) {
    struct node *node = process->node;
    bool by_power = ends_by_power_loss || process->crash_is_power_loss;
    posix_process_ended(process);
    net_process_ended(process, by_power);
    if (node == NULL) {
        return;
    }
    node->state = NODE_DOWN;
    node->server = NULL;
    node->ready = false;
    node->clean_stop = process->clean;
    if (by_power) {
        disk_lose_power(node->host->disk);
        node->host->powered = false;
    }
    sim_log("n%u ended: %s", node->id, process->reason);
}

void node_kill(struct node *node, bool by_power) {
    if (node->state == NODE_DOWN) {
        return;
    }
    node->process->crash_is_power_loss = by_power;
    process_kill(node->process, by_power ? "power loss" : "killed");
}

static void stop_server(void *data) {
    struct node *node = data;
    if (node->server != NULL) {
        struct server *server = node->server;
        node->server = NULL; /* The server is freed before its process ends. */
        server_stop(server);
    }
}

void node_stop(struct node *node) {
    if (node->state == NODE_UP && node->server != NULL) {
        node->state = NODE_STOPPING;
        sim_log("n%u is told to stop", node->id);
        uv_loop_signal(node->process, stop_server, node);
    }
}

static void reload_config(void *data) {
    struct node *node = data;
    if (node->server != NULL) {
        struct config *fresh = sim_alloc(sizeof *fresh);
        make_config(node, fresh);
        server_reload(node->server, fresh);
        sim_free(fresh);
    }
}

static bool has_current_config(const struct node *node) {
    unsigned n = 0;
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        bool known = config_find_node(node->server->local.config, i) != NULL;
        n += known != nodes[i].listed ? 1 : 0;
    }
    return n == 0 && node->server->local.config->replicas == sim_placement_replicas();
}

void cluster_reread_files(void) {
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        struct node *node = &nodes[i];
        if (node->listed && node->server != NULL && node->server->local.is_started &&
            !has_current_config(node)) {
            uv_loop_signal(node->process, reload_config, node);
        }
    }
}

void node_set_ready(struct node *node, bool ready) {
    node->ready = ready;
}

static void on_iteration(struct process *process) {
    if (process->node == NULL) {
        return;
    }
    if (process->node->server != NULL) {
        invariants_check(process->node);
        splits_check(process->node);
        check_archive_coverage(process->node);
        upgrades_check(process->node);
        resets_observe(process->node);
    }
    if (splitter_has_stopped()) {
        process->node->config.shard_split_size = 0;
        process->node->config.shard_split_load = 0;
    }
}

void cluster_start(const struct cluster_options *wanted) {
    options = *wanted;
    process_ended = on_process_ended;
    uv_loop_observer = on_iteration;
    invariants_start(options.n_shards);
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        nodes[i] = (struct node){.id = i, .host = host_get(i)};
        nodes[i].host->disk = disk_new(nodes[i].host);
        nodes[i].listed = i <= options.n_initial_members;
        nodes[i].member = nodes[i].listed;
    }
    splits_start();
    sim_placement_start();
    upgrades_start(options.upgrades);
    for (unsigned i = 1; i <= options.n_initial_members; i++) {
        node_start(&nodes[i]);
    }
}

/* ---- inspection ---- */

unsigned cluster_count_members(void) {
    unsigned n = 0;
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        n += nodes[i].member ? 1 : 0;
    }
    return n;
}

unsigned cluster_some_member(void) {
    unsigned left = (unsigned)kernel_random(cluster_count_members());
    unsigned id = 1;
    while (!nodes[id].member || left-- > 0) {
        id++;
    }
    return id;
}

static bool has_started_shard(const struct server *server, unsigned shard) {
    return server != NULL && server->local.is_started && shard < shards_count(server->shards);
}

unsigned cluster_leader(unsigned shard) {
    unsigned leader = 0;
    uint64_t term = 0;
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        if (has_started_shard(nodes[i].server, shard)) {
            const struct group *group = shards_group(nodes[i].server->shards, shard);
            if (group_role(group) == GROUP_LEADER && group_term(group) > term) {
                leader = i;
                term = group_term(group);
            }
        }
    }
    return leader;
}

struct transfer {
    unsigned node;
    unsigned shard;
    unsigned to;
};

static void run_transfer(void *data) {
    struct transfer *transfer = data;
    struct server *server = nodes[transfer->node].server;
    if (has_started_shard(server, transfer->shard) &&
        shards_is_leader(server->shards, transfer->shard)) {
        if (group_transfer(shards_group(server->shards, transfer->shard), clock_monotonic_ms(),
                           transfer->to)) {
            cover("leadership transfer");
        }
    }
    sim_free(transfer);
}

bool cluster_transfer(unsigned shard, unsigned to) {
    unsigned leader = cluster_leader(shard);
    if (leader == 0 || leader == to) {
        return false;
    }
    struct transfer *transfer = sim_alloc(sizeof *transfer);
    *transfer = (struct transfer){.node = leader, .shard = shard, .to = to};
    uv_loop_signal(nodes[leader].process, run_transfer, transfer);
    return true;
}

static bool are_members(const struct group *group) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(group, servers);
    unsigned n_voters = 0;
    for (unsigned i = 0; i < n; i++) {
        const struct node *node = &nodes[servers[i].id];
        if (servers[i].voter ? !node->member : !node->reads) {
            return false;
        }
        n_voters += servers[i].voter;
    }
    return n_voters == cluster_count_members();
}

bool cluster_has_all_voters(void) {
    if (sim_placement_has_map()) {
        return sim_placement_is_applied();
    }
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        for (unsigned k = 0; k < cluster_shards() && nodes[i].member; k++) {
            if (!has_started_shard(nodes[i].server, k) ||
                !are_members(shards_group(nodes[i].server->shards, k))) {
                return false;
            }
        }
    }
    return true;
}

bool cluster_all_connected_to(const struct node *node) {
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        if (&nodes[i] != node && nodes[i].member &&
            (nodes[i].server == NULL || !peers_is_up(nodes[i].server->peers, node->id))) {
            return false;
        }
    }
    return true;
}

bool cluster_is_healthy(char *reason, size_t size) {
    for (unsigned i = 1; i <= options.n_nodes; i++) {
        if (nodes[i].member && (nodes[i].server == NULL || !nodes[i].server->local.is_started)) {
            snprintf(reason, size, "node %u is not up", i);
            return false;
        }
    }
    for (unsigned k = 0; k < cluster_shards(); k++) {
        unsigned leader = cluster_leader(k);
        if (leader == 0 || !shard_is_ready(shards_get(nodes[leader].server->shards, k))) {
            snprintf(reason, size, "shard %u has no leader that is ready", k);
            return false;
        }
    }
    if (!cluster_has_all_voters()) {
        snprintf(reason, size, "the voters are not the members");
        return false;
    }
    return true;
}

bool cluster_has_converged(void) {
    for (unsigned k = 0; k < cluster_shards(); k++) {
        const struct machine_state *first = NULL;
        for (unsigned i = 1; i <= options.n_nodes; i++) {
            if (!nodes[i].member) {
                continue;
            }
            if (nodes[i].server == NULL || k >= shards_count(nodes[i].server->shards)) {
                return false;
            }
            if (locator_is_remote(nodes[i].server->locator, k)) {
                continue;
            }
            const struct machine_state *state = &shards_get(nodes[i].server->shards, k)->state;
            if (first != NULL && state->applied_index != first->applied_index) {
                return false;
            }
            if (first != NULL && (state->digest != first->digest || state->keys != first->keys ||
                                  state->used_bytes != first->used_bytes)) {
                sim_fail("DIGEST shard %u: nodes differ at index %llu", k,
                         (unsigned long long)first->applied_index);
            }
            first = state;
        }
    }
    return splits_are_done();
}

/* ---- files of a node that is down ---- */

static void verify_main(void *data) {
    struct node *node = data;
    for (unsigned k = 0; k < cluster_shards(); k++) {
        char path[64];
        struct error error = {0};
        snprintf(path, sizeof path, "/data/shard-%u.db", k);
        struct machine_options machine_options = {
            .path = path, .cluster = "sim", .shard = k, .filter_bytes = 1 << 20};
        struct machine *machine = NULL;
        if (machine_open(&machine, &machine_options, &error) != ERROR_NONE ||
            machine_check(machine, &error) != ERROR_NONE) {
            sim_fail("RECOUNT node %u: %s", node->id, error.message);
        }
        machine_close(machine);
        cover("databases recounted");
    }
}

void cluster_verify_files(struct node *node) {
    ASSERT(node->state == NODE_DOWN);
    (void)process_start(node->host, NULL, verify_main, node);
}
