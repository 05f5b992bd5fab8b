#include "tests/sim/workloads/abandoned_sessions.h"

#include "tests/sim/platform/kernel.h"
#include "tests/sim/thresholds.h"

/* An idle session counts with about 1 KiB, and a share of the lowest limit is about 100 KiB. */
enum { SESSIONS_MIN = 100 };

static unsigned n_sessions;
static bool have_faults_ended;

void abandoned_sessions_add(void) {
    n_sessions++;
}

void abandoned_sessions_end_faults(void) {
    have_faults_ended = true;
}

void abandoned_sessions_on_reply(const struct reply_value *reply) {
    if (have_faults_ended && n_sessions >= SESSIONS_MIN && reply_asks_for_done(reply)) {
        cover("limits that abandoned sessions have filled");
        thresholds_restore("once_bytes");
    }
}
