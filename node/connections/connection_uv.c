/* The socket of a client connection: TLS, reading, writing and timeouts. */

#include <sys/ioctl.h>

#include "base/assert.h"
#include "base/mem.h"
#include "node/connections/listener_uv_internal.h"
#include "node/process/logging.h"
#include "node/sessions/blocking/consumer.h"
#include "node/sessions/limits.h"
#include "node/sessions/state/memory.h"

enum {
    /* Large values are read in parts, so that heartbeats can be sent in between. The size of a read
     * drops to READ_MIN once an iteration has read READ_BYTES_PER_ITERATION. */
    READ_MAX = 64 * 1024,
    READ_MIN = 4 * 1024,
    READ_BYTES_PER_ITERATION = 512 * 1024,
    WRITE_SLICES = 64,          /* chunks given to one write */
    TLS_LOG_INTERVAL_MS = 1000, /* the minimum interval between logged TLS failures */
    ENCRYPT_SIZE = 128 * 1024,  /* plaintext that is encrypted ahead of the socket */
    KEPT_WIRE_CAPACITY = 4 * 1024
};

static void connection_on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buf);

void connection_schedule(struct connection *connection) {
    struct listener *listener = connection->listener;
    if (connection->is_closing || !list_empty(&connection->mark)) {
        return;
    }
    if (list_empty(&listener->marked)) {
        uv_idle_start(&listener->idle, listener_on_idle);
    }
    list_push(&listener->marked, &connection->mark);
}

void connection_on_wake(void *data) {
    connection_schedule(data);
}

static void connection_on_closed(uv_handle_t *handle) {
    struct connection *connection = handle->data;
    struct listener *listener = connection->listener;
    ASSERT(!connection->is_writing);
    output_free(&connection->sending);
    tls_stream_free(connection->tls);
    buffer_free(&connection->ciphertext);
    mem_free(connection);
    listener_release(listener);
}

void connection_set_handshaking(struct connection *connection, bool is_handshaking) {
    struct listener *listener = connection->listener;
    if (is_handshaking == !list_empty(&connection->handshake_link)) {
        return;
    }
    if (is_handshaking) {
        connection->handshake_since_ms = uv_now(listener->loop);
        list_push(&listener->handshakes, &connection->handshake_link);
        listener->n_handshakes++;
    } else {
        list_remove(&connection->handshake_link);
        listener->n_handshakes--;
    }
}

size_t connection_unacknowledged_bytes(void *data) {
    const struct connection *connection = data;
    uv_os_fd_t fd;
    int bytes = 0;
    if (uv_fileno((const uv_handle_t *)&connection->tcp, &fd) == 0) {
        (void)ioctl(fd, TIOCOUTQ, &bytes);
    }
    return (size_t)bytes;
}

/* Returns an upper bound for the output that has been written, but still counts as unsent. The
 * progress of a failed or encrypted write is unknown, except that its last byte is missing. */
static size_t connection_unreported_bytes(const struct connection *connection, bool has_failed) {
    size_t size = connection->is_writing || has_failed ? connection->sending_size : 0;
    size_t missing = uv_stream_get_write_queue_size((const uv_stream_t *)&connection->tcp);
    if (has_failed || (connection->tls != NULL && missing > 0)) {
        missing = 1;
    }
    return connection->sending.offset + (size > missing ? size - missing : 0);
}

static void connection_close_consumer(struct connection *connection, bool has_write_failed) {
    if (connection->session->consumer != NULL) {
        consumer_close(connection->session,
                       connection_unreported_bytes(connection, has_write_failed), DELIVERY_UNKNOWN);
    }
}

void connection_close(struct connection *connection) {
    if (connection->is_closing) {
        return;
    }
    connection->is_closing = true;
    connection_set_handshaking(connection, false);
    list_remove(&connection->mark);
    list_remove(&connection->link);
    connection_close_consumer(connection, false);
    multiplexer_free(connection->multiplexer);
    session_free(connection->session);
    connection->session = NULL;
    uv_close((uv_handle_t *)&connection->tcp, connection_on_closed);
}

/* Plaintext is read directly into the parser, so that large arguments are not copied. TLS input
 * goes through the listener's buffer. */
