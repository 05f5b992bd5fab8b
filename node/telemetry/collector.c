#include "node/telemetry/collector.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/process/memory_blame.h"
#include "node/process/release.h"
#include "node/telemetry/health.h"
#include "os/clock.h"
#include "protocol/health/node_info.h"

enum { FAILOVER_MS = 2000 }; /* allows for the intervals of announcements and status updates */
enum { SCAN_MS = 10000 };    /* between two scans of a shard's projects */

struct collector {
    const struct local_node *local;
    struct shards *shards;
    struct registry *registry;
    const struct locator *locator;
    const struct changes *changes;
    const struct splitter *splitter;
    const struct router *router;
    const struct feed *feed;
    const struct snapshot_streams *streams;
    struct status status;
    char refusal[STATUS_REFUSAL_SIZE];
    uint64_t leader_known_ms[LIMIT_SHARDS]; /* when this node last knew a leader; 0: never */
    uint64_t scanned_ms[LIMIT_SHARDS];      /* when the latest scan began */
    bool is_scanning[LIMIT_SHARDS];
    struct machine_top *largest_projects[LIMIT_SHARDS]; /* the latest result, or NULL */
};

struct collector *collector_new(const struct local_node *local, struct shards *shards,
                                struct registry *registry, const struct locator *locator,
                                const struct changes *changes, const struct splitter *splitter,
                                const struct router *router, const struct feed *feed,
                                const struct snapshot_streams *streams) {
    struct collector *collector = mem_zalloc(1, sizeof *collector);
    collector->local = local;
    collector->shards = shards;
    collector->registry = registry;
    collector->locator = locator;
    collector->changes = changes;
    collector->splitter = splitter;
    collector->router = router;
    collector->feed = feed;
    collector->streams = streams;
    collector->status.shards = mem_zalloc(LIMIT_SHARDS, sizeof *collector->status.shards);
    return collector;
}

void collector_free(struct collector *collector) {
    for (unsigned i = 0; i < LIMIT_SHARDS; i++) {
        mem_free(collector->largest_projects[i]);
    }
    mem_free(collector->status.shards);
    mem_free(collector);
}

struct status *collector_status(struct collector *collector) {
    return &collector->status;
}

void collector_on_refused(struct collector *collector, uint64_t node, const char *reason) {
    peer_refusal_set(&registry_get_or_create(collector->registry, node)->refuses, reason);
    if (strncmp(collector->refusal, reason, sizeof collector->refusal - 1) != 0) {
        snprintf(collector->refusal, sizeof collector->refusal, "%s", reason);
        say_error("refused by a peer", "node=%" PRIu64 " reason=%s", node, reason);
    }
}

/* --- shards and nodes ------------------------------------------------------------------------- */

static enum shard_fault fault_of(const struct collector *collector, unsigned shard,
                                 const struct status_shard *status) {
    const struct shard *replica = shards_get(collector->shards, shard);
    if (shard_is_quarantined(replica)) {
        bool is_stuck =
            shard_is_halted(replica) && group_is_last_resort(replica->group, clock_monotonic_ms());
        if (is_stuck || (status->leader == 0 && status->successor == 0)) {
            return SHARD_NO_LEADER;
        }
        return SHARD_QUARANTINED;
    }
    if (group_is_installing(shards_group(collector->shards, shard)) ||
        shards_get(collector->shards, shard)->is_replacing || status->snapshot.receiving) {
        return SHARD_INSTALLING;
    }
    /* A replica that does not vote never campaigns, so it remembers a leader that is gone. A read
     * replica remains useful without a leader until its state is stale. */
    bool needs_leader = status->role == STATUS_STANDBY ||
                        (status->role == STATUS_READER && status->staleness_ms >= STATUS_STALE_MS);
    bool is_gone = needs_leader && group_leader_is_silent(replica->group, clock_monotonic_ms());
    if (is_gone || (status->leader == 0 && status->successor == 0)) {
        return SHARD_NO_LEADER;
    }
    return status->staleness_ms >= STATUS_STALE_MS ? SHARD_BEHIND : SHARD_HEALTHY;
}

/* Non-voting replicas remember a leader that is gone, so their reports are ignored. */
static bool reaches_leader(const struct node_info *peer, unsigned shard) {
    const struct shard_info *info = node_info_shard(peer, shard);
    const struct link_info *link = node_info_link(peer, info->leader);
    return info->leads || (link != NULL && link->is_up &&
                           (strcmp(info->role, status_role_name(STATUS_FOLLOWER)) == 0 ||
                            strcmp(info->role, status_role_name(STATUS_NONE)) == 0));
}

