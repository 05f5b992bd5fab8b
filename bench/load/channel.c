#include "bench/load/channel.h"

#include <errno.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/ssl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { READ_SIZE = 64 * 1024, TIMEOUT_S = 20 };

static bool start_tls(struct channel *channel, const char *protocol) {
    static SSL_CTX *context;
    context = context != NULL ? context : SSL_CTX_new(TLS_client_method());
    channel->tls = SSL_new(context);
    if (channel->tls == NULL || SSL_set_fd(channel->tls, channel->fd) != 1 ||
        (protocol != NULL && SSL_set_alpn_protos(channel->tls, (const uint8_t *)protocol,
                                                 (unsigned)strlen(protocol)) != 0) ||
        SSL_connect(channel->tls) != 1) {
        return false;
    }
    /* One system call then reads a whole record, and a session ticket does not block the load. */
    SSL_set_read_ahead(channel->tls, 1);
    SSL_clear_mode(channel->tls, SSL_MODE_AUTO_RETRY);
    return true;
}

enum error_code channel_open(struct channel *channel, uint16_t port, bool has_tls,
                             const char *tls_protocol, struct error *error) {
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const struct timeval timeout = {.tv_sec = TIMEOUT_S};
    int on = 1;
    channel->fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (channel->fd < 0 || connect(channel->fd, (struct sockaddr *)&address, sizeof address) != 0 ||
        setsockopt(channel->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        setsockopt(channel->fd, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) != 0) {
        return error_set_errno(error, errno, "connecting to port %u", port);
    }
    return !has_tls || start_tls(channel, tls_protocol)
               ? ERROR_NONE
               : error_set(error, ERROR_IO, "the TLS handshake with port %u failed", port);
}

enum error_code channel_send(const struct channel *channel, struct buffer *out,
                             struct error *error) {
    for (size_t sent = 0; sent < out->size;) {
        size_t size = out->size - sent;
        ssize_t n = channel->tls != NULL ? SSL_write(channel->tls, out->data + sent, (int)size)
                                         : send(channel->fd, out->data + sent, size, MSG_NOSIGNAL);
        if (n <= 0) {
            return error_set_errno(error, errno, "sending a request");
        }
        sent += (size_t)n;
    }
    out->size = 0;
    return ERROR_NONE;
}

enum error_code channel_receive(const struct channel *channel, struct buffer *in,
                                struct error *error) {
    SSL *tls = channel->tls;
    do {
        buffer_reserve(in, READ_SIZE);
        errno = 0;
        ssize_t n = tls != NULL ? SSL_read(tls, in->data + in->size, READ_SIZE)
                                : recv(channel->fd, in->data + in->size, READ_SIZE, 0);
        if (n > 0) {
            in->size += (size_t)n;
        } else if (errno == EAGAIN) {
            return error_set(error, ERROR_IO, "the server did not reply within %d s", TIMEOUT_S);
        } else if (tls == NULL || SSL_get_error(tls, (int)n) != SSL_ERROR_WANT_READ) {
            return error_set(error, ERROR_IO, "the server closed a connection");
        }
    } while (tls != NULL && SSL_has_pending(tls));
    return ERROR_NONE;
}

void channel_close(const struct channel *channel) {
    SSL_free(channel->tls);
    if (channel->fd > 0) {
        close(channel->fd);
    }
}
