/* What connections over HTTP may take of the node, all together and each project.
 *
 * Connections that only wait, or are told of health and figures, make room for new ones. So nobody
 * who keeps many open shuts others out, behind a proxy where all have one address either. */

#include "node/http/server/http_internal.h"

/* Those that were ended and still have their thread. */
enum { LEAVING_MAX = 64 };

bool http_hold(struct http_connection *connection, uint64_t size) {
    struct http *http = connection->http;
    pthread_mutex_lock(&http->mutex);
    bool fits = size <= http->held_max && http->held <= http->held_max - size;
    if (fits) {
        http->held += size;
        connection->held += size;
    } else {
        http->held -= connection->held;
        connection->held = 0;
    }
    pthread_mutex_unlock(&http->mutex);
    return fits;
}

void http_release(struct http_connection *connection) {
    struct http *http = connection->http;
    pthread_mutex_lock(&http->mutex);
    http->held -= connection->held;
    connection->held = 0;
    http->n_requests -= connection->work == HTTP_REQUEST;
    http->n_streams -= connection->work == HTTP_STREAM;
    connection->work = HTTP_NOTHING;
    list_move(&http->connections, &connection->link);
    pthread_mutex_unlock(&http->mutex);
}

bool http_begin_request(struct http_connection *connection) {
    struct http *http = connection->http;
    pthread_mutex_lock(&http->mutex);
    bool fits = http->n_requests < HTTP_REQUESTS && !connection->has_ended;
    if (fits) {
        connection->work = HTTP_REQUEST;
        http->n_requests++;
    }
    pthread_mutex_unlock(&http->mutex);
    return fits;
}

/* Under mutex. */
static unsigned streams_of(const struct http *http, struct slice project) {
    unsigned count = 0;
    LIST_EACH(const struct http_connection, other, &http->connections, link) {
        count += other->work == HTTP_STREAM && slice_equal(buffer_slice(&other->project), project);
    }
    return count;
}

bool http_become_stream(struct http_connection *connection, struct slice project) {
    struct http *http = connection->http;
    pthread_mutex_lock(&http->mutex);
    bool fits = streams_of(http, project) < HTTP_STREAMS - http->n_streams;
    if (fits) {
        connection->work = HTTP_STREAM;
        buffer_assign(&connection->project, project);
        http->n_requests--;
        http->n_streams++;
    }
    pthread_mutex_unlock(&http->mutex);
    return fits;
}

bool http_make_room(struct http *http) {
    if (http->n_connections < HTTP_CONNECTIONS) {
        return true;
    }
    LIST_EACH(struct http_connection, other, &http->connections, link) {
        if (other->work == HTTP_NOTHING && !other->has_ended) {
            other->has_ended = true;
            (void)shutdown(other->wire.fd, SHUT_RDWR);
            return http->n_connections < HTTP_CONNECTIONS + LEAVING_MAX;
        }
    }
    return false;
}
