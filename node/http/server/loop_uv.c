/* The HTTP thread. Its event loop accepts connections, reads request headers, and starts a fiber
 * for each request. An idle connection has no fiber, buffer or session. */
#include <stdio.h>

#include "node/connections/acceptor_uv.h"
#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum {
    TICK_MS = 1000,
    FREQUENT_CHECK_MS = 10,
    /* This exceeds the defaults of proxies and clients, so that they close first. Otherwise a
     * request could cross the close, and the client would not know whether it ran. */
    KEEP_ALIVE_MS = 120000,
    /* Closing with unread input resets the connection, which can discard the last response. */
    LINGER_MS = 5000
};

struct http_loop {
    struct http *http;
    pthread_t thread;
    uv_loop_t uv;
    uv_async_t wakeup;
    uv_prepare_t prepare;
    uv_idle_t idle; /* keeps the loop from sleeping while fibers are ready */
    uv_timer_t tick;
    uv_timer_t frequent_check;
    atomic_bool is_stopping;
    struct acceptor *acceptor;
    struct scheduler *scheduler;
    struct list_node waiting; /* connections without a fiber, least recently used first */
    unsigned n_connections;
    struct http_socket_owner sockets;
};

/* --- connections --- */

static void on_connection_closed(uv_handle_t *handle) {
    struct http_connection *connection = handle->data;
    http_socket_free(&connection->socket);
    http_parser_free(connection->parser);
    mem_free(connection);
}

static void close_connection(struct http_connection *connection) {
    ASSERT(connection->fiber == NULL);
    http_release(connection);
    http_memory_release(connection);
    list_remove(&connection->link);
    connection->http->loop->n_connections--;
    uv_close((uv_handle_t *)&connection->socket.tcp, on_connection_closed);
}

/* Returns true once the headers are complete or known to be invalid. */
static bool read_head(struct http_connection *connection) {
    struct http_socket *socket = &connection->socket;
    if (socket->input.size == 0 || socket->is_broken) {
        return false;
    }
    if (connection->parser == NULL) {
        connection->parser = http_parser_new();
        connection->until_ms = clock_coarse_ms() + HTTP_RECEIVE_TIMEOUT_MS;
    }
    struct http_parser *parser = connection->parser;
    http_socket_consume(socket, http_parser_read_head(parser, buffer_slice(&socket->input)));
    size_t size = http_parser_head_size(parser) +
                  (http_parser_state(parser) == PARSER_HEAD ? socket->input.size : 0);
    if (size > HTTP_UNRESERVED_BYTES && connection->held == 0 &&
        !http_reserve_memory(connection, HTTP_HEAD_MAX)) {
        http_parser_fail(parser, 431, "memory limit for long headers reached; try again later");
    }
    return http_parser_state(parser) != PARSER_HEAD;
}

static void run_request(void *data);

static void await_request(struct http_connection *connection) {
    struct http_loop *loop = connection->http->loop;
    struct http_socket *socket = &connection->socket;
    if (read_head(connection)) {
        list_remove(&connection->link);
        connection->fiber = fiber_start(loop->scheduler, run_request, connection);
        if (connection->fiber == NULL) {
            close_connection(connection);
        } else {
            http_memory_update(connection);
        }
        return;
    }
    http_socket_read(socket);
    http_memory_update(connection);
    bool is_refused = connection->parser != NULL && http_memory_is_frozen(connection, 0);
    if (socket->has_ended || socket->is_broken || is_refused) {
        close_connection(connection);
    }
}

static void run_request(void *data) {
    struct http_connection *connection = data;
    struct http_loop *loop = connection->http->loop;
    bool keeps_alive = http_serve(connection) && !atomic_load(&loop->is_stopping);
    http_parser_free(connection->parser);
    connection->parser = NULL;
    connection->fiber = NULL;
    connection->until_ms = clock_coarse_ms() + (keeps_alive ? KEEP_ALIVE_MS : LINGER_MS);
    list_push(&loop->waiting, &connection->link);
    if (!keeps_alive) {
        http_socket_shut_down(&connection->socket);
    }
    await_request(connection);
}

