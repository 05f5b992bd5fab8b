/* The tasks that run on every tick, and those that run twice a second. */
#include "base/checked.h"
#include "node/cluster/relay/census.h"
#include "node/process/audit_log.h"
#include "node/server/server_internal.h"
#include "node/sessions/auth/keyring.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/monitors.h"
#include "node/sessions/observe/statistics.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/standalone.h"
#include "node/sessions/state/memory.h"
#include "node/sessions/tracking/tracking.h"
#include "node/telemetry/audit_backlog.h"
#include "os/clock.h"
#include "protocol/health/node_info.h"

enum { IDLE_TICK_MAX_MS = 100, PERIOD_MS = 500, BOOTSTRAP_PERIOD_MS = 50 };

static void check_disk(struct server *server) {
    struct fs_space space;
    if (fs_get_space(server->local.config->data_dir, &space) != 0) {
        return;
    }
    disk_measure(server->disk, space);
    bool is_tight = disk_usage(server->disk)->is_tight;
    for (unsigned i = 0; i < shards_count(server->shards); i++) {
        shard_set_disk_low(shards_get(server->shards, i), is_tight);
    }
    log_set_disk_low(shards_log(server->shards), is_tight);
}

static void check_memory(struct server *server, uint64_t now_ms) {
    memory_monitor_update(server->memory_monitor, now_ms);
    http_set_blame(server->http, &server->sessions.blame);
    uint64_t resident = memory_monitor_ceiling(server->memory_monitor)->resident;
    SHARD_SET_EACH (i, shards_active(server->shards)) {
        death_watch_check_memory(shard_death_watch(shards_get(server->shards, i)), resident);
    }
}

/* Whether nothing was written since the last tick, and no entry or request is pending. */
static bool is_idle(struct server *server) {
    bool is_applying = false;
    uint64_t activity = server->sessions.memory.client_bytes;
    SHARD_SET_EACH (i, shards_active(server->shards)) {
        activity += group_last_index(shards_group(server->shards, i));
        is_applying |= shard_is_applying(shards_get(server->shards, i));
    }
    bool is_same = activity == server->activity;
    server->activity = activity;
    return is_same && !is_applying && router_stats(server->router).inflight == 0;
}

/* An idle node aligns its ticks with its heartbeats, for which it wakes up anyway. */
uint64_t server_next_tick(const struct server *server) {
    if (!server->is_idle || server->local.is_stopping) {
        return SERVER_TICK_MS;
    }
    uint64_t every_ms = server->local.config->heartbeat_ms;
    every_ms = every_ms < IDLE_TICK_MAX_MS ? every_ms : IDLE_TICK_MAX_MS;
    uint64_t now_ms = clock_monotonic_ms();
    return (now_ms + SERVER_TICK_MS + every_ms - 1) / every_ms * every_ms - now_ms;
}

/* After a restart without a quorum, only the wall clock knows how long the node was down. */
static void expire_credentials(struct server *server) {
    struct group_clock clock;
    shard_clock(shards_get(server->shards, 0), &clock);
    bool uses_wall = !clock.anchored && clock.wall_ms > clock.time_ms;
    keyring_set_time(server->sessions.keyring, uses_wall ? clock.wall_ms : clock.time_ms);
}

/* A quarantined replica of shard 0 applies no revocations. It may not know the feature level
 * either, so the leader's level shows whether credentials can exist. */
static void poll_credentials(struct server *server) {
    uint64_t leader = locator_leader(server->locator, 0);
    const struct node_info *report = shard_is_bypassed(shards_get(server->shards, 0))
                                         ? registry_report(server->registry, leader)
                                         : NULL;
    if (report != NULL && report->level >= MACHINE_LEVEL_4) {
        keyring_poll(server->sessions.keyring);
    }
}

