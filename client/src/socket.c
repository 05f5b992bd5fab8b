#include "client/src/socket.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "base/errno_text.h"
#include "client/src/tls.h"

enum { KEEPALIVE_IDLE_S = 15, KEEPALIVE_INTERVAL_S = 5, KEEPALIVE_PROBES = 3 };

static enum socket_status fail(struct connection *connection, struct socket_failure *failure,
                               int error, const char *what, int number) {
    char reason[128];
    failure->error = error;
    failure->is_refused = number == ECONNREFUSED;
    snprintf(failure->text, sizeof failure->text, "%.112s: %s: %.96s", connection->node->name, what,
             errno_text(number, reason, sizeof reason));
    return SOCKET_FAILED;
}

static enum socket_status fail_tls(struct connection *connection, struct socket_failure *failure) {
    failure->error = IKV_ERR_TLS;
    snprintf(failure->text, sizeof failure->text, "%.100s: %.150s", connection->node->name,
             tls_error(connection->tls));
    return SOCKET_FAILED;
}

static void set_options(int fd) {
    int on = 1;
    int idle = KEEPALIVE_IDLE_S;
    int interval = KEEPALIVE_INTERVAL_S;
    int probes = KEEPALIVE_PROBES;
    /* Errors are ignored, because these options only improve latency and dead-peer detection. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof idle);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval, sizeof interval);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
}

static socklen_t address_size(const struct sockaddr_storage *address) {
    return address->ss_family == AF_INET6 ? sizeof(struct sockaddr_in6)
                                          : sizeof(struct sockaddr_in);
}

static bool watch_socket(struct connection *connection) {
    struct epoll_event event = {.events = EPOLLIN | EPOLLOUT, .data.ptr = connection};
    connection->wants_output = true;
    return epoll_ctl(connection->client->epoll_fd, EPOLL_CTL_ADD, connection->fd, &event) == 0;
}

enum socket_status socket_connect(struct connection *connection, struct socket_failure *failure) {
    struct node *node = connection->node;
    const struct sockaddr_storage *address = &node->addresses[node->next_address];
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot create a socket", errno);
    }
    set_options(fd);
    int result = connect(fd, (const struct sockaddr *)address, address_size(address));
    if (result != 0 && errno != EINPROGRESS) {
        int number = errno;
        close(fd);
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot connect", number);
    }
    connection->fd = fd;
    if (!watch_socket(connection)) {
        int number = errno;
        socket_close(connection);
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot poll the socket", number);
    }
    return SOCKET_OK;
}

/* Makes the socket blocking, with a short receive timeout. Calls that must not block pass
 * MSG_DONTWAIT. */
static bool begin_to_wait(int fd) {
    struct timeval patience = {.tv_usec = SOCKET_PATIENCE_MS * 1000};
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof patience) == 0 &&
           fcntl(fd, F_SETFL, flags & ~O_NONBLOCK) == 0;
}

enum socket_status socket_connected(struct connection *connection, struct socket_failure *failure) {
    int number = 0;
    socklen_t size = sizeof number;
    if (getsockopt(connection->fd, SOL_SOCKET, SO_ERROR, &number, &size) != 0) {
        number = errno;
    }
    if (number != 0) {
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot connect", number);
    }
    return begin_to_wait(connection->fd) ? SOCKET_OK
                                         : fail(connection, failure, IKV_ERR_UNREACHABLE,
                                                "cannot configure the connected socket", errno);
}

void socket_close(struct connection *connection) {
    if (connection->fd >= 0) {
        /* shutdown() ends the connection even if a forked child still holds the descriptor. */
        (void)shutdown(connection->fd, SHUT_RDWR);
        close(connection->fd);
        connection->fd = -1;
    }
}

void socket_want_output(struct connection *connection, bool wants) {
    if (connection->wants_output == wants || connection->fd < 0) {
        return;
    }
    struct epoll_event event = {.events = EPOLLIN | (wants ? EPOLLOUT : 0), .data.ptr = connection};
    if (epoll_ctl(connection->client->epoll_fd, EPOLL_CTL_MOD, connection->fd, &event) == 0) {
        connection->wants_output = wants;
    }
}

static enum socket_status send_plain(struct connection *connection, const char *data, size_t size,
                                     size_t *sent, struct socket_failure *failure) {
    ssize_t result = send(connection->fd, data, size, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (result >= 0) {
        *sent = (size_t)result;
        return SOCKET_OK;
    }
    if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) {
        socket_want_output(connection, true);
        return SOCKET_BLOCKED;
    }
    return fail(connection, failure, IKV_ERR_UNREACHABLE, "connection lost", errno);
}

