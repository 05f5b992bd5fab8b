#include "node/http/api/rest.h"

#include "node/http/api/api.h"
#include "node/http/api/rest_codec.h"
#include "node/sessions/auth/token_locator.h"
#include "os/clock.h"

/* A longer response than BUFFERED_MAX is streamed. JSON can take six times the size of a reply,
 * which admission does not foresee, so the limit is lower while all responses hold much memory. */
enum {
    BUFFERED_MAX = 1024 * 1024,
    ALL_BUFFERED_MAX = 16 * 1024 * 1024,
    BUFFERED_MAX_UNDER_LOAD = 64 * 1024
};

enum { EVICTION_CHECK_BYTES = 32 * 1024, SESSION_CHECK_MS = 1000 };

struct rest {
    struct exchange *exchange;
    struct rest_commands commands;
    size_t rejected_at;    /* the next entry of commands.rejected */
    struct buffer project; /* empty if the login selects it */
    size_t checked_part;   /* see abandon_if_evicted() */
    bool is_base64;
    bool is_resp;
    bool is_abandoned; /* the rest of the response cannot be sent */
};

/* --- the request --- */

static bool check_method(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    if (http_request_is(request, "POST") || http_request_is(request, "GET") ||
        http_request_is(request, "PUT") || http_request_is(request, "HEAD")) {
        return true;
    }
    exchange->reply.allow = "GET, HEAD, POST, PUT";
    return api_fail(exchange, 405, "METHOD", "commands accept only GET, HEAD, POST and PUT");
}

/* The token is USER:SECRET with a percent-encoded user, a secret that locates its project, or a
 * secret of the project `default`. */
static bool use_token(struct rest *rest, struct slice secret) {
    struct exchange *exchange = rest->exchange;
    bool has_auth = exchange->http->policy.has_auth;
    struct slice user = {0};
    bool names_user = slice_try_cut(&secret, ':', &user) && user.size > 0;
    if (names_user &&
        !http_percent_decode(user, false, has_auth ? &exchange->login : &rest->project)) {
        return api_fail(exchange, 401, "NOAUTH", "the token has an invalid percent escape");
    }
    if (!has_auth) {
        exchange->pass.who.role = ROLE_OPEN;
        return true;
    }
    if (secret.size == 0) {
        return api_fail(exchange, 401, "NOAUTH", "the bearer token has no secret after its colon");
    }
    struct token_locator locator;
    bool omits_user = !names_user && token_locator_read(secret, &locator) &&
                      !token_locator_matches(&locator, slice_of("default"));
    buffer_put_text(&exchange->login, names_user || omits_user ? "" : "default");
    exchange->user_size = exchange->login.size;
    buffer_put_u8(&exchange->login, ':');
    buffer_append_slice(&exchange->login, secret);
    return !omits_user || api_identify_token(exchange, &locator);
}

/* With auth = off, only the header keeps web pages out: an image or a link can request any URL
 * without an Origin header. A token in the query is therefore accepted only if it is a secret. */
static bool read_token(struct rest *rest) {
    struct exchange *exchange = rest->exchange;
    struct slice token;
    struct buffer decoded = {0};
    if (http_request_credential(exchange->request, "Bearer", &token)) {
        return use_token(rest, token);
    }
    bool is_valid =
        exchange->http->policy.has_auth &&
                http_query_get(exchange->request->query, "_token", &decoded)
            ? use_token(rest, buffer_slice(&decoded))
            : api_fail(exchange, 401, "NOAUTH",
                       "commands require the header Authorization: Bearer PROJECT:TOKEN");
    buffer_wipe(&decoded);
    return is_valid;
}

