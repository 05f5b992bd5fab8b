/* Real sessions send the requests of tests/generator/ to two replicas. The writes of several
 * projects share each entry, and the state machine checks itself after every request and entry.
 *
 * With GENERATED_TRACE set, the test prints each pipeline and its replies. */
#include <stdlib.h>

#include "node/sessions/blocking/waiters.h"
#include "protocol/resp.h"
#include "tests/unit/node/machine/generated/coverage.h"
#include "tests/unit/node/machine/generated/floods.h"
#include "tests/unit/node/machine/generated/internal.h"
#include "tests/unit/node/machine/generated/properties.h"
#include "tests/unit/node/machine/generated/replicas.h"
#include "tests/unit/node/machine/generated/replies.h"
#include "tests/unit/node/machine/generated/scripts.h"
#include "tests/unit/node/sessions/session_fixture.h"

enum { PROJECTS = 3, CLIENTS = 6, GATEWAY = 1, ROUNDS = 300, EXTRA_SHARDS_MAX = 60 };

static struct client {
    struct generator generator;
    struct session *session;
    struct buffer input;
    struct buffer replies;
} clients[CLIENTS];

static struct prng prng;

static bool one_in(uint64_t n) {
    return prng_below(&prng, n) == 0;
}

static void trace(const struct buffer *text) {
    if (getenv("GENERATED_TRACE") != NULL) {
        fprintf(stderr, "after entry %u:\n%.*s", (unsigned)replicas_state().applied_index,
                (int)text->size, text->data);
    }
}

/* ---- operations ---- */

struct pending_op {
    struct buffer write; /* as it is in the log */
    struct result result;
    struct result repeated;
    bool is_read;
};

/* The errors of ONCE itself have no number. */
static bool has_stored_result(const struct pending_op *each) {
    const struct result *result = &each->result;
    return command_is(buffer_slice(&each->write), COMMAND_ONCE) &&
           (command_view(buffer_slice(&each->write)).flags == 0 || result->kind != RESULT_OK) &&
           result->kind != RESULT_SCRIPT_CONFLICT && !result_is_postponed(result) &&
           (result->kind != RESULT_ERROR ||
            (result->integer != 0 && result->integer != REFUSAL_OUT_OF_ORDER));
}

/* A session may keep only the hash of an ordered read's or script's result. */
static bool has_forgotten_result(const struct pending_op *each) {
    const struct command once = command_view(buffer_slice(&each->write));
    enum command_kind kind = command_view(command_unwrap_once(&once)).kind;
    return each->repeated.kind == RESULT_ERROR && each->repeated.code == ERROR_FORGOTTEN &&
           command_once_predecessors(&once).size > 0 &&
           (!command_is_write(kind) || command_is_script_effects(kind));
}

/* The state machine checks that a replay has no effect. No session ends between the two entries. */
static void repeat_idempotent_writes(struct pending_op *all, unsigned n) {
    for (unsigned i = 0; i < n; i++) {
        if (has_stored_result(&all[i])) {
            replicas_propose(buffer_slice(&all[i].write), 0, &all[i].repeated);
        }
    }
    replicas_commit(0);
    for (unsigned i = 0; i < n; i++) {
        if (has_stored_result(&all[i]) && !result_is_postponed(&all[i].repeated)) {
            assert_true(all[i].repeated.is_replay);
            assert_true(results_are_equal(&all[i].result, &all[i].repeated) ||
                        has_forgotten_result(&all[i]));
        }
        result_free(&all[i].repeated);
    }
}

/* An expired key must look exactly like a purged one, except in counts and cursors. */
static void repeat_after_purge(struct slice read, const struct result *result) {
    enum command_kind kind = command_view(read).kind;
    if (strchr(command_rules[kind].args, 'k') == NULL && kind != COMMAND_KEYS) {
        return;
    }
    const struct machine_state before = replicas_state();
    replicas_purge();
    const struct machine_state after = replicas_state();
    struct result again = replicas_read(read);
    if (before.evicted_keys == after.evicted_keys &&
        before.returned_elements == after.returned_elements && !result_is_limit(result) &&
        !result_is_limit(&again) && !results_are_equal(result, &again)) {
        fail_msg("a purge has changed the result of %s", operation_name(kind));
    }
    result_free(&again);
}

static void propose_housekeeping(void) {
    for (unsigned i = 0; i < PROJECTS; i++) {
        struct command grant = {.kind = COMMAND_GRANT_CREDIT,
                                .project = slice_of(clients[i].generator.arguments.project)};
        if (t.status.level >= MACHINE_LEVEL_6 && one_in(2)) {
            grant.flags = one_in(4) ? COMMAND_FLAG_SCRIPTS : 0;
            grant.flags |= t.status.level >= MACHINE_LEVEL_7 && one_in(8) ? COMMAND_FLAG_LARGE : 0;
            replicas_propose_number(grant, one_in(16) ? CREDIT_ONE_WRITE : MIB, GATEWAY);
        }
        if (one_in(2)) {
            internal_submit(&prng, grant.project);
        }
    }
}

