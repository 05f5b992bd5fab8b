/* Blocking commands, with the results, disconnects and timeouts in orders that a test of real nodes
 * cannot arrange. There is no change feed, so the waiters poll. */
#include "base/prng.h"
#include "node/sessions/blocking/consumer.h"
#include "node/sessions/blocking/timers.h"
#include "node/sessions/blocking/waiters.h"
#include "node/sessions/level_wait.h"
#include "tests/unit/node/sessions/session_fixture.h"

#define POPPED "*2\r\n$1\r\nq\r\n$3\r\njob\r\n"

static int setup(void **state) {
    (void)state;
    session_fixture_begin(session_fixture_limits(16), (struct session_port){0});
    t.status.level = MACHINE_LEVEL_MAX;
    t.host.waiters = waiters_new(&t.host, 1);
    return 0;
}

static int teardown(void **state) {
    int result = session_fixture_end(state);
    assert_int_equal(waiters_count(t.host.waiters), 0);
    t.now_ms += 1000;
    assert_false(waiters_hold_elements(t.host.waiters));
    waiters_free(t.host.waiters);
    return result;
}

static void run_after(uint64_t ms) {
    t.now_ms += ms;
    for (unsigned round = 0; round < 2; round++) {
        (void)waiters_run(t.host.waiters);
        LIST_EACH(struct session, session, &t.host.sessions, link) {
            if (session_needs_resume(session)) {
                session_resume(session);
            }
        }
    }
}

static void complete_probe(unsigned i, int64_t available) {
    struct result result = {0};
    assert_int_equal(command_of(i).kind, COMMAND_READ_TRANSACTION);
    result_begin_results(&result, 1);
    result_add_result(&result, &(struct result){.kind = RESULT_INTEGER, .integer = available});
    complete(i, result);
}

static void complete_pop(unsigned i) {
    struct result result = {0};
    assert_int_equal(command_of(i).kind, COMMAND_LMPOP_WITH_RECEIPT);
    result_begin_array(&result, 2);
    result_add_bulk(&result, slice_of("q"));
    result_add_bulk(&result, slice_of("job"));
    complete(i, result);
    run_after(0);
}

/* Leaves the pop in flight as operation 1. */
static void begin_pop(const char *input) {
    feed(input);
    complete_probe(0, 1);
    run_after(0);
    assert_int_equal(t.n_ops, 2);
}

static void assert_settles(unsigned i, uint64_t attempt, enum delivery delivery) {
    assert_int_equal(t.n_ops, i + 1);
    const struct command write = command_of(i);
    assert_int_equal(write.kind, COMMAND_SETTLE_RECEIPTS);
    assert_int_equal(write.n_args, 3);
    assert_int_equal(bytes_get_u64(arg_of(&write, 1).data), attempt);
    assert_int_equal(bytes_get_u64(arg_of(&write, 2).data), delivery);
    assert_true(waiters_hold_elements(t.host.waiters));
}

static void reset_connection(void) {
    consumer_close(t.session, 0, DELIVERY_UNKNOWN);
    session_free(t.session);
    t.session = NULL;
    run_after(100);
}

static void deliver(const char *input) {
    begin_pop(input);
    complete_pop(1);
    assert_memory_equal(sent(), POPPED, strlen(POPPED));
}

static void run_seconds(unsigned seconds) {
    for (unsigned i = 0; i < 10 * seconds; i++) {
        run_after(100);
    }
}

TEST_WITH(a_busy_worker_needs_no_extra_writes, setup, teardown) {
    feed("BLPOP q 0\r\n");
    complete_probe(0, 100);
    run_after(0);
    for (unsigned i = 1; i <= 5; i++) {
        complete_pop(i);
        assert_string_equal(sent(), POPPED);
        run_after(500);
        feed(i < 5 ? "BLPOP q 0\r\n" : "PING\r\n");
    }
    run_after(200);
    run_after(100);
    assert_settles(6, 5, DELIVERY_CONFIRMED);
}

TEST_WITH(a_pipelined_command_confirms_nothing, setup, teardown) {
    deliver("BLPOP q 0\r\nPI");
    feed("NG\r\n");
    reset_connection();
    assert_settles(2, 1, DELIVERY_UNKNOWN);
}

static size_t one_byte(void *data) {
    (void)data;
    return 1;
}

