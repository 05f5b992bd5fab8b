#include "client/src/connection.h"

#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "client/src/errors.h"
#include "client/src/lane.h"
#include "client/src/resolve.h"
#include "client/src/socket.h"
#include "client/src/switching.h"
#include "client/src/tls.h"

enum {
    READS_PER_EVENT = 16,         /* keeps one connection from starving the others */
    OUTPUT_BATCH_SIZE = 64 * 1024 /* requests are batched up to this size before sending */
};

static void connect_first(struct connection *connection);
static void connect_next(struct connection *connection);
static void on_timer(struct timer *timer, uint64_t now_ms);

/* --- creation --------------------------------------------------------------------------------- */

static struct connection *connection_new(struct node *node, enum purpose purpose,
                                         struct ikv_watch *watch) {
    ikv_client *client = node->client;
    struct connection *connection = calloc(1, sizeof *connection);
    if (connection == NULL) {
        return NULL;
    }
    connection->client = client;
    if (!pipeline_init(&connection->pipeline, client, connection)) {
        free(connection);
        return NULL;
    }
    connection->node = node;
    connection->purpose = purpose;
    connection->pipeline.watch = watch;
    connection->fd = -1;
    connection->redirect = -1;
    list_init(&connection->dirty_link);
    turns_init(&connection->lanes.senders);
    list_init(&connection->lanes.idle);
    list_init(&connection->lanes.over_budget);
    list_init(&connection->awaiting_auth);
    list_init(&connection->awaiting_priming_read);
    list_init(&connection->awaiting_select);
    list_init(&connection->awaiting_sign_of_life);
    list_init(&connection->answered);
    timer_init(&connection->timer, on_timer);
    list_push(&client->connections, &connection->link);
    connection->resumes_session = purpose == PURPOSE_SESSION && client->session_used;
    return connection;
}

/* How long a step may take while there is an alternative, such as another address or node. */
static uint64_t early_deadline_ms(const struct connection *connection) {
    const ikv_client *client = connection->client;
    uint64_t early_ms = client->now_ms + client->options.connect_timeout_ms / 4;
    return early_ms < connection->handshake_deadline_ms ? early_ms
                                                        : connection->handshake_deadline_ms;
}

static void start_connecting(struct connection *connection) {
    ikv_client *client = connection->client;
    connection->handshake_deadline_ms = client->now_ms + client->options.connect_timeout_ms;
    wheel_arm(&client->wheel, &connection->timer, early_deadline_ms(connection));
    connection->state = CONNECTION_RESOLVING;
    enum resolve_status status = resolve_node(connection->node);
    if (status == RESOLVE_DONE) {
        connect_first(connection);
    } else if (status == RESOLVE_FAILED) {
        connection_fail(connection, IKV_ERR_UNREACHABLE,
                        "cannot start a thread to resolve the host");
    }
}

static struct connection *get_dedicated(struct node *node, enum purpose purpose) {
    if (node->connections[purpose] != NULL) {
        return node->connections[purpose];
    }
    struct connection *connection = connection_new(node, purpose, NULL);
    if (connection == NULL) {
        client_note_failure(node->client, IKV_ERR_NOMEM,
                            "out of memory while creating a connection");
        return NULL;
    }
    node->connections[purpose] = connection;
    start_connecting(connection);
    return node->connections[purpose]; /* NULL if the attempt failed immediately */
}

static bool serves_follower_reads(enum purpose purpose) {
    return purpose == PURPOSE_SESSION || purpose == PURPOSE_EVENTUAL;
}

bool connection_lacks_lanes(const struct connection *connection) {
    return connection->state == CONNECTION_READY && !connection_is_multiplexed(connection);
}

struct connection *connection_get(struct node *node, enum purpose purpose) {
    const struct connection *control = node->connections[PURPOSE_CONTROL];
    bool is_dedicated = node->connections[purpose] != NULL || serves_follower_reads(purpose) ||
                        (control != NULL && connection_lacks_lanes(control));
    return get_dedicated(node, is_dedicated ? purpose : PURPOSE_CONTROL);
}

