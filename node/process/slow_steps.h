/* Logs and counts steps that hold up the event loop or a state machine thread.
 *
 * Durations are wall time, because that is what other requests wait for. A step can therefore also
 * be slow because of the disk or a busy CPU. The threshold itself limits the rate of log lines. */
#pragma once

#include <stdint.h>

enum { SLOW_STEP_MS = 50 };

enum slow_step_thread { SLOW_STEP_LOOP, SLOW_STEP_WORKER, SLOW_STEP_THREADS };

/* These two are thread-safe. */
void slow_steps_report(enum slow_step_thread thread, uint64_t duration_ms, const char *doing);
uint64_t slow_steps_count(enum slow_step_thread thread);
