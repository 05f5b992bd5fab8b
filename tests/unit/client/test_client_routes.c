/* Where the client library sends what: to the leader of each project's shard, over connections that
 * have shown the right tokens, and to others when nodes say so or fall silent. */
#include "client/src/request.h"
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/client/frozen_clock.h"
#include "tests/unit/test.h"

#include <poll.h>

static enum fake_action refuse_tokens(struct fake_server *server, struct fake_command *command) {
    (void)server;
    if (fake_is(command, "AUTH") && strcmp(command->argv[2], "right") != 0) {
        return fake_say(command, "-WRONGPASS invalid token\r\n");
    }
    if (fake_is2(command, "PROJECT", "USE") && strcmp(command->argv[2], "closed") == 0) {
        return fake_say(command, "-NOAUTH project needs a token\r\n");
    }
    return FAKE_DEFAULT;
}

static void assert_get(ikv_client *client, const char *name, const char *token, int expected) {
    ikv_project *project = NULL;
    assert_int_equal(ikv_project_open(client, name, token, IKV_LINEARIZABLE, 0, &project), IKV_OK);
    assert_int_equal(ikv_get(project, ikv_text(name), 5000, NULL), expected);
    assert_int_equal(ikv_set(project, ikv_text(name), ikv_text("x"), NULL, 5000, NULL), expected);
    ikv_project_close(project);
}

TEST(refused_projects_leave_no_trace) {
    struct fixture fixture;
    start(&fixture, refuse_tokens, NULL);
    for (int i = 0; i < 3; i++) {
        assert_get(fixture.client, "open", NULL, IKV_OK);
        assert_get(fixture.client, "mine", "right", IKV_OK);
        assert_get(fixture.client, "other", "wrong", IKV_ERR_AUTH);
        assert_get(fixture.client, "closed", NULL, IKV_ERR_AUTH);
    }
    struct fake_server *server = &fixture.servers[0];
    assert_int_equal(fake_count(server, "GET other"), 0);
    assert_int_equal(fake_count(server, "SET other"), 0);
    assert_int_equal(fake_count(server, "GET closed"), 0);
    assert_int_equal(fake_count(server, "[mine] GET mine"), 3);
    assert_int_equal(fake_count(server, "SET mine"), 3);
    assert_int_equal(fake_count(server, "[open] GET open"), 3);
    stop(&fixture);
}

/* Two tokens for one project take turns; each request is carried out under its own. */
static enum fake_action note_token(struct fake_server *server, struct fake_command *command) {
    char *last = server->data;
    if (fake_is(command, "AUTH")) {
        snprintf(last, 16, "%s", command->argv[2]);
    } else if (fake_is(command, "GET") && strcmp(last, command->argv[1]) != 0) {
        return fake_say(command, "-ERR under another token\r\n");
    }
    return FAKE_DEFAULT;
}

TEST(two_tokens_of_a_project) {
    struct fixture fixture;
    char last[16] = "";
    const char *tokens[] = {"one", "two"};
    ikv_project *projects[2];
    int expected = IKV_OK;
    start(&fixture, note_token, last);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(ikv_project_open(fixture.client, "shared", tokens[i], IKV_LINEARIZABLE, 0,
                                          &projects[i]),
                         IKV_OK);
    }
    atomic_store(&answers, 0);
    for (int i = 0; i < 200; i++) {
        int which = (i / 3) % 2;
        assert_int_equal(
            ikv_get_async(projects[which], ikv_text(tokens[which]), 20000, count_answer, &expected),
            IKV_OK);
    }
    wait_for_answers(200);
    ikv_project_close(projects[0]);
    ikv_project_close(projects[1]);
    stop(&fixture);
}

/* More tokens than a node remembers for a connection. */
static enum fake_action limit_tokens(struct fake_server *server, struct fake_command *command) {
    unsigned *shown = server->data;
    if (fake_is(command, "RESET")) {
        *shown = 0;
        return fake_say(command, "+RESET\r\n");
    }
    if (fake_is(command, "AUTH") && ++*shown > 1024) {
        return fake_say(command, "-TOOBIG tokens of 1024 projects\r\n");
    }
    return FAKE_DEFAULT;
}

TEST(many_tokens) {
    struct fixture fixture;
    unsigned shown = 0;
    start(&fixture, limit_tokens, &shown);
    for (int i = 0; i < 2300; i++) {
        char name[16];
        ikv_project *project = NULL;
        snprintf(name, sizeof name, "n%d", i);
        assert_int_equal(
            ikv_project_open(fixture.client, name, "token", IKV_LINEARIZABLE, 0, &project), IKV_OK);
        assert_int_equal(ikv_get(project, ikv_text("k"), 10000, NULL), IKV_OK);
        ikv_project_close(project);
    }
    assert_int_equal(fake_count(&fixture.servers[0], "RESET"), 2);
    stop(&fixture);
}

