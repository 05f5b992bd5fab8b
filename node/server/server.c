#include "node/server/server.h"
#include "os/files.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/prng.h"
#include "node/connections/loop_phase_uv.h"
#include "node/history/busy_keys.h"
#include "node/history/slow_log.h"
#include "node/lsm/file/file_cache.h"
#include "node/process/logging.h"
#include "node/process/memory_size.h"
#include "node/process/release.h"
#include "node/server/backups.h"
#include "node/server/cluster.h"
#include "node/server/descriptors.h"
#include "node/server/disk.h"
#include "node/server/parts.h"
#include "node/server/places.h"
#include "node/server/splits.h"
#include "node/sessions/project_limits.h"

enum {
    STOP_TRANSFER_MS = 3000, /* how long a stop waits for leaderships to be taken over */
    STOP_GRACE_MS = 1000     /* and for replies to leave */
};

enum { LINK_QUEUE_BYTES = 32 << 20, LINK_RECONNECT_MIN_MS = 20, LINK_RECONNECT_MAX_MS = 1000 };

static uint64_t clock_ms(clockid_t clock) {
    struct timespec now;
    (void)clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

uint64_t server_now(void *data) {
    (void)data;
    return clock_ms(CLOCK_MONOTONIC);
}

static uint64_t now_us(void *data) {
    struct timespec now;
    (void)data;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

uint64_t server_wall(void *data) {
    (void)data;
    return clock_ms(CLOCK_REALTIME);
}

/* --- opening ---------------------------------------------------------------------------------- */

static char *path_in(const struct server *server, const char *name) {
    size_t size = strlen(server->config->data_dir) + strlen(name) + 2;
    char *path = mem_alloc(size);
    snprintf(path, size, "%s/%s", server->config->data_dir, name);
    return path;
}

static const char shard_prefix[] = "/shard-"; /* of all their files in the data directory */

/* A name of a file with rows that machine_take_birth() has not come to remove. */
static bool is_left_of_birth(const char *path) {
    const char *born = strstr(strrchr(path, '/'), ".db.born-");
    if (born == NULL) {
        return false;
    }
    char *database = mem_strdup(path);
    database[born - path + 3] = '\0';
    bool is_left = !machine_is_born(database);
    mem_free(database);
    return is_left;
}

/* What a backup, a split, or a snapshot on its way, left behind when the process ended. */
static enum error_code remove_copy(void *data, const char *path, struct error *error) {
    const char *name = strrchr(path, '/');
    (void)data;
    (void)error;
    if (strstr(name, ".db.backup") != NULL || strstr(name, ".db.incoming") != NULL ||
        strstr(name, ".db" SNAPSHOT_SUFFIX) != NULL || is_left_of_birth(path)) {
        (void)files_remove(path, "", NULL);
    }
    return ERROR_NONE;
}

char *server_database_path(const struct server *server, unsigned shard) {
    char name[32];
    snprintf(name, sizeof name, "shard-%u.db", shard);
    return path_in(server, name);
}

/* Before anything is written: the disk may be full. */
static void make_room(struct server *server) {
    (void)files_visit(server->config->data_dir, shard_prefix, remove_copy, NULL, NULL);
    server_open_reserve(server);
}

static enum error_code open_data_dir(struct server *server, struct error *error) {
    const struct config *config = server->config;
    enum error_code code = config_check_data_dir(config, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = identity_lock(config->data_dir, &server->lock_fd, error);
    if (code != ERROR_NONE) {
        return code;
    }
    code = identity_open(config->data_dir, config->cluster, config->node_id, config->shards,
                         &server->identity, error);
    if (code != ERROR_NONE) {
        return code;
    }
    make_room(server);
    return known_peers_load(config->data_dir, &server->identity, &server->members.known_peers,
                            error);
}

static enum error_code open_log(struct server *server, struct error *error) {
    char *dir = path_in(server, "log");
    struct log_options options = {.dir = dir,
                                  .n_groups = server->config->shards,
                                  .segment_size = server->config->segment_size,
                                  .cache_size = server->config->log_cache,
                                  .identity = server->identity.incarnation,
                                  .must_exist = server->identity.boot > 0};
    enum error_code code = log_open(&server->log, server->loop, &options, error);
    mem_free(dir);
    code = code != ERROR_NONE ? code
                              : identity_boot(server->config->data_dir, &server->identity, error);
    if (code == ERROR_NONE) {
        server_open_level(server);
    }
    return code;
}

/* Half of each shard's cache holds rows, and half filters, which spare looks into files. */
static uint64_t rows_of_cache(uint64_t cache_bytes) {
    return cache_bytes / 2;
}

/* For the rows of all shards. Where there are many shards and little memory, one alone does not get
 * all of it. */
static uint64_t rows_of_node(const struct config *config, unsigned n_shards) {
    enum { MEMORY_SHARE = 8 };
    uint64_t own = rows_of_cache(config->shard_cache);
    uint64_t memory = memory_size("");
    memory = config->max_memory != 0 && config->max_memory < memory ? config->max_memory : memory;
    uint64_t most = memory / MEMORY_SHARE > own ? memory / MEMORY_SHARE : own;
    return n_shards * own < most ? n_shards * own : most;
}

static enum error_code note_file(void *data, const char *path, struct error *error) {
    unsigned long shard = strtoul(strrchr(path, '/') + strlen(shard_prefix), NULL, 10);
    (void)error;
    if (shard < LIMIT_SHARDS) {
        shard_set_add(data, (unsigned)shard);
    }
    return ERROR_NONE;
}

/* Of many shards a node may have a small part: the others take neither files nor descriptors. */
static enum error_code open_workers(struct server *server, const struct machine_options *options,
                                    struct error *error) {
    const struct config *config = server->config;
    struct shard_set with_files = {0};
    bool are_many = config->shards > LIMIT_FEW_SHARDS;
    enum error_code code =
        are_many ? files_visit(config->data_dir, shard_prefix, note_file, &with_files, error)
                 : ERROR_NONE;
    return code != ERROR_NONE
               ? code
               : workers_open(&server->workers, server->loop, config->workers, options,
                              config->shards, are_many ? &with_files : NULL, error);
}

/* Filters go back only with their files. So each shard is sure of a quarter of its part, and three
 * quarters are shared: together that is never more than all parts. */
static void share_memory(struct server *server, unsigned n_shards) {
    uint64_t own = rows_of_cache(server->config->shard_cache);
    uint64_t all = rows_of_node(server->config, n_shards);
    server->rows_budget.total_bytes = all;
    server->filters_budget.total_bytes = all - all / 4 > own ? all - all / 4 : own;
}

static struct machine_options name_machine(struct server *server, unsigned shard) {
    uint64_t own = rows_of_cache(server->config->shard_cache);
    server->db_paths[shard] = server_database_path(server, shard);
    return (struct machine_options){
        .level_max = release_level(),
        .path = server->db_paths[shard],
        .cluster = server->config->cluster,
        .shard = shard,
        .filter_bytes = own / 4,
        .rows_bytes = own,
        .filters_budget = &server->filters_budget,
        .rows_budget = &server->rows_budget,
        .files = server->file_cache,
    };
}

static enum error_code open_machines(struct server *server, struct error *error) {
    struct machine_options *options = mem_alloc(server->config->shards * sizeof *options);
    share_memory(server, server->config->shards);
    server->file_cache = file_cache_new(descriptors_for_file_cache(server->config->shards));
    for (unsigned i = 0; i < server->config->shards; i++) {
        options[i] = name_machine(server, i);
    }
    enum error_code code = open_workers(server, options, error);
    mem_free(options);
    return code;
}

/* Tells this process's operations in the log from those of every other process that had this node
 * id, also before the node lost its disk and its boot counter with it. */
static uint64_t process_tag(const struct server *server) {
    return server->identity.incarnation + server->identity.boot;
}

static void make_group(struct server *server, unsigned i) {
    const struct config *config = server->config;
    struct group_options options = {.number = i,
                                    .self = config->node_id,
                                    .log = server->log,
                                    .heartbeat_ms = (unsigned)config->heartbeat_ms,
                                    .election_ms = (unsigned)config->election_ms,
                                    .reads_only = config->role == CONFIG_ROLE_READER,
                                    .votes_blank = i >= config->shards,
                                    .floor = server->identity.floors[i],
                                    .seed = prng_next(&server->prng),
                                    .port = server_group_port(server),
                                    .stirred = &server->stirred_groups};
    server->groups[i] = group_new(&options);
    struct shard_options shard = {.number = i,
                                  .self = config->node_id,
                                  .boot = process_tag(server),
                                  .log = server->log,
                                  .group = server->groups[i],
                                  .workers = server->workers,
                                  .port = server_shard_port(server),
                                  .replay = &server->replay,
                                  .with_events = &server->shards_with_events,
                                  .snapshot_log_bytes = config->snapshot_log_bytes,
                                  .trailing_entries = (unsigned)config->trailing_entries,
                                  .catch_up_log = config->catch_up_log,
                                  .tick_ms = (unsigned)config->heartbeat_ms};
    shard.feed_bytes = (size_t)config->feed_history;
    struct machine_state state = workers_initial_state(server->workers, i);
    shard_init(&server->shards[i], &shard, state);
    feed_restart(server->feed, i, state.applied_index);
}

static void make_groups(struct server *server) {
    prng_seed(&server->prng,
              server->identity.incarnation ^ server->identity.boot ^ server_now(server));
    server->replay =
        (struct shard_replay){.shards = server->n_shards, .most_us = SHARD_REPLAY_MOST_US};
    for (unsigned i = 0; i < server->n_shards; i++) {
        make_group(server, i);
    }
}

/* Splits do not raise what the feeds of all shards take beyond that of a few. */
static size_t feed_of_each(const struct config *config, unsigned n_shards) {
    enum { FEW = 8 };
    uint64_t parts = config->shards > FEW ? config->shards : FEW;
    uint64_t bytes = config->feed_history * parts / (n_shards > parts ? n_shards : parts);
    uint64_t least = config->feed_history < 64 * KIB ? config->feed_history : 64 * KIB;
    return (size_t)(bytes > least ? bytes : least);
}

enum error_code server_add_shard(struct server *server, struct error *error) {
    unsigned shard = server->n_shards;
    const struct machine_options options = name_machine(server, shard);
    share_memory(server, shard + 1);
    enum error_code code = workers_add(server->workers, &options, machine_exists(&options), error);
    if (code != ERROR_NONE) {
        return code;
    }
    server->n_shards++;
    log_add_groups(server->log, server->n_shards);
    feed_add_shard(server->feed, feed_of_each(server->config, server->n_shards));
    make_group(server, shard);
    router_add_shard(server->router);
    server_open_far_feed(server, shard);
    shard_set_add(&server->present, shard);
    shard_set_add(&server->stirred_groups, shard);
    return ERROR_NONE;
}

static void make_router(struct server *server) {
    const struct config *config = server->config;
    struct router_options options = {.self = config->node_id,
                                     .boot = process_tag(server),
                                     .n_shards = config->shards,
                                     .shards = server->shards,
                                     .slots = &server->slots,
                                     .request_timeout_ms = (unsigned)config->request_timeout_ms,
                                     .inflight_bytes_max = config->max_memory_inflight,
                                     .window_bytes = config->shard_window,
                                     .default_quota = config->default_quota,
                                     .port = server_router_port(server)};
    server->router = router_new(&options);
}

static void make_scripts(struct server *server) {
    const struct config *config = server->config;
    server->sandboxes = sandboxes_new(server->loop);
    const struct scripts_options options = {.router = server->router,
                                            .sandboxes = server->sandboxes,
                                            .max_value = config->max_value,
                                            .default_quota = config->default_quota,
                                            .now_ms = server_now,
                                            .data = server};
    server->scripts = scripts_new(&options);
}

static enum error_code open_peers(struct server *server, struct error *error) {
    const struct config *config = server->config;
    struct peer_address nodes[LIMIT_NODES];
    struct peers_options options = {.self = config->node_id,
                                    .cluster = config->cluster,
                                    .identity = {.incarnation = server->identity.incarnation,
                                                 .cluster_id = server->identity.cluster_id,
                                                 .level = release_level(),
                                                 .is_restoring = server_is_restoring(server)},
                                    .boot = server->identity.boot,
                                    .nodes = nodes,
                                    .queue_bytes = LINK_QUEUE_BYTES,
                                    .reconnect_min_ms = LINK_RECONNECT_MIN_MS,
                                    .reconnect_max_ms = LINK_RECONNECT_MAX_MS,
                                    .tls = server->tls.peers,
                                    .tls_required = config->peer_tls == CONFIG_TLS_REQUIRED,
                                    .callbacks = server_peers_callbacks(server)};
    snprintf(options.identity.release, sizeof options.identity.release, "%s", release_name());
    options.n_nodes = server_peer_addresses(config, nodes);
    options.listen = (struct peer_address){.id = config->node_id, .port = config->peer_listen.port};
    snprintf(options.listen.host, sizeof options.listen.host, "%.*s",
             (int)sizeof options.listen.host - 1, config->peer_listen.host);
    enum error_code code = peers_open(&server->peers, server->loop, &options, error);
    if (code != ERROR_NONE) {
        return code;
    }
    struct snapshot_callbacks callbacks = server_snapshot_callbacks(server);
    server->streams = snapshot_streams_new(server->loop, server->peers, &callbacks);
    return ERROR_NONE;
}

static void submit_op(void *data, struct op *op) {
    struct server *server = data;
    if (command_is(buffer_slice(&op->command), COMMAND_EVAL_RO)) {
        scripts_submit(server->scripts, op);
    } else if (op->needs_feed) {
        server_await_feed(server, op);
    } else {
        router_submit(server->router, op);
    }
}

static bool find_leader(void *data, unsigned shard, const char **host, uint16_t *port) {
    const struct server *server = data;
    uint64_t leader = server_leader_of(server, shard);
    const struct config_node *node = config_find_node(server->config, (uint32_t)leader);
    if (leader == server->config->node_id || node == NULL || !peers_is_up(server->peers, leader)) {
        return false;
    }
    *host = node->client.host;
    *port = node->client.port;
    return true;
}

static enum error_code change_cluster(void *data, enum cluster_change change, uint64_t node,
                                      unsigned shard, struct error *error) {
    return change == CLUSTER_TRANSFER ? server_transfer(data, shard, node, error)
                                      : server_change_members(data, change, node, error);
}

/* getrandom() fills 256 bytes in one go once the system has gathered entropy, and waits for that.
 */
static enum error_code draw_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    ASSERT(size <= 256);
    ssize_t filled;
    do {
        filled = getrandom(bytes, size, 0);
    } while (filled < 0 && errno == EINTR);
    return filled == (ssize_t)size
               ? ERROR_NONE
               : error_set_errno(error, errno, "cannot get random bytes from the system");
}

/* A part of the connections, so that clients that never finish theirs cannot keep out the rest. */
static unsigned max_handshakes(const struct config *config) {
    unsigned part = config->max_connections / 4;
    return part > LISTENER_HANDSHAKES_MIN ? part : LISTENER_HANDSHAKES_MIN;
}

static enum error_code open_clients(struct server *server, struct error *error) {
    const struct config *config = server->config;
    struct session_limits limits = {.cluster = config->cluster,
                                    .n_shards = config->shards,
                                    .slots = &server->slots,
                                    .max_value = config->max_value,
                                    .max_pipeline = config->max_pipeline,
                                    .max_output = (size_t)config->max_output,
                                    .max_input = config->max_memory_inflight,
                                    .redirect = config->redirect,
                                    .slow_us = 1000 * config->slow_ms,
                                    .slowlog_us = 1000 * config->slowlog_ms,
                                    .max_project_connections = config->max_connections_per_project,
                                    .requests_per_second = config->requests_per_second};
    struct session_port port = {.data = server,
                                .submit = submit_op,
                                .now_ms = server_now,
                                .wall_ms = server_wall,
                                .status = server_status,
                                .random = draw_random,
                                .find_leader = find_leader,
                                .change_cluster = change_cluster,
                                .backup = server_backup,
                                .archive = server_archive,
                                .order_level = server_order_level,
                                .write_health = server_write_health,
                                .write_history = server_write_history,
                                .feed = server->feed,
                                .replica_is_whole = server_feed_is_served,
                                .feed_is_far = server_feed_is_far,
                                .write_plan = server_write_plan,
                                .now_us = now_us,
                                .on_slow = server_on_slow,
                                .on_login_refused = server_on_login_refused,
                                .on_foreign = server_on_foreign,
                                .memory = server_memory_level,
                                .on_bound = server_on_bound};
    uint64_t seed;
    if (draw_random(server, &seed, sizeof seed, error) != ERROR_NONE) {
        return error->code;
    }
    server->logins = logins_new(config->login_failures, seed);
    session_host_init(&server->sessions, &limits, &port);
    server->sessions.logins = server->logins;
    server->sessions.slow_log = slow_log_new(config->node_id);
    server->sessions.busy_keys = busy_keys_new(server_now(server));
    server->sessions.until_sample = 1;
    server->sessions.sample_weight = 1;
    server->sessions.requests = &server->status.requests;
    server->sessions.credentials = &server->credentials;
    const struct project_shares shares = {.connections = config->max_connections,
                                          .ops = ROUTER_SLOTS,
                                          .op_bytes = config->max_memory_inflight,
                                          .names = config->max_memory_inflight};
    server->projects =
        project_limits_new(config->max_connections_per_project, config->requests_per_second, seed);
    project_limits_share(server->projects, &shares);
    server->sessions.projects = server->projects;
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
        listener_open(&server->listener, server->loop, &options, &server->sessions, error);
    if (code != ERROR_NONE) {
        return code;
    }
    const struct http_options http = {.config = config,
                                      .loop = server->loop,
                                      .listener = server->listener,
                                      .credentials = &server->credentials,
                                      .tls = server->tls.clients};
    return http_open(&server->http, &http, error);
}

static void on_prepare(uv_prepare_t *prepare) {
    server_end_iteration(prepare->data);
}

/* Right after the poll phase. Where a link has more than one iteration reads, what its node says is
 * still to come, though not for ever. */
static void on_check(uv_check_t *check) {
    struct server *server = check->data;
    uint64_t polled_ms = uv_now(server->loop);
    if (server->peers != NULL && peers_have_unread(server->peers)) {
        uint64_t election_ms = server->config->election_ms;
        polled_ms = polled_ms > election_ms ? polled_ms - election_ms : 0;
    }
    server->heard_ms = polled_ms > server->heard_ms ? polled_ms : server->heard_ms;
    loop_phase_end(server->loop, "handling client commands, peer messages and finished jobs");
}

static void on_tick(uv_timer_t *timer) {
    struct server *server = timer->data;
    server_on_tick(server);
    loop_phase_end(server->loop, "running periodic tasks");
    uv_timer_start(timer, on_tick, server_next_tick(server), 0);
}

static void start_loop_handles(struct server *server) {
    uv_prepare_init(server->loop, &server->prepare);
    uv_timer_init(server->loop, &server->wake);
    uv_timer_init(server->loop, &server->tick);
    uv_check_init(server->loop, &server->check);
    server->open_handles = 4;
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

static void free_server(struct server *server) {
    router_free(server->router); /* the reads of scripts end with it */
    scripts_free(server->scripts);
    sandboxes_close(server->sandboxes);
    feed_free(server->feed);
    logins_free(server->logins);
    for (unsigned i = 0; i < server->n_shards; i++) {
        shard_free(&server->shards[i]);
        group_free(server->groups[i]);
        mem_free(server->db_paths[i]);
    }
    known_peers_free(&server->members.known_peers);
    server_free_reports(server);
    server_free_history(server);
    slow_log_free(server->sessions.slow_log);
    busy_keys_free(server->sessions.busy_keys);
    server_notices_free(server);
    notify_close(&server->notify);
    server_memory_close(server);
    project_limits_free(server->projects);
    tls_files_free(&server->tls);
    if (server->lock_fd >= 0) {
        (void)close(server->lock_fd);
    }
    buffer_free(&server->archive.piece.bytes);
    slot_map_free(&server->slots);
    file_cache_free(server->file_cache);
    mem_free(server->shards);
    mem_free(server->digests);
    mem_free(server->far_feeds);
    mem_free(server->places.leads);
    mem_free(server->status.shards);
    mem_free(server);
}

void server_release(struct server *server) {
    if (--server->open_handles == 0) {
        free_server(server);
    }
}

static void handle_closed(uv_handle_t *handle) {
    server_release(handle->data);
}

static void log_closed(void *data) {
    struct server *server = data;
    say_info("stopped", "node=%u", server->config->node_id);
    uv_close((uv_handle_t *)&server->prepare, handle_closed);
    uv_close((uv_handle_t *)&server->check, handle_closed);
    uv_close((uv_handle_t *)&server->wake, handle_closed);
    uv_close((uv_handle_t *)&server->tick, handle_closed);
}

static void workers_closed(void *data) {
    struct server *server = data;
    uv_prepare_stop(&server->prepare);
    uv_timer_stop(&server->wake);
    log_close(server->log, log_closed, server);
}

static void peers_closed(void *data) {
    struct server *server = data;
    server->peers = NULL;
    for (unsigned i = 0; i < server->n_shards; i++) {
        shard_stop(&server->shards[i]);
    }
    workers_close(server->workers, workers_closed, server);
}

static void streams_closed(void *data) {
    struct server *server = data;
    peers_close(server->peers, peers_closed, server);
}

static void listener_closed(void *data) {
    struct server *server = data;
    server->listener = NULL;
    server_close_far_feeds(server);
    server->closing = true;
    server_end_backup(server);
    http_close(server->http);
    server->http = NULL;
    snapshot_streams_close(server->streams, streams_closed, server);
}

void server_close(struct server *server) {
    if (server->stopping && server->stop_deadline_ms == UINT64_MAX) {
        return; /* under way */
    }
    server->stopping = true;
    server->stop_deadline_ms = UINT64_MAX;
    uv_timer_start(&server->tick, on_tick, SERVER_TICK_MS, 0);
    listener_close(server->listener, STOP_GRACE_MS, listener_closed, server);
}

/* The listener and the links look at the new keys before the old ones go. */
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
    tls_files_say_expiry(&server->tls);
}

/* Connections that have shown an old secret stay. */
static void reload_credentials(struct server *server) {
    struct credentials fresh;
    struct error error = {0};
    if (credentials_load(&fresh, server->config, &error) != ERROR_NONE) {
        say_error("secrets not reloaded, the old ones stay in use", "reason=%s", error.message);
        return;
    }
    if (memcmp(&fresh, &server->credentials, sizeof fresh) != 0) {
        server->credentials = fresh;
        http_set_credentials(server->http, &fresh);
        say_info("secrets reloaded", NULL);
    }
}

/* What was changed in the file and is not taken over now. */
static void say_unread(const struct config *config, const struct config *fresh) {
    struct buffer later = {0};
    struct buffer never = {0};
    config_write_changes(config, fresh, AT_START, &later);
    config_write_changes(config, fresh, AT_FOUNDING, &never);
    if (later.size > 0) {
        say_info("changed settings wait for the next start", "keys=%.*s", (int)later.size,
                 (const char *)later.data);
    }
    if (never.size > 0) {
        say_warn("changed settings are fixed once the cluster has started", "keys=%.*s",
                 (int)never.size, (const char *)never.data);
    }
    buffer_free(&later);
    buffer_free(&never);
}

void server_reload(struct server *server, const struct config *fresh) {
    struct tls_files files;
    struct error error = {0};
    if (server->stopping) {
        return;
    }
    server_notify_reloading(server);
    server_take_nodes(server, fresh);
    say_unread(server->config, fresh);
    if (tls_files_load(&files, server->config, &error) != ERROR_NONE) {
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
    if (server->stopping) {
        return;
    }
    say_info("stopping", "leads=%u", server_leads(server));
    notify_stopping(&server->notify);
    server_save_level(server);
    server_save_history(server, true);
    server->stopping = true;
    server->stop_deadline_ms = server_now(server) + STOP_TRANSFER_MS;
    server->last_period_ms = 0; /* tell at once */
    server_on_tick(server);
}

static void allocate_shards(struct server *server) {
    const unsigned n = LIMIT_SHARDS;
    server->n_shards = server->config->shards;
    server->slots.n_founded = server->n_shards;
    server->shards = mem_zalloc(n, sizeof *server->shards);
    server->digests = mem_zalloc(n, sizeof *server->digests);
    server->far_feeds = mem_zalloc(n, sizeof *server->far_feeds);
    server->places.leads = mem_zalloc(n, sizeof *server->places.leads);
    server->status.shards = mem_zalloc(n, sizeof *server->status.shards);
    server->present = shard_set_all(server->n_shards);
}

enum error_code server_open(struct server **out, struct uv_loop_s *loop, struct config *config,
                            struct error *error) {
    struct server *server = mem_zalloc(1, sizeof *server);
    *out = NULL;
    server->loop = loop;
    server->config = config;
    server->lock_fd = -1;
    server->started_ms = server_now(server);
    allocate_shards(server);
    server_notices_init(server);
    notify_open(&server->notify);
    server_memory_open(server);
    enum error_code code = credentials_load(&server->credentials, config, error);
    code = code != ERROR_NONE ? code : tls_files_load(&server->tls, config, error);
    code = code != ERROR_NONE ? code : restore_check_complete(config->data_dir, error);
    code = code != ERROR_NONE ? code : open_data_dir(server, error);
    code = code != ERROR_NONE ? code : server_open_restore(server, error);
    code = code != ERROR_NONE ? code : open_log(server, error);
    code = code != ERROR_NONE ? code : open_machines(server, error);
    if (code != ERROR_NONE) {
        return code;
    }
    server->feed = feed_new(config->shards, (size_t)config->feed_history);
    make_groups(server);
    make_router(server);
    for (unsigned i = 0; i < server->n_shards; i++) {
        server_open_far_feed(server, i);
    }
    make_scripts(server);
    code = server_open_splits(server, error);
    code = code != ERROR_NONE ? code : open_peers(server, error);
    code = code != ERROR_NONE ? code : open_clients(server, error);
    if (code != ERROR_NONE) {
        return code;
    }
    tls_files_say_expiry(&server->tls);
    server_open_archive(server);
    server_open_proved_backup(server);
    server_open_history(server);
    start_loop_handles(server);
    code = server_start_or_join(server, error);
    if (code != ERROR_NONE) {
        return code;
    }
    server_on_tick(server);
    *out = server;
    return ERROR_NONE;
}
