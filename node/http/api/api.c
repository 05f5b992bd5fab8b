#include "node/http/api/api.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "node/http/api/login_cache.h"
#include "node/http/api/rest_codec.h"
#include "node/sessions/auth/token_locator.h"
#include "os/clock.h"
#include "protocol/health/reason.h"

/* --- errors ----------------------------------------------------------------------------------- */

/* An EventSource never reconnects after a status other than 200. A transient error therefore
 * becomes an empty stream, which makes it retry from the same position. */
static bool defer_event_stream(struct exchange *exchange, unsigned status) {
    if (exchange->request->last_event_id.size == 0 || (status != 429 && status != 503)) {
        return false;
    }
    exchange->reply.status = 200;
    exchange->reply.type = "text/event-stream";
    buffer_assign(&exchange->reply.body, slice_of("retry: 1000\n\n"));
    return true;
}

static void put_error(struct buffer *out, const char *code, struct slice message) {
    json_open(out, "error", '{');
    json_put_text(out, "code", code);
    json_put_message(out, "message", message);
    json_close(out, '}');
}

void api_audit(const struct exchange *exchange, struct audit_record *record) {
    const struct identity *who = &exchange->pass.who;
    if (exchange->http->audit == NULL) {
        return;
    }
    record->protocol = "http";
    record->role = session_role_name(who->role, who->may_write);
    record->id = who->token;
    if (who->role >= ROLE_SERVICE) {
        struct slice name =
            who->token != 0 ? slice_make(who->project, who->project_size) : slice_of(record->role);
        snprintf(record->credential, sizeof record->credential, "%.*s", (int)name.size,
                 (const char *)name.data);
    }
    snprintf(record->peer, sizeof record->peer, "%s", exchange->peer);
    audit_log_write(exchange->http->audit, record);
}

/* The record names the route instead of the URL, which may contain keys or secrets. */
static void audit_refusal(const struct exchange *exchange, const char *code) {
    const struct api_route *route = exchange->route;
    struct audit_record record = {.action = "http.request", .outcome = AUDIT_DENIED, .error = code};
    if (route != NULL) {
        snprintf(record.target, sizeof record.target, "%s /api/v1%s", route->method, route->path);
    } else if (exchange->is_rest) {
        snprintf(record.target, sizeof record.target, "REST command");
    } else if (slice_equal(exchange->request->path, slice_of("/metrics"))) {
        snprintf(record.target, sizeof record.target, "GET /metrics");
    }
    api_audit(exchange, &record);
}

void api_refuse(struct exchange *exchange, unsigned status, const char *code, const char *message) {
    struct buffer *out = &exchange->reply.body;
    if ((status == 401 || status == 403) && !exchange->is_command_error) {
        audit_refusal(exchange, code);
    }
    if (defer_event_stream(exchange, status)) {
        return;
    }
    exchange->reply.status = status;
    exchange->reply.type = "application/json";
    out->size = 0;
    if (exchange->is_rest) {
        struct buffer text = {0};
        buffer_printf(&text, "%s %s", code, message);
        rest_put_error(out, buffer_slice(&text));
        buffer_free(&text);
    } else {
        json_open(out, NULL, '{');
        put_error(out, code, slice_of(message));
        json_end_line(out);
    }
    if (status == 429) {
        buffer_append_slice(&exchange->reply.headers, slice_of("Retry-After: 1\r\n"));
    }
}

bool api_fail(struct exchange *exchange, unsigned status, const char *code, const char *format,
              ...) {
    char message[1024] = "";
    size_t used = 0;
    va_list arguments;
    if (exchange->element > 0) {
        used = (size_t)snprintf(message, sizeof message, "element %u: ", exchange->element);
    }
    va_start(arguments, format);
    vsnprintf(message + used, sizeof message - used, format, arguments);
    va_end(arguments);
    if (exchange->error_suffix != NULL) {
        used = strlen(message);
        snprintf(message + used, sizeof message - used, "%s", exchange->error_suffix);
    }
    api_refuse(exchange, status, code, message);
    return false;
}

