/* The end of a loop iteration. It processes the iteration's events in a fixed order, and batches
 * the output: one proposal per shard, one log write, and one socket write per peer. It visits only
 * the shards that have work. */
#include <inttypes.h>

#include "base/checked.h"
#include "node/cluster/heal/divergence.h"
#include "node/cluster/relay/census.h"
#include "node/cluster/relay/subscriber_sync.h"
#include "node/connections/loop_phase_uv.h"
#include "node/router/router_check.h"
#include "node/server/server_internal.h"
#include "node/sessions/auth/keyring.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/pubsub/drain.h"

enum { INLINE_JOB_ROUNDS = 4 }; /* rounds in which the loop may run state machine jobs itself */

static void on_group_event(struct server *server, unsigned shard, const struct group_event *event,
                           uint64_t now_ms) {
    if (event->kind == GROUP_DIVERGED) {
        divergence_stop(&server->local, shard, event);
    } else if (event->kind == GROUP_CONFLICT) {
        divergence_log_conflict(&server->conflict_logged_ms, shard, event);
    } else if (event->kind == GROUP_LINK_BACKLOGGED) {
        peers_discard_backlog(server->peers, event->node);
    } else if (event->kind != GROUP_SNAPSHOT_NEEDED ||
               server_claim_snapshot(server, shard, event->node, now_ms)) {
        shard_on_group_event(shards_get(server->shards, shard), event);
    }
}

/* Passes Raft events to the replicas, which hand committed entries to their state machines. */
static bool take_group_events(struct server *server, uint64_t now_ms) {
    bool any = false;
    SHARD_SET_EACH (i, shards_awake(server->shards)) {
        struct group_event event;
        while (group_take_event(shards_group(server->shards, i), now_ms, &event)) {
            any = true;
            on_group_event(server, i, &event, now_ms);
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

/* A deposed leader's snapshots are useless, and it cannot receive one while it sends them. */
static void end_snapshots(struct server *server, unsigned shard) {
    for (unsigned i = 0; i < server->local.config->n_nodes && !server->local.is_closing; i++) {
        snapshot_streams_cancel(server->streams, server->local.config->nodes[i].id,
                                (uint16_t)shard);
    }
}

static void on_role_changed(struct server *server, unsigned shard) {
    struct group *group = shards_group(server->shards, shard);
    bool leads = group_role(group) == GROUP_LEADER;
    workers_set_leader(shards_workers(server->shards), shard, leads);
    if (leads && locator_leading_since(server->locator, shard) == 0) {
        locator_set_leading_since(server->locator, shard, clock_monotonic_ms());
        /* startLocal() in released Node.js packages waits for this event name. */
        say_info("leads", "shard=%u term=%" PRIu64 " detail=%s", shard, group_term(group),
                 "this node is now the shard's leader");
    } else if (!leads && locator_leading_since(server->locator, shard) != 0) {
        locator_set_leading_since(server->locator, shard, 0);
        end_snapshots(server, shard);
        say_info("stepped down as leader", "shard=%u term=%" PRIu64 " role=%s leader=%" PRIu64,
                 shard, group_term(group), role_name(group_role(group)), group_leader(group));
    }
    locator_update_location(server->locator, shard);
    registry_request_report(server->registry);
}

static void on_applied(struct server *server, unsigned shard, const struct shard_event *event) {
    relay_on_applied(server->relay, shard, event);
    if (event->job == NULL) {
        server_update_restored_id(server);
        return;
    }
    if (event->job->applied.digest.index > 0) {
        digests_on_applied(server->digests, shard, event->job->applied.digest);
    }
    job_free(event->job);
}

/* After applied entries or a role change, operations complete or are sent again. */
static void take_shard_events(struct server *server) {
    SHARD_SET_EACH (i, shards_with_events(server->shards)) {
        struct shard_event event;
        splitter_on_shard_event(server->splitter, i);
        while (shard_take_event(shards_get(server->shards, i), &event)) {
            if (event.kind == SHARD_ROLE_CHANGED) {
                on_role_changed(server, i);
            }
            router_on_shard_event(server->router, i, &event);
            if (event.kind == SHARD_APPLIED) {
                on_applied(server, i, &event);
            }
        }
        locator_on_shard_event(server->locator, i);
    }
    splitter_start_children(server->splitter);
    membership_finish_moves(server->membership);
    locator_flush(server->locator);
}

static void flush_group_reads(struct server *server, uint64_t now_ms) {
    SHARD_SET_EACH (i, shards_awake(server->shards)) {
        group_flush_reads(shards_group(server->shards, i), now_ms);
    }
}

/* Turns Raft decisions into replies, and new requests into proposals. A single-node cluster decides
 * at once, so this repeats until no work is left. Returns when the router or a blocked client is
 * due again. */
static uint64_t run_until_idle(struct server *server, uint64_t now_ms) {
    uint64_t flush_ms = UINT64_MAX;
    uint64_t waiters_ms;
    unsigned round = 0;
    (void)take_group_events(server, now_ms);
    do {
        workers_dispatch(shards_workers(server->shards), round++ < INLINE_JOB_ROUNDS);
        take_shard_events(server);
        census_deliver_results(server->census);
        router_deliver_results(server->router);
        subscriber_sync_run(server->subscriber_sync, now_ms);
        drain_update(&server->sessions);
        waiters_ms = waiters_run(server->sessions.waiters);
        scripts_run(server->scripts);
        if (server->local.is_started) {
            flush_ms = router_flush(server->router, now_ms);
        }
        flush_group_reads(server, now_ms);
    } while (take_group_events(server, now_ms) ||
             workers_have_waiting(shards_workers(server->shards)));
    return flush_ms < waiters_ms ? flush_ms : waiters_ms;
}

static void on_wake(uv_timer_t *timer) {
    (void)timer; /* the iteration's end does the work */
}

static void follow_credentials(struct server *server) {
    const struct machine_state *state = &shards_get(server->shards, 0)->state;
    if (!server->local.is_closing && router_replica_is_readable(server->router, 0)) {
        keyring_follow(server->sessions.keyring, state->applied_index, state->credentials);
    }
}

void server_end_iteration(struct server *server) {
    loop_phase_end(server->local.loop, "running timers");
    uv_update_time(server->local.loop);
    uint64_t now_ms = clock_monotonic_ms();
    log_run_completions(shards_log(server->shards));
    shards_wake_due(server->shards, now_ms);
    follow_credentials(server);
    uint64_t flush_ms = run_until_idle(server, now_ms);
    uint64_t tick_ms = shards_tick_groups(server->shards, now_ms, server->heard_ms);
    uint64_t next_ms = flush_ms < tick_ms ? flush_ms : tick_ms;
    /* Messages go first: a commit waits longer for the peers' disks than for the local one, and the
     * log thread may preempt this thread when it wakes up. */
    if (server->peers != NULL) {
        peers_flush(server->peers);
    }
    log_submit_pending(shards_log(server->shards));
    uv_timer_start(&server->wake, on_wake, next_ms > now_ms ? next_ms - now_ms : 0, 0);
    if (checks_enabled()) {
        router_check(server->router);
    }
    loop_phase_end(server->local.loop,
                   "replicating, applying entries and delivering results and events");
}
