/* The ports of the node's parts: who tells whom. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "node/process/logging.h"
#include "node/router/forward.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/disk.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "node/server/splits.h"
#include "os/fs.h"
#include "raft/core/messages.h"

/* --- groups ----------------------------------------------------------------------------------- */

static bool port_send(void *data, uint64_t to, enum peer_priority priority,
                      const struct peer_message *message) {
    struct server *server = data;
    return server_may_tell(server, to, message) && peers_send(server->peers, to, priority, message);
}

static uint64_t port_queued_bytes(void *data, uint64_t to) {
    struct server *server = data;
    return peers_queued_bytes(server->peers, to);
}

static uint64_t port_bulk_queued(void *data, uint64_t to, uint16_t group) {
    struct server *server = data;
    return peers_bulk_queued(server->peers, to, group);
}

static bool port_disk_low(void *data, unsigned group) {
    return server_disk_is_low(data, group);
}

static bool port_claim_room(void *data, uint64_t bytes) {
    return server_claim_room(data, bytes);
}

static void group_clock_port(void *data, unsigned group, struct group_clock *clock) {
    struct server *server = data;
    shard_clock(&server->shards[group], clock);
}

struct group_port server_group_port(struct server *server) {
    return (struct group_port){.data = server,
                               .send = port_send,
                               .queued_bytes = port_queued_bytes,
                               .bulk_queued = port_bulk_queued,
                               .disk_low = port_disk_low,
                               .claim_room = port_claim_room,
                               .is_purge = machine_entry_purges,
                               .clock = group_clock_port};
}

/* --- shards ----------------------------------------------------------------------------------- */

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
    server_remove_snapshot(sending->loop, sending->file);
    mem_free(sending);
}

static bool shard_send_snapshot(void *data, unsigned shard, uint64_t to,
                                const struct snapshot_info *info, struct snapshot_file *file) {
    struct server *server = data;
    struct sending *sending = mem_alloc(sizeof *sending);
    *sending = (struct sending){.loop = server->loop, .file = file};
    struct snapshot_source source = {
        .data = sending, .read = read_snapshot, .close = close_snapshot};
    bool moves = server->places.is_placed && server_is_mapped(server, shard, to) &&
                 server_presence_of(server->groups[shard], to) == STANDBY;
    source.bytes_per_s = moves ? server->config->move_rate : 0;
    if (server->closing || !server_may_send_state(server, shard, info->index) ||
        !snapshot_streams_send(server->streams, to, (uint16_t)shard, &source, info)) {
        mem_free(sending);
        return false;
    }
    say_info("sending a snapshot", "shard=%u to=%llu index=%llu bytes=%llu", shard,
             (unsigned long long)to, (unsigned long long)info->index,
             (unsigned long long)info->size);
    return true;
}

static void shard_drop_snapshot(void *data, struct snapshot_file *file) {
    server_remove_snapshot(((struct server *)data)->loop, file);
}

static void shard_discard(void *data, const char *path) {
    server_remove_shard_files(((struct server *)data)->loop, path);
}

/* Half of what writes are refused at stays free for the log. */
static uint64_t shard_room_bytes(void *data) {
    const struct server *server = data;
    uint64_t reserve = server->config->min_free_disk / 2;
    return server->disk.free > reserve ? server->disk.free - reserve : 0;
}

struct shard_port server_shard_port(struct server *server) {
    return (struct shard_port){.data = server,
                               .now_ms = server_now,
                               .wall_ms = server_wall,
                               .send_snapshot = shard_send_snapshot,
                               .drop_snapshot = shard_drop_snapshot,
                               .room_bytes = shard_room_bytes,
                               .discard = shard_discard,
                               .child_path = server_child_path,
                               .splits_soon = server_splits_soon};
}

/* --- router ----------------------------------------------------------------------------------- */

