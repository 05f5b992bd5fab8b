/* A large reply is rendered in steps, between which the event loop serves other clients. */
#include "node/sessions/call.h"
#include "protocol/resp.h"
#include "tests/unit/node/sessions/session_fixture.h"

static int setup(void **state) {
    (void)state;
    struct session_limits limits = session_fixture_limits(16);
    limits.max_output = 64 * MIB;
    session_fixture_begin(limits, (struct session_port){0});
    return 0;
}

/* Returns an array of strings, and appends its RESP to `expected`. */
static struct result make_array(uint32_t count, size_t size, struct buffer *expected) {
    struct result result = {0};
    uint8_t *bytes = mem_alloc(size);
    result_begin_array(&result, count);
    resp_write_array(expected, count);
    for (uint32_t i = 0; i < count; i++) {
        for (size_t at = 0; at < size; at++) {
            bytes[at] = (uint8_t)((i + at) % 251);
        }
        result_add_bulk(&result, slice_make(bytes, size));
        resp_write_bulk(expected, slice_make(bytes, size));
    }
    mem_free(bytes);
    return result;
}

static void expect_in_steps(struct session *session, struct buffer *expected) {
    size_t steps = 0, at = 0;
    for (; session_needs_resume(session); steps++) {
        assert_int_equal(session->replies.unsent, 0);
        session_resume(session);
    }
    assert_true(steps > expected->size / (300 << 10));
    for (struct slice part; output_peek(session_output(session), &part, 1) > 0; at += part.size) {
        assert_true(at + part.size <= expected->size);
        assert_int_equal(memcmp(part.data, expected->data + at, part.size), 0);
        output_consume(session_output(session), part.size);
        session_sent(session, part.size);
    }
    assert_int_equal(at, expected->size);
    buffer_free(expected);
}

TEST_WITH(later_replies_and_commands_wait_for_a_large_one, setup, session_fixture_end) {
    struct buffer expected = {0};
    (void)state;
    feed("MGET a\r\nEXISTS a\r\n");
    complete(0, make_array(100000, 10, &expected));
    complete_integer(1, 1);
    feed("PING\r\n");
    buffer_put_text(&expected, ":1\r\n+PONG\r\n");
    expect_in_steps(t.session, &expected);
}

TEST_WITH(a_transaction_is_divided_even_within_a_string, setup, session_fixture_end) {
    struct buffer expected = {0};
    struct result results = {0};
    (void)state;
    assert_reply("MULTI\r\nMGET a\r\nPING\r\nMGET b\r\nEXEC\r\n",
                 "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n");
    result_begin_results(&results, 2);
    for (unsigned i = 0; i < 2; i++) {
        buffer_put_text(&expected, i == 0 ? "*3\r\n" : "+PONG\r\n");
        struct result array = make_array(1, MIB, &expected);
        result_add_result(&results, &array);
        result_free(&array);
    }
    complete(0, results);
    expect_in_steps(t.session, &expected);
}

TEST_WITH(only_replies_of_a_similar_size_take_turns, setup, session_fixture_end) {
    const uint32_t kilobytes[] = {2000, 2000, 300};
    struct session *sessions[3];
    struct buffer expected[3] = {{0}};
    (void)state;
    for (unsigned i = 0; i < 3; i++) {
        sessions[i] = open_session();
        feed_bytes(sessions[i], "MGET a\r\n", 8);
        complete(i, make_array(kilobytes[i], 1000, &expected[i]));
    }
    session_resume(sessions[0]);
    assert_false(session_needs_resume(sessions[1]));
    expect_in_steps(sessions[2], &expected[2]);
    t.wakes = 0;
    session_free(sessions[0]);
    assert_int_equal(t.wakes, 1);
    expect_in_steps(sessions[1], &expected[1]);
    session_free(sessions[1]);
    session_free(sessions[2]);
    buffer_free(&expected[0]);
}
