/* Limits: the tables and ceilings by themselves, and what sessions make of them. */
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

#include "base/limits.h"
#include "base/mem.h"
#include "node/connections/dispatch.h"
#include "node/connections/memory_reclaim.h"
#include "node/local/descriptors.h"
#include "node/metrics/bounds.h"
#include "node/metrics/status.h"
#include "node/process/memory_blame.h"
#include "node/router/op.h"
#include "node/sessions/auth/credentials.h"
#include "node/sessions/replies/reply_memory.h"
#include "node/sessions/replies/reply_slot.h"
#include "node/sessions/shared/project_limits.h"
#include "node/sessions/state/memory.h"
#include "tests/unit/test.h"

enum { SECOND_US = 1000000, MAX_OPS = 256 };

/* ---- projects ---- */

static struct memory_ledger ledger;

static uint64_t key_of(const struct project_limits *limits, unsigned number) {
    char name[32];
    snprintf(name, sizeof name, "project-%u", number);
    return project_limits_key(limits, slice_of(name));
}

TEST(connections_of_a_project) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t a = key_of(limits, 1), b = key_of(limits, 2);
    assert_true(a != b && a != 0);
    assert_true(project_limits_move_connection(limits, 0, a, 2, 0) &&
                project_limits_move_connection(limits, 0, a, 2, 0));
    assert_false(project_limits_move_connection(limits, 0, a, 2, 0));
    assert_true(project_limits_move_connection(limits, 0, b, 2, 0));
    assert_int_equal(project_limits_connections(limits, a), 2);
    project_limits_disconnect(limits, a);
    assert_true(project_limits_move_connection(limits, 0, a, 2, 0));
    uint64_t wait_us = 0;
    for (int i = 0; i < 100000; i++) {
        assert_true(project_limits_take_request(limits, a, 0, 0, &wait_us)); /* no rate */
    }
    project_limits_free(limits);
}

TEST(a_bucket_holds_a_second) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t key = key_of(limits, 1), wait_us = 0, now_us = 5 * (uint64_t)SECOND_US;
    for (int i = 0; i < 100; i++) {
        assert_true(project_limits_take_request(limits, key, 100, now_us, &wait_us));
    }
    assert_false(project_limits_take_request(limits, key, 100, now_us, &wait_us));
    assert_int_equal(wait_us, SECOND_US / 100);
    /* It comes back bit by bit, and no more than a second's worth. */
    assert_false(project_limits_take_request(limits, key, 100, now_us + wait_us - 1, &wait_us));
    assert_true(project_limits_take_request(limits, key, 100, now_us + SECOND_US / 100, &wait_us));
    assert_false(project_limits_take_request(limits, key, 100, now_us + SECOND_US / 100, &wait_us));
    now_us += 100 * (uint64_t)SECOND_US;
    unsigned taken = 0;
    while (project_limits_take_request(limits, key, 100, now_us, &wait_us)) {
        taken++;
    }
    assert_int_equal(taken, 100);
    /* Another project has its own; in the long run the rate is kept. */
    assert_true(project_limits_take_request(limits, key_of(limits, 2), 100, now_us, &wait_us));
    for (int ms = 0; ms < 10000; ms++) {
        now_us += 1000;
        taken += project_limits_take_request(limits, key, 100, now_us, &wait_us) ? 1 : 0;
    }
    assert_int_equal(taken, 1100);
    project_limits_free(limits);
}

TEST(the_highest_rate) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t key = key_of(limits, 1), wait_us = 0;
    unsigned taken = 0;
    while (project_limits_take_request(limits, key, LIMIT_PROJECT_RATE, SECOND_US, &wait_us)) {
        taken++;
    }
    assert_int_equal(taken, LIMIT_PROJECT_RATE);
    project_limits_free(limits);
}

TEST(projects_share_the_connections) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t greedy = key_of(limits, 1), other = key_of(limits, 2);
    project_limits_set_totals(limits, &(struct project_shares){.connections = 1000});
    unsigned taken = 0;
    while (project_limits_move_connection(limits, 0, greedy, 0, 0)) {
        taken++;
    }
    assert_int_equal(taken, 875);
    /* Nor by way of another project. */
    assert_true(project_limits_move_connection(limits, 0, other, 0, 0));
    assert_false(project_limits_move_connection(limits, other, greedy, 0, 0));
    assert_int_equal(project_limits_connections(limits, other), 1);
    for (unsigned i = 3; i < 30; i++) {
        assert_true(project_limits_move_connection(limits, 0, key_of(limits, i), 0, 0));
        assert_true(project_limits_move_connection(limits, 0, key_of(limits, i), 0, 0));
    }
    assert_true(project_limits_move_connection(limits, greedy, other, 0, 0));
    assert_int_equal(project_limits_connections(limits, greedy), taken - 1);
    project_limits_free(limits);
}

TEST(projects_share_what_is_under_way) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t greedy = key_of(limits, 1), other = key_of(limits, 2);
    project_limits_set_totals(limits,
                              &(struct project_shares){.ops = 100, .op_bytes = UINT64_C(16) * GIB});
    for (unsigned i = 0; i < 12; i++) {
        assert_true(project_limits_may_begin(limits, greedy, 1));
        project_limits_begin_op(limits, greedy, GIB, 0);
    }
    assert_false(project_limits_may_begin(limits, greedy, 1));
    assert_true(project_limits_may_begin(limits, other, 1));
    for (unsigned i = 0; i < 12; i++) {
        project_limits_end_op(limits, greedy, GIB);
    }
    while (project_limits_may_begin(limits, greedy, 1)) {
        project_limits_begin_op(limits, greedy, 1, 0);
    }
    assert_int_equal(project_limits_ops(limits, greedy), 88);
    assert_true(project_limits_may_begin(limits, other, 1));
    project_limits_free(limits);
    memory_ledger_free(&ledger);
}

