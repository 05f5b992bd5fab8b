#include "node/connections/listener_uv.h"

#include <stdio.h>
#include <uv.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/connections/listener_uv_internal.h"
#include "node/connections/loop_phase_uv.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/limits.h"
#include "node/sessions/state/memory.h"

enum {
    SCAN_INTERVAL_MS = 1000,
    CLOSING_SCAN_MS = 50,
    UNDO_GRACE_MS = 10000,              /* how long a shutdown waits to put back popped elements */
    HANDSHAKE_STEPS_PER_ITERATION = 16, /* steps of TLS handshakes, each up to some milliseconds */
    HANDLES = 4                         /* of struct listener, all closed by listener_close() */
};

void listener_on_idle(uv_idle_t *handle) {
    (void)handle;
}

/* ---- the loop's phases ---- */

/* Resumes waiting commands after the poll phase. */
static void listener_on_check(uv_check_t *handle) {
    struct listener *listener = handle->data;
    if (list_empty(&listener->marked)) {
        return;
    }
    LIST_EACH_SAFE(struct connection, connection, &listener->marked, mark) {
        if (connection->multiplexer != NULL) {
            multiplexer_resume(connection->multiplexer);
        } else if (session_needs_resume(connection->session)) {
            session_resume(connection->session);
            connection_update_reading(connection);
        }
        if (connection->tls != NULL &&
            tls_stream_state(connection->tls) != TLS_STREAM_HANDSHAKING &&
            connection_decrypt(connection)) {
            connection_update_reading(connection);
        }
    }
    loop_phase_end(handle->loop, "resuming pipelines and subscriptions");
}

static bool connection_has_work(const struct connection *connection) {
    return session_needs_resume(connection->session) || connection_has_tls_work(connection) ||
           (connection->multiplexer != NULL && multiplexer_has_work(connection->multiplexer));
}

/* Sends this iteration's output just before the loop sleeps. */
static void listener_on_prepare(uv_prepare_t *handle) {
    struct listener *listener = handle->data;
    struct list_node marked;
    list_init(&marked);
    listener->handshake_steps_left = HANDSHAKE_STEPS_PER_ITERATION;
    listener->turn_bytes = 0;
    LIST_DRAIN(struct connection, connection, &listener->marked, mark) {
        list_remove(&connection->mark);
        if (!connection_handshake(connection)) {
            continue;
        }
        if (!connection_send(connection) || session_is_finished(connection->session)) {
            session_log_drop(connection->session);
            connection_shutdown_tls(connection);
            connection_close(connection);
            continue;
        }
        connection_update_reading(connection);
        if (connection_has_work(connection)) {
            list_move(&marked, &connection->mark); /* resumes in the next check phase */
        }
    }
    list_splice_tail(&listener->marked, &marked);
    if (list_empty(&listener->marked)) {
        uv_idle_stop(&listener->idle);
    }
    session_host_begin_iteration(listener->sessions);
    loop_phase_end(handle->loop, "sending replies and TLS handshakes");
}

static void listener_close_all(struct listener *listener) {
    LIST_DRAIN(struct connection, connection, &listener->connections, link) {
        connection_close(connection);
    }
}

/* Closes the connections whose TLS handshake has timed out. */
static void listener_expire_handshakes(struct listener *listener, uint64_t now_ms) {
    LIST_DRAIN(struct connection, connection, &listener->handshakes, handshake_link) {
        if (now_ms - connection->handshake_since_ms < listener->options.handshake_ms) {
            return;
        }
        connection_log_tls_failure(connection, "the handshake timed out");
        connection_close(connection);
    }
}

static void listener_on_scan(uv_timer_t *timer) {
    struct listener *listener = timer->data;
    uint64_t now_ms = uv_now(listener->loop);
    if (listener->closing && (now_ms >= listener->close_at_ms || listener->n_connections == 0)) {
        listener_close_all(listener);
        listener_maybe_closed(listener);
        return;
    }
    listener_expire_handshakes(listener, now_ms);
    LIST_EACH_SAFE(struct connection, connection, &listener->connections, link) {
        connection_check_timeouts(connection, now_ms);
    }
    if (!listener->closing) {
        acceptor_resume(listener->acceptor);
    }
}

/* ---- accepting ---- */

