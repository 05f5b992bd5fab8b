#include "node/sessions/limits.h"

#include <string.h>

#include "node/lsm/row/digest.h"
#include "node/sessions/call.h"
#include "node/sessions/observe/meters.h"
#include "node/sessions/observe/statistics.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/memory.h"

/* Between WATCH and MULTI, this many commands are admitted even under a lower rate limit. */
enum { WATCHING_COMMANDS_MIN = 64 };

/* Returns whether the command uses the keys or channels of the connection's project. A connection
 * without a project can still unsubscribe. */
static bool uses_project(const struct session *session, const struct verb *verb) {
    bool administers = (verb->flags & (VERB_ADMIN | VERB_SERVICE)) != 0;
    bool subscribes = (verb->flags & VERB_SUBSCRIBED) != 0 && (verb->flags & VERB_SETTLED) != 0 &&
                      (verb->flags & VERB_NO_AUTH) == 0 && session_project(session).size > 0;
    return !administers && ((verb->flags & (VERB_WRITE | VERB_READONLY)) != 0 || subscribes);
}

/* ---- usage ---- */

__attribute__((noinline)) static bool switch_meter(struct session *session) {
    if (session->host->meters == NULL || !session_access_has_project(&session->access)) {
        return false;
    }
    meter_release(&session->usage.meter);
    session->usage.meter = meters_get(session->host->meters, session_project(session));
    if (session->usage.meter != NULL) {
        session->usage.meter->references++;
    }
    return session->usage.meter != NULL;
}

/* Points session->usage.meter at the current project. Returns false if it has no meter. */
static inline bool attach_meter(struct session *session) {
    return (session->usage.meter != NULL &&
            session->usage.meter->node.hash == session->usage.project_key) ||
           switch_meter(session);
}

void session_limits_count_refusal(struct session *session) {
    session->usage.is_metered = false;
    if (attach_meter(session)) {
        session->usage.meter->counts[USAGE_REFUSED]++;
    }
}

/* EXEC counts for its queued commands, and ONCE leaves the counting to the command that it wraps.
 */
static void meter_command(struct session *session, const struct verb *verb, size_t bytes) {
    if (!attach_meter(session)) {
        return;
    }
    session->usage.meter->is_used = true;
    if (session->transaction.is_open) {
        session->transaction.request_bytes += bytes;
    } else if ((verb->flags & VERB_UNMETERED) == 0) {
        session->usage.request_bytes = bytes;
        session->usage.is_metered = true;
    }
}

static unsigned rate_limit(const struct session *session) {
    const struct meter *meter = session->usage.meter;
    return meter != NULL ? meter->rate : session->host->limits.requests_per_second;
}

/* ---- projects ---- */

static uint64_t now_us(const struct session *session) {
    const struct session_port *port = &session->host->port;
    return session->running ? session->run_us : 1000 * port->now_ms(port->data);
}

/* Returns the input of the session that closing it would reclaim. Small buffers are never
 * reclaimed, so counting them would let one project's connections displace another's commands. */
static uint64_t reclaimable_input(const struct session *session, const struct session *growing,
                                  uint64_t growth) {
    uint64_t memory = session->input.memory + (session == growing ? growth : 0);
    return session->closing || memory <= SESSION_INPUT_SLACK ? 0 : memory;
}

static uint64_t project_input(const struct session *session, const struct session *exempt) {
    const struct memory_account *account = session->memory.account;
    bool has_exempt = exempt != NULL && exempt->memory.account == account &&
                      exempt->input.memory > SESSION_INPUT_SLACK;
    return account->bytes[MEMORY_LARGE_INPUT] - (has_exempt ? exempt->input.memory : 0);
}

struct session *session_limits_choose_victim(struct session *session, uint64_t held) {
    struct session_host *host = session->host;
    uint64_t input_bytes = memory_ledger_input(&host->memory);
    uint64_t growth = held > input_bytes ? held - input_bytes : 0;
    /* Small buffers and closing sessions can keep the node above the limit for seconds. Every read
     * of a large command then gets here, and must not have to visit all sessions. */
    uint64_t own = reclaimable_input(session, session, growth);
    if (host->reclaimable_input - session->input.reclaimable + own <= host->limits.max_input) {
        return NULL;
    }
    const struct session *exempt = NULL;
    uint64_t total = 0, exempt_memory = 0;
    LIST_EACH(const struct session, other, &host->sessions, link) {
        uint64_t memory = reclaimable_input(other, session, growth);
        total += memory;
        if (memory > host->limits.max_input / 2 && memory > exempt_memory) {
            exempt = other;
            exempt_memory = memory;
        }
    }
    if (total - exempt_memory <= host->limits.max_input) {
        return NULL;
    }
    struct session *heaviest = NULL;
    uint64_t max_of_project = 0, max_memory = 0;
    LIST_EACH(struct session, other, &host->sessions, link) {
        uint64_t memory = reclaimable_input(other, session, growth);
        if (memory == 0 || other == exempt) {
            continue;
        }
        uint64_t of_project = project_input(other, exempt);
        /* Within a project, refusing the new command loses less than aborting one in progress. */
        memory = other == session ? UINT64_MAX : memory;
        if (of_project > max_of_project || (of_project == max_of_project && memory >= max_memory)) {
            heaviest = other;
            max_of_project = of_project;
            max_memory = memory;
        }
    }
    return heaviest;
}

