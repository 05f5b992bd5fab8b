/* MULTI and WATCH on a session, against a router whose operations the test completes. */
#include "base/mem.h"
#include "node/sessions/state/transaction.h"
#include "tests/unit/node/sessions/session_fixture.h"
#include "tests/unit/test.h"

enum { MAX_VALUE = MIB };

static struct command nesting; /* of the last op that was looked at */

/* With CLUSTER REDIRECT, another node leads. */
static bool find_leader(void *data, unsigned shard, const char **host, uint16_t *port) {
    (void)data;
    (void)shard;
    *host = "10.0.0.9";
    *port = 7101;
    return true;
}

static int setup(void **state) {
    (void)state;
    session_fixture_begin(session_fixture_limits(64),
                          (struct session_port){.find_leader = find_leader});
    t.resumes = true;
    return 0;
}

/* Decodes op i, which is of that kind; the arguments stand in nesting. */
static struct reader args_of(unsigned i, enum command_kind kind) {
    struct error error = {0};
    assert_true(i < t.n_ops && t.ops[i] != NULL);
    enum error_code code = command_decode(buffer_slice(&t.ops[i]->command), &nesting, &error);
    assert_string_equal(error.message, "");
    assert_int_equal(code, ERROR_NONE);
    assert_int_equal(nesting.kind, kind);
    return reader_make(nesting.args);
}

static uint64_t next_number(struct reader *args) {
    struct slice number = command_next_arg(args);
    assert_int_equal(number.size, 8);
    return bytes_get_u64(number.data);
}

static void assert_next(struct reader *args, const char *text) {
    assert_true(slice_equal(command_next_arg(args), slice_of(text)));
}

static struct result text_result(enum result_kind kind, const char *text) {
    struct result result = {.kind = kind};
    buffer_append_slice(&result.data, slice_of(text));
    return result;
}

/* Completes op i with what the state machine would answer: these results. */
static void complete_with(unsigned i, struct result *results, uint32_t count) {
    struct result all = {0};
    result_begin_results(&all, count);
    for (uint32_t n = 0; n < count; n++) {
        result_add_result(&all, &results[n]);
        result_free(&results[n]);
    }
    complete(i, all);
}

static void complete_versions(unsigned i, const uint64_t *versions, unsigned count) {
    struct result result = {.kind = RESULT_INTEGERS};
    for (unsigned n = 0; n < count; n++) {
        buffer_put_u64(&result.data, versions[n]);
    }
    complete(i, result);
}

TEST_WITH(reads_alone_are_a_read, setup, session_fixture_end) {
    feed("CONSISTENCY EVENTUAL MAXSTALE 500\r\n");
    feed("MULTI\r\nGET a\r\nKEYS *\r\nGETVER a\r\nSCAN 0\r\nEXEC\r\n");
    assert_false(t.ops[0]->is_write);
    assert_int_equal(t.ops[0]->level, READ_EVENTUAL);
    assert_int_equal(t.ops[0]->max_stale_ms, 500);
    (void)args_of(0, COMMAND_READ_TRANSACTION);
    assert_int_equal(nesting.n_args, 5);
    complete(0, (struct result){.kind = RESULT_NIL});
    (void)sent();
}

TEST_WITH(exec_keeps_the_order_of_reads_and_writes, setup, session_fixture_end) {
    /* A transaction that writes waits for the reads before it, as a write does. */
    feed("GET x\r\nMULTI\r\nSET a 1\r\nEXEC\r\nMULTI\r\nGET a\r\nEXEC\r\n");
    assert_int_equal(t.n_ops, 1);
    complete(0, text_result(RESULT_BULK, "x"));
    /* One that reads goes at once, and sees the writes before it. */
    assert_int_equal(t.n_ops, 3);
    assert_false(t.ops[2]->is_write);
    assert_true(t.ops[2]->after_writes);
    struct result read[] = {text_result(RESULT_BULK, "1")};
    struct result written[] = {{.kind = RESULT_OK}};
    complete_with(2, read, 1);
    complete_with(1, written, 1);
    assert_string_equal(sent(), "$1\r\nx\r\n+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n"
                                "$1\r\n1\r\n");
}