static void connection_on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf) {
    (void)suggested;
    struct connection *connection = handle->data;
    if (!connection->is_reading) {
        *buf = uv_buf_init(NULL, 0); /* see connection_on_read() */
        return;
    }
    if (connection->tls != NULL) {
        *buf = uv_buf_init((char *)connection->listener->tls_input, TLS_FEED_MAX);
        return;
    }
    uint8_t *data;
    size_t size;
    session_input_space(connection->session, &data, &size);
    /* The first input may turn out to be TLS. */
    size_t limit = connection->is_protocol_known ? READ_MAX : TLS_FEED_MAX;
    /* libuv repeats a read up to 32 times while it fills the buffer. */
    limit = connection->listener->turn_bytes < READ_BYTES_PER_ITERATION ? limit : READ_MIN;
    *buf = uv_buf_init((char *)data, (unsigned)(size < limit ? size : limit));
}

bool connection_has_tls_work(const struct connection *connection) {
    if (connection->tls == NULL || tls_stream_needs_input(connection->tls)) {
        return false;
    }
    enum tls_stream_state state = tls_stream_state(connection->tls);
    return state == TLS_STREAM_HANDSHAKING ||
           (state == TLS_STREAM_UP && session_wants_read(connection->session));
}

static bool connection_wants_read(const struct connection *connection) {
    if (connection->tls == NULL || tls_stream_state(connection->tls) == TLS_STREAM_HANDSHAKING) {
        bool starved = connection->tls == NULL || tls_stream_needs_input(connection->tls);
        return starved && session_wants_read(connection->session);
    }
    return tls_stream_state(connection->tls) == TLS_STREAM_UP &&
           tls_stream_needs_input(connection->tls) && session_wants_read(connection->session);
}

static void connection_time_request(struct connection *connection, size_t size) {
    receive_timer_update(&connection->receiving, connection->session, size,
                         uv_now(connection->listener->loop));
}

void connection_update_reading(struct connection *connection) {
    bool wanted = connection_wants_read(connection);
    if (wanted == connection->is_reading) {
        return;
    }
    connection->is_reading = wanted;
    if (!wanted) {
        /* Polling stops only if input arrives, because most clients wait for their replies. */
        return;
    }
    /* A pause in reading does not count towards the client's timeout. */
    connection_time_request(connection, 0);
    if (!connection->is_watched) {
        connection->is_watched = true;
        int result =
            uv_read_start((uv_stream_t *)&connection->tcp, connection_on_alloc, connection_on_read);
        ASSERT(result == 0);
    }
}

static void connection_end_input(struct connection *connection) {
    if (!connection->has_ended) {
        connection->has_ended = true;
        session_input_end(connection->session);
    }
}

void connection_log_tls_failure(struct connection *connection, const char *reason) {
    struct listener *listener = connection->listener;
    uint64_t now_ms = uv_now(listener->loop);
    listener->sessions->stats.insecure++;
    if (listener->tls_logged_ms == 0 || now_ms - listener->tls_logged_ms >= TLS_LOG_INTERVAL_MS) {
        listener->tls_logged_ms = now_ms;
        say_warn("connection closed because of a TLS error", "peer=%s reason=%s total=%llu",
                 session_peer(connection->session), reason,
                 (unsigned long long)listener->sessions->stats.insecure);
    }
}

void connection_shutdown_tls(struct connection *connection) {
    if (connection->tls == NULL) {
        return;
    }
    tls_stream_end(connection->tls);
    const struct buffer *wire = tls_stream_output(connection->tls);
    if (wire->size > 0 && connection->ciphertext.size == 0) {
        uv_buf_t buf = uv_buf_init((char *)wire->data, (unsigned)wire->size);
        uv_try_write((uv_stream_t *)&connection->tcp, &buf, 1);
    }
}

/* Closes the connection and returns false after a TLS error. */
static bool connection_check_tls(struct connection *connection) {
    if (tls_stream_state(connection->tls) != TLS_STREAM_BROKEN) {
        return true;
    }
    if (tls_stream_lacks_certificate(connection->tls)) {
        connection->listener->sessions->stats.bad_certificates++;
    }
    connection_log_tls_failure(connection, tls_stream_error(connection->tls));
    connection_shutdown_tls(connection);
    connection_close(connection);
    return false;
}