/* The last of some large operations must not take more than there is: nobody else could begin. */
TEST(large_operations_leave_room) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t greedy = key_of(limits, 1), other = key_of(limits, 2);
    project_limits_set_totals(limits, &(struct project_shares){.op_bytes = 2 * MIB});
    unsigned n = 0;
    while (project_limits_may_begin(limits, greedy, 300000)) {
        project_limits_begin_op(limits, greedy, 300000, 0);
        n++;
    }
    assert_int_equal(n, 5);
    assert_true(project_limits_may_begin(limits, other, MIB / 2));
    project_limits_begin_op(limits, other, 100000, 0);
    assert_true(project_limits_may_begin(limits, other, 100000));
    project_limits_free(limits);
    memory_ledger_free(&ledger);
}

TEST(an_oversized_operation_neither_blocks_others_nor_starves) {
    struct project_limits *limits = project_limits_new(7, &ledger);
    uint64_t greedy = key_of(limits, 1), other = key_of(limits, 2);
    project_limits_set_totals(limits, &(struct project_shares){.ops = 100, .op_bytes = MIB});
    project_limits_begin_op(limits, other, 100, 0);
    for (size_t size = MIB - 200; size < 16 * MIB; size *= 2) {
        assert_true(project_limits_may_begin(limits, greedy, size));
        project_limits_begin_op(limits, greedy, size, 0);
        assert_false(project_limits_may_begin(limits, greedy, size));
        assert_true(project_limits_may_begin(limits, other, MIB / 2));
        project_limits_end_op(limits, greedy, size);
    }
    project_limits_free(limits);
    memory_ledger_free(&ledger);
}

/* 100,000 projects at once take little, and what is over is forgotten. */
TEST(memory_of_many_projects) {
    enum { PROJECTS = 100000 };
    struct project_limits *limits = project_limits_new(42, &ledger);
    uint64_t wait_us = 0, now_us = SECOND_US;
    for (unsigned i = 0; i < PROJECTS; i++) {
        assert_true(project_limits_take_request(limits, key_of(limits, i), 1, now_us, &wait_us));
    }
    for (unsigned i = 0; i < PROJECTS; i += 1000) {
        assert_false(project_limits_take_request(limits, key_of(limits, i), 1, now_us, &wait_us));
        assert_true(project_limits_move_connection(limits, 0, key_of(limits, i), 10, now_us));
    }
    assert_true(project_limits_memory(limits) <= 3 * MIB);
    for (unsigned second = 2; second < 200; second++) {
        now_us += 2 * SECOND_US;
        for (unsigned i = 0; i < 5000; i++) {
            assert_true(project_limits_take_request(limits, key_of(limits, second * 5000 + i), 1,
                                                    now_us, &wait_us));
        }
    }
    assert_true(project_limits_memory(limits) <= 896 * KIB);
    for (unsigned i = 0; i < PROJECTS; i += 1000) {
        assert_int_equal(project_limits_connections(limits, key_of(limits, i)), 1);
    }
    project_limits_free(limits);
}

/* ---- bounds, memory, descriptors ---- */

TEST(a_line_is_due_now_and_then) {
    struct bounds bounds = {0};
    assert_true(client_limit_count_hit(&bounds, CLIENT_LIMIT_IDLE, 1, 0));
    assert_false(
        client_limit_count_hit(&bounds, CLIENT_LIMIT_IDLE, 5, CLIENT_LIMIT_LOG_INTERVAL_MS));
    assert_true(client_limit_count_hit(&bounds, CLIENT_LIMIT_MEMORY, 1, 10));
    assert_true(
        client_limit_count_hit(&bounds, CLIENT_LIMIT_IDLE, 1, CLIENT_LIMIT_LOG_INTERVAL_MS + 1));
    assert_int_equal(bounds.reached[CLIENT_LIMIT_IDLE], 7);
    for (int i = 0; i < CLIENT_LIMIT_KINDS; i++) {
        assert_non_null(client_limit_name((enum client_limit)i));
    }
}

TEST(levels_of_memory) {
    struct memory_ceiling ceiling;
    memory_ceiling_init(&ceiling, 0);
    memory_ceiling_measure(&ceiling, UINT64_MAX / 2, 0, 0);
    assert_int_equal(memory_ceiling_level(&ceiling, 0, 0), MEMORY_ENOUGH);

    memory_ceiling_init(&ceiling, 1600);
    memory_ceiling_measure(&ceiling, 1100, 100, 0);
    assert_int_equal(ceiling.level, MEMORY_ENOUGH);
    /* What came since the measurement counts at once, what went does not. */
    assert_int_equal(memory_ceiling_level(&ceiling, 199, 0), MEMORY_ENOUGH);
    assert_int_equal(memory_ceiling_level(&ceiling, 199, 1), MEMORY_NO_WRITES);
    assert_int_equal(memory_ceiling_used(&ceiling, 0), 1100);
    assert_int_equal(memory_ceiling_level(&ceiling, 0, 0), MEMORY_NO_WRITES);
    memory_ceiling_measure(&ceiling, 1099, 0, 0);
    assert_int_equal(ceiling.level, MEMORY_ENOUGH);
    assert_int_equal(memory_ceiling_level(&ceiling, 301, 0), MEMORY_NO_READS_OR_WRITES);
    memory_ceiling_measure(&ceiling, 1300, 0, 0);
    assert_int_equal(ceiling.level, MEMORY_NO_READS_OR_WRITES);
    memory_ceiling_measure(&ceiling, 1299, 0, 0);
    assert_int_equal(ceiling.level, MEMORY_NO_WRITES);
    memory_ceiling_measure(&ceiling, 1000, 99, 99);
    assert_int_equal(ceiling.level, MEMORY_ENOUGH);
}

