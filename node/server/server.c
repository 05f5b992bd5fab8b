#include "node/server/server.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/checked.h"
#include "base/threshold.h"
#include "node/cluster/heal/divergence.h"
#include "node/cluster/join/restore_file.h"
#include "node/cluster/relay/census.h"
#include "node/cluster/relay/subscriber_sync.h"
#include "node/connections/loop_phase_uv.h"
#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/lsm/row/digest.h"
#include "node/process/audit_log.h"
#include "node/server/server_internal.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/monitors.h"
#include "node/sessions/observe/statistics.h"
#include "node/sessions/pubsub/publish.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/sign_in.h"
#include "node/sessions/state/memory.h"
#include "node/telemetry/audit_backlog.h"

enum {
    STOP_TRANSFER_MS = 3000, /* how long a shutdown waits for leadership transfers and pops */
    STOP_GRACE_MS = 1000     /* how long it waits for replies to be sent */
};

static_assert((int)LINK_QUEUES == (int)PEER_TRAFFIC_KINDS, "the memory plan counts every queue");
enum { LINK_RECONNECT_MIN_MS = 20, LINK_RECONNECT_MAX_MS = 1000 };

/* --- opening ---------------------------------------------------------------------------------- */

static void on_restored(void *data, uint64_t cluster_id) {
    struct server *server = data;
    join_on_restored(server->join, cluster_id);
    server_update_restored_id(server);
}

