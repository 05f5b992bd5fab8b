/* Gathers what this node tells of itself: see node/sessions/status.h. */
#include <stdio.h>
#include <sys/resource.h>
#include <time.h>

#include "node/process/release.h"
#include "node/process/slow_steps.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "node/sessions/readiness.h"

/* --- shards ----------------------------------------------------------------------------------- */

static enum shard_fault fault_of(const struct server *server, unsigned shard,
                                 const struct status_shard *status) {
    if (group_is_installing(server->groups[shard]) || server->shards[shard].receiving_job ||
        status->snapshot.receiving) {
        return SHARD_INSTALLING;
    }
    if (status->leader == 0 && status->successor == 0) {
        return SHARD_NO_LEADER;
    }
    return status->staleness_ms >= STATUS_STALE_MS ? SHARD_BEHIND : SHARD_FINE;
}

static bool is_young(const struct status_shard *shard, uint64_t now_ms) {
    return shard->born_ms != 0 && now_ms < shard->born_ms + STATUS_YOUNG_MS;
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

static void gather_members(const struct server *server, const struct group *group,
                           struct status_shard *to) {
    struct group_server servers[LIMIT_NODES];
    bool votes = false;
    to->voters = 0;
    to->n_members = group_servers(group, servers);
    for (unsigned i = 0; i < to->n_members; i++) {
        uint64_t id = servers[i].id;
        bool is_self = id == server->config->node_id;
        to->members[i].id = (uint32_t)id;
        to->members[i].is_voter = servers[i].voter;
        to->members[i].is_reader = !servers[i].voter && server_is_reader(server, id);
        to->members[i].is_spare = !servers[i].voter && !to->members[i].is_reader &&
                                  server->places.is_placed && group == server->groups[0];
        to->members[i].match = is_self ? to->last : group_match(group, id);
        to->voters += servers[i].voter ? 1 : 0;
        votes = votes || (is_self && servers[i].voter);
    }
    to->role = role_of(group_role(group), votes, server->config->role == CONFIG_ROLE_READER);
}

/* In the place of what an old or unfinished replica here takes for true. */
static void gather_far(const struct server *server, unsigned shard, struct status_shard *to) {
    const struct server_lead *lead = &server->places.leads[shard];
    bool is_member = server_lead_has(lead, server->config->node_id, false);
    to->role = is_member ? STATUS_STANDBY : STATUS_NONE;
    to->leader = server_leader_of(server, shard);
    to->term = lead->term;
    to->commit = lead->commit;
    to->is_changing = lead->is_changing;
    to->n_members = lead->n_members;
    to->voters = 0;
    for (unsigned i = 0; i < lead->n_members; i++) {
        uint32_t id = lead->members[i].id;
        bool votes = lead->members[i].votes;
        to->members[i] = (struct status_member){
            .id = id, .is_voter = votes, .is_reader = !votes && server_is_reader(server, id)};
        to->voters += votes ? 1 : 0;
    }
    to->state = is_member ? to->state : (struct machine_state){0};
    to->apply_lag = 0;
    to->knows_time = false;
    to->has_staleness = false;
    to->staleness_ms = 0;
    /* A leader that resigns announces this before its successor announces itself. */
    bool awaits_successor = server_now(NULL) < lead->successor_until_ms;
    to->fault = to->leader == 0 && !awaits_successor ? SHARD_NO_LEADER : SHARD_FINE;
}

static void gather_shard(struct server *server, unsigned i, uint64_t now_ms) {
    struct status_shard *to = &server->status.shards[i];
    const struct group *group = server->groups[i];
    const struct shard *shard = &server->shards[i];
    uint64_t fresh_ms = router_fresh_ms(server->router, i);
    uint64_t begun_ms = to->born_ms != 0 ? to->born_ms : server->started_ms;
    uint64_t since_ms = fresh_ms > 0 ? fresh_ms : begun_ms;
    to->leader = group_leader(group);
    to->successor = group_successor(group, now_ms);
    to->term = group_term(group);
    to->commit = group_commit(group);
    to->last = group_last(group);
    to->elections = group_elections(group);
    to->is_changing = group_is_changing(group);
    gather_members(server, group, to);
    to->state = shard->state;
    to->apply_lag = to->commit > to->state.applied_index ? to->commit - to->state.applied_index : 0;
    to->stats = shard->stats;
    to->knows_time = shard_knows_time(shard);
    to->clock_offset_ms = (int64_t)(shard_time_ms(shard) - server_wall(server));
    to->has_staleness = fresh_ms > 0;
    to->staleness_ms = now_ms > since_ms ? now_ms - since_ms : 0;
    to->database_bytes = shard->room.file_bytes;
    to->wal_bytes = shard->room.wal_bytes;
    to->feed_entries = feed_index(server->feed, i) - feed_oldest_of_all(server->feed, i);
    to->snapshot = snapshot_streams_progress(server->streams, (uint16_t)i);
    to->fault = fault_of(server, i, to);
    if (server_is_far(server, i)) {
        gather_far(server, i, to);
    }
    if (is_young(to, now_ms)) {
        to->fault = SHARD_FINE; /* else each split would take all nodes from a load balancer */
    }
}

static void gather_shards(struct server *server, struct status *to, uint64_t now_ms) {
    for (unsigned i = to->n_shards; i < server->n_shards; i++) {
        to->shards[i].born_ms = i >= server->slots.n_founded ? server->splits.changed_ms[i] : 0;
    }
    to->n_shards = server->n_shards;
    to->shards_young = 0;
    for (unsigned i = 0; i < to->n_shards; i++) {
        gather_shard(server, i, now_ms);
        to->shards_young += is_young(&to->shards[i], now_ms);
    }
}

static uint64_t split_known_ms(const struct server *server, unsigned child, uint64_t now_ms) {
    if (server->splits.planned == child) {
        return server->splits.planned_ms;
    }
    if (child >= server->n_shards) {
        return now_ms; /* the next tick notes it */
    }
    uint64_t born_ms = server->status.shards[child].born_ms;
    return born_ms != 0 ? born_ms : server->started_ms;
}

static void gather_splits(const struct server *server, struct status *to, uint64_t now_ms) {
    const struct split *open = slot_map_open_split(&server->slots);
    to->splits = server->n_shards - server->slots.n_founded;
    to->split_child = open != NULL ? slot_map_newest(&server->slots) : 0;
    to->split_parent = open != NULL ? open->parent : 0;
    uint64_t known_ms = open != NULL ? split_known_ms(server, to->split_child, now_ms) : now_ms;
    to->split_age_ms = now_ms > known_ms ? now_ms - known_ms : 0;
}

static unsigned count_short(const struct placement *map) {
    unsigned there[LIMIT_SHARDS] = {0};
    unsigned wanted = placement_wanted(map);
    unsigned n = 0;
    for (unsigned i = 0; i < map->n_nodes; i++) {
        SHARD_SET_EACH (k, &map->nodes[i].votes) {
            there[k] += map->nodes[i].health == PLACEMENT_UP;
        }
    }
    for (unsigned k = 0; k < map->n_shards; k++) {
        n += there[k] < wanted ? 1 : 0;
    }
    return n;
}

static void gather_places(const struct server *server, struct status *to) {
    const struct server_places *places = &server->places;
    const struct shard_set moving = placement_moving(&places->map);
    snprintf(to->zone, sizeof to->zone, "%s", server->config->zone);
    to->replicas = server_replicas(server);
    to->shards_held = to->n_shards - shard_set_count(&places->far);
    to->shards_moving = places->is_placed ? shard_set_count(&moving) : 0;
    to->shards_short = places->is_placed ? count_short(&places->map) : 0;
}

/* --- the node --------------------------------------------------------------------------------- */

static void gather_nodes(struct server *server) {
    const struct config *config = server->config;
    server->status.n_nodes = config->n_nodes;
    for (unsigned i = 0; i < config->n_nodes; i++) {
        struct status_node *to = &server->status.nodes[i];
        uint32_t id = config->nodes[i].id;
        bool is_self = id == config->node_id;
        const struct server_peer *seen = server_seen(server, id);
        const char *release = is_self ? release_name() : seen != NULL ? seen->release : "";
        to->id = id;
        to->client = config->nodes[i].client;
        to->peer = config->nodes[i].peer;
        to->is_reader = server_is_reader(server, id);
        to->connected = is_self || peers_is_up(server->peers, id);
        to->queued_bytes = is_self ? 0 : peers_queued_bytes(server->peers, id);
        to->is_blank =
            is_self ? server->identity.cluster_id == 0 : seen != NULL && seen->cluster_id == 0;
        snprintf(to->release, sizeof to->release, "%s", release);
        server_write_console(server, id, to->console);
    }
}

static uint64_t expiry_of(const struct tls_keys *keys) {
    int64_t expiry_s = keys != NULL ? tls_keys_expiry_s(keys) : 0;
    return expiry_s > 0 ? (uint64_t)expiry_s : 0;
}

static void gather_clients(const struct server *server, struct status *to) {
    const struct session_host *host = &server->sessions;
    to->port = listener_port(server->listener);
    to->connections = host->n_sessions;
    to->connections_max = server->config->max_connections;
    to->operations = host->n_operations;
    to->input_bytes = host->input_bytes;
    to->reply_bytes = host->reply_bytes;
    to->clients = host->stats;
    to->bounds = host->bounds;
    to->logins = *logins_stats(server->logins);
    to->logins.counts[LOGIN_CERTIFICATE][LOGIN_WRONG] = host->stats.bad_certificates;
    to->routed = router_stats(server->router);
    to->inflight_max_bytes = server->config->max_memory_inflight;
    to->clients_certificate_s = expiry_of(server->tls.clients);
    to->peers_certificate_s = expiry_of(server->tls.peers);
}

static void gather_resources(const struct server *server, struct status *to) {
    struct rusage usage = {0};
    (void)getrusage(RUSAGE_SELF, &usage);
    to->memory = server->memory;
    to->resident_peak_bytes = (uint64_t)usage.ru_maxrss * 1024;
    to->slow_loop_steps = slow_steps_count(SLOW_STEP_LOOP);
    to->slow_worker_steps = slow_steps_count(SLOW_STEP_WORKER);
    to->feed_bytes = feed_bytes(server->feed);
    to->log = log_stats(server->log);
    to->log_has_space = log_has_space(server->log);
    to->disk_is_low = server->disk.low || !to->log_has_space;
    to->disk_free_bytes = server->disk.free;
    to->disk_total_bytes = server->disk.total;
    to->disk_reserve_bytes = server->config->min_free_disk;
}

/* Whether the node is fit to serve. */
static void gather_life(const struct server *server, struct status *to) {
    bool lacks_something = !server->started;
    to->is_stopping = server->stopping;
    to->is_joining = !server->started;
    to->is_unadded =
        server->started && server_presence_of(server->groups[0], server->config->node_id) == ABSENT;
    for (unsigned i = 0; i < to->n_shards; i++) {
        lacks_something = lacks_something || to->shards[i].fault == SHARD_NO_LEADER;
    }
    snprintf(to->refusal, sizeof to->refusal, "%s", lacks_something ? server->members.refusal : "");
}

/* What is to become of a member, by a command or as shard 0 has noted it down. */
static void write_change(const struct server *server, char text[STATUS_CHANGE_SIZE]) {
    static const char *const words[] = {[CLUSTER_ADD] = "add",
                                        [CLUSTER_REMOVE] = "remove",
                                        [CLUSTER_REPLACE] = "replace",
                                        [CLUSTER_DRAIN] = "drain"};
    const struct server_change *change = &server->members.change;
    enum cluster_change kind = change->kind;
    uint64_t node = change->node;
    for (unsigned i = 0; i < server->config->n_nodes && kind == CLUSTER_CHANGE_NONE; i++) {
        node = server->config->nodes[i].id;
        kind = server_is_leaving(server, node) ? CLUSTER_REMOVE : kind;
    }
    text[0] = '\0';
    if (kind != CLUSTER_CHANGE_NONE) {
        snprintf(text, STATUS_CHANGE_SIZE, "%s %llu", words[kind], (unsigned long long)node);
    }
}

const struct status *server_status(void *data) {
    struct server *server = data;
    struct status *to = &server->status;
    uint64_t now_ms = server_now(server);
    to->taken_ms = now_ms;
    to->uptime_ms = now_ms - server->started_ms;
    snprintf(to->cluster, sizeof to->cluster, "%s", server->config->cluster);
    to->cluster_id = server->identity.cluster_id;
    to->node_id = server->config->node_id;
    to->level = server_level(server);
    to->is_bootstrapping = server_level_is_bootstrapping(server);
    to->is_level_unsure = to->is_bootstrapping || server_level_is_unsure(server);
    to->level_newest = release_level();
    to->level_rises_ms = server_level_rises_ms(server);
    write_change(server, to->order);
    gather_clients(server, to);
    gather_resources(server, to);
    gather_nodes(server);
    gather_shards(server, to, now_ms);
    gather_splits(server, to, now_ms);
    gather_places(server, to);
    server_proved_backup_status(server, to);
    gather_life(server, to);
    server_archive_status(server, to);
    return to;
}

/* --- for a service manager -------------------------------------------------------------------- */

/* One line: the reasons for not being ready, or what it does. */
static void describe(const struct server *server, char *text, size_t size) {
    if (readiness_is_ready(&server->status)) {
        snprintf(text, size, "serves; leads %u of %u shards", server_leads(server),
                 server->n_shards);
        return;
    }
    struct buffer reasons = {0};
    readiness_write_text(&server->status, true, &reasons);
    size_t length = reasons.size > 0 ? reasons.size - 1 : 0; /* without the last line feed */
    for (size_t i = 0; i < length; i++) {
        reasons.data[i] = reasons.data[i] == '\n' ? ';' : reasons.data[i];
    }
    snprintf(text, size, "%.*s", (int)length, (const char *)reasons.data);
    buffer_free(&reasons);
}

void server_notify(struct server *server, uint64_t now_ms) {
    char status[NOTIFY_STATUS_SIZE];
    if (server->notify.fd >= 0) {
        describe(server, status, sizeof status);
        /* Restored nodes may be started one after another, each waiting for systemctl. */
        notify_tick(&server->notify, now_ms, server->started || server_is_restoring(server),
                    status);
    }
}

void server_notify_reloading(struct server *server) {
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    notify_reloading(&server->notify,
                     (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000);
}
