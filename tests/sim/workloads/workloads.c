#include "tests/sim/workloads/workloads.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "tests/sim/cluster.h"
#include "tests/sim/faults/rot.h"
#include "tests/sim/workloads/abandoned_sessions.h"
#include "tests/sim/workloads/worker.h"

enum { WORKERS_MAX = 64, CONNECT_TIMEOUT_S = 3, PATIENT_TIMEOUT_S = 12 };

static struct workload_options options;
static struct worker *workers[WORKERS_MAX];
static unsigned n_workers;
static bool stopped;
static uint64_t n_operations;

static void schedule(struct worker *worker, uint64_t after_ns);

static bool is_in_flight(const struct worker *worker) {
    return worker->n_answered < worker->n_asked;
}

void worker_fail(const struct worker *worker, const char *what, const struct reply_value *value) {
    int size = value == NULL ? 0 : (int)value->text.size;
    sim_fail("WORKLOAD %s: %s: %.*s (%lld)", worker->project, what, size < 200 ? size : 200,
             value == NULL ? "" : (const char *)value->text.data,
             value == NULL ? 0LL : (long long)value->integer);
}

bool worker_is_refusal(const struct reply_value *value) {
    static const char *const prefixes[] = {"NOLEADER", "BUSY ", "NOSPACE", "STALE", "UNCERTAIN"};
    for (unsigned i = 0; i < sizeof prefixes / sizeof prefixes[0]; i++) {
        if (reply_has_error(value, prefixes[i])) {
            return true;
        }
    }
    return reply_needs_feature_level(value) ||
           (value->kind == LINE_ERROR && rot_explains_error(value->text));
}

/* ---- sending ---- */

void worker_send(struct worker *worker, const char *format, ...) {
    char text[WORKER_COMMAND_SIZE + 100];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    ASSERT(size > 0 && (size_t)size < sizeof text);
    worker->n_asked++;
    line_send(worker->line, "%s", text);
}

static void send_idempotent(struct worker *worker) {
    worker->must_send_again = false;
    worker_send(worker, "ONCE %s %llu DONE %llu %s", worker->session,
                (unsigned long long)worker->number, (unsigned long long)worker->number,
                worker->idempotent_command);
}

void worker_send_idempotent(struct worker *worker, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    int size =
        vsnprintf(worker->idempotent_command, sizeof worker->idempotent_command, format, arguments);
    va_end(arguments);
    ASSERT(size > 0 && (size_t)size < sizeof worker->idempotent_command &&
           worker->session[0] != '\0');
    worker->number++;
    send_idempotent(worker);
}

/* ---- replies ---- */

static void idempotent_answered(struct worker *worker, const struct reply_value *value) {
    if (worker_is_refusal(value)) {
        abandoned_sessions_on_reply(value);
        worker->must_send_again = true;
        return;
    }
    worker->idempotent_command[0] = '\0';
    if (reply_has_error(value, "NOSESSION")) {
        cover("workload sessions lost");
        worker->session[0] = '\0';
        worker->kind->answered(worker, NULL);
    } else {
        worker->kind->answered(worker, value);
    }
}

static void login_answered(struct worker *worker, const struct reply_value *value) {
    bool creates = cluster_options()->auth;
    if (value->kind != LINE_ERROR || (creates && reply_has_error(value, "ERR project"))) {
        return; /* it may exist already */
    }
    if (!creates || !worker_is_refusal(value)) {
        worker_fail(worker, "logging in", value);
    }
    worker->bound = false;
}