TEST(descriptors) {
    static struct config config;
    struct error error;
    config_init(&config);
    config.n_nodes = 3;
    assert_true(descriptors_reserved_count(&config) < 1000);
    config.max_connections = 10;
    /* Enough for now, and not for the files of large shards. */
    struct rlimit limit;
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    limit.rlim_cur = 1000;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(descriptors_ensure_limit(&config, &error), ERROR_NONE);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    assert_int_equal(limit.rlim_cur, limit.rlim_max);
    /* More than any system gives. */
    config.max_connections = UINT32_MAX;
    config.is_set[CONFIG_KEY_max_connections] = true;
    assert_int_equal(descriptors_ensure_limit(&config, &error), ERROR_INVALID);
    assert_non_null(strstr(error.message, "max_connections = '4294967295': needs 42949"));
    assert_non_null(strstr(error.message, "LimitNOFILE="));
}

/* ---- sessions ---- */

static struct {
    struct session_host host;
    struct credentials credentials;
    struct op *ops[MAX_OPS];
    unsigned n_ops;
    uint64_t now_ms;
    enum memory_level memory;
    unsigned said;
    char said_project[64];
} t;

static void fake_submit(void *data, struct op *op) {
    (void)data;
    assert_true(t.n_ops < MAX_OPS);
    t.ops[t.n_ops++] = op;
}

static void complete(unsigned i, struct result result) {
    struct op *op = t.ops[i];
    assert_non_null(op);
    t.ops[i] = NULL;
    op->done(op, &result);
    result_free(&result);
}

static void complete_all(void) {
    for (unsigned i = 0; i < t.n_ops; i++) {
        if (t.ops[i] != NULL) {
            complete(i, (struct result){.kind = RESULT_OK});
        }
    }
    t.n_ops = 0;
}

static uint64_t fake_now_ms(void *data) {
    (void)data;
    return t.now_ms;
}

static const struct status *fake_status(void *data) {
    static const struct status status = {.cluster = "test", .connections_max = 77};
    (void)data;
    return &status;
}

static enum memory_level fake_memory(void *data, uint64_t *used, uint64_t *max) {
    (void)data;
    *used = 900 * MIB;
    *max = 1024 * MIB;
    return t.memory;
}

static void fake_on_bound(void *data, enum client_limit client_limit, const char *peer,
                          struct slice project, const char *text) {
    (void)data;
    assert_non_null(client_limit_name(client_limit));
    assert_non_null(peer);
    assert_non_null(text);
    snprintf(t.said_project, sizeof t.said_project, "%.*s", (int)project.size,
             project.size > 0 ? (const char *)project.data : "");
    t.said++;
}

static void on_wake(void *data) {
    (void)data;
}

static void begin(bool required, unsigned connections, unsigned rate) {
    memset(&t, 0, sizeof t);
    t.now_ms = 1000;
    const struct session_limits limits = {.n_shards = 8,
                                          .max_value = MIB,
                                          .max_pipeline = 1024,
                                          .max_output = 256 * 1024,
                                          .max_input = 4 * MIB,
                                          .max_project_connections = connections,
                                          .requests_per_second = rate};
    const struct session_port port = {.submit = fake_submit,
                                      .now_ms = fake_now_ms,
                                      .status = fake_status,
                                      .memory = fake_memory,
                                      .on_limit_reached = fake_on_bound};
    session_host_init(&t.host, &limits, &port);
    t.credentials =
        (struct credentials){.required = required, .has_service = true, .has_admin = true};
    secret_digest(slice_of("service-secret"), t.credentials.service);
    secret_digest(slice_of("admin-secret"), t.credentials.admin);
    t.host.credentials = &t.credentials;
    t.host.projects = project_limits_new(99, &t.host.memory);
}

static struct session *dial(void) {
    return session_new(&t.host, "127.0.0.1:5000", "127.0.0.1:7102", on_wake, NULL);
}

static void end(void) {
    complete_all();
    project_limits_free(t.host.projects);
    assert_int_equal(t.host.n_sessions, 0);
    assert_int_equal(t.host.memory.client_bytes, 0);
    assert_int_equal(t.host.n_operations, 0);
}

static const char *ask(struct session *session, const char *text) {
    static char reply[64 * 1024];
    size_t left = strlen(text), size = 0;
    struct slice slice;
    while (left > 0) {
        uint8_t *data;
        size_t space;
        assert_true(session_wants_read(session));
        session_input_space(session, &data, &space);
        size_t taken = space < left ? space : left;
        memcpy(data, text, taken);
        session_input_filled(session, taken);
        text += taken;
        left -= taken;
    }
    while (output_peek(session_output(session), &slice, 1) > 0) {
        assert_true(size + slice.size < sizeof reply);
        memcpy(reply + size, slice.data, slice.size);
        size += slice.size;
        output_consume(session_output(session), slice.size);
        session_sent(session, slice.size);
    }
    reply[size] = '\0';
    return reply;
}

#define FULL(name, n)                                                                              \
    "-ERR max number of clients reached: project '" name "' has " n                                \
    " connections to this node (max_connections_per_project)\r\n"

#define NO_PROJECT                                                                                 \
    "-NOPROJECT no project is selected, because the last AUTH or PROJECT USE failed; "             \
    "repeat it\r\n"

static unsigned count_in(const char *project) {
    uint64_t key = project_limits_key(t.host.projects, slice_of(project));
    return project_limits_connections(t.host.projects, key);
}

