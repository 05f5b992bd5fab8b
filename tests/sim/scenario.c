#include "tests/sim/scenario.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/assert.h"
#include "node/server/server_internal.h"
#include "os/clock.h"
#include "tests/sim/checks/messages.h"
#include "tests/sim/platform/posix.h"
#include "tests/sim/platform/uv.h"
#include "tests/sim/platform/vfs.h"
#include "tests/sim/workloads/line.h"

enum { SCENARIOS_MAX = 1024, ANSWERS_MAX = 1024, COMMAND_MAX = 4096, CPU_LIMIT_S = 120 };

static struct scenario {
    const char *file; /* without its directory */
    const char *name;
    void (*run)(void);
    unsigned n_seeds;
} scenarios[SCENARIOS_MAX];
static unsigned n_scenarios;
static unsigned current_seed;

void scenario_add(const char *file, const char *name, void (*run)(void), unsigned n_seeds) {
    ASSERT(n_scenarios < SCENARIOS_MAX);
    scenarios[n_scenarios++] = (struct scenario){strrchr(file, '/') + 1, name, run, n_seeds};
}

/* ---- running scenarios ---- */

unsigned scenario_seed(void) {
    return current_seed;
}

static void run_in_this_process(const struct scenario *scenario, uint64_t seed) {
    char command[200];
    snprintf(command, sizeof command, "--scenarios %s", scenario->name);
    sim_set_failure_report(command, true);
    /* A limit on real time would fail correct scenarios on a busy machine. */
    (void)setrlimit(RLIMIT_CPU, &(struct rlimit){.rlim_cur = CPU_LIMIT_S, .rlim_max = CPU_LIMIT_S});
    current_seed = (unsigned)seed;
    memory_install();
    kernel_start(seed);
    vfs_install();
    net_start();
    sim_log("%s, seed %llu", scenario->name, (unsigned long long)seed);
    scenario->run();
}

static bool run_in_child_process(const struct scenario *scenario, uint64_t seed) {
    int status = 0;
    fflush(stdout);
    pid_t pid = fork();
    if (pid == 0) {
        run_in_this_process(scenario, seed);
        exit(0);
    }
    if (pid < 0 || waitpid(pid, &status, 0) != pid) {
        perror("sim: cannot run a process");
        exit(2);
    }
    return WIFEXITED(status) && WEXITSTATUS(status) == 0;
}

int scenarios_run(const char *word, bool log) {
    unsigned n = 0;
    unsigned n_failed = 0;
    sim_log_to_output(log);
    for (unsigned i = 0; i < n_scenarios; i++) {
        if (word != NULL && strstr(scenarios[i].name, word) == NULL &&
            strcmp(scenarios[i].file, word) != 0) {
            continue;
        }
        uint64_t seed = 1;
        while (seed <= scenarios[i].n_seeds && run_in_child_process(&scenarios[i], seed)) {
            seed++;
        }
        n++;
        if (seed <= scenarios[i].n_seeds) {
            n_failed++;
            printf("scenario %s failed with seed %llu\n", scenarios[i].name,
                   (unsigned long long)seed);
        }
    }
    printf("%u scenarios, %u failed\n", n, n_failed);
    return n == 0 ? 64 : n_failed > 0 ? 1 : 0;
}

/* ---- the cluster ---- */

void run_for_ms(uint64_t ms) {
    kernel_run_until(kernel_now() + ms * SIM_MS);
}

void verify_and_start(struct node *node) {
    node->host->powered = true;
    cluster_verify_files(node);
    UNTIL(node->host->process == NULL);
    node_start(node);
}

bool has_file(const struct disk *disk, const char *part) {
    for (size_t i = 0; i < disk->names.n; i++) {
        if (strstr(disk->names.items[i].path, part) != NULL) {
            return true;
        }
    }
    return false;
}

static void set_default(uint64_t *value, uint64_t usual) {
    *value = *value == 0 ? usual : *value;
}

void start_cluster(struct cluster_options options) {
    options.n_nodes = options.n_nodes == 0 ? 1 : options.n_nodes;
    options.n_initial_members =
        options.n_initial_members == 0 ? options.n_nodes : options.n_initial_members;
    options.n_shards = options.n_shards == 0 ? 1 : options.n_shards;
    options.workers = options.workers == 0 ? 1 : options.workers;
    set_default(&options.heartbeat_ms, 50);
    set_default(&options.election_ms, 500);
    set_default(&options.snapshot_log_bytes, 1 * MIB);
    set_default(&options.trailing_entries, 4096);
    set_default(&options.shard_cache, 4 * MIB);
    set_default(&options.log_cache, 1 * MIB);
    set_default(&options.shard_window, 64 * KIB);
    set_default(&options.request_timeout_ms, 5000);
    set_default(&options.default_quota, 1 * GIB);
    cluster_start(&options);
}