static void on_reply(void *data, const struct reply_value *value) {
    struct worker *worker = data;
    worker->last_reply_ns = kernel_now();
    if (value->is_push || !is_in_flight(worker)) {
        if (worker->kind->pushed == NULL) {
            worker_fail(worker, "a reply that it did not ask for", value);
        }
        worker->kind->pushed(worker, value);
        return;
    }
    unsigned at = worker->n_answered++;
    n_operations++;
    worker->n_recent_ops += value->kind != LINE_ERROR ? 1 : 0;
    if (at < worker->n_setup_commands) {
        login_answered(worker, value);
    } else if (worker->idempotent_command[0] != '\0' && !is_in_flight(worker)) {
        idempotent_answered(worker, value);
    } else {
        worker->kind->reply(worker, at - worker->n_setup_commands, value);
    }
    if (line_is_up(worker->line) && !is_in_flight(worker)) {
        schedule(worker, kernel_delay(options.think_ns));
    }
}

/* ---- connections ---- */

static void on_down(void *data) {
    struct worker *worker = data;
    bool had_numbered = worker->idempotent_command[0] != '\0';
    worker->epoch++;
    worker->n_asked = 0;
    worker->n_answered = 0;
    worker->n_setup_commands = 0;
    worker->bound = false;
    worker->must_send_again = had_numbered;
    if (worker->kind->down != NULL) {
        worker->kind->down(worker);
    }
    schedule(worker, kernel_delay(50 * SIM_MS));
}

void worker_switch_node(struct worker *worker) {
    line_close(worker->line);
    on_down(worker);
}

static void start_timeout(struct worker *worker, uint64_t ns);

struct deadline {
    struct worker *worker;
    uint64_t ns;
    uint64_t epoch;
    uint64_t last_reply_ns;
};

static void on_deadline(void *data) {
    struct deadline deadline = *(struct deadline *)data;
    struct worker *worker = deadline.worker;
    sim_free(data);
    bool waits = is_in_flight(worker) || !line_is_up(worker->line) || worker->listens;
    if (worker->epoch != deadline.epoch || !waits) {
        return;
    }
    if (worker->last_reply_ns != deadline.last_reply_ns) {
        start_timeout(worker, deadline.ns);
        return;
    }
    line_close(worker->line);
    on_down(worker);
}

static void start_timeout(struct worker *worker, uint64_t ns) {
    struct deadline *deadline = sim_alloc(sizeof *deadline);
    *deadline = (struct deadline){worker, ns, worker->epoch, worker->last_reply_ns};
    kernel_at(kernel_now() + ns, NULL, on_deadline, deadline);
}

static void begin_turn(struct worker *worker) {
    worker->n_asked = 0;
    worker->n_answered = 0;
    worker->n_setup_commands = 0;
}

static void on_up(void *data) {
    struct worker *worker = data;
    begin_turn(worker);
    schedule(worker, 0);
}

static void log_in(struct worker *worker) {
    worker->bound = true;
    if (!cluster_options()->auth) {
        worker_send(worker, "AUTH %s x", worker->project);
    } else if (worker->kind->login != WORKER_BY_TOKENS) {
        worker_send(worker, "AUTH admin %s", CLUSTER_ADMIN_SECRET);
        worker_send(worker, "PROJECT USE %s", worker->project);
        if (worker->kind->login == WORKER_IN_PROJECT) {
            worker_send(worker, "PROJECT CREATE %s", worker->project);
        }
    }
    worker->n_setup_commands = worker->n_asked;
}

static void continue_work(void *data) {
    struct worker *worker = data;
    worker->is_step_scheduled = false;
    bool rests = stopped && !worker->must_send_again && !worker->listens;
    if (rests || is_in_flight(worker)) {
        return;
    }
    if (!line_is_up(worker->line)) {
        line_close(worker->line);
        worker->epoch++;
        worker->node = cluster_some_member();
        line_open(worker->line, worker->node);
        start_timeout(worker, CONNECT_TIMEOUT_S * SIM_S);
        return;
    }
    begin_turn(worker);
    if (!worker->bound) {
        log_in(worker);
    }
    /* With authentication, wait until the project is known to exist. */
    bool waits = cluster_options()->auth && worker->n_setup_commands > 0;
    if (worker->must_send_again && !waits) {
        cover("workload writes sent again");
        send_idempotent(worker);
    } else if (!waits) {
        worker->kind->act(worker);
    }
    bool is_patient = worker->listens || worker->kind->is_patient;
    start_timeout(worker, is_patient ? PATIENT_TIMEOUT_S * SIM_S : options.reply_timeout_ns);
}

