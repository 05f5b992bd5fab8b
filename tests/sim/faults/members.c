#include "tests/sim/faults/members.h"

#include "node/server/server_internal.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/nemesis.h"
#include "tests/sim/faults/places.h"
#include "tests/sim/platform/disk.h"
#include "tests/sim/platform/uv.h"

enum change { CHANGE_NONE, CHANGE_ADDING, CHANGE_REMOVING, CHANGE_LINGERING, CHANGE_STOPPING };

static enum change change;
static unsigned subject; /* the node that is being added or removed */
static bool wanted;
static bool healing;
static uint64_t change_again_at;
static uint64_t linger_until;

void members_want_change(void) {
    wanted = true;
}

bool members_are_changing(void) {
    return change != CHANGE_NONE;
}

void members_heal(void) {
    healing = true;
    wanted = false;
}

bool members_may_restart(const struct node *node) {
    return node->listed && !(change == CHANGE_STOPPING && node->id == subject);
}

/* ---- changes ---- */

struct request {
    unsigned at;
    enum cluster_change kind;
    unsigned node;
};

static void submit_change(void *data) {
    struct request request = *(struct request *)data;
    struct server *server = cluster_node(request.at)->server;
    struct error error = {0};
    sim_free(data);
    if (server == NULL || request.node != subject) {
        return;
    }
    enum error_code code =
        membership_change(server->membership, request.kind, request.node, &error);
    sim_log("n%u told to %s %u: %s", request.at, request.kind == CLUSTER_ADD ? "add" : "remove",
            request.node, code == ERROR_NONE ? "OK" : error.message);
    /* An accepted command is occasionally repeated, which must be harmless. */
    change_again_at = kernel_now() + (code == ERROR_NONE ? 5 + kernel_random(60) : 1) * SIM_S;
}

static void repeat_change(enum cluster_change kind) {
    unsigned at = cluster_some_member();
    if (kernel_now() < change_again_at || at == subject || cluster_node(at)->server == NULL) {
        return;
    }
    struct request *request = sim_alloc(sizeof *request);
    *request = (struct request){.at = at, .kind = kind, .node = subject};
    change_again_at = kernel_now() + SIM_S;
    uv_loop_signal(cluster_node(at)->process, submit_change, request);
}

/* Whether the node has this role in every shard's committed configuration, as its leader sees
 * it. */
static bool has_role_in_all_shards(enum presence presence) {
    for (unsigned k = 0; k < cluster_shards(); k++) {
        unsigned leader = cluster_leader(k);
        if (leader == 0) {
            return false;
        }
        const struct group *group = shards_group(cluster_node(leader)->server->shards, k);
        if (group_has_pending_config(group) || member_presence(group, subject) != presence ||
            !shard_is_ready(shards_get(cluster_node(leader)->server->shards, k))) {
            return false;
        }
    }
    return true;
}

/* With placement, a node becomes a member long before it votes in any shard, if it ever does. */
static bool is_added(void) {
    unsigned leader = cluster_leader(0);
    const struct server *server = leader != 0 ? cluster_node(leader)->server : NULL;
    if (server == NULL || !locator_map(server->locator)->is_enabled) {
        return has_role_in_all_shards(VOTER);
    }
    return !group_has_pending_config(shards_group(server->shards, 0)) &&
           !member_marks(shards_group(server->shards, 0), subject).is_leaving &&
           member_marks(shards_group(server->shards, 0), subject).directory != 0;
}

/* ---- one change ---- */

static uint64_t bit_of(unsigned node) {
    return (uint64_t)1 << (node - 1);
}

static unsigned pick(bool member) {
    unsigned chosen = 0;
    uint64_t n = 0;
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (cluster_node(i)->member == member && kernel_random(++n) == 0) {
            chosen = i;
        }
    }
    return chosen;
}

