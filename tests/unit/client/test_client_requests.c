/* The client library against servers that do what the test says: every kind of misbehaviour ends in
 * a typed error by the deadline, or is made good. */
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/client/frozen_clock.h"
#include "tests/unit/test.h"

#include <sys/wait.h>

/* A timeout that a test waits out, and within which the server must have replied. */
enum { EXCHANGE_MS = 3000 };

/* --- servers that are none ------------------------------------------------------------------- */

TEST(nobody_there) {
    struct fake_server server;
    struct fixture fixture = {.n = 0};
    fake_bind(&server); /* the port is taken, nobody listens */
    fixture.servers[0] = server;
    open_client(&fixture, NULL);
    assert_int_equal(get(&fixture, 300), IKV_ERR_UNREACHABLE);
    assert_int_equal(set(&fixture, 300), IKV_ERR_UNREACHABLE);
    assert_int_equal(ikv_ping(fixture.client, 300, NULL), IKV_ERR_UNREACHABLE);
    stop(&fixture);
    close(server.listener);
    pthread_mutex_destroy(&server.mutex);
    free(server.log);
}

/* Nobody listens for longer than a restart takes: calls end long before their deadline, until
 * somebody does. */
TEST(nodes_that_are_down) {
    enum { PATIENT_MS = 120000 };
    struct fixture fixture = {.n = 1};
    struct fake_server *server = &fixture.servers[0];
    fake_bind(server);
    open_client(&fixture, NULL);
    uint64_t before = now_ms();
    assert_int_equal(get(&fixture, PATIENT_MS), IKV_ERR_UNREACHABLE);
    assert_int_equal(set(&fixture, PATIENT_MS), IKV_ERR_UNREACHABLE);
    assert_int_equal(ikv_ping(fixture.client, PATIENT_MS, NULL), IKV_ERR_UNREACHABLE);
    assert_true(now_ms() - before < PATIENT_MS);
    assert_non_null(strstr(ikv_last_message(), server->seed));
    assert_non_null(strstr(ikv_last_message(), "Connection refused"));
    fake_serve(server, NULL, NULL);
    before = now_ms();
    while (get(&fixture, PATIENT_MS) != IKV_OK) {
        assert_true(now_ms() - before < PATIENT_MS);
        usleep(10000);
    }
    stop(&fixture);
}

struct late {
    struct fake_server *server;
    unsigned pause_ms;
};

static void *serve_late(void *data) {
    struct late *late = data;
    usleep(late->pause_ms * 1000);
    fake_serve(late->server, NULL, NULL);
    return NULL;
}

/* A restart is waited for. */
TEST(node_that_restarts) {
    struct fixture fixture = {.n = 1};
    struct late late = {.server = &fixture.servers[0], .pause_ms = 1500};
    pthread_t thread;
    fake_bind(late.server);
    open_client(&fixture, NULL);
    assert_int_equal(pthread_create(&thread, NULL, serve_late, &late), 0);
    assert_int_equal(get(&fixture, 60000), IKV_OK);
    assert_int_equal(set(&fixture, 60000), IKV_OK);
    pthread_join(thread, NULL);
    stop(&fixture);
}

static enum fake_action never(struct fake_server *server, struct fake_command *command) {
    (void)server;
    (void)command;
    return FAKE_STALL;
}

TEST(never_greets) {
    struct fixture fixture;
    start(&fixture, never, NULL);
    assert_int_equal(get(&fixture, 300), IKV_ERR_UNREACHABLE);
    assert_int_equal(get(&fixture, 1200), IKV_ERR_UNREACHABLE);
    stop(&fixture);
}

/* The client retries after a protocol error until the deadline, so its result depends on what it is
 * doing at that moment. These tests freeze its clock, and let the deadline pass exactly when the
 * first connection fails. */
enum { FROZEN_TIMEOUT_MS = 50 };