TEST(commands_reach_their_projects) {
    enum { PROJECTS = 20, ROUNDS = 50 };
    struct fixture fixture;
    ikv_project *projects[PROJECTS];
    int expected = IKV_OK;
    start(&fixture, NULL, NULL);
    for (int i = 0; i < PROJECTS; i++) {
        char name[16];
        snprintf(name, sizeof name, "p%d.", i);
        assert_int_equal(ikv_project_open(fixture.client, name, i % 2 == 0 ? "token" : NULL,
                                          IKV_LINEARIZABLE, 0, &projects[i]),
                         IKV_OK);
    }
    atomic_store(&answers, 0);
    for (int i = 0; i < PROJECTS * ROUNDS; i++) {
        ikv_project *project = projects[(i * 7) % PROJECTS];
        ikv_bytes key = ikv_text(ikv_project_name(project));
        assert_int_equal(ikv_get_async(project, key, 20000, count_answer, &expected), IKV_OK);
        assert_int_equal(
            ikv_set_async(project, key, ikv_text("x"), NULL, 20000, count_answer, &expected),
            IKV_OK);
    }
    wait_for_answers(2 * PROJECTS * ROUNDS);
    for (int i = 0; i < PROJECTS; i++) {
        char line[64];
        snprintf(line, sizeof line, "[p%d.] GET p%d.\n", i, i);
        assert_int_equal(fake_count(&fixture.servers[0], line), ROUNDS);
        snprintf(line, sizeof line, " SET p%d. x\n", i);
        assert_int_equal(fake_count(&fixture.servers[0], line), ROUNDS);
        ikv_project_close(projects[i]);
    }
    char *log = fake_take_log(&fixture.servers[0]);
    for (char *line = strtok(log, "\n"); line != NULL; line = strtok(NULL, "\n")) {
        char project[16];
        char key[16];
        const char *at = strstr(line, " SET ");
        if (at != NULL && sscanf(line, "%*u [%15[^]]]", project) == 1) {
            assert_int_equal(sscanf(at, " SET %15s", key), 1);
            assert_string_equal(project, key);
        }
    }
    free(log);
    stop(&fixture);
}

/* --- several nodes --------------------------------------------------------------------------- */

static void start_servers(struct fixture *fixture, fake_handler handler, void *data) {
    fixture->n = 3;
    for (unsigned i = 0; i < 3; i++) {
        fake_bind(&fixture->servers[i]);
    }
    fake_name_each_other(fixture->servers, 3);
    for (unsigned i = 0; i < 3; i++) {
        fake_serve(&fixture->servers[i], handler, data);
    }
}

static void start_cluster(struct fixture *fixture, fake_handler handler, void *data) {
    start_servers(fixture, handler, data);
    open_client(fixture, NULL);
}

/* A project of each shard goes to its leader, though only one node was named. */
TEST(each_shard_has_its_leader) {
    struct fixture fixture;
    start_cluster(&fixture, NULL, NULL);
    unsigned seen[3] = {0};
    for (int i = 0; i < 30; i++) {
        char name[16];
        snprintf(name, sizeof name, "name%d", i);
        assert_get(fixture.client, name, NULL, IKV_OK);
    }
    for (unsigned i = 0; i < 3; i++) {
        seen[i] = fake_count(&fixture.servers[i], " GET name");
        assert_true(seen[i] > 0);
    }
    assert_int_equal(seen[0] + seen[1] + seen[2], 30);
    stop(&fixture);
}

