/* Threads that wake up a loop. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <uv.h>

#include "os/waker.h"
#include "tests/unit/test.h"

enum { THREADS = 3, WAKES = 20000 };

struct test {
    uv_loop_t loop;
    struct waker *waker;
    atomic_uint added; /* work of the threads */
    unsigned taken;    /* as much of it as the loop has seen */
    unsigned calls;
    bool closed;
};

static void on_closed(void *data) {
    struct test *test = data;
    test->closed = true;
}

static void on_woken(void *data) {
    struct test *test = data;
    test->calls++;
    test->taken = atomic_load(&test->added);
}

static void *wake_often(void *data) {
    struct test *test = data;
    for (unsigned i = 0; i < WAKES; i++) {
        atomic_fetch_add(&test->added, 1);
        waker_wake(test->waker);
    }
    return NULL;
}

static void test_begin(struct test *test) {
    *test = (struct test){.calls = 0};
    uv_loop_init(&test->loop);
    test->waker = waker_new(&test->loop, on_woken, test);
}

static void test_end(struct test *test) {
    waker_free(test->waker, on_closed);
    uv_run(&test->loop, UV_RUN_DEFAULT);
    assert_true(test->closed);
    assert_int_equal(uv_loop_close(&test->loop), 0);
}

/* Ends only if no wake-up gets lost, above all the last one. */
TEST(no_wake_up_is_lost) {
    struct test test;
    test_begin(&test);
    pthread_t threads[THREADS];
    for (unsigned i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, wake_often, &test), 0);
    }
    while (test.taken < THREADS * WAKES) {
        uv_run(&test.loop, UV_RUN_ONCE);
        waker_check(test.waker);
    }
    for (unsigned i = 0; i < THREADS; i++) {
        pthread_join(threads[i], NULL);
    }
    test_end(&test);
}

TEST(many_wake_ups_are_one) {
    struct test test;
    test_begin(&test);
    waker_check(test.waker);
    assert_int_equal(test.calls, 0);
    waker_wake(test.waker);
    waker_wake(test.waker);
    uv_run(&test.loop, UV_RUN_ONCE);
    assert_int_equal(test.calls, 1);
    waker_wake(test.waker);
    waker_wake(test.waker);
    waker_check(test.waker);
    assert_int_equal(test.calls, 2);
    uv_run(&test.loop, UV_RUN_NOWAIT); /* that was all */
    assert_int_equal(test.calls, 2);
    test_end(&test);
}
