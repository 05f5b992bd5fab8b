/* Pairs of clients run a job queue in a project that is at its quota, with and without scripts. One
 * project relies on the reserves of node/machine/codec/reserve.h, and the other evicts keys. Their
 * usage must stay within the highest reserve, however often the quota is lowered and raised. */
#include <stdio.h>

#include "node/machine/codec/reserve.h"
#include "tests/sim/faults/pressure.h"
#include "tests/sim/workloads/worker.h"

enum { QUOTA = 6000, USAGE_MAX = QUOTA + 3 * RESERVE_STEP_BYTES, JOB_BYTES = 600, NAMES = 40 };

enum stage { QUEUE_CREATE, QUEUE_CONFIGURE, QUEUE_WORK, QUEUE_CHECK };

struct queue_client {
    struct worker worker;
    enum stage stage;
    bool evicts;
};

static void queue_init(struct worker *worker, unsigned number) {
    snprintf(worker->project, sizeof worker->project, "full-queue-%u", number / 2);
    ((struct queue_client *)worker)->evicts = number / 2 == 1;
}

static void send_step(struct worker *worker) {
    const char *script = kernel_random(3) == 0 ? "EVAL call 0 " : "";
    unsigned name = (unsigned)kernel_random(NAMES);
    switch (kernel_random(8)) {
    case 0:
        worker_send(worker, "%sLMOVE jobs active-%u LEFT RIGHT", script, name);
        break;
    case 1:
        worker_send(worker, "%sXADD events MAXLEN 20 * job %u", script, name);
        break;
    case 2:
        worker_send(worker, "%sSADD workers %u", script, name);
        break;
    case 3:
        worker_send(worker, "MULTI");
        worker_send(worker, "HSET unacked %u job", name);
        worker_send(worker, "ZADD deadlines 1 %u", name);
        worker_send(worker, "EXEC");
        break;
    case 4:
        worker_send(worker, "%sDEL active-%u result-%u workers", script, name, name);
        break;
    case 5:
        worker_send(worker, "%sSET result-%u %0*d", script, name, JOB_BYTES, 0);
        break;
    default:
        worker_send(worker, "%sRPUSH jobs %0*d", script, JOB_BYTES, 0);
        break;
    }
}

static void queue_act(struct worker *worker) {
    struct queue_client *client = (struct queue_client *)worker;
    if (client->stage == QUEUE_CREATE) {
        worker_send(worker, "PROJECT CREATE %s QUOTA %d", worker->project, QUOTA);
    } else if (client->stage == QUEUE_CONFIGURE) {
        worker_send(worker, "CONFIG SET %s",
                    client->evicts ? "maxmemory-policy allkeys-lru" : "redeliver yes");
    } else if (!pressure_is_on() || kernel_random(8) == 0) {
        client->stage = QUEUE_CHECK;
        worker_send(worker, "PROJECT INFO");
    } else if (kernel_random(16) == 0) {
        client->stage = QUEUE_WORK;
        worker_send(worker, "PROJECT SET-QUOTA %s %d", worker->project,
                    kernel_random(2) == 0 ? QUOTA : QUOTA / 2);
    } else {
        client->stage = QUEUE_WORK;
        send_step(worker);
    }
}

static void queue_reply(struct worker *worker, unsigned at, const struct reply_value *value) {
    struct queue_client *client = (struct queue_client *)worker;
    (void)at;
    if (worker_is_refusal(value) && !reply_needs_feature_level(value)) {
        return;
    }
    if (client->stage == QUEUE_CREATE) { /* The other client may have created the project. */
        client->stage = QUEUE_CONFIGURE;
    } else if (client->stage == QUEUE_CONFIGURE) { /* A lower feature level lacks the setting. */
        client->stage = QUEUE_WORK;
    } else if (value->kind == LINE_ERROR) {
        if (!reply_has_error(value, "QUOTA") && !reply_has_error(value, "EXECABORT") &&
            !worker_is_refusal(value)) {
            worker_fail(worker, "unexpected error", value);
        }
    } else if (client->stage == QUEUE_CHECK) {
        int64_t used = reply_find_field(value, "used_bytes");
        if (used > USAGE_MAX) {
            worker_fail(worker, "a queue has exceeded its reserve", value);
        }
        cover_add("queues that use their reserve", used > QUOTA && !client->evicts);
    }
}

const struct worker_kind worker_full_queue = {.size = sizeof(struct queue_client),
                                              .login = WORKER_AS_ADMIN,
                                              .is_patient = true,
                                              .init = queue_init,
                                              .act = queue_act,
                                              .reply = queue_reply};
