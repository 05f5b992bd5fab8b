#include "client/src/route.h"

#include <stdio.h>
#include <string.h>

#include "client/src/creation.h"
#include "client/src/errors.h"
#include "client/src/health.h"
#include "client/src/once.h"
#include "client/src/order.h"
#include "client/src/project.h"
#include "client/src/resolve.h"
#include "client/src/switching.h"
#include "client/src/topology.h"
#include "client/src/tunnel.h"

enum {
    NO_NODE_WAIT_MS = 20, /* minimum retry delay when no node is usable */
    NO_NODE_WAIT_MAX_MS = 2000,
    REDIRECTS_MAX = 3, /* after this many, the nodes disagree on the leader, so let them forward */
    REDIRECTED_WAIT_MS = 10,
    TUNNEL_WAIT_MS = 5, /* between checks whether a seed has identified its member */
    GUESS_CHECK_MS = 250,
    FORWARDING_ROUND_TRIPS = 4,
    STALE_BACKOFF_MS = 1000,
    /* A shard that has no leader for this long has probably lost quorum, since elections are
     * faster. */
    LEADERLESS_MS = 2000,
    LEADERLESS_WAIT_MS = 100
};

static const char no_leader_message[] =
    "the project's shard has no leader: quorum is lost, or an election is in progress";

/* --- node selection --------------------------------------------------------------------------- */

/* Delays the request until the first node's backoff ends, or fails it if every node is down or has
 * failed permanently. A write that may have been applied keeps waiting for nodes that are down,
 * because only they know its outcome. */
static void park_without_node(struct request *request) {
    ikv_client *client = request->client;
    if (node_all_failed(client, request->maybe_applied)) {
        char text[NODE_ERRORS_SIZE];
        node_format_errors(client, text);
        request_end(request, request->maybe_applied ? IKV_ERR_UNKNOWN_OUTCOME : client->last_error,
                    text);
        return;
    }
    uint64_t wait_ms = NO_NODE_WAIT_MAX_MS;
    for (unsigned i = 0; i < client->n_nodes; i++) {
        uint64_t at_ms = client->nodes[i]->usable_at_ms;
        uint64_t left_ms = at_ms > client->now_ms ? at_ms - client->now_ms : 0;
        wait_ms = left_ms < wait_ms ? left_ms : wait_ms;
    }
    request_park(request, wait_ms > NO_NODE_WAIT_MS ? wait_ms : NO_NODE_WAIT_MS);
}

static void send_to(struct request *request, struct node *node, enum purpose purpose) {
    struct connection *connection = node != NULL ? connection_get(node, purpose) : NULL;
    if (connection != NULL) {
        request->purpose = purpose;
        if (!health_holds_request(connection, request)) {
            connection_push(connection, request);
        }
    } else if (request->no_retry) {
        const ikv_client *client = request->client;
        int error = client->last_error != IKV_OK ? client->last_error : IKV_ERR_UNREACHABLE;
        request_end(request, error, client->last_error_text);
    } else {
        park_without_node(request);
    }
}

/* Connects to all eligible nodes at once. The first to complete its handshake counts as the
 * nearest. */
static void connect_to_all(ikv_client *client, enum purpose purpose) {
    bool members = client->topology.known && !node_only_seeds_work(client);
    for (unsigned i = 0; i < client->n_nodes; i++) {
        struct node *node = client->nodes[i];
        bool is_candidate = node->is_member || !members;
        if (is_candidate && node_is_usable(node) && client->now_ms >= node->stale_until_ms) {
            (void)connection_get(node, purpose);
        }
    }
}

static void send_nearest(struct request *request, enum purpose purpose) {
    ikv_client *client = request->client;
    struct node *nearest = client->nearest[purpose];
    if (nearest != NULL) {
        send_to(request, nearest, purpose);
        return;
    }
    request_wait(request, &client->awaiting_nearest[purpose]);
    if (!node_any_is_connected(client, purpose)) {
        connect_to_all(client, purpose);
        if (!node_any_is_connected(client, purpose)) {
            park_without_node(request);
        }
    }
}

