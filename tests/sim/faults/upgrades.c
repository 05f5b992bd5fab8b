#include "tests/sim/faults/upgrades.h"

#include "node/machine/machine.h"
#include "node/process/release.h"
#include "node/server/server_internal.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/platform/uv.h"

enum { AUTO_FINALIZE_MS = 5000 };

static unsigned upgrade_level = MACHINE_LEVEL_MAX;
static unsigned old_level;
static unsigned new_level = MACHINE_LEVEL_MAX;
static bool enabled;
static bool healing;
static bool
    is_finalize_requested; /* Immediate finalization was requested, so no node rolls back. */
/* Finalization AUTO_FINALIZE_MS after the last upgrade was requested, so no node rolls back. */
static bool has_finalize_timer;
/* The timer has run out once. Nodes that are added later do not undo that. */
static bool has_timer_expired;
/* When each node was upgraded, or 0 if it has run the old release since. A rollback that fails to
 * start leaves no trace on the disk, so it does not restart the node's timer. */
static uint64_t upgraded_at[SIM_NODES + 1];
static uint64_t request_again_at;

/* Returns the level of the calling node's release. The simulator itself uses the new level. */
uint32_t release_level(void) {
    const struct process *process = process_current();
    return process != NULL && process->node != NULL ? process->node->release : new_level;
}

const char *release_name(void) {
    return release_level() == old_level ? "old" : "new";
}

void upgrades_set_level(unsigned level) {
    upgrade_level = level;
}

void upgrades_start(bool wanted) {
    enabled = wanted;
    new_level = wanted ? upgrade_level : MACHINE_LEVEL_MAX;
    old_level = new_level - 1;
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        cluster_node(i)->release = wanted ? old_level : new_level;
    }
}

void upgrades_on_start(struct node *node) {
    bool may_go_back = !healing && !is_finalize_requested && !has_finalize_timer;
    bool changes = may_go_back ? kernel_random(2) == 0 : node->release == old_level;
    if (!enabled || node->starts == 1 || !changes) {
        return;
    }
    cover(node->release == old_level ? "nodes upgraded"
                                     : "nodes that go back to the release before");
    node->release = node->release == old_level ? new_level : old_level;
    if (node->release == new_level && upgraded_at[node->id] == 0) {
        upgraded_at[node->id] = kernel_now();
    }
    sim_log("n%u comes with release %s", node->id, node->release == old_level ? "old" : "new");
}

/* ---- operator commands ---- */

static bool all_are_upgraded(void) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (cluster_node(i)->listed && cluster_node(i)->release == old_level) {
            return false;
        }
    }
    return true;
}

static void send_level_request(void *data) {
    struct node *node = data;
    struct error error = {0};
    struct buffer reply = {0};
    struct level_request request = {.kind = LEVEL_RAISE, .level = new_level};
    if (node->server == NULL || !all_are_upgraded()) {
        return;
    }
    if (has_finalize_timer || kernel_random(2) == 0) {
        request = (struct level_request){.kind = LEVEL_AFTER, .after_ms = AUTO_FINALIZE_MS};
    }
    enum error_code code = upgrade_command(node->server->upgrade, &request, &reply, 2, &error);
    buffer_free(&reply);
    sim_log("n%u told to use level %u %s: %s", node->id, new_level,
            request.kind == LEVEL_RAISE ? "now" : "later",
            code == ERROR_NONE ? "OK" : error.message);
    if (code != ERROR_NONE) {
        return;
    }
    cover(request.kind == LEVEL_RAISE ? "feature levels ordered" : "feature levels that wait");
    is_finalize_requested = is_finalize_requested || request.kind == LEVEL_RAISE;
    has_finalize_timer = has_finalize_timer || request.kind == LEVEL_AFTER;
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        cluster_node(i)->release = new_level; /* including nodes that join later */
    }
}

void upgrades_maybe_finalize(void) {
    struct node *node = cluster_node(cluster_some_member());
    if (node->server != NULL && kernel_random(3) == 0) {
        uv_loop_signal(node->process, send_level_request, node);
    } else {
        node_stop(node);
    }
}

/* ---- invariants ---- */

/* Whether the finalization timer has run out. Only current members count. */
static bool is_finalize_due(const struct node *node) {
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(shards_group(node->server->shards, 0), servers);
    uint64_t newest = 0;
    for (unsigned i = 0; i < n; i++) {
        uint64_t at = upgraded_at[servers[i].id];
        newest = at > newest ? at : newest;
    }
    return has_finalize_timer &&
           kernel_now() >= newest + (AUTO_FINALIZE_MS - 20) * SIM_MS; /* clocks drift */
}

void upgrades_check(const struct node *node) {
    if (!enabled || is_finalize_requested || has_timer_expired) {
        return;
    }
    if (node->release == old_level) {
        upgraded_at[node->id] = 0;
    }
    has_timer_expired = shards_is_leader(node->server->shards, 0) && is_finalize_due(node);
    for (unsigned i = 0; i < shards_count(node->server->shards); i++) {
        if (shards_get(node->server->shards, i)->state.level == new_level &&
            !is_finalize_due(node)) {
            sim_fail("LEVEL node %u uses level %u of shard %u before its time", node->id, new_level,
                     i);
        }
    }
}

void upgrades_heal(void) {
    healing = true;
}

static bool uses_new_level(const struct node *node) {
    return node->server != NULL && locator_level(node->server->locator) == new_level;
}

/* `replicas` needs the level. An initial member whose first start was interrupted cannot rule out
 * that it ran the previous release meanwhile, so the operator must finalize in that case too. */
bool upgrades_are_done(void) {
    bool is_needed = enabled || sim_placement_replicas() > 0;
    for (unsigned i = 1; i <= cluster_options()->n_nodes && is_needed && healing; i++) {
        if (cluster_node(i)->member && !uses_new_level(cluster_node(i))) {
            return false;
        }
    }
    return true;
}

void upgrades_watch(void) {
    if (upgrades_are_done()) {
        return;
    }
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        struct node *node = cluster_node(i);
        if (node->listed && node->release == old_level) {
            node_stop(node);
            request_again_at = kernel_now() + kernel_random(5 * SIM_S);
        }
    }
    struct node *node = cluster_node(cluster_some_member());
    if (kernel_now() >= request_again_at && node->server != NULL) {
        request_again_at = kernel_now() + SIM_S;
        uv_loop_signal(node->process, send_level_request, node);
    }
}

bool upgrades_have_level(unsigned level) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        const struct server *server = cluster_node(id)->server;
        if (server != NULL && shards_get(server->shards, 0)->state.level >= level) {
            return true;
        }
    }
    return false;
}

bool upgrades_have_collections(void) {
    return upgrades_have_level(MACHINE_LEVEL_6);
}