static void on_socket_event(struct http_socket *socket) {
    struct http_connection *connection = socket->tcp.data;
    if (connection->fiber != NULL) {
        fiber_wake(connection->fiber);
    } else {
        await_request(connection);
    }
}

static struct tls_stream *accept_tls(struct http_socket *socket) {
    struct http_connection *connection = socket->tcp.data;
    struct http *http = connection->http;
    pthread_mutex_lock(&http->mutex);
    struct tls_stream *tls = http->policy.tls != NULL ? tls_stream_accept(http->policy.tls) : NULL;
    pthread_mutex_unlock(&http->mutex);
    connection->visitor.has_tls = true;
    return tls;
}

/* --- accepting --- */

static bool identify_peer(struct http_connection *connection) {
    union {
        struct sockaddr any;
        struct sockaddr_in6 six; /* the port has the same offset in both families */
    } address = {.six = {0}};
    int size = sizeof address;
    char text[CONFIG_IP_SIZE], ip[CONFIG_IP_SIZE];
    if (uv_tcp_getpeername(&connection->socket.tcp, &address.any, &size) != 0 ||
        uv_ip_name(&address.any, text, sizeof text) != 0 || !config_parse_ip(slice_of(text), ip)) {
        return false;
    }
    snprintf(connection->peer, sizeof connection->peer,
             strchr(ip, ':') != NULL ? "[%s]:%u" : "%s:%u", ip, ntohs(address.six.sin6_port));
    connection->visitor.is_local = http_host_is_loopback(slice_of(ip));
    connection->is_trusted_proxy = config_ips_contain(&connection->http->trusted_proxies, ip);
    return true;
}

static void on_connection(void *data) {
    struct http_loop *loop = data;
    struct http_connection *connection = mem_zalloc(1, sizeof *connection);
    uv_tcp_t *tcp = &connection->socket.tcp;
    connection->http = loop->http;
    list_init(&connection->evictable);
    connection->socket.owner = &loop->sockets;
    connection->until_ms = clock_coarse_ms() + HTTP_RECEIVE_TIMEOUT_MS;
    int result = uv_tcp_init(&loop->uv, tcp);
    ASSERT(result == 0);
    tcp->data = connection;
    list_push(&loop->waiting, &connection->link);
    loop->n_connections++;
    http_memory_update(connection);
    if (acceptor_take(loop->acceptor, tcp) != 0 || !identify_peer(connection)) {
        close_connection(connection);
        return;
    }
    uv_tcp_nodelay(tcp, 1);
    http_socket_read(&connection->socket);
    /* Evicting instead of refusing keeps a client with many connections from locking others out. */
    while (loop->n_connections > loop->http->max_connections + loop->http->n_streams &&
           !list_empty(&loop->waiting)) {
        close_connection(LIST_ENTRY(loop->waiting.next, struct http_connection, link));
    }
}

/* The next tick resumes accepting. */
static void on_shortage(void *data, const char *reason) {
    (void)data;
    (void)reason;
}

/* --- the loop --- */

static void on_idle(uv_idle_t *idle) {
    (void)idle;
}

static void on_frequent_check(uv_timer_t *timer) {
    struct http_loop *loop = timer->loop->data;
    scheduler_check_deadlines(loop->scheduler);
    if (!scheduler_needs_frequent_checks(loop->scheduler)) {
        uv_timer_stop(timer);
    }
}

static void on_prepare(uv_prepare_t *prepare) {
    struct http_loop *loop = prepare->loop->data;
    if (scheduler_run(loop->scheduler)) {
        uv_idle_start(&loop->idle, on_idle);
    } else {
        uv_idle_stop(&loop->idle);
    }
    if (scheduler_needs_frequent_checks(loop->scheduler) &&
        !uv_is_active((uv_handle_t *)&loop->frequent_check)) {
        uv_timer_start(&loop->frequent_check, on_frequent_check, FREQUENT_CHECK_MS,
                       FREQUENT_CHECK_MS);
    }
    bridge_flush(loop->http->bridge);
}

static void close_expired(struct http_loop *loop, uint64_t now_ms) {
    LIST_EACH_SAFE(struct http_connection, connection, &loop->waiting, link) {
        if (now_ms >= connection->until_ms) {
            close_connection(connection);
        }
    }
}