/* `data` is the buffer from session_input_space(), which frames use only as scratch space. */
static void connection_deliver(struct connection *connection, uint8_t *data, size_t size) {
    if (connection->session->multiplexing == NULL) {
        session_input_filled(connection->session, size);
        return;
    }
    if (connection->multiplexer == NULL) {
        connection->multiplexer = multiplexer_new(connection->session);
    }
    multiplexer_input(connection->multiplexer, slice_make(data, size));
    explicit_bzero(data, size); /* The frames may contain tokens. */
}

bool connection_decrypt(struct connection *connection) {
    while (session_wants_read(connection->session)) {
        uint8_t *data;
        size_t size;
        session_input_space(connection->session, &data, &size);
        size = tls_stream_read(connection->tls, data, size);
        if (size == 0) {
            break;
        }
        connection_deliver(connection, data, size);
    }
    if (tls_stream_state(connection->tls) == TLS_STREAM_ENDED) {
        connection_end_input(connection);
    }
    return connection_check_tls(connection);
}

void listener_limit_handshakes(struct listener *listener) {
    while (listener->n_handshakes > listener->options.max_handshakes &&
           listener->n_handshakes > 1) {
        struct list_node *oldest = list_first(&listener->handshakes);
        struct connection *connection = LIST_ENTRY(oldest, struct connection, handshake_link);
        connection_log_tls_failure(connection, "too many incomplete handshakes");
        connection_close(connection);
    }
}

/* Returns false if the client's choice of TLS or plaintext is not allowed. */
static bool connection_detect_tls(struct connection *connection, uint8_t first) {
    static char plain_text[] = "-ERR this port takes TLS connections only\r\n";
    struct listener *listener = connection->listener;
    bool speaks_tls = first == TLS_FIRST_BYTE;
    connection->is_protocol_known = true;
    if (speaks_tls && listener->options.tls == NULL) {
        connection_log_tls_failure(connection, "the client uses TLS, but TLS is off on this port");
        return false;
    }
    if (!speaks_tls && listener->options.tls != NULL && listener->options.tls_required) {
        uv_buf_t buf = uv_buf_init(plain_text, sizeof plain_text - 1);
        uv_try_write((uv_stream_t *)&connection->tcp, &buf, 1);
        connection_log_tls_failure(connection, "the client does not speak TLS, which is required");
        return false;
    }
    if (speaks_tls) {
        connection->tls = tls_stream_accept(listener->options.tls);
        session_memory_add_transport(connection->session, TLS_STREAM_BYTES);
    }
    connection_set_handshaking(connection, speaks_tls);
    listener_limit_handshakes(listener);
    return true;
}

/* Returns false if the connection was closed. */
static bool connection_take_input(struct connection *connection, uint8_t *data, size_t size) {
    connection->listener->turn_bytes += size;
    if (!connection->is_protocol_known && !connection_detect_tls(connection, data[0])) {
        connection_close(connection);
        return false;
    }
    if (connection->tls == NULL) {
        connection_deliver(connection, data, size);
        return true;
    }
    tls_stream_feed(connection->tls, slice_make(data, size));
    return tls_stream_state(connection->tls) == TLS_STREAM_HANDSHAKING ||
           connection_decrypt(connection);
}

static void connection_on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buf) {
    struct connection *connection = stream->data;
    if (size == 0) {
        return;
    }
    if (size == UV_ENOBUFS && !connection->is_reading) {
        connection->is_watched = false;
        uv_read_stop(stream);
        return;
    }
    if (size == UV_EOF) {
        connection_end_input(connection);
    } else if (size < 0) {
        connection_close(connection);
        return;
    } else if (!connection_take_input(connection, (uint8_t *)buf->base, (size_t)size)) {
        return;
    } else {
        connection->is_trimmed = false;
        connection_time_request(connection, (size_t)size);
    }
    connection_update_reading(connection);
    connection_schedule(connection);
}

