#include "node/http/server/wire.h"

#include <errno.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/tls_stream.h"
#include "os/clock.h"

enum { RECEIVE_SIZE = 16 * 1024, LINGER_MS = 1000, LINGER_BYTES = 64 * 1024 * 1024 };

bool wire_await_any(struct pollfd *fds, unsigned n, uint64_t until_ms) {
    for (;;) {
        uint64_t now_ms = clock_monotonic_ms();
        uint64_t left_ms = until_ms > now_ms ? until_ms - now_ms : 0;
        int ready = poll(fds, n, left_ms < INT32_MAX ? (int)left_ms : INT32_MAX);
        if (ready > 0) {
            return true;
        }
        if (ready == 0 || errno != EINTR) {
            return false;
        }
    }
}

/* Waits for what poll() calls `events`. False: nothing came until then. */
static bool wire_await(int fd, short events, uint64_t until_ms) {
    struct pollfd one = {.fd = fd, .events = events};
    return wire_await_any(&one, 1, until_ms);
}

enum wire_first wire_first_byte(const struct wire *wire, uint64_t until_ms) {
    uint8_t first;
    if (!wire_await(wire->fd, POLLIN, until_ms) || recv(wire->fd, &first, 1, MSG_PEEK) != 1) {
        return WIRE_GONE;
    }
    return first == TLS_FIRST_BYTE ? WIRE_TLS : WIRE_PLAIN;
}

/* Bytes as they come from the socket; 0: none until then, or the end. */
static size_t take(struct wire *wire, uint8_t *to, size_t size, uint64_t until_ms) {
    ssize_t received = -1;
    do {
        if (!wire_await(wire->fd, POLLIN, until_ms)) {
            return 0;
        }
        received = recv(wire->fd, to, size, MSG_DONTWAIT);
    } while (received < 0 && (errno == EINTR || errno == EAGAIN));
    wire->has_ended = wire->has_ended || received == 0;
    wire->is_broken = wire->is_broken || received < 0;
    return received > 0 ? (size_t)received : 0;
}

static bool put(struct wire *wire, struct slice bytes) {
    while (bytes.size > 0 && !wire->is_broken) {
        ssize_t sent = send(wire->fd, bytes.data, bytes.size, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (sent > 0) {
            bytes = slice_make(bytes.data + sent, bytes.size - (size_t)sent);
        } else if (sent == 0 || (errno != EINTR && errno != EAGAIN) ||
                   (errno == EAGAIN &&
                    !wire_await(wire->fd, POLLOUT, clock_monotonic_ms() + WIRE_STALL_MS))) {
            wire->is_broken = true;
        }
    }
    return !wire->is_broken;
}

/* What TLS has to say, with whatever was written. */
static bool flush(struct wire *wire) {
    struct buffer *out = tls_stream_wire(wire->tls);
    bool sent = put(wire, buffer_slice(out));
    out->size = 0;
    return sent;
}

static bool feed(struct wire *wire, uint64_t until_ms) {
    uint8_t bytes[RECEIVE_SIZE];
    size_t size = take(wire, bytes, sizeof bytes, until_ms);
    if (size > 0) {
        tls_stream_feed(wire->tls, slice_make(bytes, size));
    }
    return size > 0;
}

bool wire_shake(struct wire *wire, struct tls_stream *tls, uint64_t until_ms) {
    wire->tls = tls;
    while (tls_stream_state(tls) == TLS_STREAM_SHAKING) {
        if (tls_stream_is_starved(tls) && !feed(wire, until_ms)) {
            return false;
        }
        (void)tls_stream_shake(tls);
        if (!flush(wire)) {
            return false;
        }
    }
    return tls_stream_state(tls) == TLS_STREAM_UP;
}

/* Plaintext of what came; asks the socket for more as long as that makes none. */
static size_t decrypt(struct wire *wire, uint8_t *to, size_t size, uint64_t until_ms) {
    for (;;) {
        size_t plain = tls_stream_read(wire->tls, to, size);
        if (!flush(wire) || plain > 0) {
            return plain;
        }
        if (tls_stream_state(wire->tls) != TLS_STREAM_UP) {
            wire->has_ended = true;
            wire->is_broken = tls_stream_state(wire->tls) == TLS_STREAM_BROKEN;
            return 0;
        }
        if (!feed(wire, until_ms)) {
            return 0;
        }
    }
}

bool wire_receive(struct wire *wire, uint64_t until_ms) {
    struct buffer *input = &wire->input;
    if (wire->is_broken || wire->has_ended) {
        return false;
    }
    buffer_reserve(input, RECEIVE_SIZE);
    uint8_t *to = input->data + input->size;
    size_t room = input->capacity - input->size;
    size_t size =
        wire->tls != NULL ? decrypt(wire, to, room, until_ms) : take(wire, to, room, until_ms);
    input->size += size;
    return size > 0;
}

bool wire_send(struct wire *wire, struct slice bytes) {
    if (wire->tls == NULL) {
        return put(wire, bytes);
    }
    while (bytes.size > 0 && !wire->is_broken) {
        size_t size = bytes.size < TLS_RECORD_SIZE ? bytes.size : TLS_RECORD_SIZE;
        if (!tls_stream_write(wire->tls, slice_make(bytes.data, size))) {
            wire->is_broken = true;
            return false;
        }
        bytes = slice_make(bytes.data + size, bytes.size - size);
        (void)flush(wire);
    }
    return !wire->is_broken;
}

/* Bytes that were sent and not read would make the kernel reset the connection, and with it take
 * away an answer that the client has not read yet. */
static void linger(struct wire *wire) {
    uint8_t bytes[RECEIVE_SIZE];
    uint64_t until_ms = clock_monotonic_ms() + LINGER_MS;
    size_t left = LINGER_BYTES;
    while (left > 0 && !wire->is_broken && !wire->has_ended) {
        size_t size = take(wire, bytes, left < sizeof bytes ? left : sizeof bytes, until_ms);
        if (size == 0) {
            return;
        }
        left -= size;
    }
}

void wire_close(struct wire *wire) {
    if (wire->tls != NULL) {
        tls_stream_end(wire->tls);
        (void)flush(wire);
    }
    (void)shutdown(wire->fd, SHUT_WR);
    linger(wire);
    (void)close(wire->fd);
    tls_stream_free(wire->tls);
    buffer_free(&wire->input);
}
