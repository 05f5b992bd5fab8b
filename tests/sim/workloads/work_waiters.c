/* Each of two queues has a producer of numbered jobs and two consumers that wait for them. No job
 * may be delivered twice. The first queue's consumers use ONCE, so no job may be lost. The second
 * queue may lose one job for each pop whose outcome its consumer did not learn. Its consumers
 * sometimes disconnect during a pop or just after it, which makes elements return. */
#include <stdio.h>

#include "base/number.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/workloads/worker.h"

enum { QUEUES = 2, BACKLOG_MAX = 40 };
enum queue_type { LIST, SORTED_SET, STREAM, QUEUE_TYPES };
enum { JOB_ADDED = 1, JOB_DELIVERED = 2 };

static struct job_queue {
    enum queue_type type;
    bool is_ready;
    struct buffer jobs; /* the flags of each job */
    uint64_t n_missing; /* added but not delivered */
    uint64_t n_possibly_lost;
} queues[QUEUES];

struct participant {
    struct worker worker;
    unsigned key;
    bool is_popping; /* without ONCE */
};

static struct job_queue *queue_of(const struct worker *worker) {
    return &queues[((const struct participant *)worker)->key];
}

static void mark(struct job_queue *queue, size_t job, uint8_t flag) {
    queue->n_missing -= queue->jobs.data[job] == JOB_ADDED;
    queue->jobs.data[job] |= flag;
    queue->n_missing += queue->jobs.data[job] == JOB_ADDED;
}

/* Returns false after sending a command that prepares the worker or passes the time. */
static bool ensure_ready(struct worker *worker, bool has_work) {
    if (!has_work || worker->session[0] == '\0') {
        worker_send(worker, has_work ? "ONCE OPEN" : "DBSIZE");
        return false;
    }
    return true;
}

static void prepared(struct worker *worker, unsigned at, const struct reply_value *value) {
    (void)at;
    if (value->kind == LINE_BULK) {
        slice_to_text(value->text, worker->session, sizeof worker->session);
        worker->number = 0;
    } else if (value->kind != LINE_INTEGER && !worker_is_refusal(value)) {
        worker_fail(worker, "unexpected reply", value);
    }
}

static void join(struct worker *worker, unsigned number) {
    ((struct participant *)worker)->key = number % QUEUES;
    snprintf(worker->project, sizeof worker->project, "waiters");
}

/* ---- producers ---- */

static void producer_init(struct worker *worker, unsigned number) {
    join(worker, number);
    struct job_queue *queue = queue_of(worker);
    queue->type = (enum queue_type)kernel_random(QUEUE_TYPES);
}

static void producer_act(struct worker *worker) {
    static const char *const words[QUEUE_TYPES][2] = {
        {"RPUSH", ""}, {"ZADD", " 0"}, {"XADD", " MAXLEN ~ 1000 * job"}};
    struct job_queue *queue = queue_of(worker);
    unsigned key = ((struct participant *)worker)->key;
    if (!ensure_ready(worker, upgrades_have_collections() &&
                                  queue->n_missing < queue->n_possibly_lost + BACKLOG_MAX)) {
        return;
    }
    if (queue->type == STREAM && !queue->is_ready) {
        worker_send_idempotent(worker, "XGROUP CREATE q%u g 0 MKSTREAM", key);
        return;
    }
    worker_send_idempotent(worker, "%s q%u%s %zu", words[queue->type][0], key,
                           words[queue->type][1], queue->jobs.size);
    buffer_put_u8(&queue->jobs, 0);
}

static void producer_answered(struct worker *worker, const struct reply_value *value) {
    struct job_queue *queue = queue_of(worker);
    if (value == NULL || reply_has_error(value, "QUOTA")) {
        return;
    }
    if (value->kind == LINE_ERROR && !reply_has_error(value, "BUSYGROUP")) {
        worker_fail(worker, "cannot add a job", value);
    }
    queue->is_ready = true;
    if (queue->jobs.size > 0) {
        mark(queue, queue->jobs.size - 1, JOB_ADDED);
    }
}

