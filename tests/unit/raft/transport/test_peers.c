/* Links between nodes: who is let in, the order of messages, TLS, and how links end. */
#include "tests/unit/raft/transport/peers_fixture.h"

#include <fcntl.h>
#include <net/if.h>
#include <sched.h>
#include <sys/ioctl.h>

#include "tests/unit/base/tls_fixture.h"
#include "tests/unit/test.h"

/* ---- links ---- */

TEST_WITH(pair_exchanges_messages, setup_test, teardown_test) {
    open_pair();
    assert_int_equal(peers_epoch(nodes[0].peers, 2) >> 32, 1);
    assert_int_equal(peers_epoch(nodes[0].peers, 2), nodes[1].in_epoch);
    struct payload *payload = random_payload(100000, 1);
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_URGENT, 'a', "hello"));
    assert_true(send_payload(&nodes[1], 1, PEER_PRIORITY_NORMAL, 'b', payload));
    assert_true(peers_queued_bytes(nodes[1].peers, 1) > 100000);
    RUN_UNTIL(nodes[0].n_messages == 1 && nodes[1].n_messages == 1);
    assert_int_equal(nodes[1].n_bytes, 5);
    assert_true(slice_equal(payload_slice(nodes[0].kept), payload_slice(payload)));
    RUN_UNTIL(peers_queued_bytes(nodes[1].peers, 1) == 0);
    payload_unref(payload);
    assert_false(send_text(&nodes[0], 1, PEER_PRIORITY_NORMAL, 'x', "to itself"));
    assert_false(send_text(&nodes[0], 9, PEER_PRIORITY_NORMAL, 'x', "to nobody"));
}

TEST_WITH(closed_ones_have_no_links, setup_test, teardown_test) {
    open_pair();
    node_close(&nodes[0]);
    assert_false(peers_is_up(nodes[0].peers, 2));
    assert_int_equal(peers_epoch(nodes[0].peers, 2), 0);
    assert_false(send_text(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'x', "late"));
}

TEST_WITH(new_peer_does_not_inherit_an_answer, setup_test, teardown_test) {
    const struct peer_address third = {.id = 3, .host = "127.0.0.1", .port = ports[2]};
    open_pair();
    assert_true(peers_have_all_answered(nodes[0].peers));
    peers_set_nodes(nodes[0].peers, &third, 1);
    assert_false(peers_have_all_answered(nodes[0].peers));
    node_open(2, 1, usual);
    RUN_UNTIL(peers_have_all_answered(nodes[0].peers));
}

TEST_WITH(host_names, setup_test, teardown_test) {
    struct setup named = usual;
    named.host = "localhost";
    node_open(0, 2, named);
    node_open(1, 1, named);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2) && peers_is_up(nodes[1].peers, 1));
}

TEST_WITH(name_that_does_not_resolve, setup_test, teardown_test) {
    struct setup named = usual;
    struct error error;
    named.host = "no such host";
    assert_int_equal(try_open(0, 2, named, &error), ERROR_IO);
    assert_non_null(strstr(error.message, "no such host"));
}

TEST_WITH(busy_port, setup_test, teardown_test) {
    int taken = raw_listen(ports[0]);
    struct error error;
    assert_int_equal(try_open(0, 2, usual, &error), ERROR_IO);
    assert_non_null(strstr(error.message, "address already in use"));
    assert_null(nodes[0].peers);
    close(taken);
}

TEST_WITH(gone_when_nobody_listens, setup_test, teardown_test) {
    node_open(0, 2, usual);
    RUN_UNTIL(nodes[0].n_gone >= 3); /* it keeps on dialing */
    assert_int_equal(nodes[0].n_logged, 1);
    assert_false(send_text(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'x', "lost"));
}