/* A random refusal rarely comes late enough to undo a rare command. Each transaction therefore
 * first runs with one more command, which exceeds the limit on values. */
static void propose_doomed_copy(struct command transaction) {
    const struct command append = {
        .kind = COMMAND_APPEND, .project = transaction.project, .token = transaction.token};
    struct buffer args = {0}, encoded = {0};
    command_encode(&encoded, &append,
                   (struct slice[]){slice_of("doomed"), slice_of("ab"), SLICE_U64(1)}, 3);
    buffer_assign(&args, transaction.args);
    buffer_put_bytes(&args, buffer_slice(&encoded));
    transaction.args = buffer_slice(&args);
    transaction.n_args++;
    encoded.size = 0;
    command_copy(&encoded, &transaction);
    replicas_propose(buffer_slice(&encoded), 0, NULL);
    buffer_free(&args);
    buffer_free(&encoded);
}

static void propose_write(struct slice write, struct result *result) {
    const struct command outer = command_view(write);
    const struct command inner =
        outer.kind == COMMAND_ONCE ? command_view(command_unwrap_once(&outer)) : outer;
    if (inner.kind == COMMAND_TRANSACTION && t.status.level >= MACHINE_LEVEL_7) {
        propose_doomed_copy(inner);
    }
    replicas_propose(write, GATEWAY, result);
    /* A write takes other paths if its own entry has written the row. */
    if (!command_has_trait(outer.kind, TRAIT_STANDALONE) && one_in(2)) {
        replicas_propose(write, 0, NULL);
    }
}

static void propose(const struct op *op, struct pending_op *pending) {
    struct slice command = buffer_slice(&op->command);
    if (command_runs_script(command) || command_is(command, COMMAND_EVAL_RO)) {
        pending->write = scripts_run_request(command, &pending->result);
    } else if (op->is_write) {
        buffer_assign(&pending->write, command);
    } else {
        pending->is_read = true;
    }
    if (pending->write.size > 0) {
        propose_write(buffer_slice(&pending->write), &pending->result);
    }
}

/* A router would resend a postponed write or a conflicting script. Here the client gets an error.
 */
static void finish(unsigned i, struct pending_op *pending) {
    if (pending->is_read) {
        pending->result = replicas_read(buffer_slice(&t.ops[i]->command));
        if (one_in(16)) {
            repeat_after_purge(buffer_slice(&t.ops[i]->command), &pending->result);
        }
    } else if (pending->result.kind == RESULT_SCRIPT_CONFLICT) {
        result_set_error(&pending->result, ERROR_BUSY, "the script had a conflict");
    }
    t.ops[i]->run.seen_index = replicas_state().applied_index;
    complete(i, pending->result);
    buffer_free(&pending->write);
}

static void execute_operations(void) {
    unsigned n = t.n_ops;
    struct pending_op *all = mem_zalloc(n, sizeof all[0]);
    propose_housekeeping();
    for (unsigned i = 0; i < n; i++) {
        propose(t.ops[i], &all[i]);
    }
    uint64_t index = replicas_state().applied_index;
    if (one_in(8)) {
        replicas_purge();
    }
    if (replicas_state().applied_index < index + 2) { /* The purge has not committed the writes. */
        replicas_commit(
            prng_below(&prng, one_in(100) ? UINT64_C(1000) << prng_below(&prng, 13) : 8));
    }
    if (one_in(4)) {
        repeat_idempotent_writes(all, n);
    }
    for (unsigned i = 0; i < n; i++) {
        finish(i, &all[i]);
    }
    t.n_ops -= n;
    memmove(t.ops, t.ops + n, t.n_ops * sizeof t.ops[0]);
    mem_free(all);
}

/* ---- clients ---- */

static void encode_line(struct slice line, struct buffer *out) {
    size_t n_words = 1;
    for (size_t i = 0; i < line.size; i++) {
        n_words += line.data[i] == ' ';
    }
    resp_write_array(out, n_words);
    while (line.size > 0) {
        resp_write_bulk(out, slice_cut(&line, ' '));
    }
}

/* Returns true if the session has more to do. */
static bool serve(struct client *client) {
    struct session *session = client->session;
    while (client->input.size > 0 && session_wants_read(session)) {
        uint8_t *data;
        size_t size;
        session_input_space(session, &data, &size);
        size = size < client->input.size ? size : client->input.size;
        memcpy(data, client->input.data, size);
        buffer_consume(&client->input, size);
        session_input_filled(session, size);
    }
    while (session_needs_resume(session)) {
        session_resume(session);
    }
    size_t received = client->replies.size;
    for (struct slice part; output_peek(session_output(session), &part, 1) > 0;) {
        buffer_append_slice(&client->replies, part);
        output_consume(session_output(session), part.size);
        session_sent(session, part.size);
    }
    return client->input.size > 0 || session->waiter != NULL || client->replies.size > received;
}

