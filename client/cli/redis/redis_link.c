#include "client/cli/redis/redis_link.h"

#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <sys/un.h>
#include <unistd.h>

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "client/cli/cli.h"
#include "protocol/resp.h"

enum { CONNECT_S = 10, PIECE = 64 * 1024 };

/* --- connecting ------------------------------------------------------------------------------- */

static void set_timeout(int handle, int seconds) {
    struct timeval time = {.tv_sec = seconds};
    setsockopt(handle, SOL_SOCKET, SO_RCVTIMEO, &time, sizeof time);
    setsockopt(handle, SOL_SOCKET, SO_SNDTIMEO, &time, sizeof time);
}

/* Returns the socket, or -1 with errno set. */
static int connect_to(int family, const struct sockaddr *address, socklen_t size) {
    int handle = socket(family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (handle < 0) {
        return -1;
    }
    set_timeout(handle, CONNECT_S);
    if (connect(handle, address, size) == 0) {
        return handle;
    }
    int reason = errno == EINPROGRESS ? ETIMEDOUT : errno;
    close(handle);
    errno = reason;
    return -1;
}

static enum error_code connect_socket(struct redis_link *link, const struct redis_url *url,
                                      struct error *error) {
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (strlen(url->host) >= sizeof address.sun_path) {
        return error_set(error, ERROR_INVALID,
                         "the Unix socket path is too long (at most 107 bytes)");
    }
    memcpy(address.sun_path, url->host, strlen(url->host) + 1);
    link->socket = connect_to(AF_UNIX, (const struct sockaddr *)&address, sizeof address);
    return link->socket >= 0 ? ERROR_NONE : error_set_errno(error, errno, "cannot connect");
}

static enum error_code connect_host(struct redis_link *link, const struct redis_url *url,
                                    struct error *error) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *addresses = NULL;
    int reason = getaddrinfo(url->host, url->port, &hints, &addresses);
    if (reason != 0) {
        return error_set(error, ERROR_IO, "cannot connect: %s", gai_strerror(reason));
    }
    link->socket = -1;
    for (struct addrinfo *at = addresses; at != NULL && link->socket < 0; at = at->ai_next) {
        link->socket = connect_to(at->ai_family, at->ai_addr, at->ai_addrlen);
    }
    reason = errno;
    freeaddrinfo(addresses);
    return link->socket >= 0 ? ERROR_NONE : error_set_errno(error, reason, "cannot connect");
}

/* --- TLS -------------------------------------------------------------------------------------- */

static enum error_code fail_tls(struct redis_link *link, struct error *error) {
    long verified = link->ssl != NULL ? SSL_get_verify_result(link->ssl) : X509_V_OK;
    const char *reason = ERR_reason_error_string(ERR_peek_last_error());
    ERR_clear_error();
    if (verified != X509_V_OK) {
        return error_set(error, ERROR_IO,
                         "TLS: the server's certificate: %s; set SSL_CERT_FILE to the CA to trust",
                         X509_verify_cert_error_string(verified));
    }
    return error_set(error, ERROR_IO, "TLS: %s",
                     reason != NULL ? reason
                                    : "handshake failed; does the server use TLS on this port?");
}

/* The certificate must be for the name or the address that was connected to. */
static bool expect_host(SSL *ssl, const char *host) {
    X509_VERIFY_PARAM *parameters = SSL_get0_param(ssl);
    return X509_VERIFY_PARAM_set1_ip_asc(parameters, host) == 1 ||
           (SSL_set1_host(ssl, host) == 1 && SSL_set_tlsext_host_name(ssl, host) == 1);
}