/* Peers need some time to notice that a leader has failed, so earlier reports are ignored. */
static bool peer_reaches_leader(const struct collector *collector, unsigned shard) {
    const struct config *config = collector->local->config;
    uint64_t leader_known_ms = collector->leader_known_ms[shard];
    uint64_t since_ms =
        leader_known_ms == 0 ? 0 : leader_known_ms + FAILOVER_MS + 4 * config->election_ms;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        uint64_t id = config->nodes[i].id;
        const struct node_info *report = registry_get(collector->registry, id)->heard_ms >= since_ms
                                             ? registry_report(collector->registry, id)
                                             : NULL;
        if (report != NULL && reaches_leader(report, shard)) {
            return true;
        }
    }
    return false;
}

static bool is_behind_a_peer(const struct collector *collector, unsigned shard, uint64_t applied) {
    const struct config *config = collector->local->config;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        const struct node_info *report = registry_report(collector->registry, config->nodes[i].id);
        if (report != NULL && node_info_shard(report, shard)->applied > applied) {
            return true;
        }
    }
    return false;
}

static bool is_excluded(const struct collector *collector, unsigned shard,
                        const struct status_shard *status) {
    const struct group *group = shards_group(collector->shards, shard);
    if (status->fault == SHARD_QUARANTINED) {
        return (status->role != STATUS_READER && group_awaits_rebuild(group)) ||
               (status->role == STATUS_FOLLOWER && group_declines_entries(group));
    }
    if (status->fault == SHARD_BEHIND) {
        return is_behind_a_peer(collector, shard, status->state.applied_index);
    }
    return status->fault == SHARD_NO_LEADER && status->role != STATUS_LEADER &&
           peer_reaches_leader(collector, shard);
}

static bool is_recently_created(const struct status_shard *shard, uint64_t now_ms) {
    return shard->created_ms != 0 && now_ms < shard->created_ms + STATUS_NEW_SHARD_MS;
}

static enum status_role role_of(enum group_role role, bool votes, bool is_reader) {
    switch (role) {
    case GROUP_LEADER:
        return STATUS_LEADER;
    case GROUP_CANDIDATE:
        return STATUS_CANDIDATE;
    case GROUP_FOLLOWER:
        break;
    }
    return votes ? STATUS_FOLLOWER : is_reader ? STATUS_READER : STATUS_STANDBY;
}

static void gather_members(const struct collector *collector, const struct group *group,
                           struct status_shard *to) {
    struct group_server servers[LIMIT_NODES];
    bool votes = false;
    to->voters = 0;
    to->n_members = group_servers(group, servers);
    for (unsigned i = 0; i < to->n_members; i++) {
        uint64_t id = servers[i].id;
        bool is_self = id == collector->local->id;
        to->members[i].id = (uint32_t)id;
        to->members[i].is_voter = servers[i].voter;
        to->members[i].is_reader = !servers[i].voter && registry_is_reader(collector->registry, id);
        to->members[i].is_spare = !servers[i].voter && !to->members[i].is_reader &&
                                  locator_map(collector->locator)->is_enabled &&
                                  group == shards_group(collector->shards, 0);
        to->members[i].match = is_self ? to->last : group_match_index(group, id);
        to->voters += servers[i].voter ? 1 : 0;
        votes = votes || (is_self && servers[i].voter);
    }
    to->role =
        role_of(group_role(group), votes, collector->local->config->role == CONFIG_ROLE_READER);
}

/* Overrides what an outdated or incomplete local replica believes. */
static void gather_remote(const struct collector *collector, unsigned shard,
                          struct status_shard *to) {
    const struct announcement *latest = locator_announcement(collector->locator, shard);
    bool is_member = announcement_has(latest, collector->local->id, false);
    to->role = is_member ? STATUS_STANDBY : STATUS_NONE;
    to->leader = locator_leader(collector->locator, shard);
    to->term = latest->term;
    to->commit = latest->commit;
    to->is_changing = latest->is_changing;
    to->n_members = latest->n_members;
    to->voters = 0;
    for (unsigned i = 0; i < latest->n_members; i++) {
        uint32_t id = latest->members[i].id;
        bool votes = latest->members[i].votes;
        to->members[i] = (struct status_member){
            .id = id,
            .is_voter = votes,
            .is_reader = !votes && registry_is_reader(collector->registry, id)};
        to->voters += votes ? 1 : 0;
    }
    to->state = is_member ? to->state : (struct machine_state){0};
    to->apply_lag = 0;
    to->knows_time = false;
    to->has_staleness = false;
    to->staleness_ms = 0;
    /* A leader that resigns announces this before its successor announces itself. */
    bool awaits_successor = clock_monotonic_ms() < latest->successor_until_ms;
    to->fault = to->leader == 0 && !awaits_successor ? SHARD_NO_LEADER : SHARD_HEALTHY;
}

