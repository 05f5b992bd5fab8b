#include "client/src/connection.h"

#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "client/src/errors.h"
#include "client/src/pipeline.h"
#include "client/src/project.h"
#include "client/src/resolve.h"
#include "client/src/tls.h"
#include "protocol/health/reason.h"

enum {
    READS_PER_EVENT = 16, /* keeps one connection from starving the others */
    PARSER_CHUNK_BYTES =
        16 * 1024,           /* small, because hiredis moves the unparsed input after each reply */
    WATCH_SILENCE_MS = 6000, /* the server sends a progress event every 5 s */
    HTTP_PORT_BACKOFF_MS =
        10000 /* long enough to try all other seeds before retrying an HTTP port */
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
    connection->reader = value_reader_new(&connection->builder, (size_t)client->options.max_reply);
    if (connection->reader == NULL) {
        free(connection);
        return NULL;
    }
    connection->client = client;
    connection->node = node;
    connection->purpose = purpose;
    connection->watch = watch;
    connection->fd = -1;
    connection->redirect = -1;
    list_init(&connection->dirty_link);
    list_init(&connection->pending);
    list_init(&connection->awaiting_auth);
    list_init(&connection->awaiting_priming_read);
    list_init(&connection->awaiting_select);
    list_init(&connection->refused);
    timer_init(&connection->timer, on_timer);
    list_push(&client->connections, &connection->link);
    connection->needs_priming = purpose == PURPOSE_SESSION && client->session_used;
    return connection;
}

static void start_connecting(struct connection *connection) {
    ikv_client *client = connection->client;
    connection->handshake_deadline_ms = client->now_ms + client->options.connect_timeout_ms;
    wheel_arm(&client->wheel, &connection->timer, connection->handshake_deadline_ms);
    connection->state = CONNECTION_RESOLVING;
    enum resolve_status status = resolve_node(connection->node);
    if (status == RESOLVE_DONE) {
        connect_first(connection);
    } else if (status == RESOLVE_FAILED) {
        connection_fail(connection, IKV_ERR_UNREACHABLE,
                        "cannot start a thread to resolve the host");
    }
}

struct connection *connection_get(struct node *node, enum purpose purpose) {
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
    list_splice_tail(&unsent, &connection->refused);
    list_splice_tail(&unsent, &connection->awaiting_auth);
    list_splice_tail(&unsent, &connection->awaiting_priming_read);
    list_splice_tail(&unsent, &connection->awaiting_select);
    list_splice_tail(&unsent, &connection->pending);
    LIST_DRAIN(struct request, request, &unsent, link) {
        if (connection->error == IKV_ERR_AUTH && !request->maybe_applied) {
            request_end(request, connection->error, connection->error_text);
        } else {
            request_on_connection_lost(request, false, connection->error, connection->error_text);
        }
    }
}