static void schedule(struct worker *worker, uint64_t after_ns) {
    if (!worker->is_step_scheduled) {
        worker->is_step_scheduled = true;
        kernel_at(kernel_now() + after_ns, NULL, continue_work, worker);
    }
}

/* ---- all workers ---- */

static void add(const struct worker_kind *kind, unsigned n) {
    static const struct connection_callbacks events = {
        .up = on_up, .reply = on_reply, .down = on_down};
    for (unsigned i = 0; i < n; i++) {
        ASSERT(n_workers < WORKERS_MAX);
        struct worker *worker = sim_alloc(kind->size);
        worker->kind = kind;
        worker->line = line_new(&events, worker);
        kind->init(worker, i);
        workers[n_workers++] = worker;
        schedule(worker, kernel_delay(100 * SIM_MS));
    }
}

void workloads_start(const struct workload_options *wanted) {
    options = *wanted;
    add(&worker_bank, options.bank ? 3 : 0);
    add(&worker_quota, options.quota ? 1 : 0);
    add(&worker_eviction, options.quota ? 1 : 0);
    add(&worker_bulk, options.bulk ? 3 : 0);
    add(&worker_full_queue, options.full_queues ? 4 : 0);
    add(&worker_scan, options.scan ? 1 : 0);
    add(&worker_feed_writer, options.feed ? 1 : 0);
    add(&worker_feed_reader, options.feed ? 2 : 0);
    add(&worker_publisher, options.feed ? 2 : 0);
    add(&worker_subscriber, options.feed ? 2 : 0);
    add(&worker_projects, options.tokens ? 1 : 0);
    add(&worker_tokens, options.tokens ? 3 : 0);
    add(&worker_collections, options.collections ? 1 : 0);
    add(&worker_producer, options.waiters ? 2 : 0);
    add(&worker_consumer, options.waiters ? 4 : 0);
    add(&worker_cache_writer, options.caches ? 2 : 0);
    add(&worker_cache_reader, options.caches ? 3 : 0);
    add(&worker_pipeliner, options.pipelines ? 9 : 0);
    add(&worker_generated, options.generated ? 3 : 0);
    add(&worker_orderer, options.ordered ? 1 : 0);
}

const char *workloads_some_project(void) {
    const char *project = n_workers > 0 ? workers[kernel_random(n_workers)]->project : "";
    return project[0] != '\0' ? project : NULL;
}

void workloads_stop(void) {
    stopped = true;
}

bool workloads_are_idle(void) {
    for (unsigned i = 0; i < n_workers; i++) {
        struct worker *worker = workers[i];
        if (worker->must_send_again || (is_in_flight(worker) && !worker->listens) ||
            (worker->kind->is_done != NULL && !worker->kind->is_done(worker))) {
            return false;
        }
    }
    return true;
}

void workloads_finish(void) {
    for (unsigned i = 0; i < n_workers; i++) {
        workers[i]->listens = false;
        workers[i]->epoch++;
        line_close(workers[i]->line);
    }
}

void workloads_set_reply_timeout(uint64_t ns) {
    options.reply_timeout_ns = ns;
}

const char *workloads_find_stalled(bool resets) {
    const char *project = NULL;
    for (unsigned i = 0; i < n_workers; i++) {
        if (!workers[i]->listens && workers[i]->n_recent_ops == 0) {
            project = workers[i]->project;
        }
        workers[i]->n_recent_ops = resets ? 0 : workers[i]->n_recent_ops;
    }
    return project;
}

uint64_t workloads_operations(void) {
    return n_operations;
}
