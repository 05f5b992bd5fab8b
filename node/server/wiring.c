/* Connects the ports of the Raft groups, the replicas, the router and the transport. */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "node/backup/unarchived.h"
#include "node/cluster/relay/census.h"
#include "node/cluster/relay/subscriber_sync.h"
#include "node/disk/removal.h"
#include "node/router/forward.h"
#include "node/server/server_internal.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/shared/project_limits.h"
#include "os/clock.h"
#include "raft/core/messages.h"

uint64_t server_now(void *data) {
    (void)data;
    return clock_monotonic_ms();
}

uint64_t server_wall(void *data) {
    (void)data;
    return clock_wall_ms();
}

/* --- groups and replicas ---------------------------------------------------------------------- */

static bool port_send(void *data, uint64_t to, enum peer_priority priority,
                      const struct peer_message *message) {
    struct server *server = data;
    return registry_may_send(server->registry, to, message) &&
           peers_send(server->peers, to, priority, message);
}

static uint64_t port_queued_bytes(void *data, uint64_t to, enum peer_traffic traffic) {
    struct server *server = data;
    return peers_traffic_bytes(server->peers, to, traffic);
}

static uint64_t port_bulk_queued(void *data, uint64_t to, uint16_t group) {
    struct server *server = data;
    return peers_bulk_queued(server->peers, to, group);
}

static bool port_disk_low(void *data, unsigned group) {
    const struct server *server = data;
    (void)group;
    return disk_usage(server->disk)->is_low || !log_has_space(shards_log(server->shards));
}

static bool port_claim_disk_space(void *data, uint64_t bytes) {
    return disk_claim(((struct server *)data)->disk, bytes);
}

static void group_clock_port(void *data, unsigned group, struct group_clock *clock) {
    struct server *server = data;
    shard_clock(shards_get(server->shards, group), clock);
}

static bool port_peer_is_unfit(void *data, uint64_t node) {
    return fitness_peer_is_unfit(((struct server *)data)->fitness, node);
}

static unsigned port_peer_revision(void *data, uint64_t node) {
    return peers_revision(((struct server *)data)->peers, node);
}

static struct group_port group_port(struct server *server) {
    return (struct group_port){.data = server,
                               .send = port_send,
                               .queued_bytes = port_queued_bytes,
                               .bulk_queued = port_bulk_queued,
                               .disk_low = port_disk_low,
                               .reserve_disk_space = port_claim_disk_space,
                               .is_purge = machine_entry_is_purge,
                               .peer_is_unfit = port_peer_is_unfit,
                               .peer_revision = port_peer_revision,
                               .clock = group_clock_port};
}

struct sending {
    uv_loop_t *loop;
    struct snapshot_file *file;
};

static enum error_code read_snapshot(void *data, uint64_t offset, uint8_t *bytes, size_t size,
                                     struct error *error) {
    return snapshot_file_read(((struct sending *)data)->file, offset, bytes, size, error);
}

static void close_snapshot(void *data) {
    struct sending *sending = data;
    remove_snapshot_async(sending->loop, sending->file);
    mem_free(sending);
}

static bool shard_send_snapshot(void *data, unsigned shard, uint64_t to,
                                const struct snapshot_info *info, struct snapshot_file *file) {
    struct server *server = data;
    struct sending *sending = mem_alloc(sizeof *sending);
    *sending = (struct sending){.loop = server->local.loop, .file = file};
    struct snapshot_source source = {
        .data = sending, .read = read_snapshot, .close = close_snapshot};
    bool moves = locator_map(server->locator)->is_enabled &&
                 placement_assigns(locator_map(server->locator), shard, to) &&
                 member_presence(shards_group(server->shards, shard), to) == STANDBY;
    source.bytes_per_s = moves ? server->local.config->move_rate : 0;
    if (server->local.is_closing ||
        !splitter_may_send_snapshot(server->splitter, shard, info->index) ||
        !snapshot_streams_send(server->streams, to, (uint16_t)shard, &source, info)) {
        mem_free(sending);
        return false;
    }
    say_info("sending a snapshot", "shard=%u to=%" PRIu64 " index=%" PRIu64 " bytes=%" PRIu64,
             shard, to, info->index, info->size);
    return true;
}

static void shard_drop_snapshot(void *data, struct snapshot_file *file) {
    remove_snapshot_async(((struct server *)data)->local.loop, file);
}

static void shard_discard(void *data, const char *path) {
    const struct server *server = data;
    remove_shard_async(server->local.loop, path);
    disk_on_snapshot_discarded(server->disk, path);
}

/* Half of min_free_disk stays free for the log. */
static uint64_t shard_usable_disk_bytes(void *data) {
    const struct server *server = data;
    uint64_t reserve = server->local.config->min_free_disk / 2;
    return disk_usage(server->disk)->free_bytes > reserve
               ? disk_usage(server->disk)->free_bytes - reserve
               : 0;
}