bool connection_handshake(struct connection *connection) {
    struct listener *listener = connection->listener;
    if (connection->tls == NULL || tls_stream_needs_input(connection->tls) ||
        tls_stream_state(connection->tls) != TLS_STREAM_HANDSHAKING ||
        listener->handshake_steps_left == 0) {
        return true;
    }
    listener->handshake_steps_left--;
    if (tls_stream_handshake(connection->tls) != TLS_STREAM_HANDSHAKING) {
        connection_set_handshaking(connection, false);
    }
    return connection_check_tls(connection);
}

static void connection_sent(struct connection *connection, size_t size) {
    connection->sent_ms = uv_now(connection->listener->loop);
    session_consume_output(connection->session, &connection->sending, size);
}

/* Runs when all of the ciphertext has been sent. */
static void connection_wire_sent(struct connection *connection) {
    size_t size = connection->sending_size;
    connection->sending_size = 0;
    connection->ciphertext.size = 0;
    if (connection->ciphertext.capacity > KEPT_WIRE_CAPACITY) {
        buffer_free(&connection->ciphertext);
    }
    connection_sent(connection, size);
}

static void connection_on_written(uv_write_t *request, int status) {
    struct connection *connection = request->data;
    connection->is_writing = false;
    if (connection->is_closing) {
        return;
    }
    if (status < 0) {
        connection_close_consumer(connection, true);
        connection_close(connection);
        return;
    }
    if (connection->tls != NULL) {
        connection_wire_sent(connection);
    } else {
        connection_sent(connection, connection->sending_size);
    }
    connection_schedule(connection);
}

static bool connection_start_write(struct connection *connection, const uv_buf_t *bufs,
                                   unsigned n) {
    uv_stream_t *stream = (uv_stream_t *)&connection->tcp;
    connection->write.data = connection;
    connection->sent_ms = uv_now(connection->listener->loop);
    connection->is_writing =
        uv_write(&connection->write, stream, bufs, n, connection_on_written) == 0;
    connection->write_queue_size = uv_stream_get_write_queue_size(stream);
    return connection->is_writing;
}

/* Collects the chunks of `sending` for the next write. */
static unsigned connection_gather(const struct connection *connection, uv_buf_t *bufs,
                                  size_t *size) {
    struct slice slices[WRITE_SLICES];
    unsigned n = output_peek(&connection->sending, slices, WRITE_SLICES);
    *size = 0;
    for (unsigned i = 0; i < n; i++) {
        bufs[i].base = (char *)(uintptr_t)slices[i].data;
        bufs[i].len = slices[i].size;
        *size += slices[i].size;
    }
    return n;
}

/* Encrypts the next output in records that are as large as possible, and moves them to `ciphertext`
 * together with any TLS control records. */
static bool connection_encrypt(struct connection *connection) {
    struct slice slices[WRITE_SLICES];
    unsigned n = 0;
    connection->sending_size = 0;
    if (tls_stream_state(connection->tls) != TLS_STREAM_HANDSHAKING) {
        n = output_peek(&connection->sending, slices, WRITE_SLICES);
    }
    for (unsigned i = 0; i < n && connection->sending_size < ENCRYPT_SIZE; i++) {
        size_t room = ENCRYPT_SIZE - connection->sending_size;
        size_t size = slices[i].size < room ? slices[i].size : room;
        if (!tls_stream_write(connection->tls, slice_make(slices[i].data, size))) {
            return false;
        }
        connection->sending_size += size;
    }
    struct buffer *wire = tls_stream_output(connection->tls);
    struct buffer emptied = connection->ciphertext;
    ASSERT(emptied.size == 0);
    connection->ciphertext = *wire;
    *wire = emptied;
    return true;
}

static bool connection_send_encrypted(struct connection *connection) {
    uv_stream_t *stream = (uv_stream_t *)&connection->tcp;
    for (;;) {
        if (!connection_encrypt(connection)) {
            return false;
        }
        if (connection->ciphertext.size == 0) {
            return true;
        }
        uv_buf_t buf =
            uv_buf_init((char *)connection->ciphertext.data, (unsigned)connection->ciphertext.size);
        int sent = uv_try_write(stream, &buf, 1);
        if (sent < 0 && sent != UV_EAGAIN) {
            return false;
        }
        size_t gone = sent > 0 ? (size_t)sent : 0;
        if (gone == connection->ciphertext.size) {
            connection_wire_sent(connection);
            continue;
        }
        buf.base += gone;
        buf.len -= gone;
        return connection_start_write(connection, &buf, 1);
    }
}

