#include "node/commands/connection/clients.h"

#include "base/number.h"
#include "node/commands/handlers.h"
#include "node/commands/node_query.h"
#include "node/machine/codec/incarnation.h"
#include "node/metrics/status.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/tracking/tracking.h"
#include "protocol/resp.h"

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
    size_t replies = session->replies.unsent + session->replies.queued;
    buffer_printf(out,
                  "qbuf=%zu qbuf-free=0 argv-mem=0 multi-mem=%zu rbs=0 rbp=0 obl=0 oll=%u omem=%zu "
                  "tot-mem=%zu events=r ",
                  session->input.memory, transaction_memory(&session->transaction),
                  session->ops.reads + session->ops.writes, replies,
                  sizeof *session + session->input.memory + replies);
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
        "id=%llu addr=%s laddr=%s name=%s age=%llu idle=%llu flags=%s db=%u sub=%u psub=%u "
        "multi=%d ssub=%u watch=%u ",
        (unsigned long long)session->id, session->peer, session->local, session->name,
        (unsigned long long)((now_ms - session->since_ms) / 1000),
        (unsigned long long)((now_ms - session->active_ms) / 1000),
        transaction->is_open                  ? "x"
        : session->waiter != NULL             ? "b"
        : session->monitoring.monitor != NULL ? "O"
        : subscriptions_exist(session)        ? "P"
        : session->tracking != NULL           ? "t"
                                              : "N",
        session->access.database, subscriptions_count(session, CHANNEL_PLAIN),
        subscriptions_count(session, CHANNEL_PATTERN),
        transaction->is_open ? (int)transaction->plan.count : -1,
        subscriptions_count(session, CHANNEL_SHARDED), transaction->n_watched);
    describe_memory(out, session);
    buffer_printf(out, "ops=%u cmd=%s redir=%lld resp=%d fd=-1 lib-name= lib-ver= access=%s ",
                  session->ops.reads + session->ops.writes,
                  session->last_verb != NULL ? session->last_verb->name : "NULL",
                  (long long)tracking_target(session), session->version,
                  access_name(&session->access));
    if (session->parent != NULL) {
        buffer_printf(out, "lane-of=%llu ", (unsigned long long)session->parent->id);
    }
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

/* --- selecting connections --- */

/* Nodes exchange these numbers. */
enum client_scope { SCOPE_TOKENS = 0, SCOPE_PROJECT = 1, SCOPE_ALL = 2 };
enum client_type { CLIENT_ANY = 0, CLIENT_NORMAL = 1, CLIENT_PUBSUB = 2, CLIENT_REPLICA = 3 };

/* The argument of a query: u8 scope, u8 type, u8 with_error, and a u64 for each ID. */
struct selection {
    struct slice project;
    uint64_t incarnation;
    uint8_t scope;
    uint8_t type;
    bool with_error;  /* for CLIENT UNBLOCK */
    struct slice ids; /* empty: any */
};

/* A tenant must not see the services and administrators that are working in its project. */
static enum client_scope scope_of(const struct session *session) {
    enum session_role role = session->access.role;
    return role == ROLE_TOKEN                              ? SCOPE_TOKENS
           : role == ROLE_SERVICE || role == ROLE_PLATFORM ? SCOPE_PROJECT
                                                           : SCOPE_ALL;
}

static bool is_selected(const struct selection *selection, const struct session *session) {
    if (selection->scope != SCOPE_ALL &&
        (scope_of(session) > selection->scope ||
         !slice_equal(session_project(session), selection->project))) {
        return false;
    }
    /* The connections of a deleted project stay open. */
    if (selection->incarnation != 0 &&
        !incarnation_includes(selection->incarnation,
                              session_access_login_index(&session->access, selection->project,
                                                         session->access.token))) {
        return false;
    }
    if (selection->type != CLIENT_ANY) {
        return selection->type == (subscriptions_exist(session) ? CLIENT_PUBSUB : CLIENT_NORMAL);
    }
    struct reader ids = reader_make(selection->ids);
    bool found = ids.rest.size == 0;
    while (!found && ids.rest.size >= sizeof(uint64_t)) {
        found = reader_u64(&ids) == session->id;
    }
    return found;
}