static uint64_t router_link_epoch(void *data, uint64_t node) {
    struct server *server = data;
    return peers_epoch(server->peers, node);
}

static bool router_disk_low(void *data, unsigned shard) {
    struct server *server = data;
    return server->disk.shard_low[shard];
}

static bool router_replies_full(void *data) {
    struct server *server = data;
    return server->sessions.reply_bytes > server->config->max_memory_inflight;
}

static enum memory_level router_memory(void *data) {
    uint64_t used, max;
    return server_memory_level(data, &used, &max);
}

static void router_on_split(void *data, unsigned child, uint64_t index) {
    (void)server_learn_split(data, child, index);
}

struct router_port server_router_port(struct server *server) {
    return (struct router_port){.data = server,
                                .memory = router_memory,
                                .now_ms = server_now,
                                .send = port_send,
                                .link_epoch = router_link_epoch,
                                .replies_are_full = router_replies_full,
                                .queued_bytes = port_queued_bytes,
                                .on_split = router_on_split,
                                .disk_is_low = router_disk_low};
}

/* --- peers ------------------------------------------------------------------------------------ */

static void drop_message(struct peer_message *message) {
    for (unsigned i = 0; i < message->n_attachments; i++) {
        payload_unref(message->attachments[i]);
    }
}

static void say_malformed(uint64_t from, const struct peer_message *message) {
    say_warn("malformed message from a peer", "node=%llu type=%u shard=%u",
             (unsigned long long)from, message->type, message->group);
}

/* What is neither consensus nor a snapshot. False: malformed. */
static bool receive_other(struct server *server, uint64_t from, struct peer_message *message) {
    switch (message->type) {
    case PEER_MESSAGE_DIGEST:
        server_receive_digest(server, from, message);
        return true;
    case PEER_MESSAGE_CHANGE:
        server_receive_change(server, from, message);
        return true;
    case PEER_MESSAGE_HEALTH:
        return server_receive_health(server, from, message);
    case PEER_MESSAGE_LOAD:
        return server_receive_load(server, from, message);
    case PEER_MESSAGE_LEADERS:
        return server_receive_leads(server, from, message);
    case PEER_MESSAGE_SPLITS:
        return server_receive_splits(server, message->header);
    case PEER_MESSAGE_RESTORE:
        return server_receive_restore(server, from, message->header);
    case PEER_MESSAGE_FOLLOW:
    case PEER_MESSAGE_EVENTS:
        return server_receive_feed(server, from, message);
    default:
        return !server->started || router_receive(server->router, from, message);
    }
}

static void peers_message(void *data, uint64_t from, struct peer_message *message) {
    struct server *server = data;
    bool sound = true;
    if (server->closing || message->group >= server->n_shards) {
        drop_message(message);
        return;
    }
    if (message->type <= PEER_MESSAGE_RAFT_LAST && !server_takes(server, from, message)) {
        drop_message(message);
        return;
    }
    if (message->type <= PEER_MESSAGE_RAFT_LAST) {
        shard_set_add(&server->present, message->group);
        sound = group_receive(server->groups[message->group], server_now(server), from, message);
    } else if (message->type >= PEER_MESSAGE_SNAPSHOT_FIRST &&
               message->type <= PEER_MESSAGE_SNAPSHOT_LAST) {
        snapshot_streams_receive(server->streams, from, message);
    } else {
        sound = receive_other(server, from, message);
        drop_message(message);
    }
    if (!sound) {
        say_malformed(from, message);
    }
}

static void peers_link_out(void *data, uint64_t node, bool up, uint64_t epoch) {
    struct server *server = data;
    say_info(up ? "link up" : "link down", "to=%llu epoch=%llu", (unsigned long long)node,
             (unsigned long long)epoch);
    if (server->closing) {
        return;
    }
    if (!up) {
        snapshot_streams_link_lost(server->streams, node);
    } else {
        server_note_refusal(server, node, "");
        server->health.told_ms = 0;
        server->places.has_news = server->started;
        for (unsigned i = 0; i < server->config->n_nodes; i++) {
            if (server->config->nodes[i].id == node) {
                server->members.accepted[i] = true;
            }
        }
        for (unsigned i = 0; i < server->n_shards; i++) {
            group_link_up(server->groups[i], server_now(server), node);
        }
        server_try_start(server);
    }
    router_on_link(server->router, node, up);
}

