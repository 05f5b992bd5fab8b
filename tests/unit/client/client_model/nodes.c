/* Executes commands at the fake nodes. Every request is compared with the call that caused it. */
#include "client/src/client.h"
#include "protocol/frame.h"
#include "tests/unit/client/client_model/model.h"

enum { SESSIONS_MAX = 1024, SESSION_KEPT_MS = 5 * 60 * 1000 };

struct once_session {
    bool is_expired;
    uint64_t used_ms;
    unsigned done;
    unsigned n_owners;
    unsigned *owners; /* the ID of the call that has each sequence number */
};

static struct once_session sessions[SESSIONS_MAX];
static unsigned n_sessions;
static unsigned n_contexts;

void nodes_stop(void) {
    for (unsigned i = 0; i < n_sessions; i++) {
        free(sessions[i].owners);
    }
    memset(sessions, 0, n_sessions * sizeof sessions[0]);
    n_sessions = 0;
}

void nodes_expire_sessions(void) {
    for (unsigned i = 0; i < n_sessions; i++) {
        sessions[i].is_expired = true;
    }
}

static void say(struct stream *stream, const char *line) {
    buffer_printf(&stream->out, "%s\r\n", line);
}

static void put_garbage(struct stream *stream) {
    static const char *const lines[] = {"?",          ":1x", "$-2", "*-2", "*2\r\n$1\r\na\r\n?",
                                        "*2000000000"};
    static const uint8_t oversized[REPLY_BYTES_MAX + 100000];
    if (draw(8) == 0) {
        resp_write_bulk(&stream->out, slice_make(oversized, sizeof oversized));
    } else {
        say(stream, lines[draw(sizeof lines / sizeof lines[0])]);
    }
}

/* None of these errors says anything about an earlier attempt. */
static const char *draw_refusal(void) {
    static const char *const errors[] = {
        "-BUSY later",     "-NOLEADER later",    "-TRYAGAIN later",
        "-LOADING later",  "-CLUSTERDOWN later", "-BUSY too many results; say what is DONE",
        "-NOAUTH revoked", "-NOPROJECT unknown", "-NOPERM denied",
        "-NOSPACE full",   "-TOOBIG lowered",    "-WRONGPASS revoked",
        "-NEWERROR no"};
    if (model.outage_error != NULL) {
        return model.outage_error;
    }
    return draw_fault() ? errors[draw(draw(2) ? 6 : sizeof errors / sizeof errors[0])] : NULL;
}

/* Returns true if it has replied that the stream's project does not exist. */
static bool refuse_missing_project(struct stream *stream) {
    unsigned project = stream->context.project;
    if (model.is_missing[project]) {
        model.was_found_missing[project] = true;
        buffer_printf(&stream->out, "-NOPROJECT there is no project 'p%u'\r\n", project);
    }
    return model.is_missing[project];
}

static void create_project(struct stream *stream, unsigned project) {
    REQUIRE(model.was_found_missing[project], "an existing project costs no request");
    if (model.is_missing[project]) {
        say(stream, draw_fault() ? "-UNCERTAIN executed" : "+OK");
    } else {
        buffer_printf(&stream->out, "-ERR project 'p%u' exists already\r\n", project);
    }
    model.is_missing[project] = false;
}

static void delay_if_slow(struct stream *stream, unsigned project) {
    if (model.slow_project != 0 && project == model.slow_project) {
        stream->silent_until_ms = clock_now_ms() + SLOW_MS;
    }
}

/* --- requests --------------------------------------------------------------------------------- */

static struct model_call *find_call(struct slice request) {
    const uint8_t *mark = memchr(request.data, '#', request.size);
    unsigned id = mark != NULL
                      ? number_in(slice_make(mark, request.size - (size_t)(mark - request.data)))
                      : 1;
    while (id <= model.n_calls && !slice_equal(request, buffer_slice(&model.calls[id].request))) {
        id++;
    }
    if (id > model.n_calls) {
        model_fail(__FILE__, __LINE__, "the arguments of the call", slice_dup(request));
    }
    return &model.calls[id];
}