static void release_sent(struct connection *connection) {
    while (connection->ring_head < connection->ring_tail) {
        struct entry *entry = pipeline_entry(connection, connection->ring_head);
        struct request *request = entry->request;
        bool sent = connection->sent > entry->start;
        connection->ring_head++;
        if (entry->kind == ENTRY_REQUEST && request != NULL) {
            request_on_connection_lost(request, sent, connection->error, connection->error_text);
        }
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
    redisReaderFree(connection->reader);
    value_builder_clear(&connection->builder);
    tls_free(connection->tls);
    text_free(&connection->ciphertext);
    text_free(&connection->out);
    free(connection->large_memory);
    free(connection->ring);
    free(connection->transaction_error);
    free(connection->reported_error);
    identity_map_free(&connection->authorised);
    identity_map_free(&connection->authorising);
    identity_map_free(&connection->primed);
    identity_map_free(&connection->priming);
    free(connection);
}

/* --- connecting ------------------------------------------------------------------------------- */

static void connect_first(struct connection *connection) {
    connection->addresses_left = connection->node->n_addresses;
    if (connection->addresses_left == 0) {
        const struct node *node = connection->node;
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text, "%.120s: no address found for this host: %.80s", node->name,
                 gai_strerror(node->lookup_error));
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
    /* connect_first() may fail and remove the connection from the list. */
    LIST_EACH_SAFE(struct connection, connection, connections, link) {
        if (connection->node == node && connection->state == CONNECTION_RESOLVING) {
            connect_first(connection);
        }
    }
}

static void connect_failed(struct connection *connection, const struct socket_failure *failure) {
    struct node *node = connection->node;
    connection->addresses_left--;
    if (node->n_addresses > 0) {
        node->next_address = (node->next_address + 1) % node->n_addresses;
    }
    if (connection->addresses_left == 0) {
        node->resolved_until_ms = 0; /* resolve again, because the DNS records may have changed */
        connection->is_refused = failure->is_refused;
        connection_fail(connection, failure->error, failure->text);
        return;
    }
    socket_close(connection);
    connect_next(connection);
}

static void connect_next(struct connection *connection) {
    struct socket_failure failure;
    connection->state = CONNECTION_CONNECTING;
    if (socket_connect(connection, &failure) != SOCKET_OK) {
        connect_failed(connection, &failure);
    }
}

static void start_handshake(struct connection *connection) {
    ikv_client *client = connection->client;
    connection->state = CONNECTION_HANDSHAKE;
    wheel_arm(&client->wheel, &connection->timer,
              connection->handshake_deadline_ms - client->options.connect_timeout_ms / 2);
    if (!pipeline_put_handshake(connection)) {
        connection_fail(connection, IKV_ERR_NOMEM, "out of memory while creating a connection");
        return;
    }
    pipeline_mark_dirty(connection);
}

/* Treats TLS errors as permanent, because a retry would be rejected in the same way. */
static void fail_socket(struct connection *connection, const struct socket_failure *failure) {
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
        connection_fail(connection, IKV_ERR_TLS,
                        "the node closed the connection during the TLS handshake");
        return;
    case SOCKET_FAILED:
        fail_socket(connection, &failure);
        return;
    }
}

static void on_connected(struct connection *connection) {
    struct socket_failure failure;
    if (socket_connected(connection, &failure) != SOCKET_OK) {
        connect_failed(connection, &failure);
        return;
    }
    socket_want_output(connection, false);
    if (!connection->client->tls) {
        start_handshake(connection);
        return;
    }
    connection->tls = tls_new(connection->client->tls_context, connection->node->host);
    if (connection->tls == NULL) {
        connection_fail(connection, IKV_ERR_TLS, "out of memory while setting up TLS");
        return;
    }
    connection->state = CONNECTION_TLS;
    continue_tls_handshake(connection);
}

/* --- replies ---------------------------------------------------------------------------------- */

