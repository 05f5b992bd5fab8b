/* The end of a loop iteration. What its events brought about is carried out here, in one order, and
 * then leaves in one batch each: commands as one proposal per shard, log records as one write,
 * messages as one write per peer. Only shards are visited that have work. */
#include "node/connections/loop_phase_uv.h"
#include "node/process/logging.h"
#include "node/server/cluster.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "node/server/splits.h"

enum {
    ROUNDS_HERE = 4, /* in which the loop runs jobs of state machines itself */
    VOTERS_FIRST_MS = 5000
};

/* A shard sends one snapshot at a time, and to a reader far away that may take hours: it gives way
 * to whoever votes, or is to. */
static bool has_turn(struct server *server, unsigned shard, uint64_t to, uint64_t now_ms) {
    uint64_t *asked_ms = &server->members.voter_asked_ms[shard];
    if (server_is_reader(server, to)) {
        return *asked_ms == 0 || now_ms >= *asked_ms + VOTERS_FIRST_MS;
    }
    *asked_ms = now_ms;
    for (unsigned i = 0; i < server->config->n_nodes; i++) {
        uint64_t id = server->config->nodes[i].id;
        if (server_is_reader(server, id)) {
            snapshot_streams_cancel(server->streams, id, (uint16_t)shard);
        }
    }
    return true;
}

static bool may_send_snapshot(struct server *server, unsigned shard, uint64_t to, uint64_t now_ms) {
    if (server->closing || server->streams == NULL || !peers_is_up(server->peers, to) ||
        !server_counts(server, shard, to)) {
        return false;
    }
    if (!server_may_send_state(server, shard, server->shards[shard].state.applied_index)) {
        server_tell_splits(server, to);
        return false;
    }
    return has_turn(server, shard, to, now_ms);
}

/* Consensus decided something: shards hand commits to their state machines. */
static bool take_group_events(struct server *server, uint64_t now_ms) {
    bool any = false;
    SHARD_SET_EACH (i, &server->stirred_groups) {
        struct group_event event;
        while (group_take(server->groups[i], now_ms, &event)) {
            any = true;
            if (event.kind != GROUP_SNAPSHOT_NEEDED ||
                may_send_snapshot(server, i, event.node, now_ms)) {
                shard_on_group(&server->shards[i], &event);
            }
        }
    }
    return any;
}

static const char *role_name(enum group_role role) {
    switch (role) {
    case GROUP_LEADER:
        return "leader";
    case GROUP_CANDIDATE:
        return "candidate";
    case GROUP_FOLLOWER:
        return "follower";
    }
    return "unknown";
}

/* What a deposed leader still sends nobody wants, and while it does it cannot receive one. */
static void end_snapshots(struct server *server, unsigned shard) {
    for (unsigned i = 0; i < server->config->n_nodes && !server->closing; i++) {
        snapshot_streams_cancel(server->streams, server->config->nodes[i].id, (uint16_t)shard);
    }
}

static void note_role(struct server *server, unsigned shard) {
    struct group *group = server->groups[shard];
    bool leads = group_role(group) == GROUP_LEADER;
    if (leads && server->members.leading_since_ms[shard] == 0) {
        server->members.leading_since_ms[shard] = server_now(server);
        say_info("leads", "shard=%u term=%llu", shard, (unsigned long long)group_term(group));
    } else if (!leads && server->members.leading_since_ms[shard] != 0) {
        server->members.leading_since_ms[shard] = 0;
        end_snapshots(server, shard);
        say_info("leads no more", "shard=%u term=%llu role=%s leader=%llu", shard,
                 (unsigned long long)group_term(group), role_name(group_role(group)),
                 (unsigned long long)group_leader(group));
    }
    server_locate(server, shard);
    server->health.told_ms = 0;
}

static void note_applied(struct server *server, unsigned shard, const struct shard_event *event) {
    server_feed_applied(server, shard, event);
    if (event->job == NULL) {
        server_note_restored_id(server);
        return;
    }
    if (event->job->digest.index > 0) {
        server_on_digest(server, shard, event->job->digest);
    }
    job_free(event->job);
}

/* Entries were applied, or a role was taken up: clients' operations get results, or set out again.
 */
static void take_shard_events(struct server *server) {
    SHARD_SET_EACH (i, &server->shards_with_events) {
        struct shard_event event;
        server_learn_splits(server, i);
        while (shard_take(&server->shards[i], &event)) {
            if (event.kind == SHARD_ROLE_CHANGED) {
                note_role(server, i);
            }
            router_on_shard(server->router, i, &event);
            if (event.kind == SHARD_APPLIED) {
                note_applied(server, i, &event);
            }
        }
        server_note_lead(server, i);
    }
    server_note_births(server);
    if (server->places.has_news) {
        server_tell_leads(server);
    }
}

