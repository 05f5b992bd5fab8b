#include "node/process/slow_steps.h"

#include <inttypes.h>
#include <stdatomic.h>

#include "node/process/logging.h"

static atomic_uint_fast64_t counts[SLOW_STEP_THREADS];

void slow_steps_report(enum slow_step_thread thread, uint64_t duration_ms, const char *doing) {
    counts[thread]++;
    say_warn("slow step", "thread=%s duration_ms=%" PRIu64 " doing=%s detail=%s",
             thread == SLOW_STEP_LOOP ? "loop" : "worker", duration_ms, doing,
             "other work on this thread had to wait; if this is frequent, check CPU and disk load");
}

uint64_t slow_steps_count(enum slow_step_thread thread) {
    return counts[thread];
}
