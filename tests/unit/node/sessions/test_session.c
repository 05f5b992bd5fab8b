/* A session against a router whose operations the test completes in any order. */
#include <stdlib.h>

#include "base/mem.h"
#include "node/sessions/state/session.h"
#include "protocol/commands/table.h"
#include "protocol/slot.h"
#include "tests/unit/node/sessions/session_fixture.h"
#include "tests/unit/test.h"

static enum error_code fake_change(void *data, enum cluster_change change, uint64_t node,
                                   unsigned shard, struct error *error) {
    (void)data;
    (void)change;
    (void)shard;
    return node == 3 ? ERROR_NONE : error_set(error, ERROR_INVALID, "no node %d", (int)node);
}

static int setup(void **state) {
    (void)state;
    session_fixture_begin(session_fixture_limits(16),
                          (struct session_port){.change_cluster = fake_change});
    return 0;
}

/* ---- replies ---- */

TEST_WITH(local_commands, setup, session_fixture_end) {
    assert_reply("PING\r\n", "+PONG\r\n");
    assert_reply("\r\nECHO x\r\n", "$1\r\nx\r\n");
    assert_reply("ECHO\r\n", "-ERR wrong number of arguments for 'echo' command\r\n");
    assert_int_equal(t.n_ops, 0);
    assert_int_equal(t.host.stats.commands, 3);
    assert_int_equal(t.host.stats.errors, 1);
}

TEST_WITH(client_commands, setup, session_fixture_end) {
    assert_reply("client setname worker\r\n", "+OK\r\n");
    t.now_ms = 6000;
    feed("CLIENT INFO\r\n");
    const char *text = sent_by(t.session);
    assert_non_null(strstr(text, "id=1 addr=127.0.0.1:5000 laddr=127.0.0.1:7102 name=worker "
                                 "age=5 idle=0 "));
    /* redis-py reads all of them. */
    static const char *const fields[] = {"db",        "sub",      "psub",  "multi",   "qbuf",
                                         "qbuf-free", "argv-mem", "obl",   "oll",     "omem",
                                         "cmd",       "tot-mem",  "watch", "lib-name"};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        char field[32];
        snprintf(field, sizeof field, " %s=", fields[i]);
        assert_non_null(strstr(text, field));
    }
    struct session *other = open_session();
    feed("CLIENT LIST\r\n");
    text = sent_by(t.session);
    assert_non_null(strstr(text, "\nid=2 addr="));
    session_free(other);
    feed("CLIENT HELP\r\n");
    assert_non_null(strstr(sent_by(t.session), "setname name"));
}

TEST_WITH(auth_picks_the_project_in_order, setup, session_fixture_end) {
    feed("SET a 1\r\nAUTH red x\r\nSET a 2\r\nAUTH pw\r\nSET a 3\r\n");
    assert_int_equal(t.n_ops, 3);
    assert_true(slice_equal(command_of(0).project, slice_of("default")));
    assert_true(slice_equal(command_of(1).project, slice_of("red")));
    assert_true(slice_equal(command_of(2).project, slice_of("default")));
    assert_int_equal(t.ops[1]->shard, slot_shard(slot_of(slice_of("red")), SHARDS));
    complete_ok(2);
    complete_ok(1);
    assert_string_equal(sent_by(t.session), "");
    complete_ok(0);
    assert_string_equal(sent_by(t.session), "+OK\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n");
}

TEST_WITH(results, setup, session_fixture_end) {
    feed("GET a\r\nGET b\r\nGET c\r\nGET d\r\nGET e\r\nGET f\r\n");
    complete(0, (struct result){.kind = RESULT_NIL});
    complete_bulk(1, 0, 'x');
    complete_bulk(2, 3, 'x');
    struct result error = {0};
    result_set_error(&error, ERROR_BUSY, "limit of 10 bytes\r\nreached");
    complete(3, error);
    complete(4, (struct result){.kind = RESULT_ERROR, .code = ERROR_UNCERTAIN});
    struct result numbers = {.kind = RESULT_INTEGERS};
    buffer_put_u64(&numbers.data, 7);
    buffer_put_u64(&numbers.data, 8);
    complete(5, numbers);
    assert_string_equal(sent_by(t.session),
                        "$-1\r\n$0\r\n\r\n$3\r\nxxx\r\n-BUSY limit of 10 bytes  reached\r\n"
                        "-UNCERTAIN the request may or may not have been executed\r\n"
                        "*2\r\n:7\r\n:8\r\n");
    assert_int_equal(t.wakes, 6);
}