static void ask_for_reads(struct server *server, uint64_t now_ms) {
    SHARD_SET_EACH (i, &server->stirred_groups) {
        group_flush_reads(server->groups[i], now_ms);
    }
}

/* From the decisions of consensus to the answers of clients, and on to what these ask for next. A
 * node alone in its cluster decides that at once, so this goes on until nothing is left. Returns
 * when the next time is due at the latest. */
static uint64_t settle(struct server *server, uint64_t now_ms) {
    uint64_t flush_ms = UINT64_MAX;
    unsigned round = 0;
    (void)take_group_events(server, now_ms);
    do {
        workers_flush(server->workers, round++ < ROUNDS_HERE);
        take_shard_events(server);
        router_hand_out(server->router);
        scripts_run(server->scripts);
        if (server->started) {
            flush_ms = router_flush(server->router);
        }
        ask_for_reads(server, now_ms);
    } while (take_group_events(server, now_ms) || workers_have_waiting(server->workers));
    return flush_ms;
}

static unsigned count_blocks(const struct server *server) {
    return (server->n_shards + SERVER_DUE_BLOCK - 1) / SERVER_DUE_BLOCK;
}

static unsigned end_of_block(const struct server *server, unsigned block) {
    unsigned end = (block + 1) * SERVER_DUE_BLOCK;
    return end < server->n_shards ? end : server->n_shards;
}

static uint64_t earliest(const uint64_t *times_ms, unsigned from, unsigned end) {
    uint64_t first_ms = UINT64_MAX;
    for (unsigned i = from; i < end; i++) {
        first_ms = times_ms[i] < first_ms ? times_ms[i] : first_ms;
    }
    return first_ms;
}

static void stir_due_block(struct server *server, unsigned block, uint64_t now_ms) {
    for (unsigned i = block * SERVER_DUE_BLOCK, end = end_of_block(server, block); i < end; i++) {
        if (server->dues.group_ms[i] <= now_ms) {
            shard_set_add(&server->stirred_groups, i);
        }
    }
}

static void stir_due_groups(struct server *server, uint64_t now_ms) {
    for (unsigned block = 0, n = count_blocks(server); block < n; block++) {
        if (server->dues.block_ms[block] <= now_ms) {
            stir_due_block(server, block, now_ms);
        }
    }
}

/* Returns when the first of all groups is due again. */
static uint64_t tick_groups(struct server *server, uint64_t now_ms) {
    static_assert(LIMIT_SHARDS / SERVER_DUE_BLOCK <= 64, "a bit for each block");
    struct server_dues *dues = &server->dues;
    uint64_t blocks = 0;
    SHARD_SET_EACH (i, &server->stirred_groups) {
        group_heard_until(server->groups[i], server->heard_ms);
        dues->group_ms[i] = group_tick(server->groups[i], now_ms);
        shard_set_remove(&server->stirred_groups, i);
        blocks |= UINT64_C(1) << i / SERVER_DUE_BLOCK;
    }
    for (; blocks != 0; blocks &= blocks - 1) {
        unsigned block = (unsigned)__builtin_ctzll(blocks);
        dues->block_ms[block] =
            earliest(dues->group_ms, block * SERVER_DUE_BLOCK, end_of_block(server, block));
    }
    return earliest(dues->block_ms, 0, count_blocks(server));
}

static void on_wake(uv_timer_t *timer) {
    (void)timer; /* the iteration's end does the work */
}

void server_end_iteration(struct server *server) {
    loop_phase_end(server->loop, "running timers");
    uv_update_time(server->loop);
    uint64_t now_ms = server_now(server);
    log_collect(server->log);
    stir_due_groups(server, now_ms);
    uint64_t flush_ms = settle(server, now_ms);
    uint64_t tick_ms = tick_groups(server, now_ms);
    uint64_t next_ms = flush_ms < tick_ms ? flush_ms : tick_ms;
    /* Messages first: a commit waits for the others' disks longer than for this one's, and the
     * log's thread may take the processor from this one when it wakes up. */
    if (server->peers != NULL) {
        peers_flush(server->peers);
    }
    log_kick(server->log);
    uv_timer_start(&server->wake, on_wake, next_ms > now_ms ? next_ms - now_ms : 0, 0);
    loop_phase_end(server->loop, "replicating, applying entries and delivering results and events");
}
