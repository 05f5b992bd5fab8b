/* Clients pipeline writes, scripts and reads with ONCE and AFTER, and resend the unanswered ones in
 * any order through any node. Each command must run once and in its place, so its result is known
 * before it is sent. */
#include <inttypes.h>
#include <stdio.h>

#include "base/number.h"
#include "node/machine/machine.h"
#include "tests/sim/faults/upgrades.h"
#include "tests/sim/workloads/worker.h"

/* A text is long enough to be replaced by a hash, and short enough to be kept in memory. */
enum { BATCH_MAX = 8, TEXT_DIGITS = 200, MEAN_UNACKNOWLEDGED_BATCHES = 60 };

enum { COUNTER, TEXT, KEYS };

/* The commands use the keys `<generation>n` and `<generation>t`. */
enum step_kind { INCREMENT, ADD_BY_SCRIPT, GET_COUNTER, SET_TEXT, GET_TEXT, BOTH_BY_SCRIPT, KINDS };

struct step {
    enum step_kind kind;
    uint64_t sequence;
    uint64_t after[KEYS];
    uint64_t expected; /* the counter or the text, where 0 stands for a missing key */
    bool is_answered;
};

struct orderer {
    struct worker worker;
    unsigned generation; /* A lost session leaves the keys in an unknown state. */
    uint64_t done;
    uint64_t values[KEYS]; /* after all steps that have been drawn */
    uint64_t latest[KEYS]; /* the sequence number of each key's latest step */
    struct step steps[BATCH_MAX];
    unsigned n_steps;
    struct step *sent[BATCH_MAX]; /* in the order of the pipeline */
    bool is_opening;
    bool must_acknowledge; /* The session has reached a limit. */
};

static void orderer_init(struct worker *worker, unsigned number) {
    snprintf(worker->project, sizeof worker->project, "%u-ordered", number);
}

static struct step draw_step(struct orderer *orderer) {
    struct step step = {.kind = (enum step_kind)kernel_random(KINDS),
                        .sequence = ++orderer->worker.number};
    const bool uses[KEYS] = {step.kind < SET_TEXT || step.kind == BOTH_BY_SCRIPT,
                             step.kind >= SET_TEXT};
    for (unsigned key = 0; key < KEYS; key++) {
        if (uses[key]) {
            step.after[key] = orderer->latest[key];
            orderer->latest[key] = step.sequence;
        }
    }
    orderer->values[COUNTER] += uses[COUNTER] && step.kind != GET_COUNTER;
    if (step.kind == SET_TEXT) {
        orderer->values[TEXT] = step.sequence;
    }
    step.expected = orderer->values[uses[TEXT] ? TEXT : COUNTER];
    return step;
}

static void send_step(struct orderer *orderer, const struct step *step) {
    char command[TEXT_DIGITS + 40];
    unsigned id = orderer->generation;
    switch (step->kind) {
    case INCREMENT:
        snprintf(command, sizeof command, "INCR %un", id);
        break;
    case ADD_BY_SCRIPT:
        snprintf(command, sizeof command, "EVAL add 1 %un 1", id);
        break;
    case GET_COUNTER:
    case GET_TEXT:
        snprintf(command, sizeof command, "GET %u%c", id, step->kind == GET_TEXT ? 't' : 'n');
        break;
    case SET_TEXT:
        snprintf(command, sizeof command, "SET %ut %0*" PRIu64, id, TEXT_DIGITS, step->expected);
        break;
    default:
        snprintf(command, sizeof command, "EVAL call 0 INCR %un ; GET %ut", id, id);
        break;
    }
    worker_send(&orderer->worker,
                "ONCE %s %" PRIu64 " DONE %" PRIu64 " AFTER %" PRIu64 ",%" PRIu64 " %s",
                orderer->worker.session, step->sequence, orderer->done, step->after[COUNTER],
                step->after[TEXT], command);
}

static unsigned list_unanswered(struct orderer *orderer) {
    unsigned n = 0;
    for (unsigned i = 0; i < orderer->n_steps; i++) {
        if (!orderer->steps[i].is_answered) {
            orderer->sent[n++] = &orderer->steps[i];
        }
    }
    return n;
}