static void pass_deadline(void *data, int level, const char *line) {
    (void)line;
    if (level == IKV_LOG_WARNING) {
        frozen_ms = *(const uint64_t *)data;
    }
}

static int call_until_failure(int (*call)(struct fixture *, uint32_t), fake_handler handler,
                              void *data) {
    struct fixture fixture = {.n = 1};
    ikv_options *options = quick_options();
    frozen_ms = now_ms();
    uint64_t late_ms = frozen_ms + FROZEN_TIMEOUT_MS + WHEEL_TICK_MS;
    ikv_options_set_number(options, IKV_OPTION_THREAD, 0); /* Nothing fails before the call. */
    ikv_options_set_log(options, pass_deadline, &late_ms);
    fake_start(&fixture.servers[0], handler, data);
    open_client(&fixture, options);
    int error = call(&fixture, FROZEN_TIMEOUT_MS);
    stop(&fixture);
    frozen_ms = 0;
    return error;
}

static enum fake_action say_data(struct fake_server *server, struct fake_command *command) {
    return fake_say(command, server->data);
}

TEST(garbage_at_once) {
    static char *const garbage[] = {"HTTP/1.1 400 Bad Request\r\n\r\n",
                                    "\x15\x03\x01\x02\x02\x16",
                                    "+PONG\r\n+PONG\r\n",
                                    "*1000000000\r\n",
                                    "$-5\r\n",
                                    ":12x\r\n",
                                    "*1\r\n+PONG\r\n",
                                    "+WHAT\r\n"};
    for (size_t i = 0; i < sizeof garbage / sizeof garbage[0]; i++) {
        assert_int_equal(call_until_failure(get, say_data, garbage[i]), IKV_ERR_PROTOCOL);
    }
}

TEST(refused_greeting) {
    struct fixture fixture;
    start(&fixture, say_data, "-ERR max number of clients reached\r\n");
    ikv_reply *reply = NULL;
    assert_int_equal(ikv_get(fixture.project, ikv_text("key"), EXCHANGE_MS, &reply),
                     IKV_ERR_UNREACHABLE);
    assert_non_null(strstr(ikv_reply_message(reply), "max number of clients"));
    ikv_reply_free(reply);
    stop(&fixture);
}

/* What a GET or SET is answered with. */
static enum fake_action get_says(struct fake_server *server, struct fake_command *command) {
    bool ours = fake_is(command, "GET") || fake_is(command, "SET");
    return ours ? fake_say(command, server->data) : FAKE_DEFAULT;
}

TEST(garbage_later) {
    static char *const garbage[] = {"what?\r\n", "*2\r\n:1\r\n!\r\n", "*-7\r\n", "$-2\r\n"};
    for (size_t i = 0; i < sizeof garbage / sizeof garbage[0]; i++) {
        assert_int_equal(call_until_failure(get, get_says, garbage[i]), IKV_ERR_PROTOCOL);
        assert_int_equal(call_until_failure(set, get_says, garbage[i]), IKV_ERR_UNKNOWN_OUTCOME);
    }
}

/* Each GET adds 4 KB to a reply that claims more than the client takes: once its bound is passed
 * the connection is given up, and the next one begins anew. */
TEST(reply_without_end) {
    struct fixture fixture = {.n = 1};
    ikv_options *options = quick_options();
    char huge[FAKE_REPLY_SIZE];
    memset(huge, 'x', sizeof huge);
    memcpy(huge, "$1000000\r\n", 10);
    huge[sizeof huge - 1] = '\0';
    fake_start(&fixture.servers[0], get_says, huge);
    assert_int_equal(ikv_options_set_number(options, IKV_OPTION_MAX_REPLY, 65536), IKV_OK);
    open_client(&fixture, options);
    unsigned connections = 0;
    for (int i = 0; i < 1000 && connections < 3; i++) {
        assert_int_not_equal(get(&fixture, 50), IKV_OK);
        connections = fake_count(&fixture.servers[0], "PROJECT USE");
    }
    assert_int_equal(connections, 3);
    stop(&fixture);
}