static void route_to_node(struct request *request) {
    ikv_client *client = request->client;
    struct node *node = NULL;
    if (request->node_name[0] == '\0') {
        send_to(request, node_pick(client, NULL), PURPOSE_CONTROL);
        return;
    }
    node = node_find(client, request->node_name);
    if (node != NULL && !request->no_retry) {
        node = tunnel_choose(node);
        if (node == NULL) {
            request_park(request, TUNNEL_WAIT_MS);
            return;
        }
    }
    if (node == NULL && !client->topology.known && !client->topology.unsupported) {
        topology_wait(request);
    } else if (node == NULL) {
        request_end(request, IKV_ERR_INVALID, "the cluster has no node with that address");
    } else if (node_is_down(node)) {
        request_end(request, IKV_ERR_UNREACHABLE, node->error_text);
    } else {
        send_to(request, request->no_retry || node_is_usable(node) ? node : NULL, PURPOSE_CONTROL);
    }
}

static struct node *leader_of(const struct request *request) {
    ikv_client *client = request->client;
    unsigned shard;
    return project_shard(request->project, &shard)
               ? node_find_id(client, client->topology.leaders[shard])
               : NULL;
}

/* An attempt to reach an unproven node can take seconds to fail, and other nodes can forward. */
static bool is_usable_leader(const struct node *leader) {
    return leader != NULL && node_is_usable(leader) &&
           !(node_is_unproven(leader) && node_any_is_ready(leader->client)) &&
           (leader->has_connected || !node_only_seeds_work(leader->client));
}

static void schedule_guess_check(struct request *request) {
    uint64_t at_ms = request->client->now_ms + GUESS_CHECK_MS;
    wheel_arm(&request->client->wheel, &request->timer,
              at_ms < request->deadline_ms ? at_ms : request->deadline_ms);
}

/* A node that is not known to lead may be isolated, and would then hold the request until its
 * deadline. The application's writes stay there, because they must not overtake each other. */
static void send_to_guess(struct request *request, struct node *node, enum purpose purpose) {
    if (request->retry_safe && (!request->is_write || request->is_internal)) {
        request->guessed_ms = request->client->now_ms;
        schedule_guess_check(request);
    }
    send_to(request, node, purpose);
}

static bool should_leave_guess(const struct request *request) {
    const struct node *leader = leader_of(request);
    if (request->state != REQUEST_SENT || request == request->pipeline->large_request ||
        !is_usable_leader(leader)) {
        return false;
    }
    const struct connection *connection = request->pipeline->connection;
    return connection->node != leader &&
           request->client->now_ms >= request->guessed_ms + GUESS_CHECK_MS +
                                          FORWARDING_ROUND_TRIPS * connection->round_trip_ms;
}

static void route_to_leader(struct request *request, enum purpose purpose) {
    ikv_client *client = request->client;
    struct node *leader = leader_of(request);
    bool usable = is_usable_leader(leader);
    if (client->topology.known && !usable) {
        client->needs_topology_refresh = true; /* another node will soon become the leader */
    }
    /* Ask for redirects only from the presumed leader. Any other node forwards the request. */
    request->redirect = usable && request->commands == 0 && request->redirects < REDIRECTS_MAX;
    if (usable) {
        send_to(request, leader, purpose);
    } else if (leader != NULL && node_is_unproven(leader)) {
        connection_start_in_background(leader);
        send_to_guess(request, node_pick_forwarder(client, leader), purpose);
    } else {
        send_to_guess(request, node_pick(client, leader), purpose);
    }
}

static enum purpose purpose_of(const struct request *request) {
    if (!request->is_write) {
        return PURPOSE_READ;
    }
    bool is_bulk = request->body_size >= REQUEST_BULK_SIZE || request->order.is_bulk;
    return is_bulk ? PURPOSE_BULK : PURPOSE_WRITE;
}

/* Topology queries use no rejected token. If the client has no other login, only a request can show
 * that the token is valid again. */
static bool must_test_token(const struct request *request) {
    const ikv_client *client = request->client;
    const struct identity *identity = request->project->identity;
    return identity->token != NULL && identity->state == IDENTITY_REJECTED &&
           client->options.secret == NULL && client->topology_project == NULL;
}

/* Returns true if a write should be held back because its shard has long been without a leader. A
 * node would queue the write, and its outcome would be unknown at the deadline. This is unnecessary
 * during a short election, and for reads, which are safe to retry. */
static bool waits_for_leader(struct request *request) {
    const ikv_client *client = request->client;
    unsigned shard;
    if (!request->is_write || must_test_token(request) || !node_any_is_ready(client) ||
        !project_shard(request->project, &shard)) {
        return false;
    }
    uint64_t since_ms = client->leaderless_since_ms[shard];
    return since_ms != 0 && client->now_ms - since_ms >= LEADERLESS_MS;
}

