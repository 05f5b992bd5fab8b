/* The results of writes reach a gateway without a replica, however large they are. */
#include "node/router/forward.h"
#include "node/router/outcomes/unsent_replies.h"
#include "tests/unit/test.h"

enum { SLOW = 2, FAST = 3 };

static struct {
    struct unsent_replies unsent;
    unsigned space; /* for messages to SLOW */
    bool is_down;
    unsigned n_sent;
    char sent[16]; /* the header of each message */
} t;

static bool send_message(void *data, uint64_t to, enum peer_priority priority,
                         const struct peer_message *message) {
    (void)data;
    assert_int_equal(priority, PEER_PRIORITY_BULK);
    assert_int_equal(message->attachments[0]->data[0], message->header.data[0]);
    if (to == SLOW && t.space == 0) {
        return false;
    }
    t.space -= to == SLOW;
    t.sent[t.n_sent++] = (char)message->header.data[0];
    return true;
}

static uint64_t link_epoch(void *data, uint64_t node) {
    (void)data;
    (void)node;
    return !t.is_down;
}

static int setup(void **state) {
    static const struct router_port port = {.send = send_message, .link_epoch = link_epoch};
    (void)state;
    memset(&t, 0, sizeof t);
    unsent_replies_init(&t.unsent, &port);
    return 0;
}

static int teardown(void **state) {
    (void)state;
    unsent_replies_free(&t.unsent);
    return t.unsent.bytes == 0 ? 0 : -1;
}

static void reply(uint64_t node, uint8_t name, size_t size) {
    struct payload *body = payload_new(size);
    const struct peer_message message = {
        .header = slice_make(&name, 1), .n_attachments = 1, .attachments = &body};
    body->data[0] = name;
    unsent_replies_send(&t.unsent, node, PEER_PRIORITY_BULK, &message);
    payload_unref(body);
}

TEST_WITH(replies_wait_in_order_for_their_own_queue, setup, teardown) {
    reply(SLOW, 'a', 1);
    t.space = 1;
    reply(SLOW, 'b', 1);
    reply(FAST, 'c', 1);
    unsent_replies_flush(&t.unsent);
    assert_string_equal(t.sent, "ca");
    assert_true(unsent_replies_exist(&t.unsent, SLOW));
    assert_false(unsent_replies_exist(&t.unsent, FAST));
    t.space = 1;
    unsent_replies_flush(&t.unsent);
    assert_string_equal(t.sent, "cab");
    assert_false(unsent_replies_exist(&t.unsent, SLOW));
}

TEST_WITH(nothing_is_held_for_a_link_that_is_down, setup, teardown) {
    reply(SLOW, 'a', 1);
    t.is_down = true;
    unsent_replies_flush(&t.unsent);
    reply(SLOW, 'b', 1);
    assert_false(unsent_replies_exist(&t.unsent, SLOW));
}

TEST_WITH(the_memory_is_limited, setup, teardown) {
    for (unsigned i = 0; i < 5; i++) {
        reply(SLOW, 'a', UNSENT_REPLIES_BYTES / 4);
    }
    t.space = 5;
    unsent_replies_flush(&t.unsent);
    assert_int_equal(t.n_sent, 4);
}

TEST(the_answer_to_a_recall_queues_behind_large_replies) {
    struct buffer header = {0};
    struct payload *attachment;
    struct peer_message message;
    assert_int_equal(forward_recall_encode(&(struct forward_recall){0}, PEER_MESSAGE_RECALLED, 1,
                                           &header, &attachment, &message),
                     PEER_PRIORITY_BULK);
    buffer_free(&header);
}