static void run_until_idle(void) {
    bool is_busy = true;
    for (unsigned n_steps = 0; is_busy; n_steps++, t.now_ms++) {
        assert_true(n_steps < 10000);
        session_host_begin_iteration(&t.host);
        (void)waiters_run(t.host.waiters);
        is_busy = false;
        for (unsigned i = 0; i < CLIENTS; i++) {
            is_busy |= clients[i].session != NULL && serve(&clients[i]);
        }
        if (t.n_ops > 0) {
            execute_operations();
            is_busy = true;
        }
    }
}

static void run_round(void) {
    for (struct client *client = clients; client < clients + CLIENTS; client++) {
        generator_next_pipeline(&client->generator, replicas_state().clock_ms);
        trace(&client->generator.text);
        for (struct slice rest = buffer_slice(&client->generator.text); rest.size > 0;) {
            encode_line(slice_cut(&rest, '\n'), &client->input);
        }
    }
    run_until_idle();
    for (struct client *client = clients; client < clients + CLIENTS; client++) {
        trace(&client->replies);
        replies_check(&client->generator, buffer_slice(&client->replies));
        buffer_free(&client->replies);
        buffer_free(&client->input);
    }
}

static enum error_code fill_random(void *data, void *bytes, size_t size, struct error *error) {
    (void)data;
    (void)error;
    for (size_t i = 0; i < size; i++) {
        ((uint8_t *)bytes)[i] = (uint8_t)prng_next(&prng);
    }
    return ERROR_NONE;
}

static uint64_t wall_ms(void *data) {
    (void)data;
    return replicas_state().clock_ms;
}

static void open_gateway(unsigned level) {
    struct session_limits limits = session_fixture_limits(64);
    limits.n_shards = 1;
    session_fixture_prepare(limits,
                            (struct session_port){.random = fill_random, .wall_ms = wall_ms});
    t.host.waiters = waiters_new(&t.host, 1);
    t.status.n_shards = 1;
    t.status.level = level;
    t.status.shards[0].leader = 1;
    for (unsigned i = 0; i < CLIENTS; i++) {
        generator_init(&clients[i].generator, prng_next(&prng), i % PROJECTS);
        clients[i].generator.arguments.bulk_max = 4000;
        clients[i].session = open_session();
    }
}

static void close_gateway(void) {
    for (struct client *client = clients; client < clients + CLIENTS; client++) {
        session_free(client->session);
        client->session = NULL;
        generator_free(&client->generator);
    }
    run_until_idle();
    t.now_ms += 60000; /* The gateway reports its last deliveries after a delay. */
    run_until_idle();
    waiters_free(t.host.waiters);
    assert_int_equal(session_fixture_end(NULL), 0);
}

/* With `redeliver`, some writes to a full project are measured against its allowance. */
static void flood(struct client *client) {
    floods_apply(&prng, slice_of(client->generator.arguments.project));
    encode_line(slice_of("CONFIG SET redeliver yes"), &client->input);
    encode_line(slice_of("SADD workers first"), &client->input);
    run_until_idle();
    buffer_free(&client->replies);
}

static void run_shard(unsigned level, bool has_floods) {
    replicas_open(prng_next(&prng), level);
    open_gateway(level);
    for (unsigned round = 1; round <= ROUNDS; round++) {
        run_round();
        if (has_floods && round == ROUNDS - 10) { /* Each later entry recounts their data. */
            flood(&clients[0]);
        }
        if (t.status.level < MACHINE_LEVEL_MAX && round % (ROUNDS / 3) == 0) {
            replicas_propose_number((struct command){.kind = COMMAND_RAISE_LEVEL}, ++t.status.level,
                                    0);
            replicas_commit(1);
        }
    }
    close_gateway();
    scripts_reset();
    replicas_close();
}

TEST(random_histories_have_their_properties) {
    prng_seed(&prng, tests_seed());
    for (unsigned i = 0; i < tests_rounds(3, 10); i++) {
        properties_check(&prng);
    }
}

/* Some commands rarely succeed, so an unlucky seed needs more shards to cover them. */
TEST(generated_requests_keep_the_invariants) {
    struct buffer gaps = {0};
    unsigned n_shards = tests_rounds(10, 20);
    prng_seed(&prng, tests_seed());
    for (unsigned i = 0; i < n_shards + (gaps.size > 0 ? EXTRA_SHARDS_MAX : 0); i++) {
        run_shard(i % 6 == 1 ? MACHINE_LEVEL_5 : MACHINE_LEVEL_MAX, i % 4 == 0);
        coverage_list_gaps(&gaps);
    }
    if (gaps.size > 0) {
        fputs((const char *)gaps.data, stderr);
        fail_msg(
            "add placeholders to tests/generator/arguments.c, or a reason to generated/coverage.c");
    }
    buffer_free(&gaps);
}