void bootstrap_cluster(struct cluster_options options) {
    char reason[200];
    start_cluster(options);
    UNTIL(cluster_is_healthy(reason, sizeof reason));
}

void settle_cluster(void) {
    char reason[200];
    UNTIL(cluster_is_healthy(reason, sizeof reason) && cluster_has_converged());
}

void settle_levels(void) {
    UNTIL(locator_level(cluster_node(1)->server->locator) == MACHINE_LEVEL_MAX);
    settle_cluster();
}

struct node *leader_of(unsigned shard) {
    unsigned leader;
    UNTIL((leader = cluster_leader(shard)) != 0 &&
          shard_is_ready(shards_get(cluster_node(leader)->server->shards, shard)));
    return cluster_node(leader);
}

uint64_t waited_ms(const struct node *node, enum wait_reason reason) {
    return router_waited_ms(node->server->router)[reason];
}

struct group *group_of(const struct node *node, unsigned shard) {
    return shards_group(node->server->shards, shard);
}

struct node *other_node(unsigned a, unsigned b) {
    for (unsigned i = 1; i <= cluster_options()->n_nodes; i++) {
        if (i != a && i != b && cluster_node(i)->state == NODE_UP) {
            return cluster_node(i);
        }
    }
    sim_fail("EXPECTED another node that runs");
}

void partition_network(uint64_t side) {
    sim_log("parted %llx", (unsigned long long)side);
    for (unsigned a = 1; a < SIM_HOSTS; a++) {
        for (unsigned b = 1; b < SIM_HOSTS; b++) {
            net_path(a, b)->cut = (side >> a & 1) != (side >> b & 1);
        }
    }
}

struct node_task {
    void (*work)(void *data);
    void *data;
    bool done;
};

static void run_node_task(void *data) {
    struct node_task *node_task = data;
    node_task->work(node_task->data);
    node_task->done = true;
}

void run_in_node(struct node *node, void (*work)(void *data), void *data) {
    struct node_task node_task = {.work = work, .data = data};
    uv_loop_signal(node->process, run_node_task, &node_task);
    UNTIL(node_task.done);
}

struct arrival {
    struct node *to;
    uint64_t from;
    const struct raft_wire *wire;
    struct raft_wire answer;
};

static void arrive(void *data) {
    struct arrival *arrival = data;
    struct server *server = arrival->to->server;
    struct buffer header = {0};
    raft_wire_encode(&header, arrival->wire);
    struct peer_message message = {.type = arrival->wire->kind, .header = buffer_slice(&header)};
    EXPECT(group_receive(shards_group(server->shards, 0), clock_monotonic_ms(), arrival->from,
                         &message));
    arrival->answer = *messages_last_of(arrival->to);
    buffer_free(&header);
}

const struct raft_wire *receive_wire(struct node *to, const struct node *from,
                                     const struct raft_wire *wire) {
    static struct arrival arrival;
    arrival = (struct arrival){.to = to, .from = from->id, .wire = wire};
    run_in_node(to, arrive, &arrival);
    return &arrival.answer;
}

/* ---- parts of a server ---- */

static char reason[sizeof((struct process *)0)->reason];

const char *last_exit_reason(void) {
    return reason;
}

struct disk *standalone_disk(void) {
    struct host *host = host_get(1);
    host->disk = host->disk != NULL ? host->disk : disk_new(host);
    return host->disk;
}

static void note_end(struct process *process) {
    snprintf(reason, sizeof reason, "%s", process->clean ? "" : process->reason);
    sim_log("ended: %s", process->reason);
    posix_process_ended(process);
    /* The process may have ended before its scheduled power loss. */
    if (strcmp(process->reason, "power loss") == 0) {
        disk_lose_power(process->host->disk);
    }
}

static void ignore_iteration(struct process *process) {
    (void)process;
}

bool process_run(void (*work)(void *data), void *data, uint64_t dies_after, enum death death) {
    process_ended = note_end;
    uv_loop_observer = ignore_iteration;
    (void)standalone_disk();
    struct process *process = process_start(host_get(1), NULL, work, data);
    sim_log("process %llu", (unsigned long long)process->number);
    process->io_failed = true; /* A fatal error is allowed, and the scenario checks it. */
    process->die_after_ios = dies_after;
    process->crash_is_power_loss = death == DIES_OF_POWER_LOSS;
    UNTIL(!process->alive);
    return process->clean;
}

