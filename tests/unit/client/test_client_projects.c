/* Without lanes, projects share one pipeline, which must never run a request in the wrong project.
 */
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/test.h"

enum { REQUESTS = 300 };

struct model {
    atomic_bool refuses_q;
    bool is_slow; /* Each reply then arrives alone. */
};

static enum fake_action serve(struct fake_server *server, struct fake_command *command) {
    struct model *model = server->data;
    if (model->is_slow) {
        usleep(5000);
    }
    if (fake_is2(command, "PROJECT", "USE") && strcmp(command->argv[2], "q") == 0 &&
        atomic_load(&model->refuses_q)) {
        return fake_say(command, "-ERR max number of clients reached\r\n");
    }
    if (fake_is(command, "GET")) {
        snprintf(command->reply, sizeof command->reply, "+%s %s\r\n", command->project,
                 command->argv[1]);
        return FAKE_REPLY;
    }
    return FAKE_DEFAULT;
}

struct tenant {
    ikv_project *project;
    unsigned submitted;
    unsigned answered;
};

static void check_order(void *data, ikv_reply *reply) {
    struct tenant *tenant = data;
    char expected[64];
    snprintf(expected, sizeof expected, "%s %u", ikv_project_name(tenant->project),
             tenant->answered++);
    assert_int_equal(ikv_reply_error(reply), IKV_OK);
    assert_string_equal(ikv_reply_value(reply)->data, expected);
    atomic_fetch_add(&answers, 1);
}

static ikv_project *open_q(const struct fixture *fixture) {
    ikv_project *project;
    assert_int_equal(ikv_project_open(fixture->client, "q", NULL, IKV_LINEARIZABLE, 0, &project),
                     IKV_OK);
    return project;
}

static void submit(struct tenant *tenant) {
    char key[16];
    snprintf(key, sizeof key, "%u", tenant->submitted++);
    assert_int_equal(ikv_get_async(tenant->project, ikv_text(key), 30000, check_order, tenant),
                     IKV_OK);
}

TEST(requests_of_a_project_share_the_round_trip_of_a_switch) {
    struct model model = {0};
    struct fixture fixture;
    start(&fixture, serve, &model);
    atomic_store(&answers, 0);
    struct tenant tenants[] = {{.project = fixture.project}, {.project = open_q(&fixture)}};
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(ikv_get(tenants[i % 2].project, ikv_text("key"), 30000, NULL), IKV_OK);
    }
    unsigned before = fake_count(&fixture.servers[0], "PROJECT USE");
    ikv_cork(fixture.client);
    for (unsigned i = 0; i < REQUESTS; i++) {
        submit(&tenants[i % 2]);
    }
    ikv_uncork(fixture.client);
    wait_for_answers(REQUESTS);
    unsigned switches = fake_count(&fixture.servers[0], "PROJECT USE") - before;
    assert_true(switches < REQUESTS / 4);
    ikv_project_close(tenants[1].project);
    stop(&fixture);
}

TEST(requests_keep_their_order_during_a_switch) {
    enum { COUNT = 40 };
    struct model model = {.is_slow = true};
    struct fixture fixture;
    start(&fixture, serve, &model);
    atomic_store(&answers, 0);
    struct tenant first = {.project = fixture.project}, second = {.project = open_q(&fixture)};
    assert_int_equal(ikv_get(first.project, ikv_text("key"), 30000, NULL), IKV_OK);
    submit(&second);
    for (unsigned i = 1; i < COUNT; i++) {
        submit(&first);
        usleep(1000);
    }
    wait_for_answers(COUNT);
    ikv_project_close(second.project);
    stop(&fixture);
}

