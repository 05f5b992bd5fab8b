/* Host name lookups that hang delay neither the links to other peers nor closing. */
#include "tests/unit/raft/transport/peers_fixture.h"

#include <dlfcn.h>
#include <netdb.h>
#include <stdatomic.h>

#include "tests/unit/test.h"

enum { DEAD_PEERS_MAX = LIMIT_NODES - 2 };

static atomic_bool is_dns_down;
static atomic_uint n_hanging;
/* Each outage has its own name, because a canceled lookup may start during the next test. */
static atomic_uint outage;

struct host {
    char name[32];
};

static struct host dead_host(void) {
    struct host host;
    snprintf(host.name, sizeof host.name, "dead-%u.test", (unsigned)outage);
    return host;
}

/* Replaces the C library's function for the whole program, including libuv. No name reaches a name
 * server: all but "unknown.test" lead to loopback, and dead_host() hangs while DNS is down. */
__attribute__((visibility("default"))) int getaddrinfo(const char *name, const char *service,
                                                       const struct addrinfo *req,
                                                       struct addrinfo **pai) {
    if (strcmp(name, "unknown.test") == 0) {
        return EAI_NONAME;
    }
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **);
    void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
    memcpy(&real, &symbol, sizeof real);
    if (strcmp(name, dead_host().name) == 0) {
        n_hanging++;
        while (is_dns_down && strcmp(name, dead_host().name) == 0) {
            usleep(10000);
        }
        n_hanging--;
    }
    return real("127.0.0.1", service, req, pai);
}

static int setup_outage(void **state) {
    is_dns_down = true;
    return setup_test(state);
}

static int teardown_outage(void **state) {
    is_dns_down = false;
    outage++;
    RUN_UNTIL(n_hanging == 0);
    return teardown_test(state);
}

/* Gives node 1 `n_dead` peers whose lookups hang, followed by node 2 under the name `host`. */
static void set_peers(unsigned n_dead, const char *host) {
    struct peer_address known[DEAD_PEERS_MAX + 1];
    for (unsigned i = 0; i < n_dead; i++) {
        known[i] = (struct peer_address){.id = 3 + i, .port = ports[2]};
        snprintf(known[i].host, sizeof known[i].host, "%s", dead_host().name);
    }
    known[n_dead] = (struct peer_address){.id = 2, .port = ports[1]};
    snprintf(known[n_dead].host, sizeof known[n_dead].host, "%s", host);
    peers_set_nodes(nodes[0].peers, known, n_dead + 1);
}

TEST_WITH(healthy_peer_is_reached_in_the_largest_cluster, setup_outage, teardown_outage) {
    node_open(0, 0, usual);
    node_open(1, 1, usual);
    set_peers(DEAD_PEERS_MAX, "healthy.test");
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
    RUN_UNTIL(n_hanging == DEAD_PEERS_MAX);
    peers_reconnect(nodes[0].peers, 2);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
    assert_int_equal(n_hanging, DEAD_PEERS_MAX);
}

TEST_WITH(late_answer_is_used, setup_outage, teardown_outage) {
    node_open(0, 0, usual);
    node_open(1, 1, usual);
    set_peers(0, dead_host().name);
    RUN_UNTIL(n_hanging == 1);
    is_dns_down = false;
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
}

TEST_WITH(new_address_does_not_wait_for_the_old_one, setup_outage, teardown_outage) {
    node_open(0, 0, usual);
    node_open(1, 1, usual);
    set_peers(0, dead_host().name);
    RUN_UNTIL(n_hanging == 1);
    set_peers(0, "unknown.test");
    RUN_UNTIL(strstr(nodes[0].logged, uv_strerror(UV_EAI_NONAME)) != NULL);
    set_peers(0, "healthy.test");
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
}

TEST_WITH(close_while_resolving, setup_test, teardown_test) {
    struct setup named = usual;
    named.host = "healthy.test";
    node_open(0, 14, named);
    node_close(&nodes[0]); /* Lookups are in progress. */
    RUN_UNTIL(!nodes[0].open);
}

TEST_WITH(closing_does_not_wait, setup_outage, teardown_outage) {
    node_open(0, 0, usual);
    set_peers(1, dead_host().name);
    RUN_UNTIL(n_hanging == 2);
    node_close(&nodes[0]);
    RUN_UNTIL(!nodes[0].open);
}

/* Canceling races with the answer. */
TEST_WITH(lookups_can_end_at_any_moment, setup_test, teardown_test) {
    node_open(0, 0, usual);
    node_open(1, 1, usual);
    set_peers(0, "healthy.test");
    for (unsigned i = 0; i < 300; i++) {
        peers_reconnect(nodes[0].peers, 2);
        usleep(i);
        uv_run(&loop, UV_RUN_NOWAIT);
    }
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
}