static void expect_refusal(struct setup other, const char *reason) {
    node_open(0, 2, usual);
    node_open(1, 1, other);
    RUN_UNTIL(nodes[1].n_refused > 0);
    assert_non_null(strstr(nodes[1].refused, reason));
    assert_false(peers_is_up(nodes[1].peers, 1));
    assert_int_equal(nodes[0].n_events, 0);
}

TEST_WITH(wrong_cluster_is_refused, setup_test, teardown_test) {
    struct setup other = usual;
    other.cluster = "other";
    expect_refusal(other, "this node belongs to cluster 'test', not 'other'");
}

TEST_WITH(wrong_incarnation_is_refused, setup_test, teardown_test) {
    struct setup other = usual;
    other.incarnation = 666;
    nodes[0].bad_incarnation = 666;
    expect_refusal(other, "node 2 has another data directory than before");
    /* Node 0 does not want to speak to it either. */
    RUN_UNTIL(strstr(nodes[0].logged, "another data directory") != NULL);
    assert_false(peers_is_up(nodes[0].peers, 2));
}

TEST_WITH(wrong_node_is_refused, setup_test, teardown_test) {
    uint16_t port = ports[0];
    node_open(0, 2, usual);
    ports[2] = port; /* node 2 takes node 1's address for node 3's */
    node_open(1, 4, usual);
    RUN_UNTIL(nodes[1].n_refused > 0);
    assert_non_null(strstr(nodes[1].refused, "this is node 1, not node 3"));
}

TEST_WITH(unknown_node_is_refused, setup_test, teardown_test) {
    node_open(0, 2, usual);
    node_open(3, 1, usual);
    RUN_UNTIL(nodes[3].n_refused > 0);
    assert_non_null(strstr(nodes[3].refused, "has no `node` line for node 4"));
}

TEST_WITH(node_that_dials_itself_is_refused, setup_test, teardown_test) {
    ports[1] = ports[0];
    node_open(0, 2, usual);
    RUN_UNTIL(nodes[0].n_refused > 0);
    assert_non_null(strstr(nodes[0].refused, "this is node 1, not node 2"));
    assert_false(peers_is_up(nodes[0].peers, 2));
}

TEST_WITH(restart_raises_epoch, setup_test, teardown_test) {
    open_pair();
    uint64_t first = nodes[0].in_epoch;
    uint64_t first_out = nodes[0].out_epoch;
    node_close(&nodes[1]);
    RUN_UNTIL(!nodes[1].open && !peers_is_up(nodes[0].peers, 2) && nodes[0].n_gone > 0);
    assert_int_equal(peers_queued_bytes(nodes[0].peers, 2), 0);
    nodes[1].out_epoch = 0;
    struct setup restarted = usual;
    restarted.boot = 2;
    node_open(1, 1, restarted);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2) && peers_is_up(nodes[1].peers, 1));
    RUN_UNTIL(nodes[0].in_epoch != first);
    assert_int_equal(nodes[0].in_epoch >> 32, 2);
    assert_true(nodes[0].out_epoch > first_out);
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'a', "again"));
    RUN_UNTIL(nodes[1].n_messages == 1);
}

/* ---- order ---- */

TEST_WITH(urgent_overtakes_bulk, setup_test, teardown_test) {
    open_pair();
    struct payload *large = random_payload(64 << 20, 2);
    assert_true(send_payload(&nodes[0], 2, PEER_PRIORITY_BULK, 'B', large));
    assert_int_equal(peers_bulk_queued(nodes[0].peers, 2, 3), 1);
    assert_int_equal(peers_bulk_queued(nodes[0].peers, 2, 4), 0);
    /* Let the bulk get going first. */
    for (int i = 0; i < 3; i++) {
        uv_run(&loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(nodes[1].n_messages, 0);
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'N', "normal"));
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_URGENT, 'u', "urgent"));
    RUN_UNTIL(nodes[1].n_messages == 3);
    assert_string_equal(nodes[1].events + nodes[1].n_events - 3, "uNB");
    assert_true(slice_equal(payload_slice(nodes[1].kept), payload_slice(large)));
    RUN_UNTIL(peers_bulk_queued(nodes[0].peers, 2, 3) == 0);
    payload_unref(large);
}