static void run_period(struct server *server, uint64_t now_ms) {
    server->last_period_ms = now_ms;
    mem_trim(false);
    audit_log_tick(server->sessions.audit, now_ms);
    audit_backlog_update(server->audit_backlog);
    shards_reclaim_memory(server->shards);
    disk_update_reserve(server->disk);
    subscriptions_tick(&server->sessions, now_ms);
    tracking_tick(&server->sessions, now_ms);
    if (!server->local.is_started) {
        join_retry(server->join); /* a write may have failed the last time */
    } else {
        join_record_progress(server->join);
        server_update_request_budget(server); /* The node list may have changed. */
        budgets_save(server->budgets);
        placer_update(server->placer);
        admission_update(server->admission);
        upgrade_update(server->upgrade, now_ms);
        placer_balance_leaders(server->placer);
        membership_update(server->membership, now_ms);
        splitter_check_for_splits(server->splitter, now_ms);
        exporter_update(server->exporter, now_ms);
        poll_credentials(server);
        shards_reclaim_log(server->shards, archive_retained_bytes(server->archive),
                           disk_usage(server->disk)->is_tight);
    }
    if (server->local.is_started && !server->local.is_stopping) {
        deleted_projects_tick(&server->deleted_projects, &server->sessions);
    }
    collector_scan_projects(server->collector, now_ms);
    collector_rank_memory(server->collector, &server->sessions.memory);
    if (checks_enabled()) {
        session_host_recount_memory(&server->sessions);
    }
    http_publish_status(server->http, server_status(server));
    server_notify(server, now_ms);
}

void server_on_tick(struct server *server) {
    uint64_t now_ms = clock_monotonic_ms();
    if (server->local.is_closing) {
        return;
    }
    /* A bootstrap takes several periodic steps, and one more publishes that it has ended. */
    bool is_bootstrapping = upgrade_is_bootstrapping(server->upgrade);
    bool period_is_over =
        is_bootstrapping != server->was_bootstrapping ||
        now_ms >= server->last_period_ms + (is_bootstrapping ? BOOTSTRAP_PERIOD_MS : PERIOD_MS);
    server->was_bootstrapping = is_bootstrapping;
    server->sessions.is_level_rising |= is_bootstrapping;
    level_wait_update(&server->sessions);
    standalone_wait_update(&server->sessions);
    http_report_memory(server->http, &server->sessions.memory, period_is_over);
    server->is_idle = is_idle(server);
    fences_update(server->fences);
    server_update_restored_id(server);
    shards_tick(server->shards, now_ms);
    if (!server->is_idle || period_is_over) {
        check_disk(server); /* often: clients fill a small disk within a second */
        check_memory(server, now_ms);
    }
    if (server->local.is_started && (!server->is_idle || period_is_over)) {
        archive_update(server->archive);
    }
    if (server->local.is_started) {
        fitness_extend_probation(server->fitness, server->crash_loop.until_ms);
        digests_tick(server->digests, now_ms);
        fitness_tick(server->fitness, now_ms, digests_are_outvoted(server->digests));
    }
    if (server->local.is_started && !server->local.is_stopping) {
        splitter_update(server->splitter, now_ms);
        healer_update(server->healer, now_ms);
        participant_update(server->participant, now_ms);
        coordinator_update(server->coordinator, now_ms);
        scrubber_update(server->scrubber, now_ms);
        server_check_isolation(server, now_ms);
        meters_tick(server->sessions.meters, now_ms);
        statistics_tick(server->sessions.statistics);
        monitors_tick(&server->sessions, now_ms);
        expiring_counter_tick(&server->expiring_counter, server->shards, server->router);
    }
    expire_credentials(server);
    census_tick(server->census, now_ms);
    router_tick(server->router, now_ms);
    if (server->local.is_started) {
        upgrade_tick(server->upgrade);
        relay_update(server->relay, now_ms);
        server->sessions.is_departing = locator_is_departing(server->locator);
    }
    if (period_is_over) {
        run_period(server, now_ms);
    }
    server_send_health(server, now_ms);
}