static char *child_path(void *data, struct slice entry, struct slice config) {
    return splitter_child_path(((struct server *)data)->splitter, entry, config);
}

static bool splits_soon(void *data) {
    return splitter_is_imminent(((struct server *)data)->splitter);
}

static bool may_lead(void *data) {
    return fences_allow_leading(((struct server *)data)->fences);
}

static struct shard_port shard_port(struct server *server) {
    return (struct shard_port){.data = server,
                               .now_ms = server_now,
                               .wall_ms = server_wall,
                               .send_snapshot = shard_send_snapshot,
                               .drop_snapshot = shard_drop_snapshot,
                               .snapshot_space_bytes = shard_usable_disk_bytes,
                               .discard = shard_discard,
                               .child_path = child_path,
                               .may_lead = may_lead,
                               .splits_soon = splits_soon};
}

/* Splits do not raise the total size of the feeds beyond that of a few shards. */
static size_t feed_bytes_per_shard(const struct config *config, unsigned n_shards) {
    enum { FEW = 8 };
    uint64_t parts = config->shards > FEW ? config->shards : FEW;
    uint64_t bytes = config->feed_history * parts / (n_shards > parts ? n_shards : parts);
    uint64_t least = config->feed_history < 64 * KIB ? config->feed_history : 64 * KIB;
    return (size_t)(bytes > least ? bytes : least);
}

static void on_shard_added(void *data, unsigned shard) {
    const struct server *server = data;
    feed_add_shard(server->feed, feed_bytes_per_shard(server->local.config, shard + 1));
    feed_restart(server->feed, shard, shards_get(server->shards, shard)->state.applied_index);
    router_add_shard(server->router);
    if (server->relay != NULL) { /* at startup, relay_new() finds the shard */
        relay_add_shard(server->relay, shard);
    }
}

struct shards_port server_shards_port(struct server *server) {
    return (struct shards_port){group_port(server), shard_port(server), on_shard_added};
}

/* --- router ----------------------------------------------------------------------------------- */

static uint64_t router_link_epoch(void *data, uint64_t node) {
    struct server *server = data;
    return peers_epoch(server->peers, node);
}

static bool router_disk_low(void *data, unsigned shard) {
    struct server *server = data;
    (void)shard;
    return disk_usage(server->disk)->is_low;
}

static enum memory_level router_memory(void *data) {
    uint64_t used, max;
    return memory_monitor_level(((struct server *)data)->memory_monitor, &used, &max);
}

static bool router_is_spared(void *data, struct slice project, size_t size) {
    const struct session_host *host = &((struct server *)data)->sessions;
    uint64_t held =
        memory_ledger_held_in_total(&host->memory, project_limits_key(host->projects, project));
    return !memory_blame_refuses(&host->blame, MEMORY_NO_WRITES, held + size, true);
}

static void router_on_work(void *data, struct slice project, uint64_t index, uint64_t units) {
    meters_add(((struct server *)data)->sessions.meters, project, index, USAGE_WORK, units);
}

static void router_on_split(void *data, unsigned child, uint64_t index) {
    (void)splitter_record_split(((struct server *)data)->splitter, child, index);
}

static void router_broadcast(void *data, unsigned level, uint8_t type, struct slice header) {
    const struct server *server = data;
    registry_broadcast(server->registry, level, PEER_PRIORITY_URGENT, type, header);
}

struct router_port server_router_port(struct server *server) {
    return (struct router_port){.data = server,
                                .memory = router_memory,
                                .is_spared = router_is_spared,
                                .now_ms = server_now,
                                .send = port_send,
                                .broadcast = router_broadcast,
                                .link_epoch = router_link_epoch,
                                .queued_bytes = port_queued_bytes,
                                .on_split = router_on_split,
                                .on_work = router_on_work,
                                .disk_is_low = router_disk_low};
}

/* --- peers ------------------------------------------------------------------------------------ */

static bool receive_rebuild_request(struct server *server, uint64_t from, struct slice header) {
    struct rebuild_request request;
    if (!rebuild_request_decode(header, &request)) {
        return false;
    }
    if (healer_receive(server->healer, from, &request) &&
        server_claim_snapshot(server, request.shard, from, clock_monotonic_ms())) {
        shard_send_rebuild(shards_get(server->shards, request.shard), from, request.oldest.index);
    }
    return true;
}

