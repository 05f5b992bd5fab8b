/* Work rests while it has leisure, and only then. The clock is the test's own. */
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
static uint64_t work_ms(const struct leisure *leisure) {
    uint64_t began_us = now_us;
    for (unsigned i = 0; i < 1000; i++) {
        now_us += 100;
        leisure_rest(leisure);
    }
    return (now_us - began_us) / 1000;
}

TEST(without_leisure_nothing_rests) {
    assert_int_equal(work_ms(NULL), 100);
    assert_int_equal(work_ms(&(struct leisure){0}), 100);
}

TEST(work_takes_an_eighth_of_the_time_until_somebody_waits) {
    struct leisure leisure = {0};
    leisure_grant(&leisure, 5000);
    assert_in_range(work_ms(&leisure), 770, 830);
    leisure_limit(&leisure, 0);
    assert_int_equal(work_ms(&leisure), 100);
}

TEST(the_earliest_end_counts) {
    struct leisure leisure = {0};
    leisure_grant(&leisure, 5000);
    leisure_limit(&leisure, 200);
    leisure_limit(&leisure, 3000);
    assert_in_range(work_ms(&leisure), 260, 290);
}