static void peers_link_in(void *data, uint64_t node, bool up, uint64_t epoch) {
    struct server *server = data;
    (void)epoch;
    if (!up && !server->closing) {
        server_forget_report(server, node);
        snapshot_streams_link_lost(server->streams, node);
    }
}

static void peers_gone(void *data, uint64_t node) {
    struct server *server = data;
    for (unsigned i = 0; i < server->n_shards && !server->closing; i++) {
        group_peer_gone(server->groups[i], server_now(server), node);
    }
}

static void peers_refused(void *data, uint64_t node, const char *reason) {
    struct server *server = data;
    server_note_refusal(server, node, reason);
    if (strncmp(server->members.refusal, reason, sizeof server->members.refusal - 1) != 0) {
        snprintf(server->members.refusal, sizeof server->members.refusal, "%s", reason);
        say_error("refused by a peer", "node=%llu reason=%s", (unsigned long long)node, reason);
    }
}

static void peers_say(void *data, enum peers_log_level level, const char *text) {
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
                                    .check_peer = server_check_peer,
                                    .on_refused = peers_refused,
                                    .log = peers_say};
}

/* --- snapshots -------------------------------------------------------------------------------- */

static bool snapshot_offer(void *data, uint64_t from, uint16_t group,
                           const struct snapshot_info *info, char *path, size_t path_size) {
    struct server *server = data;
    if (server->closing || !server->started || group >= server->n_shards ||
        !shard_accepts_snapshot(&server->shards[group], info) ||
        server_archive_delays_snapshot(server, group) ||
        !server_has_room_for(server, group, info->size)) {
        return false;
    }
    int length = snprintf(path, path_size, "%s.incoming", server->db_paths[group]);
    if (length < 0 || (size_t)length >= path_size) {
        return false;
    }
    server_lend_reserve(server, group, path);
    say_info("receiving a snapshot", "shard=%u from=%llu index=%llu bytes=%llu", group,
             (unsigned long long)from, (unsigned long long)info->index,
             (unsigned long long)info->size);
    return true;
}

static void snapshot_received(void *data, uint64_t from, uint16_t group,
                              const struct snapshot_info *info, const char *path) {
    struct server *server = data;
    if (server->closing) {
        (void)fs_unlink(path);
        return;
    }
    server->reserve.is_lent = false; /* the old database gives more */
    shard_on_snapshot_received(&server->shards[group], from, info, path);
}

static void snapshot_failed(void *data, uint64_t from, uint16_t group, const char *reason) {
    struct server *server = data;
    server_return_reserve(server, group);
    shard_on_snapshot_lost(&server->shards[group]);
    say_warn("a snapshot did not arrive", "shard=%u from=%llu reason=%s", group,
             (unsigned long long)from, reason);
}

static void snapshot_sent(void *data, uint64_t to, uint16_t group, enum error_code code,
                          const char *reason) {
    struct server *server = data;
    if (code != ERROR_NONE) {
        say_warn("a snapshot was not delivered", "shard=%u to=%llu reason=%s", group,
                 (unsigned long long)to, reason);
    }
    shard_on_snapshot_sent(&server->shards[group], to, code);
}

struct snapshot_callbacks server_snapshot_callbacks(struct server *server) {
    return (struct snapshot_callbacks){.data = server,
                                       .on_offer = snapshot_offer,
                                       .on_received = snapshot_received,
                                       .on_failed = snapshot_failed,
                                       .on_sent = snapshot_sent};
}