/* ---- clients ---- */

struct conn {
    struct line *line;
    uint64_t starts;  /* the node's start count when the connection was made */
    unsigned n_asked; /* commands without a reply */
    char *answers[ANSWERS_MAX];
    unsigned n_answers;
    char *taken;
};

static struct conn *own[SIM_HOSTS]; /* the connections of call_node(), by node */

static void add_text(struct buffer *text, const struct reply_value *value) {
    static const char nil[] = "nil";
    if (value->kind == LINE_NIL) {
        buffer_append(text, nil, sizeof nil - 1);
    } else if (value->kind != LINE_ARRAY) {
        buffer_append_slice(text, value->text);
    } else {
        const struct reply_value *item = value + 1;
        buffer_append(text, "[", 1);
        for (int64_t i = 0; i < value->integer; i++, item = item->next) {
            buffer_append(text, ", ", i == 0 ? 0 : 2);
            add_text(text, item);
        }
        buffer_append(text, "]", 1);
    }
}

static void add_answer(struct conn *conn, struct slice text) {
    ASSERT(conn->n_answers < ANSWERS_MAX);
    char *answer = sim_alloc(text.size + 1);
    if (text.size > 0) {
        memcpy(answer, text.data, text.size);
    }
    conn->answers[conn->n_answers++] = answer;
}

static void on_up(void *data) {
    (void)data;
}

static void on_reply(void *data, const struct reply_value *value) {
    struct conn *conn = data;
    struct buffer text = {0};
    add_text(&text, value);
    add_answer(conn, buffer_slice(&text));
    buffer_free(&text);
    conn->n_asked -= conn->n_asked > 0 ? 1 : 0;
}

static void on_down(void *data) {
    struct conn *conn = data;
    for (; conn->n_asked > 0; conn->n_asked--) {
        add_answer(conn, slice_of("gone"));
    }
}

struct conn *conn_open(unsigned node) {
    static const struct connection_callbacks events = {
        .up = on_up, .reply = on_reply, .down = on_down};
    struct conn *conn = sim_alloc(sizeof *conn);
    conn->starts = cluster_node(node)->starts;
    conn->line = line_new(&events, conn);
    line_open(conn->line, node);
    UNTIL(line_is_up(conn->line) || !line_is_open(conn->line));
    return conn;
}

void conn_pause(struct conn *conn, bool is_paused) {
    line_pause(conn->line, is_paused);
}

static void send_text(struct conn *conn, const char *format, va_list arguments) {
    char command[COMMAND_MAX];
    int size = vsnprintf(command, sizeof command, format, arguments);
    ASSERT(size > 0 && size < COMMAND_MAX);
    conn->n_asked++;
    if (line_is_up(conn->line)) {
        line_send(conn->line, "%s", command);
    } else {
        on_down(conn);
    }
}

void conn_send(struct conn *conn, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    send_text(conn, format, arguments);
    va_end(arguments);
}

void conn_send_value(struct conn *conn, struct slice value, const char *text) {
    struct buffer command = {0};
    conn->n_asked++;
    if (line_is_up(conn->line)) {
        line_add_command(&command, value, text);
        line_write(conn->line, &command);
    } else {
        on_down(conn);
    }
    buffer_free(&command);
}

unsigned conn_unread_replies(const struct conn *conn) {
    return conn->n_answers;
}

const char *conn_next_reply(struct conn *conn) {
    UNTIL(conn->n_answers > 0);
    sim_free(conn->taken);
    conn->taken = conn->answers[0];
    conn->n_answers--;
    memmove(conn->answers, conn->answers + 1, conn->n_answers * sizeof conn->answers[0]);
    return conn->taken;
}

const char *call_node(unsigned node, const char *format, ...) {
    if (own[node] == NULL || !line_is_up(own[node]->line) ||
        own[node]->starts != cluster_node(node)->starts) {
        own[node] = conn_open(node);
    }
    va_list arguments;
    va_start(arguments, format);
    send_text(own[node], format, arguments);
    va_end(arguments);
    return conn_next_reply(own[node]);
}

void expect_text(const char *expected, const char *text, const char *file, int line) {
    if (strcmp(expected, text) != 0) {
        sim_fail("EXPECTED \"%s\", not \"%s\" (%s:%d)", expected, text, file, line);
    }
}

bool text_starts_with(const char *text, const char *with) {
    return strncmp(text, with, strlen(with)) == 0;
}