static bool read_options(struct rest *rest) {
    struct exchange *exchange = rest->exchange;
    const struct http_request *request = exchange->request;
    rest->is_base64 = slice_equal_nocase(request->upstash_encoding, "base64");
    rest->is_resp = slice_equal_nocase(request->upstash_format, "resp2");
    if (!rest->is_base64 && request->upstash_encoding.size > 0) {
        return api_fail(exchange, 400, "ERR", "Upstash-Encoding must be base64");
    }
    if (!rest->is_resp && request->upstash_format.size > 0 &&
        !slice_equal_nocase(request->upstash_format, "json")) {
        return api_fail(exchange, 400, "ERR", "Upstash-Response-Format must be json or resp2");
    }
    if (rest->is_resp && rest->is_base64) {
        return api_fail(exchange, 400, "ERR", "Upstash-Encoding cannot be combined with resp2");
    }
    if (request->project.data == NULL) {
        return true;
    }
    rest->project.size = 0;
    return (request->project.size > 0 &&
            http_percent_decode(request->project, false, &rest->project)) ||
           api_fail(exchange, 400, "ERR", "X-Invoke-KV-Project must be a percent-encoded name");
}

/* `curl -X POST` without data sends no length. That does not erase a value, unless options in the
 * query show that the command is complete. */
static struct slice body_of(const struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    bool is_upload = http_request_is(request, "POST") || http_request_is(request, "PUT");
    bool is_empty =
        is_upload && !exchange->has_body && (request->has_length || request->query.size > 0);
    return is_empty ? slice_of("") : exchange->body;
}

static bool decode_commands(struct rest *rest, struct slice path, struct slice query) {
    struct exchange *exchange = rest->exchange;
    const struct http_request *request = exchange->request;
    struct error error;
    /* Escaping can double the size of a value that is JSON itself. */
    if (http_request_has_body(request) &&
        !http_take_body(exchange, 2 * exchange->http->max_value + MIB)) {
        return false;
    }
    enum error_code code = rest_decode(path, query, body_of(exchange), &rest->commands, &error);
    exchange->body = (struct slice){0};
    buffer_free(&exchange->received);
    return code == ERROR_NONE || api_fail(exchange, code == ERROR_TOOBIG ? 413 : 400,
                                          error_prefix(code), "%s", error.message);
}

static bool read_commands(struct rest *rest) {
    struct exchange *exchange = rest->exchange;
    struct slice project = buffer_slice(&rest->project);
    return api_charge_to_project(exchange, project.size > 0 ? project : slice_of("default")) &&
           decode_commands(rest, exchange->request->path, exchange->request->query);
}

static bool open_session(struct rest *rest) {
    struct exchange *exchange = rest->exchange;
    exchange->may_cache_login = !rest->commands.has_local;
    return api_connect(exchange) &&
           (rest->project.size == 0 || api_use_project(exchange, buffer_slice(&rest->project)));
}

static bool send_commands(struct rest *rest) {
    struct exchange *exchange = rest->exchange;
    /* Waiting requests must not use up the permits that the requests which wake them need. */
    if (rest->commands.may_block && !http_become_stream(exchange)) {
        return false;
    }
    buffer_free(&exchange->link.output);
    exchange->link.output = rest->commands.resp;
    rest->commands.resp = (struct buffer){0};
    return true;
}

/* --- the response --- */

/* No event reports the end of a login, or that of a socket which is not being read. */
static bool wait_while_signed_in(const struct exchange *exchange) {
    if (exchange->pass.until_s == 0 && exchange->connection->socket.is_reading) {
        return http_wait_evictably(exchange->connection, UINT64_MAX);
    }
    uint64_t due_ms = clock_coarse_ms() + SESSION_CHECK_MS;
    bool is_canceled =
        !http_wait_evictably(exchange->connection, due_ms) && clock_coarse_ms() < due_ms;
    return !is_canceled && !api_session_has_ended(exchange);
}

/* A blocking command has no deadline here. It ends when the client disconnects, so that it does not
 * take an element that nobody would receive. */
static bool await_reply(struct rest *rest, struct slice *reply) {
    struct link *link = &rest->exchange->link;
    if (!rest->commands.may_block) {
        return api_await_reply(rest->exchange, reply);
    }
    while (!link_receive(link, 0, reply)) {
        if (link->state != TUNNEL_OPEN || !http_client_is_waiting(rest->exchange) ||
            !wait_while_signed_in(rest->exchange)) {
            return false;
        }
    }
    return true;
}

static bool receive(struct rest *rest, struct slice *reply) {
    return await_reply(rest, reply) || api_fail_link(rest->exchange);
}

