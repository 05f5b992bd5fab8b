/* Several peers on one event loop, connected by real sockets on loopback. */
#pragma once

#include <arpa/inet.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <sys/socket.h>
#include <unistd.h>
#include <uv.h>

#include "base/bytes.h"
#include "base/mem.h"
#include "base/prng.h"
#include "raft/transport/peers.h"
#include "tests/unit/free_port.h"
#include "tests/unit/raft/descriptors.h"
#include "tests/unit/test.h"

enum { NODES_MAX = 4, WAIT_MS = 60000, EVENTS_MAX = 256, QUEUE_BYTES = 8 << 20 };

/* ---- nodes ---- */

struct node {
    struct peers *peers;
    bool open;
    uint64_t id;
    /* Recorded by the node's callbacks. */
    uint64_t n_messages;
    uint64_t n_bytes;
    uint64_t n_gone;
    uint64_t n_refused;
    char refused[512];
    char logged[1024];
    unsigned n_logged;
    /* U and D for the outgoing link, u and d for the incoming one, or a message's letter. */
    char events[EVENTS_MAX];
    unsigned n_events;
    uint64_t in_epoch;
    uint64_t out_epoch;
    uint64_t bad_incarnation; /* the one that check_peer() does not accept */
    bool close_on_message;
    uint64_t next[PEER_PRIORITIES]; /* expected numbers in the order test */
    bool out_of_order;
    struct payload *kept;
};

static uv_loop_t loop;
static unsigned n_descriptors; /* before the test */
static uv_prepare_t flusher;
static uv_timer_t ticker;
static struct node nodes[NODES_MAX];
static uint16_t ports[NODES_MAX];
static struct tls_keys *keys[NODES_MAX]; /* by node; NULL for plaintext */
static bool tls_is_optional;

static inline void note(struct node *node, char event) {
    if (node->n_events < EVENTS_MAX - 1) {
        node->events[node->n_events++] = event;
    }
}

static inline void on_flush(uv_prepare_t *prepare) {
    (void)prepare;
    for (unsigned i = 0; i < NODES_MAX; i++) {
        if (nodes[i].peers != NULL) {
            peers_flush(nodes[i].peers);
        }
    }
}

static inline void on_tick(uv_timer_t *timer) {
    (void)timer;
}

static inline void on_closed(void *data) {
    ((struct node *)data)->open = false;
}

static inline void node_close(struct node *node) {
    peers_close(node->peers, on_closed, node);
    node->peers = NULL;
}

static inline void check_change(struct node *node, const struct peer_message *message) {
    struct reader reader = reader_make(message->header);
    unsigned priority = reader_u8(&reader);
    uint64_t number = reader_u64(&reader);
    if (!reader_done(&reader) || priority >= PEER_PRIORITIES || number != node->next[priority]) {
        node->out_of_order = true;
        return;
    }
    node->next[priority]++;
}

static inline void on_message(void *data, uint64_t from, struct peer_message *message) {
    struct node *node = data;
    assert_int_not_equal(from, node->id);
    node->n_messages++;
    node->n_bytes += message->header.size;
    if (message->type == 'O') {
        check_change(node, message);
    } else {
        note(node, (char)message->type);
    }
    for (unsigned i = 0; i < message->n_attachments; i++) {
        node->n_bytes += message->attachments[i]->size;
        payload_unref(node->kept);
        node->kept = message->attachments[i];
    }
    if (node->close_on_message && node->peers != NULL) {
        node_close(node);
    }
}

static inline void on_link_out(void *data, uint64_t peer, bool up, uint64_t epoch) {
    (void)peer;
    struct node *node = data;
    note(node, up ? 'U' : 'D');
    if (up) {
        assert_true(epoch > node->out_epoch);
        node->out_epoch = epoch;
    }
}

static inline void on_link_in(void *data, uint64_t peer, bool up, uint64_t epoch) {
    (void)peer;
    struct node *node = data;
    note(node, up ? 'u' : 'd');
    if (up) {
        node->in_epoch = epoch;
    }
}

static inline void on_gone(void *data, uint64_t peer) {
    (void)peer;
    ((struct node *)data)->n_gone++;
}

static inline bool check_peer(void *data, uint64_t peer, const struct peer_identity *identity,
                              struct error *error) {
    struct node *node = data;
    if (identity->incarnation == node->bad_incarnation) {
        error_set(error, ERROR_MISMATCH, "node %d has another data directory than before",
                  (int)peer);
        return false;
    }
    return true;
}

static inline void on_refused(void *data, uint64_t peer, const char *reason) {
    (void)peer;
    struct node *node = data;
    node->n_refused++;
    snprintf(node->refused, sizeof node->refused, "%s", reason);
}

static inline void on_log(void *data, enum peers_log_level level, const char *text) {
    (void)level;
    struct node *node = data;
    node->n_logged++;
    snprintf(node->logged, sizeof node->logged, "%s", text);
}

struct setup {
    const char *cluster;
    const char *host;
    uint64_t incarnation;
    uint64_t boot;
    uint64_t queue_bytes;
};

static const struct setup usual = {"test", "127.0.0.1", 0, 1, QUEUE_BYTES};