static void ask_all_nodes(struct call *call, enum channel_query_kind kind,
                          const struct selection *selection) {
    struct buffer encoded = {0};
    buffer_put_u8(&encoded, selection->scope);
    buffer_put_u8(&encoded, selection->type);
    buffer_put_u8(&encoded, selection->with_error);
    buffer_append_slice(&encoded, selection->ids);
    const struct slice arg = buffer_slice(&encoded);
    call_query_nodes(call, kind, &arg, 1);
    buffer_free(&encoded);
}

static bool decode_selection(const struct channel_query *query, struct selection *selection) {
    struct reader args = reader_make(query->args);
    struct reader reader = reader_make(reader_bytes(&args));
    selection->project = query->project;
    selection->incarnation = query->incarnation;
    selection->scope = reader_u8(&reader);
    selection->type = reader_u8(&reader);
    selection->with_error = reader_u8(&reader) != 0;
    selection->ids = reader.rest;
    return !reader.failed;
}

struct channel_tally clients_answer(struct session_host *host, const struct channel_query *query) {
    struct channel_tally tally = channel_tally_empty();
    struct selection selection;
    struct buffer line = {0};
    uint64_t now_ms = session_host_now_ms(host);
    if (!decode_selection(query, &selection)) {
        return tally;
    }
    LIST_EACH(struct session, session, &host->sessions, link) {
        if (!is_selected(&selection, session) || (query->kind == CHANNEL_QUERY_UNBLOCK &&
                                                  !waiter_unblock(session, selection.with_error))) {
            continue;
        }
        line.size = 0;
        describe_session(&line, session, now_ms);
        if (!channel_tally_add_name(&tally, buffer_slice(&line))) {
            break;
        }
    }
    buffer_free(&line);
    return tally;
}

/* --- CLIENT LIST --- */

/* Replicas are not clients here, so a list of them is empty. */
static bool parse_type(struct call *call, struct slice word, uint8_t *type) {
    int found = ARGS_KEYWORD(word, "normal", "pubsub", "master", "replica", "slave");
    *type = found == 0 ? CLIENT_NORMAL : found == 1 ? CLIENT_PUBSUB : CLIENT_REPLICA;
    return found >= 0 || REJECT(call, "Unknown client type '%.*s'", EXCERPT(word, 128));
}

/* The number of IDs is limited because each is compared with every connection. */
static bool parse_ids(struct call *call, struct buffer *ids) {
    enum { MAX_IDS = 1024 };
    if (call->argc - 3 > MAX_IDS) {
        call_error(call, ERROR_TOOBIG, "%u client IDs exceed the limit of %d", call->argc - 3,
                   MAX_IDS);
        return false;
    }
    for (unsigned i = 3; i < call->argc; i++) {
        uint64_t id;
        if (!number_parse_range(call->argv[i], 1, INT64_MAX, &id)) {
            return REJECT(call, "Invalid client ID");
        }
        buffer_put_u64(ids, id);
    }
    return true;
}

/* Parses [TYPE type | ID id [id ...]]. */
static bool parse_list(struct call *call, uint8_t *type, struct buffer *ids) {
    if (call->argc == 4 && slice_equal_nocase(call->argv[2], "TYPE")) {
        return parse_type(call, call->argv[3], type);
    }
    if (call->argc > 3 && slice_equal_nocase(call->argv[2], "ID")) {
        return parse_ids(call, ids);
    }
    return args_require(call, call->argc == 2);
}

static void list_this_node(struct call *call, const struct selection *selection) {
    const struct session_host *host = call->session->host;
    uint64_t now_ms = session_host_now_ms(host);
    struct buffer text = {0};
    LIST_EACH(const struct session, session, &host->sessions, link) {
        if (is_selected(selection, session)) {
            describe_session(&text, session, now_ms);
        }
    }
    resp_write_bulk(call_reply(call), buffer_slice(&text));
    buffer_free(&text);
}

/* Administrators inspect one node, which must work even if it is isolated. Without authentication,
 * the caller is usually an application that looks for its workers on all nodes. */
