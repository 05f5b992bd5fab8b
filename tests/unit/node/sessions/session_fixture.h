/* A session with a fake router, whose operations the test completes in any order.
 *
 * `t` holds the common state, and a test keeps any other state in its own struct. Include this file
 * once, and call session_fixture_begin() in the test's setup. */
#pragma once

#include <stdio.h>

#include "base/limits.h"
#include "node/connections/dispatch.h"
#include "node/metrics/status.h"
#include "node/router/op.h"
#include "protocol/slot.h"
#include "tests/unit/test.h"

enum {
    SESSION_FIXTURE_OPS = 4096,
    SESSION_FIXTURE_TEXT = 256 * 1024, /* maximum output per call, including the final NUL */
    SHARDS = 8
};

static struct {
    struct session_host host;
    struct session *session;
    struct op *ops[SESSION_FIXTURE_OPS]; /* submitted, in order; NULL once completed */
    unsigned n_ops;
    bool at_once; /* complete with OK inside submit */
    bool resumes; /* Waiting commands resume on completion instead of in sent(). */
    unsigned wakes;
    uint64_t now_ms;
    struct status status; /* the node's status, without the fields that the host provides */
    struct status_shard shards[LIMIT_FEW_SHARDS]; /* for status.shards */
} t;

/* ---- operations ---- */

/* Resumes the commands that were waiting. */
static inline void resume(void) {
    while (session_needs_resume(t.session)) {
        session_resume(t.session);
    }
}

static inline void complete(unsigned i, struct result result) {
    assert_true(i < t.n_ops);
    struct op *op = t.ops[i];
    assert_non_null(op);
    t.ops[i] = NULL;
    op->done(op, &result);
    result_free(&result);
    if (t.resumes && t.session != NULL) {
        resume();
    }
}

static inline void complete_ok(unsigned i) {
    complete(i, (struct result){.kind = RESULT_OK});
}

static inline void complete_integer(unsigned i, int64_t integer) {
    complete(i, (struct result){.kind = RESULT_INTEGER, .integer = integer});
}

/* Answers the latest operation, which INFO has sent, with this many keys in database 0. */
static inline void complete_key_count(uint64_t keys) {
    const uint64_t counts[9] = {[6] = keys};
    struct result result = {.kind = RESULT_INTEGERS};
    for (unsigned i = 0; i < sizeof counts / sizeof counts[0]; i++) {
        buffer_put_u64(&result.data, counts[i]);
    }
    complete(t.n_ops - 1, result);
}

static inline void complete_bulk(unsigned i, size_t size, char fill) {
    struct result result = {.kind = RESULT_BULK};
    buffer_reserve(&result.data, size + 1);
    memset(result.data.data, fill, size);
    result.data.size = size;
    complete(i, result);
}

static inline void complete_error(unsigned i, enum error_code code, const char *text) {
    struct result result = {0};
    result_set_error(&result, code, "%s", text);
    complete(i, result);
}

/* Decodes submitted operation `i`, and checks that it goes to its project's shard. */
static inline struct command command_of(unsigned i) {
    struct command command;
    struct error error = {0};
    assert_true(i < t.n_ops && t.ops[i] != NULL);
    if (command_decode(buffer_slice(&t.ops[i]->command), &command, &error) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
    if (command.kind != COMMAND_PROJECT_LIST) { /* A listing may go to any shard. */
        assert_int_equal(t.ops[i]->shard, slot_shard(slot_of(command.project), SHARDS));
    }
    return command;
}

static inline struct slice arg_of(const struct command *command, unsigned at) {
    struct reader reader = reader_make(command->args);
    struct slice arg = {0};
    assert_true(at < command->n_args);
    for (unsigned i = 0; i <= at; i++) {
        arg = command_next_arg(&reader);
    }
    return arg;
}

/* ---- the session ---- */

static inline void session_fixture_submit(void *data, struct op *op) {
    (void)data;
    assert_true(t.n_ops < SESSION_FIXTURE_OPS);
    t.ops[t.n_ops++] = op;
    if (t.at_once) {
        complete_ok(t.n_ops - 1);
    }
}

static inline uint64_t session_fixture_now_ms(void *data) {
    (void)data;
    return t.now_ms;
}

static inline const struct status *session_fixture_status(void *data) {
    (void)data;
    t.status.connections = t.host.n_sessions;
    return &t.status;
}

static inline void session_fixture_wake(void *data) {
    (void)data;
    t.wakes++;
}

static inline struct session *open_session(void) {
    return session_new(&t.host, "127.0.0.1:5000", "127.0.0.1:7102", session_fixture_wake, NULL);
}

static inline struct session_limits session_fixture_limits(unsigned max_pipeline) {
    return (struct session_limits){.cluster = "test",
                                   .n_shards = SHARDS,
                                   .max_value = MIB,
                                   .max_pipeline = max_pipeline,
                                   .max_output = 256 * 1024,
                                   .max_input = 4 * MIB};
}

/* Creates a host without sessions. The fixture supplies `submit` and `now_ms` if `port` lacks
 * them. */
static inline void session_fixture_prepare(struct session_limits limits, struct session_port port) {
    memset(&t, 0, sizeof t);
    t.status.shards = t.shards;
    t.now_ms = 1000;
    limits.cluster_enabled = true;
    port.status = session_fixture_status;
    port.submit = port.submit != NULL ? port.submit : session_fixture_submit;
    port.now_ms = port.now_ms != NULL ? port.now_ms : session_fixture_now_ms;
    session_host_init(&t.host, &limits, &port);
}

/* Like session_fixture_prepare(), and opens one session. */
static inline void session_fixture_begin(struct session_limits limits, struct session_port port) {
    session_fixture_prepare(limits, port);
    t.session = open_session();
}

/* Frees the session before its operations complete, and checks that nothing is left. */
static inline int session_fixture_end(void **state) {
    (void)state;
    if (t.session != NULL) {
        session_free(t.session);
        t.session = NULL;
    }
    for (unsigned i = 0; i < t.n_ops; i++) {
        if (t.ops[i] != NULL) {
            complete_ok(i);
        }
    }
    return t.host.n_sessions == 0 && t.host.n_operations == 0 && t.host.memory.client_bytes == 0
               ? 0
               : -1;
}

static inline void feed_bytes(struct session *session, const void *bytes, size_t size) {
    const uint8_t *from = bytes;
    while (size > 0) {
        assert_true(session_wants_read(session));
        uint8_t *data;
        size_t space;
        session_input_space(session, &data, &space);
        size_t taken = space < size ? space : size;
        memcpy(data, from, taken);
        session_input_filled(session, taken);
        from += taken;
        size -= taken;
    }
}

/* Feeds input to the session in a new loop iteration. */
static inline void feed(const char *text) {
    session_host_begin_iteration(&t.host);
    feed_bytes(t.session, text, strlen(text));
}

/* Consumes and returns the session's output, which is valid until the next call. */
static inline const char *sent_by(struct session *session) {
    static char text[SESSION_FIXTURE_TEXT];
    size_t size = 0;
    struct slice slice;
    while (output_peek(session_output(session), &slice, 1) > 0) {
        assert_true(size + slice.size < sizeof text);
        memcpy(text + size, slice.data, slice.size);
        size += slice.size;
        output_consume(session_output(session), slice.size);
        session_sent(session, slice.size);
    }
    text[size] = '\0';
    return text;
}

static inline const char *sent(void) {
    resume();
    return sent_by(t.session);
}

static inline void assert_reply(const char *input, const char *output) {
    feed(input);
    assert_string_equal(sent(), output);
}
