/* Formats, compresses and sends responses. */
#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum {
    PART_SIZE = 64 * 1024, /* sent or compressed without yielding */
    SEND_MS = 30000        /* for the client to read one part */
};

static const char STATUS_LINE_START[] = "HTTP/1.1 ";

static const char *phrase_of(unsigned status) {
    static const struct {
        unsigned status;
        const char *phrase;
    } phrases[] = {{200, "OK"},
                   {201, "Created"},
                   {204, "No Content"},
                   {304, "Not Modified"},
                   {308, "Permanent Redirect"},
                   {400, "Bad Request"},
                   {401, "Unauthorized"},
                   {403, "Forbidden"},
                   {404, "Not Found"},
                   {405, "Method Not Allowed"},
                   {406, "Not Acceptable"},
                   {409, "Conflict"},
                   {410, "Gone"},
                   {411, "Length Required"},
                   {412, "Precondition Failed"},
                   {413, "Content Too Large"},
                   {415, "Unsupported Media Type"},
                   {421, "Misdirected Request"},
                   {429, "Too Many Requests"},
                   {431, "Request Header Fields Too Large"},
                   {503, "Service Unavailable"},
                   {505, "HTTP Version Not Supported"},
                   {507, "Insufficient Storage"}};
    for (size_t i = 0; i < sizeof phrases / sizeof phrases[0]; i++) {
        if (phrases[i].status == status) {
            return phrases[i].phrase;
        }
    }
    return "Unknown";
}

static void put_date(struct http *http, struct buffer *out) {
    int64_t now_s = clock_wall_s();
    if (now_s != http->date_s) {
        http->date_s = now_s;
        (void)clock_format(http->date, sizeof http->date, "Date: %a, %d %b %Y %H:%M:%S GMT\r\n",
                           now_s);
    }
    buffer_put_text(out, http->date);
}

static void put_line(struct buffer *out, const char *start, const char *value) {
    if (value != NULL) {
        buffer_put_text(out, start);
        buffer_put_text(out, value);
        buffer_put_text(out, "\r\n");
    }
}

static void write_head(const struct exchange *exchange, struct buffer *out) {
    const struct http_reply *reply = &exchange->reply;
    buffer_reserve(out, 512);
    buffer_put_text(out, &STATUS_LINE_START[exchange->early_bytes]);
    buffer_put_decimal(out, reply->status);
    put_line(out, " ", phrase_of(reply->status));
    put_date(exchange->http, out);
    put_line(out, "Content-Type: ", reply->type);
    put_line(out, "Allow: ", reply->allow);
    if (reply->version > 0 && (reply->status == 200 || reply->status == 304)) {
        buffer_put_text(out, "ETag: \"");
        buffer_put_decimal(out, reply->version);
        buffer_put_text(out, reply->is_gzip ? "-gzip\"\r\n" : "\"\r\n");
    }
    if (reply->is_gzip) {
        buffer_put_text(out, "Content-Encoding: gzip\r\n");
    }
    if (reply->status == 401) {
        /* With Basic, a browser would prompt for the secret and remember it. */
        buffer_put_text(out, "WWW-Authenticate: Bearer\r\n");
    }
    buffer_append_slice(out, buffer_slice(&reply->headers));
    if (!exchange->keeps_alive) {
        buffer_put_text(out, "Connection: close\r\n");
    } else if (exchange->request->is_http_1_0) {
        buffer_put_text(out, "Connection: keep-alive\r\n");
    }
}

static struct slice next_part(struct slice *rest) {
    struct slice part = slice_make(rest->data, rest->size < PART_SIZE ? rest->size : PART_SIZE);
    *rest = slice_make(rest->data + part.size, rest->size - part.size);
    fiber_yield_if_due();
    return part;
}

/* The session is charged for `bytes` as unsent replies, and the connection for the rest of the
 * response's buffers. With a size of 0, only the connection's charge for the body remains. */
static bool charge(const struct exchange *exchange, size_t bytes) {
    struct http_connection *connection = exchange->connection;
    size_t all = exchange->link.input.capacity + exchange->reply.body.capacity +
                 uv_stream_get_write_queue_size((const uv_stream_t *)&connection->socket.tcp);
    size_t of_session = exchange->link.tunnel != NULL ? bytes : 0;
    size_t rest = all > of_session ? all - of_session : 0;
    connection->response_bytes = bytes > 0 ? rest : connection->body_bytes;
    http_memory_update(connection);
    return exchange->link.tunnel == NULL || tunnel_charge(exchange->link.tunnel, bytes);
}

static bool send_all(struct exchange *exchange, struct slice bytes) {
    struct http_socket *socket = &exchange->connection->socket;
    size_t held = exchange->link.input.size + bytes.size;
    bool has_waited = false;
    while (bytes.size > 0 && !socket->is_broken) {
        http_socket_write(socket, next_part(&bytes));
        uint64_t until_ms = clock_coarse_ms() + SEND_MS;
        while (socket->n_writes > 0 && !socket->is_broken) {
            has_waited = true;
            if (!charge(exchange, held) || !http_wait_evictably(exchange->connection, until_ms)) {
                socket->is_broken = true;
            }
        }
    }
    if (has_waited) {
        (void)charge(exchange, 0);
    }
    return !socket->is_broken;
}