/* Sends the pending TLS output, using connection->cipher as the buffer. */
static enum socket_status send_cipher(struct connection *connection,
                                      struct socket_failure *failure) {
    struct text *cipher = &connection->cipher;
    for (;;) {
        if (connection->cipher_offset == cipher->size) {
            if (!text_reserve(cipher, CLIENT_SCRATCH)) {
                return fail(connection, failure, IKV_ERR_NOMEM, "cannot buffer outgoing TLS data",
                            ENOMEM);
            }
            connection->cipher_offset = 0;
            cipher->size = tls_output(connection->tls, cipher->data, cipher->capacity);
            if (cipher->size == 0) {
                return SOCKET_OK;
            }
        }
        size_t sent = 0;
        enum socket_status status =
            send_plain(connection, cipher->data + connection->cipher_offset,
                       cipher->size - connection->cipher_offset, &sent, failure);
        if (status != SOCKET_OK) {
            return status;
        }
        connection->cipher_offset += sent;
    }
}

enum socket_status socket_send(struct connection *connection, const char *data, size_t size,
                               size_t *sent, struct socket_failure *failure) {
    if (connection->tls == NULL) {
        return send_plain(connection, data, size, sent, failure);
    }
    /* Send earlier output first, so that at most one encrypted chunk is buffered. */
    enum socket_status status = send_cipher(connection, failure);
    if (status != SOCKET_OK || size == 0) {
        return status;
    }
    size_t piece = size < CLIENT_SCRATCH ? size : CLIENT_SCRATCH;
    if (tls_write(connection->tls, data, piece) != TLS_OK) {
        return fail_tls(connection, failure);
    }
    *sent = piece;
    status = send_cipher(connection, failure);
    return status == SOCKET_BLOCKED ? SOCKET_OK : status;
}

/* Limits the socket reads per event, so that other connections are not starved. Data that TLS has
 * already buffered is exempt, because epoll would not report it again. */
static bool may_read(struct connection *connection) {
    if (connection->reads_left == 0) {
        return false;
    }
    connection->reads_left--;
    return true;
}

static enum socket_status receive_plain(struct connection *connection, char *data, size_t size,
                                        size_t *got, struct socket_failure *failure) {
    ssize_t result =
        recv(connection->fd, data, size, connection->reads_patiently ? 0 : MSG_DONTWAIT);
    connection->reads_patiently = false;
    if (result > 0) {
        *got = (size_t)result;
        return SOCKET_OK;
    }
    if (result == 0) {
        return SOCKET_ENDED;
    }
    if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) {
        return SOCKET_BLOCKED;
    }
    return fail(connection, failure, IKV_ERR_UNREACHABLE, "connection lost", errno);
}

/* Reads one chunk from the socket and passes it to TLS. */
static enum socket_status feed_tls(struct connection *connection, struct socket_failure *failure) {
    char piece[16 * 1024];
    size_t got = 0;
    enum socket_status status = receive_plain(connection, piece, sizeof piece, &got, failure);
    if (status == SOCKET_OK && !tls_feed(connection->tls, piece, got)) {
        return fail(connection, failure, IKV_ERR_NOMEM, "cannot buffer incoming TLS data", ENOMEM);
    }
    return status;
}

enum socket_status socket_receive(struct connection *connection, char *data, size_t size,
                                  size_t *got, struct socket_failure *failure) {
    if (connection->tls == NULL) {
        return may_read(connection) ? receive_plain(connection, data, size, got, failure)
                                    : SOCKET_BLOCKED;
    }
    for (;;) {
        enum tls_status status = tls_read(connection->tls, data, size, got);
        if (status == TLS_OK) {
            return SOCKET_OK;
        }
        if (status == TLS_ENDED) {
            return SOCKET_ENDED;
        }
        if (status == TLS_FAILED) {
            return fail_tls(connection, failure);
        }
        enum socket_status fed =
            may_read(connection) ? feed_tls(connection, failure) : SOCKET_BLOCKED;
        if (fed != SOCKET_OK) {
            return fed;
        }
    }
}

enum socket_status socket_handshake(struct connection *connection, struct socket_failure *failure) {
    for (;;) {
        enum tls_status status = tls_handshake(connection->tls);
        enum socket_status sent = send_cipher(connection, failure); /* also sends TLS alerts */
        if (status == TLS_FAILED) {
            return fail_tls(connection, failure);
        }
        if (sent == SOCKET_FAILED || status == TLS_OK) {
            return sent == SOCKET_FAILED ? sent : SOCKET_OK;
        }
        enum socket_status fed = feed_tls(connection, failure);
        if (fed != SOCKET_OK) {
            return fed;
        }
    }
}