/* Sends number `number` of the priority; false when the queue is full. */
static bool send_numbered(struct node *from, uint64_t to, enum peer_priority priority,
                          uint64_t number) {
    uint8_t header[9];
    header[0] = (uint8_t)priority;
    bytes_put_u64(header + 1, number);
    struct peer_message message = {.type = 'O', .header = slice_make(header, sizeof header)};
    return peers_send(from->peers, to, priority, &message);
}

TEST_WITH(many_small_messages_in_order, setup_test, teardown_test) {
    enum { COUNT = 100000 };
    open_pair();
    uint64_t sent[PEER_PRIORITIES] = {0};
    while (sent[0] < COUNT || sent[1] < COUNT || sent[2] < COUNT) {
        for (unsigned priority = 0; priority < PEER_PRIORITIES; priority++) {
            for (int i = 0; i < 500 && sent[priority] < COUNT; i++) {
                if (!send_numbered(&nodes[0], 2, (enum peer_priority)priority, sent[priority])) {
                    break;
                }
                sent[priority]++;
            }
        }
        uv_run(&loop, UV_RUN_NOWAIT);
    }
    RUN_UNTIL(nodes[1].n_messages == (uint64_t)PEER_PRIORITIES * COUNT);
    assert_false(nodes[1].out_of_order);
}

TEST_WITH(largest_attachment, setup_test, teardown_test) {
    open_pair();
    struct payload *large = random_payload(LIMIT_ENTRY_SIZE, 3);
    assert_true(send_payload(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'L', large));
    RUN_UNTIL(nodes[1].n_messages == 1);
    assert_true(slice_equal(payload_slice(nodes[1].kept), payload_slice(large)));
    payload_unref(large);
}

/* ---- close ---- */

TEST_WITH(discarded_backlog_never_arrives, setup_test, teardown_test) {
    open_pair();
    uint64_t epoch = peers_epoch(nodes[0].peers, 2);
    struct payload *payload = random_payload(4 << 20, 1);
    assert_true(send_payload(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'a', payload));
    payload_unref(payload);
    peers_flush(nodes[0].peers);
    peers_discard_backlog(nodes[0].peers, 2);
    assert_false(peers_is_up(nodes[0].peers, 2));
    peers_discard_backlog(nodes[0].peers, 2); /* Another shard may report the same link. */
    RUN_UNTIL(peers_epoch(nodes[0].peers, 2) > epoch);
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'b', "hello"));
    RUN_UNTIL(nodes[1].n_messages == 1);
    assert_int_equal(nodes[1].n_bytes, 5);
}

TEST_WITH(close_with_things_in_flight, setup_test, teardown_test) {
    open_pair();
    struct payload *payload = random_payload(4 << 20, 5);
    for (unsigned priority = 0; priority < PEER_PRIORITIES; priority++) {
        assert_true(send_payload(&nodes[0], 2, (enum peer_priority)priority, 'c', payload));
    }
    for (int i = 0; i < 2; i++) {
        uv_run(&loop, UV_RUN_NOWAIT);
    }
    node_close(&nodes[0]);
    RUN_UNTIL(!nodes[0].open);
    assert_int_equal(atomic_load(&payload->refs), 1);
    node_close(&nodes[1]); /* holds half-received messages */
    RUN_UNTIL(!nodes[1].open);
    payload_unref(payload);
}

TEST_WITH(close_from_within_a_callback, setup_test, teardown_test) {
    open_pair();
    nodes[1].close_on_message = true;
    for (int i = 0; i < 10; i++) {
        assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_NORMAL, 'a', "close yourself"));
    }
    RUN_UNTIL(!nodes[1].open);
    assert_int_equal(nodes[1].n_messages, 1); /* nothing is delivered after the close */
    RUN_UNTIL(!peers_is_up(nodes[0].peers, 2));
}