TEST_WITH(nothing_confirms_an_unacknowledged_reply, setup, teardown) {
    t.host.unacknowledged_bytes = one_byte;
    deliver("BLPOP q 0\r\n");
    run_seconds(10);
    feed("PING\r\n");
    session_input_end(t.session);
    reset_connection();
    assert_settles(2, 1, DELIVERY_UNKNOWN);
}

static bool has_no_leader(void *data, unsigned shard) {
    (void)data;
    (void)shard;
    return false;
}

TEST_WITH(silence_during_an_outage_confirms_nothing, setup, teardown) {
    t.host.port.reaches_leader = has_no_leader;
    deliver("BLPOP q 0\r\n");
    run_seconds(5);
    run_after(100);
    assert_settles(2, 1, DELIVERY_UNKNOWN);
}

TEST_WITH(a_reply_without_its_last_byte_is_undelivered, setup, teardown) {
    begin_pop("BLPOP q 0\r\n");
    complete_pop(1);
    session_sent(t.session, strlen(POPPED) - 1);
    reset_connection();
    assert_settles(2, 1, DELIVERY_FAILED);
}

TEST_WITH(a_pop_in_flight_is_canceled_until_that_succeeds, setup, teardown) {
    begin_pop("BLPOP q 0\r\n");
    reset_connection();
    assert_settles(2, 1, DELIVERY_CANCELED);
    complete_error(2, ERROR_UNCERTAIN, "no answer");
    run_after(1000);
    assert_settles(3, 1, DELIVERY_CANCELED);
}

TEST_WITH(an_uncertain_pop_is_canceled, setup, teardown) {
    begin_pop("BLPOP q 0\r\n");
    complete_error(1, ERROR_UNCERTAIN, "the result was too large to keep");
    run_after(0);
    assert_settles(2, 1, DELIVERY_CANCELED);
}

TEST_WITH(a_timeout_waits_for_the_pop_in_flight, setup, teardown) {
    begin_pop("BLPOP q 1\r\nPING\r\n");
    run_after(2000);
    assert_string_equal(sent(), "");
    complete_pop(1);
    assert_string_equal(sent(), POPPED "+PONG\r\n");
}

TEST_WITH(a_timeout_is_neither_early_nor_late, setup, teardown) {
    feed("BLPOP q 0.02\r\n");
    complete_probe(0, 0);
    run_after(20);
    assert_string_equal(sent(), "");
    assert_int_equal(waiters_run(t.host.waiters), t.now_ms + 1);
    run_after(1);
    assert_string_equal(sent(), "*-1\r\n");
    assert_int_equal(t.n_ops, 1);
}

TEST_WITH(a_probe_sets_the_time_of_the_next_one, setup, teardown) {
    feed("BLPOP q 0\r\n");
    complete_probe(0, -7);
    run_after(6);
    assert_int_equal(t.n_ops, 1);
    run_after(1);
    assert_int_equal(t.n_ops, 2);
}

TEST_WITH(a_shutdown_delivers_the_pop_in_flight_and_awaits_the_follow_up, setup, teardown) {
    begin_pop("BLPOP q 0\r\n");
    assert_false(waiters_prepare_stop(t.host.waiters, false));
    complete_pop(1);
    assert_string_equal(sent(), POPPED);
    run_after(499);
    assert_false(waiters_prepare_stop(t.host.waiters, true));
    run_after(1);
    assert_true(waiters_prepare_stop(t.host.waiters, false));
}

