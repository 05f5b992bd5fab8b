#include "tests/sim/workloads/journal.h"

#include <stdio.h>

#include "chaos/check/model.h"
#include "tests/sim/scenario.h"
#include "tests/sim/workloads/client_internal.h"
#include "tests/sim/workloads/worker.h"

static struct history history; /* Only its texts are used. */
static const struct model_context context = {.history = &history, .is_project = true};
static struct model_state *states; /* after each command */
static size_t n_states, capacity;
static struct collection_command command;
static bool is_uncertain; /* about the last command */

/* ---- the model ---- */

static struct model_state state_after(size_t n) {
    return n > 0 ? states[n - 1] : (struct model_state){{0}};
}

static struct op completed(const struct reply_value *reply) {
    struct op op = {.outcome = reply != NULL ? OUTCOME_OK : OUTCOME_UNKNOWN};
    collection_invoke(&history, &command, &op);
    if (reply != NULL) {
        op.out = collection_result(&history, command.kind, reply);
    }
    return op;
}

/* A TTL would make the state ambiguous, so only the model clients set one. */
const struct collection_command *journal_draw(void) {
    struct prng prng;
    prng_seed(&prng, kernel_random(UINT64_MAX));
    do {
        command = collection_draw(&prng, (unsigned)kernel_random(COLLECTION_TYPES));
    } while (command.kind == OP_EXPIRE);
    return &command;
}

void journal_record(const struct reply_value *reply) {
    const struct op op = completed(reply);
    struct model_state state = state_after(n_states);
    if (model_collections.step(&context, &op, &state) == STEP_NO && reply != NULL) {
        char keys[4000];
        struct slice text = reply->kind == LINE_ERROR || op.out.text == 0
                                ? reply->text
                                : texts_get(&history.texts, op.out.text);
        model_collections.describe(&context, &state, keys, sizeof keys);
        sim_fail("COLLECTIONS %s returned \"%.*s\" in the state %s", command.text, (int)text.size,
                 (const char *)text.data, keys);
    }
    ARRAY_GROW(states, n_states, capacity, 256);
    states[n_states++] = state;
    is_uncertain = reply == NULL;
    cover("replies about collections checked");
}

size_t journal_length(void) {
    return n_states - is_uncertain;
}

/* ---- synchronous commands ---- */

static struct exchange {
    unsigned n_pending;
    bool is_served;
    bool lacks_project;
    struct op *result; /* NULL: the reply is recorded instead */
} exchange;

static struct line *line;

static void on_up(void *data) {
    (void)data;
    line_send(line, cluster_options()->auth ? "AUTH admin " CLUSTER_ADMIN_SECRET : "PING");
    line_send(line, "PROJECT USE " JOURNAL_PROJECT);
    line_send(line, "%s", command.text);
}

static void on_reply(void *data, const struct reply_value *reply) {
    (void)data;
    if (--exchange.n_pending > 0 || worker_is_refusal(reply)) {
        return;
    }
    exchange.is_served = true;
    if (exchange.result == NULL) {
        journal_record(reply);
    } else {
        exchange.lacks_project = reply_has_error(reply, "NOPROJECT");
        *exchange.result = completed(reply);
    }
}

static void on_down(void *data) {
    (void)data;
    exchange.n_pending = 0;
}

static bool execute(unsigned node, struct op *result) {
    static const struct connection_callbacks events = {
        .up = on_up, .reply = on_reply, .down = on_down};
    line = line != NULL ? line : line_new(&events, NULL);
    exchange = (struct exchange){.n_pending = 3, .result = result};
    line_open(line, node);
    UNTIL(exchange.n_pending == 0);
    line_close(line);
    exchange.result = NULL;
    return exchange.is_served;
}

void journal_run(unsigned node, unsigned n) {
    for (; n > 0 && !is_uncertain; n--) {
        (void)journal_draw();
        if (!execute(node, NULL)) {
            journal_record(NULL);
        }
    }
}

static bool state_matches_reads(struct model_state state, const struct op *reads, unsigned n) {
    while (n > 0 && model_collections.step(&context, &reads[n - 1], &state) != STEP_NO) {
        n--;
    }
    return n == 0;
}

static void execute_on_streams(unsigned node, enum op_kind kind, const char *name,
                               const char *group, struct op results[2]) {
    for (unsigned i = 0; i < 2; i++) {
        command = collection_read_all(COLLECTION_KEYS - 1 - i);
        command.kind = kind;
        snprintf(command.text, sizeof command.text, "%s %s%s", name, command.key, group);
        UNTIL(execute(node, &results[i]));
        if (!op_kind_is_read(kind)) {
            journal_record(NULL);
        }
    }
}

void journal_audit(unsigned node, size_t least) {
    struct op reads[COLLECTION_KEYS + 2];
    for (unsigned key = 0; key < COLLECTION_KEYS; key++) {
        command = collection_read_all(key);
        UNTIL(execute(node, &reads[key]));
    }
    if (exchange.lacks_project && least == 0) {
        return; /* An image of a disk can be older than the project. */
    }
    execute_on_streams(node, OP_QUERY, "XPENDING", " g", reads + COLLECTION_KEYS);
    for (; !state_matches_reads(state_after(n_states), reads, COLLECTION_KEYS + 2); n_states--) {
        if (n_states <= least) {
            sim_fail("COLLECTIONS the keys have no state that followed command %zu", least);
        }
    }
    cover_add("collections audited after a recovery or restore", n_states > 0);
    /* The reads do not reveal a stream's last ID, so the streams start again. */
    execute_on_streams(node, OP_DELETE, "DEL", "", reads);
    is_uncertain = false;
}
