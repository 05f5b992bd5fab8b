/* Host names whose first address is silent, or whose lookups are slow. */
#include <netdb.h>

#include "client/src/node.h"
#include "tests/unit/client/client_fixture.h"
#include "tests/unit/test.h"

/* A lookup runs on a detached thread, which can outlive the test that started it. */
static _Atomic uint16_t ports[2];
static atomic_bool lookups_hang;
static atomic_bool has_one_address;

static struct sockaddr_in loopback(uint16_t port) {
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK), .sin_port = htons(port)};
}

int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints,
                       struct addrinfo **list);
void __wrap_freeaddrinfo(struct addrinfo *list);

int __wrap_getaddrinfo(const char *host, const char *port, const struct addrinfo *hints,
                       struct addrinfo **list) {
    (void)host;
    (void)port;
    if ((hints->ai_flags & AI_NUMERICHOST) != 0) {
        return EAI_NONAME;
    }
    while (atomic_load(&lookups_hang)) {
        usleep(1000);
    }
    struct answer {
        struct addrinfo list[2];
        struct sockaddr_in addresses[2];
    } *answer = calloc(1, sizeof *answer);
    *list = answer->list;
    for (unsigned i = 0; i < 2; i++) {
        answer->addresses[i] = loopback(ports[i]);
        (*list)[i] = (struct addrinfo){.ai_addr = (struct sockaddr *)&answer->addresses[i],
                                       .ai_addrlen = sizeof answer->addresses[i],
                                       .ai_next = i == 0 && !has_one_address ? *list + 1 : NULL};
    }
    return 0;
}

void __wrap_freeaddrinfo(struct addrinfo *list) {
    free(list);
}

/* The silent socket never accepts. The kernel completes handshakes until its backlog is full. */
static void connect_past_silent_address(int backlog) {
    struct fixture fixture = {.n = 1};
    struct sockaddr_in address = loopback(0);
    socklen_t size = sizeof address;
    struct sockaddr *first = (struct sockaddr *)&address;
    int silent = socket(AF_INET, SOCK_STREAM, 0), filler = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(silent, first, size), 0);
    assert_int_equal(listen(silent, backlog), 0);
    assert_int_equal(getsockname(silent, first, &size), 0);
    assert_int_equal(connect(filler, first, size), 0);

    fake_bind(&fixture.servers[0]);
    fake_serve(&fixture.servers[0], NULL, NULL);
    ports[0] = ntohs(address.sin_port);
    ports[1] = fixture.servers[0].port;
    snprintf(fixture.servers[0].seed, sizeof fixture.servers[0].seed, "kv.invalid:7101");
    open_client(&fixture, NULL);
    assert_int_equal(get(&fixture, 20000), IKV_OK);
    stop(&fixture);
    close(filler);
    close(silent);
}

TEST(an_address_that_drops_packets_is_skipped) {
    connect_past_silent_address(0);
}

TEST(an_address_that_connects_but_never_replies_is_skipped) {
    connect_past_silent_address(128);
}

/* Here even the addresses of nodes 2 and 3 need a lookup, and no call may wait for its timeout. */
TEST(a_connected_node_takes_over_from_a_slow_lookup) {
    enum { CONNECT_TIMEOUT_MS = 4000, CALL_TIMEOUT_MS = 3900 };
    struct fixture fixture = {.n = 3};
    for (unsigned i = 0; i < 3; i++) {
        fake_bind(&fixture.servers[i]);
    }
    fake_name_each_other(fixture.servers, 3);
    for (unsigned i = 0; i < 3; i++) {
        fake_serve(&fixture.servers[i], NULL, NULL);
    }
    ports[0] = ports[1] = fixture.servers[0].port;
    ikv_options *options = quick_options();
    ikv_options_set_number(options, IKV_OPTION_CONNECT_TIMEOUT_MS, CONNECT_TIMEOUT_MS);
    open_client(&fixture, options);
    assert_int_equal(get(&fixture, 20000), IKV_OK);

    atomic_store(&lookups_hang, true);
    for (unsigned i = 0; i < 30; i++) {
        ikv_project *project = NULL;
        char name[16];
        snprintf(name, sizeof name, "name%u", i);
        assert_int_equal(
            ikv_project_open(fixture.client, name, NULL, IKV_LINEARIZABLE, 0, &project), IKV_OK);
        assert_int_equal(ikv_get(project, ikv_text(name), CALL_TIMEOUT_MS, NULL), IKV_OK);
        ikv_project_close(project);
    }
    atomic_store(&lookups_hang, false);
    stop(&fixture);
}

/* An eventual read needs a connection of its own, after the cached addresses have expired. */
TEST(a_connected_node_needs_no_lookup_for_another_connection) {
    struct fixture fixture = {.n = 1};
    ikv_project *project = NULL;
    fake_bind(&fixture.servers[0]);
    fake_serve(&fixture.servers[0], NULL, NULL);
    ports[0] = ports[1] = fixture.servers[0].port;
    atomic_store(&has_one_address, true);
    open_client(&fixture, NULL);
    assert_int_equal(get(&fixture, 20000), IKV_OK);

    fixture.client->nodes[0]->resolved_until_ms = 1;
    atomic_store(&lookups_hang, true);
    assert_int_equal(ikv_project_open(fixture.client, "shop", NULL, IKV_EVENTUAL, 0, &project),
                     IKV_OK);
    assert_int_equal(ikv_get(project, ikv_text("key"), 5000, NULL), IKV_OK);
    atomic_store(&lookups_hang, false);
    atomic_store(&has_one_address, false);
    ikv_project_close(project);
    stop(&fixture);
}

TEST(a_slow_lookup_is_named_in_the_error) {
    struct fixture fixture = {.n = 1};
    struct fake_server *server = &fixture.servers[0];
    ikv_reply *reply = NULL;
    fake_bind(server);
    fake_serve(server, NULL, NULL);
    ports[0] = ports[1] = fixture.servers[0].port;
    snprintf(server->seed, sizeof server->seed, "kv.invalid:7101");
    atomic_store(&lookups_hang, true);
    open_client(&fixture, NULL);
    assert_int_equal(ikv_get(fixture.project, ikv_text("key"), 3000, &reply), IKV_ERR_UNREACHABLE);
    assert_non_null(strstr(ikv_reply_message(reply), "DNS lookup"));
    ikv_reply_free(reply);
    atomic_store(&lookups_hang, false);
    assert_int_equal(get(&fixture, 20000), IKV_OK);
    stop(&fixture);
}
