#include "os/throttle.h"

#include <sched.h>

#include "os/clock.h"

enum { SLICE_US = 500, PAUSE_FACTOR = 7, PAUSE_MAX_US = 20000 };
/* A slice that seems longer than this began with the thread's previous job. */
enum { STALE_SLICE_US = 200000 };

void throttle_enable(struct throttle *throttle, uint64_t duration_ms) {
    throttle->until_us = clock_monotonic_us() + duration_ms * 1000;
}

void throttle_shorten(struct throttle *throttle, uint64_t ms) {
    uint64_t latest_us = clock_monotonic_us() + ms * 1000;
    uint64_t until_us = throttle != NULL ? throttle->until_us : 0;
    while (until_us > latest_us &&
           !atomic_compare_exchange_weak(&throttle->until_us, &until_us, latest_us)) {
    }
}

void throttle_yield(const struct throttle *throttle) {
    static _Thread_local uint64_t slice_began_us;
    if (throttle == NULL) {
        return;
    }
    uint64_t now_us = clock_monotonic_us();
    if (now_us - slice_began_us < SLICE_US || now_us >= throttle->until_us) {
        return;
    }
    if (now_us - slice_began_us < STALE_SLICE_US) {
        throttle_to_duty_cycle(slice_began_us, PAUSE_FACTOR, PAUSE_MAX_US);
    }
    slice_began_us = clock_monotonic_us();
}

void throttle_pause(uint64_t us) {
    if (us > 0) {
        clock_sleep_us(us);
    } else {
        (void)sched_yield();
    }
}

void throttle_to_duty_cycle(uint64_t began_us, unsigned factor, uint64_t max_us) {
    uint64_t pause_us = (clock_monotonic_us() - began_us) * factor;
    clock_sleep_us(pause_us < max_us ? pause_us : max_us);
}

uint64_t throttle_cost_us(uint64_t bytes, uint64_t bytes_per_s) {
    return bytes_per_s > 0 ? (uint64_t)((double)bytes * 1e6 / (double)bytes_per_s) : 0;
}

void throttle_to_rate(uint64_t began_us, uint64_t bytes, uint64_t bytes_per_s) {
    uint64_t due_us = began_us + throttle_cost_us(bytes, bytes_per_s);
    uint64_t now_us = clock_monotonic_us();
    if (due_us > now_us) {
        clock_sleep_us(due_us - now_us);
    }
}

bool throttle_admit(uint64_t *next_us, uint64_t bytes, uint64_t bytes_per_s, uint64_t burst_us) {
    uint64_t now_us = clock_monotonic_us();
    if (bytes_per_s == 0 || now_us < *next_us) {
        return bytes_per_s == 0;
    }
    uint64_t from_us = now_us - *next_us < burst_us ? *next_us : now_us - burst_us;
    *next_us = from_us + throttle_cost_us(bytes, bytes_per_s);
    return true;
}