static void check_context(const struct stream *stream, const struct model_call *call) {
    const struct context *context = &stream->context;
    REQUIRE(call->node == 0 || call->node == stream->peer->node, call->label);
    if (call->context.project != 0 || call->writes) {
        require_context(context, &call->context, call->label);
    }
    if (context->level != IKV_LINEARIZABLE ||
        (call->is_calm && !call->needs_leader && call->replica_error == NULL &&
         !call->found_no_project && model.lacks != LACKS_TOPOLOGY)) {
        REQUIRE(context->level == call->context.level, call->label);
        REQUIRE(context->max_stale_ms == call->context.max_stale_ms, call->label);
    }
    REQUIRE(context->level != IKV_EVENTUAL || !call->needs_leader, call->label);
    if (model.is_settled && call->context.project != 0 && call->context.level == IKV_LINEARIZABLE) {
        REQUIRE(stream->peer->node == cluster_leader_of(context->project), call->label);
    }
    if (context->level == IKV_SESSION && !call->writes && !stream->is_abandoned) {
        uint64_t position = stream->peer->positions[context->project];
        REQUIRE(position >= call->min_position || (position == 0 && stream->is_resumed),
                call->label);
    }
}

/* A read-only transaction waits with the writes for an idle connection to be probed, unless it is
 * an eventual read. Other reads do not wait, so it is a kind of its own. */
static unsigned kind_of(const struct model_call *call) {
    bool is_eventual = call->context.level == IKV_EVENTUAL && !call->needs_leader;
    if (!call->writes && !is_eventual && slice_has_prefix(buffer_slice(&call->request), "MULTI ")) {
        return 3;
    }
    return call->writes + call->is_idempotent;
}

/* Without faults, calls of the same context and kind first arrive in the order in which they
 * started. */
static void check_order(struct stream *stream, struct model_call *call) {
    const struct context *context = &call->context;
    if (call->arrivals++ > 0 || !model.is_settled || context->project == 0) {
        return;
    }
    const struct model_call **latest = &stream->latest[context->project % PROJECTS][kind_of(call)];
    const struct context *other = *latest != NULL ? &(*latest)->context : NULL;
    if (other != NULL && other->project == context->project && other->token == context->token &&
        other->database == context->database && other->level == context->level) {
        REQUIRE((*latest)->id < call->id, call->label);
    }
    *latest = call;
}

static unsigned *owner_of(struct once_session *session, unsigned sequence) {
    if (sequence >= session->n_owners) {
        unsigned n = 2 * sequence;
        unsigned *owners = realloc(session->owners, n * sizeof *owners);
        REQUIRE(owners != NULL, "memory");
        memset(owners + session->n_owners, 0, (n - session->n_owners) * sizeof *owners);
        session->owners = owners;
        session->n_owners = n;
    }
    return &session->owners[sequence];
}

/* Returns the error with which the session refuses the write, or NULL. */
static const char *check_once(const struct once_prefix *once, const struct model_call *call) {
    struct once_session *session = once->session;
    bool has_once = model.uses_once && model.lacks != LACKS_ONCE && model.lacks != LACKS_TOPOLOGY;
    REQUIRE((session != NULL) == (call->is_idempotent && has_once), call->label);
    if (session == NULL) {
        return NULL;
    }
    REQUIRE(once->sequence >= 1 && once->sequence < CALLS_MAX, call->label);
    REQUIRE(once->done <= once->sequence, call->label);
    REQUIRE(once->sequence - once->done < SERVER_ONCE_WINDOW, call->label);
    unsigned *owner = owner_of(session, once->sequence);
    REQUIRE(*owner == call->id || (*owner == 0 && call->session != session), call->label);
    *owner = call->id;
    session->is_expired |= draw_fault() && draw(4) == 0;
    session->is_expired |= network_now_ms() >= session->used_ms + SESSION_KEPT_MS;
    session->used_ms = network_now_ms();
    if (session->is_expired) {
        return "-NOSESSION expired";
    }
    for (; session->done < once->done; session->done++) {
        const struct model_call *earlier = &model.calls[session->owners[session->done]];
        REQUIRE(earlier->session != session || earlier->is_complete, earlier->label);
    }
    REQUIRE(once->sequence >= session->done || call->is_complete, call->label);
    REQUIRE(!call->is_alone || once->done == once->sequence, call->label);
    return once->sequence < session->done ? "-FORGOTTEN acknowledged" : NULL;
}