/* --- stalls and losses ----------------------------------------------------------------------- */

static enum fake_action stall_half_way(struct fake_server *server, struct fake_command *command) {
    (void)server;
    if (fake_is(command, "GET") || fake_is(command, "SET")) {
        snprintf(command->reply, sizeof command->reply, "$10\r\nhal");
        return FAKE_STALL;
    }
    return FAKE_DEFAULT;
}

TEST(stall_half_way) {
    struct fixture fixture;
    start(&fixture, stall_half_way, NULL);
    assert_int_equal(get(&fixture, EXCHANGE_MS), IKV_ERR_TIMEOUT);
    assert_int_equal(set(&fixture, EXCHANGE_MS), IKV_ERR_UNKNOWN_OUTCOME);
    stop(&fixture);
}

/* The data counts down the losses. */
static enum fake_action close_some(struct fake_server *server, struct fake_command *command) {
    atomic_int *left = server->data;
    bool ours = fake_is(command, "GET") || fake_is(command, "SET") || fake_is(command, "NONSENSE");
    if (ours && atomic_load(left) > 0) {
        atomic_fetch_sub(left, 1);
        return FAKE_CLOSE;
    }
    return FAKE_DEFAULT;
}

TEST(lost_connections_are_made_good) {
    struct fixture fixture;
    atomic_int left = 3;
    start(&fixture, close_some, &left);
    assert_int_equal(get(&fixture, 5000), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "GET key"), 4);
    atomic_store(&left, 3);
    assert_int_equal(set(&fixture, 5000), IKV_OK);
    /* The same session and number each time. */
    assert_int_equal(fake_count(&fixture.servers[0], "01 1 1) SET key x"), 4);
    assert_int_equal(set(&fixture, 5000), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "01 2 2) SET key x"), 1);
    stop(&fixture);
}

static enum fake_action close_once(struct fake_server *server, struct fake_command *command) {
    bool *closes = server->data;
    if (!fake_is(command, "GET") || !*closes) {
        return FAKE_DEFAULT;
    }
    *closes = false;
    return FAKE_CLOSE;
}

TEST(replies_tell_how_often_they_were_asked_for) {
    struct fixture fixture;
    bool closes = true;
    start(&fixture, close_once, &closes);
    for (uint32_t expected = 2; expected-- > 0;) {
        ikv_reply *reply = NULL;
        assert_int_equal(ikv_get(fixture.project, ikv_text("key"), 5000, &reply), IKV_OK);
        assert_int_equal(ikv_reply_resends(reply), expected);
        ikv_reply_free(reply);
    }
    stop(&fixture);
}

TEST(lost_without_numbers) {
    struct fixture fixture;
    atomic_int left = 1;
    ikv_options *options = quick_options();
    ikv_bytes nonsense[] = {ikv_text("NONSENSE"), ikv_text("x")};
    ikv_options_set_number(options, IKV_OPTION_EXACTLY_ONCE, 0);
    fixture.n = 1;
    fake_start(&fixture.servers[0], close_some, &left);
    open_client(&fixture, options);
    assert_int_equal(set(&fixture, 5000), IKV_ERR_UNKNOWN_OUTCOME);
    assert_int_equal(fake_count(&fixture.servers[0], "SET key x"), 1);
    atomic_store(&left, 1);
    assert_int_equal(ikv_command(fixture.project, 2, nonsense, 5000, NULL),
                     IKV_ERR_UNKNOWN_OUTCOME);
    assert_int_equal(fake_count(&fixture.servers[0], "NONSENSE x"), 1);
    stop(&fixture);
}

/* --- refusals -------------------------------------------------------------------------------- */

struct script {
    const char *const *replies; /* to SET, one after the other; the last one for ever */
    atomic_uint next;
};