static bool stream_body(struct exchange *exchange) {
    struct http_socket *socket = &exchange->connection->socket;
    http_memory_update_body(exchange);
    /* A probe of the client uses the status line, so it must precede the headers. */
    if (!exchange->streams && tunnel_awaits_delivery(exchange->link.tunnel) &&
        !http_confirm_recipient(exchange)) {
        socket->is_broken = true;
    } else if (!exchange->streams) {
        http_begin_stream(exchange);
    }
    bool is_sent = exchange->streams && http_stream(exchange, buffer_slice(&exchange->reply.body));
    buffer_free(&exchange->reply.body);
    http_memory_update_body(exchange);
    return is_sent;
}

/* The reply of an evicted session no longer counts for its project, so its memory must not stay in
 * use until the socket is full. */
static void abandon_if_evicted(struct rest *rest) {
    struct exchange *exchange = rest->exchange;
    size_t part = exchange->reply.body.size / EVICTION_CHECK_BYTES;
    if (part != rest->checked_part && !tunnel_charge(exchange->link.tunnel, 0)) {
        exchange->connection->socket.is_broken = true;
        rest->is_abandoned = true;
    }
    rest->checked_part = part;
}

/* The reply of a blocking pop keeps the higher limit, because its elements can be returned to the
 * list only if the client has certainly not received them. */
static size_t buffered_max(const struct exchange *exchange) {
    bool is_loaded = exchange->http->body_bytes > ALL_BUFFERED_MAX;
    return is_loaded && !tunnel_awaits_delivery(exchange->link.tunnel) ? BUFFERED_MAX_UNDER_LOAD
                                                                       : BUFFERED_MAX;
}

static bool stream_if_long(void *data) {
    struct rest *rest = data;
    struct exchange *exchange = rest->exchange;
    abandon_if_evicted(rest);
    http_memory_update_body(exchange);
    if (exchange->reply.body.size > buffered_max(exchange)) {
        rest->is_abandoned = !stream_body(exchange) || rest->is_abandoned;
        rest->checked_part = 0;
    }
    return !rest->is_abandoned;
}

static struct rest_writer writer_of(struct rest *rest) {
    return (struct rest_writer){.out = &rest->exchange->reply.body,
                                .is_base64 = rest->is_base64,
                                .flush = stream_if_long,
                                .data = rest};
}

static void put_reply(struct rest *rest, struct slice reply) {
    const struct rest_writer writer = writer_of(rest);
    if (rest->is_resp) {
        rest_put_bytes(&writer, reply);
    } else {
        rest_put_reply(&writer, &reply);
    }
}

static void put_punctuation(struct rest *rest, char c) {
    if (!rest->is_resp) {
        buffer_put_u8(&rest->exchange->reply.body, (uint8_t)c);
    }
}

/* Status 401 promises that nothing ran. A script can write and then return any error, so its NOAUTH
 * proves nothing, and is passed on as an ordinary error. */
static bool is_login_refused(const struct rest *rest, struct slice reply) {
    return rest->exchange->is_login_cached && !rest->commands.has_script &&
           slice_has_prefix(reply, "-NOAUTH ");
}

static void answer_with(struct rest *rest, struct slice reply) {
    if (is_login_refused(rest, reply)) {
        (void)api_fail_reply(rest->exchange, reply_next(&reply).text);
        return;
    }
    rest->exchange->is_one_reply = true;
    rest->exchange->reply.status = reply.data[0] == '-' ? 400 : 200;
    put_reply(rest, reply);
}

static void put_pipeline_reply(struct rest *rest, unsigned position, struct slice reply) {
    const struct buffer *rejected = &rest->commands.rejected;
    if (rest->rejected_at < rejected->size &&
        bytes_get_u32(rejected->data + rest->rejected_at) == position) {
        rest->rejected_at += sizeof(uint32_t);
        reply = slice_of("-ERR " REST_BAD_ARGUMENT "\r\n");
    }
    put_reply(rest, reply);
}

/* Each of the following functions gets the first reply. */