static void fail_with_reply(struct connection *connection, int error, const char *what) {
    char text[CLIENT_TEXT_SIZE];
    const ikv_value *value = &connection->builder.root;
    snprintf(text, sizeof text, "%.70s: %s: %.110s", connection->node->name, what,
             value->data != NULL ? value->data : "unexpected reply");
    if (error == IKV_ERR_AUTH) {
        connection_fail_permanently(connection, error, text);
    } else {
        connection_fail(connection, error, text);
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
    if (connection->purpose == PURPOSE_SESSION || connection->purpose == PURPOSE_EVENTUAL) {
        choose_nearest(connection);
    }
    pipeline_mark_dirty(connection);
}

/* A -NOAUTH reply to PING also proves that the node is responding. */
static void on_ping_reply(struct connection *connection) {
    const ikv_value *value = &connection->builder.root;
    if (value_is_text(value, "PONG") || value_has_prefix(value, "NOAUTH")) {
        mark_ready(connection);
    } else if (value->type == IKV_ERROR) {
        fail_with_reply(connection, IKV_ERR_UNREACHABLE, "handshake refused");
    } else {
        fail_with_reply(connection, IKV_ERR_PROTOCOL, "unexpected reply to PING");
    }
}

static void on_handshake_auth_reply(struct connection *connection) {
    if (connection->builder.root.type == IKV_ERROR) {
        struct error_class classified = error_classify(&connection->builder.root);
        bool refused = classified.error == IKV_ERR_AUTH || classified.error == IKV_ERR_PERMISSION;
        fail_with_reply(connection, refused ? IKV_ERR_AUTH : IKV_ERR_UNREACHABLE,
                        "handshake refused");
    }
}

/* Moves a project's requests out of `from`: those of `identity` to `own`, the rest to `others`. */
static void take_project_requests(struct list_node *from, uint64_t name, uint64_t identity,
                                  struct list_node *own, struct list_node *others) {
    LIST_EACH_SAFE(struct request, request, from, link) {
        const struct identity *requester = request->project->identity;
        if (requester->name_id == name) {
            list_move(requester->id == identity ? own : others, &request->link);
        }
    }
}

static void take_slot_requests(struct connection *connection, uint64_t slot, struct list_node *to) {
    LIST_EACH_SAFE(struct request, request, &connection->awaiting_priming_read, link) {
        if (request->project->identity->slot + 1 == slot) {
            list_move(to, &request->link);
        }
    }
}

/* The requests go first, because pending ones of their project were submitted later. */
static void requeue(struct connection *connection, struct list_node *requests) {
    list_splice_tail(requests, &connection->pending);
    list_splice_tail(&connection->pending, requests);
    pipeline_mark_dirty(connection);
}

/* The server replies -NOPERM if a project has no token and other projects have authenticated on the
 * connection. The client reports that as an authentication error. */
static void refuse_identity(struct connection *connection, struct list_node *requests) {
    const ikv_value *value = &connection->builder.root;
    while (value_has_prefix(value, "NOPERM") && !list_empty(requests)) {
        struct request *request = LIST_ENTRY(list_first(requests), struct request, link);
        request_end(request, request->maybe_applied ? IKV_ERR_UNKNOWN_OUTCOME : IKV_ERR_AUTH,
                    value->data);
    }
    list_splice_tail(&connection->refused, requests);
}

static void on_authorise_reply(struct connection *connection, uint64_t name) {
    const ikv_value *value = &connection->builder.root;
    uint64_t identity = identity_map_get(&connection->authorising, name);
    struct list_node waiting;
    struct list_node others;
    list_init(&waiting);
    list_init(&others);
    identity_map_remove(&connection->authorising, name);
    take_project_requests(&connection->awaiting_auth, name, identity, &waiting, &others);
    requeue(connection, &others);
    if (value->type != IKV_ERROR) {
        /* If this allocation fails, the next request authenticates again. */
        bool known = identity_map_put(&connection->authorised, name, identity);
        if (known && connection->last_requested_identity == identity) {
            connection->current_identity = identity;
        }
        connection->needs_no_token = !connection->used_token;
        requeue(connection, &waiting);
    } else if (reason_of(value->data) == REASON_NO_PROJECT_COMMAND) {
        connection->lacks_project_use = true;
        requeue(connection, &waiting);
    } else {
        refuse_identity(connection, &waiting);
    }
}

/* A connection that has not logged in yet repeats the test with its next switch. */
static void on_client_info_reply(struct connection *connection) {
    const ikv_value *value = &connection->builder.root;
    bool is_safe = value->type == IKV_STRING && strstr(value->data, " safe-switch=1 ") != NULL;
    connection->switching = is_safe                             ? SWITCH_SAFE
                            : value_has_prefix(value, "NOAUTH") ? SWITCH_UNTESTED
                                                                : SWITCH_UNSAFE;
}

static void on_prime_reply(struct connection *connection, uint64_t slot) {
    struct list_node waiting;
    list_init(&waiting);
    identity_map_remove(&connection->priming, slot);
    take_slot_requests(connection, slot, &waiting);
    if (connection->builder.root.type == IKV_ERROR) {
        list_splice_tail(&connection->refused, &waiting);
    } else {
        /* If this allocation fails, the slot is primed again. */
        (void)identity_map_put(&connection->primed, slot, 1);
        requeue(connection, &waiting);
    }
}

/* An error may concern only the project that sent the SELECT, so other projects try again. */
static void on_select_reply(struct connection *connection, uint64_t name) {
    bool is_refused = connection->builder.root.type == IKV_ERROR;
    connection->databases = is_refused ? DATABASES_UNTESTED : DATABASES_SUPPORTED;
    LIST_EACH_SAFE(struct request, request, &connection->awaiting_select, link) {
        if (is_refused && request->project->identity->name_id == name) {
            list_move(&connection->refused, &request->link);
        }
    }
    requeue(connection, &connection->awaiting_select);
}

static void note_queue_error(struct connection *connection) {
    const ikv_value *value = &connection->builder.root;
    if (value->type == IKV_ERROR && connection->transaction_error == NULL) {
        connection->transaction_error = strdup(value->data);
    }
}

/* Replaces the generic error of EXEC with the error of the first rejected command. */
static void report_queue_error(struct connection *connection) {
    ikv_value *value = &connection->builder.root;
    if (connection->transaction_error == NULL) {
        return;
    }
    free(connection->reported_error);
    connection->reported_error = connection->transaction_error;
    connection->transaction_error = NULL;
    if (value->type == IKV_ERROR) {
        value->data = connection->reported_error;
        value->size = strlen(value->data);
    }
}

/* Processes the reply in the builder. Returns the request that it answers, or NULL. */
static struct request *handle_reply(struct connection *connection) {
    if (connection->ring_head == connection->ring_tail) {
        fail_with_reply(connection, IKV_ERR_PROTOCOL,
                        "the server sent a reply although no request was pending");
        return NULL;
    }
    struct entry *entry = pipeline_entry(connection, connection->ring_head);
    if (--entry->replies > 0) {
        note_queue_error(connection);
        return NULL;
    }
    struct entry done = *entry;
    connection->ring_head++;
    connection->awaiting_reply_since_ms = connection->client->now_ms;
    switch (done.kind) {
    case ENTRY_REQUEST:
        connection->node->failures = 0; /* a handshake alone does not reset the backoff */
        report_queue_error(connection);
        if (done.request != NULL) {
            done.request->state = REQUEST_WAITING; /* the request has left the ring */
        }
        return done.request;
    case ENTRY_HANDSHAKE_AUTH:
        on_handshake_auth_reply(connection);
        break;
    case ENTRY_PING:
        on_ping_reply(connection);
        break;
    case ENTRY_AUTHORISE:
        on_authorise_reply(connection, done.subject);
        break;
    case ENTRY_CLIENT_INFO:
        on_client_info_reply(connection);
        break;
    case ENTRY_USE:
        if (connection->builder.root.type == IKV_ERROR) {
            fail_with_reply(connection, IKV_ERR_PROTOCOL,
                            "the server refused to select the request's project or database");
        }
        break;
    case ENTRY_SELECT:
        on_select_reply(connection, done.subject);
        break;
    case ENTRY_SETTING:
        break;
    case ENTRY_PRIMING_READ:
        on_prime_reply(connection, done.subject);
        break;
    }
    return NULL;
}

static bool is_streaming_watch(const struct connection *connection) {
    return connection->watch != NULL && connection->state == CONNECTION_READY &&
           connection->ring_head == connection->ring_tail;
}

/* --- reading ---------------------------------------------------------------------------------- */

static bool receive(struct connection *connection) {
    ikv_client *client = connection->client;
    struct socket_failure failure;
    size_t got = 0;
    switch (
        socket_receive(connection, client->read_buffer, CLIENT_READ_BUFFER_SIZE, &got, &failure)) {
    case SOCKET_OK:
        if (got < CLIENT_READ_BUFFER_SIZE && connection->tls == NULL) {
            connection->reads_left = 0; /* without TLS, a short read means the socket is drained */
        }
        connection->last_received_ms = client->now_ms;
        connection->unread = client->read_buffer;
        connection->unread_size = got;
        return true;
    case SOCKET_BLOCKED:
        return false;
    case SOCKET_ENDED:
        failure.error = IKV_ERR_UNREACHABLE;
        snprintf(failure.text, sizeof failure.text, "%.200s closed the connection",
                 connection->node->name);
        break;
    case SOCKET_FAILED:
        break;
    }
    fail_socket(connection, &failure);
    return false;
}

static bool speaks_http(const struct connection *connection) {
    static const char start[] = "HTTP/";
    return connection->state == CONNECTION_HANDSHAKE && connection->unread_size >= strlen(start) &&
           memcmp(connection->unread, start, strlen(start)) == 0;
}

/* Passes more input to the parser. Returns false if there is none or the connection has failed. */
static bool feed_parser(struct connection *connection) {
    if (connection->unread_size == 0 && !receive(connection)) {
        return false;
    }
    if (speaks_http(connection)) {
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text,
                 "%.120s speaks HTTP: connect to the node's client port, 7101 by default",
                 connection->node->name);
        connection_fail_permanently(connection, IKV_ERR_PROTOCOL, text);
        connection->node->usable_at_ms = connection->client->now_ms + HTTP_PORT_BACKOFF_MS;
        return false;
    }
    size_t piece =
        connection->unread_size < PARSER_CHUNK_BYTES ? connection->unread_size : PARSER_CHUNK_BYTES;
    const char *data = connection->unread;
    connection->unread += piece;
    connection->unread_size -= piece;
    if (redisReaderFeed(connection->reader, data, piece) != REDIS_OK) {
        connection_fail(connection, IKV_ERR_NOMEM, "out of memory while reading a reply");
        return false;
    }
    return true;
}