void connection_start_in_background(struct node *node) {
    if (node_is_usable(node)) {
        (void)connection_get(node, PURPOSE_CONTROL);
    }
}

void connection_push(struct connection *connection, struct request *request) {
    if (connection_is_multiplexed(connection)) {
        lanes_push(connection, request);
        return;
    }
    request_wait(request, &connection->pipeline.pending);
    if (connection->state == CONNECTION_READY) {
        connection_mark_dirty(connection);
    }
}

bool connection_is_idle(const struct connection *connection) {
    HASH_EACH(const struct lane, lane, &connection->lanes.by_id, id_node) {
        if (pipeline_in_flight(&lane->pipeline) > 0) {
            return false;
        }
    }
    return pipeline_in_flight(&connection->pipeline) == 0;
}

struct connection *connection_new_watch(struct node *node, struct ikv_watch *watch) {
    struct connection *connection = connection_new(node, PURPOSE_COUNT, watch);
    if (connection != NULL) {
        start_connecting(connection);
    }
    return connection;
}

/* --- closing ---------------------------------------------------------------------------------- */

static const char *purpose_name(const struct connection *connection) {
    static const char *const purposes[] = {
        [PURPOSE_WRITE] = "write",       [PURPOSE_READ] = "read",
        [PURPOSE_BULK] = "bulk",         [PURPOSE_SESSION] = "session",
        [PURPOSE_EVENTUAL] = "eventual", [PURPOSE_CONTROL] = "control",
        [PURPOSE_COUNT] = "watch"};
    return purposes[connection->purpose];
}

/* Reroutes the requests that were not sent, or fails them if the credential was rejected. */
static void release_unsent(struct connection *connection) {
    struct list_node unsent;
    list_init(&unsent);
    list_splice_tail(&unsent, &connection->answered);
    list_splice_tail(&unsent, &connection->awaiting_auth);
    list_splice_tail(&unsent, &connection->awaiting_priming_read);
    list_splice_tail(&unsent, &connection->awaiting_select);
    list_splice_tail(&unsent, &connection->pipeline.pending);
    list_splice_tail(&unsent, &connection->awaiting_sign_of_life);
    LIST_DRAIN(struct request, request, &unsent, link) {
        if (connection->error == IKV_ERR_AUTH && !request->maybe_applied) {
            request_end(request, connection->error, connection->error_text);
        } else {
            request_on_connection_lost(request, false, connection->error, connection->error_text);
        }
    }
}

static void release_sent(struct connection *connection) {
    struct request *request;
    bool is_sent;
    while ((request = pipeline_pop_request(&connection->pipeline, &is_sent)) != NULL) {
        request_on_connection_lost(request, is_sent, connection->error, connection->error_text);
    }
}

static void close_lanes(struct connection *connection) {
    HASH_EACH(struct lane, lane, &connection->lanes.by_id, id_node) {
        lane_close(lane, connection->error, connection->error_text);
    }
}

/* Makes the node's next connection use another address, unless a failure has done so already. */
static void skip_address(const struct connection *connection) {
    struct node *node = connection->node;
    if (node->n_addresses > 0 && node->next_address == connection->address) {
        node->next_address = (connection->address + 1) % node->n_addresses;
    }
}

/* Most error texts begin with the node's address, which the log line names already. */
static void log_failure(const struct connection *connection, bool was_ready) {
    const char *name = connection->node->name;
    const char *why = connection->error_text;
    const char *subject = "";
    const char *rest = strncmp(why, name, strlen(name)) == 0 ? why + strlen(name) : "";
    if (strncmp(rest, ": ", 2) == 0) {
        why = rest + 2;
    } else if (rest[0] == ' ') {
        subject = "the node";
        why = rest;
    }
    client_log(connection->client, IKV_LOG_WARNING, "%s: %s connection to %s: %s%s",
               was_ready ? "lost" : "failed", purpose_name(connection), name, subject, why);
}