static enum fake_action follow_script(struct fake_server *server, struct fake_command *command) {
    struct script *script = server->data;
    if (!fake_is(command, "SET") && !fake_is(command, "GET")) {
        return FAKE_DEFAULT;
    }
    const char *reply = script->replies[atomic_load(&script->next)];
    if (script->replies[atomic_load(&script->next) + 1] != NULL) {
        atomic_fetch_add(&script->next, 1);
    }
    return strcmp(reply, "close") == 0 ? FAKE_CLOSE : fake_say(command, reply);
}

static void assert_script(const char *const *replies, uint32_t timeout_ms, int expected,
                          unsigned attempts) {
    struct fixture fixture;
    struct script script = {.replies = replies};
    start(&fixture, follow_script, &script);
    assert_int_equal(set(&fixture, timeout_ms), expected);
    if (attempts > 0) {
        assert_int_equal(fake_count(&fixture.servers[0], "SET key x"), attempts);
    }
    stop(&fixture);
}

TEST(answers_of_writes) {
#define SCRIPT(...) ((const char *const[]){__VA_ARGS__, NULL})
    const char *ok = "+OK\r\n";
    assert_script(SCRIPT("-NOLEADER none\r\n", "-BUSY full\r\n", ok), 5000, IKV_OK, 3);
    assert_script(SCRIPT("-UNCERTAIN\r\n", ok), 5000, IKV_OK, 2);
    assert_script(SCRIPT("-NOLEADER none\r\n"), EXCHANGE_MS, IKV_ERR_NO_LEADER, 0);
    assert_script(SCRIPT("-BUSY full\r\n"), EXCHANGE_MS, IKV_ERR_BUSY, 0);
    assert_script(SCRIPT("-UNCERTAIN\r\n", "-NOLEADER none\r\n"), EXCHANGE_MS,
                  IKV_ERR_UNKNOWN_OUTCOME, 0);
    assert_script(SCRIPT("-UNCERTAIN\r\n", "-NOSPACE full\r\n"), 5000, IKV_ERR_UNKNOWN_OUTCOME, 2);
    assert_script(SCRIPT("-UNCERTAIN\r\n", "-QUOTA full\r\n"), 5000, IKV_ERR_QUOTA, 2);
    assert_script(SCRIPT("-FORGOTTEN\r\n"), 5000, IKV_ERR_UNKNOWN_OUTCOME, 1);
    assert_script(SCRIPT("-NOSESSION\r\n", ok), 5000, IKV_OK, 2);
    assert_script(SCRIPT("-UNCERTAIN\r\n", "-NOSESSION\r\n", ok), 5000, IKV_ERR_UNKNOWN_OUTCOME, 2);
    assert_script(SCRIPT("close", "-NOSESSION\r\n", ok), 5000, IKV_ERR_UNKNOWN_OUTCOME, 2);
    assert_script(SCRIPT("-NOLEADER\r\n", "-NOSESSION\r\n", ok), 5000, IKV_OK, 3);
    assert_script(SCRIPT("-QUOTA full\r\n"), 5000, IKV_ERR_QUOTA, 1);
    assert_script(SCRIPT("-TOOBIG much\r\n"), 5000, IKV_ERR_TOO_BIG, 1);
    assert_script(SCRIPT("-NOSPACE full\r\n"), 5000, IKV_ERR_NO_SPACE, 1);
    assert_script(SCRIPT("-NOPERM no\r\n"), 5000, IKV_ERR_PERMISSION, 1);
    assert_script(SCRIPT("-NOAUTH no\r\n"), 5000, IKV_ERR_AUTH, 1);
    assert_script(SCRIPT("-ERR no\r\n"), 5000, IKV_ERR_REFUSED, 1);
    assert_script(SCRIPT("-WHATEVER\r\n"), 5000, IKV_ERR_REFUSED, 1);
}