static bool read_reply(struct connection *connection) {
    char text[CLIENT_TEXT_SIZE];
    const redisReader *reader = connection->reader;
    switch (value_next(connection->reader, &connection->builder)) {
    case VALUE_READY:
        return true;
    case VALUE_INCOMPLETE:
        if (reader->len - reader->pos > connection->client->options.max_reply) {
            connection_fail(connection, IKV_ERR_PROTOCOL,
                            "a reply exceeds the client's limit (IKV_OPTION_MAX_REPLY, or maxReply "
                            "in Node.js)");
        }
        return false;
    case VALUE_BROKEN:
        break;
    }
    snprintf(text, sizeof text, "%.80s does not speak the Redis protocol: %.120s",
             connection->node->name, redisReaderGetError(connection->reader));
    connection_fail(connection, IKV_ERR_PROTOCOL, text);
    return false;
}

bool connection_next_reply(struct connection *connection) {
    const redisReader *reader = connection->reader;
    while (connection->state != CONNECTION_CLOSED) {
        if (reader->pos < reader->len && read_reply(connection)) {
            return true;
        }
        if (connection->state == CONNECTION_CLOSED || !feed_parser(connection)) {
            return false;
        }
    }
    return false;
}

struct request *connection_next_answer(struct connection *connection) {
    struct request *request = NULL;
    while (request == NULL) {
        if (!list_empty(&connection->refused)) {
            request = LIST_ENTRY(list_first(&connection->refused), struct request, link);
            list_remove(&request->link);
        } else if (!is_streaming_watch(connection) && connection_next_reply(connection)) {
            request = handle_reply(connection);
        } else {
            return NULL;
        }
    }
    return request;
}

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
    pipeline_mark_dirty(connection); /* the socket or the ring may have space again */
}

