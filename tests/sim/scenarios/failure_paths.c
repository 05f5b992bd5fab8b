/* Every command of the command table, in every role, meets each fault while the slow log, MONITOR,
 * tracking and auditing are on. No node may fail, every command must end, and its connection must
 * leave nothing behind.
 *
 * Each example has its own connection, so one fault hits all commands of a role at once. */
#include <stdio.h>
#include <string.h>

#include "node/server/server_internal.h"
#include "node/sessions/shared/project_limits.h"
#include "tests/sim/faults/held.h"
#include "tests/sim/scenario.h"
#include "tests/sim/workloads/command_examples.h"
#include "tests/sim/workloads/line.h"

enum {
    TIMEOUT_MS = 1000,
    SLOW_MS = 200,         /* above the default of slowlog_ms */
    CONNECTS_AT_ONCE = 32, /* fits in the backlog of a simulated listener */
    LOGIN_SIZE = 200
};
enum { SEED_LEADER = 1, SEED_FOLLOWER, SEED_NO_AUTH, N_SEEDS = SEED_NO_AUTH };
enum form { FORM_PLAIN, FORM_WITH_OPTIONS, FORM_IN_TRANSACTION, N_FORMS };

/* The server refuses this unknown command in every state, and in order. */
#define MARKER "end-of-step"

struct probe {
    const struct verb *verb;
    enum form form;
    struct line *line;
    bool is_waiting; /* for the reply to MARKER */
    unsigned n_replies;
    char error[120]; /* the last error before the marker */
};

static struct probe probes[N_FORMS * VERB_COUNT];
static unsigned n_probes;
static unsigned n_waiting;

static struct {
    struct node *gateway;
    struct conn *admin;
    char project[32];
    char token[LOGIN_SIZE];
} test;

/* ---- probes ---- */

static void stop_waiting(void *data) {
    struct probe *probe = data;
    n_waiting -= probe->is_waiting;
    probe->is_waiting = false;
}

static void on_reply(void *data, const struct reply_value *value) {
    struct probe *probe = data;
    if (reply_has_error(value, "ERR unknown command '" MARKER)) {
        stop_waiting(probe);
        return;
    }
    probe->n_replies++;
    if (value->kind == LINE_ERROR && probe->is_waiting) {
        slice_to_text(value->text, probe->error, sizeof probe->error);
    }
}

static void start_waiting(struct probe *probe) {
    probe->is_waiting = true;
    probe->n_replies = 0;
    probe->error[0] = '\0';
    n_waiting++;
}

static void make_probes(void) {
    static const struct connection_callbacks events = {
        .up = stop_waiting, .reply = on_reply, .down = stop_waiting};
    for (const struct verb *verb = verb_table(); verb < verb_table() + VERB_COUNT; verb++) {
        for (enum form form = 0; form < N_FORMS && strcmp(verb->syntax, "subcommand") != 0;
             form++) {
            if (form != FORM_IN_TRANSACTION || verb_may_be_queued(verb)) {
                struct probe *probe = &probes[n_probes++];
                *probe = (struct probe){.verb = verb, .form = form};
                probe->line = line_new(&events, probe);
            }
        }
    }
}

#define EACH_PROBE(probe) for (struct probe *probe = probes; probe < probes + n_probes; probe++)

/* Sends commands that are separated by semicolons, and then the marker. */
static void send_step(struct probe *probe, const char *commands) {
    struct buffer out = {0};
    char command[400];
    for (struct slice rest = slice_of(commands); rest.size > 0;) {
        slice_to_text(slice_cut(&rest, ';'), command, sizeof command);
        line_add_command(&out, (struct slice){0}, command);
    }
    line_add_command(&out, (struct slice){0}, MARKER);
    if (line_is_up(probe->line)) {
        start_waiting(probe);
        line_write(probe->line, &out);
    }
    buffer_free(&out);
}

static void await_probes(void) {
    for (uint64_t end = kernel_now() + 60 * SIM_S; n_waiting > 0 && kernel_now() < end;) {
        run_for_ms(5);
    }
    EACH_PROBE(probe) {
        if (probe->is_waiting) {
            sim_fail("NEVER a reply to '%s' in form %d", probe->verb->name, probe->form);
        }
    }
}

static void open_probes(const char *login) {
    EACH_PROBE(probe) {
        start_waiting(probe);
        line_open(probe->line, test.gateway->id);
        if (n_waiting == CONNECTS_AT_ONCE) {
            await_probes();
        }
    }
    await_probes();
    EACH_PROBE(probe) {
        send_step(probe, login);
    }
    await_probes();
    EACH_PROBE(probe) {
        EXPECT(line_is_up(probe->line));
    }
}

