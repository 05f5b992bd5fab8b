/* Detects a client that sends a command too slowly, on a connection or in a lane. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct session;

enum { RECEIVE_RATE_MIN = 16 * 1024 }; /* the minimum rate of a long command, in bytes per second */

struct receive_timer {
    uint64_t input_ms; /* of the last input */
    uint64_t since_ms; /* when the current partial command began, or 0 */
    uint64_t bytes;    /* the bytes received since then */
    uint64_t number;   /* the number of commands before it */
};

/* Call this after the session has received `size` bytes. `size` is 0 when reading resumes after a
 * pause, which restarts the timer. */
void receive_timer_update(struct receive_timer *timer, const struct session *session, size_t size,
                          uint64_t now_ms);
/* Whether a partial command has stalled, or is arriving below the minimum rate. */
bool receive_timer_has_expired(const struct receive_timer *timer, uint64_t limit_ms,
                               uint64_t now_ms);

static inline bool has_elapsed(uint64_t now_ms, uint64_t since_ms, uint64_t limit_ms) {
    return now_ms > since_ms && now_ms - since_ms >= limit_ms;
}
