/* Lets a test set the client's clock. Link the test with --wrap=clock_gettime. */
#pragma once

#include <stdint.h>
#include <time.h>

static _Atomic uint64_t frozen_ms; /* 0 while the clock runs */
/* Moves only the wall clock, as the suspension of a machine does. */
static _Atomic time_t suspended_s;

int __real_clock_gettime(clockid_t clock, struct timespec *now);
int __wrap_clock_gettime(clockid_t clock, struct timespec *now);

int __wrap_clock_gettime(clockid_t clock, struct timespec *now) {
    uint64_t ms = frozen_ms;
    if (ms == 0 || clock != CLOCK_MONOTONIC) {
        int result = __real_clock_gettime(clock, now);
        now->tv_sec += clock == CLOCK_REALTIME_COARSE ? suspended_s : 0;
        return result;
    }
    *now = (struct timespec){.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000};
    return 0;
}