static unsigned status_of(const char *code) {
    static const struct {
        const char *code;
        unsigned status;
    } statuses[] = {{"NOAUTH", 401},    {"WRONGPASS", 401}, {"NOPERM", 403},  {"NOPROJECT", 404},
                    {"TOOBIG", 413},    {"BUSY", 429},      {"GONE", 410},    {"NOLEADER", 503},
                    {"UNCERTAIN", 503}, {"STALE", 503},     {"QUOTA", 507},   {"NOSPACE", 507},
                    {"CHANGED", 409},   {"WRONGTYPE", 409}, {"NOSCRIPT", 404}};
    for (size_t i = 0; i < sizeof statuses / sizeof statuses[0]; i++) {
        if (strcmp(statuses[i].code, code) == 0) {
            return statuses[i].status;
        }
    }
    return 400;
}

/* Copies the error code of a RESP error to `code`, and returns the message. */
static struct slice split_error(struct slice text, char code[32]) {
    slice_to_text(slice_cut(&text, ' '), code, 32);
    return text;
}

void api_put_error(struct buffer *out, struct slice text) {
    char code[32];
    struct slice message = split_error(text, code);
    put_error(out, code, message);
}

bool api_fail_reply(struct exchange *exchange, struct slice text) {
    char code[32];
    struct slice message = split_error(text, code);
    char line[1024];
    exchange->is_command_error = true;
    slice_to_text(text, line, sizeof line);
    if (reason_of(line) == REASON_PROJECT_EXISTS) {
        return api_fail(exchange, 409, "EXISTS", "a project with this name already exists");
    }
    if (slice_has_prefix(text, "ERR max number of clients reached")) { /* Redis defines this text */
        snprintf(code, sizeof code, "BUSY");
    }
    return api_fail(exchange, status_of(code), code, "%.*s", (int)message.size,
                    message.size > 0 ? (const char *)message.data : "");
}

bool api_fail_link(struct exchange *exchange) {
    if (exchange->link.state == TUNNEL_REFUSED) {
        return api_fail(exchange, 503, "BUSY",
                        "this node is stopping or has reached max_connections; no command was run");
    }
    /* BUSY promises that nothing has changed. Only a REST command can write with these methods. */
    const struct http_request *request = exchange->request;
    if (!exchange->is_rest &&
        (http_request_is(request, "GET") || http_request_is(request, "HEAD"))) {
        return api_fail(exchange, 503, "BUSY",
                        "the request was interrupted, for example because this node is stopping");
    }
    return api_fail(exchange, 503, "UNCERTAIN", API_INTERRUPTED);
}

/* --- authentication --------------------------------------------------------------------------- */

void api_session_signing_key(struct http *http, uint8_t key[PASS_KEY_SIZE]) {
    if (http->key_generation != atomic_load(&http->generation)) {
        pthread_mutex_lock(&http->mutex);
        struct credentials credentials = http->credentials;
        http->key_generation = atomic_load(&http->generation);
        pthread_mutex_unlock(&http->mutex);
        pass_derive_signing_key(&credentials, http->cluster, http->key);
    }
    memcpy(key, http->key, PASS_KEY_SIZE);
}

/* Sets *may_learn if peers may still report sign-outs that this node does not know. */
static enum sign_out_state check_sign_outs(struct http *http, const struct pass *pass,
                                           bool *may_learn) {
    pthread_mutex_lock(&http->mutex);
    enum sign_out_state state = sign_outs_check(&http->sign_outs, pass);
    *may_learn = !http->sign_outs.has_heard && http->policy.n_nodes != 1;
    pthread_mutex_unlock(&http->mutex);
    return state;
}