static enum error_code open_data_dir(struct server *server, struct error *error) {
    const struct config *config = server->local.config;
    enum error_code code = config_check_data_dir(config, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = identity_lock(config->data_dir, &server->lock_fd, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = identity_open(config->data_dir, config->cluster, config->node_id, config->shards,
                         &server->local.identity, error);
    code = code == ERROR_NONE ? divergence_check(&server->local, error) : code;
    if (code != ERROR_NONE) {
        return code;
    }
    char origin[ORIGIN_TEXT_SIZE];
    restore_origin_load(config->data_dir, server->local.identity.cluster_id, origin);
    server->local.origin = mem_strdup(origin);
    const struct shards_port port = server_shards_port(server);
    server->shards = shards_new(&server->local, &port);
    server->disk = disk_monitor_new(&server->local, server->shards);
    server->registry = registry_new(&server->local, server->shards);
    server->restore =
        restore_new(&server->local, server->shards, server->registry, on_restored, server);
    server->fences = fences_new(&server->local, server->shards, server->registry);
    code = fences_load(server->fences, error);
    return code == ERROR_NONE ? registry_load(server->registry, error) : code;
}

static void make_router(struct server *server) {
    const struct config *config = server->local.config;
    server->feed = feed_new(config->shards, (size_t)config->feed_history);
    for (unsigned i = 0; i < config->shards; i++) {
        feed_restart(server->feed, i, shards_get(server->shards, i)->state.applied_index);
    }
    /* One operation may run outside max_memory_inflight; see project_limits.c. */
    uint64_t max_operation_bytes = config->max_value + 2 * (uint64_t)SESSION_REQUEST_SLACK;
    struct router_options options = {.self = config->node_id,
                                     .boot = shards_process_tag(server->shards),
                                     .n_shards = config->shards,
                                     .shards = shards_get(server->shards, 0),
                                     .slots = shards_slots(server->shards),
                                     .request_timeout_ms = (unsigned)config->request_timeout_ms,
                                     .inflight_bytes_max =
                                         config->max_memory_inflight + max_operation_bytes,
                                     .window_bytes = config->shard_window,
                                     .default_quota = config->default_quota,
                                     .large_result_bytes = config_large_result_bytes(config),
                                     .charger = session_host_memory_charger(&server->sessions),
                                     .port = server_router_port(server)};
    server->router = router_new(&options);
}

static void admit_script_operation(void *data, enum command_kind operation, struct slice project,
                                   struct slice name, uint64_t size_bytes, struct result *result) {
    struct session_host *host = &((struct server *)data)->sessions;
    char text[32];
    struct error error;
    slice_to_text(name, text, sizeof text);
    if (command_has_trait(operation, TRAIT_PUBLISHES)) {
        publish_admit(host, operation, project, name, size_bytes, result);
    } else if (session_host_require_level(host, command_rules[operation].level, text, &error) !=
               ERROR_NONE) {
        result_set_error(result, error.code, "%s", error.message);
    }
}

static void count_script_time(void *data, struct slice project, uint64_t index, uint64_t cpu_us) {
    meters_add(((struct server *)data)->sessions.meters, project, index, USAGE_SCRIPT_CPU_US,
               cpu_us);
}

static void make_scripts(struct server *server) {
    const struct config *config = server->local.config;
    server->sandboxes =
        sandboxes_new(server->local.loop, config->script_processes, config->script_memory);
    const struct scripts_options options = {.router = server->router,
                                            .sandboxes = server->sandboxes,
                                            .admit = admit_script_operation,
                                            .count_time = count_script_time,
                                            .shares_sandboxes = !config->script_isolation,
                                            .max_value = config->max_value,
                                            .budget_bytes = config_budget_bytes(config),
                                            .default_quota = config->default_quota,
                                            .queue_bytes = config_script_queue_bytes(config),
                                            .data_bytes = config_usable_memory(config) / 8,
                                            .charger =
                                                session_host_memory_charger(&server->sessions),
                                            .now_ms = server_now,
                                            .data = server};
    server->scripts = scripts_new(&options);
}

static enum error_code open_cluster(struct server *server, struct error *error) {
    const struct upgrade_timer timer = upgrade_resume_timer(&server->local);
    enum error_code code = shards_open(server->shards, error);
    if (code != ERROR_NONE) {
        return code;
    }
    make_router(server);
    make_scripts(server);
    server->budgets = budgets_open(server->local.config);
    server_update_request_budget(server);
    server->locator =
        locator_new(&server->local, server->shards, server->registry, server->disk, server->router);
    server->changes =
        changes_new(&server->local, server->shards, server->registry, server->locator);
    server->ledger = ledger_new(&server->local);
    server->archive = archive_new(&server->local, server->shards, server->locator, server->disk,
                                  server->router, server->ledger);
    server->exporter = exporter_new(&server->local, server->shards, server->locator, server->ledger,
                                    server->archive);
    server->fitness = fitness_new(&server->local, server->shards, server->registry, server->disk);
    server->observer = observer_new(&server->local, server->shards, server->registry,
                                    server->locator, server->changes, server->archive, server->disk,
                                    server->fitness, server->fences);
    server->upgrade = upgrade_new(&server->local, server->shards, server->registry, server->locator,
                                  server->observer, timer);
    server->splitter =
        splitter_new(&server->local, server->shards, server->registry, server->locator,
                     server->observer, server->archive, server->router);
    code = splitter_open(server->splitter, error);
    if (code != ERROR_NONE) {
        return code;
    }
    archive_open(server->archive);
    server->relay = relay_new(&server->local, server->shards, server->registry, server->locator,
                              server->splitter, server->router, server->feed);
    server->census = census_new(&server->local, server->registry, &server->sessions);
    server->placer = placer_new(&server->local, server->shards, server->locator, server->observer,
                                server->archive, server->router, server->relay);
    server->membership = membership_new(&server->local, server->shards, server->locator,
                                        server->changes, server->observer);
    server->admission = admission_new(&server->local, server->shards, server->registry,
                                      server->locator, server->changes, server->restore);
    server->join = join_new(&server->local, server->shards, server->registry, server->observer,
                            server->admission, server->restore, server->splitter, server->upgrade);
    server->participant =
        participant_new(&server->local, server->shards, server->registry, server->locator,
                        server->archive, server->splitter, server->fences, server->disk);
    server->coordinator = coordinator_new(&server->local, server->shards, server->registry,
                                          server->fences, server->participant);
    return ERROR_NONE;
}

static enum error_code open_peers(struct server *server, struct error *error) {
    const struct config *config = server->local.config;
    struct peer_address nodes[LIMIT_NODES];
    struct peers_options options = {.self = config->node_id,
                                    .cluster = config->cluster,
                                    .identity = local_handshake(&server->local),
                                    .boot = server->local.identity.boot,
                                    .nodes = nodes,
                                    .queue_bytes = THRESHOLD(LINK_QUEUE_BYTES),
                                    .reconnect_min_ms = LINK_RECONNECT_MIN_MS,
                                    .reconnect_max_ms = LINK_RECONNECT_MAX_MS,
                                    .tls = server->tls.peers,
                                    .tls_required = config->peer_tls == CONFIG_TLS_REQUIRED,
                                    .callbacks = server_peers_callbacks(server)};
    options.n_nodes = registry_addresses(config, nodes);
    options.listen = (struct peer_address){.id = config->node_id, .port = config->peer_listen.port};
    snprintf(options.listen.host, sizeof options.listen.host, "%.*s",
             (int)sizeof options.listen.host - 1, config->peer_listen.host);
    enum error_code code = peers_open(&server->peers, server->local.loop, &options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    registry_attach(server->registry, server->peers);
    struct snapshot_callbacks callbacks = server_snapshot_callbacks(server);
    server->streams = snapshot_streams_new(server->local.loop, server->peers, &callbacks);
    server->healer = healer_new(&server->local, server->shards, server->registry, server->locator,
                                server->disk, server->splitter, server->router, server->streams);
    server->scrubber = scrubber_new(&server->local, server->shards);
    return ERROR_NONE;
}

static void make_telemetry(struct server *server) {
    server->digests = digests_new(&server->local, server->shards, server->registry);
    server->client_log = client_log_new(&server->sessions);
    server->memory_monitor =
        memory_monitor_new(&server->local, server->router, &server->sessions, server->client_log);
    server->recorder = recorder_new(&server->local);
    upgrade_set_announced_level(server->upgrade, recorder_level(server->recorder));
    server->health =
        health_new(&server->local, server->registry, &server->sessions, server->recorder);
    server->collector = collector_new(&server->local, server->shards, server->registry,
                                      server->locator, server->changes, server->splitter,
                                      server->router, server->feed, server->streams);
}

/* Limits TLS handshakes, so that clients that never finish theirs cannot lock out the rest. */
static unsigned max_handshakes(const struct config *config) {
    unsigned part = config->max_connections / 4;
    return part > LISTENER_HANDSHAKES_MIN ? part : LISTENER_HANDSHAKES_MIN;
}

static enum error_code open_clients(struct server *server, struct error *error) {
    const struct config *config = server->local.config;
    health_client_url(config, server->http_url);
    struct session_limits limits = {.cluster = config->cluster,
                                    .http_url = server->http_url,
                                    .n_shards = config->shards,
                                    .slots = shards_slots(server->shards),
                                    .max_value = config->max_value,
                                    .default_quota = config->default_quota,
                                    .max_pipeline = config->max_pipeline,
                                    .max_output = (size_t)config->max_output,
                                    .max_input = config->max_memory_inflight,
                                    .max_replies = config->max_memory_inflight,
                                    .redirect = config->redirect,
                                    .has_plain_passwords = !config->project_in_password,
                                    .cluster_enabled = config->cluster_enabled,
                                    .slow_us = 1000 * config->slow_ms,
                                    .slowlog_us = 1000 * config->slowlog_ms,
                                    .max_project_connections = config->max_connections_per_project,
                                    .requests_per_second = config->requests_per_second};
    const struct session_port port = server_session_port(server);
    uint64_t seed;
    if (port.random(server, &seed, sizeof seed, error) != ERROR_NONE) {
        return error->code;
    }
    session_host_init(&server->sessions, &limits, &port);
    server->sessions.logins = logins_new(config->login_failures, seed);
    server->subscriber_sync =
        subscriber_sync_new(&server->local, server->registry, &server->sessions);
    server->sessions.last_id = first_client_id(config->node_id) - 1;
    server->sessions.waiters = waiters_new(&server->sessions, seed);
    session_host_open_keyring(&server->sessions);
    server->sessions.audit = audit_log_new();
    server->audit_backlog = audit_backlog_open(&server->local);
    server->sessions.slow_log = slow_log_new(config->node_id);
    server->sessions.busy_keys = busy_keys_new(clock_monotonic_ms());
    server->sessions.requests_until_sample = 1;
    server->sessions.sample_weight = 1;
    server->sessions.requests = &collector_status(server->collector)->requests;
    server->sessions.credentials = &server->credentials;
    const struct project_shares shares = {.connections = config->max_connections,
                                          .ops = ROUTER_INFLIGHT_OPS_MAX,
                                          .op_bytes = config->max_memory_inflight,
                                          .names = config->max_memory_inflight};
    server->sessions.projects = project_limits_new(seed, &server->sessions.memory);
    project_limits_set_totals(server->sessions.projects, &shares);
    server->sessions.meters =
        meters_open(&server->sessions, config->data_dir,
                    digest_mix(shards_process_tag(server->shards)) + config->node_id,
                    config->usage_interval_ms);
    server->sessions.statistics = statistics_new(&server->sessions);
    struct listener_options options = {.host = config->listen.host,
                                       .port = config->listen.port,
                                       .max_connections = config->max_connections,
                                       .receive_ms = config->receive_timeout_ms,
                                       .send_ms = config->send_timeout_ms,
                                       .idle_ms = config->idle_timeout_ms,
                                       .tls = server->tls.clients,
                                       .tls_required = config->tls == CONFIG_TLS_REQUIRED,
                                       .max_handshakes = max_handshakes(config),
                                       .handshake_ms = LISTENER_HANDSHAKE_MS};
    enum error_code code =
        listener_open(&server->listener, server->local.loop, &options, &server->sessions, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct http_options http = {.config = config,
                                      .loop = server->local.loop,
                                      .listener = server->listener,
                                      .sessions = &server->sessions,
                                      .credentials = &server->credentials,
                                      .audit = server->sessions.audit,
                                      .tls = server->tls.clients};
    return http_open(&server->http, &http, error);
}

static void on_prepare(uv_prepare_t *prepare) {
    server_end_iteration(prepare->data);
}

/* Runs after the poll phase. Unread input may hold heartbeats, so it postpones elections, but by
 * one election timeout at most. */
static void on_check(uv_check_t *check) {
    struct server *server = check->data;
    uint64_t polled_ms = uv_now(server->local.loop);
    if (server->peers != NULL && peers_have_unread(server->peers)) {
        uint64_t election_ms = server->local.config->election_ms;
        polled_ms = polled_ms > election_ms ? polled_ms - election_ms : 0;
    }
    server->heard_ms = polled_ms > server->heard_ms ? polled_ms : server->heard_ms;
    loop_phase_end(server->local.loop, "handling client commands, peer messages and finished jobs");
}

static void run_tick(struct server *server);

static void on_tick(uv_timer_t *timer) {
    struct server *server = timer->data;
    run_tick(server);
    loop_phase_end(server->local.loop, "running periodic tasks");
    uv_timer_start(timer, on_tick, server_next_tick(server), 0);
}

static void start_loop_handles(struct server *server) {
    uv_prepare_init(server->local.loop, &server->prepare);
    uv_timer_init(server->local.loop, &server->wake);
    uv_timer_init(server->local.loop, &server->tick);
    uv_check_init(server->local.loop, &server->check);
    server->local.references = 4;
    server->prepare.data = server;
    server->check.data = server;
    server->wake.data = server;
    server->tick.data = server;
    /* Started after the listener's: libuv runs the newest first, so that replies which this
     * handle's work completes still leave in the same iteration. */
    uv_prepare_start(&server->prepare, on_prepare);
    uv_check_start(&server->check, on_check);
    uv_timer_start(&server->tick, on_tick, SERVER_TICK_MS, 0);
}

/* --- closing ---------------------------------------------------------------------------------- */

static void free_server(struct local_node *local) {
    struct server *server = LIST_ENTRY(local, struct server, local);
    router_free(server->router); /* completes the remaining operations, so it goes first */
    census_free(server->census);
    subscriber_sync_free(server->subscriber_sync);
    scripts_free(server->scripts);
    sandboxes_close(server->sandboxes);
    waiters_free(server->sessions.waiters);
    meters_close(server->sessions.meters);
    statistics_free(server->sessions.statistics);
    monitors_free(&server->sessions);
    feed_free(server->feed);
    shards_free(server->shards);
    registry_free(server->registry);
    archive_free(server->archive);
    observer_free(server->observer);
    memory_monitor_free(server->memory_monitor);
    /* The charges for HTTP are only a copy from its thread. */
    CHECKED_ASSERT(server->sessions.memory.client_bytes ==
                   server->sessions.memory.bytes[MEMORY_HTTP]);
    memory_ledger_free(&server->sessions.memory);
    recorder_free(server->recorder);
    collector_free(server->collector);
    coordinator_free(server->coordinator);
    participant_free(server->participant);
    mem_free(server->local.origin);
    mem_free(server->budgets);
    mem_free(server->fences);
    mem_free(server->healer);
    mem_free(server->scrubber);
    mem_free(server->fitness);
    /* Each of these modules is a single allocation. */
    void *const plain[] = {server->disk,   server->restore,  server->locator,    server->changes,
                           server->ledger, server->exporter, server->upgrade,    server->splitter,
                           server->relay,  server->placer,   server->membership, server->admission,
                           server->join,   server->digests,  server->client_log, server->health};
    for (size_t i = 0; i < sizeof plain / sizeof plain[0]; i++) {
        mem_free(plain[i]);
    }
    keyring_free(server->sessions.keyring);
    audit_log_free(server->sessions.audit);
    audit_backlog_close(server->audit_backlog);
    mem_free(server->sessions.requests_at_reset);
    logins_free(server->sessions.logins);
    slow_log_free(server->sessions.slow_log);
    busy_keys_free(server->sessions.busy_keys);
    project_limits_free(server->sessions.projects);
    notify_close(&server->notify);
    tls_files_free(&server->tls);
    crash_loop_on_clean_stop(local->config->data_dir);
    (void)close(server->lock_fd);
    mem_free(server);
}

static void handle_closed(uv_handle_t *handle) {
    local_release(&((struct server *)handle->data)->local);
}

static void log_closed(void *data) {
    struct server *server = data;
    say_info("stopped", "node=%u", server->local.id);
    uv_close((uv_handle_t *)&server->prepare, handle_closed);
    uv_close((uv_handle_t *)&server->check, handle_closed);
    uv_close((uv_handle_t *)&server->wake, handle_closed);
    uv_close((uv_handle_t *)&server->tick, handle_closed);
}

static void workers_closed(void *data) {
    struct server *server = data;
    uv_prepare_stop(&server->prepare);
    uv_timer_stop(&server->wake);
    log_close(shards_log(server->shards), log_closed, server);
}

static void peers_closed(void *data) {
    struct server *server = data;
    server->peers = NULL;
    registry_attach(server->registry, NULL);
    for (unsigned i = 0; i < shards_count(server->shards); i++) {
        shard_stop(shards_get(server->shards, i));
    }
    workers_close(shards_workers(server->shards), workers_closed, server);
}

static void streams_closed(void *data) {
    struct server *server = data;
    peers_close(server->peers, peers_closed, server);
}

static void listener_closed(void *data) {
    struct server *server = data;
    server->listener = NULL;
    relay_close(server->relay);
    server->local.is_closing = true;
    exporter_close(server->exporter);
    http_close(server->http);
    server->http = NULL;
    snapshot_streams_close(server->streams, streams_closed, server);
}

static void begin_closing(struct server *server) {
    if (server->local.is_stopping && server->stop_deadline_ms == UINT64_MAX) {
        return; /* already closing */
    }
    server->local.is_stopping = true;
    server->stop_deadline_ms = UINT64_MAX;
    uv_timer_start(&server->tick, on_tick, SERVER_TICK_MS, 0);
    http_drain(server->http, STOP_GRACE_MS);
    listener_close(server->listener, STOP_GRACE_MS, listener_closed, server);
}

/* Transfers the leaderships and ends the pops while the node still serves its clients. */
static void prepare_stop(struct server *server, uint64_t now_ms) {
    bool is_late = now_ms >= server->stop_deadline_ms;
    bool is_done = true;
    for (unsigned i = 0; i < shards_count(server->shards); i++) {
        is_done = group_prepare_stop(shards_group(server->shards, i), now_ms) && is_done;
    }
    if (waiters_prepare_stop(server->sessions.waiters, is_late) && (is_done || is_late)) {
        begin_closing(server);
    }
}

static void run_tick(struct server *server) {
    server_on_tick(server);
    if (server->local.is_stopping && !server->local.is_closing) {
        prepare_stop(server, clock_monotonic_ms());
    }
}

/* The listener and the transport switch to the new keys before the old ones are freed. */
static void use_tls(struct server *server, struct tls_files *files) {
    if (files->clients != NULL && server->listener != NULL) {
        listener_set_tls(server->listener, files->clients);
        http_set_tls(server->http, files->clients);
    }
    if (files->peers != NULL && server->peers != NULL) {
        peers_set_tls(server->peers, files->peers);
    }
    tls_files_free(&server->tls);
    server->tls = *files;
    tls_files_log_expiry(&server->tls);
}

/* Connections that authenticated with an old secret stay open. */
static void reload_credentials(struct server *server) {
    struct credentials fresh;
    struct error error = {0};
    if (credentials_load(&fresh, server->local.config, &error) != ERROR_NONE) {
        say_error("secrets not reloaded, the old ones stay in use", "reason=%s", error.message);
        return;
    }
    if (memcmp(&fresh, &server->credentials, sizeof fresh) != 0) {
        server->credentials = fresh;
        http_set_credentials(server->http, &fresh);
        say_info("secrets reloaded", NULL);
        audit_log_write(server->sessions.audit,
                        &(struct audit_record){.protocol = "local", .action = "secrets.reload"});
    }
}

/* Logs the changed settings that a reload does not apply. */
static void log_unapplied(const struct server *server, const struct config *fresh) {
    const struct config *config = server->local.config;
    struct buffer later = {0};
    struct buffer never = {0};
    config_write_changes(config, fresh, AT_START, &later);
    if (server->local.identity.cluster_id == 0) {
        config_write_changes(config, fresh, AT_EMPTY_START, &later);
    }
    config_write_changes(config, fresh, AT_FOUNDING, &never);
    if (later.size > 0) {
        say_info("changed settings require a restart", "keys=%.*s", (int)later.size,
                 (const char *)later.data);
    }
    if (never.size > 0) {
        say_warn("settings cannot change after bootstrap", "keys=%.*s detail=%s", (int)never.size,
                 (const char *)never.data,
                 "the new values are ignored; revert them before the next restart");
    }
    buffer_free(&later);
    buffer_free(&never);
}

void server_reload(struct server *server, const struct config *fresh) {
    struct tls_files files;
    struct error error = {0};
    if (server->local.is_stopping) {
        return;
    }
    notify_reloading(&server->notify, clock_monotonic_us());
    admission_reload(server->admission, fresh);
    log_unapplied(server, fresh);
    if (tls_files_load(&files, server->local.config, &error) != ERROR_NONE) {
        say_error("certificates not reloaded, the old ones stay in use", "reason=%s",
                  error.message);
    } else {
        use_tls(server, &files);
        say_info("certificates reloaded", NULL);
    }
    reload_credentials(server);
    notify_reloaded(&server->notify);
}

void server_stop(struct server *server) {
    if (server->local.is_stopping) {
        return;
    }
    say_info("stopping", "leads=%u", shards_count_led(server->shards));
    notify_stopping(&server->notify);
    upgrade_save(server->upgrade);
    meters_prepare_close(server->sessions.meters);
    recorder_save(server->recorder);
    server->local.is_stopping = true;
    server->stop_deadline_ms = clock_monotonic_ms() + STOP_TRANSFER_MS;
    server->last_period_ms = 0; /* publish the new status at once */
    run_tick(server);
}

enum error_code server_open(struct server **out, struct uv_loop_s *loop, struct config *config,
                            struct error *error) {
    struct server *server = mem_zalloc(1, sizeof *server);
    *out = NULL;
    server->local = (struct local_node){.loop = loop,
                                        .config = config,
                                        .id = config->node_id,
                                        .started_ms = clock_monotonic_ms(),
                                        .on_released = free_server};
    notify_open(&server->notify);
    enum error_code code = credentials_load(&server->credentials, config, error);
    code = code != ERROR_NONE ? code : tls_files_load(&server->tls, config, error);
    code = code != ERROR_NONE ? code : restore_check_complete(config->data_dir, error);
    code = code != ERROR_NONE ? code : open_data_dir(server, error);
    code = code != ERROR_NONE ? code : restore_open(server->restore, error);
    code = code != ERROR_NONE ? code : shards_open_log(server->shards, error);
    code = code != ERROR_NONE
               ? code
               : identity_increment_boot(config->data_dir, &server->local.identity, error);
    code = code != ERROR_NONE ? code : open_cluster(server, error);
    code = code != ERROR_NONE ? code : open_peers(server, error);
    if (code == ERROR_NONE) {
        make_telemetry(server);
        code = open_clients(server, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    tls_files_log_expiry(&server->tls);
    start_loop_handles(server);
    server_update_restored_id(server);
    code = join_start(server->join, error);
    if (code == ERROR_NONE) {
        server->crash_loop = crash_loop_on_start(config->data_dir);
        run_tick(server);
        *out = server;
    }
    return code;
}
