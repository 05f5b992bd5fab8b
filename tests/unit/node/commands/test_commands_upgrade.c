/* Commands whose feature level is not enabled, or not known yet. */
#include "node/machine/machine.h"
#include "node/sessions/level_wait.h"
#include "tests/unit/node/sessions/session_fixture.h"
#include "tests/unit/test.h"

static int setup(void **state) {
    (void)state;
    session_fixture_begin(session_fixture_limits(16), (struct session_port){0});
    t.status = (struct status){.level = MACHINE_LEVEL_2 - 1, .n_nodes = 3};
    return 0;
}

static void complete_reply(unsigned i, const char *text) {
    struct result result = {.kind = RESULT_REPLY};
    buffer_append(&result.data, text, strlen(text));
    complete(i, result);
}

TEST_WITH(browse_asks_the_leader_at_every_level, setup, session_fixture_end) {
    feed("BROWSE a\r\n");
    assert_int_equal(command_of(0).kind, COMMAND_BROWSE);
    assert_int_equal(t.ops[0]->level, READ_LINEARIZABLE);
}

TEST_WITH(what_has_no_older_words_is_refused, setup, session_fixture_end) {
    static const char *const texts[] = {"ATOMIC SUM n 1\r\n", "BROWSE a TO b\r\n",
                                        "BROWSE a VALUES\r\n"};
    t.status.level = MACHINE_LEVEL_3 - 1;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        feed(texts[i]);
        assert_non_null(strstr(sent(), " needs feature level 3, see CLUSTER LEVEL"));
    }
    assert_int_equal(t.n_ops, 0);
    t.status.level = MACHINE_LEVEL_3;
    feed("ATOMIC SUM n 1\r\n");
    assert_int_equal(command_of(0).kind, COMMAND_ATOMIC);
}

TEST_WITH(a_node_that_catches_up_refuses_nothing_for_good, setup, session_fixture_end) {
#define UNKNOWN "-NOLEADER this node does not know the cluster's feature level yet; try again\r\n"
    t.status.is_level_unsure = true;
    feed("PING\r\nATOMIC SUM n 1\r\nHGET h f\r\n");
    assert_string_equal(sent(), "+PONG\r\n");
    t.now_ms += 5000;
    level_wait_update(&t.host);
    resume();
    assert_string_equal(sent(), UNKNOWN UNKNOWN);
    assert_int_equal(t.n_ops, 0);
}

TEST_WITH(a_queued_command_waits_for_the_level, setup, session_fixture_end) {
    t.status.is_level_unsure = true;
    feed("MULTI\r\nHSET h f v\r\nEXEC\r\n");
    level_wait_update(&t.host);
    resume();
    assert_string_equal(sent(), "+OK\r\n");
    t.status.level = MACHINE_LEVEL_5;
    level_wait_update(&t.host);
    resume();
    assert_string_equal(sent(), "+QUEUED\r\n");
    assert_int_equal(command_of(0).kind, COMMAND_TRANSACTION);
}

TEST_WITH(a_new_cluster_runs_commands_at_its_final_level, setup, session_fixture_end) {
    t.status.is_level_unsure = t.host.is_level_rising = true;
    t.status.level_newest = MACHINE_LEVEL_6;
    feed("HSET h f v\r\n");
    for (t.status.level = MACHINE_LEVEL_5; t.status.level <= MACHINE_LEVEL_6; t.status.level++) {
        assert_int_equal(t.n_ops, 0);
        level_wait_update(&t.host);
        resume();
    }
    assert_int_equal(t.n_ops, 1);
}

TEST_WITH(script_flush_waits, setup, session_fixture_end) {
    feed("SCRIPT FLUSH\r\n");
    assert_int_equal(command_of(0).kind, COMMAND_DELETE_MATCHING);
    complete_integer(0, 0);
    resume();
    assert_int_equal(command_of(1).kind, COMMAND_EVAL); /* which waits */
    complete_reply(1, "-NOSCRIPT No matching script. Please use EVAL.\r\n");
    resume();
    assert_int_equal(command_of(2).kind, COMMAND_CLEAR);
    complete_ok(2);
    assert_string_equal(sent(), "+OK\r\n");

    feed("SCRIPT FLUSH\r\n");
    complete_integer(3, 0);
    resume();
    complete_error(4, ERROR_GENERIC, "scripts are available later");
    assert_string_equal(sent(), "-ERR scripts are available later\r\n");
    assert_int_equal(t.n_ops, 5);
}
