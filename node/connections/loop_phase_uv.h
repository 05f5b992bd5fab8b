/* Measures the phases of the event loop for node/process/slow_steps.h. */
#pragma once

#include <uv.h>

#include "node/process/slow_steps.h"
#include "os/clock.h"

/* Ends a phase of the event loop. The step began when the loop last updated its time, which it does
 * after polling, so idle time does not count. */
static inline void loop_phase_end(uv_loop_t *loop, const char *doing) {
    uint64_t began_ms = uv_now(loop);
    uint64_t now_ms = clock_coarse_ms();
    if (now_ms > began_ms + SLOW_STEP_MS) {
        slow_steps_report(SLOW_STEP_LOOP, now_ms - began_ms, doing);
        uv_update_time(loop);
    }
}