static void draw_batch(struct orderer *orderer) {
    if (kernel_random(MEAN_UNACKNOWLEDGED_BATCHES) == 0) {
        orderer->done = orderer->worker.number + 1;
    }
    orderer->n_steps = 1 + (unsigned)kernel_random(BATCH_MAX);
    for (unsigned i = 0; i < orderer->n_steps; i++) {
        orderer->steps[i] = draw_step(orderer);
    }
}

static void orderer_act(struct worker *worker) {
    struct orderer *orderer = (struct orderer *)worker;
    orderer->is_opening = worker->session[0] == '\0';
    if (orderer->is_opening) {
        worker_send(worker, "ONCE OPEN");
        return;
    }
    /* A client may also lose a reply that the network has delivered. */
    if (orderer->n_steps > 0 && kernel_random(4) == 0) {
        struct step *step = &orderer->steps[kernel_random(orderer->n_steps)];
        step->is_answered &= step->sequence < orderer->done;
    }
    if (list_unanswered(orderer) == 0) {
        draw_batch(orderer);
    }
    unsigned n = list_unanswered(orderer);
    if (orderer->must_acknowledge) {
        orderer->must_acknowledge = false;
        orderer->done = orderer->sent[0]->sequence;
    }
    bool shuffles = kernel_random(4) == 0;
    for (unsigned i = 0; i < n; i++) {
        unsigned other = shuffles ? i + (unsigned)kernel_random(n - i) : i;
        struct step *step = orderer->sent[other];
        orderer->sent[other] = orderer->sent[i];
        orderer->sent[i] = step;
        send_step(orderer, step);
    }
}

static void begin_session(struct orderer *orderer, const struct reply_value *reply) {
    if (reply->kind != LINE_BULK) {
        worker_fail(&orderer->worker, "cannot open a session", reply);
    }
    *orderer = (struct orderer){
        .worker = orderer->worker, .generation = orderer->generation + 1, .done = 1};
    orderer->worker.number = 0;
    slice_to_text(reply->text, orderer->worker.session, sizeof orderer->worker.session);
}

/* A script is never repeated, whereas a read is, and must succeed if its key has not changed. */
static bool may_be_forgotten(const struct orderer *orderer, const struct step *step) {
    return step->expected != 0 &&
           (step->kind == BOTH_BY_SCRIPT ||
            (step->kind == GET_TEXT && step->expected != orderer->values[TEXT]));
}

static bool has_expected_result(const struct step *step, const struct reply_value *reply) {
    struct slice text = reply->text;
    uint64_t value = 0;
    if (step->kind == SET_TEXT) {
        return reply_equals(reply, "OK");
    }
    return (reply->kind == LINE_NIL || number_take_digits(&text, &value)) &&
           value == step->expected;
}

static void orderer_reply(struct worker *worker, unsigned at, const struct reply_value *reply) {
    struct orderer *orderer = (struct orderer *)worker;
    /* Some runs stay at an earlier feature level, where this refusal is the final answer. */
    worker->n_recent_ops +=
        reply_needs_feature_level(reply) && !upgrades_have_level(MACHINE_LEVEL_8);
    orderer->must_acknowledge |= reply_asks_for_done(reply);
    if (worker_is_refusal(reply)) {
        return;
    }
    if (orderer->is_opening) {
        begin_session(orderer, reply);
        return;
    }
    struct step *step = orderer->sent[at];
    if (reply_has_error(reply, "NOSESSION")) {
        worker->session[0] = '\0';
    } else if (reply_has_error(reply, "FORGOTTEN") && may_be_forgotten(orderer, step)) {
        cover("ordered results that were not kept");
    } else if (has_expected_result(step, reply)) {
        cover("ordered results checked");
    } else {
        sim_log("step %" PRIu64 " of kind %d should return %" PRIu64, step->sequence,
                (int)step->kind, step->expected);
        worker_fail(worker, "an ordered command did not run once and in its place", reply);
    }
    step->is_answered = true;
}

const struct worker_kind worker_orderer = {.size = sizeof(struct orderer),
                                           .init = orderer_init,
                                           .act = orderer_act,
                                           .reply = orderer_reply};