static enum error_code start_tls(struct redis_link *link, const struct redis_url *url,
                                 struct error *error) {
    link->context = SSL_CTX_new(TLS_client_method());
    if (link->context == NULL || SSL_CTX_set_default_verify_paths(link->context) != 1 ||
        SSL_CTX_set_min_proto_version(link->context, TLS1_2_VERSION) != 1) {
        return fail_tls(link, error);
    }
    SSL_CTX_set_verify(link->context, SSL_VERIFY_PEER, NULL);
    SSL_CTX_set_mode(link->context, SSL_MODE_AUTO_RETRY);
    link->ssl = SSL_new(link->context);
    if (link->ssl == NULL || !expect_host(link->ssl, url->host) ||
        SSL_set_fd(link->ssl, link->socket) != 1 || SSL_connect(link->ssl) != 1) {
        return fail_tls(link, error);
    }
    return ERROR_NONE;
}

/* --- bytes ------------------------------------------------------------------------------------ */

/* Whether a signal, possibly from the user, interrupted a call before it transferred anything. */
static bool was_signal(const struct redis_link *link, int n) {
    if (link->ssl != NULL) {
        int reason = SSL_get_error(link->ssl, n);
        return reason == SSL_ERROR_WANT_READ || reason == SSL_ERROR_WANT_WRITE
                   ? errno == EINTR
                   : reason == SSL_ERROR_SYSCALL && errno == EINTR;
    }
    return n < 0 && errno == EINTR;
}

static enum error_code fail_io(int n, struct error *error) {
    if (n < 0 && (errno == EAGAIN || errno == EWOULDBLOCK)) {
        return error_set(error, ERROR_IO, "timed out waiting for a reply");
    }
    return n < 0 && errno != 0 ? error_set_errno(error, errno, "the connection was lost")
                               : error_set(error, ERROR_IO, "the server closed the connection");
}

static enum error_code send_all(struct redis_link *link, struct error *error) {
    size_t at = 0;
    while (at < link->out.size) {
        size_t left = link->out.size - at;
        int piece = left < PIECE ? (int)left : PIECE;
        errno = 0;
        int n = link->ssl != NULL
                    ? SSL_write(link->ssl, link->out.data + at, piece)
                    : (int)send(link->socket, link->out.data + at, (size_t)piece, MSG_NOSIGNAL);
        if (n <= 0 && !was_signal(link, n)) {
            return fail_io(n, error);
        }
        at += n > 0 ? (size_t)n : 0;
    }
    link->out.size = 0;
    return ERROR_NONE;
}

static enum error_code receive(struct redis_link *link, struct error *error) {
    char bytes[PIECE];
    int n;
    do {
        errno = 0;
        n = link->ssl != NULL ? SSL_read(link->ssl, bytes, sizeof bytes)
                              : (int)recv(link->socket, bytes, sizeof bytes, 0);
    } while (n <= 0 && was_signal(link, n));
    if (n <= 0) {
        return fail_io(n, error);
    }
    return redisReaderFeed(link->reader, bytes, (size_t)n) == REDIS_OK
               ? ERROR_NONE
               : error_set(error, ERROR_NOMEM, "%s", link->reader->errstr);
}

/* --- commands and replies --------------------------------------------------------------------- */

void redis_link_add(struct redis_link *link, size_t argc, const struct slice *argv) {
    resp_write_array(&link->out, argc);
    for (size_t i = 0; i < argc; i++) {
        resp_write_bulk(&link->out, argv[i]);
    }
}

void redis_link_add_text(struct redis_link *link, const char *words) {
    struct slice argv[16];
    size_t argc = 0;
    while (*words != '\0') {
        size_t size = strcspn(words, " ");
        argv[argc++] = slice_make(words, size);
        words += size + (words[size] == ' ');
    }
    redis_link_add(link, argc, argv);
}

/* Takes a reply from the input buffer. *reply is NULL if none is complete. */
static enum error_code take_reply(struct redis_link *link, redisReply **reply,
                                  struct error *error) {
    void *taken = NULL;
    if (redisReaderGetReply(link->reader, &taken) != REDIS_OK) {
        return error_set(error, ERROR_IO, "not a Redis server: %s", link->reader->errstr);
    }
    *reply = taken;
    return ERROR_NONE;
}