static void route_by_level(struct request *request) {
    ikv_client *client = request->client;
    enum ikv_level level = request->project->level;
    if (waits_for_leader(request)) {
        client->needs_topology_refresh = true;
        request_note_error(request, IKV_ERR_NO_LEADER, no_leader_message);
        request_park(request, LEADERLESS_WAIT_MS);
        return;
    }
    /* Session reads need the topology to determine which shard the session must catch up with. */
    if (level == IKV_SESSION && client->topology.known) {
        send_nearest(request, PURPOSE_SESSION);
    } else if (level == IKV_EVENTUAL && !request->is_write && !request->to_leader) {
        send_nearest(request, PURPOSE_EVENTUAL);
    } else {
        route_to_leader(request, purpose_of(request));
    }
}

/* Any node forwards a read, so a new client's reads need not wait for the topology. Writes need it
 * for their idempotency session. */
static void route_without_topology(struct request *request) {
    ikv_client *client = request->client;
    bool is_leader_read = !request->is_write && request->project->level == IKV_LINEARIZABLE;
    for (unsigned i = 0; i < client->n_nodes && is_leader_read; i++) {
        const struct connection *control = client->nodes[i]->connections[PURPOSE_CONTROL];
        if (control != NULL && connection_is_multiplexed(control)) {
            client->needs_topology_refresh = true;
            if (order_start_attempt(request)) {
                send_to_guess(request, client->nodes[i], PURPOSE_READ);
            }
            return;
        }
    }
    topology_wait(request);
}

static void route(struct request *request) {
    ikv_client *client = request->client;
    wheel_arm(&client->wheel, &request->timer, request->deadline_ms);
    request->guessed_ms = 0;
    if (request->control) {
        route_to_node(request);
        return;
    }
    if (request->wants_topology) {
        topology_answer(request);
        return;
    }
    topology_offer_project(request->project);
    if (order_holds(request)) {
        return;
    }
    if (!client->topology.known && !client->topology.unsupported) {
        route_without_topology(request);
        return;
    }
    switch (once_prepare(request)) {
    case ONCE_READY:
        if (order_start_attempt(request)) {
            route_by_level(request);
        }
        return;
    case ONCE_WAIT:
        return;
    case ONCE_UNKNOWN:
        request_end(request, IKV_ERR_UNKNOWN_OUTCOME,
                    "the write may or may not have been applied, and cannot be retried safely "
                    "because the client's idempotency session has expired");
        return;
    }
}

/* --- completion and timeouts ------------------------------------------------------------------ */

/* Returns true if the request has side effects and an attempt may have been executed, or still may
 * be: what is in a pipeline's output is sent even after the request has failed. */
static bool is_outcome_unknown(const struct request *request) {
    return !request->retry_safe && (request->state == REQUEST_SENT || request->maybe_applied);
}

/* Returns true if nodes are reachable but report no leader for the request's shard. */
static bool lacks_leader(const struct request *request) {
    const ikv_client *client = request->client;
    unsigned shard;
    return request->project != NULL && node_any_is_ready(client) &&
           (request->is_write || request->project->level != IKV_EVENTUAL) &&
           project_shard(request->project, &shard) && client->topology.leaders[shard] == 0;
}

/* Fails the request in any state, detaching it from its connection if necessary. */
static void fail_request(struct request *request, int error, const char *text) {
    if (request->state == REQUEST_SENT) {
        pipeline_orphan(request);
    }
    request_end(request, error, text);
}

/* The deadline has passed before any connection attempt could fail. */
static void fail_unconnected(struct request *request) {
    const ikv_client *client = request->client;
    char text[CLIENT_TEXT_SIZE] = "no node was reached by the deadline";
    for (unsigned i = 0; i < client->n_nodes; i++) {
        if (client->nodes[i]->resolution != NULL) {
            resolve_describe_delay(client->nodes[i], text);
        }
    }
    fail_request(request, IKV_ERR_UNREACHABLE, text);
}

