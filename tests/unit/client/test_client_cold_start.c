/* A new client gets past seeds and tokens that do not work. */
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/test.h"

enum { LONG_MS = 600000 };

static void open_patient_client(struct fixture *fixture, const char *seeds) {
    ikv_options *options = ikv_options_new();
    ikv_options_set_number(options, IKV_OPTION_CONNECT_TIMEOUT_MS, LONG_MS);
    ikv_options_set_number(options, IKV_OPTION_STALL_MS, LONG_MS);
    ikv_options_set_number(options, IKV_OPTION_THREAD, 0);
    assert_int_equal(ikv_open(seeds, options, &fixture->client, NULL, 0), IKV_OK);
    ikv_options_free(options);
    assert_int_equal(
        ikv_project_open(fixture->client, "p", "valid", IKV_LINEARIZABLE, 0, &fixture->project),
        IKV_OK);
}

static enum fake_action stall(struct fake_server *server, struct fake_command *command) {
    (void)server;
    (void)command;
    return FAKE_STALL;
}

static enum fake_action check_token(struct fake_server *server, struct fake_command *command) {
    (void)server;
    if (fake_is(command, "CLUSTER") && command->project[0] == '\0') {
        return fake_say(command, "-NOAUTH authentication required\r\n");
    }
    return fake_is(command, "AUTH") && strcmp(command->argv[2], "valid") != 0
               ? fake_say(command, "-WRONGPASS invalid token\r\n")
               : FAKE_DEFAULT;
}

TEST(a_revoked_token_and_a_frozen_seed_do_not_hold_up_a_valid_token) {
    struct fixture fixture = {.n = 2};
    int refused = IKV_ERR_AUTH;
    char seeds[80];
    ikv_project *revoked;
    fake_start(&fixture.servers[0], stall, NULL);
    fake_start(&fixture.servers[1], check_token, NULL);
    snprintf(seeds, sizeof seeds, "%s,%s", fixture.servers[0].seed, fixture.servers[1].seed);
    open_patient_client(&fixture, seeds);
    assert_int_equal(ikv_project_open(fixture.client, "q", "old", IKV_LINEARIZABLE, 0, &revoked),
                     IKV_OK);
    assert_int_equal(ikv_clear_async(revoked, 30000, count_answer, &refused), IKV_OK);
    assert_int_equal(set(&fixture, 30000), IKV_OK);
    ikv_project_close(revoked);
    stop(&fixture);
}

/* Until it holds a read, this node knows only itself, and no leader. */
static enum fake_action act_isolated(struct fake_server *server, struct fake_command *command) {
    const struct fake_server *leader = server->data;
    if (fake_is(command, "GET")) {
        memcpy(server->topology, leader->topology, sizeof server->topology);
        return FAKE_STALL;
    }
    return FAKE_DEFAULT;
}

TEST(a_read_leaves_an_isolated_node_once_a_leader_is_known) {
    struct fixture fixture = {.n = 2};
    struct fake_server *isolated = &fixture.servers[0];
    fake_start(&fixture.servers[1], NULL, NULL);
    fake_bind(isolated);
    fake_name_each_other(isolated, 1);
    isolated->topology[strlen(isolated->topology) - strlen("1\r\n")] = '0';
    fake_serve(isolated, act_isolated, &fixture.servers[1]);
    open_patient_client(&fixture, isolated->seed);
    assert_int_equal(get(&fixture, 30000), IKV_OK);
    assert_int_equal(fake_count(isolated, " GET "), 1);
    stop(&fixture);
}

TEST(the_first_write_fails_once_all_nodes_are_down) {
    struct fixture fixture = {0};
    start(&fixture, NULL, NULL);
    assert_int_equal(get(&fixture, 30000), IKV_OK);
    fake_stop(&fixture.servers[0]);
    fixture.n = 0;
    assert_int_equal(get(&fixture, 30000), IKV_ERR_UNREACHABLE);
    assert_int_equal(set(&fixture, 30000), IKV_ERR_UNREACHABLE);
    stop(&fixture);
}