static void on_tick(uv_timer_t *timer) {
    struct http_loop *loop = timer->loop->data;
    scheduler_tick(loop->scheduler);
    close_expired(loop, clock_coarse_ms());
    acceptor_resume(loop->acceptor);
}

static void on_wakeup(uv_async_t *wakeup) {
    struct http_loop *loop = wakeup->loop->data;
    bridge_deliver(loop->http->bridge);
    if (atomic_load(&loop->is_stopping)) {
        uv_stop(&loop->uv);
    }
}

static void *run_thread(void *data) {
    struct http_loop *loop = data;
    loop->scheduler = scheduler_new();
    uv_run(&loop->uv, UV_RUN_DEFAULT);
    scheduler_cancel(loop->scheduler);
    for (bool has_work = true; has_work;) {
        has_work = scheduler_run(loop->scheduler);
    }
    scheduler_free(loop->scheduler);
    return NULL;
}

static void on_acceptor_closed(void *data) {
    struct http_loop *loop = data;
    loop->acceptor = NULL;
}

/* The thread must not be running. */
static void loop_free(struct http_loop *loop) {
    close_expired(loop, UINT64_MAX);
    if (loop->acceptor != NULL) {
        acceptor_close(loop->acceptor, on_acceptor_closed, loop);
    }
    uv_close((uv_handle_t *)&loop->wakeup, NULL);
    uv_close((uv_handle_t *)&loop->prepare, NULL);
    uv_close((uv_handle_t *)&loop->idle, NULL);
    uv_close((uv_handle_t *)&loop->tick, NULL);
    uv_close((uv_handle_t *)&loop->frequent_check, NULL);
    uv_run(&loop->uv, UV_RUN_DEFAULT);
    int result = uv_loop_close(&loop->uv);
    ASSERT(result == 0);
    bridge_close(loop->http->bridge);
    mem_free(loop);
}

enum error_code http_loop_start(struct http *http, const struct http_options *options,
                                struct error *error) {
    struct http_loop *loop = mem_zalloc(1, sizeof *loop);
    int result = uv_loop_init(&loop->uv);
    if (result != 0) {
        mem_free(loop);
        return error_set(error, ERROR_IO, "cannot serve HTTP: %s", uv_strerror(result));
    }
    loop->uv.data = http->loop = loop;
    loop->http = http;
    loop->sockets.on_event = on_socket_event;
    loop->sockets.accept_tls = accept_tls;
    list_init(&loop->waiting);
    result = uv_async_init(&loop->uv, &loop->wakeup, on_wakeup);
    ASSERT(result == 0);
    uv_prepare_init(&loop->uv, &loop->prepare);
    uv_idle_init(&loop->uv, &loop->idle);
    uv_timer_init(&loop->uv, &loop->tick);
    uv_timer_init(&loop->uv, &loop->frequent_check);
    uv_prepare_start(&loop->prepare, on_prepare);
    uv_timer_start(&loop->tick, on_tick, TICK_MS, TICK_MS);
    http->bridge = bridge_open(options->loop, options->listener, options->sessions, &loop->wakeup);

    const struct config_address *address = &options->config->http_listen;
    const struct acceptor_callbacks callbacks = {
        .data = loop, .on_connection = on_connection, .on_shortage = on_shortage};
    enum error_code code =
        acceptor_open(&loop->acceptor, &loop->uv, address->host, address->port, &callbacks, error);
    if (code == ERROR_NONE && pthread_create(&loop->thread, NULL, run_thread, loop) != 0) {
        code = error_set(error, ERROR_IO, "cannot start a thread");
    }
    if (code != ERROR_NONE) {
        loop_free(loop);
        return error_wrap(error, "cannot serve HTTP on %s port %u", address->host, address->port);
    }
    return ERROR_NONE;
}

void http_loop_stop(struct http *http) {
    atomic_store(&http->loop->is_stopping, true);
    uv_async_send(&http->loop->wakeup);
    (void)pthread_join(http->loop->thread, NULL);
    loop_free(http->loop);
}