static void apply(struct stream *stream, struct model_call *call, const void *session) {
    call->executions += session == NULL || call->session != session;
    call->session = session;
    if (call->writes && !call->exceeds_quota) {
        REQUIRE(call->executions == 1, call->label);
        REQUIRE(!call->is_complete || ikv_outcome(call->error) != IKV_OUTCOME_NOT_DONE,
                call->label);
    }
    if (draw_fault()) {
        say(stream, "-UNCERTAIN executed");
    } else if (draw_garbage()) {
        put_garbage(stream);
    } else if (call->exceeds_quota) {
        say(stream, "-QUOTA exceeded");
    } else if (!stream->is_abandoned) {
        call->position = stream->peer->positions[stream->context.project] = ++model.position;
        buffer_append_slice(&stream->out, buffer_slice(&call->reply));
    }
}

static void run_request(struct stream *stream, const struct once_prefix *once) {
    struct model_call *call = find_call(buffer_slice(&stream->request));
    unsigned leader = cluster_leader_of(stream->context.project);
    check_context(stream, call);
    check_order(stream, call);
    delay_if_slow(stream, call->context.project);
    if (refuse_missing_project(stream)) {
        call->found_no_project = true;
        return;
    }
    const char *error = check_once(once, call);
    if (error != NULL || (error = draw_refusal()) != NULL) {
        say(stream, error);
    } else if (call->is_held) {
        say(stream, "-TRYAGAIN held");
    } else if (call->replica_error != NULL && stream->context.level == IKV_EVENTUAL) {
        say(stream, call->replica_error);
    } else if (model.leader == 0 && stream->context.level != IKV_EVENTUAL) {
        say(stream, "-NOLEADER election");
    } else if (stream->redirects && stream->peer->node != leader) {
        buffer_printf(&stream->out, "-MOVED 0 127.0.0.1:%u\r\n", FIRST_PORT + leader - 1);
    } else if (draw_fault()) {
        bool is_local = !call->writes && stream->context.level != IKV_LINEARIZABLE;
        say(stream, is_local ? "-STALE lagging" : "-UNCERTAIN not executed");
    } else {
        apply(stream, call, once->session);
    }
}

static void run_ordered_request(struct stream *stream, const struct once_prefix *once) {
    struct once_session *session = once->session;
    unsigned leader = cluster_leader_of(stream->context.project);
    if (model.leader == 0) {
        say(stream, "-NOLEADER election");
    } else if (stream->redirects && stream->peer->node != leader) {
        buffer_printf(&stream->out, "-MOVED 0 127.0.0.1:%u\r\n", FIRST_PORT + leader - 1);
    } else if (draw_fault()) {
        say(stream, "-UNCERTAIN not executed");
    } else if (session == NULL) {
        order_model_execute(stream, once, 0);
    } else if (session->is_expired) {
        say(stream, "-NOSESSION expired");
    } else {
        session->done = once->done > session->done ? once->done : session->done;
        order_model_execute(stream, once, session->done);
    }
}

/* --- connection state ------------------------------------------------------------------------- */

static const char *log_in(struct stream *stream, unsigned project, char token) {
    const char *error = draw_refusal();
    REQUIRE(project <= PROJECTS_MAX, "login");
    if (model.login == LOGIN_TOKENS && token != 'a' && token != 'b') {
        return token == 0 ? "-NOAUTH no token" : "-WRONGPASS wrong token";
    }
    if (error == NULL) {
        stream->n_logins += token != 0 && stream->logins[project] == 0;
        REQUIRE(stream->peer->is_multiplexed || stream->n_logins <= SERVER_TOKENS_MAX, "tokens");
        stream->context.project = project;
        stream->context.token = stream->logins[project] = token;
    }
    return error;
}