static void gather_shard(struct collector *collector, unsigned i, uint64_t now_ms) {
    struct status_shard *to = &collector->status.shards[i];
    const struct group *group = shards_group(collector->shards, i);
    const struct shard *shard = shards_get(collector->shards, i);
    uint64_t fresh_ms = router_fresh_ms(collector->router, i);
    uint64_t begun_ms = to->created_ms != 0 ? to->created_ms : collector->local->started_ms;
    uint64_t since_ms = fresh_ms > 0 ? fresh_ms : begun_ms;
    to->leader = group_leadership(group, now_ms).leader;
    to->successor = group_successor(group, now_ms);
    to->term = group_term(group);
    to->commit = group_commit_index(group);
    to->last = group_last_index(group);
    to->elections = group_elections(group);
    to->leader_changes = locator_leader_changes(collector->locator, i);
    to->is_changing = group_has_pending_config(group);
    gather_members(collector, group, to);
    to->state = shard->state;
    to->apply_lag = to->commit > to->state.applied_index ? to->commit - to->state.applied_index : 0;
    to->stats = shard->stats;
    to->knows_time = shard_knows_time(shard);
    to->clock_offset_ms = (int64_t)(shard_time_ms(shard) - clock_wall_ms());
    to->has_staleness = fresh_ms > 0;
    to->staleness_ms = now_ms > since_ms ? now_ms - since_ms : 0;
    to->database_bytes = shard->room.file_bytes;
    to->wal_bytes = shard->room.wal_bytes;
    to->feed_entries = feed_index(collector->feed, i) - feed_oldest_of_all(collector->feed, i);
    to->snapshot = snapshot_streams_progress(collector->streams, (uint16_t)i);
    to->fault = fault_of(collector, i, to);
    if (locator_is_remote(collector->locator, i)) {
        gather_remote(collector, i, to);
    }
    if (is_recently_created(to, now_ms) && !shard_is_quarantined(shard)) {
        to->fault = SHARD_HEALTHY; /* or each split would make all nodes unready */
    }
    if (to->fault != SHARD_NO_LEADER) {
        collector->leader_known_ms[i] = now_ms;
    }
    to->is_excluded = is_excluded(collector, i, to);
}

static void gather_shards(struct collector *collector, struct status *to, uint64_t now_ms) {
    for (unsigned i = to->n_shards; i < shards_count(collector->shards); i++) {
        to->shards[i].created_ms = i >= shards_slots(collector->shards)->n_bootstrap_shards
                                       ? splitter_split_ms(collector->splitter, i)
                                       : 0;
    }
    to->n_shards = shards_count(collector->shards);
    to->shards_young = 0;
    to->clock_error_ms = 0;
    for (unsigned i = 0; i < to->n_shards; i++) {
        gather_shard(collector, i, now_ms);
        int64_t lag_ms = shard_time_lag_ms(shards_get(collector->shards, i));
        uint64_t error_ms = (uint64_t)(lag_ms < 0 ? -lag_ms : lag_ms);
        to->clock_error_ms = error_ms > to->clock_error_ms ? error_ms : to->clock_error_ms;
        to->shards_young += is_recently_created(&to->shards[i], now_ms);
    }
}

static uint64_t split_known_ms(const struct collector *collector, unsigned child, uint64_t now_ms) {
    uint64_t planned_ms = splitter_planned_ms(collector->splitter, child);
    if (planned_ms != 0) {
        return planned_ms;
    }
    if (child >= shards_count(collector->shards)) {
        return now_ms; /* the next tick notes it */
    }
    uint64_t created_ms = collector->status.shards[child].created_ms;
    return created_ms != 0 ? created_ms : collector->local->started_ms;
}