TEST(a_connection_counts_where_it_works) {
    begin(false, 2, 0);
    struct session *s[4] = {dial(), dial(), dial(), dial()};
    /* Nobody counts before there is something to count. */
    assert_string_equal(ask(s[0], "PING\r\n"), "+PONG\r\n");
    assert_int_equal(count_in("default"), 0);
    for (int i = 0; i < 2; i++) {
        assert_string_equal(ask(s[i], "GET k\r\nGET k\r\n"), "");
    }
    assert_int_equal(count_in("default"), 2);
    assert_string_equal(ask(s[2], "GET k\r\n"), FULL("default", "2"));
    assert_string_equal(ask(s[2], "SUBSCRIBE x\r\n"), FULL("default", "2"));
    assert_int_equal(t.said, 1);
    assert_string_equal(t.said_project, "default");
    assert_int_equal(t.host.bounds.reached[CLIENT_LIMIT_PROJECT_CONNECTIONS], 2);
    /* It may still look, and work elsewhere; two leave the project, by two ways. */
    assert_string_equal(ask(s[2], "ECHO a\r\nAUTH other x\r\n"), "$1\r\na\r\n+OK\r\n");
    complete_all();
    assert_string_equal(ask(s[3], "AUTH default x\r\n"), FULL("default", "2"));
    ask(s[0], "PROJECT USE other\r\n");
    assert_int_equal(count_in("default"), 1);
    assert_int_equal(count_in("other"), 2);
    assert_string_equal(ask(s[3], "AUTH default x\r\n"), "+OK\r\n");
    /* No command runs in the previous project, where the connection still counts. */
    assert_string_equal(ask(s[3], "PROJECT USE other\r\nFLUSHDB\r\n"),
                        "+OK\r\n" FULL("other", "2"));
    assert_string_equal(ask(s[3], "AUTH default x\r\nHELLO 2 AUTH other x\r\nFLUSHDB\r\n"),
                        "+OK\r\n" FULL("other", "2") NO_PROJECT);
    assert_int_equal(count_in("default"), 2);
    assert_string_equal(ask(s[3], "AUTH default x\r\nAUTH default y\r\n"), "+OK\r\n+OK\r\n");
    assert_int_equal(count_in("default"), 2);
    assert_string_equal(ask(s[3], "RESET\r\n"), "+RESET\r\n");
    assert_int_equal(count_in("default"), 1);
    for (int i = 0; i < 4; i++) {
        session_free(s[i]);
    }
    assert_int_equal(count_in("default"), 0);
    assert_int_equal(count_in("other"), 0);
    end();
}

TEST(a_shared_connection_survives_a_project_that_has_its_share_of_the_node) {
    begin(false, 0, 0);
    project_limits_set_totals(t.host.projects, &(struct project_shares){.connections = 10});
    struct session *greedy[9], *shared = dial();
    for (unsigned i = 0; i < sizeof greedy / sizeof greedy[0]; i++) {
        greedy[i] = dial();
        assert_string_equal(ask(greedy[i], "AUTH greedy x\r\n"), "+OK\r\n");
    }
    assert_string_equal(ask(shared, "PROJECT USE other\r\n"), "+OK\r\n");
    const char *reply = ask(shared, "PROJECT USE greedy\r\nFLUSHDB\r\nPROJECT USE other\r\n");
    assert_non_null(strstr(reply, "+OK\r\n-ERR max number of clients reached: project 'greedy'"));
    assert_non_null(strstr(reply, "near that limit)\r\n+OK\r\n"));
    assert_false(session_is_finished(shared));
    assert_int_equal(count_in("other"), 1);
    /* A connection that counts for no project would only keep other projects out. */
    struct session *surplus = dial();
    assert_non_null(strstr(ask(surplus, "PROJECT USE greedy\r\n"), "-ERR max number of clients"));
    assert_true(session_is_finished(surplus));
    session_free(surplus);
    /* A selected project admits the connection as soon as it has room. */
    assert_string_equal(ask(shared, "PROJECT USE greedy\r\n"), "+OK\r\n");
    for (unsigned i = 0; i < sizeof greedy / sizeof greedy[0]; i++) {
        session_free(greedy[i]);
    }
    assert_string_equal(ask(shared, "GET k\r\n"), "");
    complete_all();
    assert_int_equal(count_in("other"), 0);
    assert_int_equal(count_in("greedy"), 1);
    session_free(shared);
    end();
}

TEST(one_project_leaves_room_for_others) {
    begin(false, 0, 0);
    project_limits_set_totals(
        t.host.projects, &(struct project_shares){.connections = 9, .ops = 40, .op_bytes = MIB});
    struct session *greedy[9], *other = dial();
    for (unsigned i = 0; i < 9; i++) {
        greedy[i] = dial();
        const char *reply = ask(greedy[i], "SET k v\r\nSET k v\r\nSET k v\r\nSET k v\r\n");
        assert_int_equal(session_is_finished(greedy[i]), i == 8);
        assert_true(i < 8 ? *reply == '\0'
                          : strstr(reply, "its fair share of max_connections") != NULL);
    }
    for (unsigned i = 0; i < 3; i++) {
        assert_string_equal(ask(greedy[0], "SET k v\r\n"), "");
    }
    complete_all();
    for (unsigned i = 0; i < 8; i++) {
        (void)ask(greedy[i], "");
        assert_string_equal(ask(greedy[i], "SET k v\r\nSET k v\r\nSET k v\r\nSET k v\r\n"), "");
    }
    assert_string_equal(ask(greedy[0], "SET k v\r\nSET k v\r\nSET k v\r\n"), "");
    assert_string_equal(ask(greedy[0], "SET k v\r\n"), "");
    assert_string_equal(ask(other, "AUTH other x\r\nSET k v\r\n"), "+OK\r\n");
    complete_all();
    assert_non_null(strstr(ask(greedy[0], ""), "-BUSY project 'default' has 35 operations"));
    assert_null(strstr(ask(other, ""), "BUSY"));
    for (unsigned i = 0; i < 9; i++) {
        session_free(greedy[i]);
    }
    session_free(other);
    end();
}