static enum fake_action share_is_taken(struct fake_server *server, struct fake_command *command) {
    (void)server;
    bool is_open = fake_is2(command, "ONCE", "OPEN");
    return is_open && strcmp(command->project, "greedy") == 0
               ? fake_say(command, "-BUSY greedy has 25033 sessions\r\n")
               : FAKE_DEFAULT;
}

static void note_reason(void *data, ikv_reply *reply) {
    bool is_told = ikv_reply_error(reply) == IKV_ERR_BUSY &&
                   strstr(ikv_reply_message(reply), "greedy has 25033 sessions") != NULL;
    atomic_store((atomic_int *)data, is_told ? 2 : 1);
}

static int set_in(ikv_project *project, uint32_t timeout_ms, atomic_int *answer) {
    atomic_store(answer, 0);
    return ikv_set_async(project, ikv_text("key"), ikv_text("x"), NULL, timeout_ms, note_reason,
                         answer);
}

static void wait_for(const atomic_int *answer) {
    while (atomic_load(answer) == 0) {
        usleep(1000);
    }
}

/* A project whose share of the sessions is used up is told so, and holds up no other. */
TEST(a_project_without_a_session) {
    struct fixture fixture;
    ikv_project *greedy;
    atomic_int answer;
    start(&fixture, share_is_taken, NULL);
    assert_int_equal(ikv_project_open(fixture.client, "greedy", NULL, IKV_LINEARIZABLE, 0, &greedy),
                     IKV_OK);
    assert_int_equal(set_in(greedy, 500, &answer), IKV_OK);
    wait_for(&answer);
    assert_int_equal(atomic_load(&answer), 2);
    unsigned asked = fake_count(&fixture.servers[0], "ONCE OPEN");
    assert_int_equal(set_in(greedy, 4000, &answer), IKV_OK);
    while (fake_count(&fixture.servers[0], "ONCE OPEN") == asked) {
        usleep(1000);
    }
    assert_int_equal(set(&fixture, 3000), IKV_OK);
    wait_for(&answer);
    ikv_project_close(greedy);
    stop(&fixture);
}

static enum fake_action keeps_too_much(struct fake_server *server, struct fake_command *command) {
    (void)server;
    bool is_first = strcmp(command->session, "00000000000000000000000000000001") == 0;
    return is_first ? fake_say(command, "-BUSY greedy keeps results of 99 bytes in memory, its "
                                        "share of this shard's is 98; say what is DONE\r\n")
                    : FAKE_DEFAULT;
}

/* The session that all projects of a client write with counts for the one that opened it. */
TEST(a_session_of_a_greedy_project) {
    struct fixture fixture;
    ikv_project *greedy;
    atomic_int answer;
    start(&fixture, keeps_too_much, NULL);
    assert_int_equal(ikv_project_open(fixture.client, "greedy", NULL, IKV_LINEARIZABLE, 0, &greedy),
                     IKV_OK);
    assert_int_equal(set_in(greedy, 300, &answer), IKV_OK);
    wait_for(&answer);
    assert_int_equal(set(&fixture, 5000), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "ONCE OPEN"), 2);
    ikv_project_close(greedy);
    stop(&fixture);
}

static enum fake_action without_once(struct fake_server *server, struct fake_command *command) {
    if (fake_is(command, "ONCE")) {
        return fake_say(command,
                        "-ERR unknown command 'ONCE', with args beginning with: 'OPEN'\r\n");
    }
    return server->data != NULL && fake_is(command, "SET") ? fake_say(command, server->data)
                                                           : FAKE_DEFAULT;
}

TEST(server_without_numbers) {
    struct fixture fixture;
    start(&fixture, without_once, NULL);
    assert_int_equal(set(&fixture, 5000), IKV_OK);
    stop(&fixture);
    start(&fixture, without_once, "-UNCERTAIN\r\n");
    assert_int_equal(set(&fixture, 5000), IKV_ERR_UNKNOWN_OUTCOME);
    stop(&fixture);
}

