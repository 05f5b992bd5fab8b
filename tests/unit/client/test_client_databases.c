/* Handles for different databases share connections, which must never run a request in the wrong
 * database. */
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/test.h"

/* GET returns the connection's database. A server without `data` has only database 0. */
static enum fake_action track_database(struct fake_server *server, struct fake_command *command) {
    long *databases = server->data;
    if (fake_is(command, "SELECT") && databases != NULL) {
        databases[command->connection] = strtol(command->argv[1], NULL, 10);
    } else if (fake_is(command, "SELECT") && !fake_is2(command, "SELECT", "0")) {
        return fake_say(command, "-ERR DB index is out of range\r\n");
    } else if (fake_is(command, "GET") && databases != NULL) {
        snprintf(command->reply, sizeof command->reply, ":%ld\r\n", databases[command->connection]);
        return FAKE_REPLY;
    }
    return FAKE_DEFAULT;
}

static void check_database(void *expected, ikv_reply *reply) {
    assert_int_equal(ikv_reply_error(reply), IKV_OK);
    assert_int_equal(ikv_reply_value(reply)->integer, *(unsigned *)expected);
    atomic_fetch_add(&answers, 1);
}

TEST(interleaved_requests_use_the_database_of_their_handle) {
    enum { REQUESTS = 300 };
    unsigned numbers[] = {3, 0, 15, 15, 0};
    long databases[FAKE_CONNECTIONS] = {0};
    struct fixture fixture;
    ikv_project *other;
    start(&fixture, track_database, databases);
    assert_int_equal(ikv_project_open(fixture.client, "q", NULL, IKV_LINEARIZABLE, 0, &other),
                     IKV_OK);
    for (unsigned i = 0; i < REQUESTS; i++) {
        ikv_project *handle;
        unsigned *number = &numbers[i % 5];
        assert_int_equal(ikv_project_select(i % 3 == 0 ? other : fixture.project, *number, &handle),
                         IKV_OK);
        assert_int_equal(ikv_get_async(handle, ikv_text("key"), 30000, check_database, number),
                         IKV_OK);
        ikv_project_close(handle);
    }
    wait_for_answers(REQUESTS);
    ikv_project_close(other);
    stop(&fixture);
}

TEST(a_server_without_databases_never_receives_the_write) {
    struct fixture fixture;
    ikv_project *handle;
    start(&fixture, track_database, NULL);
    assert_int_equal(set(&fixture, 30000), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "SELECT"), 0);
    assert_int_equal(ikv_project_select(fixture.project, 16, &handle), IKV_ERR_INVALID);
    assert_int_equal(ikv_project_select(fixture.project, 1, &handle), IKV_OK);
    assert_int_equal(ikv_clear(handle, 30000), IKV_ERR_REFUSED);
    assert_non_null(strstr(ikv_last_message(), "DB index"));
    assert_int_equal(set(&fixture, 30000), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "FLUSHDB"), 0);
    ikv_project_close(handle);
    stop(&fixture);
}

static int run_words(struct fixture *fixture, const char *text) {
    ikv_bytes argv[16];
    size_t argc = 0;
    for (struct slice rest = slice_of(text); rest.size > 0; argc++) {
        struct slice word = slice_cut(&rest, ' ');
        argv[argc] = ikv_bytes_of(word.data, word.size);
    }
    return ikv_command(fixture->project, argc, argv, 30000, NULL);
}

TEST(commands_that_would_disturb_a_shared_connection_are_refused) {
    struct fixture fixture;
    start(&fixture, NULL, NULL);
    assert_int_equal(run_words(&fixture, "SELECT 1"), IKV_ERR_INVALID);
    assert_int_equal(run_words(&fixture, "BQTAKE k 1"), IKV_ERR_INVALID);
    assert_int_equal(run_words(&fixture, "XREAD block 0 STREAMS k $"), IKV_ERR_INVALID);
    assert_int_equal(run_words(&fixture, "XREADGROUP GROUP streams c BLOCK 0 STREAMS k >"),
                     IKV_ERR_INVALID);
    assert_int_equal(run_words(&fixture, "XREADGROUP GROUP block block STREAMS block >"), IKV_OK);
    stop(&fixture);
}