TEST_WITH(stored_errors_are_reworded_in_the_reply, setup, session_fixture_end) {
    feed("GET a\r\n");
    struct result error = {0};
    result_set_error(&error, ERROR_TOOBIG,
                     "the answers of this transaction have more than 9 bytes together; this "
                     "command was not carried out");
    complete(0, error);
    assert_string_equal(sent_by(t.session),
                        "-TOOBIG the answers of this transaction have more than 9 bytes in total; "
                        "divide it into smaller transactions\r\n");
}

static struct result example_array(void) {
    struct result array = {0};
    result_begin_array(&array, 4);
    result_add_bulk(&array, slice_of("a"));
    result_add_nil(&array);
    result_add_integer(&array, -5);
    result_add_array(&array, 1);
    result_add_bulk(&array, slice_of(""));
    return array;
}

TEST_WITH(arrays_and_words, setup, session_fixture_end) {
    feed("MGET a b\r\nTYPE a\r\n");
    struct result word = {.kind = RESULT_STATUS};
    buffer_append_slice(&word.data, slice_of("string"));
    complete(1, word);
    complete(0, example_array());
    assert_string_equal(sent_by(t.session),
                        "*4\r\n$1\r\na\r\n$-1\r\n:-5\r\n*1\r\n$0\r\n\r\n+string\r\n");
    feed("HELLO 3\r\n");
    (void)sent_by(t.session);
    feed("MGET a b\r\nGET a\r\n");
    complete(2, example_array());
    complete(3, (struct result){.kind = RESULT_NIL});
    assert_string_equal(sent_by(t.session), "*4\r\n$1\r\na\r\n_\r\n:-5\r\n*1\r\n$0\r\n\r\n_\r\n");
    assert_int_equal(t.host.stats.errors, 0);
}

/* The reply begins with the type and count, and then the text. */
static void assert_counted(const char *input, char type, unsigned count, const char *text) {
    char begin[64];
    feed(input);
    int size = snprintf(begin, sizeof begin, "%c%u\r\n%s", type, count, text);
    assert_memory_equal(sent_by(t.session), begin, (size_t)size);
}

TEST_WITH(server_commands, setup, session_fixture_end) {
    unsigned count = 0, n_names = VERB_COUNT;
    for (unsigned i = 0; i < VERB_COUNT; i++) {
        count += strchr(verb_table()[i].name, '|') == NULL;
    }
    assert_counted("COMMAND COUNT\r\n", ':', count, "");
    assert_counted("COMMAND\r\n", '*', count, "*10\r\n");
    assert_counted("COMMAND DOCS\r\n", '*', 2 * count, "$6\r\nappend\r\n");
    assert_counted("COMMAND LIST\r\n", '*', n_names, "$6\r\nappend\r\n");
    assert_int_equal(t.host.stats.errors, 0);
    assert_reply("CLUSTER REPLACE 3\r\n", "+OK\r\n");
    assert_reply("CLUSTER REPLACE 4\r\n", "-ERR no node 4\r\n");
    assert_reply("CLUSTER REPLACE 0\r\n", "-ERR node id is not a positive integer\r\n");
    assert_reply("CLUSTER REPLACE two\r\n", "-ERR node id is not a positive integer\r\n");

    t.status = (struct status){
        .cluster = "test",
        .node_id = 2,
        .uptime_ms = 90061000,
        .n_nodes = 1,
        .nodes = {{2, .client = {"127.0.0.1", 7102}, .connected = true}},
        .n_shards = 2,
        .shards = (struct status_shard[]){{.role = STATUS_LEADER, .leader = 2, .state.keys = 5},
                                          {.role = STATUS_FOLLOWER, .leader = 1, .state.keys = 4}}};
    feed("INFO\r\n");
    complete_key_count(3);
    const char *text = sent_by(t.session);
    const char *lines[] = {"# Server\r\n",
                           "redis_version:7.0.15\r\n",
                           "invoke_kv_version:",
                           "uptime_in_seconds:90061\r\n",
                           "uptime_in_days:1\r\n",
                           "\r\n\r\n# Clients\r\n",
                           "connected_clients:1\r\n",
                           "# Memory\r\n",
                           "# Stats\r\n",
                           "role:master\r\n",
                           "cluster_enabled:1\r\ncluster_name:test\r\n",
                           "node_id:2\r\n",
                           "node2:address=127.0.0.1:7102,connected=1\r\n",
                           "shard0:role=leader,leader=2,term=0,",
                           "shard1:role=follower,leader=1,",
                           "db0:keys=3,"};
    for (unsigned i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        assert_non_null(strstr(text, lines[i]));
    }
    feed("INFO keyspace\r\n");
    complete_key_count(3);
    assert_string_equal(sent_by(t.session),
                        "$44\r\n# Keyspace\r\ndb0:keys=3,expires=0,avg_ttl=0\r\n\r\n");
}