TEST_WITH(close_while_dialing, setup_test, teardown_test) {
    node_open(0, 14, usual);
    node_close(&nodes[0]); /* test_peers_lookups.c does the same with host names. */
    RUN_UNTIL(!nodes[0].open);
}

/* ---- TLS ---- */

static struct tls_authority authority;
static struct tls_keys *all_keys[NODES_MAX];

/* Keys with which a node says that it is `id`. */
static struct tls_keys *make_keys(uint64_t id) {
    struct tls_pair pair;
    struct tls_keys *made;
    struct error error;
    char uri[TLS_URI_SIZE], names[TLS_URI_SIZE + 4];
    tls_node_uri(uri, "test", id);
    snprintf(names, sizeof names, "URI:%s", uri);
    tls_pair_make(&pair, &authority, &(struct tls_wish){.names = names});
    struct tls_settings settings = tls_settings_of(&pair, &authority, TLS_VERIFY_REQUIRED);
    settings.peer_uri = uri;
    if (tls_keys_load(&made, &settings, &error) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
    tls_pair_free(&pair);
    return made;
}

static int make_all_keys(void **state) {
    (void)state;
    tls_authority_make(&authority, "nodes");
    for (unsigned i = 0; i < NODES_MAX; i++) {
        all_keys[i] = make_keys(i + 1);
    }
    return 0;
}

static int free_all_keys(void **state) {
    (void)state;
    for (unsigned i = 0; i < NODES_MAX; i++) {
        tls_keys_free(all_keys[i]);
    }
    tls_authority_free(&authority);
    return 0;
}

static int setup_tls_test(void **state) {
    memcpy(keys, all_keys, sizeof keys);
    tls_is_optional = false;
    return setup_test(state);
}

static int teardown_tls_test(void **state) {
    int result = teardown_test(state);
    memset(keys, 0, sizeof keys);
    return result;
}

static void test_answering_node_with_a_wrong_certificate(void **state) {
    (void)state;
    keys[1] = all_keys[2];
    node_open(0, 2, usual);
    node_open(1, 0, usual);
    RUN_UNTIL(strstr(nodes[0].logged, "the certificate is not that of node 2") != NULL);
    assert_int_equal(nodes[0].n_events, 0);
    assert_int_equal(nodes[1].n_events, 0);
}

static void test_dialing_node_with_a_wrong_certificate(void **state) {
    (void)state;
    keys[0] = all_keys[2];
    node_open(1, 1, usual);
    node_open(0, 2, usual);
    RUN_UNTIL(strstr(nodes[0].refused, "the certificate is not that of node 1") != NULL);
    assert_false(peers_is_up(nodes[0].peers, 2));
    assert_int_equal(nodes[1].in_epoch, 0);
}

static void test_plaintext_where_tls_is_required(void **state) {
    (void)state;
    keys[0] = NULL;
    node_open(0, 2, usual);
    node_open(1, 1, usual);
    RUN_UNTIL(strstr(nodes[0].logged, "the peer uses TLS") != NULL &&
              strstr(nodes[1].logged, "the peer does not use TLS") != NULL);
    run_ms(50);
    assert_int_equal(nodes[0].n_events, 0);
    assert_int_equal(nodes[1].n_events, 0);
}

static void test_plaintext_where_tls_is_optional(void **state) {
    (void)state;
    keys[0] = NULL;
    tls_is_optional = true;
    open_pair();
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_URGENT, 'a', "hello"));
    assert_true(send_text(&nodes[1], 1, PEER_PRIORITY_URGENT, 'b', "hello"));
    RUN_UNTIL(nodes[0].n_messages == 1 && nodes[1].n_messages == 1);
}