/* The kernel completes connections to node 2, which answers nothing until the end of the test. */
TEST(requests_do_not_wait_for_a_leader_that_has_failed_to_connect) {
    enum { CONNECT_TIMEOUT_MS = 3500, CALL_TIMEOUT_MS = 2500 };
    struct fixture fixture = {.n = 3};
    ikv_project *project = NULL;
    char name[16];
    for (unsigned i = 0; i < 3; i++) {
        fake_bind(&fixture.servers[i]);
    }
    fake_name_each_other(fixture.servers, 3);
    fake_serve(&fixture.servers[0], NULL, NULL);
    fake_serve(&fixture.servers[2], NULL, NULL);
    assert_int_equal(listen(fixture.servers[1].listener, 16), 0);
    ikv_options *options = quick_options();
    ikv_options_set_number(options, IKV_OPTION_CONNECT_TIMEOUT_MS, CONNECT_TIMEOUT_MS);
    open_client(&fixture, options);

    /* Only the first call for one of node 2's shards waits for the connection attempt. */
    for (unsigned round = 0; round < 3; round++) {
        for (unsigned i = 0; i < 30; i++) {
            uint32_t timeout_ms = round == 0 ? 20000 : CALL_TIMEOUT_MS;
            snprintf(name, sizeof name, "name%u", i);
            assert_int_equal(
                ikv_project_open(fixture.client, name, NULL, IKV_LINEARIZABLE, 0, &project),
                IKV_OK);
            assert_int_equal(ikv_get(project, ikv_text(name), timeout_ms, NULL), IKV_OK);
            ikv_project_close(project);
        }
        usleep(200000); /* The backoff ends. */
    }

    fake_serve(&fixture.servers[1], NULL, NULL);
    uint64_t deadline_ms = now_ms() + 20000;
    for (unsigned i = 0; fake_count(&fixture.servers[1], " GET name") == 0; i++) {
        assert_true(now_ms() < deadline_ms);
        snprintf(name, sizeof name, "name%u", i % 30);
        assert_get(fixture.client, name, NULL, IKV_OK);
    }
    stop(&fixture);
}

/* All slots of shard 0 and of shard 1 have gone to children that node 3 leads. */
TEST(children_have_leaders_of_their_own) {
    static const char splits[] = "$6\r\nsplits\r\n*2\r\n*4\r\n:0\r\n:0\r\n:16383\r\n:3\r\n"
                                 "*4\r\n:1\r\n:0\r\n:16383\r\n:3\r\n";
    struct fixture fixture = {.n = 3};
    for (unsigned i = 0; i < 3; i++) {
        fake_bind(&fixture.servers[i]);
    }
    fake_name_each_other(fixture.servers, 3);
    for (unsigned i = 0; i < 3; i++) {
        char *topology = fixture.servers[i].topology;
        topology[2] = '2'; /* of "*10" */
        memcpy(topology + strlen(topology), splits, sizeof splits);
        fake_serve(&fixture.servers[i], NULL, NULL);
    }
    open_client(&fixture, NULL);
    for (int i = 0; i < 30; i++) {
        char name[16];
        snprintf(name, sizeof name, "name%d", i);
        assert_get(fixture.client, name, NULL, IKV_OK);
    }
    assert_int_equal(fake_count(&fixture.servers[2], " GET name"), 30);
    assert_int_equal(fake_count(&fixture.servers[2], "ONCE OPEN"), 3);
    stop(&fixture);
}

/* The node that the topology names as leader sends everything to node 3. */
static enum fake_action move_to_third(struct fake_server *server, struct fake_command *command) {
    struct fake_server *third = server->data;
    if (server == third || (!fake_is(command, "GET") && !fake_is(command, "SET"))) {
        return FAKE_DEFAULT;
    }
    snprintf(command->reply, sizeof command->reply, "-MOVED 1 127.0.0.1:%u\r\n", third->port);
    return FAKE_REPLY;
}

TEST(follows_moves) {
    struct fixture fixture;
    start_cluster(&fixture, move_to_third, &fixture.servers[2]);
    for (int i = 0; i < 10; i++) {
        assert_int_equal(get(&fixture, 5000), IKV_OK);
        assert_int_equal(set(&fixture, 5000), IKV_OK);
    }
    assert_int_equal(fake_count(&fixture.servers[2], "GET key"), 10);
    stop(&fixture);
}

/* Nodes that do not agree about the leader: the request still ends by its deadline. */
static enum fake_action move_round(struct fake_server *server, struct fake_command *command) {
    struct fake_server *servers = server->data;
    unsigned next = (unsigned)(server - servers + 1) % 3;
    if (!fake_is(command, "GET")) {
        return FAKE_DEFAULT;
    }
    snprintf(command->reply, sizeof command->reply, "-MOVED 1 127.0.0.1:%u\r\n",
             servers[next].port);
    return FAKE_REPLY;
}

static unsigned count_redirects(const ikv_client *client) {
    unsigned n = 0;
    for (struct list_node *at = client->active_requests.next; at != &client->active_requests;
         at = at->next) {
        n += LIST_ENTRY(at, struct request, active_link)->redirects;
    }
    return n;
}

static void dispatch(ikv_client *client) {
    struct pollfd ready = {.fd = ikv_descriptor(client), .events = POLLIN};
    (void)poll(&ready, 1, 1);
    assert_int_equal(ikv_dispatch(client), IKV_OK);
}