/* Each command has its own key. The form with options names a missing one, so that blocking
 * commands wait. */
static void send_examples(void) {
    struct buffer text = {0};
    char commands[400], key[64];
    EACH_PROBE(probe) {
        bool has_options = probe->form == FORM_WITH_OPTIONS;
        snprintf(key, sizeof key, "%s%s", has_options ? "missing-" : "", probe->verb->name);
        const struct example_values values = {test.project, test.token, key};
        example_write(&text, probe->verb, &values, has_options);
        snprintf(commands, sizeof commands,
                 probe->form == FORM_IN_TRANSACTION ? "MULTI;%s;EXEC" : "%s", text.data);
        send_step(probe, commands);
    }
    buffer_free(&text);
}

static void close_probes(void) {
    EACH_PROBE(probe) {
        line_close(probe->line);
        stop_waiting(probe);
    }
}

static unsigned count_errors(const char *part) {
    unsigned count = 0;
    EACH_PROBE(probe) {
        count += strstr(probe->error, part) != NULL;
    }
    return count;
}

/* ---- roles ---- */

struct role {
    const char *name;
    bool uses_keys; /* Its commands must feel the fault. */
    bool is_admin;
};

/* The login of `unselected` fails halfway, which leaves it without a project. */
static const struct role roles[] = {{.name = "none"},
                                    {.name = "unselected"},
                                    {.name = "MONITOR"},
                                    {.name = "BACKUP"},
                                    {.name = "READONLY", .uses_keys = true},
                                    {.name = "READWRITE", .uses_keys = true},
                                    {.name = "service", .uses_keys = true},
                                    {.name = "PLATFORM", .uses_keys = true},
                                    {.name = "admin", .uses_keys = true, .is_admin = true}};
static const struct role open_role = {.name = "open", .uses_keys = true};

static bool is_role(const struct role *role, const char *name) {
    return strcmp(role->name, name) == 0;
}

/* Returns the commands that give a connection the role, with tracking if the role permits it. */
static const char *login_of(const struct role *role) {
    static char commands[2 * LOGIN_SIZE];
    char auth[LOGIN_SIZE];
    if (is_role(role, "none")) {
        return "";
    }
    if (is_role(role, "service") || is_role(role, "admin")) {
        snprintf(auth, sizeof auth, "%s %s", role->name,
                 role->is_admin ? CLUSTER_ADMIN_SECRET : CLUSTER_SERVICE_SECRET);
    } else if (is_role(role, "MONITOR") || is_role(role, "BACKUP") || is_role(role, "PLATFORM")) {
        conn_send(test.admin, "CREDENTIAL CREATE %s %s", test.project, role->name);
        snprintf(auth, sizeof auth, "%s %s", test.project, conn_next_reply(test.admin));
    } else {
        conn_send(test.admin, "PROJECT TOKEN ADD %s %s", test.project,
                  is_role(role, "READONLY") ? "READONLY" : "READWRITE");
        snprintf(auth, sizeof auth, "%s %s", test.project, conn_next_reply(test.admin));
    }
    snprintf(commands, sizeof commands, "HELLO 3 AUTH %s;PROJECT USE %s;CLIENT TRACKING ON%s", auth,
             test.project, is_role(role, "unselected") ? ";PROJECT USE" : "");
    return commands;
}

/* ---- rounds ---- */

static struct conn *open_admin(unsigned node) {
    struct conn *conn = conn_open(node);
    EXPECT_OF("OK", conn, "AUTH admin " CLUSTER_ADMIN_SECRET);
    return conn;
}

static void create_key(const struct verb *verb) {
    static const struct {
        const char *group, *command, *arguments;
    } writes[] = {{"generic", "SET", "1"},     {"string", "SET", "1"},
                  {"list", "RPUSH", "1 2 3"},  {"hash", "HSET", "1 1"},
                  {"set", "SADD", "1 2"},      {"sorted-set", "ZADD", "1 1 2 2"},
                  {"stream", "XADD", "1 1 1"}, {"stream", "XGROUP CREATE", "1 0"},
                  {"queue", "QADD", "payload"}};
    for (size_t i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        if (strcmp(verb->group, writes[i].group) == 0) {
            conn_send(test.admin, "%s %s %s", writes[i].command, verb->name, writes[i].arguments);
        }
    }
}

