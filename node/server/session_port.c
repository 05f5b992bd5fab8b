/* Connects client sessions to the modules that serve their commands. */
#include <errno.h>
#include <sys/random.h>

#include "node/cluster/placement/plan.h"
#include "node/cluster/relay/census.h"
#include "node/cluster/relay/subscriber_sync.h"
#include "node/server/server_internal.h"
#include "node/sessions/state/audit.h"
#include "os/clock.h"

static uint64_t now_us(void *data) {
    (void)data;
    return clock_monotonic_us();
}

static void submit_query(struct server *server, struct op *op) {
    struct reader args = reader_make(command_view(buffer_slice(&op->command)).args);
    if (command_next_arg(&args).size == 0) {
        subscriber_sync_await(server->subscriber_sync, op);
    } else {
        census_submit(server->census, op);
    }
}

static void submit_op(void *data, struct op *op) {
    struct server *server = data;
    if (command_is(buffer_slice(&op->command), COMMAND_EVAL_RO)) {
        scripts_submit(server->scripts, op);
    } else if (command_is(buffer_slice(&op->command), COMMAND_CHANNEL_QUERY)) {
        submit_query(server, op);
    } else if (op->needs_feed) {
        relay_submit(server->relay, op);
    } else {
        router_submit(server->router, op);
    }
}

/* Returns a connected member of the cluster other than this node, or 0. */
static uint64_t find_gateway(const struct server *server) {
    uint64_t voters[LIMIT_NODES];
    for (unsigned i = 0, n = group_voters(shards_group(server->shards, 0), voters); i < n; i++) {
        if (voters[i] != server->local.id && peers_is_up(server->peers, voters[i])) {
            return voters[i];
        }
    }
    return 0;
}

static bool find_leader(void *data, unsigned shard, const char **host, uint16_t *port) {
    const struct server *server = data;
    uint64_t leader = locator_leader(server->locator, shard);
    if (server->sessions.is_departing && leader != server->local.id &&
        !peers_is_up(server->peers, leader)) {
        leader = find_gateway(server); /* a removed node no longer hears from leaders */
    }
    const struct config_node *node = config_find_node(server->local.config, (uint32_t)leader);
    if (leader == server->local.id || node == NULL || !peers_is_up(server->peers, leader)) {
        return false;
    }
    *host = node->client.host;
    *port = node->client.port;
    return true;
}

static enum error_code change_cluster(void *data, enum cluster_change change, uint64_t node,
                                      unsigned shard, struct error *error) {
    const struct server *server = data;
    return change == CLUSTER_TRANSFER ? membership_transfer(server->membership, shard, node, error)
                                      : membership_change(server->membership, change, node, error);
}

/* getrandom() fills 256 bytes in one go once the system has gathered entropy, and waits for that.
 */
static enum error_code draw_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    ASSERT(size <= 256);
    ssize_t filled = TEMP_FAILURE_RETRY(getrandom(bytes, size, 0));
    return filled == (ssize_t)size
               ? ERROR_NONE
               : error_set_errno(error, errno, "cannot get random bytes from the system");
}

static enum error_code backup(void *data, const struct backup_request *request, struct buffer *out,
                              int version, struct error *error) {
    return exporter_command(((struct server *)data)->exporter, request, out, version, error);
}

static enum error_code archive(void *data, const struct archive_request *request,
                               struct buffer *out, int version, struct error *error) {
    return archive_command(((struct server *)data)->archive, request, out, version, error);
}

static enum error_code change_level(void *data, const struct level_request *request,
                                    struct buffer *out, int version, struct error *error) {
    return upgrade_command(((struct server *)data)->upgrade, request, out, version, error);
}

static enum error_code recover(void *data, const struct recover_request *request,
                               struct buffer *out, int version, struct error *error) {
    return coordinator_command(((struct server *)data)->coordinator, request, out, version, error);
}

static void write_plan(void *data, struct buffer *out, int version) {
    const struct server *server = data;
    plan_write(observer_capture(server->observer), server->archive, out, version);
}

static void write_history(void *data, const struct history_query *question, struct buffer *out,
                          int version) {
    recorder_query(((struct server *)data)->recorder, question, out, version);
}

static bool replica_is_readable(void *data, unsigned shard) {
    return relay_is_serving(((struct server *)data)->relay, shard);
}

static bool feed_is_remote(void *data, unsigned shard) {
    return relay_must_wait(((struct server *)data)->relay, shard);
}

static uint64_t limits_version(void *data, unsigned shard) {
    const struct machine_state *state = router_local_state(((struct server *)data)->router, shard);
    return state != NULL ? state->limits : LIMITS_VERSION_UNKNOWN;
}

static void offload(void *data, void (*work)(void *), void (*done)(void *), void *job) {
    local_offload(&((struct server *)data)->local, work, done, job);
}

static enum memory_level memory(void *data, uint64_t *used, uint64_t *max) {
    return memory_monitor_level(((struct server *)data)->memory_monitor, used, max);
}

static void on_slow(void *data, const struct session_slow_op *slow) {
    client_log_slow(((struct server *)data)->client_log, slow);
}

static void on_login_refused(void *data, const struct session_refused_login *login) {
    /* Operators' alerts match this older message, so it accompanies the audit record. */
    client_log_login(((struct server *)data)->client_log, login);
    audit_refused_login(&((struct server *)data)->sessions, login);
}

static void on_wrong_protocol(void *data, const char *peer) {
    client_log_wrong_protocol(((struct server *)data)->client_log, peer);
}

static void on_limit_reached(void *data, enum client_limit client_limit, const char *peer,
                             struct slice project, const char *text) {
    client_log_limit(((struct server *)data)->client_log, client_limit, peer, project, text);
}

struct session_port server_session_port(struct server *server) {
    return (struct session_port){.data = server,
                                 .submit = submit_op,
                                 .now_ms = server_now,
                                 .now_us = now_us,
                                 .wall_ms = server_wall,
                                 .status = server_status,
                                 .random = draw_random,
                                 .find_leader = find_leader,
                                 .reaches_leader = server_reaches_leader,
                                 .change_cluster = change_cluster,
                                 .backup = backup,
                                 .archive = archive,
                                 .change_level = change_level,
                                 .recover = recover,
                                 .write_health = server_write_health,
                                 .write_history = write_history,
                                 .write_plan = write_plan,
                                 .feed = server->feed,
                                 .replica_is_readable = replica_is_readable,
                                 .feed_is_remote = feed_is_remote,
                                 .limits_version = limits_version,
                                 .offload = offload,
                                 .memory = memory,
                                 .on_slow = on_slow,
                                 .on_login_refused = on_login_refused,
                                 .on_wrong_protocol = on_wrong_protocol,
                                 .on_limit_reached = on_limit_reached};
}