static void set_project(struct session *session, uint64_t key, struct slice project) {
    session->usage.project_key = key;
    session_memory_update_owner(session, project);
}

void session_limits_leave(struct session *session) {
    if (session->usage.connection_key != 0) {
        if (!session->usage.is_connection_exempt) {
            project_limits_disconnect(session->host->projects, session->usage.connection_key);
        }
        session->usage.connection_key = 0;
        set_project(session, 0, session_project(session));
    }
}

/* Returns how many bytes of a project name an error message shows. */
static int shown_size(struct slice name) {
    return (int)(name.size < LIMIT_PROJECT_CHARACTERS ? name.size : LIMIT_PROJECT_CHARACTERS);
}

static struct meter *meter_of(const struct session_host *host, struct slice project) {
    return host->meters != NULL ? meters_get(host->meters, project) : NULL;
}

static unsigned connection_limit(const struct session_host *host, const struct meter *meter) {
    return meter != NULL && meter->connections >= 0 ? (unsigned)meter->connections
                                                    : host->limits.max_project_connections;
}

/* A multiplexed connection serves many projects, so the limit of none applies to it. To keep one
 * tenant from filling the node with them, its first project has a separate fair share for them. */
static uint64_t multiplexed_key(uint64_t project_key) {
    return digest_mix(project_key) | UINT64_C(1) << 63;
}

static bool try_charge_parent(const struct session *lane, uint64_t project_key,
                              struct slice project) {
    struct session_usage *usage = &lane->parent->usage;
    uint64_t key = multiplexed_key(project_key);
    if (usage->connection_key == 0 &&
        project_limits_move_connection(lane->host->projects, 0, key, 0, now_us(lane))) {
        usage->connection_key = key;
        session_memory_update_owner(lane->parent, project);
    }
    return usage->connection_key != 0;
}

/* On a nearly full node, even an idle connection beyond the project's share keeps others out. It is
 * therefore closed, unless it already belongs to another project. */
static enum error_code refuse_connection(struct session *session, struct slice project,
                                         struct error *error) {
    struct session_host *host = session->host;
    struct meter *meter = meter_of(host, project);
    unsigned limit = connection_limit(host, meter);
    uint64_t key = project_limits_key(host->projects, project);
    unsigned connections = project_limits_connections(
        host->projects, session->parent != NULL ? multiplexed_key(key) : key);
    bool is_own_limit = limit > 0 && connections >= limit && session->parent == NULL;
    struct session *owner = session->parent != NULL ? session->parent : session;
    owner->closing = owner->closing || (!is_own_limit && owner->usage.connection_key == 0);
    if (meter != NULL) {
        meter->is_used = true;
        meter->counts[USAGE_REFUSED]++;
    }
    session_limits_reached(host, CLIENT_LIMIT_PROJECT_CONNECTIONS, session->peer, project, NULL);
    return error_set(
        error, ERROR_GENERIC,
        "max number of clients reached: project '%.*s' has %u connections to this node (%s)",
        shown_size(project), (const char *)project.data, connections,
        is_own_limit ? "max_connections_per_project"
                     : "its fair share of max_connections while the node is near that limit");
}

/* Returns false, and changes nothing, if the project is at its connection limit. */
static bool try_enter(struct session *session, struct slice project) {
    struct session_host *host = session->host;
    struct session_usage *usage = &session->usage;
    if (host->projects == NULL || session->access.role == ROLE_ADMIN) {
        return true;
    }
    uint64_t key = project_limits_key(host->projects, project);
    if (session->parent != NULL) {
        if (!try_charge_parent(session, key, project)) {
            return false;
        }
        usage->connection_key = key;
    } else if (key != usage->connection_key) {
        unsigned limit = connection_limit(host, meter_of(host, project));
        if (!usage->is_connection_exempt &&
            !project_limits_move_connection(host->projects, usage->connection_key, key, limit,
                                            now_us(session))) {
            return false;
        }
        if (usage->connection_key == 0 && !session->is_http) {
            statistics_count_connection(host->statistics, key);
        }
        usage->connection_key = key;
    }
    set_project(session, key, project);
    return true;
}