bool api_session_has_ended(const struct exchange *exchange) {
    const struct pass *pass = &exchange->pass;
    bool may_learn;
    return pass->until_s > 0 &&
           (clock_wall_ms() / 1000 >= pass->until_s ||
            check_sign_outs(exchange->http, pass, &may_learn) != SESSION_IS_VALID);
}

static bool parse_basic_auth(struct exchange *exchange, struct slice text) {
    struct buffer *login = &exchange->login;
    const uint8_t *colon = base64_decode(text, login) && login->size > 0
                               ? memchr(login->data, ':', login->size)
                               : NULL;
    if (colon == NULL) {
        return api_fail(exchange, 401, "NOAUTH",
                        "Authorization: Basic requires a user and a secret");
    }
    /* A project's name may contain colons, but its token cannot. */
    const uint8_t *last = memrchr(login->data, ':', login->size);
    size_t last_at = (size_t)(last - login->data);
    bool is_token = slice_has_prefix(slice_make(last, login->size - last_at), ":ikv_");
    exchange->user_size = is_token ? last_at : (size_t)(colon - login->data);
    return true;
}

static bool parse_session_token(struct exchange *exchange, struct slice text) {
    struct http *http = exchange->http;
    struct pass *pass = &exchange->pass;
    bool may_learn = false;
    enum sign_out_state state = SESSION_HAS_ENDED;
    uint8_t key[PASS_KEY_SIZE];
    api_session_signing_key(http, key);
    if (pass_read(key, text, clock_wall_ms() / 1000, pass)) {
        state = check_sign_outs(http, pass, &may_learn);
    }
    if (state == SESSION_IS_VALID) {
        return true;
    }
    *pass = (struct pass){.who = {.role = ROLE_NONE}};
    if (state == SESSION_IS_UNKNOWN && may_learn) {
        return api_fail(exchange, 503, "STALE",
                        "this node started after the session was created, and cannot yet confirm "
                        "with its peers that it is still valid");
    }
    return api_fail(exchange, 401, "NOAUTH", "the session has ended: sign in again");
}

static bool parse_authorization(struct exchange *exchange) {
    struct http *http = exchange->http;
    struct slice authorization = exchange->request->authorization;
    struct slice text;
    exchange->pass.who.role = http->policy.has_auth ? ROLE_NONE : ROLE_OPEN;
    if (!http->policy.has_auth || authorization.size == 0) {
        return true;
    }
    if (http_request_credential(exchange->request, "Basic", &text)) {
        return parse_basic_auth(exchange, text);
    }
    return parse_session_token(exchange, http_request_credential(exchange->request, "Bearer", &text)
                                             ? text
                                             : slice_of(""));
}

/* --- commands --------------------------------------------------------------------------------- */

/* The session times out a command that makes no progress, so the request needs no deadline while
 * its client is waiting. A client that has closed its side may still read. It gets a limited time,
 * unless it has sent a long batch (see half_close.c). */
bool api_await_reply(struct exchange *exchange, struct slice *reply) {
    enum { CLIENT_CHECK_MS = 60000 };
    const struct http_socket *socket = &exchange->connection->socket;
    for (;;) {
        uint64_t due_ms = clock_coarse_ms() + CLIENT_CHECK_MS;
        if (link_receive(&exchange->link, CLIENT_CHECK_MS, reply)) {
            return true;
        }
        bool is_canceled = clock_coarse_ms() < due_ms;
        if (exchange->link.state != TUNNEL_OPEN || is_canceled || socket->is_broken ||
            (socket->has_ended && !http_socket_has_long_batch(socket))) {
            return false;
        }
    }
}

bool api_receive(struct exchange *exchange, struct slice *reply) {
    if (!api_await_reply(exchange, reply)) {
        return api_fail_link(exchange);
    }
    if (reply->data[0] == '-') {
        struct reply error = reply_next(reply);
        return api_fail_reply(exchange, error.text);
    }
    return true;
}

