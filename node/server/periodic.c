/* What a node does every few milliseconds, and twice a second. */
#include "base/mem.h"
#include "node/process/logging.h"
#include "node/router/forward.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/disk.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "node/server/splits.h"
#include "node/sessions/subscriptions.h"

enum {
    IDLE_TICK_MAX_MS = 100,
    PERIOD_MS = 500, /* disk space, leadership balance, cuts of the log */
    BOOTSTRAP_PERIOD_MS = 50,
    BALANCE_AFTER_MS = 5000
};

unsigned server_leads(const struct server *server) {
    unsigned n = 0;
    for (unsigned i = 0; i < server->n_shards; i++) {
        n += group_role(server->groups[i]) == GROUP_LEADER ? 1 : 0;
    }
    return n;
}

static void update_space(struct server *server, uint64_t now_ms) {
    SHARD_SET_EACH (i, &server->present) {
        uint64_t to = space_update(&server->disk.space, server->groups[i], i,
                                   server_disk_is_low(server, i), now_ms);
        if (to != 0) {
            say_info("hands leadership to a node whose disk has space", "shard=%u to=%llu", i,
                     (unsigned long long)to);
        }
    }
}

/* Where every node has every shard, leaderships belong to them in turn. */
static uint64_t leader_in_turn(const struct server *server, unsigned shard) {
    uint64_t ids[LIMIT_NODES];
    unsigned n = group_voters(server->groups[shard], ids);
    for (unsigned i = 1; i < n; i++) {
        for (unsigned k = i; k > 0 && ids[k - 1] > ids[k]; k--) {
            uint64_t swap = ids[k];
            ids[k] = ids[k - 1];
            ids[k - 1] = swap;
        }
    }
    return n > 0 ? ids[shard % n] : 0;
}

void server_start_first_elections(struct server *server) {
    for (unsigned i = 0; i < server->n_shards && server->n_shards <= LIMIT_FEW_SHARDS; i++) {
        if (leader_in_turn(server, i) == server->config->node_id) {
            group_stand_first(server->groups[i], server_now(server));
        }
    }
}

static bool may_hand_to(const struct server *server, unsigned shard, uint64_t to, uint64_t now_ms) {
    const struct group *group = server->groups[shard];
    uint64_t calm_ms = now_ms < server->members.change.balance_until_ms ? 0 : BALANCE_AFTER_MS;
    return to != server->identity.node_id &&
           now_ms >= server->members.leading_since_ms[shard] + calm_ms &&
           server_presence_of(group, to) == VOTER && peers_is_up(server->peers, to) &&
           group_match(group, to) + 64 >= group_commit(group) && group_match(group, to) != 0 &&
           space_may_lead(&server->disk.space, group, to, now_ms);
}

/* False: not now. */
static bool hand_to(struct server *server, unsigned shard, uint64_t to, uint64_t now_ms) {
    struct group *group = server->groups[shard];
    if (group_role(group) != GROUP_LEADER || !may_hand_to(server, shard, to, now_ms)) {
        return false;
    }
    /* A refused or failed transfer is not tried again at once. */
    server->members.leading_since_ms[shard] = now_ms;
    if (!group_transfer(group, now_ms, to)) {
        return false;
    }
    say_info("hands leadership to its preferred node", "shard=%u to=%llu", shard,
             (unsigned long long)to);
    return true;
}

static void balance_in_turn(struct server *server, uint64_t now_ms) {
    unsigned left = placement_at_once(server->n_shards);
    for (unsigned i = 0; i < server->n_shards && left > 0; i++) {
        left -= hand_to(server, i, leader_in_turn(server, i), now_ms) ? 1 : 0;
    }
}

/* All others may be giving to the same node: so this one gives no more than its part of what that
 * lacks. The map counts them as given until it is read again. */
static void balance_by_map(struct server *server, uint64_t now_ms) {
    struct placement *map = &server->places.map;
    uint64_t self = server->config->node_id;
    struct placement_move move;
    for (unsigned n = 0;
         n < placement_at_once(map->n_shards) && placement_next_leader(map, self, &move); n++) {
        bool is_its_part = n == 0 || placement_leads(map, self) >
                                         placement_leads(map, move.to) + n * map->n_nodes / 2;
        if (!is_its_part || !hand_to(server, move.shard, move.to, now_ms)) {
            return;
        }
        map->shards[move.shard].leader = move.to;
    }
}

/* Leaderships go where the nodes share the work: one at a time, of many shards some. */
static void balance(struct server *server, uint64_t now_ms) {
    const struct server_change *change = &server->members.change;
    bool wanted = (server->config->rebalance && now_ms >= change->balance_after_ms) ||
                  now_ms < change->balance_until_ms;
    if (!wanted || server->stopping || change->kind != CLUSTER_CHANGE_NONE) {
        return;
    }
    if (server->places.is_placed) {
        balance_by_map(server, now_ms);
    } else {
        balance_in_turn(server, now_ms);
    }
}

/* A quiet shard must not keep old segments alive. */
static void free_segments(struct server *server) {
    unsigned group = 0;
    uint64_t budget = shard_log_budget(&server->replay, server->config->snapshot_log_bytes);
    unsigned max_segments = (unsigned)(2 + 2 * budget / server->config->segment_size);
    uint64_t kept = server->archive.waiting_bytes + 2 * server->replay.missed_bytes;
    max_segments += (unsigned)(kept / server->config->segment_size);
    if (log_pinned_by(server->log, server->disk.is_short_of_room ? 1 : max_segments, &group)) {
        shard_want_cut(&server->shards[group]);
    }
}