/* Handles all but Raft and snapshot messages. Returns false if the message is malformed. */
static bool receive_other(struct server *server, uint64_t from, struct peer_message *message) {
    switch (message->type) {
    case PEER_MESSAGE_DIGEST:
        digests_receive(server->digests, from, message);
        return true;
    case PEER_MESSAGE_CHANGE:
        changes_receive(server->changes, from, message->header);
        return true;
    case PEER_MESSAGE_HEALTH:
        return server_receive_health(server, from, message->header);
    case PEER_MESSAGE_FITNESS:
        return fitness_receive(server->fitness, from, message->header);
    case PEER_MESSAGE_LOAD:
        return health_receive_load(server->health, from, message);
    case PEER_MESSAGE_LEADERS:
        return !server->local.is_started || locator_receive(server->locator, from, message->header);
    case PEER_MESSAGE_SPLITS:
        return splitter_receive(server->splitter, from, message->header);
    case PEER_MESSAGE_RESTORE:
        return restore_receive(server->restore, from, message->header);
    case PEER_MESSAGE_REBUILD:
        return receive_rebuild_request(server, from, message->header);
    case PEER_MESSAGE_FENCES:
        return fences_receive(server->fences, from, message->header);
    case PEER_MESSAGE_SURVEY:
        return participant_receive(server->participant, from, message->header);
    case PEER_MESSAGE_INVENTORY:
        return coordinator_receive(server->coordinator, from, message->header);
    case PEER_MESSAGE_CENSUS:
    case PEER_MESSAGE_CENSUS_REPLY:
        return census_receive(server->census, from, message);
    case PEER_MESSAGE_SUBSCRIBERS:
    case PEER_MESSAGE_SUBSCRIBERS_ACK:
        return subscriber_sync_receive(server->subscriber_sync, from, message);
    case PEER_MESSAGE_FOLLOW:
    case PEER_MESSAGE_EVENTS:
        return relay_receive(server->relay, from, message);
    default:
        return !server->local.is_started || router_receive(server->router, from, message);
    }
}

static bool accepts_raft_message(const struct server *server, uint64_t from,
                                 const struct peer_message *message) {
    bool claims_leadership =
        message->type == PEER_MESSAGE_APPEND || message->type == PEER_MESSAGE_PROBE ||
        message->type == PEER_MESSAGE_VOTE || message->type == PEER_MESSAGE_CONFLICT;
    return registry_may_receive(server->registry, from, message) &&
           (!claims_leadership || fences_allow_following(server->fences, from));
}

static void peers_message(void *data, uint64_t from, struct peer_message *message) {
    struct server *server = data;
    bool is_valid = true;
    if (server->local.is_closing || message->group >= shards_count(server->shards)) {
        peer_message_release(message);
        return;
    }
    if (message->type <= PEER_MESSAGE_RAFT_LAST && !accepts_raft_message(server, from, message)) {
        peer_message_release(message);
        return;
    }
    if (message->type <= PEER_MESSAGE_RAFT_LAST) {
        shards_set_active(server->shards, message->group, true);
        is_valid = group_receive(shards_group(server->shards, message->group), clock_monotonic_ms(),
                                 from, message);
    } else if (message->type >= PEER_MESSAGE_SNAPSHOT_FIRST &&
               message->type <= PEER_MESSAGE_SNAPSHOT_LAST) {
        snapshot_streams_receive(server->streams, from, message);
    } else {
        is_valid = receive_other(server, from, message);
        peer_message_release(message);
    }
    if (!is_valid) {
        say_warn("malformed message from a peer", "node=%" PRIu64 " type=%u shard=%u detail=%s",
                 from, message->type, message->group,
                 "the message was ignored; if this repeats, report a bug");
    }
}

static void peers_link_out(void *data, uint64_t node, bool up, uint64_t epoch) {
    struct server *server = data;
    say_info(up ? "link up" : "link down", "to=%" PRIu64 " epoch=%" PRIu64 " detail=%s", node,
             epoch, up ? "connected to this peer" : "disconnected from this peer");
    if (server->local.is_closing) {
        return;
    }
    if (!up) {
        snapshot_streams_link_lost(server->streams, node);
    } else {
        struct peer_record *peer = registry_get_or_create(server->registry, node);
        peer->was_connected = true;
        peer_refusal_set(&peer->refuses, "");
        registry_request_report(server->registry);
        fences_send(server->fences, node);
        locator_on_connected(server->locator);
        fitness_on_connected(server->fitness, node);
        for (unsigned i = 0; i < shards_count(server->shards); i++) {
            group_link_up(shards_group(server->shards, i), clock_monotonic_ms(), node);
        }
        join_retry(server->join);
    }
    router_on_link(server->router, node, up);
}

static void peers_link_in(void *data, uint64_t node, bool up, uint64_t epoch) {
    struct server *server = data;
    (void)epoch;
    channel_index_forget(&server->sessions.remote_channels, node);
    if (!up && !server->local.is_closing) {
        struct peer_record *peer = registry_get_or_create(server->registry, node);
        peer_record_set_report(peer, (struct slice){0});
        peer->timer = (struct upgrade_timer){0};
        snapshot_streams_link_lost(server->streams, node);
    }
}

