/* Detects that the process keeps dying, whatever the cause.
 *
 * The file `running` exists from a successful start until a clean stop, so a start that finds it
 * follows a crash, a kill or a power loss. Three such starts within 15 minutes are a crash loop.
 * The loop is over when the process stops cleanly, or has run for twice the longest interval
 * between those starts. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

struct crash_loop {
    uint64_t until_ms; /* on the monotonic clock; 0 without a loop */
};

/* Call this once, when the node has started. After an I/O error, a death is merely not counted. */
struct crash_loop crash_loop_on_start(const char *dir);
void crash_loop_on_clean_stop(const char *dir);
/* During a loop, adds the remaining time to a health report. */
void crash_loop_write_report(const struct crash_loop *loop, struct buffer *out);