static void list_all_projects(struct call *call, const struct selection *selection) {
    struct session *session = call->session;
    bool wants_peers = session->access.role == ROLE_OPEN && session_status(session)->n_nodes > 1;
    if (wants_peers && session_has_level(session, MACHINE_LEVEL_5)) {
        ask_all_nodes(call, CHANNEL_QUERY_CLIENTS, selection);
    } else if (!wants_peers || !level_wait_begin(session, MACHINE_LEVEL_5)) {
        list_this_node(call, selection);
    }
}

void verb_client_list(struct call *call) {
    struct selection selection = {.scope = (uint8_t)scope_of(call->session)};
    struct buffer ids = {0};
    if (parse_list(call, &selection.type, &ids)) {
        selection.ids = buffer_slice(&ids);
        if (selection.scope == SCOPE_ALL) {
            list_all_projects(call, &selection);
        } else {
            ask_all_nodes(call, CHANNEL_QUERY_CLIENTS, &selection);
        }
    }
    buffer_free(&ids);
}

/* --- CLIENT UNBLOCK --- */

void verb_client_unblock(struct call *call) {
    int reason = call->argc == 4 ? ARGS_KEYWORD(call->argv[3], "TIMEOUT", "ERROR") : 0;
    int64_t id;
    if (!session_access_may_write(&call->session->access)) {
        call_error(call, ERROR_NOPERM, "a read-only token cannot unblock clients");
    } else if (call->argc > 4) {
        args_wrong_count(call);
    } else if (reason < 0) {
        call_error(call, ERROR_GENERIC, "CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    } else if (args_integer(call, call->argv[2], INT64_MIN, &id)) {
        const struct selection selection = {.scope = (uint8_t)scope_of(call->session),
                                            .with_error = reason == 1,
                                            .ids = SLICE_U64((uint64_t)id)};
        ask_all_nodes(call, CHANNEL_QUERY_UNBLOCK, &selection);
    }
}

/* --- CLIENT KILL --- */

enum kill_text { KILL_ADDR, KILL_LADDR, KILL_USER, KILL_TEXTS };

/* A query's argument has these fields in order. Filters that are 0 or empty match everything. */
struct kill_request {
    uint8_t scope;
    uint8_t type;
    bool skips_caller;
    uint64_t caller;
    uint64_t id;
    uint64_t min_age_s;
    struct slice texts[KILL_TEXTS];
};

static void encode_kill(struct buffer *out, const struct kill_request *request) {
    buffer_put_u8(out, request->scope);
    buffer_put_u8(out, request->type);
    buffer_put_u8(out, request->skips_caller);
    buffer_put_u64(out, request->caller);
    buffer_put_u64(out, request->id);
    buffer_put_u64(out, request->min_age_s);
    for (unsigned i = 0; i < KILL_TEXTS; i++) {
        buffer_put_bytes(out, request->texts[i]);
    }
}

static bool decode_kill(const struct channel_query *query, struct kill_request *request) {
    struct reader args = reader_make(query->args);
    struct reader reader = reader_make(reader_bytes(&args));
    request->scope = reader_u8(&reader);
    request->type = reader_u8(&reader);
    request->skips_caller = reader_u8(&reader) != 0;
    request->caller = reader_u64(&reader);
    request->id = reader_u64(&reader);
    request->min_age_s = reader_u64(&reader);
    for (unsigned i = 0; i < KILL_TEXTS; i++) {
        request->texts[i] = reader_bytes(&reader);
    }
    return reader_done(&reader);
}

static bool matches_filters(const struct kill_request *request, const struct session *session,
                            uint64_t now_ms) {
    const struct slice texts[KILL_TEXTS] = {
        slice_of(session->peer), slice_of(session->local),
        session->access.role != ROLE_NONE ? session_project(session) : slice_of("")};
    for (unsigned i = 0; i < KILL_TEXTS; i++) {
        if (request->texts[i].size > 0 && !slice_equal(request->texts[i], texts[i])) {
            return false;
        }
    }
    return (request->id == 0 || request->id == session->id) &&
           (now_ms - session->since_ms) / 1000 >= request->min_age_s &&
           !(request->skips_caller && session->id == request->caller);
}

uint64_t clients_kill(struct session_host *host, const struct channel_query *query) {
    struct kill_request request;
    uint64_t n = 0, now_ms = session_host_now_ms(host);
    if (!decode_kill(query, &request)) {
        return 0;
    }
    const struct selection selection = {.project = query->project,
                                        .incarnation = query->incarnation,
                                        .scope = request.scope,
                                        .type = request.type};
    LIST_EACH(struct session, session, &host->sessions, link) {
        if (session->dropped != NULL || !is_selected(&selection, session) ||
            !matches_filters(&request, session, now_ms)) {
            continue;
        }
        n++;
        if (session->id == request.caller) {
            session->closing = true; /* It still gets the reply. */
        } else {
            session_drop(session, "");
        }
    }
    return n;
}

/* An empty or overlong text must match nothing. No address or project has a control character. */
static void set_text_filter(struct kill_request *request, enum kill_text which, struct slice text) {
    if (text.size == 0 || text.size > LIMIT_PROJECT_NAME) {
        text = slice_of("\n");
    }
    request->texts[which] = text;
}

static bool parse_kill_filter(struct call *call, struct slice name, struct slice value,
                              struct kill_request *request) {
    int text = ARGS_KEYWORD(name, "ADDR", "LADDR", "USER");
    if (text >= 0) {
        set_text_filter(request, (enum kill_text)text, value);
        return true;
    }
    if (slice_equal_nocase(name, "ID")) {
        return number_parse_range(value, 1, INT64_MAX, &request->id) ||
               REJECT(call, "client-id should be greater than 0");
    }
    if (slice_equal_nocase(name, "MAXAGE")) {
        return number_parse_range(value, 1, INT64_MAX, &request->min_age_s) ||
               REJECT(call, "maxage should be greater than 0");
    }
    if (slice_equal_nocase(name, "TYPE")) {
        return parse_type(call, value, &request->type);
    }
    request->skips_caller = slice_equal_nocase(value, "YES");
    return args_require(call, slice_equal_nocase(name, "SKIPME") &&
                                  ARGS_KEYWORD(value, "YES", "NO") >= 0);
}

static int64_t count_killed(const struct result *result) {
    uint64_t n = 0;
    for (struct reader all = reader_make(buffer_slice(&result->data));
         all.rest.size > 0 && !all.failed;) {
        struct reader answer = reader_make(reader_bytes(&all));
        n += reader_u64(&answer);
    }
    return (int64_t)n;
}

static bool reply_with_count(struct session *session, const struct result *result,
                             struct buffer *out) {
    (void)session;
    if (result->kind == RESULT_BULK) {
        resp_write_integer(out, count_killed(result));
    }
    return result->kind == RESULT_BULK;
}

static bool reply_for_address(struct session *session, const struct result *result,
                              struct buffer *out) {
    (void)session;
    if (result->kind != RESULT_BULK) {
        return false;
    }
    if (count_killed(result) > 0) {
        resp_write_simple(out, "OK");
    } else {
        resp_write_error(out, "ERR", "No such client");
    }
    return true;
}

void verb_client_kill(struct call *call) {
    const struct session *session = call->session;
    bool has_filters = call->argc > 3;
    struct kill_request request = {
        .scope = (uint8_t)scope_of(session), .skips_caller = has_filters, .caller = session->id};
    if (!session_access_may_write(&session->access)) {
        call_error(call, ERROR_NOPERM, "a read-only token cannot close connections");
        return;
    }
    if (!has_filters) {
        set_text_filter(&request, KILL_ADDR, call->argv[2]);
    }
    for (unsigned i = 2; has_filters && i < call->argc; i += 2) {
        if (!args_require(call, i + 1 < call->argc) ||
            !parse_kill_filter(call, call->argv[i], call->argv[i + 1], &request)) {
            return;
        }
    }
    /* Even an administrator reaches other projects only by naming a connection or a project. */
    if (request.id == 0 && request.texts[KILL_ADDR].size == 0 &&
        request.texts[KILL_USER].size == 0) {
        request.texts[KILL_USER] = session_project(session);
    }
    struct buffer encoded = {0};
    encode_kill(&encoded, &request);
    call_gather(call, CHANNEL_QUERY_KILL, buffer_slice(&encoded),
                has_filters ? reply_with_count : reply_for_address);
    buffer_free(&encoded);
}
