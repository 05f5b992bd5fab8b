/* Commands for the connection itself: PING, HELLO, CLIENT and similar ones. */
#include <stdio.h>

#include "base/number.h"
#include "node/commands/connection/auth.h"
#include "node/commands/handlers.h"
#include "node/sessions/limits.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "protocol/resp.h"

void verb_ping(struct call *call) {
    if (call->argc > 2) {
        args_wrong_count(call);
    } else if (call_version(call) < 3 && subscriptions_exist(call->session)) {
        struct buffer *out = call_reply(call);
        resp_write_array(out, 2);
        resp_write_bulk(out, slice_of("pong"));
        resp_write_bulk(out, call->argc == 2 ? call->argv[1] : slice_of(""));
    } else if (call->argc == 2) {
        resp_write_bulk(call_reply(call), call->argv[1]);
    } else {
        resp_write_simple(call_reply(call), "PONG");
    }
}

void verb_echo(struct call *call) {
    resp_write_bulk(call_reply(call), call->argv[1]);
}

void verb_quit(struct call *call) {
    call_ok(call);
    call->session->closing = true;
}

void verb_reset(struct call *call) {
    subscriptions_free(call->session);
    session_limits_leave(call->session);
    session_set_defaults(call->session);
    resp_write_simple(call_reply(call), "RESET");
}

/* A name may be empty, which removes it. */
static bool check_name(struct call *call, struct slice name) {
    if (name.size > SESSION_CLIENT_NAME) {
        call_error(call, "TOOBIG", "client name of %zu bytes exceeds the limit of %d bytes",
                   name.size, SESSION_CLIENT_NAME);
        return false;
    }
    for (size_t i = 0; i < name.size; i++) {
        if (name.data[i] < '!' || name.data[i] > '~') {
            return REJECT(call,
                          "Client names cannot contain spaces, newlines or special characters.");
        }
    }
    return true;
}

/* Points *auth at the project and token if AUTH is present. */
static bool parse_hello(struct call *call, struct hello_options *options,
                        const struct slice **auth) {
    struct slice name = {0};
    if (call->argc == 1) {
        return true;
    }
    int64_t version;
    if (!number_parse_integer(call->argv[1], &version)) {
        return REJECT(call, "Protocol version is not an integer or out of range");
    }
    if (version != 2 && version != 3) {
        call_error(call, "NOPROTO", "unsupported protocol version");
        return false;
    }
    options->version = (int)version;
    for (unsigned i = 2; i < call->argc; i++) {
        struct slice word = call->argv[i];
        unsigned left = call->argc - 1 - i;
        if (slice_equal_nocase(word, "AUTH") && left >= 2) {
            *auth = &call->argv[i + 1];
            i += 2;
        } else if (slice_equal_nocase(word, "SETNAME") && left >= 1) {
            options->has_name = true;
            name = call->argv[++i];
        } else {
            return REJECT(call, "Syntax error in HELLO option '%.*s'", EXCERPT(word, 128));
        }
    }
    slice_to_text(name, options->name, sizeof options->name);
    return check_name(call, name);
}

void verb_hello(struct call *call) {
    struct hello_options hello = {.version = call_version(call)};
    const struct slice *auth = NULL;
    if (!parse_hello(call, &hello, &auth)) {
        return;
    }
    if (auth != NULL) {
        call_authenticate(call, auth[0], auth[1], &hello);
    } else if (call->session->access.role == ROLE_NONE) {
        call_error(call, "NOAUTH",
                   "authentication required: HELLO protover AUTH project token, or AUTH first");
    } else {
        hello_greet(call->session, &hello, call_reply(call));
    }
}

void verb_client_setname(struct call *call) {
    if (check_name(call, call->argv[2])) {
        slice_to_text(call->argv[2], call->session->name, sizeof call->session->name);
        call_ok(call);
    }
}

void verb_client_getname(struct call *call) {
    if (call->session->name[0] == '\0') {
        resp_write_null(call_reply(call), call_version(call));
    } else {
        resp_write_bulk(call_reply(call), slice_of(call->session->name));
    }
}

void verb_client_id(struct call *call) {
    resp_write_integer(call_reply(call), (int64_t)call->session->id);
}

void verb_client_setinfo(struct call *call) {
    bool is_name = slice_equal_nocase(call->argv[2], "LIB-NAME");
    if (is_name) {
        call->session->is_ioredis = slice_has_prefix(call->argv[3], "ioredis");
    }
    if (is_name || slice_equal_nocase(call->argv[2], "LIB-VER")) {
        call_ok(call);
        return;
    }
    struct slice word = call->argv[2];
    call_error(call, "ERR", "Unrecognized option '%.*s'", EXCERPT(word, 128));
}

void verb_client_no_evict(struct call *call) {
    if (args_require(call, ARGS_KEYWORD(call->argv[2], "ON", "OFF") >= 0)) {
        call_ok(call);
    }
}

/* Escapes a project name for use in a space-separated field. */
static void put_project(struct buffer *out, struct slice name) {
    for (size_t i = 0; i < name.size; i++) {
        uint8_t c = name.data[i];
        if (c == ' ' || c == '%') {
            buffer_append_slice(out, slice_of(c == ' ' ? "%20" : "%25"));
        } else {
            buffer_put_u8(out, c);
        }
    }
}

/* Some clients fail if one of Redis's memory fields is missing. Only the total size of the
 * input is tracked. */