/* ---- order ---- */

TEST_WITH(replies_keep_the_order_of_commands, setup, session_fixture_end) {
    feed("GET a\r\nPING\r\nGET b\r\nECHO x\r\nECHO y\r\nGET c\r\n");
    assert_int_equal(t.n_ops, 3);
    complete_bulk(2, 1, 'c');
    complete_bulk(1, 1, 'b');
    assert_string_equal(sent_by(t.session), "");
    complete_bulk(0, 1, 'a');
    assert_string_equal(sent_by(t.session), "$1\r\na\r\n+PONG\r\n$1\r\nb\r\n$1\r\nx\r\n$1\r\ny\r\n"
                                            "$1\r\nc\r\n");
}

TEST_WITH(a_write_waits_for_reads, setup, session_fixture_end) {
    feed("GET a\r\nGET b\r\nSET a 1\r\nPING\r\n");
    assert_int_equal(t.n_ops, 2);
    assert_false(session_wants_read(t.session));
    complete_bulk(1, 1, 'b');
    assert_false(session_needs_resume(t.session));
    complete_bulk(0, 1, 'a');
    assert_int_equal(t.n_ops, 2); /* never from within a completion */
    assert_true(session_needs_resume(t.session));
    session_resume(t.session);
    assert_int_equal(t.n_ops, 3);
    assert_true(session_wants_read(t.session));
    assert_string_equal(sent_by(t.session), "$1\r\na\r\n$1\r\nb\r\n");
    complete_ok(2);
    assert_string_equal(sent_by(t.session), "+OK\r\n+PONG\r\n");
}

TEST_WITH(a_read_behind_writes_is_marked, setup, session_fixture_end) {
    feed("GET a\r\n");
    assert_false(t.ops[0]->after_writes);
    complete_bulk(0, 1, 'a');
    feed("SET a 1\r\nGET a\r\n");
    assert_int_equal(t.n_ops, 3);
    assert_true(t.ops[1]->is_write);
    assert_true(t.ops[2]->after_writes);
    complete_bulk(2, 1, '1');
    complete_ok(1);
    feed("GET a\r\n");
    assert_false(t.ops[3]->after_writes);
    assert_string_equal(sent_by(t.session), "$1\r\na\r\n+OK\r\n$1\r\n1\r\n");
}

TEST_WITH(hello_does_not_change_earlier_replies, setup, session_fixture_end) {
    feed("GET a\r\nHELLO 3\r\nGET b\r\n");
    complete(1, (struct result){.kind = RESULT_NIL});
    complete(0, (struct result){.kind = RESULT_NIL});
    const char *text = sent_by(t.session);
    assert_memory_equal(text, "$-1\r\n%7\r\n", 9);
    assert_string_equal(text + strlen(text) - 7, "*0\r\n_\r\n");
}

TEST_WITH(completion_within_submit, setup, session_fixture_end) {
    t.at_once = true;
    feed("SET a 1\r\nPING\r\nSET b 2\r\nGET a\r\nSET c 3\r\n");
    assert_string_equal(sent_by(t.session), "+OK\r\n+PONG\r\n+OK\r\n+OK\r\n+OK\r\n");
    assert_int_equal(t.wakes, 0);
}

/* ---- bounds ---- */

TEST_WITH(pipeline_is_bounded, setup, session_fixture_end) {
    struct buffer text = {0};
    for (unsigned i = 0; i < 40; i++) {
        buffer_append(&text, "SET a 1\r\n", 9);
    }
    feed_bytes(t.session, text.data, text.size);
    buffer_free(&text);
    assert_int_equal(t.n_ops, 16);
    assert_false(session_wants_read(t.session));
    for (unsigned i = 0; i < 40; i++) {
        complete_ok(i);
        assert_true(t.n_ops >= 40 || session_needs_resume(t.session));
        session_resume(t.session);
    }
    assert_int_equal(t.n_ops, 40);
    assert_true(session_wants_read(t.session));
    assert_int_equal(strlen(sent_by(t.session)), 40 * 5);
}