bool api_call(struct exchange *exchange, unsigned argc, const struct slice *argv,
              struct slice *reply) {
    link_send(&exchange->link, argc, argv);
    return api_receive(exchange, reply);
}

bool api_exec(struct exchange *exchange, unsigned n, struct slice *reply) {
    bool ok = true;
    link_send_strings(&exchange->link, "EXEC");
    for (unsigned i = 0; i < n + 2 && ok; i++) { /* MULTI and EXEC have replies too */
        ok = api_receive(exchange, reply);
    }
    return ok;
}

/* Derives the caller's identity from the CLIENT INFO reply after a successful AUTH. */
static void parse_identity(struct exchange *exchange, struct slice line, struct slice user,
                           struct slice secret) {
    static const char field[] = " access=";
    struct identity *who = &exchange->pass.who;
    const uint8_t *at = memmem(line.data, line.size, field, sizeof field - 1);
    at = at != NULL ? at + sizeof field - 1 : line.data;
    struct slice access = slice_make(at, line.size - (size_t)(at - line.data));
    access = slice_cut(&access, ' ');
    *who = (struct identity){.role = ROLE_TOKEN};
    for (enum session_role role = ROLE_SERVICE; role <= ROLE_MONITOR; role++) {
        who->role =
            slice_equal(access, slice_of(session_role_name(role, false))) ? role : who->role;
    }
    /* A project may have a reserved name, and its token alone still signs in. */
    if (who->role != ROLE_TOKEN && credentials_is_reserved(user)) {
        return;
    }
    who->may_write = slice_equal(access, slice_of("writer"));
    who->token = who->role == ROLE_TOKEN ? token_text_id(secret) : credential_text_id(secret);
    who->project_size = (uint16_t)user.size;
    if (user.size > 0) { /* AUTH has refused any name that would not fit */
        memcpy(who->project, user.data, user.size);
    }
}

static struct login_attempt describe_login(const struct exchange *exchange) {
    struct slice login = buffer_slice(&exchange->login);
    size_t secret_at = exchange->user_size + 1;
    return (struct login_attempt){.peer = exchange->peer,
                                  .user = slice_make(login.data, exchange->user_size),
                                  .omits_user = exchange->is_rest && exchange->user_size == 0,
                                  .secret =
                                      slice_make(login.data + secret_at, login.size - secret_at),
                                  .generation = atomic_load(&exchange->http->generation),
                                  .now_ms = clock_coarse_ms()};
}

/* The last field of CLIENT INFO is the project, in which spaces are percent-encoded. It is empty if
 * the session is no longer signed in. */
static bool parse_project(struct slice line, struct buffer *project) {
    static const char field[] = " user=";
    const uint8_t *at = memrchr(line.data, ' ', line.size);
    struct slice rest = at != NULL ? slice_make(at, line.size - (size_t)(at - line.data)) : line;
    if (!slice_has_prefix(rest, field)) {
        return false;
    }
    rest = slice_make(rest.data + sizeof field - 1, rest.size - (sizeof field - 1));
    return http_percent_decode(slice_cut(&rest, '\n'), false, project) && project->size > 0;
}

static bool authenticate(struct exchange *exchange, const struct login_attempt *attempt) {
    const struct slice argv[] = {
        slice_of("AUTH"), attempt->omits_user ? attempt->secret : attempt->user, attempt->secret};
    struct slice reply;
    if (!api_call(exchange, attempt->omits_user ? 2 : 3, argv, &reply)) {
        return false;
    }
    link_send_strings(&exchange->link, "CLIENT", "INFO");
    if (!api_receive(exchange, &reply)) {
        return false;
    }
    struct slice line = reply_next(&reply).text;
    struct buffer project = {0};
    if (attempt->omits_user && !parse_project(line, &project)) {
        buffer_free(&project);
        return api_fail(exchange, 401, "WRONGPASS", "%s", error_describe(ERROR_WRONGPASS));
    }
    parse_identity(exchange, line, attempt->omits_user ? buffer_slice(&project) : attempt->user,
                   attempt->secret);
    buffer_free(&project);
    login_cache_add(exchange->http->logins, attempt, &exchange->pass.who);
    return true;
}