void connection_flush(struct connection *connection) {
    struct socket_failure failure;
    list_remove(&connection->dirty_link);
    if ((connection->state == CONNECTION_READY || connection->state == CONNECTION_HANDSHAKE) &&
        pipeline_flush(connection, &failure) == SOCKET_FAILED) {
        fail_socket(connection, &failure);
    }
}

/* --- health ----------------------------------------------------------------------------------- */

static void on_probe_reply(void *data, ikv_reply *reply) {
    struct node *node = data;
    struct list_node *connections = &node->client->connections;
    int error = ikv_reply_error(reply);
    char text[CLIENT_TEXT_SIZE];
    node->probing = false;
    if (error == IKV_ERR_CLOSED || error == IKV_OK || error == IKV_ERR_AUTH) {
        return; /* even an authentication error proves that the node is alive */
    }
    snprintf(text, sizeof text, "%.120s does not answer: %.100s", node->name,
             ikv_reply_message(reply));
    node_record_failure(node, error, false, text);
    LIST_EACH_SAFE(struct connection, connection, connections, link) {
        if (connection->node == node) {
            connection_fail(connection, error, text);
        }
    }
}

/* Pings the node over the control connection, because another connection has gone silent. */
static void probe(struct node *node) {
    ikv_client *client = node->client;
    ikv_bytes argv[] = {ikv_text("PING")};
    struct request *request =
        node->probing || client->stopping ? NULL : request_new_control(node, NULL, 1, argv);
    if (request == NULL) {
        return;
    }
    node->probing = true;
    request_submit_internal(client, request, client->options.probe_ms, on_probe_reply, node);
}

