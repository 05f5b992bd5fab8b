#include "node/http/server/socket_uv.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include "base/list.h"

enum { READ_AHEAD = 16 * 1024, DEFERRED_READ_AHEAD = 2048 };

struct queued_write {
    uv_write_t request;
    char bytes[];
};

static struct http_socket *socket_of(void *handle) {
    return LIST_ENTRY(handle, struct http_socket, tcp);
}

static void on_written(uv_write_t *request, int status) {
    struct http_socket *socket = socket_of(request->handle);
    mem_free(request);
    socket->n_writes--;
    socket->is_broken = socket->is_broken || status < 0;
    if (!uv_is_closing((uv_handle_t *)&socket->tcp)) {
        socket->owner->on_event(socket);
    }
}

static void write_raw(struct http_socket *socket, struct slice bytes) {
    uv_stream_t *stream = (uv_stream_t *)&socket->tcp;
    if (bytes.size == 0 || socket->is_broken) {
        return;
    }
    uv_buf_t buf = uv_buf_init((char *)(uintptr_t)bytes.data, (unsigned)bytes.size);
    int result = uv_try_write(stream, &buf, 1);
    size_t sent = result > 0 ? (size_t)result : 0;
    /* Only a client that provokes TLS messages without reading them makes the queue this long. */
    socket->is_broken = (result < 0 && result != UV_EAGAIN) ||
                        uv_stream_get_write_queue_size(stream) > TLS_PROTOCOL_OUTPUT_MAX;
    if (sent == bytes.size || socket->is_broken) {
        return;
    }
    struct queued_write *queued = mem_alloc(sizeof *queued + bytes.size - sent);
    buf = uv_buf_init(queued->bytes, (unsigned)(bytes.size - sent));
    memcpy(buf.base, bytes.data + sent, buf.len);
    if (uv_write(&queued->request, stream, &buf, 1, on_written) == 0) {
        socket->n_writes++;
    } else {
        mem_free(queued);
        socket->is_broken = true;
    }
}

static void flush_tls(struct http_socket *socket) {
    struct buffer *wire = tls_stream_output(socket->tls);
    write_raw(socket, buffer_slice(wire));
    buffer_free(wire);
    socket->is_broken = socket->is_broken || tls_stream_state(socket->tls) == TLS_STREAM_BROKEN;
}

void http_socket_write(struct http_socket *socket, struct slice bytes) {
    if (socket->tls == NULL) {
        write_raw(socket, bytes);
    } else if (!socket->is_broken) {
        socket->is_broken = !tls_stream_write(socket->tls, bytes);
        flush_tls(socket);
    }
}

static void decrypt(struct http_socket *socket, struct slice bytes) {
    struct tls_stream *tls = socket->tls;
    tls_stream_feed(tls, bytes);
    while (tls_stream_state(tls) == TLS_STREAM_HANDSHAKING && !tls_stream_needs_input(tls)) {
        (void)tls_stream_handshake(tls);
    }
    while (tls_stream_state(tls) == TLS_STREAM_UP && !tls_stream_needs_input(tls)) {
        size_t size = tls_stream_read(tls, socket->owner->scratch, TLS_FEED_MAX);
        buffer_append(&socket->input, socket->owner->scratch, size);
    }
    socket->has_ended = tls_stream_state(tls) == TLS_STREAM_ENDED;
    flush_tls(socket);
}

static void receive(struct http_socket *socket, struct slice bytes) {
    if (!socket->has_first_byte && bytes.data[0] == TLS_FIRST_BYTE) {
        socket->tls = socket->owner->accept_tls(socket);
        socket->is_broken = socket->tls == NULL;
    }
    socket->has_first_byte = true;
    if (socket->tls != NULL) {
        decrypt(socket, bytes);
    } else {
        buffer_append_slice(&socket->input, bytes);
    }
}