bool api_connect(struct exchange *exchange) {
    struct identity *who = &exchange->pass.who;
    http_close_link(exchange);
    if (exchange->login.size == 0) {
        return http_open_link(exchange);
    }
    const struct login_attempt attempt = describe_login(exchange);
    *who = (struct identity){.role = ROLE_NONE};
    exchange->is_login_cached =
        exchange->may_cache_login && login_cache_find(exchange->http->logins, &attempt, who);
    bool is_connected =
        http_open_link(exchange) && (exchange->is_login_cached || authenticate(exchange, &attempt));
    http_memory_follow_login(exchange);
    return is_connected;
}

/* The request must count against some project's share while it waits for the shard. The locator
 * stands in for the name, behind a byte that no name contains. */
static bool ask_for_owner(struct exchange *exchange, const struct login_attempt *attempt,
                          const struct token_locator *locator) {
    uint8_t name[1 + 2 * sizeof(uint32_t)] = {0};
    bytes_put_u32(name + 1, locator->slot);
    bytes_put_u32(name + 1 + sizeof(uint32_t), locator->name_hash);
    bool is_valid = http_charge_to_project(exchange, slice_make(name, sizeof name)) &&
                    http_open_link(exchange) && authenticate(exchange, attempt);
    http_close_link(exchange);
    return is_valid;
}

bool api_identify_token(struct exchange *exchange, const struct token_locator *locator) {
    struct identity *who = &exchange->pass.who;
    const struct login_attempt attempt = describe_login(exchange);
    *who = (struct identity){.role = ROLE_NONE};
    return login_cache_find(exchange->http->logins, &attempt, who) ||
           ask_for_owner(exchange, &attempt, locator);
}

bool api_check_login_early(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    bool is_small = request->length <= HTTP_UNRESERVED_BYTES && !request->is_chunked &&
                    !http_request_is_gzip(request);
    /* Many small bodies can fill the memory too, and only a login shows whose they are. */
    is_small =
        is_small && (request->length == 0 || !http_memory_is_frozen(exchange->connection, 0));
    if (exchange->login.size == 0 || is_small) {
        return true;
    }
    bool is_valid = api_connect(exchange);
    http_close_link(exchange);
    return is_valid;
}

bool api_charge_to_project(struct exchange *exchange, struct slice project) {
    const struct identity *who = &exchange->pass.who;
    if (who->role == ROLE_TOKEN) {
        project = slice_make(who->project, who->project_size);
    } else if (exchange->login.size > 0) {
        const struct login_attempt attempt = describe_login(exchange);
        project = token_text_id(attempt.secret) != 0 ? attempt.user : project;
    }
    return http_charge_to_project(exchange, project);
}

static bool join_share_of_query(struct exchange *exchange) {
    struct buffer project = {0};
    (void)http_query_get(exchange->request->query, "project", &project);
    bool has_joined = api_charge_to_project(exchange, buffer_slice(&project));
    buffer_free(&project);
    return has_joined;
}

void api_forget_login(struct exchange *exchange) {
    const struct login_attempt attempt = describe_login(exchange);
    login_cache_remove(exchange->http->logins, &attempt);
}

void api_recheck_login(struct exchange *exchange) {
    if (exchange->is_login_cached && exchange->reply.status == 401) {
        api_forget_login(exchange);
        (void)api_connect(exchange);
    }
}

bool api_use_project(struct exchange *exchange, struct slice name) {
    const struct identity *who = &exchange->pass.who;
    const struct slice argv[] = {slice_of("PROJECT"), slice_of("USE"), name};
    struct slice reply;
    bool is_current =
        who->role == ROLE_TOKEN && slice_equal(name, slice_make(who->project, who->project_size));
    return is_current || api_call(exchange, 3, argv, &reply);
}