static void create_project(const struct role *role) {
    snprintf(test.project, sizeof test.project, "of-%s", role->name);
    conn_send(test.admin, "PROJECT CREATE %s TOKEN READWRITE", test.project);
    snprintf(test.token, sizeof test.token, "%s", conn_next_reply(test.admin));
    EXPECT_OF("OK", test.admin, "PROJECT USE %s", test.project);
    for (const struct verb *verb = verb_table(); verb < verb_table() + VERB_COUNT; verb++) {
        create_key(verb);
    }
    conn_send(test.admin, "ECHO " MARKER);
    for (const char *reply = ""; strcmp(reply, MARKER) != 0; reply = conn_next_reply(test.admin)) {
        EXPECT(strchr(reply, ' ') == NULL); /* Only errors have several words. */
    }
}

static struct line *open_monitor(void) {
    static const struct connection_callbacks events = {
        .up = stop_waiting, .reply = on_reply, .down = stop_waiting};
    static struct probe monitor;
    monitor.line = monitor.line != NULL ? monitor.line : line_new(&events, &monitor);
    monitor.n_replies = 0;
    line_open(monitor.line, test.gateway->id);
    UNTIL(line_is_up(monitor.line));
    line_send(monitor.line, "AUTH %s %s", test.project, test.token);
    line_send(monitor.line, "MONITOR");
    UNTIL(monitor.n_replies == 2 && test.gateway->server->sessions.taps != NULL);
    return monitor.line;
}

static bool is_idle(const struct session_host *host, size_t n_sessions) {
    uint64_t key = project_limits_key(host->projects, slice_of(test.project));
    return host->n_sessions == n_sessions && host->n_operations == 0 &&
           project_limits_connections(host->projects, key) == 0 &&
           project_limits_ops(host->projects, key) == 0 &&
           project_limits_pubsub_bytes(host->projects, key) == 0 &&
           memory_ledger_held(&host->memory, key, MEMORY_REPLY_BACKLOG) == 0;
}

typedef void (*fault_fn)(const struct role *role);

static void run_round(const struct role *role, fault_fn fault) {
    sim_log("role %s", role->name);
    struct node *leader = leader_of(0);
    test.gateway = scenario_seed() == SEED_LEADER ? leader : other_node(leader->id, 0);
    const struct session_host *host = &test.gateway->server->sessions;
    size_t n_sessions = host->n_sessions;
    create_project(role);
    struct line *monitor = open_monitor();
    open_probes(login_of(role));
    fault(role);
    close_probes();
    line_close(monitor);
    EXPECT_OF("OK", test.admin, "PROJECT USE neighbor");
    UNTIL(is_idle(host, n_sessions));
    settle_cluster();
    EXPECT_OF("[neighbor, 1]", test.admin, "MGET set incr");
}

static void run_rounds(fault_fn fault) {
    bool has_auth = scenario_seed() != SEED_NO_AUTH;
    bootstrap_cluster(
        (struct cluster_options){.n_nodes = 3, .auth = has_auth, .request_timeout_ms = TIMEOUT_MS});
    settle_levels();
    make_probes();
    test.admin = open_admin(leader_of(0)->id);
    EXPECT_OF("OK", test.admin, "PROJECT CREATE neighbor");
    EXPECT_OF("OK", test.admin, "PROJECT USE neighbor");
    EXPECT_OF("OK", test.admin, "MSET set neighbor incr 1");
    for (size_t i = 0; i < (has_auth ? sizeof roles / sizeof roles[0] : 1); i++) {
        run_round(has_auth ? &roles[i] : &open_role, fault);
    }
}

/* ---- faults ---- */

static void hold_all_jobs(bool is_held) {
    for (unsigned id = 1; id <= cluster_options()->n_nodes; id++) {
        hold_jobs(cluster_node(id), is_held);
    }
}

/* Most commands use keys, so a fault that refuses few of them has missed. */
static void expect_errors(const struct role *role, const char *part) {
    if (role->uses_keys && count_errors(part) < VERB_COUNT / 4) {
        sim_fail("EXPECTED many errors with '%s' for %s, not %u", part, role->name,
                 count_errors(part));
    }
}

