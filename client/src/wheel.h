/* A hashed timing wheel, in which thousands of pending deadlines cost almost nothing. The caller
 * supplies the current time. Timers never fire early, and fire at most WHEEL_TICK_MS late. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

enum { WHEEL_SLOTS = 512, WHEEL_TICK_MS = 4 };

struct timer {
    struct list_node link;
    uint64_t due_ms;
    void (*fire)(struct timer *timer, uint64_t now_ms); /* may arm or disarm any timer */
};

struct wheel {
    struct list_node slots[WHEEL_SLOTS];
    uint64_t tick;  /* the last tick that was processed */
    uint64_t first; /* the slots after `tick` and before this tick are empty */
};

void wheel_init(struct wheel *wheel, uint64_t now_ms);
void timer_init(struct timer *timer, void (*fire)(struct timer *timer, uint64_t now_ms));
/* Arms the timer, or reschedules it if it is already armed. */
void wheel_arm(struct wheel *wheel, struct timer *timer, uint64_t due_ms);
/* Does nothing if the timer is not armed. */
void timer_disarm(struct timer *timer);
bool timer_is_armed(const struct timer *timer);
/* Fires all expired timers. */
void wheel_run(struct wheel *wheel, uint64_t now_ms);
/* Returns the milliseconds until wheel_run() should be called again, or -1 if no timer is armed. */
int wheel_wait_ms(struct wheel *wheel, uint64_t now_ms);