bool connection_send(struct connection *connection) {
    uv_stream_t *stream = (uv_stream_t *)&connection->tcp;
    uv_buf_t bufs[WRITE_SLICES];
    size_t size;
    if (connection->multiplexer != NULL) {
        multiplexer_flush(connection->multiplexer);
    }
    if (connection->is_writing) {
        return true; /* The chunks must not change during a write. */
    }
    output_append(&connection->sending, session_output(connection->session));
    if (connection->tls != NULL) {
        return connection_send_encrypted(connection);
    }
    unsigned n;
    while ((n = connection_gather(connection, bufs, &size)) > 0) {
        int sent = uv_try_write(stream, bufs, n);
        if (sent < 0 && sent != UV_EAGAIN) {
            return false;
        }
        if (sent > 0) {
            connection_sent(connection, (size_t)sent);
        }
        if (sent < 0 || (size_t)sent < size) {
            break;
        }
    }
    if (n == 0) {
        return true;
    }
    n = connection_gather(connection, bufs, &size);
    connection->sending_size = size;
    return connection_start_write(connection, bufs, n);
}

static bool connection_send_timed_out(struct connection *connection, uint64_t now_ms) {
    if (!connection->is_writing) {
        return false;
    }
    size_t queued = uv_stream_get_write_queue_size((uv_stream_t *)&connection->tcp);
    if (queued != connection->write_queue_size) {
        connection->write_queue_size = queued;
        connection->sent_ms = now_ms;
    }
    return has_elapsed(now_ms, connection->sent_ms, connection->listener->options.send_ms);
}

static bool connection_is_idle(const struct connection *connection, uint64_t now_ms) {
    uint64_t idle_ms = connection->listener->options.idle_ms;
    uint64_t since_ms = session_idle_since_ms(connection->session);
    since_ms = connection->sent_ms > since_ms ? connection->sent_ms : since_ms;
    return idle_ms > 0 && connection->receiving.since_ms == 0 &&
           has_elapsed(now_ms, since_ms, idle_ms);
}

static bool connection_login_is_overdue(const struct connection *connection, uint64_t now_ms) {
    uint64_t since_ms = session_unauthenticated_since_ms(connection->session);
    return has_elapsed(now_ms, since_ms, connection->listener->options.receive_ms);
}

void connection_check_timeouts(struct connection *connection, uint64_t now_ms) {
    const char *text;
    enum client_limit client_limit;
    const struct listener_options *options = &connection->listener->options;
    if (connection->multiplexer != NULL) {
        multiplexer_check_timeouts(connection->multiplexer, options->receive_ms, options->send_ms);
    }
    if (connection->is_reading &&
        receive_timer_has_expired(&connection->receiving, options->receive_ms, now_ms)) {
        client_limit = CLIENT_LIMIT_RECEIVE;
        text = "closed: timed out receiving a command";
    } else if (connection_login_is_overdue(connection, now_ms)) {
        client_limit = CLIENT_LIMIT_RECEIVE;
        text = "closed: the client did not authenticate in time";
    } else if (connection_send_timed_out(connection, now_ms)) {
        client_limit = CLIENT_LIMIT_SEND;
        text = "closed: the client does not read its replies";
    } else if (connection_is_idle(connection, now_ms)) {
        client_limit = CLIENT_LIMIT_IDLE;
        text = "closed: idle timeout";
    } else {
        if (!connection->is_trimmed &&
            has_elapsed(now_ms, connection->receiving.input_ms, LISTENER_TRIM_MS)) {
            connection->is_trimmed = true;
            session_trim(connection->session);
        }
        return;
    }
    struct session_host *host = connection->listener->sessions;
    host->stats.stalled += client_limit != CLIENT_LIMIT_IDLE;
    session_limits_reached(host, client_limit, session_peer(connection->session),
                           slice_make(NULL, 0), text);
    connection_close(connection);
}