static void hand_over(struct server *server, uint64_t now_ms) {
    for (unsigned i = 0; i < server->n_shards; i++) {
        if (group_role(server->groups[i]) == GROUP_LEADER) {
            (void)group_transfer(server->groups[i], now_ms, 0);
        }
    }
    if (server_leads(server) == 0 || now_ms >= server->stop_deadline_ms ||
        server->config->n_nodes == 1) {
        server_close(server);
    }
}

/* Since the last tick nothing was written, and clients sent nothing that would still be here. */
static bool is_idle(struct server *server) {
    uint64_t activity = server->sessions.input_bytes + server->sessions.reply_bytes;
    SHARD_SET_EACH (i, &server->present) {
        activity += group_last(server->groups[i]);
    }
    bool is_same = activity == server->activity;
    server->activity = activity;
    return is_same && router_stats(server->router).inflight == 0;
}

/* An idle node has its ticks when it sends heartbeats, and is awake anyway. */
uint64_t server_next_tick(const struct server *server) {
    if (!server->is_idle || server->stopping) {
        return SERVER_TICK_MS;
    }
    uint64_t every_ms = server->config->heartbeat_ms;
    every_ms = every_ms < IDLE_TICK_MAX_MS ? every_ms : IDLE_TICK_MAX_MS;
    uint64_t now_ms = server_now(NULL);
    return (now_ms + SERVER_TICK_MS + every_ms - 1) / every_ms * every_ms - now_ms;
}

void server_on_tick(struct server *server) {
    uint64_t now_ms = server_now(server);
    if (server->closing) {
        return;
    }
    /* A bootstrap takes several periodic steps, and one more publishes that it has ended. */
    bool is_bootstrapping = server_level_is_bootstrapping(server);
    bool period_is_over =
        is_bootstrapping != server->level.was_bootstrapping ||
        now_ms >= server->last_period_ms + (is_bootstrapping ? BOOTSTRAP_PERIOD_MS : PERIOD_MS);
    server->level.was_bootstrapping = is_bootstrapping;
    server->is_idle = is_idle(server);
    SHARD_SET_EACH (i, &server->present) {
        shard_set_add(&server->stirred_groups, i); /* so each learns what time it is */
    }
    if (server->started) {
        SHARD_SET_EACH (i, &server->present) {
            shard_tick(&server->shards[i], now_ms);
        }
    }
    if (!server->is_idle || period_is_over) {
        server_check_disk(server); /* often: clients fill a small disk within a second */
        server_memory_tick(server, now_ms);
    }
    if (server->started && (!server->is_idle || period_is_over)) {
        server_update_archive(server);
    }
    if (server->started && !server->stopping) {
        update_space(server, now_ms);
        server_update_splits(server, now_ms);
    }
    router_tick(server->router, now_ms);
    if (server->started) {
        server_update_far_feeds(server, now_ms);
    }
    if (period_is_over) {
        server->last_period_ms = now_ms;
        mem_trim(false);
        if (row_budget_is_contested(&server->rows_budget)) {
            workers_tidy(server->workers);
        }
        server_update_reserve(server);
        subscriptions_tick(&server->sessions, now_ms);
        if (!server->started) {
            server_try_start(server); /* a write may have failed the last time */
        } else {
            server_note_arrival(server);
            server_update_places(server, now_ms);
            server_note_voters(server);
            server_follow_directories(server);
            server_update_level(server, now_ms);
            balance(server, now_ms);
            server_update_members(server, now_ms);
            server_consider_splits(server, now_ms);
            server_update_backup(server, now_ms);
            free_segments(server);
        }
        server_publish(server, now_ms);
        server_notify(server, now_ms);
    }
    server_tell_health(server, now_ms);
    if (server->stopping) {
        hand_over(server, now_ms);
    }
}

/* --- digests ---------------------------------------------------------------------------------- */

static void compare(struct server *server, unsigned shard, const struct job_digest *own,
                    const struct job_digest *other) {
    if (own->index == 0 || own->index != other->index || own->digest == other->digest) {
        return;
    }
    server->status.digest_mismatches++;
    say_error("replicas differ: the state of this shard is not the leader's; rebuild one of the "
              "two nodes from its peers",
              "shard=%u index=%llu own=%llx leader=%llx", shard, (unsigned long long)own->index,
              (unsigned long long)own->digest, (unsigned long long)other->digest);
}

static unsigned digest_slot(uint64_t index) {
    return (unsigned)(index / JOB_DIGEST_EVERY % SERVER_DIGESTS);
}

void server_on_digest(struct server *server, unsigned shard, struct job_digest digest) {
    unsigned slot = digest_slot(digest.index);
    server->digests[shard].own[slot] = digest;
    compare(server, shard, &digest, &server->digests[shard].other[slot]);
    if (group_role(server->groups[shard]) != GROUP_LEADER) {
        return;
    }
    struct buffer header = {0};
    buffer_put_u64(&header, digest.index);
    buffer_put_u64(&header, digest.digest);
    struct peer_message message = {
        .type = PEER_MESSAGE_DIGEST, .group = (uint16_t)shard, .header = buffer_slice(&header)};
    struct group_server servers[LIMIT_NODES];
    unsigned n = group_servers(server->groups[shard], servers);
    for (unsigned i = 0; i < n; i++) {
        if (servers[i].id != server->config->node_id) {
            (void)peers_send(server->peers, servers[i].id, PEER_PRIORITY_NORMAL, &message);
        }
    }
    buffer_free(&header);
}

void server_receive_digest(struct server *server, uint64_t from,
                           const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    struct job_digest digest;
    digest.index = reader_u64(&reader);
    digest.digest = reader_u64(&reader);
    if (!reader_done(&reader) || group_leader(server->groups[message->group]) != from) {
        return;
    }
    unsigned slot = digest_slot(digest.index);
    server->digests[message->group].other[slot] = digest;
    compare(server, message->group, &server->digests[message->group].own[slot], &digest);
}