TEST(server_without_topology) {
    struct fixture fixture = {.n = 1};
    fake_bind(&fixture.servers[0]);
    fake_serve(&fixture.servers[0], NULL, NULL);
    open_client(&fixture, NULL);
    assert_int_equal(get(&fixture, 5000), IKV_OK);
    assert_int_equal(set(&fixture, 5000), IKV_OK);
    stop(&fixture);
}

/* --- transactions ---------------------------------------------------------------------------- */

static enum fake_action transact(struct fake_server *server, struct fake_command *command) {
    (void)server;
    if (fake_is(command, "MULTI")) {
        return fake_say(command, "+OK\r\n");
    }
    if (fake_is(command, "EXEC")) {
        return fake_say(command, "*2\r\n:7\r\n-ERR not a number\r\n");
    }
    if (fake_is(command, "INCR")) {
        return fake_say(command, "+QUEUED\r\n");
    }
    if (fake_is(command, "APPEND")) {
        return fake_say(command, "-TOOBIG much\r\n");
    }
    return FAKE_DEFAULT;
}

static enum fake_action transact_refused(struct fake_server *server, struct fake_command *command) {
    return fake_is(command, "EXEC") ? fake_say(command, "-EXECABORT discarded\r\n")
                                    : transact(server, command);
}

static void add(ikv_transaction *transaction, const char *verb) {
    ikv_bytes words[] = {ikv_text(verb), ikv_text("n")};
    assert_int_equal(ikv_transaction_add(transaction, 2, words), IKV_OK);
}

TEST(transactions) {
    struct fixture fixture;
    ikv_reply *reply = NULL;
    ikv_bytes multi[] = {ikv_text("MULTI")};
    start(&fixture, transact, NULL);
    ikv_transaction *transaction = ikv_transaction_new(fixture.project);
    assert_int_equal(ikv_transaction_run(transaction, 5000, NULL), IKV_ERR_INVALID);
    assert_int_equal(ikv_transaction_add(transaction, 1, multi), IKV_ERR_INVALID);
    add(transaction, "INCR");
    add(transaction, "INCR");
    assert_int_equal(ikv_transaction_watch(transaction, ikv_text("k"), 5), IKV_OK);
    assert_int_equal(ikv_transaction_run(transaction, 5000, &reply), IKV_OK);
    const ikv_value *value = ikv_reply_value(reply);
    assert_int_equal(value->type, IKV_ARRAY);
    assert_int_equal(value->elements[0].integer, 7);
    assert_int_equal(value->elements[1].type, IKV_ERROR);
    ikv_reply_free(reply);
    assert_int_equal(fake_count(&fixture.servers[0], "MULTI\n"), 1);
    assert_int_equal(fake_count(&fixture.servers[0], "WATCHVER k 5\n"), 1);
    assert_int_equal(fake_count(&fixture.servers[0], "1 1) EXEC\n"), 1);
    ikv_transaction_free(transaction);
    stop(&fixture);

    start(&fixture, transact_refused, NULL);
    transaction = ikv_transaction_new(fixture.project);
    add(transaction, "INCR");
    add(transaction, "APPEND");
    add(transaction, "INCR");
    assert_int_equal(ikv_transaction_run(transaction, 5000, &reply), IKV_ERR_TOO_BIG);
    assert_string_equal(ikv_reply_message(reply), "TOOBIG much");
    ikv_reply_free(reply);
    ikv_transaction_free(transaction);
    stop(&fixture);
}

/* --- bounds, closing, threads ---------------------------------------------------------------- */

static void expect_closed(void *data, ikv_reply *reply) {
    int *expected = data;
    assert_int_equal(ikv_reply_error(reply), *expected);
    atomic_fetch_add(&answers, 1);
}