static void format_address(char *text, size_t size, const struct sockaddr_storage *address) {
    char host[INET6_ADDRSTRLEN];
    if (address->ss_family == AF_INET6) {
        const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)address;
        uv_ip6_name(in6, host, sizeof host);
        snprintf(text, size, "[%s]:%u", host, ntohs(in6->sin6_port));
    } else if (address->ss_family == AF_INET) {
        const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)address;
        uv_ip4_name(in, host, sizeof host);
        snprintf(text, size, "%s:%u", host, ntohs(in->sin_port));
    } else {
        snprintf(text, size, "?");
    }
}

typedef int (*name_function)(const uv_tcp_t *, struct sockaddr *, int *);

static void read_address(const uv_tcp_t *tcp, name_function function, char *text, size_t size) {
    struct sockaddr_storage address = {0};
    int length = sizeof address;
    if (function(tcp, (struct sockaddr *)&address, &length) != 0) {
        address.ss_family = AF_UNSPEC;
    }
    format_address(text, size, &address);
}

/* Frees a connection that was refused before it had a session. */
static void refusal_on_closed(uv_handle_t *handle) {
    struct connection *connection = handle->data;
    struct listener *listener = connection->listener;
    mem_free(connection);
    listener_release(listener);
}

static void count_refusal(struct listener *listener, const char *peer) {
    listener->sessions->stats.rejected++;
    session_limits_reached(listener->sessions, CLIENT_LIMIT_CONNECTIONS, peer, slice_make(NULL, 0),
                           "refused: too many clients");
}

static void connection_refuse(struct connection *connection) {
    static char text[] = "-ERR max number of clients reached\r\n";
    struct listener *listener = connection->listener;
    uv_buf_t buf = uv_buf_init(text, sizeof text - 1);
    uv_try_write((uv_stream_t *)&connection->tcp, &buf, 1);
    char peer[SESSION_ADDRESS_SIZE];
    read_address(&connection->tcp, uv_tcp_getpeername, peer, sizeof peer);
    count_refusal(listener, peer);
    uv_close((uv_handle_t *)&connection->tcp, refusal_on_closed);
}

/* If TLS is required, the wait for the first byte counts as part of the handshake. */
static void connection_await_tls(struct connection *connection) {
    struct listener *listener = connection->listener;
    if (listener->options.tls == NULL || !listener->options.tls_required) {
        return;
    }
    connection_set_handshaking(connection, true);
    listener_limit_handshakes(listener);
}

static void connection_start(struct connection *connection, const char *peer, const char *local) {
    struct listener *listener = connection->listener;
    connection->session =
        session_new(listener->sessions, peer, local, connection_on_wake, connection);
    session_memory_add_transport(connection->session, sizeof *connection);
    connection->receiving.input_ms = uv_now(listener->loop);
    connection->sent_ms = connection->receiving.input_ms;
    list_push(&listener->connections, &connection->link);
}

static struct connection *connection_new(struct listener *listener) {
    struct connection *connection = mem_zalloc(1, sizeof *connection);
    connection->listener = listener;
    list_init(&connection->link);
    list_init(&connection->mark);
    list_init(&connection->handshake_link);
    int result = uv_tcp_init(listener->loop, &connection->tcp);
    ASSERT(result == 0);
    connection->tcp.data = connection;
    listener->n_connections++;
    return connection;
}

static void listener_on_connection(void *data) {
    struct listener *listener = data;
    bool is_full = listener->n_connections >= listener->options.max_connections;
    struct connection *connection = connection_new(listener);
    if (acceptor_take(listener->acceptor, &connection->tcp) != 0) {
        uv_close((uv_handle_t *)&connection->tcp, refusal_on_closed);
    } else if (is_full) {
        connection_refuse(connection);
    } else {
        char peer[SESSION_ADDRESS_SIZE], local[SESSION_ADDRESS_SIZE];
        read_address(&connection->tcp, uv_tcp_getpeername, peer, sizeof peer);
        read_address(&connection->tcp, uv_tcp_getsockname, local, sizeof local);
        uv_tcp_nodelay(&connection->tcp, 1);
        connection_start(connection, peer, local);
        connection_await_tls(connection);
        connection_update_reading(connection);
    }
}

bool listener_reserve(struct listener *listener, const char *peer) {
    ASSERT(!listener->closing);
    if (listener->n_connections >= listener->options.max_connections) {
        count_refusal(listener, peer);
        return false;
    }
    listener->n_connections++;
    return true;
}

void listener_release(struct listener *listener) {
    ASSERT(listener->n_connections > 0);
    listener->n_connections--;
    listener_maybe_closed(listener);
}

/* New connections wait until listener_on_scan() resumes the acceptor. */
static void listener_on_shortage(void *data, const char *reason) {
    struct listener *listener = data;
    session_limits_reached(listener->sessions, CLIENT_LIMIT_DESCRIPTORS, "", slice_make(NULL, 0),
                           reason);
}