enum error_code redis_link_reply(struct redis_link *link, redisReply **reply, struct error *error) {
    *reply = NULL;
    enum error_code code = send_all(link, error);
    while (code == ERROR_NONE) {
        code = take_reply(link, reply, error);
        if (code != ERROR_NONE || *reply != NULL) {
            break;
        }
        code = receive(link, error);
    }
    return code;
}

enum error_code redis_link_poll(struct redis_link *link, int wait_ms, redisReply **reply,
                                struct error *error) {
    struct pollfd handle = {.fd = link->socket, .events = POLLIN};
    *reply = NULL;
    enum error_code code = send_all(link, error);
    code = code == ERROR_NONE ? take_reply(link, reply, error) : code;
    while (code == ERROR_NONE && *reply == NULL) {
        bool is_pending = link->ssl != NULL && SSL_pending(link->ssl) > 0;
        if (!is_pending && poll(&handle, 1, wait_ms) <= 0) {
            break;
        }
        code = receive(link, error);
        code = code == ERROR_NONE ? take_reply(link, reply, error) : code;
    }
    return code;
}

enum error_code redis_link_call(struct redis_link *link, const char *words, redisReply **reply,
                                struct error *error) {
    redis_link_add_text(link, words);
    enum error_code code = redis_link_reply(link, reply, error);
    if (code == ERROR_NONE && (*reply)->type == REDIS_REPLY_ERROR) {
        code = error_set(error, ERROR_GENERIC, "%s", (*reply)->str);
        freeReplyObject(*reply);
        *reply = NULL;
    }
    return code;
}

/* --- open and close --------------------------------------------------------------------------- */

static enum error_code expect_ok(struct redis_link *link, struct error *error) {
    redisReply *reply = NULL;
    enum error_code code = redis_link_reply(link, &reply, error);
    if (code == ERROR_NONE && reply->type == REDIS_REPLY_ERROR) {
        code = error_set(error, ERROR_NOAUTH, "%s", reply->str);
    }
    freeReplyObject(reply);
    return code;
}

static enum error_code log_in(struct redis_link *link, const struct redis_url *url,
                              struct error *error) {
    struct slice words[3] = {slice_of("AUTH"), slice_of(url->user), slice_of(url->password)};
    char database[32];
    enum error_code code = ERROR_NONE;
    if (url->password[0] != '\0') {
        bool has_user = url->user[0] != '\0';
        words[1] = has_user ? words[1] : words[2];
        redis_link_add(link, has_user ? 3 : 2, words);
        code = expect_ok(link, error);
    }
    if (code == ERROR_NONE && url->db != 0) {
        snprintf(database, sizeof database, "SELECT %" PRIu32, url->db);
        redis_link_add_text(link, database);
        code = expect_ok(link, error);
    }
    return code;
}

enum error_code redis_link_open(struct redis_link *link, const struct redis_url *url,
                                struct error *error) {
    *link = (struct redis_link){.socket = -1};
    enum error_code code =
        url->is_socket ? connect_socket(link, url, error) : connect_host(link, url, error);
    if (code != ERROR_NONE) {
        return code;
    }
    link->is_open = true;
    link->reader = redisReaderCreate();
    if (link->reader == NULL) {
        return error_set(error, ERROR_NOMEM, "out of memory");
    }
    code = url->has_tls ? start_tls(link, url, error) : ERROR_NONE;
    code = code == ERROR_NONE ? log_in(link, url, error) : code;
    set_timeout(link->socket, LINK_SILENCE_S);
    return code;
}

void redis_link_close(struct redis_link *link) {
    if (!link->is_open) {
        return;
    }
    SSL_free(link->ssl);
    SSL_CTX_free(link->context);
    if (link->reader != NULL) {
        redisReaderFree(link->reader);
    }
    close(link->socket);
    buffer_free(&link->out);
    *link = (struct redis_link){.socket = -1};
}