static void expire(struct request *request) {
    const ikv_client *client = request->client;
    char text[NODE_ERRORS_SIZE + 64];
    char causes[NODE_ERRORS_SIZE];
    bool has_specific_error = request->last_error != IKV_OK &&
                              request->last_error != IKV_ERR_UNREACHABLE &&
                              request->last_error != IKV_ERR_TIMEOUT;
    if (is_outcome_unknown(request)) {
        snprintf(text, sizeof text,
                 "no answer by the deadline; the request may or may not have been executed%s%s",
                 lacks_leader(request) ? "; " : "", lacks_leader(request) ? no_leader_message : "");
        fail_request(request, IKV_ERR_UNKNOWN_OUTCOME, text);
    } else if (!has_specific_error && lacks_leader(request)) {
        fail_request(request, IKV_ERR_NO_LEADER, no_leader_message);
    } else if (request->state == REQUEST_SENT) {
        snprintf(text, sizeof text, "no answer from %s by the deadline",
                 request->pipeline->connection->node->name);
        fail_request(request, IKV_ERR_TIMEOUT, text);
    } else if (request->last_error != IKV_OK && request->last_error != IKV_ERR_UNREACHABLE) {
        fail_request(request, request->last_error, request->reply.message);
    } else if (client->last_error != IKV_OK) {
        node_format_errors(client, causes);
        snprintf(text, sizeof text, "no node was available by the deadline: %s", causes);
        fail_request(request, client->last_error, text);
    } else if (request->last_error != IKV_OK) {
        fail_request(request, request->last_error, request->reply.message);
    } else if (request->order.is_held) {
        fail_request(request, IKV_ERR_TIMEOUT,
                     "an earlier request on the same key had not completed by the deadline");
    } else {
        fail_unconnected(request);
    }
}

void route_abandon(struct request *request) {
    bool is_uncertain = is_outcome_unknown(request);
    if (request->state != REQUEST_COMPLETED) {
        fail_request(request, is_uncertain ? IKV_ERR_UNKNOWN_OUTCOME : IKV_ERR_CLOSED,
                     is_uncertain ? "the client was closed before the reply arrived"
                                  : "the client was closed before the request was executed");
    }
}

static void finish(struct request *request) {
    timer_disarm(&request->timer);
    list_remove(&request->active_link);
    order_remove(request);
    once_finish(request);
    request_call_back(request);
}

static void on_timer(struct timer *timer, uint64_t now_ms) {
    struct request *request = LIST_ENTRY(timer, struct request, timer);
    bool is_due = now_ms >= request->deadline_ms;
    bool is_parked = request->state == REQUEST_WAITING && list_empty(&request->link);
    if (is_due && !order_extend_deadline(request)) {
        expire(request);
    } else if (is_due && request->guessed_ms == 0 && !is_parked) {
        wheel_arm(&request->client->wheel, timer, request->deadline_ms);
    } else if (request->guessed_ms == 0) {
        route(request);
    } else if (should_leave_guess(request)) {
        pipeline_orphan(request);
        request_wait(request, &request->client->to_route);
    } else {
        schedule_guess_check(request);
    }
}

static void route_batch(ikv_client *client) {
    struct list_node taken;
    list_init(&taken);
    list_splice_tail(&taken, &client->to_route);
    LIST_DRAIN(struct request, request, &taken, link) {
        list_remove(&request->link);
        if (request->state == REQUEST_COMPLETED) {
            finish(request);
            continue;
        }
        if (request->state == REQUEST_NEW) {
            list_push(&client->active_requests, &request->active_link);
            timer_init(&request->timer, on_timer);
            if (!order_add(request)) {
                request_end(request, IKV_ERR_NOMEM, NULL);
                continue;
            }
        }
        route(request);
    }
}

/* Each request of a busy key wakes the next one, and they should all leave in one packet. */
void route_queued_requests(ikv_client *client) {
    do {
        client->order.has_woken = false;
        route_batch(client);
    } while (client->order.has_woken);
}

/* --- reply handling --------------------------------------------------------------------------- */

/* Handles "MOVED SLOT HOST:PORT", which names the leader of the request's shard. */
static void follow_redirect(struct request *request, const ikv_value *value) {
    ikv_client *client = request->client;
    const char *address = strrchr(value->data, ' ');
    struct node *node = address != NULL ? node_find(client, address + 1) : NULL;
    unsigned shard;
    if (node != NULL && node->id != 0 && request->project != NULL &&
        project_shard(request->project, &shard)) {
        topology_set_leader(client, shard, node->id);
    } else {
        request->redirects = REDIRECTS_MAX;
    }
    client->needs_topology_refresh = true;
    request->redirects++;
    request_note_error(request, IKV_ERR_NO_LEADER, value->data);
    request_park(request, request->redirects < REDIRECTS_MAX ? 0 : REDIRECTED_WAIT_MS);
}

/* A replica that lags, or replays its log after a restart, may not know a project or token yet. A
 * session has seen its token, because the login has read it. */
static bool is_unconfirmed_denial(const struct request *request, const ikv_value *value) {
    if (!request->retry_safe || request->to_leader) {
        return false;
    }
    return request->purpose == PURPOSE_EVENTUAL
               ? value_has_prefix(value, "NOPROJECT") || value_has_prefix(value, "NOAUTH")
               : request->purpose == PURPOSE_SESSION && value_has_prefix(value, "NOPROJECT");
}

