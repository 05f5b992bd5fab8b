#include "node/connections/receive_timer.h"

#include "node/connections/dispatch.h"

void receive_timer_update(struct receive_timer *timer, const struct session *session, size_t size,
                          uint64_t now_ms) {
    uint64_t number = session_command_count(session);
    timer->input_ms = now_ms;
    if (!session_is_mid_command(session)) {
        timer->since_ms = 0;
    } else if (timer->since_ms == 0 || timer->number != number || size == 0) {
        timer->since_ms = now_ms;
        timer->bytes = 0;
        timer->number = number;
    } else {
        timer->bytes += size;
    }
}

bool receive_timer_has_expired(const struct receive_timer *timer, uint64_t limit_ms,
                               uint64_t now_ms) {
    uint64_t earned_ms = timer->bytes * 1000 / RECEIVE_RATE_MIN;
    return timer->since_ms != 0 && (has_elapsed(now_ms, timer->input_ms, limit_ms) ||
                                    has_elapsed(now_ms, timer->since_ms, limit_ms + earned_ms));
}