static void close_with_error(struct connection *connection, int error, const char *text) {
    ikv_client *client = connection->client;
    struct node *node = connection->node;
    if (connection->state == CONNECTION_CLOSED) {
        return;
    }
    bool was_ready = connection->state == CONNECTION_READY;
    connection->state = CONNECTION_CLOSED;
    connection->error = error;
    snprintf(connection->error_text, sizeof connection->error_text, "%s", text);
    timer_disarm(&connection->timer);
    list_remove(&connection->dirty_link);
    socket_close(connection);
    list_move(&client->closed_connections, &connection->link);
    if (error != IKV_ERR_CLOSED) { /* IKV_ERR_CLOSED is a deliberate close */
        log_failure(connection, was_ready);
        skip_address(connection);
        if (!was_ready || error == IKV_ERR_PROTOCOL) {
            node_record_failure(node, error, connection->is_refused, connection->error_text);
        }
        client_note_failure(client, error, connection->error_text);
        client->needs_topology_refresh = true;
    }
    if (connection->purpose < PURPOSE_COUNT) { /* watches use PURPOSE_COUNT */
        node_lost_connection(node, connection->purpose, connection->error_text);
    }
    release_sent(connection);
    release_unsent(connection);
    close_lanes(connection);
}

void connection_fail(struct connection *connection, int error, const char *text) {
    connection->node->failed_permanently &= error == IKV_ERR_CLOSED;
    close_with_error(connection, error, text);
}

void connection_fail_permanently(struct connection *connection, int error, const char *text) {
    connection->node->failed_permanently = true;
    close_with_error(connection, error, text);
}

void connection_drop(struct connection *connection) {
    connection_fail(connection, IKV_ERR_CLOSED, ikv_strerror(IKV_ERR_CLOSED));
}

void connection_free(struct connection *connection) {
    pipeline_free(&connection->pipeline);
    hash_table_free(&connection->lanes.by_id);
    hash_table_free(&connection->lanes.by_key);
    tls_free(connection->tls);
    text_free(&connection->ciphertext);
    identity_map_free(&connection->authorised);
    identity_map_free(&connection->primed);
    identity_map_free(&connection->priming);
    free(connection);
}

/* --- connecting ------------------------------------------------------------------------------- */

static void connect_first(struct connection *connection) {
    const ikv_client *client = connection->client;
    connection->handshake_deadline_ms = client->now_ms + client->options.connect_timeout_ms;
    connection->addresses_left = connection->node->n_addresses;
    if (connection->addresses_left == 0) {
        const struct node *node = connection->node;
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text, "%.120s: no address found for this host in DNS: %.80s",
                 node->name, gai_strerror(node->lookup_error));
        if (node->lookup_error == EAI_NONAME) {
            connection_fail_permanently(connection, IKV_ERR_UNREACHABLE, text);
        } else {
            connection_fail(connection, IKV_ERR_UNREACHABLE, text);
        }
        return;
    }
    connect_next(connection);
}

void connection_resolved(struct node *node) {
    struct list_node *connections = &node->client->connections;
    bool is_awaited = false;
    /* connect_first() may fail and remove the connection from the list. */
    LIST_EACH_SAFE(struct connection, connection, connections, link) {
        if (connection->node == node && connection->state == CONNECTION_RESOLVING) {
            is_awaited = true;
            connect_first(connection);
        }
    }
    /* The requests may have given up on this lookup, and be waiting for another slow one. */
    if (!is_awaited && node->n_addresses > 0 && node_is_unproven(node)) {
        (void)connection_get(node, PURPOSE_CONTROL);
    }
}

