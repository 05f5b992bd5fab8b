/* The routes under /session sign in, sign out and describe the caller. */
#include <openssl/rand.h>
#include <stdio.h>

#include "base/json.h"
#include "node/http/api/api.h"
#include "node/http/server/http_internal.h"
#include "node/process/release.h"
#include "node/sessions/auth/access.h"
#include "node/sessions/verb.h"
#include "os/clock.h"

/* --- the caller's identity -------------------------------------------------------------------- */

/* Each flag mirrors the permission of the commands that implement the action. */
static void put_permissions(struct buffer *out, const struct identity *who) {
    bool is_platform = permission_of(who->role, VERB_ADMIN | VERB_PLATFORM) == PERMISSION_GRANTED;
    bool is_service = permission_of(who->role, VERB_SERVICE) == PERMISSION_GRANTED;
    json_open(out, "may", '{');
    json_put_bool(out, "cluster",
                  permission_of(who->role, VERB_SERVICE | VERB_MONITOR) == PERMISSION_GRANTED);
    json_put_bool(out, "projects", is_service);
    json_put_bool(out, "create", is_service);
    json_put_bool(out, "delete", is_platform);
    json_put_bool(out, "quota", is_platform);
    json_put_bool(out, "tokens", is_platform);
    json_put_bool(out, "write", is_service || who->may_write);
    json_close(out, '}');
}

/* Lists the URLs to which the console can fail over. */
static void put_nodes(struct buffer *out, struct http *http) {
    json_open(out, "nodes", '[');
    pthread_mutex_lock(&http->mutex);
    for (unsigned i = 0; i < http->policy.n_nodes; i++) {
        if (http->policy.nodes[i].console[0] != '\0') {
            json_put_message(out, NULL, slice_of(http->policy.nodes[i].console));
        }
    }
    pthread_mutex_unlock(&http->mutex);
    json_close(out, ']');
}

static void put_public_url(struct buffer *out, const struct config_url *url) {
    char text[2 * CONFIG_URL_SIZE];
    if (snprintf(text, sizeof text, "%s%s", url->origin, url->path) > 0) {
        json_put_text(out, "public_url", text);
    }
}

static bool respond_with_identity(struct exchange *exchange, bool with_session) {
    const struct http *http = exchange->http;
    const struct pass *pass = &exchange->pass;
    struct buffer *out = api_json(exchange);
    json_open(out, NULL, '{');
    json_put_text(out, "auth", http->policy.has_auth ? "required" : "off");
    json_put_text(out, "role", session_role_name(pass->who.role, pass->who.may_write));
    if (pass->who.role == ROLE_TOKEN) {
        json_put_bytes(out, "project", slice_make(pass->who.project, pass->who.project_size));
    } else {
        json_put_null(out, "project");
    }
    json_put_optional(out, "expires_at_ms", pass->until_s > 0, pass->until_s * 1000);
    json_put_unsigned(out, "node", http->node_id);
    json_put_text(out, "cluster", http->cluster);
    json_put_text(out, "version", release_name());
    put_permissions(out, &pass->who);
    put_nodes(out, exchange->http);
    put_public_url(out, &http->policy.public_url);
    if (with_session) {
        uint8_t key[PASS_KEY_SIZE];
        api_session_signing_key(exchange->http, key);
        json_put_name(out, "session");
        buffer_put_u8(out, '"');
        pass_write(key, pass, out);
        buffer_put_u8(out, '"');
    }
    json_end_line(out);
    return true;
}

/* --- signing in ------------------------------------------------------------------------------- */

static bool init_session_token(struct exchange *exchange) {
    struct pass *pass = &exchange->pass;
    pass->since_s = clock_wall_ms() / 1000;
    pass->until_s = pass->since_s + PASS_LIFETIME_S;
    return RAND_bytes(pass->id, sizeof pass->id) == 1 ||
           api_fail(exchange, 503, "BUSY", "cannot get random bytes");
}

static bool begin_session(struct exchange *exchange) {
    if (!exchange->http->policy.has_auth) {
        return respond_with_identity(exchange, false);
    }
    struct slice user = api_param(exchange, "user")->text;
    exchange->pass = (struct pass){.who = {.role = ROLE_NONE}};
    exchange->login.size = 0; /* sign-in ignores the Authorization header */
    exchange->user_size = user.size;
    buffer_append_slice(&exchange->login, user);
    buffer_put_u8(&exchange->login, ':');
    buffer_append_slice(&exchange->login, api_param(exchange, "secret")->text);
    return api_connect(exchange) && init_session_token(exchange) &&
           respond_with_identity(exchange, true);
}