/* REST responses are not compressed: fetch() always offers gzip, which would cost several times as
 * much CPU time as the command. */
static void begin_gzip(struct exchange *exchange) {
    struct http_reply *reply = &exchange->reply;
    if (reply->is_gzip || exchange->is_rest || !gzip_is_compressible_type(reply->type)) {
        return;
    }
    buffer_put_text(&reply->headers, "Vary: Accept-Encoding\r\n");
    if (http_accepts_gzip(exchange->request->accept_encoding)) {
        exchange->gzip = gzip_open(&exchange->http->gzip_budget);
    }
    reply->is_gzip = exchange->gzip != NULL;
}

static struct buffer compress_bytes(struct gzip *gzip, struct slice bytes, bool is_end) {
    struct buffer out = {0};
    while (bytes.size > PART_SIZE) {
        gzip_write(gzip, next_part(&bytes), false, &out);
    }
    gzip_write(gzip, bytes, is_end, &out);
    return out;
}

static bool send_reply(struct exchange *exchange) {
    struct http_reply *reply = &exchange->reply;
    struct buffer out = {0};
    http_memory_update_body(exchange);
    if (reply->body.size >= GZIP_MIN_BYTES) {
        begin_gzip(exchange);
    }
    if (exchange->gzip != NULL) {
        struct buffer compressed = compress_bytes(exchange->gzip, buffer_slice(&reply->body), true);
        gzip_free(exchange->gzip);
        exchange->gzip = NULL;
        buffer_free(&reply->body);
        reply->body = compressed;
        http_memory_update_body(exchange);
    }
    write_head(exchange, &out);
    struct slice body = {0};
    if (reply->status != 204 && reply->status != 304) {
        buffer_put_text(&out, "Content-Length: ");
        buffer_put_decimal(&out, reply->body.size);
        buffer_put_text(&out, "\r\n");
        body = http_request_is(exchange->request, "HEAD") ? body : buffer_slice(&reply->body);
    }
    buffer_put_text(&out, "\r\n");
    if (body.size <= HTTP_UNRESERVED_BYTES) {
        buffer_append_slice(&out, body);
        body.size = 0;
    }
    bool is_sent = send_all(exchange, buffer_slice(&out)) && send_all(exchange, body);
    buffer_free(&out);
    return is_sent;
}

void http_send_early_byte(struct exchange *exchange) {
    ASSERT(!exchange->streams && exchange->early_bytes < strlen(STATUS_LINE_START));
    http_socket_write(&exchange->connection->socket,
                      slice_make(&STATUS_LINE_START[exchange->early_bytes++], 1));
}

void http_reply_text(struct exchange *exchange, unsigned status, const char *text) {
    exchange->reply.status = status;
    exchange->reply.type = "text/plain; charset=utf-8";
    exchange->reply.body.size = 0;
    buffer_printf(&exchange->reply.body, "%s\n", text);
}

/* --- streams; in HTTP/1.0, which has no chunks, they end with the connection --- */

void http_begin_stream(struct exchange *exchange) {
    struct buffer out = {0};
    bool is_chunked = !exchange->request->is_http_1_0;
    exchange->streams = true;
    exchange->keeps_alive = exchange->keeps_alive && is_chunked;
    begin_gzip(exchange);
    write_head(exchange, &out);
    buffer_put_text(&out, is_chunked ? "Transfer-Encoding: chunked\r\n\r\n" : "\r\n");
    (void)send_all(exchange, buffer_slice(&out));
    buffer_free(&out);
}

static bool send_chunk(struct exchange *exchange, struct slice bytes) {
    struct buffer chunk = {0};
    if (bytes.size == 0 || exchange->request->is_http_1_0) {
        return send_all(exchange, bytes);
    }
    buffer_printf(&chunk, "%zx\r\n", bytes.size);
    if (bytes.size <= PART_SIZE) {
        buffer_append_slice(&chunk, bytes);
    } else if (send_all(exchange, buffer_slice(&chunk)) && send_all(exchange, bytes)) {
        chunk.size = 0;
    }
    buffer_put_text(&chunk, "\r\n");
    bool is_sent = send_all(exchange, buffer_slice(&chunk));
    buffer_free(&chunk);
    return is_sent;
}

static bool send_encoded(struct exchange *exchange, struct slice bytes, bool is_end) {
    if (exchange->gzip == NULL) {
        return send_chunk(exchange, bytes);
    }
    struct buffer compressed = compress_bytes(exchange->gzip, bytes, is_end);
    bool is_sent = send_chunk(exchange, buffer_slice(&compressed));
    buffer_free(&compressed);
    return is_sent;
}

bool http_stream(struct exchange *exchange, struct slice bytes) {
    return !http_request_is(exchange->request, "HEAD") && send_encoded(exchange, bytes, false);
}

bool http_finish_response(struct exchange *exchange) {
    if (!exchange->streams) {
        return send_reply(exchange);
    }
    return http_request_is(exchange->request, "HEAD") ||
           (!exchange->is_truncated && send_encoded(exchange, slice_of(""), true) &&
            !exchange->request->is_http_1_0 && send_all(exchange, slice_of("0\r\n\r\n")));
}