static bool wants_input(const struct http_socket *socket) {
    return socket->input.size < (socket->is_input_deferred ? DEFERRED_READ_AHEAD : READ_AHEAD);
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buf) {
    (void)suggested;
    struct http_socket *socket = socket_of(handle);
    size_t size = socket->is_input_deferred ? DEFERRED_READ_AHEAD : TLS_FEED_MAX;
    *buf = uv_buf_init((char *)socket->owner->scratch, (unsigned)size);
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buf) {
    struct http_socket *socket = socket_of(stream);
    if (size == UV_EOF) {
        socket->has_ended = true;
    } else if (size < 0) {
        socket->is_broken = true;
    } else if (size > 0 && !socket->is_shut_down && !socket->is_broken) {
        receive(socket, slice_make(buf->base, (size_t)size));
    }
    if (socket->input.size >= READ_AHEAD) {
        socket->has_long_batch = true;
        socket->batch_rest = socket->input.size;
    }
    if (!wants_input(socket) || socket->has_ended || socket->is_broken) {
        socket->is_reading = false;
        uv_read_stop(stream);
    }
    socket->owner->on_event(socket);
}

void http_socket_read(struct http_socket *socket) {
    if (!socket->is_reading && !socket->has_ended && !socket->is_broken) {
        socket->is_reading = true;
        socket->is_broken = uv_read_start((uv_stream_t *)&socket->tcp, on_alloc, on_read) != 0;
    }
}

void http_socket_consume(struct http_socket *socket, size_t size) {
    socket->has_long_batch = socket->has_long_batch && size <= socket->batch_rest;
    socket->batch_rest = socket->has_long_batch ? socket->batch_rest - size : 0;
    if (size == socket->input.size) {
        buffer_wipe(&socket->input);
    } else if (size > 0) {
        buffer_consume(&socket->input, size);
    }
    /* A request that waits must notice that its client has left, also after a long body. */
    if (wants_input(socket)) {
        http_socket_read(socket);
    }
}

/* An error or a hang-up counts as an event in any case. */
static bool has_event(const struct http_socket *socket, short events) {
    struct pollfd peer = {.events = events};
    return uv_fileno((const uv_handle_t *)&socket->tcp, &peer.fd) == 0 && poll(&peer, 1, 0) > 0;
}

bool http_socket_has_peer_closed(const struct http_socket *socket) {
    return socket->has_ended || (!socket->is_reading && has_event(socket, POLLRDHUP));
}

/* Returns the length of the kernel's queue of input (FIONREAD) or output (TIOCOUTQ). */
static size_t queued_bytes(const struct http_socket *socket, unsigned long queue) {
    uv_os_fd_t fd;
    int bytes = 0;
    if (uv_fileno((const uv_handle_t *)&socket->tcp, &fd) == 0) {
        (void)ioctl(fd, queue, &bytes);
    }
    return (size_t)bytes;
}

bool http_socket_has_long_batch(const struct http_socket *socket) {
    return socket->has_long_batch || socket->is_probed ||
           socket->input.size + queued_bytes(socket, FIONREAD) >= READ_AHEAD;
}

bool http_socket_is_reset(const struct http_socket *socket) {
    return has_event(socket, 0);
}

bool http_socket_is_acknowledged(const struct http_socket *socket) {
    return socket->n_writes == 0 && queued_bytes(socket, TIOCOUTQ) == 0;
}

void http_socket_shut_down(struct http_socket *socket) {
    uv_os_fd_t fd;
    if (socket->tls != NULL) {
        tls_stream_end(socket->tls);
        flush_tls(socket);
    }
    if (uv_fileno((uv_handle_t *)&socket->tcp, &fd) == 0) {
        (void)shutdown(fd, SHUT_WR);
    }
    socket->is_shut_down = true;
    buffer_free(&socket->input);
}

void http_socket_free(struct http_socket *socket) {
    tls_stream_free(socket->tls);
    buffer_free(&socket->input);
}