/* --- existing sessions ------------------------------------------------------------------------ */

/* A token or named credential may have been revoked since the sign-in. */
static bool is_valid(struct exchange *exchange) {
    const struct identity *who = &exchange->pass.who;
    const struct slice argv[] = {slice_of(who->role == ROLE_TOKEN ? "PROJECT" : "CLIENT"),
                                 slice_of("INFO")};
    struct slice reply;
    return who->token == 0 || (api_connect(exchange) && api_call(exchange, 2, argv, &reply));
}

static bool get_session(struct exchange *exchange) {
    if (exchange->login.size > 0) {
        return api_connect(exchange) && respond_with_identity(exchange, false);
    }
    if (!is_valid(exchange)) {
        if (exchange->reply.status != 401 && exchange->reply.status != 404) {
            return false;
        }
        exchange->pass = (struct pass){.who = {.role = ROLE_NONE}};
    }
    return respond_with_identity(exchange, false);
}

static bool renew_session(struct exchange *exchange) {
    struct pass *pass = &exchange->pass;
    uint64_t now_s = clock_wall_ms() / 1000;
    if (pass->until_s == 0) {
        return api_fail(exchange, 400, "ERR",
                        "there is no session to renew: the request has no session token; sign in "
                        "with POST /session");
    }
    if (now_s >= pass->since_s + PASS_RENEWABLE_S) {
        return api_fail(exchange, 401, "NOAUTH", "the session has ended: sign in again");
    }
    if (!is_valid(exchange)) {
        return false;
    }
    pass->until_s = now_s + PASS_LIFETIME_S;
    return respond_with_identity(exchange, true);
}

static bool end_session(struct exchange *exchange) {
    struct http *http = exchange->http;
    if (exchange->pass.until_s > 0) {
        pthread_mutex_lock(&http->mutex);
        sign_outs_add(&http->sign_outs, exchange->pass.id, clock_wall_ms() / 1000);
        http->has_sign_out = true;
        pthread_mutex_unlock(&http->mutex);
    }
    return true;
}

static const char login_missing[] =
    "signing in requires \"user\" (a credential or a project) and \"secret\"";

static const struct api_field permission_fields[] = {
    API_ALWAYS("cluster", API_FLAG), API_ALWAYS("projects", API_FLAG),
    API_ALWAYS("create", API_FLAG),  API_ALWAYS("delete", API_FLAG),
    API_ALWAYS("quota", API_FLAG),   API_ALWAYS("tokens", API_FLAG),
    API_ALWAYS("write", API_FLAG),   {.name = NULL}};

static const struct api_field session_response[] = {
    API_FIELD("auth", CHOICE, NULL, .choices = "off required", .is_required = true),
    API_FIELD("role", CHOICE, NULL,
              .choices = "none open reader writer service admin platform backup monitor",
              .is_required = true),
    API_OR_NULL("project", API_TEXT),
    API_OR_NULL("expires_at_ms", API_NUMBER),
    API_ALWAYS("node", API_NUMBER),
    API_ALWAYS("cluster", API_TEXT),
    API_ALWAYS("version", API_TEXT),
    API_FIELD("may", OBJECT, NULL, .members = permission_fields, .is_required = true),
    API_ALWAYS("nodes", API_LIST),
    API_FIELD("public_url", TEXT, "the node's http_public_url, if it is set"),
    API_FIELD("session", TEXT, "session token for Authorization: Bearer, returned on sign-in"),
    {.name = NULL}};

static const struct api_route routes[] = {
    {"GET", "/session", get_session, API_ANYBODY, .is_connection_exempt = true,
     .help = "Returns the caller's identity and role, and the API addresses of the other nodes",
     .response = session_response},
    {"POST", "/session", begin_session, API_ANYBODY, .is_connection_exempt = true,
     .help = "Signs in and returns a session that every node accepts for ten minutes",
     .members = {API_FIELD("user", TEXT, "admin, service, a named credential or a project",
                           .is_required = true, .min = 1, .missing_message = login_missing),
                 API_FIELD("secret", TEXT, "the user's secret, or a token of the project",
                           .is_required = true, .missing_message = login_missing)},
     .has_secrets = true, .response = session_response},
    {"DELETE", "/session", end_session, API_AUTHENTICATED, .is_connection_exempt = true,
     .help = "Ends the session immediately on this node, and within a second on the others",
     .status = 204},
    {"POST", "/session/renew", renew_session, API_AUTHENTICATED, .is_connection_exempt = true,
     .help = "Renews the session, for up to 12 hours after sign-in", .response = session_response},
};

const struct api_route_table api_sessions = API_ROUTE_TABLE(routes);