static void feed_pings(struct session *session, unsigned n) {
    struct buffer text = {0};
    for (unsigned i = 0; i < n; i++) {
        buffer_append(&text, "PING\r\n", 6);
    }
    feed_bytes(session, text.data, text.size);
    buffer_free(&text);
}

/* A long pipeline leaves the rest of a turn to others, and many of them leave it to the last. */
TEST_WITH(sessions_take_turns, setup, session_fixture_end) {
    const size_t pong = strlen("+PONG\r\n");
    struct session *others[BUSY_ITERATION_COMMANDS / SESSION_COMMAND_BUDGET];
    feed_pings(t.session, 3 * SESSION_COMMAND_BUDGET);
    assert_int_equal(strlen(sent_by(t.session)), SESSION_COMMAND_BUDGET * pong);
    assert_true(session_needs_resume(t.session));
    assert_false(session_wants_read(t.session));
    for (unsigned i = 0; i < BUSY_ITERATION_COMMANDS / SESSION_COMMAND_BUDGET; i++) {
        others[i] = open_session();
        feed_pings(others[i], 2 * SESSION_COMMAND_BUDGET);
        size_t begun = i + 1 < BUSY_ITERATION_COMMANDS / SESSION_COMMAND_BUDGET
                           ? SESSION_COMMAND_BUDGET
                           : SESSION_COMMAND_BUDGET_BUSY;
        assert_int_equal(strlen(sent_by(others[i])), begun * pong);
    }
    session_host_begin_iteration(&t.host);
    session_resume(t.session);
    assert_int_equal(strlen(sent_by(t.session)), SESSION_COMMAND_BUDGET * pong);
    session_resume(t.session);
    assert_int_equal(strlen(sent_by(t.session)), SESSION_COMMAND_BUDGET * pong);
    assert_false(session_needs_resume(t.session));
    assert_true(session_wants_read(t.session));
    for (unsigned i = 0; i < BUSY_ITERATION_COMMANDS / SESSION_COMMAND_BUDGET; i++) {
        session_free(others[i]);
    }
}

TEST_WITH(output_is_bounded, setup, session_fixture_end) {
    feed("GET a\r\nGET b\r\nGET c\r\n");
    complete_bulk(0, 200 * 1024, 'a');
    assert_true(session_wants_read(t.session));
    /* Counts also where it waits for its turn. */
    complete_bulk(2, 100 * 1024, 'c');
    assert_false(session_wants_read(t.session));
    complete_bulk(1, 1, 'b');
    assert_false(session_wants_read(t.session));
    /* Taken by the shell is not yet sent. */
    struct output taken = {0};
    output_append(&taken, session_output(t.session));
    assert_false(session_wants_read(t.session));
    session_sent(t.session, output_size(&taken));
    assert_true(session_wants_read(t.session));
    output_free(&taken);
}

TEST_WITH(reads_of_large_values_narrow_the_window, setup, session_fixture_end) {
    feed("GET a\r\n");
    complete_bulk(0, 200 * 1024, 'a');
    sent_by(t.session);
    feed("GET a\r\nGET b\r\n");
    assert_int_equal(t.n_ops, 2);
    complete_bulk(1, 10, 'a');
    session_resume(t.session);
    assert_int_equal(t.n_ops, 3);
}

TEST_WITH(half_received_commands_are_bounded_together, setup, session_fixture_end) {
    struct session *others[4];
    const char *half = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1000000\r\nx";
    for (unsigned i = 0; i < 4; i++) {
        others[i] = open_session();
        feed_bytes(others[i], half, strlen(half));
        assert_true(session_is_mid_command(others[i]));
        assert_false(session_is_finished(others[i]));
    }
    feed(half);
    const char *text = sent_by(t.session);
    assert_memory_equal(text, "-BUSY this node is buffering ", 29);
    assert_non_null(strstr(text, "more than the limit of 4194304 bytes"));
    assert_true(session_is_finished(t.session));
    for (unsigned i = 0; i < 4; i++) {
        session_free(others[i]);
    }
}

/* ---- endings ---- */