static void connect_failed(struct connection *connection, const struct socket_failure *failure) {
    struct node *node = connection->node;
    connection->addresses_left--;
    skip_address(connection);
    if (connection->addresses_left == 0) {
        node->resolved_until_ms = 0; /* resolve again, because the DNS records may have changed */
        connection->is_refused = failure->is_refused;
        connection_fail(connection, failure->error, failure->text);
        return;
    }
    socket_close(connection);
    connect_next(connection);
}

/* A silent address must leave time for the others, so it gets only a part of what remains. */
static uint64_t attempt_deadline_ms(const struct connection *connection) {
    return connection->addresses_left > 1 ? early_deadline_ms(connection)
                                          : connection->handshake_deadline_ms;
}

static void connect_next(struct connection *connection) {
    struct socket_failure failure;
    wheel_arm(&connection->client->wheel, &connection->timer, attempt_deadline_ms(connection));
    connection->address = connection->node->next_address;
    connection->state = CONNECTION_CONNECTING;
    if (socket_connect(connection, &failure) != SOCKET_OK) {
        connect_failed(connection, &failure);
    }
}

static bool offer_lanes(struct connection *connection) {
    char window[16];
    const char *argv[] = {"CLIENT", "MULTIPLEX", window};
    snprintf(window, sizeof window, "%d", FRAME_WINDOW_MAX);
    return pipeline_put_internal(&connection->pipeline, ENTRY_MULTIPLEX, 0, 3, argv);
}

/* A node ignores the empty line. An HTTP server takes it for the end of the request headers and
 * responds, which reveals that the port is wrong. */
static bool put_handshake(struct connection *connection) {
    const struct ikv_options *options = &connection->client->options;
    struct pipeline *pipeline = &connection->pipeline;
    const char *auth[] = {"AUTH", options->user, options->secret};
    const char *ping[] = {"PING"};
    return (options->secret == NULL ||
            pipeline_put_internal(pipeline, ENTRY_HANDSHAKE_AUTH, 0, 3, auth)) &&
           pipeline_put_internal(pipeline, ENTRY_PING, 0, 1, ping) &&
           text_append(&pipeline->out, "\r\n", 2) &&
           (pipeline->watch != NULL || offer_lanes(connection));
}

static void start_handshake(struct connection *connection) {
    connection->state = CONNECTION_HANDSHAKE;
    connection->handshake_sent_ms = connection->client->now_ms;
    if (!put_handshake(connection)) {
        connection_fail(connection, IKV_ERR_NOMEM, "out of memory while creating a connection");
        return;
    }
    connection_mark_dirty(connection);
}

/* Treats TLS errors as permanent, because a retry would be rejected in the same way. */
void connection_fail_socket(struct connection *connection, const struct socket_failure *failure) {
    if (failure->error == IKV_ERR_TLS) {
        connection_fail_permanently(connection, failure->error, failure->text);
    } else {
        connection_fail(connection, failure->error, failure->text);
    }
}

static void continue_tls_handshake(struct connection *connection) {
    struct socket_failure failure;
    switch (socket_handshake(connection, &failure)) {
    case SOCKET_OK:
        start_handshake(connection);
        return;
    case SOCKET_BLOCKED:
        return;
    case SOCKET_ENDED:
        /* Once TLS has worked with the cluster, this is an outage and not a misconfiguration. */
        connection_fail(connection,
                        connection->node->has_connected || connection->client->topology.known
                            ? IKV_ERR_UNREACHABLE
                            : IKV_ERR_TLS,
                        "the node closed the connection during the TLS handshake");
        return;
    case SOCKET_FAILED:
        connection_fail_socket(connection, &failure);
        return;
    }
}

/* Lets a long-running process follow a rotation of its CA or certificate. */
static void refresh_tls_files(ikv_client *client) {
    char message[CLIENT_TEXT_SIZE] = "";
    if (!tls_context_refresh(client->tls_context, &client->options, message, sizeof message)) {
        client_log(client, IKV_LOG_WARNING, "TLS files not reloaded, the old ones stay in use: %s",
                   message);
    }
}