static uint64_t silent_since(const struct connection *connection) {
    uint64_t waiting_since_ms = connection->awaiting_reply_since_ms;
    return connection->last_received_ms > waiting_since_ms ? connection->last_received_ms
                                                           : waiting_since_ms;
}

static void check_health(struct connection *connection, uint64_t now_ms) {
    ikv_client *client = connection->client;
    bool expects_input =
        connection->ring_head != connection->ring_tail || connection->watch != NULL;
    uint64_t silence = now_ms - silent_since(connection);
    uint64_t probe_after_ms =
        client->options.probe_ms + (is_streaming_watch(connection) ? WATCH_SILENCE_MS : 0);
    wheel_arm(&client->wheel, &connection->timer, now_ms + client->options.probe_ms);
    if (expects_input && silence >= client->options.stall_ms) {
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text, "%.120s has not replied for %llu ms", connection->node->name,
                 (unsigned long long)silence);
        connection_fail(connection, IKV_ERR_TIMEOUT, text);
    } else if (expects_input && silence >= probe_after_ms &&
               connection->purpose != PURPOSE_CONTROL) {
        client->needs_topology_refresh = true; /* the node may be waiting for a new leader */
        probe(connection->node);
    }
}

/* Sends an empty line to detect an HTTP port. A node ignores the line, but an HTTP server treats it
 * as the end of the request headers and responds. */
static void send_http_probe(struct connection *connection) {
    connection->sent_http_probe = true;
    wheel_arm(&connection->client->wheel, &connection->timer, connection->handshake_deadline_ms);
    if (text_append(&connection->out, "\r\n", 2)) {
        connection->written += 2;
        pipeline_mark_dirty(connection);
    }
}

static void on_timer(struct timer *timer, uint64_t now_ms) {
    struct connection *connection = LIST_ENTRY(timer, struct connection, timer);
    if (connection->state == CONNECTION_READY) {
        check_health(connection, now_ms);
        return;
    }
    if (connection->state == CONNECTION_HANDSHAKE && !connection->sent_http_probe) {
        send_http_probe(connection);
        return;
    }
    char text[CLIENT_TEXT_SIZE];
    snprintf(text, sizeof text, "%.120s: connection attempt timed out after %llu ms",
             connection->node->name,
             (unsigned long long)connection->client->options.connect_timeout_ms);
    connection_fail(connection, IKV_ERR_UNREACHABLE, text);
}
