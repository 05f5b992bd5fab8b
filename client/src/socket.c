#include "client/src/socket.h"

#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/errno_text.h"
#include "client/src/tls.h"

enum { KEEPALIVE_IDLE_S = 15, KEEPALIVE_INTERVAL_S = 5, KEEPALIVE_PROBES = 3 };
/* The kernel would otherwise queue megabytes, behind which every other lane would have to wait. */
enum { UNSENT_MAX_BYTES = 128 * 1024 };

static enum socket_status fail(struct connection *connection, struct socket_failure *failure,
                               int error, const char *what, int errnum) {
    char reason[128];
    failure->error = error;
    failure->is_refused = errnum == ECONNREFUSED;
    snprintf(failure->text, sizeof failure->text, "%.112s: %s: %.96s", connection->node->name, what,
             errno_text(errnum, reason, sizeof reason));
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
    int unsent = UNSENT_MAX_BYTES;
    /* Errors are ignored, because these options only improve latency and dead-peer detection. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof on);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &idle, sizeof idle);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &interval, sizeof interval);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &probes, sizeof probes);
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &unsent, sizeof unsent);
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
    const struct sockaddr_storage *address = &node->addresses[connection->address];
    int fd = socket(address->ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot create a socket", errno);
    }
    set_options(fd);
    int result = connect(fd, (const struct sockaddr *)address, address_size(address));
    if (result != 0 && errno != EINPROGRESS) {
        int errnum = errno;
        close(fd);
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot connect", errnum);
    }
    connection->fd = fd;
    if (!watch_socket(connection)) {
        int errnum = errno;
        socket_close(connection);
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot poll the socket", errnum);
    }
    return SOCKET_OK;
}

/* Makes the socket blocking, with a short receive timeout. Calls that must not block pass
 * MSG_DONTWAIT. */
static bool enable_blocking_reads(int fd) {
    struct timeval timeout = {.tv_usec = SOCKET_READ_TIMEOUT_MS * 1000};
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) == 0 &&
           fcntl(fd, F_SETFL, flags & ~O_NONBLOCK) == 0;
}

enum socket_status socket_connected(struct connection *connection, struct socket_failure *failure) {
    int errnum = 0;
    socklen_t size = sizeof errnum;
    if (getsockopt(connection->fd, SOL_SOCKET, SO_ERROR, &errnum, &size) != 0) {
        errnum = errno;
    }
    if (errnum != 0) {
        return fail(connection, failure, IKV_ERR_UNREACHABLE, "cannot connect", errnum);
    }
    return enable_blocking_reads(connection->fd)
               ? SOCKET_OK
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

size_t socket_unacknowledged_bytes(const struct connection *connection) {
    int size = 0;
    return connection->fd >= 0 && ioctl(connection->fd, TIOCOUTQ, &size) == 0 ? (size_t)size : 0;
}

static enum socket_status send_plain(struct connection *connection, const char *data, size_t size,
                                     size_t *sent, struct socket_failure *failure) {
    ssize_t result = send(connection->fd, data, size, MSG_NOSIGNAL | MSG_DONTWAIT);
    if (result >= 0) {
        *sent = (size_t)result;
        connection->written_bytes += *sent;
        return SOCKET_OK;
    }
    if (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR) {
        socket_want_output(connection, true);
        return SOCKET_BLOCKED;
    }
    return fail(connection, failure, IKV_ERR_UNREACHABLE, "connection lost", errno);
}

/* Sends the pending TLS output, using connection->ciphertext as the buffer. */
static enum socket_status send_ciphertext(struct connection *connection,
                                          struct socket_failure *failure) {
    struct text *ciphertext = &connection->ciphertext;
    for (;;) {
        if (connection->ciphertext_offset == ciphertext->size) {
            if (!text_reserve(ciphertext, CLIENT_READ_BUFFER_SIZE)) {
                return fail(connection, failure, IKV_ERR_NOMEM, "cannot buffer outgoing TLS data",
                            ENOMEM);
            }
            connection->ciphertext_offset = 0;
            ciphertext->size = tls_output(connection->tls, ciphertext->data, ciphertext->capacity);
            if (ciphertext->size == 0) {
                return SOCKET_OK;
            }
        }
        size_t sent = 0;
        enum socket_status status =
            send_plain(connection, ciphertext->data + connection->ciphertext_offset,
                       ciphertext->size - connection->ciphertext_offset, &sent, failure);
        if (status != SOCKET_OK) {
            return status;
        }
        connection->ciphertext_offset += sent;
    }
}

enum socket_status socket_send(struct connection *connection, const char *data, size_t size,
                               size_t *sent, struct socket_failure *failure) {
    if (connection->tls == NULL) {
        return send_plain(connection, data, size, sent, failure);
    }
    /* Send earlier output first, so that at most one encrypted chunk is buffered. */
    enum socket_status status = send_ciphertext(connection, failure);
    if (status != SOCKET_OK || size == 0) {
        return status;
    }
    size_t chunk = size < CLIENT_READ_BUFFER_SIZE ? size : CLIENT_READ_BUFFER_SIZE;
    if (tls_write(connection->tls, data, chunk) != TLS_OK) {
        return fail_tls(connection, failure);
    }
    *sent = chunk;
    status = send_ciphertext(connection, failure);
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
        recv(connection->fd, data, size, connection->next_read_blocks ? 0 : MSG_DONTWAIT);
    connection->next_read_blocks = false;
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
    char chunk[16 * 1024];
    size_t got = 0;
    enum socket_status status = receive_plain(connection, chunk, sizeof chunk, &got, failure);
    if (status == SOCKET_OK && !tls_feed(connection->tls, chunk, got)) {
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
        enum socket_status sent = send_ciphertext(connection, failure); /* also sends TLS alerts */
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