TEST(closing_with_requests) {
    struct fixture fixture;
    int closed = IKV_ERR_CLOSED;
    int unknown = IKV_ERR_UNKNOWN_OUTCOME;
    start(&fixture, stall_half_way, NULL);
    atomic_store(&answers, 0);
    ikv_cork(fixture.client); /* so that all writes have left when the first one has arrived */
    for (int i = 0; i < 100; i++) {
        assert_int_equal(
            ikv_get_async(fixture.project, ikv_text("key"), 60000, expect_closed, &closed), IKV_OK);
        assert_int_equal(ikv_set_async(fixture.project, ikv_text("key"), ikv_text("x"), NULL, 60000,
                                       expect_closed, &unknown),
                         IKV_OK);
    }
    ikv_uncork(fixture.client);
    while (fake_count(&fixture.servers[0], "SET key") == 0) {
        usleep(1000);
    }
    assert_int_equal(ikv_close(fixture.client), IKV_OK);
    assert_int_equal(atomic_load(&answers), 200);
    /* The handle outlives its client. */
    assert_int_equal(get(&fixture, 100), IKV_ERR_CLOSED);
    ikv_project_close(fixture.project);
    fake_stop(&fixture.servers[0]);
}

TEST(closing_closes_sessions) {
    struct fixture fixture;
    start(&fixture, NULL, NULL);
    assert_int_equal(set(&fixture, 5000), IKV_OK);
    ikv_project_close(fixture.project);
    assert_int_equal(ikv_close(fixture.client), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "ONCE CLOSE 0"), 1);
    fake_stop(&fixture.servers[0]);
}

static void ignore(void *data, ikv_reply *reply) {
    (void)data;
    (void)reply;
}

TEST(bounds) {
    struct fixture fixture = {.n = 1};
    ikv_options *options = quick_options();
    char *value = calloc(1, 100000);
    ikv_options_set_number(options, IKV_OPTION_MAX_REQUESTS, 10);
    ikv_options_set_number(options, IKV_OPTION_MAX_BYTES, 65536);
    fake_start(&fixture.servers[0], stall_half_way, NULL);
    open_client(&fixture, options);
    assert_int_equal(ikv_set_async(fixture.project, ikv_text("k"), ikv_bytes_of(value, 100000),
                                   NULL, 2000, ignore, NULL),
                     IKV_ERR_BUSY);
    int refused = 0;
    for (int i = 0; i < 20; i++) {
        int error = ikv_get_async(fixture.project, ikv_text("key"), 2000, ignore, NULL);
        assert_true(error == IKV_OK || error == IKV_ERR_BUSY);
        refused += error == IKV_ERR_BUSY ? 1 : 0;
    }
    assert_int_equal(refused, 10);
    uint64_t deadline = now_ms() + 10000;
    int error = IKV_ERR_BUSY;
    while (error == IKV_ERR_BUSY && now_ms() < deadline) {
        usleep(10000);
        error = ikv_get(fixture.project, ikv_text("key"), 50, NULL);
    }
    assert_int_not_equal(error, IKV_ERR_BUSY); /* there was room again */
    free(value);
    stop(&fixture);
}

static void block_in_callback(void *data, ikv_reply *reply) {
    struct fixture *fixture = data;
    (void)reply;
    assert_int_equal(ikv_get(fixture->project, ikv_text("key"), 100, NULL), IKV_ERR_DEADLOCK);
    assert_int_equal(ikv_close(fixture->client), IKV_ERR_DEADLOCK);
    atomic_fetch_add(&answers, 1);
}

TEST(blocking_in_a_callback) {
    struct fixture fixture;
    start(&fixture, NULL, NULL);
    atomic_store(&answers, 0);
    assert_int_equal(
        ikv_get_async(fixture.project, ikv_text("key"), 5000, block_in_callback, &fixture), IKV_OK);
    wait_for_answers(1);
    stop(&fixture);
}