const struct worker_kind worker_producer = {.size = sizeof(struct participant),
                                            .init = producer_init,
                                            .act = producer_act,
                                            .reply = prepared,
                                            .answered = producer_answered};

/* ---- consumers ---- */

static void consumer_init(struct worker *worker, unsigned number) {
    join(worker, number);
    worker->listens = true;
}

static void leave(void *data) {
    struct worker *worker = data;
    if (line_is_up(worker->line)) {
        worker_switch_node(worker);
    }
}

static void consumer_act(struct worker *worker) {
    struct participant *consumer = (struct participant *)worker;
    const struct job_queue *queue = queue_of(worker);
    unsigned timeout_ms = 1 + (unsigned)kernel_random(kernel_random(2) == 0 ? 20 : 3000);
    char text[100];
    if (!ensure_ready(worker, queue->is_ready)) {
        return;
    }
    if (queue->type == STREAM) {
        snprintf(text, sizeof text, "XREADGROUP GROUP g c NOACK COUNT 1 BLOCK %u STREAMS q%u >",
                 timeout_ms, consumer->key);
    } else {
        snprintf(text, sizeof text, "%s q%u %.3f", queue->type == LIST ? "BLPOP" : "BZPOPMIN",
                 consumer->key, timeout_ms / 1e3);
    }
    consumer->is_popping = consumer->key != 0;
    (consumer->is_popping ? worker_send : worker_send_idempotent)(worker, "%s", text);
    if (consumer->is_popping && kernel_random(20) == 0) {
        kernel_at(kernel_now() + kernel_random(20 * SIM_MS), NULL, leave, worker);
    }
}

static void consumer_answered(struct worker *worker, const struct reply_value *value) {
    struct job_queue *queue = queue_of(worker);
    uint64_t job;
    if (value == NULL || reply_has_error(value, "UNCERTAIN")) {
        queue->n_possibly_lost++;
        return;
    }
    if (value->kind == LINE_NIL || worker_is_refusal(value)) {
        return;
    }
    const struct reply_value *item =
        value->next - (queue->type == SORTED_SET && value->kind == LINE_ARRAY ? 2 : 1);
    if (!number_parse_range(item->text, 0, UINT32_MAX, &job) || job >= queue->jobs.size) {
        worker_fail(worker, "the reply is not a job", item);
    }
    if ((queue->jobs.data[job] & JOB_DELIVERED) != 0) {
        worker_fail(worker, "a job was delivered twice", item);
    }
    mark(queue, job, JOB_DELIVERED);
    cover("jobs delivered to waiters");
}

static void consumer_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct participant *consumer = (struct participant *)worker;
    if (consumer->is_popping) {
        consumer->is_popping = false;
        consumer_answered(worker, value);
    } else {
        prepared(worker, at, value);
    }
}

static void consumer_down(struct worker *worker) {
    struct participant *consumer = (struct participant *)worker;
    queue_of(worker)->n_possibly_lost += consumer->is_popping;
    consumer->is_popping = false;
}

/* This is polled once the faults have ended and the producers have stopped. */
static bool consumer_is_done(struct worker *worker) {
    static uint64_t deadline_ns;
    const struct job_queue *queue = queue_of(worker);
    bool is_done = queue->n_missing <= queue->n_possibly_lost;
    deadline_ns = deadline_ns != 0 ? deadline_ns : kernel_now() + 30 * SIM_S;
    if (!is_done && kernel_now() > deadline_ns) {
        sim_fail("WAITERS q%u lost %llu jobs, and only %llu outcomes are unknown",
                 ((struct participant *)worker)->key, (unsigned long long)queue->n_missing,
                 (unsigned long long)queue->n_possibly_lost);
    }
    return is_done;
}

const struct worker_kind worker_consumer = {.size = sizeof(struct participant),
                                            .init = consumer_init,
                                            .act = consumer_act,
                                            .reply = consumer_reply,
                                            .answered = consumer_answered,
                                            .down = consumer_down,
                                            .is_done = consumer_is_done};