static void peers_gone(void *data, uint64_t node) {
    struct server *server = data;
    for (unsigned i = 0; i < shards_count(server->shards) && !server->local.is_closing; i++) {
        group_peer_gone(shards_group(server->shards, i), clock_monotonic_ms(), node);
    }
}

static bool check_fence(void *data, uint64_t node, uint64_t directory, struct error *error) {
    return fences_admit(((struct server *)data)->fences, node, directory, error);
}

static bool check_peer(void *data, uint64_t node, const struct peer_identity *identity,
                       struct error *error) {
    return check_fence(data, node, identity->incarnation, error) &&
           admission_check(((struct server *)data)->admission, node, identity, error);
}

static void peers_refused(void *data, uint64_t node, const char *reason) {
    collector_on_refused(((struct server *)data)->collector, node, reason);
    fences_on_refused(((struct server *)data)->fences, reason);
}

static void log_peer_event(void *data, enum peers_log_level level, const char *text) {
    (void)data;
    if (level == PEERS_LOG_WARNING) {
        say_warn("peer link", "what=%s", text);
    } else {
        say_debug("peer link", "what=%s", text);
    }
}

struct peers_callbacks server_peers_callbacks(struct server *server) {
    return (struct peers_callbacks){.data = server,
                                    .on_message = peers_message,
                                    .on_link_out = peers_link_out,
                                    .on_link_in = peers_link_in,
                                    .on_gone = peers_gone,
                                    .check_peer = check_peer,
                                    .check_unknown_peer = check_fence,
                                    .on_refused = peers_refused,
                                    .log = log_peer_event};
}

/* --- snapshots -------------------------------------------------------------------------------- */

static bool waits_for_archiver(const struct server *server, unsigned shard) {
    if (!locator_is_remote(server->locator, shard) || !archive_needs_log(server->archive, shard) ||
        shards_get(server->shards, shard)->recovery.step != RECOVERY_NONE) {
        return false;
    }
    const struct cluster_view *view = observer_capture(server->observer);
    const struct shard_set held = unarchived_delayed_snapshots(server->archive, view, view->self);
    return shard_set_has(&held, shard);
}

static bool snapshot_offer(void *data, uint64_t from, uint16_t group,
                           const struct snapshot_info *info, char *path, size_t path_size) {
    struct server *server = data;
    if (server->local.is_closing || !server->local.is_started ||
        group >= shards_count(server->shards) ||
        !shard_accepts_snapshot(shards_get(server->shards, group), info) ||
        waits_for_archiver(server, group) ||
        !healer_make_disk_space(server->healer, from, group, info->size)) {
        return false;
    }
    int length = snprintf(path, path_size, "%s.incoming", shards_path(server->shards, group).text);
    if (length < 0 || (size_t)length >= path_size) {
        return false;
    }
    disk_lend_reserve(server->disk, group, path);
    say_info("receiving a snapshot", "shard=%u from=%" PRIu64 " index=%" PRIu64 " bytes=%" PRIu64,
             group, from, info->index, info->size);
    return true;
}

static void snapshot_received(void *data, uint64_t from, uint16_t group,
                              const struct snapshot_info *info, const char *path) {
    struct server *server = data;
    shard_on_snapshot_received(shards_get(server->shards, group), from, info, path);
}

static void snapshot_failed(void *data, uint64_t from, uint16_t group, const char *reason) {
    struct server *server = data;
    disk_on_snapshot_lost(server->disk, group);
    shard_on_snapshot_lost(shards_get(server->shards, group));
    /* Released runbooks tell operators to search for this event name. */
    say_warn("a snapshot did not arrive", "shard=%u from=%" PRIu64 " reason=%s detail=%s", group,
             from, reason,
             "the snapshot transfer from the shard's leader failed; the leader retries if this "
             "replica still needs it");
}

static void snapshot_sent(void *data, uint64_t to, uint16_t group, enum error_code code,
                          const char *reason) {
    struct server *server = data;
    if (code != ERROR_NONE) {
        say_warn("cannot send a snapshot", "shard=%u to=%" PRIu64 " reason=%s detail=%s", group, to,
                 reason, "the transfer is retried if that node still needs it");
    }
    shard_on_snapshot_sent(shards_get(server->shards, group), to, code);
}

struct snapshot_callbacks server_snapshot_callbacks(struct server *server) {
    return (struct snapshot_callbacks){.data = server,
                                       .on_offer = snapshot_offer,
                                       .on_received = snapshot_received,
                                       .on_failed = snapshot_failed,
                                       .on_sent = snapshot_sent};
}
