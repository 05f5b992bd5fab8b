/* Work pauses only while it is throttled. The clock is the test's own. */
#include <time.h>
#include <unistd.h>

#include "os/throttle.h"
#include "tests/unit/test.h"

static uint64_t now_us = 1000000000;

int clock_gettime(clockid_t clock, struct timespec *now) {
    (void)clock;
    now->tv_sec = (time_t)(now_us / 1000000);
    now->tv_nsec = (long)(now_us % 1000000 * 1000);
    return 0;
}

int usleep(useconds_t us) {
    now_us += us;
    return 0;
}

/* How long 100 ms of work take. */
static uint64_t work_ms(const struct throttle *throttle) {
    uint64_t began_us = now_us;
    for (unsigned i = 0; i < 1000; i++) {
        now_us += 100;
        throttle_yield(throttle);
    }
    return (now_us - began_us) / 1000;
}

TEST(a_disabled_throttle_never_sleeps) {
    assert_int_equal(work_ms(NULL), 100);
    assert_int_equal(work_ms(&(struct throttle){0}), 100);
}

TEST(work_takes_an_eighth_of_the_time_until_somebody_waits) {
    struct throttle throttle = {0};
    throttle_enable(&throttle, 5000);
    assert_in_range(work_ms(&throttle), 770, 830);
    throttle_shorten(&throttle, 0);
    assert_int_equal(work_ms(&throttle), 100);
}

TEST(the_earliest_end_counts) {
    struct throttle throttle = {0};
    throttle_enable(&throttle, 5000);
    throttle_shorten(&throttle, 200);
    throttle_shorten(&throttle, 3000);
    assert_in_range(work_ms(&throttle), 260, 290);
}

TEST(a_transfer_sleeps_only_while_it_is_ahead_of_its_rate) {
    const uint64_t began_us = now_us;
    throttle_to_rate(began_us, 5000, 0);
    assert_int_equal(now_us, began_us);
    throttle_to_rate(began_us, 5000, 2000);
    assert_int_equal(now_us - began_us, 2500000);
    now_us += 1000000;
    throttle_to_rate(began_us, 6000, 2000);
    assert_int_equal(now_us - began_us, 3500000);
}

TEST(a_pause_earns_only_a_short_burst) {
    uint64_t next_us = 0;
    unsigned admitted = 0;
    now_us += 60000000;
    while (throttle_admit(&next_us, 10, 1000, 25000)) {
        admitted++;
    }
    assert_int_equal(admitted, 3);
    assert_true(throttle_admit(&next_us, 10, 0, 25000));
    now_us += 5000;
    assert_true(throttle_admit(&next_us, 10, 1000, 25000));
    assert_false(throttle_admit(&next_us, 10, 1000, 25000));
}