TEST_WITH(exec_says_what_became_of_it, setup, session_fixture_end) {
    feed("MULTI\r\nSET a 1\r\nPING\r\nEXEC\r\n");
    struct result uncertain = {0};
    result_set_error(&uncertain, ERROR_UNCERTAIN, "who knows");
    complete(0, uncertain);
    assert_string_equal(sent(), "+OK\r\n+QUEUED\r\n+QUEUED\r\n-UNCERTAIN who knows\r\n");
    /* An answer that does not fit what was queued. */
    feed("MULTI\r\nSET a 1\r\nPING\r\nEXEC\r\n");
    struct result results[] = {{.kind = RESULT_OK}, {.kind = RESULT_OK}};
    complete_with(1, results, 2);
    assert_string_equal(sent(), "+OK\r\n+QUEUED\r\n+QUEUED\r\n-ERR internal error: the leader did "
                                "not return one result for each command of the "
                                "transaction\r\n");
    feed("MULTI\r\nSET a 1\r\nEXEC\r\n");
    complete(2, (struct result){.kind = RESULT_OK});
    assert_string_equal(sent(), "+OK\r\n+QUEUED\r\n-ERR internal error: the leader did not return "
                                "one result for each command of the transaction\r\n");
}

TEST_WITH(reset_forgets_all_of_it, setup, session_fixture_end) {
    feed("WATCH a\r\nMULTI\r\nSET a 1\r\nRESET\r\nEXEC\r\nMULTI\r\nSET a 1\r\nEXEC\r\n");
    complete_versions(0, (uint64_t[]){7}, 1);
    assert_string_equal(sent(), "+OK\r\n+OK\r\n+QUEUED\r\n+RESET\r\n-ERR EXEC without MULTI\r\n"
                                "+OK\r\n+QUEUED\r\n");
    struct reader args = args_of(1, COMMAND_TRANSACTION);
    assert_int_equal(next_number(&args), 0);
}

TEST_WITH(reads_with_watches_are_linearizable, setup, session_fixture_end) {
    feed("HELLO 3\r\nCONSISTENCY EVENTUAL\r\nWATCH a\r\n");
    complete_versions(0, (uint64_t[]){7}, 1);
    feed("MULTI\r\nEXEC\r\n");
    struct reader args = args_of(1, COMMAND_READ_TRANSACTION);
    assert_int_equal(next_number(&args), 1);
    assert_int_equal(t.ops[1]->level, READ_LINEARIZABLE);
    (void)sent();
    complete(1, (struct result){.kind = RESULT_NIL});
    assert_string_equal(sent(), "_\r\n");
}

TEST_WITH(exec_waits_for_the_versions, setup, session_fixture_end) {
    feed("WATCH a\r\nMULTI\r\nSET a 1\r\nEXEC\r\nPING\r\n");
    assert_int_equal(t.n_ops, 1);
    assert_string_equal(sent(), "");
    complete_versions(0, (uint64_t[]){7}, 1);
    assert_int_equal(t.n_ops, 2);
    struct reader args = args_of(1, COMMAND_TRANSACTION);
    assert_int_equal(next_number(&args), 1);
    assert_next(&args, "a");
    assert_int_equal(next_number(&args), 7);
    struct result results[] = {{.kind = RESULT_OK}};
    complete_with(1, results, 1);
    assert_string_equal(sent(), "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n+PONG\r\n");
}