TEST_WITH(quit_answers_what_came_before, setup, session_fixture_end) {
    feed("GET a\r\nQUIT\r\nSET a 1\r\n");
    assert_int_equal(t.n_ops, 1);
    assert_false(session_wants_read(t.session));
    assert_false(session_is_finished(t.session));
    complete_bulk(0, 1, 'a');
    assert_false(session_is_finished(t.session));
    assert_string_equal(sent_by(t.session), "$1\r\na\r\n+OK\r\n");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(protocol_error_ends_the_session, setup, session_fixture_end) {
    feed("SET a 1\r\n*2\r\n$3\r\nGET\r\n:1\r\nPING\r\n");
    assert_int_equal(t.n_ops, 1);
    complete_ok(0);
    assert_string_equal(sent_by(t.session),
                        "+OK\r\n-ERR Protocol error: expected '$', got ':'\r\n");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(half_closed_connection_gets_its_replies, setup, session_fixture_end) {
    feed("GET a\r\nSET a 1\r\nPI");
    session_input_end(t.session);
    assert_false(session_wants_read(t.session));
    assert_false(session_is_finished(t.session));
    complete_bulk(0, 1, 'a');
    session_resume(t.session);
    assert_false(session_is_finished(t.session));
    complete_ok(1);
    assert_string_equal(sent_by(t.session), "$1\r\na\r\n+OK\r\n");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(drain_takes_no_more, setup, session_fixture_end) {
    feed("GET a\r\nSET a 1\r\n");
    session_drain(t.session);
    complete_bulk(0, 1, 'a');
    assert_false(session_needs_resume(t.session));
    assert_string_equal(sent_by(t.session), "$1\r\na\r\n");
    assert_true(session_is_finished(t.session));
    assert_int_equal(t.n_ops, 1);
}

TEST_WITH(disconnect_with_operations_under_way, setup, session_fixture_end) {
    feed("GET a\r\nGET b\r\nPING\r\nGET c\r\n");
    complete_bulk(1, 100000, 'b');
    session_free(t.session);
    t.session = NULL;
    assert_int_equal(t.host.n_operations, 2);
    unsigned wakes = t.wakes;
    complete_bulk(2, 100000, 'c');
    complete_bulk(0, 100000, 'a');
    assert_int_equal(t.wakes, wakes);
    assert_int_equal(t.host.n_operations, 0);
}

TEST_WITH(input_byte_by_byte, setup, session_fixture_end) {
    const char *text = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nvv\r\n";
    for (size_t i = 0; i < strlen(text); i++) {
        assert_int_equal(session_is_mid_command(t.session), i > 0);
        assert_int_equal(t.n_ops, 0);
        feed_bytes(t.session, text + i, 1);
    }
    assert_false(session_is_mid_command(t.session));
    assert_int_equal(t.n_ops, 1);
    struct command command = command_of(0);
    assert_true(slice_equal(arg_of(&command, 1), slice_of("vv")));
}

/* ---- levels of consistency ---- */

/* Completes a submitted operation as the router does that knows the log index. */
static void complete_at(unsigned i, uint64_t index) {
    t.ops[i]->run.seen_index = index;
    complete_ok(i);
}

TEST_WITH(consistency_is_set_and_told, setup, session_fixture_end) {
    assert_reply("CONSISTENCY\r\n", "$12\r\nLINEARIZABLE\r\n");
    assert_reply("consistency eventual maxstale 250\r\n", "+OK\r\n");
    assert_reply("CONSISTENCY\r\n", "$21\r\nEVENTUAL MAXSTALE 250\r\n");
    assert_reply("CONSISTENCY SESSION\r\n", "+OK\r\n");
    assert_reply("CONSISTENCY\r\n", "$7\r\nSESSION\r\n");
    assert_reply("READONLY\r\n", "+OK\r\n");
    assert_reply("CONSISTENCY\r\n", "$8\r\nEVENTUAL\r\n");
    assert_reply("READWRITE\r\n", "+OK\r\n");
    assert_reply("CONSISTENCY\r\n", "$12\r\nLINEARIZABLE\r\n");
    assert_reply("CONSISTENCY SESSION\r\nCONSISTENCY LINEARIZABLE\r\n", "+OK\r\n+OK\r\n");
}

TEST_WITH(consistency_refusals, setup, session_fixture_end) {
    const char *syntax = "-ERR syntax error\r\n";
    const char *range = "-ERR MAXSTALE must be from 1 to 2147483647 milliseconds\r\n";
    const char *token = "-BADTOKEN this is not a session token: pass the exact reply of TOKEN\r\n";
    assert_reply("CONSISTENCY STRONG\r\n", syntax);
    assert_reply("CONSISTENCY LINEARIZABLE x\r\n", syntax);
    assert_reply("CONSISTENCY EVENTUAL 100\r\n", syntax);
    assert_reply("CONSISTENCY EVENTUAL MAXSTALE\r\n", syntax);
    assert_reply("CONSISTENCY EVENTUAL MAXAGE 1\r\n", syntax);
    assert_reply("CONSISTENCY SESSION a b\r\n", syntax);
    assert_reply("CONSISTENCY EVENTUAL MAXSTALE 0\r\n", range);
    assert_reply("CONSISTENCY EVENTUAL MAXSTALE -1\r\n", range);
    assert_reply("CONSISTENCY EVENTUAL MAXSTALE 2147483648\r\n", range);
    assert_reply("CONSISTENCY SESSION x\r\n", token);
    assert_reply("CONSISTENCY\r\n", "$12\r\nLINEARIZABLE\r\n"); /* a refusal changes nothing */
}

TEST_WITH(reads_carry_the_level, setup, session_fixture_end) {
    feed("SET k v\r\nGET k\r\n");
    assert_int_equal(t.ops[1]->level, READ_LINEARIZABLE);
    complete_at(0, 40);
    complete_at(1, 43);
    feed("READONLY\r\nGET k\r\n");
    assert_int_equal(t.ops[2]->level, READ_EVENTUAL);
    assert_int_equal(t.ops[2]->max_stale_ms, 0);
    complete_at(2, 41); /* an older state does not lower what the session has seen */
    feed("CONSISTENCY EVENTUAL MAXSTALE 70\r\nGET k\r\n");
    assert_int_equal(t.ops[3]->max_stale_ms, 70);
    complete_at(3, 0);
    feed("CONSISTENCY SESSION\r\nGET k\r\n");
    assert_int_equal(t.ops[4]->level, READ_SESSION);
    assert_int_equal(t.ops[4]->min_index, 43);
    unsigned shard = t.ops[4]->shard;
    complete_at(4, 50);
    feed("AUTH other x\r\nGET k\r\n");
    assert_int_not_equal(t.ops[5]->shard, shard);
    assert_int_equal(t.ops[5]->min_index, 0); /* indexes of another shard say nothing */
    complete_at(5, 9);
    feed("AUTH default x\r\nGET k\r\n");
    assert_int_equal(t.ops[6]->min_index, 50);
}

TEST_WITH(session_reads_wait_for_writes, setup, session_fixture_end) {
    feed("CONSISTENCY SESSION\r\nSET k v\r\nSET k w\r\nGET k\r\nGET k\r\n");
    assert_int_equal(t.n_ops, 2);
    complete_at(1, 12);
    assert_false(session_needs_resume(t.session));
    complete_at(0, 11);
    assert_true(session_needs_resume(t.session));
    session_resume(t.session);
    assert_int_equal(t.n_ops, 4);
    assert_int_equal(t.ops[2]->min_index, 12);
    assert_int_equal(t.ops[3]->min_index, 12);
    /* An eventual read need not. */
    complete_at(2, 12);
    complete_at(3, 12);
    feed("READONLY\r\nSET k x\r\nGET k\r\n");
    assert_int_equal(t.n_ops, 6);
}

TEST_WITH(level_changes_when_all_is_done, setup, session_fixture_end) {
    feed("GET k\r\nCONSISTENCY SESSION\r\nGET k\r\n");
    assert_int_equal(t.n_ops, 1);
    complete_at(0, 77);
    session_resume(t.session);
    assert_int_equal(t.n_ops, 2);
    assert_int_equal(t.ops[1]->min_index, 77);
}

TEST_WITH(token_carries_over, setup, session_fixture_end) {
    char command[128];
    feed("SET k v\r\nTOKEN\r\n");
    assert_string_equal(sent_by(t.session), "");
    complete_at(0, 1234);
    session_resume(t.session);
    const char *reply = sent_by(t.session);
    const char *token = strstr(reply, "\r\n");
    token = strstr(token + 2, "\r\n"); /* +OK, $length, token */
    assert_non_null(token);
    snprintf(command, sizeof command, "CONSISTENCY SESSION %.38s\r\nGET k\r\n", token + 2);
    session_free(t.session);
    t.session = open_session();
    feed(command);
    assert_string_equal(sent_by(t.session), "+OK\r\n");
    assert_int_equal(t.ops[1]->level, READ_SESSION);
    assert_int_equal(t.ops[1]->min_index, 1234);
    complete_at(1, 1300);
    feed(command); /* an older token does not lower it */
    assert_int_equal(t.ops[2]->min_index, 1300);
    complete_at(2, 1300);
    (void)sent_by(t.session);
    feed("AUTH other x\r\n");
    feed(command);
    reply = sent_by(t.session);
    assert_non_null(strstr(reply, "-BADTOKEN this session token belongs to shard "));
}