/* A deadline that passes while an attempt is in flight yields IKV_ERR_TIMEOUT instead, so the clock
 * advances only between attempts. */
TEST(moves_without_end) {
    enum { TIMEOUT_MS = 180, PAUSE_MS = 16, REDIRECTS = 8 };
    struct fixture fixture;
    int expected = IKV_ERR_NO_LEADER;
    ikv_options *options = quick_options();
    ikv_options_set_number(options, IKV_OPTION_THREAD, 0);
    start_servers(&fixture, move_round, fixture.servers);
    frozen_ms = now_ms();
    open_client(&fixture, options);
    atomic_store(&answers, 0);
    assert_int_equal(
        ikv_get_async(fixture.project, ikv_text("key"), TIMEOUT_MS, count_answer, &expected),
        IKV_OK);
    for (unsigned seen = 0; seen < REDIRECTS; seen = count_redirects(fixture.client)) {
        frozen_ms += PAUSE_MS;
        while (count_redirects(fixture.client) == seen) {
            dispatch(fixture.client);
            assert_int_equal(atomic_load(&answers), 0);
        }
    }
    frozen_ms += TIMEOUT_MS;
    dispatch(fixture.client);
    assert_int_equal(atomic_load(&answers), 1);
    assert_true(fake_count(&fixture.servers[0], "REDIRECT OFF") > 0);
    stop(&fixture);
    frozen_ms = 0;
}

static enum fake_action too_old(struct fake_server *server, struct fake_command *command) {
    bool *refuses = server->data;
    bool eventual = fake_is(command, "GET") && *refuses && command->argc == 2;
    /* Only the connection at level eventual is refused: it has said so before. */
    char line[64];
    snprintf(line, sizeof line, "%u [] CONSISTENCY EVENTUAL", command->connection);
    char with_project[64];
    snprintf(with_project, sizeof with_project, "%u [p] CONSISTENCY EVENTUAL", command->connection);
    if (eventual && (fake_count(server, line) > 0 || fake_count(server, with_project) > 0)) {
        return fake_say(command, "-STALE 9 s old; the limit is 1 s\r\n");
    }
    return FAKE_DEFAULT;
}

TEST(stale_replica) {
    struct fixture fixture;
    bool refuses = true;
    ikv_project *project = NULL;
    start_cluster(&fixture, too_old, &refuses);
    assert_int_equal(ikv_project_open(fixture.client, "p", NULL, IKV_EVENTUAL, 1000, &project),
                     IKV_OK);
    assert_int_equal(ikv_get(project, ikv_text("key"), 5000, NULL), IKV_OK);
    unsigned gets = 0;
    unsigned levels = 0;
    for (unsigned i = 0; i < 3; i++) {
        gets += fake_count(&fixture.servers[i], "GET key");
        levels += fake_count(&fixture.servers[i], "CONSISTENCY EVENTUAL MAXSTALE 1000");
    }
    assert_int_equal(gets, 2); /* the nearest replica, then the leader */
    assert_int_equal(levels, 1);
    ikv_project_close(project);
    stop(&fixture);
}

/* A session over a new connection reads at the leader first. */
TEST(session_goes_on) {
    struct fixture fixture = {.n = 1};
    ikv_project *project = NULL;
    start(&fixture, NULL, NULL);
    struct fake_server *server = &fixture.servers[0];
    assert_int_equal(ikv_project_open(fixture.client, "p", NULL, IKV_SESSION, 0, &project), IKV_OK);
    assert_int_equal(ikv_get(project, ikv_text("one"), 5000, NULL), IKV_OK);
    assert_int_equal(fake_count(server, "CONSISTENCY LINEARIZABLE"), 0);
    assert_int_equal(fake_count(server, "CONSISTENCY SESSION"), 1);
    atomic_store(&server->closes_all, true);
    while (atomic_load(&server->closes_all)) {
        usleep(1000);
    }
    assert_int_equal(ikv_get(project, ikv_text("two"), 5000, NULL), IKV_OK);
    assert_int_equal(ikv_get(project, ikv_text("three"), 5000, NULL), IKV_OK);
    char *log = fake_take_log(server);
    const char *strict = strstr(log, "CONSISTENCY LINEARIZABLE");
    const char *primed = strict != NULL ? strstr(strict, "EXISTS") : NULL;
    const char *session = primed != NULL ? strstr(primed, "CONSISTENCY SESSION") : NULL;
    assert_true(session != NULL && strstr(session, "GET two") != NULL);
    free(log);
    assert_int_equal(fake_count(server, "CONSISTENCY LINEARIZABLE"), 1);
    ikv_project_close(project);
    /* Of the same shard, unless that has split meanwhile. */
    assert_int_equal(ikv_project_open(fixture.client, "q", NULL, IKV_SESSION, 0, &project), IKV_OK);
    assert_int_equal(ikv_get(project, ikv_text("four"), 5000, NULL), IKV_OK);
    assert_int_equal(fake_count(server, "[q] EXISTS"), 1);
    ikv_project_close(project);
    stop(&fixture);
}