static void gather_splits(const struct collector *collector, struct status *to, uint64_t now_ms) {
    const struct split *open = slot_map_unsettled_split(shards_slots(collector->shards));
    to->splits =
        shards_count(collector->shards) - shards_slots(collector->shards)->n_bootstrap_shards;
    to->split_child = open != NULL ? slot_map_newest(shards_slots(collector->shards)) : 0;
    to->split_parent = open != NULL ? open->parent : 0;
    uint64_t known_ms = open != NULL ? split_known_ms(collector, to->split_child, now_ms) : now_ms;
    to->split_age_ms = now_ms > known_ms ? now_ms - known_ms : 0;
}

static void gather_placement(const struct collector *collector, struct status *to) {
    const struct placement *map = locator_map(collector->locator);
    const struct shard_set moving = placement_moving_shards(map);
    snprintf(to->zone, sizeof to->zone, "%s", collector->local->config->zone);
    to->replicas = placement_replicas(map);
    to->shards_held = locator_count_local(collector->locator);
    to->shards_moving = map->is_enabled ? shard_set_count(&moving) : 0;
    to->shards_short = map->is_enabled ? placement_under_replicated(map, PLACEMENT_UP) : 0;
}

static bool is_leaving(const struct collector *collector, uint64_t id) {
    const struct group *root = shards_group(collector->shards, 0);
    return member_marks(root, id).is_leaving ||
           (group_leader(root) != 0 && member_presence(root, id) == ABSENT);
}

static void gather_nodes(struct collector *collector) {
    const struct config *config = collector->local->config;
    collector->status.n_nodes = config->n_nodes;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        struct status_node *to = &collector->status.nodes[i];
        uint32_t id = config->nodes[i].id;
        bool is_self = id == config->node_id;
        const struct peer_record *peer = registry_get(collector->registry, id);
        const char *release = is_self ? release_name() : peer->handshake.release;
        to->id = id;
        to->client = config->nodes[i].client;
        to->peer = config->nodes[i].peer;
        to->is_reader = registry_is_reader(collector->registry, id);
        to->is_leaving = is_leaving(collector, id);
        const struct placement_node *placed = placement_find(locator_map(collector->locator), id);
        to->is_draining = placed != NULL && placed->fate != PLACEMENT_STAYS;
        to->connected = is_self || registry_is_connected(collector->registry, id);
        to->queued_bytes =
            is_self ? 0 : peers_queued_bytes(registry_peers(collector->registry), id);
        to->is_blank = is_self ? collector->local->identity.cluster_id == 0
                               : peer->has_handshake && peer->handshake.cluster_id == 0;
        snprintf(to->release, sizeof to->release, "%s", release);
        memcpy(to->console, peer->console, sizeof to->console);
        if (is_self) {
            health_console_url(config, to->console);
        }
    }
}

/* Whether the node is fit to serve. */
static void gather_phase(const struct collector *collector, struct status *to) {
    bool lacks_something = !collector->local->is_started;
    to->is_stopping = collector->local->is_stopping;
    to->is_joining = !collector->local->is_started;
    to->is_not_member =
        collector->local->is_started && !shard_is_halted(shards_get(collector->shards, 0)) &&
        member_presence(shards_group(collector->shards, 0), collector->local->id) == ABSENT;
    for (unsigned i = 0; i < to->n_shards; i++) {
        lacks_something = lacks_something || to->shards[i].fault == SHARD_NO_LEADER;
    }
    snprintf(to->refusal, sizeof to->refusal, "%s", lacks_something ? collector->refusal : "");
}

/* Describes the membership change that was requested, or that shard 0 has recorded. */
static void write_change(const struct collector *collector, char text[STATUS_CHANGE_SIZE]) {
    static const char *const words[] = {[CLUSTER_ADD] = "add",
                                        [CLUSTER_REMOVE] = "remove",
                                        [CLUSTER_REPLACE] = "replace",
                                        [CLUSTER_DRAIN] = "drain"};
    const struct change_request *change = changes_current(collector->changes);
    enum cluster_change kind = change->kind;
    uint64_t node = change->node;
    for (unsigned i = 0; i < collector->local->config->n_nodes && kind == CLUSTER_CHANGE_NONE;
         i++) {
        node = collector->local->config->nodes[i].id;
        kind = member_marks(shards_group(collector->shards, 0), node).is_leaving ? CLUSTER_REMOVE
                                                                                 : kind;
    }
    text[0] = '\0';
    if (kind != CLUSTER_CHANGE_NONE) {
        snprintf(text, STATUS_CHANGE_SIZE, "%s %" PRIu64, words[kind], node);
    }
}