bool api_select(struct exchange *exchange, unsigned database) {
    struct api_number_text number = {0};
    const struct slice argv[] = {slice_of("SELECT"), api_number(&number, database)};
    struct slice reply;
    return api_call(exchange, 2, argv, &reply);
}

bool api_open_project(struct exchange *exchange) {
    struct slice name = api_param(exchange, "project")->text;
    if (!api_connect(exchange)) {
        return false;
    }
    if (name.size == 0 && exchange->pass.who.role != ROLE_TOKEN) {
        return api_fail(exchange, 400, "ERR", "the parameter project is missing");
    }
    unsigned database = api_database(exchange);
    return (name.size == 0 || api_use_project(exchange, name)) &&
           (database == 0 || api_select(exchange, database));
}

/* --- JSON ------------------------------------------------------------------------------------- */

/* Sets the route's success status. */
static void set_success_status(struct exchange *exchange) {
    unsigned status = exchange->route->status;
    exchange->reply.status = status > 0 ? status : 200;
}

void api_put_ttl(struct buffer *out, int64_t ttl_ms) {
    json_put_optional(out, "ttl_ms", ttl_ms >= 0, (uint64_t)ttl_ms);
}

/* A cursor is binary, so it is encoded as hexadecimal for use in a query. */
void api_put_next(struct buffer *out, const struct reply *cursor) {
    if (cursor->kind == REPLY_NIL) {
        json_put_null(out, "next");
        return;
    }
    json_put_name(out, "next");
    buffer_put_u8(out, '"');
    for (size_t i = 0; i < cursor->text.size; i++) {
        buffer_printf(out, "%02x", cursor->text.data[i]);
    }
    buffer_put_u8(out, '"');
}

struct buffer *api_json(struct exchange *exchange) {
    set_success_status(exchange);
    exchange->reply.type = "application/json";
    exchange->reply.body.size = 0;
    return &exchange->reply.body;
}

/* --- routes ----------------------------------------------------------------------------------- */

static const struct api_route_table *const route_tables[] = {
    &api_sessions, &api_description, &api_cluster,  &api_projects, &api_usage,   &api_keys,
    &api_key,      &api_elements,    &api_atomic,   &api_queues,   &api_changes, &api_files,
    &api_history,  &api_prefixes,    &api_commands, &api_backups};

const struct api_route *api_route_at(size_t i) {
    for (size_t k = 0; k < sizeof route_tables / sizeof route_tables[0]; k++) {
        if (i < route_tables[k]->n) {
            return &route_tables[k]->routes[i];
        }
        i -= route_tables[k]->n;
    }
    return NULL;
}

const char *api_role_name(enum api_role role) {
    static const char *const names[] = {"anybody",  "reader",  "writer",       "service",
                                        "platform", "monitor", "authenticated"};
    return names[role];
}

static bool matches_path(const struct http_request *request, const char *path) {
    static const char base[] = "/api/v1";
    size_t size = sizeof base - 1;
    return request->path.size > size && memcmp(request->path.data, base, size) == 0 &&
           slice_equal(slice_make(request->path.data + size, request->path.size - size),
                       slice_of(path));
}

static void put_methods(struct exchange *exchange) {
    struct buffer *out = &exchange->reply.headers;
    const char *separator = "Allow: ";
    const struct api_route *route;
    for (size_t i = 0; (route = api_route_at(i)) != NULL; i++) {
        if (matches_path(exchange->request, route->path)) {
            buffer_printf(out, "%s%s", separator, route->method);
            separator = ", ";
        }
    }
    buffer_append(out, "\r\n", 2);
}