enum error_code session_limits_enter(struct session *session, struct slice project,
                                     struct error *error) {
    return try_enter(session, project) ? ERROR_NONE : refuse_connection(session, project, error);
}

void session_limits_follow_project(struct session *session) {
    struct slice project = session_project(session);
    if (project.size == 0 || !try_enter(session, project)) {
        set_project(session, 0, project);
    }
}

static size_t arguments_size(const struct call *call) {
    size_t bytes = 0;
    for (unsigned i = 0; i < call->argc; i++) {
        bytes += call->argv[i].size;
    }
    return bytes;
}

/* Returns an upper bound for the encoded size of the call's operation. */
static uint64_t max_operation_size(const struct call *call, size_t bytes) {
    enum { HEADER = 64, ARGUMENT = 8 };
    return HEADER + session_project(call->session).size + (uint64_t)ARGUMENT * call->argc + bytes;
}

/* WATCH or WATCHVER. */
static bool is_watch(const struct verb *verb) {
    return (verb->flags & (VERB_CONTROL | VERB_READONLY)) == (VERB_CONTROL | VERB_READONLY);
}

/* A transaction or an API request starts over when it is retried, so the rate limit refuses only
 * its first command. The others are charged on credit, up to one second's worth, which keeps the
 * delay of the next request within the timeouts of clients. */
static bool admit_rate(const struct call *call, const struct verb *verb, uint64_t *wait_us) {
    struct session *session = call->session;
    struct transaction *transaction = &session->transaction;
    struct project_limits *projects = session->host->projects;
    unsigned rate = rate_limit(session);
    if (rate == 0 || call->once != NULL) { /* ONCE has paid for the command that it wraps. */
        return true;
    }
    unsigned *charged =
        session->usage.is_one_request ? &session->usage.rate_charged : &transaction->rate_charged;
    bool is_grouped = session->usage.is_one_request || transaction->is_open;
    if (is_grouped && *charged >= rate) {
        return true;
    }
    /* A connection can stay in WATCH forever, so its credit has to end. */
    if (*charged > 0 && (*charged < rate || *charged < WATCHING_COMMANDS_MIN)) {
        project_limits_force_request(projects, session->usage.project_key, rate, now_us(session));
        ++*charged;
        return true;
    }
    if (!project_limits_take_request(projects, session->usage.project_key, rate, now_us(session),
                                     wait_us)) {
        return false;
    }
    *charged = is_grouped || is_watch(verb) || transaction->n_watched > 0;
    return true;
}

static bool admit_operation(struct call *call, uint64_t bytes) {
    struct session *session = call->session;
    struct session_host *host = session->host;
    if (project_limits_may_begin(host->projects, session->usage.project_key, bytes)) {
        return true;
    }
    struct slice project = session_project(session);
    call_error(call, ERROR_BUSY,
               "project '%.*s' has %u operations in flight, its fair share while the node is "
               "near its limit (max_memory_inflight); try again",
               shown_size(project), (const char *)project.data,
               project_limits_ops(host->projects, session->usage.project_key));
    session_limits_count_refusal(session);
    session_limits_reached(host, CLIENT_LIMIT_INFLIGHT, session->peer, project, NULL);
    return false;
}

/* EXEC submits all queued commands at once. Like any other failure of EXEC, a refusal ends the
 * transaction. */
static bool admit_exec(struct call *call) {
    struct transaction *transaction = &call->session->transaction;
    call->session->usage.is_metered = attach_meter(call->session);
    call->session->usage.request_bytes = transaction->request_bytes;
    if (call->session->usage.project_key == 0 || transaction->is_broken ||
        admit_operation(call, transaction_size(transaction))) {
        return true;
    }
    transaction_end(transaction);
    return false;
}

/* After a limit was lowered, connections lose their place as they send commands. */
static void uncharge_if_over_limit(struct session *session) {
    const struct meter *meter = session->usage.meter;
    if (meter != NULL && meter->connections > 0 &&
        meter->node.hash == session->usage.connection_key &&
        project_limits_connections(session->host->projects, meter->node.hash) >
            (unsigned)meter->connections) {
        session_limits_leave(session);
    }
}