/* An example that the server cannot parse would never reach a fault. */
static void no_fault(const struct role *role) {
    static const char *const parse_errors[] = {"syntax", "Syntax", "wrong number", "is not a",
                                               "nvalid"};
    send_examples();
    await_probes();
    EACH_PROBE(probe) {
        /* The marker that follows QUIT can reset the connection before the reply is read. */
        if (probe->n_replies == 0 && strcmp(probe->verb->name, "quit") != 0) {
            sim_fail("EXPECTED a reply to '%s' in form %d", probe->verb->name, probe->form);
        }
        for (size_t i = 0; i < sizeof parse_errors / sizeof parse_errors[0] && role->uses_keys;
             i++) {
            if (probe->form == FORM_PLAIN && strstr(probe->error, parse_errors[i]) != NULL) {
                sim_fail("EXPECTED a valid example of '%s' in command_examples.c: %s",
                         probe->verb->name, probe->error);
            }
        }
    }
}

SCENARIO_SEEDS(every_command_runs_in_every_role, N_SEEDS) {
    run_rounds(no_fault);
}

static void stall_shard(const struct role *role) {
    hold_all_jobs(true);
    send_examples();
    run_for_ms(3 * TIMEOUT_MS);
    expect_errors(role, " time"); /* "in time" or "timed out" */
    hold_all_jobs(false);
    await_probes();
}

SCENARIO_SEEDS(every_command_times_out_behind_a_busy_shard, N_SEEDS) {
    run_rounds(stall_shard);
}

static void isolate_gateway(const struct role *role) {
    partition_network(bit(test.gateway));
    send_examples();
    run_for_ms(3 * TIMEOUT_MS);
    expect_errors(role, " time");
    partition_network(0);
    await_probes();
    run_for_ms(6 * TIMEOUT_MS); /* TCP has backed off for up to twice the length of the outage. */
}

SCENARIO_SEEDS(every_command_times_out_without_a_quorum, N_SEEDS) {
    run_rounds(isolate_gateway);
}

/* The change is in the log before the commands, but is applied only while they are in flight. */
static void change_project_in_flight(const char *command, const char *options, const char *reply) {
    hold_all_jobs(true);
    conn_send(test.admin, "%s %s%s", command, test.project, options);
    run_for_ms(20);
    send_examples();
    run_for_ms(SLOW_MS);
    hold_all_jobs(false);
    EXPECT_NEXT(reply, test.admin);
    await_probes();
}

static void suspend_project(const struct role *role) {
    change_project_in_flight("PROJECT SET-LIMITS", " STATE SUSPENDED", "OK");
    expect_errors(role, "suspended");
}

SCENARIO_SEEDS(every_command_is_refused_by_the_shard, N_SEEDS) {
    run_rounds(suspend_project);
}

/* The surplus connections are about half of those that use keys, so each limit refuses many. */
static void lower_limits(const struct role *role) {
    EXPECT_OF("OK", test.admin, "PROJECT SET-LIMITS %s CONNECTIONS %u RATE 1", test.project,
              n_probes * 2 / 3);
    run_for_ms(3000);
    send_examples();
    await_probes();
    if (!role->is_admin) {
        expect_errors(role, "max number of clients");
        expect_errors(role, "requests per second");
    }
}

SCENARIO_SEEDS(every_command_is_refused_by_the_gateway, N_SEEDS) {
    run_rounds(lower_limits);
}

static void delete_project(const struct role *role) {
    change_project_in_flight("PROJECT DELETE", "", "1");
    if (role != &open_role) { /* Without authentication, a write creates the project again. */
        expect_errors(role, text_starts_with(role->name, "READ") ? "NOAUTH" : "NOPROJECT");
    }
}

SCENARIO_SEEDS(every_command_loses_its_project, N_SEEDS) {
    run_rounds(delete_project);
}

static void disconnect_for_ms(const struct role *role, uint64_t stall_ms) {
    hold_all_jobs(true);
    send_examples();
    run_for_ms(20);
    EXPECT(!role->uses_keys || test.gateway->server->sessions.n_operations > VERB_COUNT / 4);
    close_probes();
    run_for_ms(stall_ms);
    hold_all_jobs(false);
}

static void disconnect_before_result(const struct role *role) {
    disconnect_for_ms(role, SLOW_MS);
}

SCENARIO_SEEDS(every_command_loses_its_connection_and_completes, N_SEEDS) {
    run_rounds(disconnect_before_result);
}

static void disconnect_before_timeout(const struct role *role) {
    disconnect_for_ms(role, 3 * TIMEOUT_MS);
}

SCENARIO_SEEDS(every_command_loses_its_connection_and_times_out, N_SEEDS) {
    run_rounds(disconnect_before_timeout);
}