static void on_connected(struct connection *connection) {
    struct socket_failure failure;
    if (socket_connected(connection, &failure) != SOCKET_OK) {
        connect_failed(connection, &failure);
        return;
    }
    socket_want_output(connection, false);
    wheel_arm(&connection->client->wheel, &connection->timer, connection->handshake_deadline_ms);
    if (!connection->client->tls) {
        start_handshake(connection);
        return;
    }
    refresh_tls_files(connection->client);
    connection->tls = tls_new(connection->client->tls_context, connection->node->host);
    if (connection->tls == NULL) {
        connection_fail(connection, IKV_ERR_TLS, "out of memory while setting up TLS");
        return;
    }
    connection->state = CONNECTION_TLS;
    continue_tls_handshake(connection);
}

/* --- replies ---------------------------------------------------------------------------------- */

static void fail_with_reply(struct pipeline *pipeline, int error, const char *what) {
    struct connection *connection = pipeline->connection;
    char text[CLIENT_TEXT_SIZE];
    const ikv_value *value = &pipeline->builder.root;
    snprintf(text, sizeof text, "%.70s: %s: %.110s", connection->node->name, what,
             value->data != NULL ? value->data : "unexpected reply");
    if (error == IKV_ERR_AUTH) {
        connection_fail_permanently(connection, error, text);
    } else {
        connection_fail_pipeline(pipeline, error, text);
    }
}

/* The nearest node is the one whose connection is ready first. */
static void choose_nearest(struct connection *connection) {
    ikv_client *client = connection->client;
    enum purpose purpose = connection->purpose;
    if (client->nearest[purpose] == NULL) {
        client->nearest[purpose] = connection->node;
        for (unsigned i = 0; i < client->n_nodes; i++) {
            struct connection *other = client->nodes[i]->connections[purpose];
            if (other != NULL && other != connection) {
                connection_drop(other);
            }
        }
    }
    list_splice_tail(&client->to_route, &client->awaiting_nearest[purpose]);
}

static void mark_ready(struct connection *connection) {
    ikv_client *client = connection->client;
    connection->state = CONNECTION_READY;
    client_log(client, IKV_LOG_INFO, "established: %s connection to %s", purpose_name(connection),
               connection->node->name);
    wheel_arm(&client->wheel, &connection->timer, client->now_ms + client->options.probe_ms);
    node_connection_ready(connection->node, connection->purpose);
    client->session_used |= connection->purpose == PURPOSE_SESSION;
    if (serves_follower_reads(connection->purpose)) {
        choose_nearest(connection);
    }
    connection_mark_dirty(connection);
}

/* The requests that have waited for the handshake now go to lanes, or to other connections. */
static void distribute_pending(struct connection *connection) {
    const ikv_client *client = connection->client;
    struct list_node waiting;
    list_init(&waiting);
    list_splice_tail(&waiting, &connection->pipeline.pending);
    LIST_DRAIN(struct request, request, &waiting, link) {
        struct connection *target = connection_get(connection->node, request->purpose);
        if (target == connection) {
            connection_push(target, request);
        } else if (target != NULL) { /* That connection may have been idle, which routing checks. */
            request_wait(request, &connection->client->to_route);
        } else {
            request_on_connection_lost(request, false, client->last_error, client->last_error_text);
        }
    }
}

/* An earlier release replies with an error, and the connection then stays an ordinary one. */
static void on_multiplex_reply(struct connection *connection) {
    ikv_client *client = connection->client;
    const ikv_value *value = &connection->pipeline.builder.root;
    connection->round_trip_ms = client->now_ms - connection->handshake_sent_ms;
    if (value->type != IKV_INTEGER) {
        close_lanes(connection); /* Watches may have opened some in advance. */
    } else if (value->integer < FRAME_WINDOW_MIN || value->integer > FRAME_WINDOW_MAX) {
        fail_with_reply(&connection->pipeline, IKV_ERR_PROTOCOL,
                        "invalid window for CLIENT MULTIPLEX");
        return;
    } else {
        lanes_start(connection, (uint32_t)value->integer);
        list_splice_tail(&client->to_route, &client->awaiting_topology); /* Reads can start now. */
    }
    mark_ready(connection);
    distribute_pending(connection);
}