/* A node that falls silent with answers owed: it is probed, given up, and the others take over. */
static enum fake_action silent_second(struct fake_server *server, struct fake_command *command) {
    atomic_bool *silent = server->data;
    (void)command;
    return server->port % 2 == 0 && atomic_load(silent) ? FAKE_STALL : FAKE_DEFAULT;
}

TEST(silent_node) {
    struct fixture fixture;
    atomic_bool silent = false;
    start_cluster(&fixture, silent_second, &silent);
    /* The silent ones: with even ports. The third is there in any case, or the test is empty. */
    for (int i = 0; i < 12; i++) {
        char name[16];
        snprintf(name, sizeof name, "name%d", i);
        assert_get(fixture.client, name, NULL, IKV_OK);
    }
    bool any_awake = false;
    for (unsigned i = 0; i < 3; i++) {
        any_awake |= fixture.servers[i].port % 2 == 1;
    }
    atomic_store(&silent, true);
    for (int i = 0; i < 12 && any_awake; i++) {
        char name[16];
        ikv_project *project = NULL;
        snprintf(name, sizeof name, "name%d", i);
        assert_int_equal(
            ikv_project_open(fixture.client, name, NULL, IKV_LINEARIZABLE, 0, &project), IKV_OK);
        assert_int_equal(ikv_get(project, ikv_text(name), 20000, NULL), IKV_OK);
        ikv_project_close(project);
    }
    stop(&fixture);
}

TEST(topology) {
    struct fixture fixture;
    ikv_reply *reply = NULL;
    start_cluster(&fixture, NULL, NULL);
    assert_int_equal(ikv_topology(fixture.client, 5000, &reply), IKV_OK);
    const ikv_value *value = ikv_reply_value(reply);
    assert_int_equal(value->size, 4);
    assert_string_equal(value->elements[0].data, "fake");
    assert_int_equal(value->elements[1].integer, 3);
    assert_int_equal(value->elements[2].size, 3);
    assert_string_equal(value->elements[2].elements[2].elements[1].data, fixture.servers[2].seed);
    assert_int_equal(value->elements[3].elements[2].integer, 3);
    ikv_reply_free(reply);
    assert_int_equal(ikv_node_command(fixture.client, fixture.servers[1].seed, 1,
                                      (ikv_bytes[]){ikv_text("INFO")}, 5000, NULL),
                     IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[1], "INFO"), 1);
    stop(&fixture);
}

static int run_on_node(struct fixture *fixture, const char *name) {
    return ikv_node_command(fixture->client, NULL, 1, (ikv_bytes[]){ikv_text(name)}, 5000, NULL);
}

static enum fake_action require_login(struct fake_server *server, struct fake_command *command) {
    (void)server;
    return command->project[0] == '\0' && !fake_is(command, "AUTH")
               ? fake_say(command, "-NOAUTH authentication required\r\n")
               : FAKE_DEFAULT;
}

/* The fake server has no lanes, so the topology query leaves its connection in the project. */
TEST(a_node_command_does_not_act_on_the_project_of_a_token) {
    struct fixture fixture;
    start(&fixture, require_login, NULL);
    assert_get(fixture.client, "mine", "right", IKV_OK);
    assert_int_equal(run_on_node(&fixture, "FLUSHDB"), IKV_ERR_AUTH);
    assert_int_equal(run_on_node(&fixture, "INFO"), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "FLUSHDB"), 0);
    stop(&fixture);
}

TEST(a_node_command_leaves_the_project_if_no_login_is_required) {
    struct fixture fixture;
    start(&fixture, NULL, NULL);
    assert_get(fixture.client, "mine", "right", IKV_OK);
    assert_int_equal(run_on_node(&fixture, "FLUSHDB"), IKV_OK);
    assert_int_equal(run_on_node(&fixture, "DBSIZE"), IKV_OK);
    assert_int_equal(fake_count(&fixture.servers[0], "[] FLUSHDB"), 1);
    assert_int_equal(fake_count(&fixture.servers[0], "RESET"), 1);
    stop(&fixture);
}