/* HEAD is GET without the body. */
static const struct api_route *find_route(struct exchange *exchange) {
    const struct http_request *request = exchange->request;
    struct slice method = http_request_is(request, "HEAD") ? slice_of("GET") : request->method;
    const struct api_route *route;
    bool has_path = false;
    for (size_t i = 0; (route = api_route_at(i)) != NULL; i++) {
        if (matches_path(request, route->path)) {
            has_path = true;
            if (slice_equal(method, slice_of(route->method))) {
                return route;
            }
        }
    }
    if (has_path) {
        put_methods(exchange);
        (void)api_fail(exchange, 405, "METHOD", "this method is not allowed for this path");
    } else {
        (void)api_fail(exchange, 404, "NOTFOUND", "no such API endpoint");
    }
    return NULL;
}

/* Adds the CORS headers that let the console of another node call this one. */
static void allow_origin(struct exchange *exchange) {
    struct slice origin = exchange->request->origin;
    struct buffer *out = &exchange->reply.headers;
    buffer_append_slice(out, slice_of("Vary: Origin\r\nAccess-Control-Allow-Origin: "));
    buffer_append_slice(out, origin);
    buffer_append_slice(out, slice_of("\r\nAccess-Control-Expose-Headers: ETag, X-Version, "
                                      "Retry-After, Content-Disposition\r\n"));
}

static void respond_to_preflight(struct exchange *exchange) {
    exchange->reply.status = 204;
    buffer_append_slice(
        &exchange->reply.headers,
        slice_of("Access-Control-Allow-Methods: GET, POST, PUT, PATCH, DELETE\r\n"
                 "Access-Control-Allow-Headers: Authorization, Content-Type, X-Invoke-KV, "
                 "If-Match, If-None-Match, Content-Encoding\r\n"
                 "Access-Control-Max-Age: 600\r\n"));
}

struct slice api_number(struct api_number_text *storage, uint64_t number) {
    int size = snprintf(storage->text, sizeof storage->text, "%" PRIu64, number);
    return slice_make(storage->text, (size_t)size);
}

/* CLUSTER SPLITS needs the same role as metrics, is cheap, and works without a quorum. */
bool api_may_monitor(struct exchange *exchange) {
    const struct slice argv[] = {slice_of("CLUSTER"), slice_of("SPLITS")};
    struct slice reply;
    bool is_allowed =
        parse_authorization(exchange) &&
        (exchange->pass.who.role != ROLE_NONE || exchange->login.size > 0 ||
         api_fail(exchange, 401, "NOAUTH",
                  "metrics require a credential, such as one with the monitor role")) &&
        api_connect(exchange) && api_call(exchange, 2, argv, &reply);
    http_close_link(exchange);
    return is_allowed;
}

void api_handle_request(struct exchange *exchange) {
    buffer_put_text(&exchange->reply.headers, API_HEADERS);
    if (http_is_cross_origin(exchange->request)) {
        allow_origin(exchange);
    }
    if (http_request_is(exchange->request, "OPTIONS")) {
        respond_to_preflight(exchange);
        return;
    }
    const struct api_route *route = find_route(exchange);
    exchange->route = route;
    bool is_open = route != NULL && route->role == API_ANYBODY;
    if (route != NULL &&
        (parse_authorization(exchange) || (is_open && exchange->reply.status == 401))) {
        struct api_value values[2 * API_FIELDS_MAX];
        exchange->params = values;
        bool is_allowed =
            is_open || exchange->pass.who.role != ROLE_NONE || exchange->login.size > 0 ||
            api_fail(exchange, 401, "NOAUTH",
                     "authentication required: sign in first, or send an Authorization header");
        exchange->may_cache_login = route->is_data_path;
        exchange->is_connection_exempt = route->is_connection_exempt;
        if (is_allowed && api_check_login_early(exchange) && join_share_of_query(exchange) &&
            api_parse_params(exchange) && (route->is_data_path || http_take_bulk_slot(exchange))) {
            set_success_status(exchange);
            (void)route->handle(exchange);
        }
        api_free_params(exchange);
    }
    api_recheck_login(exchange);
}