/* ---- opening and closing ---- */

static void listener_on_acceptor_closed(void *data) {
    struct listener *listener = data;
    listener->acceptor = NULL;
    listener->n_handles--;
    listener_maybe_closed(listener);
}

static void listener_on_handle_closed(uv_handle_t *handle) {
    struct listener *listener = handle->data;
    listener->n_handles--;
    listener_maybe_closed(listener);
}

static void listener_close_handle(struct listener *listener, void *handle) {
    ((uv_handle_t *)handle)->data = listener;
    if (!uv_is_closing(handle)) {
        uv_close(handle, listener_on_handle_closed);
    }
}

static bool listener_awaits_undos(const struct listener *listener) {
    const struct waiters *waiters = listener->sessions->waiters;
    return waiters != NULL && waiters_hold_elements(waiters) &&
           uv_now(listener->loop) < listener->close_at_ms + UNDO_GRACE_MS;
}

void listener_maybe_closed(struct listener *listener) {
    if (!listener->closing || listener->n_connections > 0 || listener_awaits_undos(listener)) {
        return;
    }
    if (listener->n_handles > 0) {
        listener_close_handle(listener, &listener->check);
        listener_close_handle(listener, &listener->prepare);
        listener_close_handle(listener, &listener->idle);
        listener_close_handle(listener, &listener->scan);
        return;
    }
    if (listener->closed != NULL) {
        listener->closed(listener->closed_data);
    }
    mem_free(listener->tls_input);
    mem_free(listener);
}

enum error_code listener_open(struct listener **out, struct uv_loop_s *loop,
                              const struct listener_options *options, struct session_host *sessions,
                              struct error *error) {
    struct listener *listener = mem_zalloc(1, sizeof *listener);
    *out = NULL;
    listener->loop = loop;
    listener->sessions = sessions;
    sessions->unacknowledged_bytes = connection_unacknowledged_bytes;
    listener->options = *options;
    list_init(&listener->connections);
    list_init(&listener->marked);
    list_init(&listener->handshakes);
    const struct acceptor_callbacks callbacks = {.data = listener,
                                                 .on_connection = listener_on_connection,
                                                 .on_shortage = listener_on_shortage};
    enum error_code code =
        acceptor_open(&listener->acceptor, loop, options->host, options->port, &callbacks, error);
    if (code != ERROR_NONE) {
        mem_free(listener);
        return code;
    }
    listener->tls_input = mem_alloc(TLS_FEED_MAX);
    listener->port = acceptor_port(listener->acceptor);
    listener->n_handles = HANDLES + 1;
    uv_check_init(loop, &listener->check);
    uv_prepare_init(loop, &listener->prepare);
    uv_idle_init(loop, &listener->idle);
    uv_timer_init(loop, &listener->scan);
    listener->check.data = listener;
    listener->prepare.data = listener;
    listener->scan.data = listener;
    uv_check_start(&listener->check, listener_on_check);
    uv_prepare_start(&listener->prepare, listener_on_prepare);
    uv_timer_start(&listener->scan, listener_on_scan, SCAN_INTERVAL_MS, SCAN_INTERVAL_MS);
    *out = listener;
    return ERROR_NONE;
}

void listener_set_tls(struct listener *listener, const struct tls_keys *keys) {
    ASSERT(keys != NULL && listener->options.tls != NULL);
    listener->options.tls = keys;
}

uint16_t listener_port(const struct listener *listener) {
    return listener->port;
}

unsigned listener_connections(const struct listener *listener) {
    return listener->n_connections;
}

void listener_close(struct listener *listener, uint64_t grace_ms, void (*closed)(void *data),
                    void *data) {
    ASSERT(!listener->closing);
    listener->closing = true;
    listener->closed = closed;
    listener->closed_data = data;
    listener->close_at_ms = uv_now(listener->loop) + grace_ms;
    acceptor_close(listener->acceptor, listener_on_acceptor_closed, listener);
    LIST_EACH(struct connection, connection, &listener->connections, link) {
        session_drain(connection->session);
        connection_update_reading(connection);
        connection_schedule(connection);
    }
    if (grace_ms == 0) {
        listener_close_all(listener);
    } else {
        uint64_t first_ms = grace_ms < CLOSING_SCAN_MS ? grace_ms : CLOSING_SCAN_MS;
        uv_timer_start(&listener->scan, listener_on_scan, first_ms, first_ms);
    }
    listener_maybe_closed(listener);
}
