#include "tests/sim/faults/resets.h"

#include "node/server/server_internal.h"

static const char *const coverage_names[RESET_KINDS] = {
    [RESET_REMOVAL] = "elections after a removal",
    [RESET_SPLIT] = "elections after a split",
    [RESET_SNAPSHOT] = "elections after a snapshot",
    [RESET_REBUILD] = "elections after a rebuild",
    [RESET_REPLAY] = "elections after a replay",
    [RESET_INVALID_ENTRY] = "elections after an invalid entry",
    [RESET_DISCARD] = "elections after a discard",
    [RESET_RECOVERY] = "elections after a recovery",
    [RESET_RESTORE] = "elections after a restore"};

static struct process_resets {
    uint64_t starts;            /* identifies the node's process */
    unsigned kinds[SIM_SHARDS]; /* a bit for each kind of reset since the replica last led */
} all[SIM_NODES + 1];

static uint64_t n_elections[RESET_KINDS];

static unsigned *kinds_of(const struct node *node, unsigned shard) {
    struct process_resets *resets = &all[node->id];
    if (resets->starts != node->starts) {
        *resets = (struct process_resets){.starts = node->starts};
    }
    return &resets->kinds[shard];
}

/* Every reset waits for a job, so it lasts longer than one iteration of the loop. */
static unsigned resets_in_progress(const struct server *server, const struct shard *shard) {
    const struct shard_recovery *recovery = &shard->recovery;
    const bool is_running[RESET_KINDS] = {
        [RESET_REMOVAL] = shard->is_replacing && shard->install == NULL &&
                          group_is_refilling(shard->group) && !group_is_started(shard->group),
        [RESET_SPLIT] = shard_is_opening_child(shard),
        [RESET_SNAPSHOT] = group_is_installing(shard->group),
        [RESET_REBUILD] = shard->install != NULL && shard_is_quarantined(shard) &&
                          recovery->step == RECOVERY_NONE,
        [RESET_REPLAY] = recovery->step == RECOVERY_REPLAYING && !recovery->discards,
        [RESET_INVALID_ENTRY] = shard_is_reopening(shard),
        [RESET_DISCARD] = recovery->discards,
        [RESET_RECOVERY] = recovery->point != NULL && shard->is_replacing,
        [RESET_RESTORE] = server->local.identity.membership_state == IDENTITY_RESTORING};
    unsigned kinds = 0;
    for (unsigned kind = 0; kind < RESET_KINDS; kind++) {
        kinds |= (unsigned)is_running[kind] << kind;
    }
    return kinds;
}

static void count_election(unsigned kinds) {
    for (unsigned kind = 0; kind < RESET_KINDS; kind++) {
        if ((kinds >> kind & 1) != 0) {
            n_elections[kind]++;
            cover(coverage_names[kind]);
        }
    }
}

void resets_observe(const struct node *node) {
    const struct server *server = node != NULL ? node->server : NULL;
    for (unsigned k = 0; server != NULL && k < shards_count(server->shards); k++) {
        const struct shard *shard = shards_get(server->shards, k);
        unsigned *kinds = kinds_of(node, k);
        if (!shard_is_ready(shard) || shard_is_quarantined(shard)) {
            *kinds |= resets_in_progress(server, shard);
        } else if (*kinds != 0) {
            count_election(*kinds);
            *kinds = 0;
        }
    }
}

/* Picks one of the shard's running voters that have been reset, or returns 0. */
static unsigned pick_candidate(unsigned shard) {
    unsigned leader = cluster_leader(shard);
    unsigned candidate = 0;
    for (unsigned id = 1, n = 0; leader != 0 && id <= cluster_options()->n_nodes; id++) {
        const struct group *group = shards_group(cluster_node(leader)->server->shards, shard);
        if (cluster_node(id)->state == NODE_UP && *kinds_of(cluster_node(id), shard) != 0 &&
            member_presence(group, id) == VOTER && kernel_random(++n) == 0) {
            candidate = id;
        }
    }
    return candidate;
}

bool resets_elect(void) {
    bool has_candidates = false;
    for (unsigned k = 0; k < cluster_shards(); k++) {
        unsigned candidate = pick_candidate(k);
        if (candidate != 0) {
            (void)cluster_transfer(k, candidate);
            has_candidates = true;
        }
    }
    return has_candidates;
}

uint64_t resets_count_elections(enum reset_kind kind) {
    return n_elections[kind];
}