static void begin(void) {
    char reason[100];
    if (!cluster_is_healthy(reason, sizeof reason)) {
        return;
    }
    wanted = false;
    change_again_at = 0;
    unsigned outside = pick(false);
    unsigned inside = pick(true);
    bool adds = outside != 0 && (cluster_count_members() == 1 || kernel_random(2) == 0);
    if (adds) {
        struct node *node = cluster_node(outside);
        subject = outside;
        change = CHANGE_ADDING;
        node->listed = true;
        node->joins = true;
        sim_log("n%u is to be added", subject);
        cover(node->starts > 0 ? "nodes added again" : "nodes added");
        node_start(node);
    } else if (cluster_count_members() > 1) {
        unsigned leader = cluster_leader((unsigned)kernel_random(cluster_shards()));
        subject = leader != 0 && kernel_random(2) == 0 ? leader : inside;
        if (!sim_placement_may_remove(cluster_node(subject))) {
            return;
        }
        change = CHANGE_REMOVING;
        sim_placement_note_removal(cluster_node(subject));
        sim_log("n%u is to be removed", subject);
        cover(subject == leader ? "removals of a leader" : "removals");
    }
}

static void note_removed(void) {
    struct node *node = cluster_node(subject);
    unsigned leader = cluster_leader(0);
    node->member = false;
    linger_until = kernel_now() + 500 * SIM_MS + kernel_delay(2 * SIM_S);
    change = CHANGE_LINGERING;
    sim_log("n%u is no member any more", subject);
    cover("nodes removed");
    /* Isolate the leader with the removed node, which must not count towards its quorum. */
    if (!healing && kernel_random(3) == 0) {
        nemesis_partition_nodes(bit_of(subject) | bit_of(leader));
        return;
    }
    for (unsigned k = 0; k < cluster_shards(); k++) {
        nemesis_depose(k);
    }
}

static void wipe_removed_node(void) {
    struct node *node = cluster_node(subject);
    node->listed = false;
    disk_wipe(node->host->disk);
    invariants_forget_node(node);
    sim_log("n%u is gone", subject);
    change = CHANGE_NONE;
}

/* Adds the removed node again, with its old data directory. */
static void add_again(void) {
    change = CHANGE_ADDING;
    change_again_at = 0;
    sim_log("n%u is to be taken back", subject);
    cover("removed nodes taken back as they were");
}

/* ---- a change that the next leader does not know of ---- */

static bool is_in_progress(void) {
    return !healing && (change == CHANGE_ADDING || change == CHANGE_REMOVING);
}

/* With an even number of voters, the quorum after this change may be disjoint from the quorum after
 * a change by the next leader. */
void members_on_proposal(const struct node *leader) {
    if (!is_in_progress() || kernel_random(4) != 0) {
        return;
    }
    uint64_t side = bit_of(leader->id);
    side |= kernel_random(2) == 0 ? bit_of(subject) : 0;
    side |= kernel_random(4) == 0 ? bit_of(cluster_some_member()) : 0;
    cover("leaders cut off behind a change of members");
    nemesis_partition_nodes(side);
}

/* Delays the new leader's first commit, before which it must not change the membership. */
void members_on_election(const struct node *leader) {
    if (!is_in_progress() || kernel_random(2) != 0) {
        return;
    }
    sim_log("n%u leads now, and the others' disks are slow", leader->id);
    cover("leaders that commit late during a change of members");
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (i != leader->id && cluster_node(i)->member) {
            nemesis_stall_disk(cluster_node(i), 2 * SIM_S);
        }
    }
}

void members_watch(bool may_begin) {
    cluster_reread_files();
    switch (change) {
    case CHANGE_NONE:
        if (wanted && may_begin) {
            begin();
        }
        return;
    case CHANGE_ADDING:
        if (is_added()) {
            sim_log("n%u is a member", subject);
            cluster_node(subject)->member = true;
            change = CHANGE_NONE;
            return;
        }
        repeat_change(CLUSTER_ADD);
        return;
    case CHANGE_REMOVING:
        if (has_role_in_all_shards(ABSENT)) {
            note_removed();
            return;
        }
        repeat_change(CLUSTER_REMOVE);
        return;
    case CHANGE_LINGERING:
        if (kernel_now() < linger_until && !healing) {
            return;
        }
        if (!healing && kernel_random(2) == 0) {
            add_again();
        } else {
            change = CHANGE_STOPPING;
            if (kernel_random(2) == 0) {
                node_kill(cluster_node(subject), kernel_random(2) == 0);
            }
        }
        return;
    case CHANGE_STOPPING:
        if (cluster_node(subject)->state == NODE_DOWN) {
            wipe_removed_node();
        } else {
            node_stop(cluster_node(subject));
        }
        return;
    }
}