/* Otherwise a value could be older than the version that is watched. */
TEST_WITH(reads_wait_for_the_versions, setup, session_fixture_end) {
    feed("CONSISTENCY EVENTUAL\r\nWATCH a\r\nGET a\r\n");
    assert_int_equal(t.n_ops, 1);
    t.ops[0]->run.seen_index = 77;
    complete_versions(0, (uint64_t[]){7}, 1);
    assert_int_equal(t.n_ops, 2);
    /* No stale value either, whatever the connection asks for. */
    assert_int_equal(t.ops[1]->level, READ_SESSION);
    assert_true(t.ops[1]->min_index == 77);
    complete(1, text_result(RESULT_BULK, "1"));
    feed("UNWATCH\r\nGET a\r\n");
    assert_int_equal(t.ops[2]->level, READ_EVENTUAL);
    complete(2, text_result(RESULT_BULK, "1"));
    assert_string_equal(sent(), "+OK\r\n+OK\r\n$1\r\n1\r\n+OK\r\n$1\r\n1\r\n");
}

TEST_WITH(discard_and_unwatch_forget_the_keys, setup, session_fixture_end) {
    /* They wait too: the versions must not come into a later transaction. */
    feed("WATCH a\r\nUNWATCH\r\nWATCH b\r\nMULTI\r\nDISCARD\r\nMULTI\r\nSET a 1\r\nEXEC\r\n");
    assert_int_equal(t.n_ops, 1);
    complete_versions(0, (uint64_t[]){7}, 1);
    assert_int_equal(t.n_ops, 2);
    complete_versions(1, (uint64_t[]){7}, 1);
    struct reader args = args_of(2, COMMAND_TRANSACTION);
    assert_int_equal(next_number(&args), 0);
}

TEST_WITH(a_watch_that_failed_aborts, setup, session_fixture_end) {
    feed("WATCH a\r\nMULTI\r\nSET a 1\r\nEXEC\r\n");
    struct result failed = {0};
    result_set_error(&failed, ERROR_NOLEADER, "nobody");
    complete(0, failed);
    assert_int_equal(t.n_ops, 1);
    assert_string_equal(sent(), "-NOLEADER nobody\r\n+OK\r\n+QUEUED\r\n-EXECABORT Transaction "
                                "discarded because of previous errors.\r\n");
    feed("WATCH a\r\n");
    complete(1, (struct result){.kind = RESULT_OK});
    assert_string_equal(
        sent(),
        "-ERR WATCH failed: the shard's leader did not return the versions of the keys\r\n");
    assert_reply("UNWATCH\r\n", "+OK\r\n");
    feed("WATCH a b\r\n");
    complete_versions(2, (uint64_t[]){7}, 1);
    assert_string_equal(
        sent(),
        "-ERR WATCH failed: the shard's leader did not return the versions of the keys\r\n");
    assert_reply("UNWATCH\r\nMULTI\r\nEXEC\r\n", "+OK\r\n+OK\r\n*0\r\n");
}

#define ONCE_SESSION "000102030405060708090a0b0c0d0e0f"

TEST_WITH(watched_keys_are_bounded, setup, session_fixture_end) {
    const char *const refusal =
        "-TOOBIG a connection can watch at most 1024 keys with a total size of 262144 bytes\r\n";
    char input[64];
    for (unsigned i = 0; i < TRANSACTION_WATCHED_MAX; i++) {
        snprintf(input, sizeof input, "WATCH key-%u\r\n", i);
        feed(input);
        complete_versions(0, (uint64_t[]){7}, 1);
        t.n_ops = 0;
        assert_string_equal(sent(), "+OK\r\n");
    }
    assert_reply("WATCH key-1\r\n", "+OK\r\n");
    assert_reply("WATCH other\r\n", refusal);
}

