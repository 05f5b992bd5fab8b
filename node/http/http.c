#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"
#include "node/http/api/api.h"
#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum {
    BACKLOG = 128,
    STACK_SIZE = 512 * 1024,
    SHORTAGE_MS = 100,            /* without descriptors or threads, until the next try */
    HELD_LEAST = 16 * 1024 * 1024 /* bytes of bodies and long heads, all connections together */
};

/* --- connections ------------------------------------------------------------------------------ */

/* Of IPv4 in IPv6 as well. */
static struct slice address_of(const struct sockaddr_storage *storage) {
    const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)(const void *)storage;
    const struct sockaddr_in *in = (const struct sockaddr_in *)(const void *)storage;
    if (storage->ss_family == AF_INET) {
        return slice_make(&in->sin_addr, sizeof in->sin_addr);
    }
    bool is_mapped = IN6_IS_ADDR_V4MAPPED(&in6->sin6_addr);
    return is_mapped ? slice_make(in6->sin6_addr.s6_addr + 12, 4)
                     : slice_make(&in6->sin6_addr, sizeof in6->sin6_addr);
}

/* It stands at the same place for both families. */
static unsigned port_of(const struct sockaddr_storage *storage) {
    return ntohs(((const struct sockaddr_in *)(const void *)storage)->sin_port);
}

static void know_visitor(struct http_connection *connection) {
    char host[64];
    struct slice address = address_of(&connection->address);
    unsigned port = port_of(&connection->address);
    bool is_old = address.size == 4;
    if (inet_ntop(is_old ? AF_INET : AF_INET6, address.data, host, sizeof host) == NULL) {
        host[0] = '\0';
    }
    snprintf(connection->peer, sizeof connection->peer, is_old ? "%s:%u" : "[%s]:%u", host, port);
    connection->visitor.is_local = doors_is_loopback(slice_of(host));
}

static void leave(struct http_connection *connection) {
    struct http *http = connection->http;
    http_release(connection);
    pthread_mutex_lock(&http->mutex);
    list_remove(&connection->link); /* nobody shuts the descriptor down any more */
    pthread_mutex_unlock(&http->mutex);
    wire_close(&connection->wire);
    pthread_mutex_lock(&http->mutex);
    if (--http->n_connections == 0) {
        pthread_cond_signal(&http->is_quiet);
    }
    pthread_mutex_unlock(&http->mutex);
    buffer_free(&connection->project);
    mem_free(connection);
}

static void *run_connection(void *data) {
    struct http_connection *connection = data;
    http_serve(connection);
    leave(connection);
    return NULL;
}

static bool start_thread(pthread_t *thread, void *(*run)(void *data), void *data,
                         bool is_detached) {
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    pthread_attr_setstacksize(&attributes, STACK_SIZE);
    if (is_detached) {
        pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    }
    bool started = pthread_create(thread, &attributes, run, data) == 0;
    pthread_attr_destroy(&attributes);
    return started;
}

/* Takes over the descriptor. */
static void begin(struct http *http, int fd, const struct sockaddr_storage *address) {
    struct http_connection *connection = mem_zalloc(1, sizeof *connection);
    pthread_t thread;
    connection->http = http;
    connection->wire.fd = fd;
    connection->address = *address;
    know_visitor(connection);
    pthread_mutex_lock(&http->mutex);
    bool fits = http_make_room(http);
    if (fits) {
        list_push(&http->connections, &connection->link);
        http->n_connections++;
    }
    pthread_mutex_unlock(&http->mutex);
    if (!fits) {
        (void)close(fd);
        mem_free(connection);
    } else if (!start_thread(&thread, run_connection, connection, true)) {
        connection->wire.is_broken = true;
        leave(connection);
    }
}

static void *run_acceptor(void *data) {
    struct http *http = data;
    for (;;) {
        struct sockaddr_storage address;
        socklen_t size = sizeof address;
        memset(&address, 0, sizeof address);
        int fd = accept4(http->fd, (struct sockaddr *)&address, &size, SOCK_CLOEXEC);
        if (fd >= 0) {
            begin(http, fd, &address);
        } else if (errno == EINVAL || errno == EBADF) {
            return NULL; /* shut down by http_close() */
        } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            (void)poll(NULL, 0, SHORTAGE_MS);
        }
    }
}

/* --- opening and closing ---------------------------------------------------------------------- */

static int listen_on(const struct addrinfo *address) {
    int one = 1;
    int fd = socket(address->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0) {
        return -1;
    }
    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    if (bind(fd, address->ai_addr, address->ai_addrlen) != 0 || listen(fd, BACKLOG) != 0) {
        (void)close(fd);
        return -1;
    }
    return fd;
}

static enum error_code open_socket(struct http *http, const struct config_address *address,
                                   struct error *error) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = AI_PASSIVE};
    struct addrinfo *found = NULL;
    char port[16];
    snprintf(port, sizeof port, "%u", address->port);
    int rv = getaddrinfo(address->host, port, &hints, &found);
    if (rv != 0) {
        return error_set(error, ERROR_IO, "http_listen: cannot resolve %s: %s", address->host,
                         gai_strerror(rv));
    }
    http->fd = listen_on(found);
    freeaddrinfo(found);
    if (http->fd < 0) {
        return error_set(error, ERROR_IO,
                         "cannot serve HTTP on %s port %u: is the port taken by another process?",
                         address->host, address->port);
    }
    return ERROR_NONE;
}