TEST(transactions_leave_room_for_others) {
    begin(false, 0, 0);
    project_limits_set_totals(t.host.projects, &(struct project_shares){.op_bytes = 32 * KIB});
    struct session *greedy[3], *other = dial();
    char command[11000];
    snprintf(command, sizeof command, "MULTI\r\nSET k %010000d\r\n", 0);
    for (unsigned i = 0; i < 3; i++) {
        greedy[i] = dial();
        assert_string_equal(ask(greedy[i], command), "+OK\r\n+QUEUED\r\n");
    }
    assert_string_equal(ask(greedy[0], "EXEC\r\n"), "");
    assert_string_equal(ask(greedy[1], "EXEC\r\n"), "");
    assert_non_null(strstr(ask(greedy[2], "EXEC\r\n"), "-BUSY project 'default'"));
    (void)ask(other, "AUTH other x\r\n");
    assert_string_equal(ask(other, command), "+OK\r\n+QUEUED\r\n");
    assert_string_equal(ask(other, "EXEC\r\n"), "");
    complete_all();
    assert_string_equal(ask(greedy[2], command), "+OK\r\n+QUEUED\r\n");
    assert_string_equal(ask(greedy[2], "EXEC\r\n"), "");
    for (unsigned i = 0; i < 3; i++) {
        session_free(greedy[i]);
    }
    session_free(other);
    end();
}

static uint64_t names_of(const char *project) {
    return project_limits_pubsub_bytes(t.host.projects,
                                       project_limits_key(t.host.projects, slice_of(project)));
}

/* Names of subscriptions stay as long as their connections. */
TEST(subscriptions_leave_room_for_others) {
    enum { ALL = 64 * 1024, NAME = 1000, MANY = 80 };
    begin(false, 0, 0);
    project_limits_set_totals(t.host.projects, &(struct project_shares){.names = ALL});
    struct session *greedy = dial(), *other = dial();
    char command[2 * NAME];
    unsigned taken = 0;
    for (unsigned i = 0; i < MANY; i++) {
        snprintf(command, sizeof command, "SUBSCRIBE %0*u\r\n", NAME, i);
        const char *reply = ask(greedy, command);
        taken += strstr(reply, "subscribe") == reply + 8;
        assert_true(taken == i + 1 || strstr(reply, "-BUSY the subscriptions of") == reply);
    }
    assert_true(names_of("default") > ALL / 4 && names_of("default") < ALL / 2);
    assert_true(names_of("default") > taken * NAME);
    snprintf(command, sizeof command, "AUTH other x\r\nSUBSCRIBE %0*u\r\n", NAME, 0);
    assert_null(strstr(ask(other, command), "BUSY"));
    /* Subscriptions stop short of the share, so the project exceeds it only once it shrinks. */
    project_limits_set_totals(t.host.projects, &(struct project_shares){.names = ALL / 2});
    assert_non_null(strstr(ask(greedy, "WATCHKEYS x\r\n"), "BUSY"));
    /* What ends makes room. */
    assert_non_null(strstr(ask(greedy, "UNSUBSCRIBE\r\n"), "unsubscribe"));
    assert_int_equal(names_of("default"), 0);
    assert_null(strstr(ask(greedy, "PSUBSCRIBE x\r\n"), "BUSY"));
    assert_true(names_of("default") > 0 && names_of("other") > NAME);
    session_free(greedy);
    session_free(other);
    assert_int_equal(names_of("default") + names_of("other"), 0);
    end();
}

