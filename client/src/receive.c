#include "client/src/receive.h"

#include <stdio.h>

#include "client/src/connection.h"
#include "client/src/health.h"
#include "client/src/lane.h"

enum {
    /* This is small, because hiredis moves the unparsed input after each reply. */
    PARSER_CHUNK_BYTES = 16 * 1024,
    /* This is long enough to try all other seeds before retrying an HTTP port. */
    HTTP_PORT_BACKOFF_MS = 10000
};

static bool receive(struct connection *connection) {
    ikv_client *client = connection->client;
    struct socket_failure failure;
    size_t got = 0;
    switch (
        socket_receive(connection, client->read_buffer, CLIENT_READ_BUFFER_SIZE, &got, &failure)) {
    case SOCKET_OK:
        if (got < CLIENT_READ_BUFFER_SIZE && connection->tls == NULL) {
            connection->reads_left = 0; /* without TLS, a short read means the socket is drained */
        }
        health_on_input(connection);
        connection->unread = slice_make(client->read_buffer, got);
        return true;
    case SOCKET_BLOCKED:
        return false;
    case SOCKET_ENDED:
        failure.error = IKV_ERR_UNREACHABLE;
        snprintf(failure.text, sizeof failure.text, "%.200s closed the connection",
                 connection->node->name);
        break;
    case SOCKET_FAILED:
        break;
    }
    connection_fail_socket(connection, &failure);
    return false;
}

static void feed_parser(struct pipeline *pipeline, struct slice data) {
    pipeline->silent_since_ms = pipeline->connection->client->now_ms;
    if (redisReaderFeed(pipeline->reader, (const char *)data.data, data.size) != REDIS_OK) {
        connection_fail_pipeline(pipeline, IKV_ERR_NOMEM, "out of memory while reading a reply");
    }
}

static void take_chunk(struct connection *connection) {
    struct slice unread = connection->unread;
    if (connection->state == CONNECTION_HANDSHAKE && slice_has_prefix(unread, "HTTP/")) {
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text,
                 "%.120s speaks HTTP: connect to the node's client port, 7101 by default",
                 connection->node->name);
        connection_fail_permanently(connection, IKV_ERR_PROTOCOL, text);
        connection->node->usable_at_ms = connection->client->now_ms + HTTP_PORT_BACKOFF_MS;
        return;
    }
    size_t size = unread.size < PARSER_CHUNK_BYTES ? unread.size : PARSER_CHUNK_BYTES;
    connection->unread = slice_make(unread.data + size, unread.size - size);
    feed_parser(&connection->pipeline, slice_make(unread.data, size));
}

static void take_frame(struct connection *connection) {
    struct lanes *lanes = &connection->lanes;
    struct frame frame;
    enum frame_status status = frame_decode(&lanes->decoder, &connection->unread, &frame);
    if (status == FRAME_INCOMPLETE) {
        return;
    }
    if (status == FRAME_INVALID || !lanes_on_frame(connection, &frame)) {
        char text[CLIENT_TEXT_SIZE];
        snprintf(text, sizeof text, "%.120s sent an invalid frame", connection->node->name);
        connection_fail(connection, IKV_ERR_PROTOCOL, text);
    } else if (lanes->reading != NULL) {
        feed_parser(&lanes->reading->pipeline, frame.data);
    }
}

/* A retry would get the same reply, and would fail the requests behind it again. */
static void refuse_large_reply(struct pipeline *pipeline) {
    static const char text[] =
        "a reply exceeds the client's limit (IKV_OPTION_MAX_REPLY, or maxReply in Node.js)";
    struct request *request = pipeline_oldest_request(pipeline);
    if (request != NULL) {
        pipeline_orphan(request);
        request_end(request, request->retry_safe ? IKV_ERR_PROTOCOL : IKV_ERR_UNKNOWN_OUTCOME,
                    text);
    }
    connection_fail_pipeline(pipeline, IKV_ERR_PROTOCOL, text);
}

static bool parse_reply(struct pipeline *pipeline) {
    char text[CLIENT_TEXT_SIZE];
    const struct connection *connection = pipeline->connection;
    const redisReader *reader = pipeline->reader;
    if (reader->pos == reader->len) {
        return false;
    }
    switch (value_next(pipeline->reader, &pipeline->builder)) {
    case VALUE_READY:
        return true;
    case VALUE_INCOMPLETE:
        if (reader->len - reader->pos > connection->client->options.max_reply) {
            refuse_large_reply(pipeline);
        }
        return false;
    case VALUE_BROKEN:
        break;
    }
    snprintf(text, sizeof text, "%.80s does not speak the Redis protocol: %.120s",
             connection->node->name, redisReaderGetError(pipeline->reader));
    connection_fail_pipeline(pipeline, IKV_ERR_PROTOCOL, text);
    return false;
}

struct pipeline *receive_next_reply(struct connection *connection) {
    while (connection->state != CONNECTION_CLOSED) {
        struct lane *lane = connection->lanes.reading;
        struct pipeline *pipeline = lane != NULL ? &lane->pipeline : &connection->pipeline;
        if (parse_reply(pipeline)) {
            return pipeline;
        }
        if (connection->state == CONNECTION_CLOSED ||
            (connection->unread.size == 0 && !receive(connection))) {
            break;
        }
        if (connection_is_multiplexed(connection)) {
            take_frame(connection);
        } else {
            take_chunk(connection);
        }
    }
    return NULL;
}