static struct http *http_new(const struct http_options *options) {
    const struct config *config = options->config;
    struct http *http = mem_zalloc(1, sizeof *http);
    http->api = (struct http_api){
        .answer = api_answer, .may_monitor = api_may_monitor, .refuse = api_refuse};
    pthread_mutex_init(&http->mutex, NULL);
    pthread_mutex_init(&http->search_mutex, NULL);
    pthread_mutex_init(&http->key_mutex, NULL);
    pthread_cond_init(&http->is_quiet, NULL);
    gzip_time_init(&http->gzip_time);
    list_init(&http->connections);
    http->credentials = *options->credentials;
    http->audit = options->audit;
    http->node_id = config->node_id;
    http->max_value = config->max_value;
    http->held_max = HELD_LEAST + 6 * config->max_value;
    http->is_insecure = config->insecure_listen;
    http->doors.has_auth = config->auth == CONFIG_AUTH_REQUIRED;
    http->doors.tls = options->tls;
    http->sign_outs.since_s = clock_wall_ms() / 1000;
    snprintf(http->cluster, sizeof http->cluster, "%s", config->cluster);
    snprintf(http->doors.listen, sizeof http->doors.listen, "%s", config->http_listen.host);
    return http;
}

void http_set_credentials(struct http *http, const struct credentials *credentials) {
    if (http == NULL) {
        return;
    }
    pthread_mutex_lock(&http->key_mutex);
    http->credentials = *credentials;
    http->has_key = false;
    pthread_mutex_unlock(&http->key_mutex);
}

static void http_free(struct http *http) {
    pthread_mutex_destroy(&http->mutex);
    pthread_mutex_destroy(&http->search_mutex);
    pthread_mutex_destroy(&http->key_mutex);
    pthread_cond_destroy(&http->is_quiet);
    mem_free(http->published.shards);
    mem_free(http);
}

enum error_code http_open(struct http **out, const struct http_options *options,
                          struct error *error) {
    *out = NULL;
    if (options->config->http_listen.port == 0) {
        return ERROR_NONE;
    }
    struct http *http = http_new(options);
    enum error_code code = open_socket(http, &options->config->http_listen, error);
    if (code != ERROR_NONE) {
        http_free(http);
        return code;
    }
    http->bridge = bridge_open(options->loop, options->listener);
    if (!start_thread(&http->acceptor, run_acceptor, http, false)) {
        bridge_stop(http->bridge);
        bridge_close(http->bridge);
        (void)close(http->fd);
        http_free(http);
        return error_set(error, ERROR_IO, "cannot serve HTTP: cannot start a thread");
    }
    *out = http;
    return ERROR_NONE;
}

void http_publish(struct http *http, const struct status *status) {
    if (http == NULL) {
        return;
    }
    pthread_mutex_lock(&http->mutex);
    if (http->start_ms == 0) {
        http->start_ms = clock_wall_ms() - status->uptime_ms;
    }
    status_copy(&http->published, status);
    doors_learn(&http->doors, status);
    pthread_mutex_unlock(&http->mutex);
}

void http_set_tls(struct http *http, const struct tls_keys *keys) {
    if (http != NULL) {
        pthread_mutex_lock(&http->mutex);
        http->doors.tls = keys;
        pthread_mutex_unlock(&http->mutex);
    }
}

bool http_has_sign_out(struct http *http) {
    if (http == NULL) {
        return false;
    }
    pthread_mutex_lock(&http->mutex);
    bool has_sign_out = http->has_sign_out;
    http->has_sign_out = false;
    pthread_mutex_unlock(&http->mutex);
    return has_sign_out;
}

void http_write_sign_outs(struct http *http, struct buffer *out) {
    if (http != NULL) {
        pthread_mutex_lock(&http->mutex);
        sign_outs_write(&http->sign_outs, clock_wall_ms() / 1000, out);
        pthread_mutex_unlock(&http->mutex);
    }
}

void http_hear_sign_outs(struct http *http, struct slice report) {
    if (http != NULL) {
        pthread_mutex_lock(&http->mutex);
        sign_outs_hear(&http->sign_outs, report);
        pthread_mutex_unlock(&http->mutex);
    }
}

/* Every wait of a connection's thread ends: for the client, and for the loop, which waits here. */
static void end_connections(struct http *http) {
    pthread_mutex_lock(&http->mutex);
    LIST_EACH(struct http_connection, connection, &http->connections, link) {
        (void)shutdown(connection->wire.fd, SHUT_RDWR);
    }
    while (http->n_connections > 0) {
        pthread_cond_wait(&http->is_quiet, &http->mutex);
    }
    pthread_mutex_unlock(&http->mutex);
}

void http_close(struct http *http) {
    if (http == NULL) {
        return;
    }
    (void)shutdown(http->fd, SHUT_RDWR); /* wakes the thread that accepts */
    (void)pthread_join(http->acceptor, NULL);
    (void)close(http->fd);
    bridge_stop(http->bridge);
    end_connections(http);
    bridge_close(http->bridge);
    http_free(http);
}