TEST(forked_child) {
    struct fixture fixture;
    start(&fixture, NULL, NULL);
    assert_int_equal(get(&fixture, 5000), IKV_OK);
    pid_t child = fork();
    if (child == 0) {
        ikv_client *client = NULL;
        ikv_project *project = NULL;
        bool refused = ikv_get(fixture.project, ikv_text("key"), 100, NULL) == IKV_ERR_FORKED &&
                       ikv_ping(fixture.client, 100, NULL) == IKV_ERR_FORKED &&
                       ikv_project_open(fixture.client, "q", NULL, IKV_SESSION, 0, &project) ==
                           IKV_ERR_FORKED &&
                       ikv_close(fixture.client) == IKV_ERR_FORKED;
        ikv_project_close(fixture.project);
        /* A client of its own works. (ThreadSanitizer allows no thread in a forked child.) */
#ifdef __SANITIZE_THREAD__
        _exit(refused ? 0 : 1);
#endif
        bool works = ikv_open(fixture.servers[0].seed, NULL, &client, NULL, 0) == IKV_OK &&
                     ikv_ping(client, 5000, NULL) == IKV_OK && ikv_close(client) == IKV_OK;
        _exit(refused && works ? 0 : 1);
    }
    int status = 1;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    assert_int_equal(get(&fixture, 5000), IKV_OK);
    stop(&fixture);
}

TEST(bad_arguments) {
    struct fixture fixture;
    ikv_project *project = NULL;
    ikv_client *client = NULL;
    char message[64] = "";
    char *key = calloc(1, 70000);
    start(&fixture, NULL, NULL);
    assert_int_equal(ikv_open("a b c", NULL, &client, message, sizeof message), IKV_ERR_INVALID);
    assert_null(client);
    assert_true(strlen(message) > 0);
    assert_int_equal(ikv_open(NULL, NULL, &client, NULL, 0), IKV_ERR_INVALID);
    assert_int_equal(ikv_project_open(fixture.client, "", NULL, IKV_LINEARIZABLE, 0, &project),
                     IKV_ERR_INVALID);
    assert_int_equal(ikv_project_open(fixture.client, "a\nb", NULL, IKV_LINEARIZABLE, 0, &project),
                     IKV_ERR_INVALID);
    assert_int_equal(ikv_project_open(fixture.client, "a", "", IKV_LINEARIZABLE, 0, &project),
                     IKV_ERR_INVALID);
    assert_int_equal(ikv_project_open(fixture.client, "a", NULL, (enum ikv_level)9, 0, &project),
                     IKV_ERR_INVALID);
    assert_int_equal(ikv_project_open(fixture.client, "a", NULL, IKV_SESSION, 5, &project),
                     IKV_ERR_INVALID);
    assert_int_equal(ikv_get(NULL, ikv_text("k"), 0, NULL), IKV_ERR_INVALID);
    assert_int_equal(ikv_get(fixture.project, ikv_bytes_of(NULL, 3), 0, NULL), IKV_ERR_INVALID);
    assert_int_equal(ikv_get(fixture.project, ikv_bytes_of(key, 70000), 0, NULL), IKV_ERR_TOO_BIG);
    assert_int_equal(ikv_get_many(fixture.project, 0, NULL, 0, NULL), IKV_ERR_INVALID);
    assert_int_equal(ikv_get_async(fixture.project, ikv_text("k"), 0, NULL, NULL), IKV_ERR_INVALID);
    assert_int_equal(ikv_list(fixture.project, ikv_text(""), 0, 0, 0, NULL, NULL), IKV_ERR_INVALID);
    assert_int_equal(ikv_node_command(fixture.client, "10.0.0.1:1", 1,
                                      (ikv_bytes[]){ikv_text("INFO")}, 1000, NULL),
                     IKV_ERR_INVALID);
    free(key);
    stop(&fixture);
}
