/* Nodes that meet others which keep to no protocol: raw sockets play a node 2. */
#include "tests/unit/raft/transport/peers_fixture.h"

#include <errno.h>
#include <poll.h>

#include "base/crc32c.h"
#include "raft/transport/wire.h"
#include "tests/unit/test.h"

static int raw_connect(uint16_t port) {
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof address), 0);
    return fd;
}

static bool raw_readable(int fd) {
    struct pollfd poll_fd = {.fd = fd, .events = POLLIN};
    return poll(&poll_fd, 1, 0) == 1;
}

static int raw_accept(int listener) {
    RUN_UNTIL(raw_readable(listener));
    int fd = accept(listener, NULL, NULL);
    assert_true(fd >= 0);
    return fd;
}

/* Writes all or as much as the other side lets in before it closes. */
static void raw_write(int fd, const void *data, size_t size) {
    const uint8_t *at = data;
    while (size > 0) {
        ssize_t n = send(fd, at, size, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (n < 0 && errno != EAGAIN) {
            return;
        }
        if (n > 0) {
            at += n;
            size -= (size_t)n;
        }
        uv_run(&loop, UV_RUN_NOWAIT);
    }
}

/* Reads a handshake frame; false when the connection ends before. */
static bool raw_read_handshake(int fd, struct wire_handshake *handshake) {
    struct wire_handshake_decoder decoder = {0};
    struct error error;
    for (;;) {
        uint8_t byte;
        RUN_UNTIL(raw_readable(fd));
        if (recv(fd, &byte, 1, 0) != 1) {
            return false;
        }
        struct slice input = slice_make(&byte, 1);
        enum wire_status status = wire_handshake_decode(&decoder, &input, handshake, &error);
        assert_int_not_equal(status, WIRE_BROKEN);
        if (status == WIRE_FOUND) {
            return true;
        }
    }
}

static bool raw_is_closed(int fd) {
    uint8_t byte;
    return raw_readable(fd) && recv(fd, &byte, 1, MSG_DONTWAIT) <= 0;
}

static void raw_hello(int fd, const struct wire_handshake *hello) {
    uint8_t frame[WIRE_HANDSHAKE_MAX];
    raw_write(fd, frame, wire_handshake_encode(hello, frame));
}

static struct wire_handshake good_hello(uint64_t epoch) {
    return (struct wire_handshake){.kind = WIRE_HELLO,
                                   .wire_min = WIRE_VERSION,
                                   .wire_max = WIRE_VERSION,
                                   .cluster = "test",
                                   .from = 2,
                                   .incarnation = 5,
                                   .boot = epoch >> 32,
                                   .epoch = epoch,
                                   .to = 1};
}

/* A link from a raw node 2 to nodes[0]. */
static int raw_link(uint64_t epoch) {
    int fd = raw_connect(ports[0]);
    struct wire_handshake hello = good_hello(epoch);
    raw_hello(fd, &hello);
    struct wire_handshake answer;
    assert_true(raw_read_handshake(fd, &answer));
    assert_int_equal(answer.kind, WIRE_WELCOME);
    assert_int_equal(answer.from, 1);
    return fd;
}

/* A one-fragment message without attachments. */
static size_t raw_message(uint8_t *frame, char type, const char *text) {
    struct peer_message message = {.type = (uint8_t)type, .header = slice_of(text)};
    uint8_t *body = frame + WIRE_FRAGMENT_HEADER;
    size_t size = wire_message_head_size(&message);
    wire_message_encode_head(&message, body);
    uint32_t crc =
        wire_fragment_begin(frame, PEER_PRIORITY_NORMAL, WIRE_FLAG_FIRST | WIRE_FLAG_LAST, size);
    wire_fragment_finish(frame, crc32c(crc, body, size));
    return WIRE_FRAGMENT_HEADER + size;
}

/* Accepts the dial of nodes[0] as node 2. */
static int raw_welcome(int listener) {
    int fd = raw_accept(listener);
    struct wire_handshake hello;
    assert_true(raw_read_handshake(fd, &hello));
    assert_int_equal(hello.kind, WIRE_HELLO);
    struct wire_handshake welcome = {.kind = WIRE_WELCOME,
                                     .wire_min = WIRE_VERSION,
                                     .wire_max = WIRE_VERSION,
                                     .cluster = "test",
                                     .from = 2,
                                     .incarnation = 5,
                                     .boot = 1};
    raw_hello(fd, &welcome);
    return fd;
}

TEST_WITH(other_version_is_refused_in_words, setup_test, teardown_test) {
    node_open(0, 2, usual);
    int fd = raw_connect(ports[0]);
    struct wire_handshake hello = good_hello(1ull << 32 | 1);
    uint8_t frame[WIRE_HANDSHAKE_MAX];
    size_t size = wire_handshake_encode(&hello, frame);
    bytes_put_u16(frame + 4, WIRE_VERSION + 1);
    bytes_put_u32(frame + 12, crc32c(crc32c(0, frame, 12), frame + WIRE_HANDSHAKE_HEADER,
                                     size - WIRE_HANDSHAKE_HEADER));
    raw_write(fd, frame, size);
    struct wire_handshake answer;
    assert_true(raw_read_handshake(fd, &answer));
    assert_int_equal(answer.kind, WIRE_REFUSED);
    assert_int_equal(answer.code, ERROR_VERSION);
    assert_non_null(strstr(answer.reason, "uses protocol version 2"));
    RUN_UNTIL(raw_is_closed(fd));
    close(fd);
}

TEST_WITH(wrong_welcome_is_given_up, setup_test, teardown_test) {
    int listener = raw_listen(ports[1]);
    node_open(0, 2, usual);
    struct wire_handshake welcome = {.kind = WIRE_WELCOME,
                                     .wire_min = WIRE_VERSION,
                                     .wire_max = WIRE_VERSION,
                                     .cluster = "test",
                                     .from = 3,
                                     .incarnation = 5,
                                     .boot = 1};
    int fd = raw_accept(listener);
    raw_hello(fd, &welcome);
    RUN_UNTIL(strstr(nodes[0].logged, "node 3 answered") != NULL);
    close(fd);
    run_ms(1100); /* past the limit on log lines */
    while (raw_readable(listener)) {
        close(accept(listener, NULL, NULL));
    }
    fd = raw_accept(listener);
    welcome.from = 2;
    snprintf(welcome.cluster, sizeof welcome.cluster, "other");
    raw_hello(fd, &welcome);
    RUN_UNTIL(strstr(nodes[0].logged, "belongs to cluster 'other'") != NULL);
    assert_int_equal(nodes[0].n_events, 0);
    close(fd);
    close(listener);
}

TEST_WITH(newer_link_replaces_older, setup_test, teardown_test) {
    node_open(0, 2, usual);
    uint8_t frame[256];
    int old = raw_link(1ull << 32 | 1);
    raw_write(old, frame, raw_message(frame, 'a', "over the old link"));
    RUN_UNTIL(nodes[0].n_messages == 1);
    int new = raw_link(1ull << 32 | 5);
    RUN_UNTIL(nodes[0].in_epoch == (1ull << 32 | 5));
    raw_write(old, frame, raw_message(frame, 'x', "too late"));
    raw_write(new, frame, raw_message(frame, 'b', "over the new link"));
    RUN_UNTIL(nodes[0].n_messages == 2 && raw_is_closed(old));
    assert_string_equal(nodes[0].events, "uadub");
    close(old);

    /* An epoch that is not newer is refused and leaves the link alone. */
    int stale = raw_connect(ports[0]);
    struct wire_handshake hello = good_hello(1ull << 32 | 5);
    struct wire_handshake answer;
    raw_hello(stale, &hello);
    assert_true(raw_read_handshake(stale, &answer));
    assert_int_equal(answer.kind, WIRE_REFUSED);
    assert_non_null(strstr(answer.reason, "is not newer than"));
    raw_write(new, frame, raw_message(frame, 'c', "still there"));
    RUN_UNTIL(nodes[0].n_messages == 3);
    close(stale);
    close(new);
}

TEST_WITH(peer_that_does_not_read, setup_test, teardown_test) {
    int listener = raw_listen(ports[1]);
    node_open(0, 2, usual);
    int fd = raw_welcome(listener);
    close(listener);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
    struct payload *payload = random_payload(100000, 4);
    unsigned accepted = 0;
    unsigned refused = 0;
    while (refused < 200) {
        if (send_payload(&nodes[0], 2, PEER_PRIORITY_BULK, 'B', payload)) {
            accepted++;
            refused = 0;
        } else {
            refused++;
        }
        assert_true(peers_queued_bytes(nodes[0].peers, 2) <= QUEUE_BYTES);
        uv_run(&loop, UV_RUN_NOWAIT);
    }
    assert_true(accepted >= QUEUE_BYTES / 110000);
    /* Heartbeats still have their reserve, with an end. */
    unsigned urgent = 0;
    while (send_text(&nodes[0], 2, PEER_PRIORITY_URGENT, 'u', "heartbeat")) {
        urgent++;
    }
    assert_true(urgent > 1000);
    assert_true(peers_queued_bytes(nodes[0].peers, 2) <= QUEUE_BYTES + PEER_URGENT_RESERVE);
    assert_int_equal(atomic_load(&payload->refs) - 1, peers_bulk_queued(nodes[0].peers, 2, 3));

    /* The link breaks: everything queued is dropped, and a good node takes its place. */
    close(fd);
    RUN_UNTIL(!peers_is_up(nodes[0].peers, 2));
    RUN_UNTIL(atomic_load(&payload->refs) == 1);
    node_open(1, 1, usual);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
    assert_true(send_payload(&nodes[0], 2, PEER_PRIORITY_BULK, 'B', payload));
    RUN_UNTIL(nodes[1].n_messages == 1);
    payload_unref(payload);
}

TEST_WITH(garbage_instead_of_handshake, setup_test, teardown_test) {
    node_open(0, 2, usual);
    int fd = raw_connect(ports[0]);
    raw_write(fd, "GET / HTTP/1.1\r\n\r\n", 18);
    RUN_UNTIL(raw_is_closed(fd));
    RUN_UNTIL(strstr(nodes[0].logged, "invalid peer handshake") != NULL);
    close(fd);
    unsigned logged = nodes[0].n_logged;
    for (int i = 0; i < 50; i++) {
        fd = raw_connect(ports[0]);
        raw_write(fd, "garbage!", 8);
        RUN_UNTIL(raw_is_closed(fd));
        close(fd);
    }
    assert_true(nodes[0].n_logged < logged + 25); /* limited to two lines per second */
}

TEST_WITH(damaged_bytes_at_any_point, setup_test, teardown_test) {
    node_open(0, 2, usual);
    struct prng prng;
    prng_seed(&prng, 7);
    uint32_t epoch = 0;
    for (int i = 0; i < 60; i++) {
        uint8_t bytes[WIRE_HANDSHAKE_MAX + 512];
        struct wire_handshake hello = good_hello(1ull << 32 | ++epoch);
        size_t hello_size = wire_handshake_encode(&hello, bytes);
        size_t size = hello_size + raw_message(bytes + hello_size, 'g', "good");
        size += raw_message(bytes + size, 'X', "damaged");
        size_t at = prng_below(&prng, size);
        bytes[at] ^= (uint8_t)(1 + prng_below(&prng, 255));
        int fd = raw_connect(ports[0]);
        raw_write(fd, bytes, size);
        shutdown(fd, SHUT_WR);
        for (;;) {
            uint8_t answer[256];
            RUN_UNTIL(raw_readable(fd));
            if (recv(fd, answer, sizeof answer, 0) <= 0) {
                break;
            }
        }
        close(fd);
    }
    /* Whatever arrived is one of the two messages, and the node still works. */
    assert_int_equal(strspn(nodes[0].events, "udgX"), nodes[0].n_events);
    int fd = raw_link(1ull << 32 | 1000);
    uint8_t frame[256];
    raw_write(fd, frame, raw_message(frame, 'z', "fine"));
    RUN_UNTIL(nodes[0].events[nodes[0].n_events - 1] == 'z');
    close(fd);
}

TEST_WITH(bytes_on_a_link_that_only_sends, setup_test, teardown_test) {
    int listener = raw_listen(ports[1]);
    node_open(0, 2, usual);
    int fd = raw_welcome(listener);
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
    raw_write(fd, "?", 1);
    RUN_UNTIL(!peers_is_up(nodes[0].peers, 2));
    RUN_UNTIL(strstr(nodes[0].logged, "send-only") != NULL);
    close(fd);
    close(listener);
}

TEST_WITH(unidentified_links_are_bounded, setup_test, teardown_test) {
    enum { STRANGERS = 80, ALLOWED = 64 };
    node_open(0, 2, usual);
    int fds[STRANGERS];
    for (int i = 0; i < STRANGERS; i++) {
        fds[i] = raw_connect(ports[0]);
        run_ms(2);
    }
    for (int i = 0; i < STRANGERS - ALLOWED; i++) {
        RUN_UNTIL(raw_is_closed(fds[i]));
    }
    assert_false(raw_readable(fds[STRANGERS - ALLOWED]));
    int fd = raw_link(1ull << 32 | 1);
    close(fd);
    for (int i = 0; i < STRANGERS; i++) {
        close(fds[i]);
    }
}

TEST_WITH(silent_handshakes_time_out, setup_test, teardown_test) {
    int listener = raw_listen(ports[1]);
    node_open(0, 2, usual);
    int silent_dialer = raw_connect(ports[0]);
    int silent_acceptor = raw_accept(listener);
    struct wire_handshake hello;
    assert_true(raw_read_handshake(silent_acceptor, &hello));
    RUN_UNTIL(raw_is_closed(silent_dialer) && raw_is_closed(silent_acceptor));
    close(silent_dialer);
    close(silent_acceptor);
    int fd = raw_welcome(listener); /* it dialed again */
    RUN_UNTIL(peers_is_up(nodes[0].peers, 2));
    close(fd);
    close(listener);
}

int main(void) {
    signal(SIGPIPE, SIG_IGN); /* as the server does */
    return tests_run(NULL, NULL);
}