static void answer_pipeline(struct rest *rest, struct slice reply) {
    bool is_connected = true;
    put_punctuation(rest, '[');
    put_pipeline_reply(rest, 0, reply);
    for (unsigned i = 1; i < rest->commands.count && !rest->is_abandoned; i++) {
        http_memory_update_body(rest->exchange);
        is_connected = is_connected && await_reply(rest, &reply);
        put_punctuation(rest, ',');
        put_pipeline_reply(rest, i,
                           is_connected ? reply : slice_of("-UNCERTAIN " API_INTERRUPTED "\r\n"));
    }
    put_punctuation(rest, ']');
}

/* The first error explains why a transaction was discarded, which EXECABORT does not. */
static void answer_transaction(struct rest *rest, struct slice reply) {
    for (unsigned i = 0; i <= rest->commands.count && reply.data[0] != '-'; i++) {
        if (!receive(rest, &reply)) {
            return;
        }
    }
    if (reply.data[0] == '-') {
        answer_with(rest, reply);
        return;
    }
    const struct rest_writer writer = writer_of(rest);
    struct buffer *out = writer.out;
    json_open(out, NULL, '[');
    for (int64_t n = reply_next(&reply).integer; n > 0; n--) {
        json_put_name(out, NULL);
        rest_put_reply(&writer, &reply);
    }
    json_close(out, ']');
}

static void answer_subscription(struct exchange *exchange, struct slice push) {
    bool continues = http_begin_events(exchange);
    while (continues) {
        rest_put_event(&exchange->reply.body, push);
        continues = stream_body(exchange) && push.data[0] != '-' &&
                    http_await_event(exchange, UINT64_MAX, &push);
    }
}

static void answer(struct rest *rest, struct slice first) {
    struct exchange *exchange = rest->exchange;
    enum rest_kind kind = rest->commands.kind;
    rest->is_resp = rest->is_resp && kind != REST_TRANSACTION;
    exchange->reply.status = 200;
    exchange->reply.type = rest->is_resp ? "application/octet-stream" : "application/json";
    if (exchange->is_login_cached && slice_has_prefix(first, "-NOAUTH ")) {
        api_forget_login(exchange);
    }
    if (kind == REST_PIPELINE && !is_login_refused(rest, first)) {
        answer_pipeline(rest, first);
    } else if (kind == REST_TRANSACTION) {
        answer_transaction(rest, first);
    } else if (kind == REST_SUBSCRIPTION && first.data[0] != '-') {
        answer_subscription(exchange, first);
    } else {
        answer_with(rest, first);
    }
    if (exchange->streams) {
        (void)stream_body(exchange);
    }
}

bool rest_matches_request(const struct http_request *request) {
    struct slice token;
    return http_request_credential(request, "Bearer", &token) ||
           http_query_has(request->query, "_token") || rest_knows_path(request->path);
}

void rest_answer(struct exchange *exchange) {
    struct rest rest = {.exchange = exchange};
    struct slice first;
    buffer_put_text(&exchange->reply.headers, API_HEADERS);
    exchange->may_cache_login = true;
    if (check_method(exchange) && read_token(&rest) && read_options(&rest) &&
        api_check_login_early(exchange) && read_commands(&rest) && open_session(&rest) &&
        send_commands(&rest) && receive(&rest, &first)) {
        answer(&rest, first);
    }
    api_recheck_login(exchange);
    rest_commands_free(&rest.commands);
    buffer_free(&rest.project);
}

/* An error reply also has status 200, because a script can return any error code. */
bool rest_run_api_command(struct exchange *exchange) {
    struct rest rest = {.exchange = exchange, .is_resp = true};
    struct slice reply = {0};
    bool has_reply =
        decode_commands(&rest, slice_of("/"), slice_of("")) && api_open_project(exchange) &&
        send_commands(&rest) &&
        (await_reply(&rest, &reply) || api_fail(exchange, 503, "UNCERTAIN", API_INTERRUPTED));
    if (has_reply) {
        exchange->reply.type = "application/octet-stream";
        put_reply(&rest, reply);
    }
    if (exchange->streams) {
        (void)stream_body(exchange);
    }
    rest_commands_free(&rest.commands);
    return has_reply;
}