/* Applications test a new client with PING, for which the handshake's reply saves a round trip. */
static void answer_waiting_ping(struct connection *connection) {
    if (list_empty(&connection->pipeline.pending)) {
        return;
    }
    struct request *first =
        LIST_ENTRY(list_first(&connection->pipeline.pending), struct request, link);
    if (first->project == NULL &&
        slice_equal_nocase(slice_make(first->body, first->body_size), "$4\r\nPING\r\n")) {
        list_move(&connection->answered, &first->link);
    }
}

/* A -NOAUTH reply to PING also proves that the node is responding. */
static void on_ping_reply(struct connection *connection) {
    const ikv_value *value = &connection->pipeline.builder.root;
    connection->requires_login = value_has_prefix(value, "NOAUTH");
    if (value_is_text(value, "PONG") || connection->requires_login) {
        answer_waiting_ping(connection);
        if (connection->pipeline.watch != NULL) {
            mark_ready(connection);
        }
    } else if (value->type == IKV_ERROR) {
        fail_with_reply(&connection->pipeline, IKV_ERR_UNREACHABLE, "handshake refused");
    } else {
        fail_with_reply(&connection->pipeline, IKV_ERR_PROTOCOL, "unexpected reply to PING");
    }
}

static void on_handshake_auth_reply(struct connection *connection) {
    if (connection->pipeline.builder.root.type == IKV_ERROR) {
        struct error_class classified = error_classify(&connection->pipeline.builder.root);
        bool refused = classified.error == IKV_ERR_AUTH || classified.error == IKV_ERR_PERMISSION;
        fail_with_reply(&connection->pipeline, refused ? IKV_ERR_AUTH : IKV_ERR_UNREACHABLE,
                        "handshake refused");
    }
}

void connection_fail_pipeline(struct pipeline *pipeline, int error, const char *text) {
    struct lane *lane = lane_of(pipeline);
    if (lane != NULL) {
        lane_close(lane, error, text);
    } else {
        connection_fail(pipeline->connection, error, text);
    }
}

static void on_request_reply(struct pipeline *pipeline, const struct request *request) {
    struct lane *lane = lane_of(pipeline);
    pipeline->connection->node->failures = 0; /* a handshake alone does not reset the backoff */
    if (request != NULL && request == pipeline->large_request) {
        /* The node has refused the request before its end, and its body is about to be freed. */
        connection_fail_pipeline(pipeline, IKV_ERR_BUSY, "the node stopped receiving a request");
    } else if (lane != NULL) {
        lane_on_reply(lane);
    }
}

struct request *connection_handle_reply(struct pipeline *pipeline) {
    struct connection *connection = pipeline->connection;
    struct entry done;
    if (pipeline_in_flight(pipeline) == 0) {
        fail_with_reply(pipeline, IKV_ERR_PROTOCOL,
                        "the server sent a reply although no request was pending");
        return NULL;
    }
    if (!pipeline_match_reply(pipeline, &done)) {
        return NULL;
    }
    switch (done.kind) {
    case ENTRY_REQUEST:
        on_request_reply(pipeline, done.request);
        break;
    case ENTRY_HANDSHAKE_AUTH:
        on_handshake_auth_reply(connection);
        break;
    case ENTRY_PING:
        on_ping_reply(connection);
        break;
    case ENTRY_MULTIPLEX:
        on_multiplex_reply(connection);
        break;
    case ENTRY_USE:
        if (pipeline->builder.root.type == IKV_ERROR) {
            fail_with_reply(&connection->pipeline, IKV_ERR_PROTOCOL,
                            "the server refused to select the request's project or database");
        }
        break;
    default:
        if (lane_of(pipeline) != NULL) {
            lane_on_reply(lane_of(pipeline));
        } else {
            switching_on_reply(connection, &done);
        }
        break;
    }
    return done.request;
}