__attribute__((always_inline)) static inline bool
admit_project(struct call *call, const struct verb *verb, size_t bytes) {
    struct session *session = call->session;
    struct session_host *host = session->host;
    struct slice project = session_project(session);
    struct error error;
    uint64_t wait_us = 0;
    if (host->projects == NULL || session->access.role == ROLE_ADMIN) {
        return true;
    }
    uncharge_if_over_limit(session);
    if (session->usage.project_key == 0 &&
        session_limits_enter(session, project, &error) != ERROR_NONE) {
        call_error(call, error.code, "%s", error.message);
        return false;
    }
    if (!admit_operation(call, max_operation_size(call, bytes))) {
        return false;
    }
    if (admit_rate(call, verb, &wait_us)) {
        return true;
    }
    call_error(call, ERROR_BUSY,
               "project '%.*s' exceeded this node's limit of %u requests per second "
               "(requests_per_second); try again in %llu ms",
               shown_size(project), (const char *)project.data, rate_limit(session),
               (unsigned long long)((wait_us + 999) / 1000));
    session_limits_count_refusal(session);
    session_limits_reached(host, CLIENT_LIMIT_REQUEST_RATE, session->peer, project, NULL);
    return false;
}

bool session_limits_may_subscribe(struct call *call) {
    struct session *session = call->session;
    struct session_host *host = session->host;
    uint64_t key = session->usage.project_key;
    if (session->parent != NULL && host->n_lanes > LANES_FOR_SUBSCRIPTIONS) {
        call_error(call, ERROR_BUSY,
                   "this node has more than %d lanes, and keeps the rest for requests",
                   LANES_FOR_SUBSCRIPTIONS);
        session_limits_reached(host, CLIENT_LIMIT_CONNECTIONS, session->peer,
                               session_project(session), "refused: too many lanes for a watch");
        return false;
    }
    if (key == 0 || project_limits_may_subscribe(host->projects, key)) {
        return true;
    }
    struct slice project = session_project(session);
    call_error(call, ERROR_BUSY,
               "the %s of project '%.*s' use %llu bytes, which is its fair share of "
               "this node's memory (max_memory_inflight)",
               (call->verb->flags & VERB_BLOCKS) != 0 ? "blocked clients and subscriptions"
                                                      : "subscriptions",
               shown_size(project), (const char *)project.data,
               (unsigned long long)project_limits_pubsub_bytes(host->projects, key));
    session_limits_count_refusal(session);
    session_limits_reached(host, CLIENT_LIMIT_INFLIGHT, session->peer, project, NULL);
    return false;
}

/* ---- memory ---- */

static bool is_clear(const struct verb *verb) {
    return verb->name[0] == 'f' &&
           (strcmp(verb->name, "flushall") == 0 || strcmp(verb->name, "flushdb") == 0);
}

/* A clear may be the only way to free a memtable on a full disk. */
static bool frees_memory(const struct verb *verb) {
    return is_clear(verb) || strstr(verb->name, "unsubscribe") != NULL;
}

/* A command that frees memory counts as a read of a project that holds nothing. */
static bool admit_memory(struct call *call, const struct verb *verb) {
    struct session *session = call->session;
    struct error error;
    if (session->usage.project_key == 0) {
        session_memory_update_owner(session, session_project(session));
    }
    if (session_memory_check(session, (verb->flags & VERB_WRITE) != 0, &error) == ERROR_NONE ||
        (frees_memory(verb) &&
         session_host_check_memory(session->host, 0, false, &error) == ERROR_NONE)) {
        return true;
    }
    call_error(call, error.code, "%s", error.message);
    session_limits_count_refusal(session);
    session_limits_reached(session->host, CLIENT_LIMIT_MEMORY, session->peer,
                           session_project(session), error.message);
    return false;
}

/* A client that has pipelined its transaction sees the refusal of WATCH too late. EXEC therefore
 * fails, unless the client has repeated that WATCH. */
static void note_watch(const struct call *call, bool is_admitted) {
    struct transaction *transaction = &call->session->transaction;
    uint64_t digest = 1;
    for (unsigned i = 1; i < call->argc; i++) {
        digest = digest_bytes(digest, call->argv[i]) | 1;
    }
    if (transaction->refused_watch == 0 || transaction->refused_watch == digest) {
        transaction->refused_watch = is_admitted ? 0 : digest;
    } else if (!is_admitted) {
        transaction->watch_failed = true;
    }
}

bool session_limits_admit(struct call *call, const struct verb *verb) {
    if (!uses_project(call->session, verb)) {
        bool is_exec = call->session->transaction.is_open && strcmp(verb->name, "exec") == 0;
        return !is_exec || admit_exec(call);
    }
    size_t bytes = arguments_size(call);
    meter_command(call->session, verb, bytes);
    bool is_admitted = admit_memory(call, verb) && admit_project(call, verb, bytes);
    if (is_watch(verb)) {
        note_watch(call, is_admitted);
    }
    return is_admitted;
}
