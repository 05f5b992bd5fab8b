/* Assembles the node's status and health report from the parts that its modules contribute. */
#include <stdio.h>
#include <sys/resource.h>

#include "base/plural.h"
#include "node/cluster/join/restore_base.h"
#include "node/metrics/readiness.h"
#include "node/process/release.h"
#include "node/process/say_queue.h"
#include "node/process/slow_steps.h"
#include "node/server/server_internal.h"
#include "node/sessions/blocking/waiters.h"

/* Any CA in tls_ca may have signed a client's certificate, but a bundle also has unused ones. Their
 * date is therefore found anew each time, so that it moves on to the next CA when one expires. */
static uint64_t ca_expiry_of(const struct tls_files *tls) {
    int64_t trusted_s = tls_keys_ca_expiry_s(tls->clients, NULL);
    bool is_first =
        trusted_s > 0 && (tls->ca_expiry_s == 0 || (uint64_t)trusted_s < tls->ca_expiry_s);
    return is_first ? (uint64_t)trusted_s : tls->ca_expiry_s;
}

static void gather_clients(const struct server *server, struct status *to) {
    const struct session_host *host = &server->sessions;
    to->port = listener_port(server->listener);
    to->connections = host->n_sessions - host->n_lanes;
    to->connections_max = server->local.config->max_connections;
    to->blocked_clients = waiters_count(host->waiters);
    to->operations = host->n_operations;
    to->input_bytes = memory_ledger_input(&host->memory);
    to->reply_bytes = memory_ledger_replies(&host->memory);
    to->clients = host->stats;
    to->bounds = host->bounds;
    to->logins = *logins_stats(server->sessions.logins);
    to->logins.counts[LOGIN_CERTIFICATE][LOGIN_WRONG] = host->stats.bad_certificates;
    to->routed = router_stats(server->router);
    for (unsigned i = 0; i < WAIT_REASONS; i++) {
        to->waited_ms[i] = router_waited_ms(server->router)[i] + host->stats.waited_ms[i];
    }
    to->inflight_max_bytes = server->local.config->max_memory_inflight;
    to->clients_certificate_s = server->tls.clients_expiry_s;
    to->peers_certificate_s = server->tls.peers_expiry_s;
    to->ca_expiry_s = ca_expiry_of(&server->tls);
    to->tls_usable_until_s = server->tls.usable_until_s;
}

static void gather_resources(const struct server *server, struct status *to) {
    struct rusage usage = {0};
    (void)getrusage(RUSAGE_SELF, &usage);
    to->digest_mismatches = digests_mismatches(server->digests);
    to->resident_peak_bytes = (uint64_t)usage.ru_maxrss * 1024;
    to->slow_loop_steps = slow_steps_count(SLOW_STEP_LOOP);
    to->slow_worker_steps = slow_steps_count(SLOW_STEP_WORKER);
    const struct say_queue_stats output = say_queue_stats();
    to->stderr_queued_bytes = output.queued_bytes;
    to->stderr_lost_lines = output.lost.lines;
    to->lost_audit_records = output.lost.audit_records;
    to->feed_bytes = feed_bytes(server->feed);
    to->log = log_stats(shards_log(server->shards));
    to->log_has_space = log_has_space(shards_log(server->shards));
    to->disk_is_low = disk_usage(server->disk)->is_low || !to->log_has_space;
    to->disk_free_bytes = disk_usage(server->disk)->free_bytes;
    to->disk_total_bytes = disk_usage(server->disk)->total_bytes;
    to->disk_reserve_bytes = server->local.config->min_free_disk;
}

const struct status *server_status(void *data) {
    const struct server *server = data;
    struct status *to = collector_refresh(server->collector);
    to->level = locator_level(server->locator);
    to->is_bootstrapping = upgrade_is_bootstrapping(server->upgrade);
    to->is_level_unsure = to->is_bootstrapping || upgrade_is_automatic(server->upgrade) ||
                          locator_level_is_unsure(server->locator);
    to->is_catching_up = locator_is_catching_up(server->locator);
    to->level_newest = release_level();
    to->level_rises_ms = upgrade_finalizes_in_ms(server->upgrade);
    gather_clients(server, to);
    gather_resources(server, to);
    memory_monitor_fill_status(server->memory_monitor, shards_row_bytes(server->shards), to);
    ledger_fill_status(server->ledger, to);
    archive_fill_status(server->archive, to);
    healer_fill_status(server->healer, to);
    scrubber_fill_status(server->scrubber, to);
    fitness_fill_status(server->fitness, to);
    return to;
}

static struct buffer make_report(struct server *server) {
    struct buffer sections = {0};
    struct buffer report = {0};
    upgrade_timer_write(upgrade_own_timer(server->upgrade), &sections);
    budgets_write_report(server->budgets, &sections);
    crash_loop_write_report(&server->crash_loop, &sections);
    join_write_report(server->join, &sections);
    ledger_write_report(server->ledger, &sections);
    archive_write_report(server->archive, &sections);
    http_write_sign_outs(server->http, &sections);
    health_write_report(server->health, server_status(server), buffer_slice(&sections), &report);
    buffer_free(&sections);
    return report;
}

void server_write_health(void *data, struct buffer *out, int version) {
    struct server *server = data;
    struct buffer report = make_report(server);
    health_write_all(server->health, buffer_slice(&report), out, version);
    buffer_free(&report);
}

void server_send_health(struct server *server, uint64_t now_ms) {
    if (http_has_sign_out(server->http)) {
        registry_request_report(server->registry);
    }
    if (health_is_due(server->health, now_ms)) {
        struct buffer report = make_report(server);
        health_send(server->health, buffer_slice(&report), shards_count(server->shards), now_ms);
        buffer_free(&report);
    }
}

void server_update_request_budget(struct server *server) {
    uint64_t bytes = budgets_lowest_bytes(server->budgets);
    if (shards_set_request_budget(server->shards, bytes)) {
        scripts_set_budget(server->scripts, bytes);
        say_info("request budget changed", "budget_bytes=%llu detail=%s", (unsigned long long)bytes,
                 "the node with the least memory determines it");
    }
}

bool server_receive_health(struct server *server, uint64_t from, struct slice report) {
    if (!health_receive(server->health, from, report)) {
        return false;
    }
    http_merge_sign_outs(server->http, report);
    upgrade_on_peer_timer(server->upgrade, &registry_get(server->registry, from)->timer);
    budgets_on_peer_report(server->budgets, (uint32_t)from, report);
    server_update_request_budget(server);
    archive_on_peer_report(server->archive, report);
    return true;
}

/* A node that joined after the restore recognizes it by the index of shard 0. */
void server_update_restored_id(struct server *server) {
    if (fences_list(server->fences)->is_unrestored) {
        server->sessions.restored_id = 0;
    } else if (local_is_restoring(&server->local) ||
               shards_get(server->shards, 0)->state.applied_index >= RESTORE_BASE_MIN) {
        server->sessions.restored_id = server->local.identity.cluster_id;
    }
}

/* The status line for the service manager. */
static void describe(const struct server *server, char *text, size_t size) {
    if (readiness_is_ready(collector_status(server->collector))) {
        snprintf(text, size, "serving; leads %u of %s", shards_count_led(server->shards),
                 COUNTED(shards_count(server->shards), "shard"));
        return;
    }
    struct buffer reasons = {0};
    readiness_write_text(collector_status(server->collector), true, &reasons);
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
        notify_tick(&server->notify, now_ms,
                    server->local.is_started || local_is_restoring(&server->local), status);
    }
}