static void set_context(struct stream *stream, unsigned argc, const struct slice *argv) {
    char token = 0;
    stream->context = (struct context){0};
    stream->is_resumed = stream->redirects = false;
    for (unsigned i = 3; i < argc; i++) {
        if (slice_equal_nocase(argv[i], "TOKEN")) {
            token = (char)argv[++i].data[0];
        } else if (slice_equal_nocase(argv[i], "DB")) {
            stream->context.database = number_in(argv[++i]);
        } else if (slice_equal_nocase(argv[i], "EVENTUAL")) {
            stream->context.level = IKV_EVENTUAL;
            stream->context.max_stale_ms = number_in(argv[++i]);
        } else if (slice_equal_nocase(argv[i], "REDIRECT")) {
            stream->redirects = true;
        } else {
            stream->context.level = IKV_SESSION;
            stream->is_resumed = slice_equal_nocase(argv[i], "RESUMED");
        }
    }
    if (model.slow_login != 0 && number_in(argv[2]) == model.slow_login) {
        stream->silent_until_ms = clock_now_ms() + SLOW_MS;
    }
    stream->context_id = ++n_contexts;
    stream->context_error = log_in(stream, number_in(argv[2]), token);
}

static bool is(const struct stream *stream, const char *prefix) {
    return slice_has_prefix(buffer_slice(&stream->request), prefix);
}

/* Returns the reply, or NULL if the command is not one that changes the connection's state. */
static const char *change_state(struct stream *stream, unsigned argc, const struct slice *argv) {
    const char *error = NULL;
    if (is(stream, "AUTH service secret ")) {
        error = draw_refusal();
        stream->peer->has_credential = error == NULL;
    } else if (is(stream, "AUTH ")) {
        error = log_in(stream, number_in(argv[1]),
                       (char)(argv[2].data[0] != '-' ? argv[2].data[0] : 0));
    } else if (is(stream, "PROJECT USE ") && model.lacks == LACKS_PROJECT_USE &&
               model.login == LOGIN_NONE) {
        return "-ERR unknown command 'PROJECT'";
    } else if (is(stream, "PROJECT USE ")) {
        error = log_in(stream, number_in(argv[2]), stream->logins[number_in(argv[2])]);
    } else if (is(stream, "SELECT ")) {
        if (number_in(argv[1]) != 0 && !stream->has_selected && draw_fault()) {
            return "-BUSY later";
        }
        stream->context.database = number_in(argv[1]);
        stream->has_selected |= stream->context.database != 0;
    } else if (is(stream, "CONSISTENCY ")) {
        stream->context.level = is(stream, "CONSISTENCY SESSION ")    ? IKV_SESSION
                                : is(stream, "CONSISTENCY EVENTUAL ") ? IKV_EVENTUAL
                                                                      : IKV_LINEARIZABLE;
        stream->context.max_stale_ms = argc == 4 ? number_in(argv[3]) : 0;
    } else if (is(stream, "CLUSTER REDIRECT ")) {
        stream->redirects = slice_equal_nocase(argv[2], "ON");
    } else if (is(stream, "RESET ")) {
        /* A real node keeps the session positions, but the protocol does not promise that. */
        *stream->peer = (struct peer){.node = stream->peer->node};
        *stream = (struct stream){.peer = stream->peer,
                                  .out = stream->out,
                                  .request = stream->request,
                                  .is_abandoned = stream->is_abandoned};
    } else {
        return NULL;
    }
    return error != NULL ? error : "+OK";
}

/* --- dispatch --------------------------------------------------------------------------------- */

static void open_session(struct stream *stream) {
    delay_if_slow(stream, stream->context.project);
    if (!refuse_missing_project(stream)) {
        REQUIRE(n_sessions < SESSIONS_MAX, "sessions");
        sessions[n_sessions].used_ms = network_now_ms();
        buffer_printf(&stream->out, "$8\r\n%08u\r\n", n_sessions++);
    }
}