/* Opens nodes[self] with the peers in the bit mask `others`. A node's ID is its index + 1. */
static inline enum error_code try_open(unsigned self, unsigned others, struct setup setup,
                                       struct error *error) {
    struct node *node = &nodes[self];
    struct peer_address known[NODES_MAX];
    unsigned n = 0;
    for (unsigned i = 0; i < NODES_MAX; i++) {
        if (i != self && (others & (1u << i)) != 0) {
            known[n] = (struct peer_address){.id = i + 1, .port = ports[i]};
            snprintf(known[n].host, sizeof known[n].host, "%s", setup.host);
            n++;
        }
    }
    struct peers_options options = {
        .self = self + 1,
        .cluster = setup.cluster,
        .identity = {.incarnation = setup.incarnation != 0 ? setup.incarnation : 1000 + self},
        .boot = setup.boot,
        .listen = {.id = self + 1, .port = ports[self]},
        .nodes = known,
        .n_nodes = n,
        .queue_bytes = setup.queue_bytes,
        .reconnect_min_ms = 5,
        .reconnect_max_ms = 50,
        .tls = keys[self],
        .tls_required = !tls_is_optional,
        .callbacks = {.data = node,
                      .on_message = on_message,
                      .on_link_out = on_link_out,
                      .on_link_in = on_link_in,
                      .on_gone = on_gone,
                      .check_peer = check_peer,
                      .on_refused = on_refused,
                      .log = on_log}};
    snprintf(options.listen.host, sizeof options.listen.host, "%s", setup.host);
    node->id = self + 1;
    enum error_code code = peers_open(&node->peers, &loop, &options, error);
    node->open = code == ERROR_NONE;
    return code;
}

static inline void node_open(unsigned self, unsigned others, struct setup setup) {
    struct error error;
    if (try_open(self, others, setup, &error) != ERROR_NONE) {
        fail_msg("%s", error.message);
    }
}

/* Runs the loop until `condition` holds; fails the test when it never does. */
#define RUN_UNTIL(condition)                                                                       \
    do {                                                                                           \
        uint64_t end_ms = uv_hrtime() / 1000000 + WAIT_MS;                                         \
        while (!(condition)) {                                                                     \
            uv_run(&loop, UV_RUN_ONCE);                                                            \
            if (uv_hrtime() / 1000000 > end_ms) {                                                  \
                fail_msg("never true: %s", #condition);                                            \
            }                                                                                      \
        }                                                                                          \
    } while (0)

static inline void run_ms(uint64_t ms) {
    uint64_t end_ns = uv_hrtime() + ms * 1000000;
    while (uv_hrtime() < end_ns) {
        uv_run(&loop, UV_RUN_ONCE);
    }
}

static inline int setup_test(void **state) {
    (void)state;
    memset(nodes, 0, sizeof nodes);
    for (unsigned i = 0; i < NODES_MAX; i++) {
        ports[i] = free_port();
    }
    n_descriptors = count_descriptors_at_setup();
    uv_loop_init(&loop);
    uv_prepare_init(&loop, &flusher);
    uv_prepare_start(&flusher, on_flush);
    uv_timer_init(&loop, &ticker);
    uv_timer_start(&ticker, on_tick, 5, 5);
    return 0;
}

static inline int teardown_test(void **state) {
    (void)state;
    for (unsigned i = 0; i < NODES_MAX; i++) {
        if (nodes[i].peers != NULL) {
            node_close(&nodes[i]);
        }
    }
    for (unsigned i = 0; i < NODES_MAX; i++) {
        RUN_UNTIL(!nodes[i].open);
        payload_unref(nodes[i].kept);
    }
    uv_close((uv_handle_t *)&flusher, NULL);
    uv_close((uv_handle_t *)&ticker, NULL);
    uv_run(&loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&loop), 0);
    assert_int_equal(count_descriptors(), n_descriptors);
    return 0;
}

static inline void open_pair(void) {
    node_open(0, 2, usual);
    node_open(1, 1, usual);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2) && peers_is_up(nodes[1].peers, 1));
    RUN_UNTIL(nodes[0].in_epoch != 0 && nodes[1].in_epoch != 0);
}

static inline bool send_text(struct node *from, uint64_t to, enum peer_priority priority, char type,
                             const char *text) {
    struct peer_message message = {.type = (uint8_t)type, .group = 7, .header = slice_of(text)};
    return peers_send(from->peers, to, priority, &message);
}

static inline bool send_payload(struct node *from, uint64_t to, enum peer_priority priority,
                                char type, struct payload *payload) {
    struct peer_message message = {
        .type = (uint8_t)type, .group = 3, .n_attachments = 1, .attachments = &payload};
    return peers_send(from->peers, to, priority, &message);
}

static inline struct payload *random_payload(size_t size, uint64_t seed) {
    struct payload *payload = payload_new(size);
    struct prng prng;
    prng_seed(&prng, seed);
    for (size_t i = 0; i < size; i += 8) {
        uint64_t value = prng_next(&prng);
        memcpy(payload->data + i, &value, size - i < 8 ? size - i : 8);
    }
    return payload;
}

static inline int raw_listen(uint16_t port) {
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    int one = 1;
    setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    assert_int_equal(bind(fd, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(fd, 16), 0);
    return fd;
}