/* Who holds most of the memory for half-received commands makes room, whoever asks for more. */
TEST(half_received_commands_make_room) {
    enum { SIZE = 900000 };
    begin(false, 0, 0);
    struct session *greedy[4], *other = dial();
    char *part = mem_alloc(SIZE + 1);
    int header = snprintf(part, SIZE, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\n");
    memset(part + header, 'x', (size_t)(SIZE - header));
    part[SIZE] = '\0';
    assert_string_equal(ask(other, "AUTH other x\r\n"), "+OK\r\n");
    for (unsigned i = 0; i < 3; i++) {
        greedy[i] = dial();
        assert_string_equal(ask(greedy[i], "AUTH greedy x\r\n"), "+OK\r\n");
        assert_string_equal(ask(greedy[i], part), "");
    }
    assert_string_equal(ask(other, part), "");
    assert_true(memory_ledger_input(&t.host.memory) <= 4 * MIB);
    greedy[3] = dial();
    assert_string_equal(ask(greedy[3], part), ""); /* of nobody yet */
    unsigned gone = 0;
    for (unsigned i = 0; i < 3; i++) {
        gone += strstr(ask(greedy[i], ""), "-BUSY this node is buffering") != NULL;
    }
    assert_int_equal(gone, 1);
    assert_false(session_is_finished(other));
    for (unsigned i = 0; i < 4; i++) {
        session_free(greedy[i]);
    }
    session_free(other);
    mem_free(part);
    end();
}

/* Like the session of an HTTP request, this one has a project before it has run any command. */
static struct session *begin_upload(const char *project, unsigned size) {
    char text[64];
    struct session *session = dial();
    session_access_set_project(&session->access, slice_of(project));
    snprintf(text, sizeof text, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%u\r\nx", size);
    (void)ask(session, text);
    return session;
}

static void free_sessions(void) {
    LIST_EACH_SAFE(struct session, session, &t.host.sessions, link) {
        session_free(session);
    }
}

TEST(uploads_of_any_size_leave_room_for_other_projects) {
    const unsigned sizes[] = {15000, 70000, 200000, 450000, 1000000};
    for (unsigned i = 0; i < sizeof sizes / sizeof sizes[0]; i++) {
        begin(false, 0, 0);
        t.host.limits.max_input = 700 * KIB;
        const struct session *oldest = begin_upload("loud", sizes[i]);
        for (unsigned n = 0; n < 100; n++) {
            struct session *loud = begin_upload("loud", sizes[i]);
            if (loud->closing) {
                session_free(loud);
            }
        }
        assert_int_equal(t.host.bounds.reached[CLIENT_LIMIT_INPUT] > 0,
                         sizes[i] > SESSION_INPUT_SLACK);
        const struct session *first = begin_upload("quiet", 100000);
        const struct session *second = begin_upload("quiet", 100000);
        assert_false(first->closing || second->closing || oldest->closing);
        free_sessions();
        end();
    }
}

/* Otherwise, each read of a large command searches all sessions for one to close. */
TEST(closed_uploads_do_not_count_as_reclaimable) {
    begin(false, 0, 0);
    t.host.limits.max_input = 700 * KIB;
    for (unsigned n = 0; n < 100; n++) {
        (void)begin_upload(n < 90 ? "loud" : "other", n % 2 == 0 ? 40000 : 100000);
        assert_true(t.host.reclaimable_input <= t.host.limits.max_input);
        session_host_recount_memory(&t.host);
    }
    assert_true(t.host.reclaimable_input > t.host.limits.max_input / 2);
    free_sessions();
    assert_int_equal(t.host.reclaimable_input, 0);
    end();
}

TEST(administrators_are_not_counted) {
    begin(true, 1, 1);
    struct session *service = dial(), *admin = dial(), *second = dial();
    assert_string_equal(ask(service, "AUTH service service-secret\r\nPROJECT USE shop\r\n"),
                        "+OK\r\n+OK\r\n");
    assert_string_equal(ask(admin, "AUTH admin admin-secret\r\nPROJECT USE shop\r\n"),
                        "+OK\r\n+OK\r\n");
    for (int i = 0; i < 10; i++) {
        assert_string_equal(ask(admin, "SET k v\r\n"), "");
    }
    assert_string_equal(ask(second, "AUTH service service-secret\r\nPROJECT USE shop\r\n"),
                        "+OK\r\n" FULL("shop", "1"));
    assert_int_equal(count_in("shop"), 1);
    /* From a service to an administrator, who counts no more. */
    assert_string_equal(ask(service, "AUTH admin admin-secret\r\n"), "+OK\r\n");
    assert_int_equal(count_in("shop"), 0);
    session_free(service);
    session_free(admin);
    session_free(second);
    end();
}

TEST(requests_per_second) {
    begin(false, 0, 10);
    struct session *a = dial(), *b = dial();
    assert_string_equal(ask(b, "AUTH other x\r\n"), "+OK\r\n");
    for (int i = 0; i < 5; i++) {
        ask(a, "GET k\r\n");
        complete_all();
        ask(a, "INCR n\r\n");
        complete_all();
        (void)ask(a, "PING\r\nINFO server\r\n");
    }
    const char *refusal =
        "-BUSY project 'default' exceeded this node's limit of 10 requests per second "
        "(requests_per_second); try again in 100 ms\r\n";
    assert_string_equal(ask(a, "GET k\r\n"), refusal);
    assert_string_equal(ask(a, "ECHO a\r\n"), "$1\r\na\r\n");
    assert_string_equal(ask(b, "GET k\r\n"), "");
    /* In a transaction, where it spoils the rest. */
    char text[512];
    snprintf(text, sizeof text,
             "+OK\r\n%s-EXECABORT Transaction discarded because of previous "
             "errors.\r\n",
             refusal);
    assert_string_equal(ask(a, "MULTI\r\nGET k\r\nEXEC\r\n"), text);
    t.now_ms += 100;
    assert_string_equal(ask(a, "GET k\r\n"), "");
    assert_string_equal(ask(a, "ECHO a\r\n"), "");
    complete_all();
    assert_int_equal(t.host.bounds.reached[CLIENT_LIMIT_REQUEST_RATE], 2);
    assert_int_equal(t.said, 1);
    session_free(a);
    session_free(b);
    end();
}

TEST(a_transaction_is_admitted_as_a_whole_and_charged_afterwards) {
    begin(false, 0, 2);
    struct session *session = dial();
    assert_string_equal(ask(session, "WATCHVER a 1\r\nUNWATCH\r\n"), "+OK\r\n+OK\r\n");
    assert_null(
        strstr(ask(session, "WATCHVER a 1\r\nMULTI\r\nDEL a\r\nDEL b\r\nDEL c\r\nEXEC\r\n"), "-"));
    assert_int_equal(t.n_ops, 1);
    complete_all();
    assert_non_null(strstr(ask(session, "GET k\r\n"), "try again in 1000 ms"));
    t.now_ms += 1000;
    assert_string_equal(ask(session, "ONCE 0123456789abcdef0123456789abcdef 1 DEL k\r\n"), "");
    session_free(session);
    end();
}

TEST(a_refused_watch_aborts_its_transaction_unless_it_is_repeated) {
    begin(false, 0, 1);
    struct session *session = dial();
    (void)ask(session, "WATCHVER a 1\r\nUNWATCH\r\n");
    assert_non_null(strstr(ask(session, "WATCHVER a 1\r\n"), "-BUSY"));
    t.now_ms += 1000;
    assert_non_null(strstr(ask(session, "WATCHVER b 1\r\nMULTI\r\nDEL a\r\nEXEC\r\n"),
                           "+QUEUED\r\n-EXECABORT"));
    assert_non_null(strstr(ask(session, "WATCHVER a 1\r\n"), "-BUSY"));
    t.now_ms += 1000;
    assert_null(strstr(ask(session, "WATCHVER a 1\r\nMULTI\r\nDEL a\r\nEXEC\r\n"), "-"));
    assert_int_equal(t.n_ops, 1);
    session_free(session);
    end();
}

static void complete_large(unsigned i) {
    struct result result = {.kind = RESULT_BULK};
    buffer_printf(&result.data, "%0*d", 2 * REPLY_SLACK, 0);
    complete(i, result);
}

static void run_turns(struct session *session) {
    for (unsigned i = 0; i < 4; i++) {
        session_host_begin_iteration(&t.host);
        if (session_needs_resume(session)) {
            session_resume(session);
        }
    }
}

TEST(large_reads_wait_for_their_projects_share) {
    begin(false, 0, 0);
    t.host.limits.max_replies = REPLY_SLACK;
    struct session *stalled = dial(), *first = dial(), *second = dial();
    (void)ask(stalled, "GET k\r\n");
    (void)ask(first, "GET k\r\nGET k\r\n");
    for (unsigned i = 0; i < 3; i++) {
        complete_large(i);
    }
    run_turns(first);
    assert_string_equal(ask(first, ""), "");
    assert_true(first->memory.connection_bytes >=
                stalled->memory.connection_bytes + 2 * sizeof(struct reply_slot));
    t.now_ms += REPLY_WAIT_MS;
    run_turns(first);
    assert_non_null(strstr(ask(first, ""), "\r\n-BUSY this project's unsent replies"));

    (void)ask(first, "GET k\r\n");
    (void)ask(second, "GET k\r\n");
    complete_large(3);
    complete_large(4);
    run_turns(first);
    run_turns(second);
    assert_int_equal(t.n_ops, 5);
    /* The memory suffices for one of them, which passes it on by disconnecting. */
    session_free(stalled);
    run_turns(second);
    assert_int_equal(t.n_ops, 5);
    run_turns(first);
    session_free(first);
    run_turns(second);
    assert_int_equal(t.n_ops, 7);
    complete_large(6);
    assert_true(strlen(ask(second, "")) > 2 * REPLY_SLACK);
    session_free(second);
    end();
}

TEST(writes_that_return_values_wait_for_memory) {
    const char *const writes[] = {"GETDEL k\r\n", "SET k v GET\r\n",
                                  "MULTI\r\nDEL a\r\nGET k\r\nEXEC\r\n",
                                  "ONCE 0123456789abcdef0123456789abcdef 1 GETEX k PERSIST\r\n"};
    for (unsigned i = 0; i < sizeof writes / sizeof writes[0]; i++) {
        begin(false, 0, 0);
        t.host.limits.max_replies = REPLY_SLACK;
        struct session *stalled = dial(), *first = dial(), *second = dial();
        (void)ask(stalled, "GETDEL k\r\n");
        complete_large(0);
        (void)ask(first, writes[i]);
        (void)ask(first, "DEL later\r\n");
        run_turns(first);
        assert_int_equal(t.n_ops, 1);
        (void)ask(dial(), "MULTI\r\nSET k v\r\nEXEC\r\nAUTH other x\r\n");
        (void)ask(dial(), "AUTH other x\r\nGETDEL k\r\n");
        assert_int_equal(t.n_ops, 3);
        t.now_ms += REPLY_WAIT_MS;
        run_turns(first);
        assert_non_null(strstr(ask(first, ""), "-BUSY this project's unsent replies"));
        assert_int_equal(t.n_ops, 4);
        complete_all();

        /* One waiting client disconnects, and the other continues once the memory is free. */
        t.now_ms += REPLY_WAIT_MS;
        (void)ask(first, writes[i]);
        (void)ask(second, writes[i]);
        session_free(first);
        run_turns(second);
        assert_int_equal(t.n_ops, 0);
        session_free(stalled);
        run_turns(second);
        assert_int_equal(t.n_ops, 1);
        free_sessions();
        end();
    }
}

#define PRESSED                                                                                    \
    "-BUSY this node uses 900 MiB of memory, close to its limit of 1024 MiB (max_memory); try "    \
    "again later\r\n"

TEST(refusals_under_pressure) {
    begin(false, 0, 0);
    struct session *session = dial();
    t.memory = MEMORY_NO_WRITES;
    assert_string_equal(ask(session, "SET k v\r\nDEL k\r\n"), PRESSED PRESSED);
    assert_string_equal(ask(session, "GET k\r\n"), "");
    complete_all();
    (void)ask(session, "ECHO flush\r\n");
    assert_string_equal(ask(session, "MULTI\r\nSET k v\r\nDISCARD\r\n"),
                        "+OK\r\n" PRESSED "+OK\r\n");
    t.memory = MEMORY_NO_READS_OR_WRITES;
    assert_string_equal(ask(session, "SET k v\r\nGET k\r\n"), PRESSED PRESSED);
    /* Somebody can still look and administer. */
    assert_string_equal(ask(session, "PING\r\n"), "+PONG\r\n");
    assert_non_null(strstr(ask(session, "INFO clients\r\n"), "maxclients:77"));
    assert_string_equal(ask(session, "PROJECT DELETE p\r\n"), "");
    complete_all();
    /* A large command on its way in is given up, with the connection; a small one is not. */
    struct session *large = dial();
    static char part[10 * 1024];
    int size = snprintf(part, sizeof part, "*2\r\n$3\r\nGET\r\n$900000\r\n");
    memset(part + size, 'x', sizeof part - 1 - (size_t)size);
    assert_string_equal(ask(large, part), PRESSED);
    assert_true(session_is_finished(large));
    assert_int_equal(t.host.bounds.reached[CLIENT_LIMIT_MEMORY], 6);
    session_free(large);
    session_free(session);
    end();
}

TEST(the_largest_owners_are_blamed_first) {
    const uint64_t max = 512 * MIB, full = memory_threshold(max, MEMORY_WRITES_STOP);
    memory_ledger_charge(&ledger, 10, MEMORY_INPUT, 200 * MIB);
    memory_ledger_charge(&ledger, 11, MEMORY_REPLIES, 20 * MIB);
    struct memory_blame blame = memory_blame_decide(&ledger, full, max);
    assert_true(memory_blame_refuses(&blame, MEMORY_NO_WRITES, 200 * MIB, false));
    assert_false(memory_blame_refuses(&blame, MEMORY_NO_WRITES, 20 * MIB, true));
    assert_true(memory_blame_refuses(&blame, MEMORY_NO_READS_OR_WRITES, 0, false));
    /* What is left explains too little of the shortage. */
    memory_ledger_charge(&ledger, 10, MEMORY_INPUT, -(int64_t)(200 * MIB));
    blame = memory_blame_decide(&ledger, full, max);
    assert_true(memory_blame_refuses(&blame, MEMORY_NO_WRITES, 0, true));
    assert_false(memory_blame_refuses(&blame, MEMORY_NO_WRITES, 20 * MIB, false));
    memory_ledger_free(&ledger);
}

static unsigned count_closed(const char *project) {
    unsigned n = 0;
    LIST_EACH(const struct session, session, &t.host.sessions, link) {
        n += session->closing && slice_equal(session_project(session), slice_of(project));
    }
    return n;
}

TEST(only_the_largest_owner_is_refused_and_disconnected) {
    const uint64_t max = 512 * MIB, used = memory_threshold(max, MEMORY_WRITES_STOP);
    begin(false, 0, 0);
    for (unsigned i = 0; i < 3000; i++) {
        (void)begin_upload(i < 2900 ? "loud" : "medium", 40000);
    }
    struct session *loud = dial(), *quiet = dial();
    assert_string_equal(ask(loud, "AUTH loud x\r\n"), "+OK\r\n");
    t.memory = MEMORY_NO_WRITES;
    t.host.blame = memory_blame_decide(&t.host.memory, used, max);
    assert_string_equal(ask(quiet, "SET k v\r\n"), "");
    complete_all();
    assert_non_null(strstr(ask(loud, "GET k\r\n"), "this project's clients hold"));
    assert_string_equal(ask(loud, "FLUSHDB\r\n"), "");
    complete_all();
    assert_false(begin_upload("medium", 40000)->closing);
    assert_true(begin_upload("loud", 40000)->input.memory < 1024);
    assert_true(memory_reclaim(&t.host, used, max));
    assert_in_range(count_closed("loud"), 1100, 1300); /* 64 MiB */
    assert_int_equal(count_closed("medium") + loud->closing + quiet->closing, 0);
    assert_true(memory_reclaim(&t.host, max, max));
    assert_false(memory_reclaim(&t.host, max, max)); /* The rest is below the floor. */
    free_sessions();
    end();
}

static struct session *dial_backlogged_host(unsigned n_lanes) {
    struct session *host = dial();
    assert_string_equal(ask(host, "CLIENT MULTIPLEX 32768\r\n"), ":32768\r\n");
    for (unsigned i = 0; i < n_lanes; i++) {
        (void)session_new_lane(host, on_wake, NULL);
    }
    host->replies.unsent = 140 * KIB; /* The multiplexer writes this much ahead of the socket. */
    session_count_replies(host);
    return host;
}

TEST(a_connection_with_many_lanes_is_not_closed_for_its_usual_backlog) {
    const uint64_t max = 512 * MIB;
    for (unsigned n_lanes = 1; n_lanes <= 1000; n_lanes *= 1000) {
        char project[32];
        begin(false, 0, 0);
        t.host.limits.max_replies = max / 4;
        for (unsigned i = 0; i < 3000; i++) {
            snprintf(project, sizeof project, "tenant-%u", i / 3);
            (void)begin_upload(project, 40000);
        }
        struct session *host = dial_backlogged_host(n_lanes);
        assert_true(memory_reclaim(&t.host, max, max));
        assert_int_equal(host->closing, n_lanes == 1);
        LIST_EACH_SAFE(struct session, session, &t.host.sessions, link) {
            if (session->parent != NULL) {
                session_free(session);
            }
        }
        free_sessions();
        end();
    }
}

TEST(who_is_idle) {
    begin(true, 0, 0);
    struct session *session = dial();
    assert_int_equal(session_unauthenticated_since_ms(session), 1000);
    t.now_ms = 5000;
    ask(session, "AUTH service service-secret\r\n");
    assert_true(session_unauthenticated_since_ms(session) == UINT64_MAX);
    assert_int_equal(session_idle_since_ms(session), 5000);
    ask(session, "GET k\r\n");
    assert_true(session_idle_since_ms(session) == UINT64_MAX); /* waits for its answer */
    complete(0, (struct result){.kind = RESULT_NIL});
    assert_true(session_idle_since_ms(session) == UINT64_MAX); /* which is not sent yet */
    t.now_ms = 6000;
    ask(session, "PING\r\n");
    assert_int_equal(session_idle_since_ms(session), 6000);
    t.now_ms = 7000;
    ask(session, "RESET\r\n");
    assert_int_equal(session_unauthenticated_since_ms(session), 7000);
    session_free(session);
    end();
}

/* An idle session holds no buffers, and a busy one keeps what it needs. */
TEST(rest) {
    begin(false, 0, 0);
    struct session *session = dial();
    uint64_t fresh = memory_ledger_input(&t.host.memory);
    ask(session, "PING\r\n");
    uint64_t used = memory_ledger_input(&t.host.memory);
    assert_true(used > fresh);
    session_trim(session);
    assert_int_equal(memory_ledger_input(&t.host.memory), fresh);
    assert_string_equal(ask(session, "PING\r\n"), "+PONG\r\n");
    ask(session, "ECH");
    session_trim(session);
    assert_int_equal(memory_ledger_input(&t.host.memory), used);
    assert_string_equal(ask(session, "O a\r\n"), "$1\r\na\r\n");
    session_free(session);
    end();
}