static void on_final_error(struct request *request, struct connection *connection,
                           struct error_class classified, const ikv_value *value) {
    if (is_unconfirmed_denial(request, value)) {
        request->to_leader = true;
        request_park(request, 0);
        return;
    }
    if (classified.error == IKV_ERR_AUTH && request->project != NULL) {
        request->project->identity->state = IDENTITY_REJECTED;
        switching_forget_identity(connection, request->project);
    }
    if (creation_recover(request, value->data)) {
        return;
    }
    bool is_uncertain = is_outcome_unknown(request) && !classified.proves_no_effect;
    request_end(request, is_uncertain ? IKV_ERR_UNKNOWN_OUTCOME : classified.error, value->data);
}

static void on_uncertain(struct request *request, const ikv_value *value) {
    if (!request->retry_safe && (request->once == NULL || value_has_prefix(value, "FORGOTTEN"))) {
        request_end(request, IKV_ERR_UNKNOWN_OUTCOME, value->data);
        return;
    }
    request->maybe_applied |= !request->retry_safe;
    request_retry(request, IKV_ERR_NO_LEADER, value->data);
}

static void on_session_expired(struct request *request, const ikv_value *value) {
    if (is_outcome_unknown(request) || request->once == NULL) {
        request_end(request, IKV_ERR_UNKNOWN_OUTCOME, value->data);
        return;
    }
    once_mark_expired(request);
    request_note_error(request, IKV_ERR_NO_LEADER, value->data);
    request_park(request, 0);
}

/* Handles -STALE. An eventual read is retried on the leader. A session moves to another replica
 * entirely, because if only this read moved, later reads could return older data. */
static void on_stale(struct request *request, struct connection *connection,
                     const ikv_value *value) {
    connection->node->stale_until_ms = request->client->now_ms + STALE_BACKOFF_MS;
    request->to_leader = connection->purpose == PURPOSE_EVENTUAL;
    request_retry(request, IKV_ERR_STALE, value->data);
    if (connection->purpose == PURPOSE_SESSION) {
        connection_fail(connection, IKV_ERR_STALE,
                        "the replica lags too far behind the leader to serve session reads");
    }
}

static void on_error_reply(struct request *request, struct connection *connection,
                           const ikv_value *value) {
    struct error_class classified = error_classify(value);
    bool is_write_denied = classified.error == IKV_ERR_AUTH ||
                           classified.error == IKV_ERR_PERMISSION ||
                           classified.error == IKV_ERR_NO_SPACE;
    if (order_recover(request, value->data, is_write_denied)) {
        return;
    }
    switch (classified.action) {
    case ERROR_FINAL:
        on_final_error(request, connection, classified, value);
        return;
    case ERROR_AGAIN:
        if (request->fails_on_busy && classified.error == IKV_ERR_BUSY) {
            request_end(request, classified.error, value->data);
            return;
        }
        if (classified.error == IKV_ERR_BUSY && once_switch_session(request, value->data)) {
            return;
        }
        if (classified.error == IKV_ERR_NO_LEADER) {
            request->client->needs_topology_refresh = true;
        }
        request_retry(request, classified.error, value->data);
        return;
    case ERROR_MOVED:
        follow_redirect(request, value);
        return;
    case ERROR_IN_DOUBT:
        on_uncertain(request, value);
        return;
    case ERROR_STALE_REPLICA:
        on_stale(request, connection, value);
        return;
    case ERROR_SESSION_EXPIRED:
        on_session_expired(request, value);
        return;
    }
}

static void on_reply(struct request *request, struct pipeline *pipeline) {
    if (pipeline->builder.root.type == IKV_ERROR) {
        on_error_reply(request, pipeline->connection, &pipeline->builder.root);
        return;
    }
    if (request->project != NULL) {
        request->project->identity->state = IDENTITY_ACCEPTED;
    }
    once_note_use(request);
    order_note_progress(request);
    value_move(&pipeline->builder, &request->reply);
    finish(request);
}

void route_process_reply(struct pipeline *pipeline) {
    struct request *sent = connection_handle_reply(pipeline);
    if (sent != NULL) {
        on_reply(sent, pipeline);
    }
    LIST_DRAIN(struct request, request, &pipeline->connection->answered, link) {
        list_remove(&request->link);
        on_reply(request, pipeline);
    }
}