/* --- events and output ------------------------------------------------------------------------ */

void connection_event(struct connection *connection, uint32_t events) {
    switch (connection->state) {
    case CONNECTION_RESOLVING:
    case CONNECTION_CLOSED:
        return;
    case CONNECTION_CONNECTING:
        if ((events & (EPOLLOUT | EPOLLERR | EPOLLHUP)) != 0) {
            on_connected(connection);
        }
        return;
    case CONNECTION_TLS:
        continue_tls_handshake(connection);
        return;
    case CONNECTION_HANDSHAKE:
    case CONNECTION_READY:
        break;
    }
    if ((events & (EPOLLIN | EPOLLERR | EPOLLHUP)) != 0) {
        connection->reads_left = READS_PER_EVENT;
    }
    connection_mark_dirty(connection); /* the socket or the ring may have space again */
}

static bool fill_output(struct connection *connection) {
    if (connection->state != CONNECTION_READY) {
        return true;
    }
    if (connection_is_multiplexed(connection)) {
        return lanes_fill_output(connection, OUTPUT_BATCH_SIZE);
    }
    return pipeline_output(&connection->pipeline).size > 0 ||
           switching_fill_output(connection, OUTPUT_BATCH_SIZE);
}

void connection_flush(struct connection *connection) {
    struct socket_failure failure;
    enum socket_status status = SOCKET_OK;
    while (status == SOCKET_OK &&
           (connection->state == CONNECTION_READY || connection->state == CONNECTION_HANDSHAKE)) {
        if (!fill_output(connection)) {
            connection_fail(connection, IKV_ERR_NOMEM, "out of memory while queueing requests");
            break;
        }
        struct slice next = pipeline_output(&connection->pipeline);
        size_t sent = 0;
        if (next.size == 0 && connection->ciphertext.size == connection->ciphertext_offset) {
            socket_want_output(connection, false);
            break;
        }
        status = socket_send(connection, (const char *)next.data, next.size, &sent, &failure);
        if (sent > 0) {
            pipeline_consume(&connection->pipeline, sent);
        }
    }
    list_remove(&connection->dirty_link);
    if (status == SOCKET_FAILED) {
        connection_fail_socket(connection, &failure);
    }
}

/* The lookup itself continues, and connection_resolved() uses its answer. */
static void on_slow_lookup(struct connection *connection) {
    ikv_client *client = connection->client;
    char text[CLIENT_TEXT_SIZE];
    if (client->now_ms < connection->handshake_deadline_ms && !node_any_is_ready(client)) {
        wheel_arm(&client->wheel, &connection->timer, early_deadline_ms(connection));
        return;
    }
    resolve_describe_delay(connection->node, text);
    connection_fail(connection, IKV_ERR_UNREACHABLE, text);
}

static void on_timer(struct timer *timer, uint64_t now_ms) {
    struct connection *connection = LIST_ENTRY(timer, struct connection, timer);
    if (connection->state == CONNECTION_READY) {
        connection->client->check_health(connection);
        return;
    }
    if (connection->state == CONNECTION_RESOLVING) {
        on_slow_lookup(connection);
        return;
    }
    struct socket_failure failure = {.error = IKV_ERR_UNREACHABLE};
    snprintf(failure.text, sizeof failure.text,
             "%.120s: connection attempt timed out after %llu ms", connection->node->name,
             (unsigned long long)connection->client->options.connect_timeout_ms);
    if (now_ms < connection->handshake_deadline_ms) {
        connect_failed(connection, &failure);
    } else {
        connection_fail_socket(connection, &failure);
    }
}