TEST_WITH(a_shutdown_puts_back_a_pop_that_ends_too_late, setup, teardown) {
    begin_pop("BLPOP q 0\r\n");
    assert_true(waiters_prepare_stop(t.host.waiters, true));
    session_drain(t.session);
    run_after(0);
    assert_false(session_is_finished(t.session));
    complete_pop(1);
    assert_settles(2, 1, DELIVERY_FAILED);
    assert_string_equal(sent(), "");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(a_paused_pop_does_not_keep_an_element_from_a_move, setup, teardown) {
    static const char move[] = "BLMOVE q other LEFT LEFT 0\r\n";
    struct session *mover = open_session();
    feed("BLPOP q 0\r\n");
    feed_bytes(mover, move, sizeof move - 1);
    assert_true(waiters_prepare_stop(t.host.waiters, false));
    complete_probe(0, 1);
    complete_probe(1, 1);
    run_after(0);
    assert_int_equal(t.n_ops, 3);
    assert_int_equal(command_of(2).kind, COMMAND_LMOVE);
    session_free(mover);
}

TEST_WITH(a_paused_pop_over_http_fails_instead_of_timing_out, setup, teardown) {
    t.session->is_http = true;
    assert_true(waiters_prepare_stop(t.host.waiters, false));
    feed("BLPOP q 0.01\r\n");
    complete_probe(0, 1);
    run_after(100);
    assert_string_equal(sent(), "");
    session_drain(t.session);
    run_after(0);
    assert_string_equal(sent(), "-NOLEADER this node is shutting down\r\n");
}

TEST_WITH(a_pipelined_command_does_not_hide_the_end_of_input, setup, teardown) {
    begin_pop("BLPOP q 0\r\nPING\r\n");
    assert_true(session_wants_read(t.session));
    session_input_end(t.session);
    complete_pop(1);
    assert_settles(2, 1, DELIVERY_FAILED);
    assert_string_equal(sent(), "");
    assert_true(session_is_finished(t.session));
}

TEST_WITH(a_node_waits_only_once_for_a_level_that_does_not_come, setup, teardown) {
    t.host.level = t.status.level = MACHINE_LEVEL_5;
    t.status.level_newest = MACHINE_LEVEL_MAX;
    assert_reply("BLPOP q 0\r\n", "");
    t.now_ms += 3000;
    level_wait_update(&t.host);
    run_after(0);
    assert_non_null(strstr(sent(), "'blpop' needs feature level 6"));
    feed("BLPOP q 0\r\n");
    assert_non_null(strstr(sent(), "'blpop' needs feature level 6"));
}

TEST_WITH(a_pop_waits_for_the_level_of_receipts, setup, teardown) {
    t.host.level = t.status.level = MACHINE_LEVEL_5;
    t.status.level_newest = MACHINE_LEVEL_MAX;
    feed("BLPOP q 0\r\n");
    assert_int_equal(t.n_ops, 0);
    t.status.level = MACHINE_LEVEL_6;
    level_wait_update(&t.host);
    run_after(0);
    complete_probe(0, 1);
    run_after(0);
    complete_pop(1);
    assert_string_equal(sent(), POPPED);
}

TEST_WITH(the_oldest_waiter_stays_first_after_a_late_probe_and_a_lost_race, setup, teardown) {
    struct session *second = open_session();
    feed("BLPOP q 0\r\n");
    feed_bytes(second, "BLPOP q 0\r\n", 11);
    complete_probe(1, 1);
    complete_probe(0, 0);
    run_after(0);
    assert_int_equal(t.n_ops, 3);
    complete(2, (struct result){.kind = RESULT_NIL});
    run_after(0);
    complete_probe(3, 1);
    run_after(0);
    complete_pop(4);
    assert_string_equal(sent(), POPPED);
    assert_string_equal(sent_by(second), "");
    session_free(second);
}

TEST_WITH(a_known_backlog_needs_no_probe, setup, teardown) {
    feed("BLPOP q 0\r\nBLPOP q 0\r\n");
    complete_probe(0, 2);
    run_after(0);
    complete_pop(1);
    assert_int_equal(t.n_ops, 2); /* The second pop waits until the first reply is sent. */
    assert_string_equal(sent(), POPPED);
    run_after(0);
    complete_pop(2);
    assert_string_equal(sent(), POPPED);
}

TEST_WITH(client_reply_suppresses_only_its_own_commands, setup, teardown) {
    feed("INCR a\r\nCLIENT REPLY SKIP\r\nINCR a\r\nPING\r\nCLIENT REPLY OFF\r\nNOSUCH\r\n"
         "CLIENT REPLY SKIP\r\nPING\r\nINCR a\r\nCLIENT REPLY ON\r\n");
    for (unsigned i = 3; i-- > 0;) {
        complete_integer(i, i + 1);
    }
    assert_string_equal(sent(), ":1\r\n+PONG\r\n+OK\r\n");
}

TEST(the_heap_always_has_the_earliest_timer) {
    enum { N = 50 };
    struct timer all[N] = {{0}};
    struct timers timers = {0};
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned step = 0; step < 20000; step++) {
        struct timer *timer = &all[prng_below(&prng, N)];
        if (step % 3 == 0) {
            timers_stop(&timers, timer);
        } else {
            timers_start(&timers, timer, prng_below(&prng, 1000));
        }
        uint64_t earliest = UINT64_MAX;
        for (unsigned i = 0; i < N; i++) {
            earliest = all[i].position != 0 && all[i].at_ms < earliest ? all[i].at_ms : earliest;
        }
        assert_int_equal(timers_next_ms(&timers), earliest);
    }
    timers_free(&timers);
}