static void describe_memory(struct buffer *out, const struct session *session) {
    size_t replies = session->unsent + session->queued;
    buffer_printf(out,
                  "qbuf=%zu qbuf-free=0 argv-mem=0 multi-mem=%zu rbs=0 rbp=0 obl=0 oll=%u omem=%zu "
                  "tot-mem=%zu events=r ",
                  session->input_memory, transaction_memory(&session->transaction),
                  session->reads + session->writes, replies,
                  sizeof *session + session->input_memory + replies);
}

/* Returns the name of the connection's role, as used in docs/commands.md. */
static const char *access_name(const struct session_access *access) {
    return session_role_name(access->role == ROLE_OPEN ? ROLE_ADMIN : access->role,
                             session_access_may_write(access));
}

/* Writes one line with Redis's fields and the connection's role. */
static void describe_session(struct buffer *out, const struct session *session, uint64_t now_ms) {
    const struct transaction *transaction = &session->transaction;
    buffer_printf(
        out,
        "id=%llu addr=%s laddr=%s name=%s age=%llu idle=%llu flags=%s db=0 sub=%u psub=%u "
        "multi=%d ssub=%u watch=%u ",
        (unsigned long long)session->id, session->peer, session->local, session->name,
        (unsigned long long)((now_ms - session->since_ms) / 1000),
        (unsigned long long)((now_ms - session->active_ms) / 1000),
        transaction->is_open           ? "x"
        : subscriptions_exist(session) ? "P"
                                       : "N",
        subscriptions_count(session, CHANNEL_PLAIN), subscriptions_count(session, CHANNEL_PATTERN),
        transaction->is_open ? (int)transaction->plan.count : -1,
        subscriptions_count(session, CHANNEL_SHARDED), transaction->n_watched);
    describe_memory(out, session);
    buffer_printf(out, "ops=%u cmd=%s redir=-1 resp=%d fd=-1 lib-name= lib-ver= access=%s ",
                  session->reads + session->writes,
                  session->last_verb != NULL ? session->last_verb->name : "NULL", session->version,
                  access_name(&session->access));
    if (session->access.credential_id != 0) {
        buffer_printf(out, "credential=%s credential-id=%016llx ", session->access.credential,
                      (unsigned long long)session->access.credential_id);
    }
    buffer_append_slice(out, slice_of("user="));
    if (session->access.role != ROLE_NONE) {
        put_project(out, session_project(session));
    }
    buffer_put_u8(out, '\n');
}

void verb_client_info(struct call *call) {
    struct buffer text = {0};
    describe_session(&text, call->session, session_host_now_ms(call->session->host));
    resp_write_bulk(call_reply(call), buffer_slice(&text));
    buffer_free(&text);
}

/* --- CLIENT LIST ------------------------------------------------------------------------------ */

enum client_type { CLIENT_ANY, CLIENT_NORMAL, CLIENT_PUBSUB, CLIENT_REPLICA };

/* Replicas are not clients here, so a list of them is empty. */
static bool parse_type(struct call *call, struct slice word, enum client_type *type) {
    int found = ARGS_KEYWORD(word, "normal", "pubsub", "master", "replica", "slave");
    *type = found == 0 ? CLIENT_NORMAL : found == 1 ? CLIENT_PUBSUB : CLIENT_REPLICA;
    return found >= 0 || REJECT(call, "Unknown client type '%.*s'", EXCERPT(word, 128));
}

/* The number of IDs is limited because each is compared with every connection. */
static bool check_ids(struct call *call) {
    enum { MAX_IDS = 1024 };
    if (call->argc - 3 > MAX_IDS) {
        call_error(call, "TOOBIG", "%u client IDs exceed the limit of %d", call->argc - 3, MAX_IDS);
        return false;
    }
    for (unsigned i = 3; i < call->argc; i++) {
        int64_t id;
        if (!number_parse_integer(call->argv[i], &id) || id <= 0) {
            return REJECT(call, "Invalid client ID");
        }
    }
    return true;
}

/* Parses [TYPE type | ID id [id ...]]. The IDs stay in argv. */
static bool parse_list(struct call *call, enum client_type *type) {
    *type = CLIENT_ANY;
    if (call->argc == 2) {
        return true;
    }
    if (call->argc == 4 && slice_equal_nocase(call->argv[2], "TYPE")) {
        return parse_type(call, call->argv[3], type);
    }
    if (call->argc > 3 && slice_equal_nocase(call->argv[2], "ID")) {
        return check_ids(call);
    }
    call_syntax_error(call);
    return false;
}

static bool is_listed(const struct call *call, const struct session *session,
                      enum client_type type) {
    if (type != CLIENT_ANY) {
        return type == (subscriptions_exist(session) ? CLIENT_PUBSUB : CLIENT_NORMAL);
    }
    char id[24];
    snprintf(id, sizeof id, "%llu", (unsigned long long)session->id);
    bool found = call->argc == 2;
    for (unsigned i = 3; i < call->argc && !found; i++) {
        found = slice_equal(call->argv[i], slice_of(id));
    }
    return found;
}

void verb_client_list(struct call *call) {
    enum client_type type;
    if (!parse_list(call, &type)) {
        return;
    }
    const struct session_host *host = call->session->host;
    uint64_t now_ms = session_host_now_ms(host);
    struct buffer text = {0};
    LIST_EACH(const struct session, session, &host->sessions, link) {
        if (is_listed(call, session, type)) {
            describe_session(&text, session, now_ms);
        }
    }
    resp_write_bulk(call_reply(call), buffer_slice(&text));
    buffer_free(&text);
}