/* Feeds SET k with a value of this size. */
static void feed_set(size_t size) {
    char head[64];
    struct buffer bytes = {0};
    snprintf(head, sizeof head, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%zu\r\n", size);
    buffer_append_slice(&bytes, slice_of(head));
    buffer_reserve(&bytes, size);
    memset(bytes.data + bytes.size, 'v', size);
    bytes.size += size;
    buffer_append(&bytes, "\r\n", 2);
    feed_bytes(t.session, bytes.data, bytes.size);
    buffer_free(&bytes);
}

TEST_WITH(bytes_are_bounded, setup, session_fixture_end) {
    assert_reply("MULTI\r\n", "+OK\r\n");
    feed_set(MAX_VALUE);
    assert_string_equal(sent(), "+QUEUED\r\n");
    feed_set(SESSION_REQUEST_SLACK);
    const char *text = sent();
    assert_memory_equal(text, "-TOOBIG transaction of 157", 26);
    assert_non_null(strstr(text, " bytes exceeds the limit of 1572864 bytes\r\n"));
    assert_true(memory_ledger_input(&t.host.memory) < MAX_VALUE);
    assert_reply("EXEC\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n");
}

/* The queue counts as input that is held; a node that holds too much refuses. */
TEST_WITH(memory_is_bounded_over_all_connections, setup, session_fixture_end) {
    struct session *first = t.session;
    struct session *others[8];
    unsigned n = 0;
    const char *reply = "";
    for (; n < 8; n++) {
        t.session = open_session();
        others[n] = t.session;
        assert_reply("MULTI\r\n", "+OK\r\n");
        feed_set(MAX_VALUE - 64 * 1024);
        reply = sent();
        if (strcmp(reply, "+QUEUED\r\n") != 0) {
            n++;
            break;
        }
        assert_true(memory_ledger_input(&t.host.memory) >= (n + 1) * (MAX_VALUE - 64 * 1024));
    }
    assert_memory_equal(reply, "-BUSY this node is buffering", 28);
    assert_true(n > 2 && n < 8);
    assert_reply("EXEC\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n");
    for (unsigned i = 0; i < n; i++) {
        session_free(others[i]);
    }
    t.session = first;
}

TEST_WITH(the_number_of_words_is_bounded, setup, session_fixture_end) {
    assert_reply("MULTI\r\n", "+OK\r\n");
    for (unsigned i = 0; i < LIMIT_RESP_ARGS / 2; i++) {
        feed("GET k\r\n");
        assert_string_equal(sent(), "+QUEUED\r\n");
    }
    assert_reply("GET k\r\n", "-TOOBIG transaction of 65538 commands, arguments and watched keys "
                              "exceeds the limit of 65536\r\n");
    assert_reply("EXEC\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n");
}

TEST_WITH(the_largest_number_of_commands_is_accepted, setup, session_fixture_end) {
    assert_reply("MULTI\r\n", "+OK\r\n");
    for (unsigned i = 0; i < LIMIT_RESP_ARGS / 2; i++) {
        feed("GET k\r\n");
        assert_string_equal(sent(), "+QUEUED\r\n");
    }
    feed("EXEC\r\n");
    (void)args_of(0, COMMAND_READ_TRANSACTION);
    assert_int_equal(nesting.n_args, 1 + LIMIT_RESP_ARGS / 2);
}

TEST_WITH(moved_is_told_where_commands_are_queued, setup, session_fixture_end) {
    assert_reply("CLUSTER REDIRECT ON\r\n", "+OK\r\n");
    feed("WATCH k\r\n");
    assert_string_equal(sent(), "-MOVED 7629 10.0.0.9:7101\r\n");
    assert_reply("UNWATCH\r\n", "+OK\r\n");
    assert_reply("MULTI\r\nPING\r\n", "+OK\r\n+QUEUED\r\n");
    assert_reply("SET k 1\r\n", "-MOVED 7629 10.0.0.9:7101\r\n");
    assert_reply("EXEC\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n");
    assert_int_equal(t.n_ops, 0);
}

TEST_WITH(a_connection_that_goes_leaves_nothing, setup, session_fixture_end) {
    feed("WATCH a\r\nMULTI\r\nSET a 1\r\n");
    session_free(t.session);
    t.session = NULL;
    complete_versions(0, (uint64_t[]){7}, 1);
}
