/* Slows background work down, so that it leaves CPU time and disk bandwidth to clients.
 *
 * Work is limited either to a share of the time (flushes and write-back) or to a byte rate
 * (compactions, snapshot transfers and backups). All functions are thread-safe. Those that sleep
 * must not run on the event loop. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* Limits work to an eighth of the time until a deadline, which another thread can bring forward
 * when it starts to wait for that work. A zero-initialized throttle is disabled. */
struct throttle {
    _Atomic uint64_t until_us;
};

void throttle_enable(struct throttle *throttle, uint64_t duration_ms);
/* Makes throttling end within `ms`. This function and the next accept NULL. */
void throttle_shorten(struct throttle *throttle, uint64_t ms);
/* Sleeps if the calling thread has used up its time slice. Call it between small pieces of work. */
void throttle_yield(const struct throttle *throttle);

/* Sleeps for `us`, or only lets other threads run if that is 0. */
void throttle_pause(uint64_t us);
/* Sleeps for `factor` times the time since `began_us`, but at most for `max_us`. */
void throttle_to_duty_cycle(uint64_t began_us, unsigned factor, uint64_t max_us);

/* Returns how long `bytes` take at this rate. A rate of 0 is unlimited. */
uint64_t throttle_cost_us(uint64_t bytes, uint64_t bytes_per_s);
/* Sleeps until the `bytes` that were transferred since `began_us` no longer exceed the rate. */
void throttle_to_rate(uint64_t began_us, uint64_t bytes, uint64_t bytes_per_s);
/* For the event loop: returns whether `bytes` may be transferred now, and if so advances `next_us`,
 * which starts at 0. At most `burst_us` of unused time is credited. */
bool throttle_admit(uint64_t *next_us, uint64_t bytes, uint64_t bytes_per_s, uint64_t burst_us);
