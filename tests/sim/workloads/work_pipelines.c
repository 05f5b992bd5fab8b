/* Pipelines of writes, scripts and reads on two counters that only grow. The clients wait
 * for late replies instead of reconnecting, and use no ONCE, so the router alone has to keep their
 * requests in order and execute each at most once. */
#include <stdio.h>

#include "base/number.h"
#include "tests/sim/workloads/worker.h"

enum { PROJECTS = 3, DEPTH_MAX = 6, KEYS = 2 };

struct pipeliner {
    struct worker worker;
    bool reads;
    unsigned n_setup; /* commands of the current pipeline that precede its requests */
    unsigned keys[DEPTH_MAX];
    uint64_t seen[KEYS]; /* the highest values in this connection's replies */
    bool has_consistency;
};

/* The highest values that writes have returned, and a bit for each of the values below them. */
static struct returned {
    uint64_t highest;
    uint64_t bits;
} returned[PROJECTS][KEYS];

static void pipeliner_init(struct worker *worker, unsigned number) {
    ((struct pipeliner *)worker)->reads = number / PROJECTS % 2 != 0;
    snprintf(worker->project, sizeof worker->project, "%u-pipelines", number % PROJECTS);
}

static void pipeliner_act(struct worker *worker) {
    struct pipeliner *pipeliner = (struct pipeliner *)worker;
    bool uses_scripts = kernel_random(2) == 0;
    pipeliner->n_setup = pipeliner->reads && !pipeliner->has_consistency;
    if (pipeliner->n_setup > 0) {
        worker_send(worker, "CONSISTENCY %s", kernel_random(2) == 0 ? "LINEARIZABLE" : "SESSION");
        pipeliner->has_consistency = true;
    }
    for (unsigned i = 0, n = 1 + (unsigned)kernel_random(DEPTH_MAX); i < n; i++) {
        unsigned key = pipeliner->keys[i] = (unsigned)kernel_random(KEYS);
        if (pipeliner->reads) {
            bool is_script = uses_scripts && kernel_random(4) == 0;
            worker_send(worker, is_script ? "EVAL_RO tell 1 k%u" : "GET k%u", key);
        } else if (!uses_scripts) {
            worker_send(worker, "INCR k%u", key);
        } else if (kernel_random(2) == 0) {
            worker_send(worker, "EVAL add 1 k%u 1", key);
        } else {
            worker_send(worker, "EVAL call 0 INCR k%u ; INCR k%u", 1 - key, key);
        }
    }
}

/* Returns false if another increment has returned the same value, so that an update was lost. */
static bool note_increment(struct returned *values, uint64_t value) {
    if (value > values->highest) {
        values->bits = value - values->highest < 64 ? values->bits << (value - values->highest) : 0;
        values->highest = value;
    }
    uint64_t bit = values->highest - value < 64 ? UINT64_C(1) << (values->highest - value) : 0;
    bool is_new = (values->bits & bit) == 0;
    values->bits |= bit;
    return is_new;
}

static void pipeliner_reply(struct worker *worker, unsigned at, const struct reply_value *reply) {
    struct pipeliner *pipeliner = (struct pipeliner *)worker;
    struct slice text = reply->text;
    uint64_t value = 0;
    if (at < pipeliner->n_setup || worker_is_refusal(reply) ||
        (pipeliner->reads && reply_has_error(reply, "NOPROJECT"))) {
        return;
    }
    if (reply->kind != LINE_NIL && !number_take_digits(&text, &value)) {
        worker_fail(worker, "unexpected reply", reply);
    }
    unsigned key = pipeliner->keys[at - pipeliner->n_setup];
    if (value < pipeliner->seen[key]) {
        worker_fail(worker, "a counter went back within one connection", reply);
    }
    if (!pipeliner->reads && !note_increment(&returned[worker->project[0] - '0'][key], value)) {
        worker_fail(worker, "two increments returned the same value", reply);
    }
    pipeliner->seen[key] = value;
    cover("pipelined replies checked");
}

static void pipeliner_down(struct worker *worker) {
    struct pipeliner *pipeliner = (struct pipeliner *)worker;
    pipeliner->has_consistency = false;
    pipeliner->seen[0] = pipeliner->seen[1] = 0;
}

const struct worker_kind worker_pipeliner = {.size = sizeof(struct pipeliner),
                                             .is_patient = true,
                                             .init = pipeliner_init,
                                             .act = pipeliner_act,
                                             .reply = pipeliner_reply,
                                             .down = pipeliner_down};