static void run_command(struct stream *stream, unsigned argc, const struct slice *argv,
                        const struct once_prefix *once) {
    struct peer *peer = stream->peer;
    const char *line;
    if (is(stream, "CLIENT MULTIPLEX ") && model.nodes[peer->node].has_lanes) {
        peer->is_multiplexed = true;
        resp_write_integer(&stream->out, FRAME_WINDOW_MIN);
    } else if (is(stream, "CLIENT MULTIPLEX ")) {
        say(stream, "-ERR unknown subcommand");
    } else if ((line = change_state(stream, argc, argv)) != NULL) {
        say(stream, line);
    } else if (model.login != LOGIN_NONE && !peer->has_credential && stream->context.token == 0) {
        say(stream, "-NOAUTH no login");
    } else if (is(stream, "PING ")) {
        say(stream, "+PONG");
    } else if ((line = draw_refusal()) != NULL) {
        say(stream, line);
    } else if ((model.lacks == LACKS_TOPOLOGY && is(stream, "CLUSTER TOPOLOGY ")) ||
               (model.lacks == LACKS_ONCE && is(stream, "ONCE "))) {
        say(stream, "-ERR unknown command");
    } else if (is(stream, "CLUSTER TOPOLOGY ")) {
        cluster_put_topology(&stream->out);
    } else if (is(stream, "ONCE OPEN ") && draw_garbage()) {
        buffer_printf(&stream->out, draw(2) ? ":%d\r\n" : "$65\r\n%065d\r\n", 1);
    } else if (is(stream, "ONCE OPEN ")) {
        open_session(stream);
    } else if (is(stream, "PROJECT CREATE ")) {
        create_project(stream, number_in(argv[2]));
    } else if (is(stream, "PROJECT LIMITS ")) {
        delay_if_slow(stream, number_in(argv[2]));
        say(stream, "*0");
    } else if (is(stream, "ONCE CLOSE ")) {
        sessions[number_in(argv[2])].is_expired = true;
        say(stream, "+OK");
    } else if (is(stream, "EXISTS invoke-kv ")) {
        REQUIRE(stream->context.level == IKV_LINEARIZABLE, "priming read");
        peer->positions[stream->context.project] = ++model.position;
        say(stream, ":0");
    } else if (is(stream, "WATCHKEYS ")) {
        watches_accept(stream, argc, argv);
    } else if (is(stream, "ONCE ORDERED ")) {
        say(stream, "+OK");
    } else if (slice_contains(buffer_slice(&stream->request), "@call")) {
        run_ordered_request(stream, once);
    } else {
        run_request(stream, once);
    }
}

/* A retry cannot succeed unless the client sends the context again. */
static void repeat_context_error(struct stream *stream) {
    struct slice request = buffer_slice(&stream->request);
    if (!stream->is_in_transaction && slice_contains(request, "#")) {
        struct model_call *call = find_call(request);
        call->refusals = call->refused_context == stream->context_id ? call->refusals + 1 : 1;
        call->refused_context = stream->context_id;
        REQUIRE(call->refusals <= 4, call->label);
    }
    say(stream, stream->context_error);
}

void nodes_execute(struct stream *stream, unsigned argc, const struct slice *argv) {
    struct once_prefix once = {0};
    if (argc > 5 && slice_equal_nocase(argv[0], "ONCE")) {
        REQUIRE(number_in(argv[1]) < n_sessions && slice_equal_nocase(argv[3], "DONE"), "ONCE");
        once = (struct once_prefix){
            &sessions[number_in(argv[1])], number_in(argv[2]), number_in(argv[4]), {0}};
        bool has_after = slice_equal_nocase(argv[5], "AFTER");
        once.after = has_after ? argv[6] : once.after;
        argc -= has_after ? 7 : 5;
        argv += has_after ? 7 : 5;
    }
    if (!stream->is_in_transaction) {
        stream->request.size = 0;
        stream->is_aborted = false;
    }
    for (unsigned i = 0; i < argc; i++) {
        buffer_append_slice(&stream->request, argv[i]);
        buffer_put_u8(&stream->request, ' ');
    }
    stream->is_in_transaction = is(stream, "MULTI ") && !slice_equal_nocase(argv[0], "EXEC");
    if (is(stream, "CLIENT CONTEXT ")) {
        set_context(stream, argc, argv);
    } else if (stream->context_error != NULL) {
        repeat_context_error(stream);
    } else if (stream->is_in_transaction) {
        const char *error = argc > 1 ? draw_refusal() : NULL;
        stream->is_aborted |= error != NULL;
        say(stream, error != NULL ? error : argc > 1 ? "+QUEUED" : "+OK");
    } else if (stream->is_aborted) {
        say(stream, "-EXECABORT discarded");
    } else {
        run_command(stream, argc, argv, &once);
    }
}
