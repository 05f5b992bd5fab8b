/* Why a call failed, told after each one; and what is told at once instead of at the deadline. */
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/test.h"

enum { PATIENCE_MS = 20000 };

static enum fake_action answer(struct fake_server *server, struct fake_command *command) {
    (void)server;
    if (fake_is(command, "GET") || fake_is(command, "INCRBY")) {
        return fake_say(command, "$4\r\nword\r\n");
    }
    return fake_is(command, "SET") ? fake_say(command, "-NOPERM read only\r\n") : FAKE_DEFAULT;
}

TEST(the_last_call_says_why) {
    struct fixture fixture = {0};
    ikv_bytes multi[] = {ikv_text("MULTI")};
    int64_t sum = 1;
    start(&fixture, answer, NULL);
    assert_int_equal(set(&fixture, PATIENCE_MS), IKV_ERR_PERMISSION);
    assert_string_equal(ikv_last_message(), "NOPERM read only");
    assert_int_equal(get(&fixture, PATIENCE_MS), IKV_OK);
    assert_string_equal(ikv_last_message(), "");
    assert_int_equal(ikv_increment(fixture.project, ikv_text("key"), 1, PATIENCE_MS, &sum),
                     IKV_ERR_PROTOCOL);
    assert_non_null(strstr(ikv_last_message(), "reply has an unexpected type"));
    assert_int_equal(sum, 0);
    assert_int_equal(ikv_get(fixture.project, ikv_text(""), 0, NULL), IKV_ERR_INVALID);
    assert_string_equal(ikv_last_message(), "the key is empty");
    assert_int_equal(ikv_command(fixture.project, 1, multi, 0, NULL), IKV_ERR_INVALID);
    assert_non_null(strstr(ikv_last_message(), "changes the state of a connection"));
    ikv_project *project = NULL;
    assert_int_equal(ikv_project_open(fixture.client, "", NULL, IKV_LINEARIZABLE, 0, &project),
                     IKV_ERR_INVALID);
    assert_non_null(strstr(ikv_last_message(), "128 characters"));
    stop(&fixture);
    assert_string_equal(ikv_last_message(), "");
}

TEST(opening_says_why) {
    ikv_client *client = NULL;
    ikv_options *options = ikv_options_new();
    char message[256];
    assert_int_equal(ikv_open("a:b:c:0x", NULL, &client, message, sizeof message), IKV_OK);
    assert_int_equal(ikv_close(client), IKV_OK);
    assert_int_equal(ikv_open("host:0", NULL, &client, message, sizeof message), IKV_ERR_INVALID);
    assert_non_null(strstr(message, "HOST:PORT"));
    assert_string_equal(ikv_last_message(), message);
    assert_int_equal(ikv_options_set_number(options, IKV_OPTION_PROBE_MS, 1), IKV_ERR_INVALID);
    assert_non_null(strstr(ikv_last_message(), "IKV_OPTION_PROBE_MS must be from 50 to 600000"));
    ikv_options_free(options);
}

static int ping(const char *seeds, uint64_t *took_ms) {
    ikv_client *client = NULL;
    uint64_t before_ms = now_ms();
    assert_int_equal(ikv_open(seeds, NULL, &client, NULL, 0), IKV_OK);
    int error = ikv_ping(client, PATIENCE_MS, NULL);
    char *text = strdup(ikv_last_message());
    /* The next call need not wait either, nor one that has to know the cluster first. */
    assert_int_equal(ikv_ping(client, PATIENCE_MS, NULL), error);
    assert_string_equal(ikv_last_message(), text);
    assert_int_equal(ikv_topology(client, PATIENCE_MS, NULL), error);
    *took_ms = now_ms() - before_ms;
    free(text);
    assert_int_equal(ikv_close(client), IKV_OK);
    return error;
}

/* A name that no resolver is asked for, since it cannot be one. */
TEST(a_host_that_does_not_exist) {
    struct fake_server server;
    uint64_t took_ms = 0;
    assert_int_equal(ping("-none-", &took_ms), IKV_ERR_UNREACHABLE);
    assert_true(took_ms < PATIENCE_MS / 2);
    fake_start(&server, answer, NULL);
    char seeds[64];
    snprintf(seeds, sizeof seeds, "-none-,%s", server.seed);
    assert_int_equal(ping(seeds, &took_ms), IKV_OK);
    fake_stop(&server);
}

static enum fake_action refuse_login(struct fake_server *server, struct fake_command *command) {
    (void)server;
    return fake_is(command, "AUTH") ? fake_say(command, "-WRONGPASS no such secret\r\n")
                                    : FAKE_DEFAULT;
}

TEST(a_credential_that_is_refused) {
    struct fake_server server;
    char seeds[64];
    uint64_t took_ms = 0;
    fake_start(&server, refuse_login, NULL);
    snprintf(seeds, sizeof seeds, "redis://service:wrong@%s", server.seed);
    assert_int_equal(ping(seeds, &took_ms), IKV_ERR_AUTH);
    assert_true(took_ms < PATIENCE_MS / 2);
    fake_stop(&server);
}
