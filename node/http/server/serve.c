/* Requests of one connection: what is asked, by whom, and the answer on its way. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "base/tls_stream.h"
#include "node/http/server/assets.h"
#include "node/http/server/http_internal.h"
#include "os/clock.h"

enum {
    HEAD_MAX = 208 * 1024, /* a key of LIMIT_KEY_SIZE with all its bytes as percents, and more */
    HEAD_SMALL = 16 * 1024 /* each connection may hold as much */
};

static const char text_type[] = "text/plain; charset=utf-8";

/* --- sending ---------------------------------------------------------------------------------- */

static const char *phrase_of(unsigned status) {
    static const struct {
        unsigned status;
        const char *phrase;
    } phrases[] = {{200, "OK"},
                   {201, "Created"},
                   {204, "No Content"},
                   {304, "Not Modified"},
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

static void put_date(struct buffer *out) {
    char text[64];
    size_t size =
        clock_format(text, sizeof text, "Date: %a, %d %b %Y %H:%M:%S GMT\r\n", clock_wall_s());
    buffer_append(out, text, size);
}

static void write_head(const struct exchange *exchange, struct buffer *out) {
    const struct http_reply *reply = &exchange->reply;
    buffer_printf(out, "HTTP/1.1 %u %s\r\n", reply->status, phrase_of(reply->status));
    put_date(out);
    if (reply->type != NULL) {
        buffer_printf(out, "Content-Type: %s\r\n", reply->type);
    }
    if (reply->version > 0 && (reply->status == 200 || reply->status == 304)) {
        buffer_printf(out, "ETag: \"%" PRIu64 "%s\"\r\n", reply->version,
                      reply->is_gzip ? "-gzip" : "");
    }
    if (reply->is_gzip) {
        buffer_append_slice(out, slice_of("Content-Encoding: gzip\r\n"));
    }
    if (reply->allow != NULL) {
        buffer_printf(out, "Allow: %s\r\n", reply->allow);
    }
    if (reply->status == 401) {
        /* Not Basic, for which browsers would ask themselves, and remember what they are told. */
        buffer_append_slice(out, slice_of("WWW-Authenticate: Bearer\r\n"));
    }
    buffer_append_slice(out, buffer_slice(&reply->headers));
    if (!exchange->keeps_alive) {
        buffer_append_slice(out, slice_of("Connection: close\r\n"));
    } else if (exchange->request->is_old) {
        buffer_append_slice(out, slice_of("Connection: keep-alive\r\n"));
    }
}

/* For an answer that others may get compressed, or otherwise. NULL: it is not. */
static struct gzip *begin_gzip(struct exchange *exchange) {
    static const char varies[] = "Vary: Accept-Encoding\r\n";
    struct http_reply *reply = &exchange->reply;
    if (reply->is_gzip || !gzip_suits(reply->type)) {
        return NULL;
    }
    buffer_append_slice(&reply->headers, slice_make(varies, sizeof varies - 1));
    struct gzip *gzip = http_accepts_gzip(exchange->request->accept_encoding)
                            ? gzip_open(&exchange->http->gzip_time)
                            : NULL;
    reply->is_gzip = gzip != NULL;
    return gzip;
}

static void compress_reply(struct exchange *exchange) {
    struct http_reply *reply = &exchange->reply;
    struct gzip *gzip = reply->body.size >= GZIP_LEAST ? begin_gzip(exchange) : NULL;
    if (gzip != NULL) {
        struct buffer body = {0};
        gzip_write(gzip, buffer_slice(&reply->body), true, &body);
        gzip_free(gzip);
        buffer_free(&reply->body);
        reply->body = body;
    }
}

static bool send_reply(struct exchange *exchange) {
    const struct http_reply *reply = &exchange->reply;
    struct wire *wire = &exchange->connection->wire;
    struct buffer out = {0};
    bool has_body = reply->status != 204 && reply->status != 304;
    compress_reply(exchange);
    write_head(exchange, &out);
    if (has_body) {
        buffer_printf(&out, "Content-Length: %zu\r\n", reply->body.size);
    }
    buffer_append(&out, "\r\n", 2);
    bool with_body = has_body && !http_request_is(exchange->request, "HEAD");
    bool is_small = with_body && reply->body.size <= HEAD_SMALL;
    if (is_small) {
        buffer_append_slice(&out, buffer_slice(&reply->body));
    }
    bool sent = wire_send(wire, buffer_slice(&out));
    if (with_body && !is_small) {
        sent = sent && wire_send(wire, buffer_slice(&reply->body));
    }
    buffer_free(&out);
    return sent;
}

void http_begin_stream(struct exchange *exchange) {
    struct buffer out = {0};
    exchange->streams = true;
    exchange->has_chunks = !exchange->request->is_old;
    exchange->keeps_alive = exchange->keeps_alive && exchange->has_chunks;
    exchange->gzip = begin_gzip(exchange);
    write_head(exchange, &out);
    if (exchange->has_chunks) {
        buffer_append_slice(&out, slice_of("Transfer-Encoding: chunked\r\n"));
    }
    buffer_append(&out, "\r\n", 2);
    (void)wire_send(&exchange->connection->wire, buffer_slice(&out));
    buffer_free(&out);
}

static bool send_chunk(struct exchange *exchange, struct slice bytes) {
    struct wire *wire = &exchange->connection->wire;
    struct buffer chunk = {0};
    if (bytes.size == 0) {
        return !wire->is_broken;
    }
    if (exchange->has_chunks) {
        buffer_printf(&chunk, "%zx\r\n", bytes.size);
    }
    buffer_append_slice(&chunk, bytes);
    if (exchange->has_chunks) {
        buffer_append(&chunk, "\r\n", 2);
    }
    bool sent = wire_send(wire, buffer_slice(&chunk));
    buffer_free(&chunk);
    return sent;
}

static bool send_compressed(struct exchange *exchange, struct slice bytes, bool is_end) {
    struct buffer out = {0};
    gzip_write(exchange->gzip, bytes, is_end, &out);
    bool sent = send_chunk(exchange, buffer_slice(&out));
    buffer_free(&out);
    return sent;
}

bool http_stream(struct exchange *exchange, struct slice bytes) {
    if (http_request_is(exchange->request, "HEAD")) {
        return false; /* it wanted the head alone */
    }
    return exchange->gzip != NULL ? send_compressed(exchange, bytes, false)
                                  : send_chunk(exchange, bytes);
}

static bool end_stream(struct exchange *exchange) {
    static const char last[] = "0\r\n\r\n";
    struct wire *wire = &exchange->connection->wire;
    if (http_request_is(exchange->request, "HEAD")) {
        return true;
    }
    bool is_whole = !exchange->is_cut &&
                    (exchange->gzip == NULL || send_compressed(exchange, slice_of(""), true));
    return is_whole && exchange->has_chunks && wire_send(wire, slice_make(last, sizeof last - 1));
}

/* --- receiving -------------------------------------------------------------------------------- */

static void refuse(struct exchange *exchange, unsigned status, const char *words) {
    exchange->reply.status = status;
    exchange->reply.type = text_type;
    exchange->reply.body.size = 0;
    buffer_printf(&exchange->reply.body, "%s\n", words);
}

/* Size of the next request's head; 0: none came, or it is too long. */
static size_t receive_head(struct http_connection *connection, unsigned *status) {
    struct wire *wire = &connection->wire;
    uint64_t until_ms = clock_monotonic_ms() + HTTP_IDLE_S * UINT64_C(1000);
    size_t searched = 0;
    *status = 0;
    for (;;) {
        size_t size = http_head_size(buffer_slice(&wire->input), searched);
        if (size > 0) {
            return size;
        }
        searched = wire->input.size;
        bool is_large = searched > HEAD_SMALL && connection->held == 0;
        if (searched > HEAD_MAX || (is_large && !http_hold(connection, HEAD_MAX))) {
            *status = 431;
            return 0;
        }
        if (!wire_receive(wire, until_ms)) {
            return 0;
        }
    }
}

/* A body that comes slowly but steadily may take its time. */
static bool receive_body(struct wire *wire, uint64_t size) {
    enum { RATE_MIN = 16 * 1024 };
    uint64_t since_ms = clock_monotonic_ms();
    if (size > wire->input.size) {
        buffer_reserve(&wire->input, (size_t)size - wire->input.size);
    }
    while (wire->input.size < size) {
        uint64_t earned_ms = wire->input.size * 1000 / RATE_MIN;
        if (!wire_receive(wire, since_ms + earned_ms + HTTP_IDLE_S * UINT64_C(1000))) {
            return false;
        }
    }
    return true;
}

/* For clients that wait before they send much. */
static bool ask_for_body(struct exchange *exchange) {
    static const char go_on[] = "HTTP/1.1 100 Continue\r\n\r\n";
    struct wire *wire = &exchange->connection->wire;
    return !exchange->request->expects_continue || exchange->request->is_old ||
           wire->input.size > 0 || wire_send(wire, slice_make(go_on, sizeof go_on - 1));
}

/* Without a length there is no body: nobody means to store that. */
static bool needs_length(struct exchange *exchange) {
    if (!exchange->request->has_length) {
        exchange->http->api.refuse(exchange, 411, "ERR", "a request body requires Content-Length");
    }
    return exchange->request->has_length;
}

bool http_begin_body(struct exchange *exchange) {
    return needs_length(exchange) && ask_for_body(exchange);
}

ssize_t http_read_body(struct exchange *exchange, void *bytes, size_t size) {
    struct wire *wire = &exchange->connection->wire;
    uint64_t left = exchange->request->length - exchange->body_read;
    if (left == 0) {
        return 0;
    }
    if (wire->input.size == 0 &&
        !wire_receive(wire, clock_monotonic_ms() + HTTP_IDLE_S * UINT64_C(1000))) {
        return -1;
    }
    size = size < left ? size : (size_t)left;
    size = size < wire->input.size ? size : wire->input.size;
    memcpy(bytes, wire->input.data, size);
    buffer_consume(&wire->input, size);
    exchange->body_read += size;
    return (ssize_t)size;
}

bool http_take_body(struct exchange *exchange, uint64_t max) {
    const struct http_request *request = exchange->request;
    struct wire *wire = &exchange->connection->wire;
    if (!needs_length(exchange)) {
        return false;
    }
    if (request->length > max) {
        exchange->http->api.refuse(exchange, 413, "TOOBIG", "the body is too large");
        return false;
    }
    if (request->length > HEAD_SMALL && !http_hold(exchange->connection, request->length)) {
        exchange->http->api.refuse(exchange, 429, "BUSY",
                                   "memory limit for request bodies reached; try again later");
        return false;
    }
    if (!ask_for_body(exchange)) {
        return false;
    }
    if (!receive_body(wire, request->length)) {
        exchange->http->api.refuse(exchange, 400, "ERR",
                                   "the request body is truncated or timed out");
        return false;
    }
    exchange->body = slice_make(wire->input.data, (size_t)request->length);
    exchange->has_body = true;
    return true;
}

/* --- what everybody may see ------------------------------------------------------------------- */

static void answer_ready(struct exchange *exchange, const struct status *status) {
    struct buffer format = {0};
    bool has_format = http_query_get(exchange->request->query, "format", &format);
    buffer_put_u8(&format, '\0');
    /* A misspelled scope gets the stricter check. */
    struct buffer scope = {0};
    bool is_cluster_wide = http_query_get(exchange->request->query, "scope", &scope) &&
                           !slice_equal(buffer_slice(&scope), slice_of("node"));
    http_page_write_ready(status, has_format ? (const char *)format.data : NULL, is_cluster_wide,
                          &exchange->reply);
    buffer_free(&scope);
    buffer_free(&format);
}

static void answer_metrics(struct exchange *exchange, const struct status *status,
                           uint64_t start_ms) {
    struct metrics_process process = {0};
    figures_gather(&process, start_ms, status->taken_ms);
    http_page_write_metrics(status, &process, &exchange->reply);
}

static void answer_page(struct exchange *exchange, enum http_page page) {
    struct http *http = exchange->http;
    buffer_append_slice(&exchange->reply.headers, slice_of("Cache-Control: no-store\r\n"));
    if (page != HTTP_PAGE_READY && page != HTTP_PAGE_METRICS) {
        http_page_write_fixed(page, &exchange->reply);
        return;
    }
    struct status *status = mem_zalloc(1, sizeof *status);
    pthread_mutex_lock(&http->mutex);
    status_copy(status, &http->published);
    uint64_t start_ms = http->start_ms;
    pthread_mutex_unlock(&http->mutex);
    if (page == HTTP_PAGE_READY) {
        answer_ready(exchange, status);
    } else {
        answer_metrics(exchange, status, start_ms);
    }
    mem_free(status->shards);
    mem_free(status);
}

/* --- the console ------------------------------------------------------------------------------ */

/* A file of the page: assets.h. */
struct asset {
    struct slice bytes; /* gzip */
    const char *type;
    char tag[32]; /* for If-None-Match, with its quotes */
};

static const char *type_of(struct slice name) {
    static const struct {
        const char *end;
        const char *type;
    } types[] = {{".html", "text/html; charset=utf-8"},
                 {".js", "text/javascript; charset=utf-8"},
                 {".css", "text/css; charset=utf-8"},
                 {".svg", "image/svg+xml"},
                 {".png", "image/png"},
                 {".ico", "image/x-icon"},
                 {".woff2", "font/woff2"},
                 {".webmanifest", "application/manifest+json"}};
    for (size_t i = 0; i < sizeof types / sizeof types[0]; i++) {
        size_t size = strlen(types[i].end);
        if (name.size > size && memcmp(name.data + name.size - size, types[i].end, size) == 0) {
            return types[i].type;
        }
    }
    return "application/octet-stream";
}

/* What is at a path, such as /app.js. False: nothing is. */
static bool asset_find(struct slice path, struct asset *asset) {
    struct slice name =
        path.size > 1 ? slice_make(path.data + 1, path.size - 1) : slice_of("index.html");
    for (const struct asset_entry *entry = asset_table; entry->name != NULL; entry++) {
        if (slice_equal(name, slice_of(entry->name))) {
            asset->bytes = slice_make(entry->begin, (size_t)(entry->end - entry->begin));
            asset->type = type_of(name);
            snprintf(asset->tag, sizeof asset->tag, "\"%08x-%zx\"",
                     crc32c(0, asset->bytes.data, asset->bytes.size), asset->bytes.size);
            return true;
        }
    }
    return false;
}

/* Names the nodes to which the page may go on: nothing else is loaded from anywhere. */
static void put_policy(struct exchange *exchange) {
    struct http *http = exchange->http;
    struct buffer *out = &exchange->reply.headers;
    buffer_append_slice(
        out, slice_of("Content-Security-Policy: default-src 'none'; script-src 'self'; style-src "
                      "'self'; img-src 'self' data: blob:; base-uri 'none'; form-action 'none'; "
                      "frame-ancestors 'none'; connect-src 'self'"));
    pthread_mutex_lock(&http->mutex);
    doors_write_origins(&http->doors, out);
    pthread_mutex_unlock(&http->mutex);
    buffer_append(out, "\r\n", 2);
}

static void answer_asset(struct exchange *exchange, const struct asset *asset) {
    const struct http_request *request = exchange->request;
    struct http_reply *reply = &exchange->reply;
    put_policy(exchange);
    buffer_printf(&reply->headers,
                  "X-Content-Type-Options: nosniff\r\nReferrer-Policy: no-referrer\r\n"
                  "Cache-Control: no-cache\r\nVary: Accept-Encoding\r\nETag: %s\r\n",
                  asset->tag);
    if (slice_equal(request->if_none_match, slice_of(asset->tag))) {
        reply->status = 304;
        return;
    }
    if (!http_accepts_gzip(request->accept_encoding)) {
        refuse(exchange, 406, "these files are compressed: send Accept-Encoding: gzip");
        return;
    }
    reply->status = 200;
    reply->type = asset->type;
    reply->is_gzip = true;
    buffer_append(&reply->body, asset->bytes.data, asset->bytes.size);
}

/* --- one request ------------------------------------------------------------------------------ */

static bool is_api(const struct http_request *request) {
    static const char prefix[] = "/api/";
    return request->path.size >= sizeof prefix - 1 &&
           memcmp(request->path.data, prefix, sizeof prefix - 1) == 0;
}

static void answer_doors(struct exchange *exchange, enum door door, const char *words) {
    static const struct {
        unsigned status;
        const char *code;
    } answers[] = {[DOOR_INSECURE] = {403, "INSECURE"},
                   [DOOR_HOST] = {421, "HOST"},
                   [DOOR_ORIGIN] = {403, "ORIGIN"},
                   [DOOR_MARK] = {403, "NOHEADER"}};
    if (is_api(exchange->request)) {
        exchange->http->api.refuse(exchange, answers[door].status, answers[door].code, words);
    } else {
        refuse(exchange, answers[door].status, words);
    }
}

/* What only those see whom the doors let in. */
static void answer_guest(struct exchange *exchange, const struct asset *asset) {
    struct http *http = exchange->http;
    char words[DOOR_WORDS];
    pthread_mutex_lock(&http->mutex);
    enum door door =
        doors_try(&http->doors, &exchange->connection->visitor, exchange->request, words);
    pthread_mutex_unlock(&http->mutex);
    if (door != DOOR_OPEN) {
        answer_doors(exchange, door, words);
    } else if (exchange->request->is_bare) {
        refuse(exchange, 400, "a line does not end in CR LF");
    } else if (!http_begin_request(exchange->connection)) {
        exchange->http->api.refuse(exchange, 429, "BUSY",
                                   "too many concurrent requests; try again");
    } else if (asset != NULL) {
        answer_asset(exchange, asset);
    } else {
        exchange->http->api.answer(exchange);
    }
}

/* Health and figures are for everybody who reaches the port, since it is loopback's or the network
 * is closed (insecure_listen). Else others come over TLS, and show who they are for figures. */
static bool may_see(struct exchange *exchange, enum http_page page) {
    const struct visitor *visitor = &exchange->connection->visitor;
    if (visitor->is_local || exchange->http->is_insecure) {
        return true;
    }
    if (!visitor->has_tls) {
        refuse(exchange, 403, "remote access requires TLS: use https:// at the same port");
        return false;
    }
    return page != HTTP_PAGE_METRICS || exchange->http->api.may_monitor(exchange);
}

static void answer(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    enum http_page page = http_page_find(request->method, request->path);
    struct asset asset;
    bool is_asset = page == HTTP_PAGE_UNKNOWN && asset_find(request->path, &asset);
    if (is_asset || is_api(request)) {
        answer_guest(exchange, is_asset ? &asset : NULL);
    } else if (may_see(exchange, page)) {
        answer_page(exchange, page);
    }
}

/* The head moves to a buffer of its own, where it stays while the body arrives. */
static void take_head(struct http_connection *connection, size_t size) {
    connection->head.size = 0;
    buffer_append(&connection->head, connection->wire.input.data, size);
    buffer_consume(&connection->wire.input, size);
}

static void end_exchange(struct exchange *exchange) {
    struct http_connection *connection = exchange->connection;
    if (exchange->has_body) {
        buffer_consume(&connection->wire.input, exchange->body.size);
    }
    if (connection->wire.input.size == 0) {
        buffer_free(&connection->wire.input);
    }
    gzip_free(exchange->gzip);
    buffer_free(&exchange->reply.headers);
    buffer_free(&exchange->reply.body);
    http_release(connection);
}

/* False: the connection ends. */
static bool serve_one(struct http_connection *connection) {
    struct http_request request = {0};
    struct exchange exchange = {.connection = connection,
                                .http = connection->http,
                                .request = &request,
                                .link = {.fd = -1, .client_fd = -1}};
    const char *reason = "the request headers are too long";
    unsigned status;
    size_t size = receive_head(connection, &status);
    if (size == 0 && status == 0) {
        return false;
    }
    if (size > 0) {
        take_head(connection, size);
        status = http_request_parse(buffer_slice(&connection->head), &request, &reason);
    }
    if (status != 0) {
        refuse(&exchange, status, reason);
    } else {
        exchange.keeps_alive = request.keeps_alive;
        answer(&exchange);
    }
    exchange.keeps_alive =
        exchange.keeps_alive && (exchange.has_body || exchange.body_read == request.length);
    bool sent = exchange.streams ? end_stream(&exchange) : send_reply(&exchange);
    end_exchange(&exchange);
    return sent && exchange.keeps_alive;
}

/* Over TLS when the client begins so. */
static bool greet(struct http_connection *connection) {
    struct http *http = connection->http;
    uint64_t until_ms = clock_monotonic_ms() + HTTP_IDLE_S * UINT64_C(1000);
    enum wire_first first = wire_first_byte(&connection->wire, until_ms);
    if (first != WIRE_TLS) {
        return first == WIRE_PLAIN;
    }
    pthread_mutex_lock(&http->mutex);
    struct tls_stream *tls = http->doors.tls != NULL ? tls_stream_accept(http->doors.tls) : NULL;
    pthread_mutex_unlock(&http->mutex);
    connection->visitor.has_tls = true;
    return tls != NULL && wire_shake(&connection->wire, tls, until_ms);
}

void http_serve(struct http_connection *connection) {
    bool goes_on = greet(connection);
    while (goes_on) {
        goes_on = serve_one(connection);
    }
    buffer_free(&connection->head);
}
