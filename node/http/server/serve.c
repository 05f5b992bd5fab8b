/* Routes a request to the health checks, the console, the API or the REST protocol. */
#include "node/http/server/http_internal.h"
#include "node/http/server/proxy.h"

/* --- health checks and metrics --- */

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
    process_metrics_gather(&process, start_ms, status->taken_ms);
    http_page_write_metrics(status, &process, &exchange->reply);
}

static void answer_page(struct exchange *exchange, enum http_page page) {
    struct http *http = exchange->http;
    buffer_append_slice(&exchange->reply.headers, slice_of("Cache-Control: no-store\r\n"));
    if (page != HTTP_PAGE_READY && page != HTTP_PAGE_METRICS) {
        http_page_write_fixed(page, &exchange->reply);
        return;
    }
    if (page == HTTP_PAGE_METRICS && !http_take_permit(exchange, &http->scrapes)) {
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

/* Remote clients need TLS, and a credential for metrics, unless insecure_listen is set. */
static bool may_see(struct exchange *exchange, enum http_page page) {
    const struct visitor *visitor = &exchange->connection->visitor;
    if ((visitor->is_local && !exchange->is_forwarded) || exchange->http->is_insecure) {
        return true;
    }
    if (!visitor->is_local && !visitor->has_tls) {
        http_reply_text(exchange, 403, "remote access requires TLS: use https:// at the same port");
        return false;
    }
    return page != HTTP_PAGE_METRICS || exchange->http->api.may_monitor(exchange);
}

/* --- routing --- */

static bool admit(struct exchange *exchange, bool is_asset) {
    static const struct {
        unsigned status;
        const char *code;
    } refusals[] = {[POLICY_INSECURE] = {403, "INSECURE"},
                    [POLICY_BAD_HOST] = {421, "HOST"},
                    [POLICY_BAD_ORIGIN] = {403, "ORIGIN"},
                    [POLICY_NO_CSRF_HEADER] = {403, "NOHEADER"}};
    struct http *http = exchange->http;
    char message[POLICY_MESSAGE_SIZE];
    pthread_mutex_lock(&http->mutex);
    enum policy_verdict verdict = access_policy_check(&http->policy, &exchange->connection->visitor,
                                                      exchange->request, message);
    pthread_mutex_unlock(&http->mutex);
    /* The REST protocol requires a bearer token instead, which other sites cannot send either. */
    bool is_open =
        verdict == POLICY_ALLOWED || (verdict == POLICY_NO_CSRF_HEADER && exchange->is_rest);
    if (!is_open && is_asset) {
        http_reply_text(exchange, refusals[verdict].status, message);
    } else if (!is_open) {
        http->api.refuse(exchange, refusals[verdict].status, refusals[verdict].code, message);
    } else if (exchange->request->has_bare_lf) {
        http_reply_text(exchange, 400, "a line does not end in CR LF");
    } else {
        return http_check_body(exchange) && http_begin_request(exchange);
    }
    return false;
}

static void route(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    const struct http_api *api = &exchange->http->api;
    if (slice_has_prefix(request->path, "/api/")) {
        if (admit(exchange, false)) {
            api->answer(exchange);
        }
        return;
    }
    enum http_page page = http_page_find(request->method, request->path);
    const struct asset_entry *asset = page == HTTP_PAGE_UNKNOWN ? asset_find(request->path) : NULL;
    bool is_health = http_page_find(slice_of("GET"), request->path) != HTTP_PAGE_UNKNOWN;
    if (asset != NULL) {
        if (admit(exchange, true)) {
            asset_answer(exchange, asset);
        }
    } else if (!is_health && api->is_rest(request)) {
        exchange->is_rest = true;
        if (admit(exchange, false)) {
            api->answer_rest(exchange);
        }
    } else if (may_see(exchange, page)) {
        answer_page(exchange, page);
    }
}

/* Discards the part of an unread body that has arrived. Returns true if that was all of it. */
static bool finish_body(struct exchange *exchange) {
    struct http_connection *connection = exchange->connection;
    struct slice input = buffer_slice(&connection->socket.input);
    http_socket_consume(&connection->socket,
                        http_parser_read_body(connection->parser, input, &exchange->received));
    buffer_free(&exchange->received);
    gunzip_free(exchange->gunzip);
    return http_parser_state(connection->parser) == PARSER_DONE;
}

/* Whether the part of the response that has been streamed may contain a complete reply. */
static bool may_have_delivered(const struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    return exchange->streams && (!exchange->is_one_reply || request->is_http_1_0);
}

/* As over RESP, popped elements are not sent to a client that seems to have left. */
static bool send_response(struct exchange *exchange) {
    struct http_socket *socket = &exchange->connection->socket;
    if (!tunnel_awaits_delivery(exchange->link.tunnel)) {
        return http_finish_response(exchange);
    }
    bool has_left = !http_confirm_recipient(exchange);
    socket->is_broken |= has_left && !exchange->streams;
    enum delivery failure =
        socket->is_broken && !may_have_delivered(exchange) ? DELIVERY_FAILED : DELIVERY_UNKNOWN;
    bool is_sent = http_finish_response(exchange);
    bool is_complete = !socket->is_broken && !exchange->is_truncated && !has_left;
    tunnel_set_delivery(exchange->link.tunnel, is_complete ? DELIVERY_CONFIRMED : failure);
    return is_sent;
}

bool http_serve(struct http_connection *connection) {
    struct http_request *request = http_parser_request(connection->parser);
    struct exchange exchange = {
        .connection = connection, .http = connection->http, .request = request};
    if (http_parser_state(connection->parser) == PARSER_FAILED) {
        const char *reason;
        unsigned status = http_parser_error(connection->parser, &reason);
        http_reply_text(&exchange, status, reason);
    } else {
        memcpy(exchange.peer, connection->peer, sizeof exchange.peer);
        /* A client whose address the proxy writes in an unknown form is still not local. */
        exchange.is_forwarded = connection->is_trusted_proxy && request->forwarded_for.data != NULL;
        if (exchange.is_forwarded) {
            (void)proxy_read_peer(request, exchange.peer);
        }
        proxy_strip_prefix(request, exchange.http->policy.public_url.path);
        exchange.keeps_alive = request->keeps_alive;
        route(&exchange);
    }
    exchange.keeps_alive = finish_body(&exchange) && exchange.keeps_alive;
    /* A large response keeps its session, so that a slow reader counts against its project. */
    if (exchange.reply.body.size <= HTTP_UNRESERVED_BYTES &&
        !tunnel_awaits_delivery(exchange.link.tunnel)) {
        http_close_link(&exchange);
    }
    buffer_free(&exchange.link.input);
    buffer_wipe(&exchange.login);
    bool is_sent = send_response(&exchange);
    gzip_free(exchange.gzip);
    buffer_free(&exchange.reply.headers);
    buffer_free(&exchange.reply.body);
    http_memory_update_body(&exchange);
    http_end_request(&exchange);
    return is_sent && exchange.keeps_alive;
}