struct status *collector_refresh(struct collector *collector) {
    struct status *to = &collector->status;
    to->taken_ms = clock_monotonic_ms();
    to->uptime_ms = to->taken_ms - collector->local->started_ms;
    snprintf(to->cluster, sizeof to->cluster, "%s", collector->local->config->cluster);
    to->cluster_id = collector->local->identity.cluster_id;
    to->origin = collector->local->origin;
    to->node_id = collector->local->id;
    write_change(collector, to->order);
    gather_nodes(collector);
    gather_shards(collector, to, to->taken_ms);
    gather_splits(collector, to, to->taken_ms);
    gather_placement(collector, to);
    gather_phase(collector, to);
    return to;
}

/* --- projects --------------------------------------------------------------------------------- */

static void forget_projects(struct collector *collector, unsigned shard) {
    mem_free(collector->largest_projects[shard]);
    collector->largest_projects[shard] = NULL;
    collector->scanned_ms[shard] = 0;
}

static void scan_step(struct collector *collector, struct machine_top *top);

static void on_scan_step(struct job *job) {
    struct collector *collector = job->data;
    struct machine_top *top = job->top;
    unsigned shard = job->shard;
    job->top = NULL;
    job_free(job);
    collector->is_scanning[shard] = false;
    if (collector->local->is_closing || !shard_is_ready(shards_get(collector->shards, shard))) {
        mem_free(top);
        return;
    }
    if (!top->done) {
        scan_step(collector, top);
        return;
    }
    mem_free(collector->largest_projects[shard]);
    collector->largest_projects[shard] = top;
}

static void scan_step(struct collector *collector, struct machine_top *top) {
    struct job *job = job_new(JOB_TOP_PROJECTS, top->shard, on_scan_step, collector);
    job->top = top;
    collector->is_scanning[top->shard] = true;
    workers_submit(shards_workers(collector->shards), job);
}

/* Only the leader reports a shard's projects, so that they are not counted twice. */
static void start_scans(struct collector *collector, uint64_t now_ms) {
    for (unsigned i = 0; i < shards_count(collector->shards); i++) {
        if (!shards_is_leader(collector->shards, i)) {
            forget_projects(collector, i);
            continue;
        }
        bool due = collector->scanned_ms[i] == 0 || now_ms >= collector->scanned_ms[i] + SCAN_MS;
        if (due && !collector->is_scanning[i] && shard_is_ready(shards_get(collector->shards, i))) {
            struct machine_top *top = mem_zalloc(1, sizeof *top);
            top->shard = i;
            top->most = collector->local->config->metrics_projects;
            collector->scanned_ms[i] = now_ms;
            scan_step(collector, top);
        }
    }
}

void collector_scan_projects(struct collector *collector, uint64_t now_ms) {
    if (collector->local->is_started) {
        start_scans(collector, now_ms);
    }
    struct machine_top *all = &collector->status.top;
    all->most = collector->local->config->metrics_projects;
    all->n = 0;
    for (unsigned i = 0; i < shards_count(collector->shards); i++) {
        const struct machine_top *top = collector->largest_projects[i];
        struct status_shard *shard = &collector->status.shards[i];
        shard->has_projects = top != NULL;
        if (top == NULL) {
            continue;
        }
        shard->projects = top->projects;
        shard->projects_near_quota = top->near_quota;
        for (unsigned k = 0; k < top->n; k++) {
            machine_top_add(all, &top->entries[k]);
        }
    }
}

void collector_rank_memory(struct collector *collector, const struct memory_ledger *ledger) {
    struct memory_holders *holders = &collector->status.memory_holders;
    holders->n = 0;
    HASH_EACH(struct memory_account, account, &ledger->accounts, node) {
        if (account->total_bytes > MEMORY_LITTLE_BYTES && account->name_size > 0) {
            memory_holders_add(holders, slice_make(account->name, account->name_size),
                               account->total_bytes);
        }
    }
    for (unsigned i = 0; i < shards_count(collector->shards); i++) {
        const struct machine_top *top = collector->largest_projects[i];
        if (top != NULL && top->once_payer.used_bytes > MEMORY_LITTLE_BYTES) {
            memory_holders_add(holders, slice_make(top->once_payer.name, top->once_payer.name_size),
                               top->once_payer.used_bytes);
        }
    }
}