static void test_new_keys(void **state) {
    (void)state;
    open_pair();
    unsigned before = nodes[0].n_events;
    struct tls_keys *renewed = make_keys(1);
    peers_set_tls(nodes[0].peers, renewed);
    assert_true(send_text(&nodes[0], 2, PEER_PRIORITY_URGENT, 'a', "over the old link"));
    RUN_UNTIL(nodes[1].n_messages == 1);
    assert_int_equal(nodes[0].n_events, before);
    node_close(&nodes[1]);
    RUN_UNTIL(!nodes[1].open);
    struct setup again = usual;
    again.boot = 2;
    memset(&nodes[1], 0, sizeof nodes[1]);
    node_open(1, 1, again);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2) && peers_is_up(nodes[1].peers, 1));
    node_close(&nodes[0]);
    RUN_UNTIL(!nodes[0].open);
    tls_keys_free(renewed);
}

/* ---- silence ---- */

/* Takes the loopback of this thread's network namespace up or down. */
static void set_loopback(bool up) {
    struct ifreq request = {.ifr_name = "lo"};
    request.ifr_flags = up ? IFF_UP : 0;
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    assert_int_equal(ioctl(fd, SIOCSIFFLAGS, &request), 0);
    close(fd);
}

static bool has_seen(const struct node *node, char event) {
    return memchr(node->events, event, node->n_events) != NULL;
}

static int namespace_before = -1;

static int setup_network(void **state) {
    namespace_before = open("/proc/self/ns/net", O_RDONLY | O_CLOEXEC);
    if (namespace_before >= 0 && unshare(CLONE_NEWNET) != 0) {
        close(namespace_before);
        namespace_before = -1;
    }
    return setup_test(state);
}

static int teardown_network(void **state) {
    if (namespace_before >= 0) {
        set_loopback(true);
    }
    int status = teardown_test(state);
    if (namespace_before >= 0) {
        assert_int_equal(setns(namespace_before, CLONE_NEWNET), 0);
        close(namespace_before);
    }
    return status;
}

/* Nobody says goodbye: what is sent goes nowhere, and nothing is sent anyway. Both ends of both
 * links notice it by themselves. */
TEST_WITH(idle_links_that_are_dead_are_noticed, setup_network, teardown_network) {
    if (namespace_before < 0) {
        print_message("a network of its own needs root\n");
        skip();
    }
    set_loopback(true);
    open_pair();
    set_loopback(false);
    for (unsigned i = 0; i < 2; i++) {
        RUN_UNTIL(has_seen(&nodes[i], 'D'));
        RUN_UNTIL(has_seen(&nodes[i], 'd'));
    }
    set_loopback(true);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2) && peers_is_up(nodes[1].peers, 1));
}

#define OVER_TLS(name) cmocka_unit_test_setup_teardown(name, setup_tls_test, teardown_tls_test)

int main(void) {
    signal(SIGPIPE, SIG_IGN); /* as the server does */
    /* What goes over links between nodes goes over TLS as well. */
    const struct CMUnitTest tls_tests[] = {
        OVER_TLS(test_pair_exchanges_messages),
        OVER_TLS(test_host_names),
        OVER_TLS(test_wrong_incarnation_is_refused),
        OVER_TLS(test_restart_raises_epoch),
        OVER_TLS(test_urgent_overtakes_bulk),
        OVER_TLS(test_many_small_messages_in_order),
        OVER_TLS(test_largest_attachment),
        OVER_TLS(test_discarded_backlog_never_arrives),
        OVER_TLS(test_close_with_things_in_flight),
        OVER_TLS(test_close_from_within_a_callback),
        OVER_TLS(test_close_while_dialing),
        OVER_TLS(test_answering_node_with_a_wrong_certificate),
        OVER_TLS(test_dialing_node_with_a_wrong_certificate),
        OVER_TLS(test_plaintext_where_tls_is_required),
        OVER_TLS(test_plaintext_where_tls_is_optional),
        OVER_TLS(test_new_keys),
    };
    return tests_run(NULL, NULL) + cmocka_run_group_tests(tls_tests, make_all_keys, free_all_keys);
}