TEST(nothing_follows_a_switch_that_an_earlier_server_refuses) {
    struct model model = {0};
    struct fixture fixture;
    start(&fixture, serve, &model);
    ikv_project *limited = open_q(&fixture);
    assert_int_equal(ikv_set(limited, ikv_text("k"), ikv_text("v"), NULL, 30000, NULL), IKV_OK);
    assert_int_equal(set(&fixture, 30000), IKV_OK);
    atomic_store(&model.refuses_q, true);
    assert_int_equal(ikv_clear(limited, 30000), IKV_ERR_REFUSED);
    assert_int_equal(set(&fixture, 30000), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "FLUSHDB"), 0);
    ikv_project_close(limited);
    stop(&fixture);
}

TEST(a_project_that_cannot_open_an_idempotency_session_fails_alone) {
    struct model model = {.refuses_q = true};
    int refused = IKV_ERR_REFUSED, ok = IKV_OK;
    struct fixture fixture;
    start(&fixture, serve, &model);
    ikv_project *limited = open_q(&fixture);
    assert_int_equal(ikv_get(fixture.project, ikv_text("key"), 30000, NULL), IKV_OK);
    atomic_store(&answers, 0);
    ikv_cork(fixture.client);
    assert_int_equal(ikv_clear_async(limited, 30000, count_answer, &refused), IKV_OK);
    assert_int_equal(ikv_clear_async(fixture.project, 30000, count_answer, &ok), IKV_OK);
    ikv_uncork(fixture.client);
    wait_for_answers(2);
    ikv_project_close(limited);
    stop(&fixture);
}

TEST(one_project_cannot_use_up_the_limit_on_requests) {
    enum { LIMIT = 128 };
    int ok = IKV_OK;
    struct fixture fixture = {.n = 1};
    ikv_options *options = quick_options();
    ikv_options_set_number(options, IKV_OPTION_MAX_REQUESTS, LIMIT);
    ikv_options_set_number(options, IKV_OPTION_THREAD, 0);
    fake_start(&fixture.servers[0], NULL, NULL);
    open_client(&fixture, options);
    ikv_project *quiet = open_q(&fixture);
    atomic_store(&answers, 0);
    for (unsigned i = 0; i <= LIMIT; i++) {
        assert_int_equal(ikv_get_async(fixture.project, ikv_text("k"), 30000, count_answer, &ok),
                         i < LIMIT ? IKV_OK : IKV_ERR_BUSY);
    }
    assert_int_equal(ikv_get(quiet, ikv_text("k"), 30000, NULL), IKV_OK);
    while (atomic_load(&answers) < LIMIT) {
        assert_int_equal(ikv_dispatch(fixture.client), IKV_OK);
    }
    ikv_project_close(quiet);
    stop(&fixture);
}

static enum fake_action stall_q(struct fake_server *server, struct fake_command *command) {
    (void)server;
    return fake_is(command, "SET") && strcmp(command->project, "q") == 0 ? FAKE_STALL
                                                                         : FAKE_DEFAULT;
}

/* The large write has its own connection, and keeps the session's oldest sequence number in use. */
TEST(a_stalled_write_does_not_hold_back_the_writes_of_other_projects) {
    enum { WRITES = 61000, HOUR_MS = 3600000 };
    static const char large[300000];
    int ok = IKV_OK, unknown = IKV_ERR_UNKNOWN_OUTCOME;
    struct fixture fixture = {.n = 1};
    ikv_options *options = ikv_options_new();
    ikv_options_set_number(options, IKV_OPTION_STALL_MS, HOUR_MS);
    fake_start(&fixture.servers[0], stall_q, NULL);
    open_client(&fixture, options);
    ikv_project *stalled = open_q(&fixture);
    atomic_store(&answers, 0);
    ikv_set_async(stalled, ikv_text("k"), ikv_bytes_of(large, sizeof large), NULL, HOUR_MS,
                  count_answer, &unknown);
    for (unsigned i = 0; i < WRITES; i++) {
        assert_int_equal(ikv_clear_async(fixture.project, HOUR_MS, count_answer, &ok), IKV_OK);
    }
    wait_for_answers(WRITES);
    ikv_project_close(stalled);
    stop(&fixture);
}
