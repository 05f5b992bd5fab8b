/* Cooperative fibers, which let a request handler be sequential code on an event loop. A handler
 * that has to wait for its client or for a command suspends its fiber, and the loop continues.
 *
 * A scheduler and its fibers belong to one thread. Never suspend while holding a mutex. Deadlines
 * are values of clock_coarse_ms(). */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct fiber;
struct scheduler;

struct scheduler *scheduler_new(void);
/* All fibers must have returned. */
void scheduler_free(struct scheduler *scheduler);
/* Runs the fibers that are ready. Returns true if more work is left for the next call. */
bool scheduler_run(struct scheduler *scheduler);
/* Wakes the fibers whose deadline has passed. */
void scheduler_check_deadlines(struct scheduler *scheduler);
/* Whether a fiber needs its deadline to be checked before the next tick. */
bool scheduler_needs_frequent_checks(const struct scheduler *scheduler);
/* Checks the deadlines, and frees the stacks that were unused since the last call. */
void scheduler_tick(struct scheduler *scheduler);
/* Makes every current and future wait time out. */
void scheduler_cancel(struct scheduler *scheduler);

/* The fiber starts in the next scheduler_run(). Returns NULL if no stack can be mapped. */
struct fiber *fiber_start(struct scheduler *scheduler, void (*run)(void *data), void *data);
struct fiber *fiber_current(void);
/* Has no effect unless the fiber is in fiber_wait(). */
void fiber_wake(struct fiber *fiber);
/* Returns false at once if the deadline has passed. Otherwise it suspends the fiber and returns
 * true, possibly for an unrelated event, so call it in a loop that tests the condition. */
bool fiber_wait(uint64_t until_ms);
/* Deadlines are normally checked once per tick. This shortens the interval until `until_ms`. */
void fiber_request_frequent_checks(uint64_t until_ms);
/* Lets the loop run if this fiber has used up its time slice. Has no effect outside a fiber. */
void fiber_yield_if_due(void);

/* Fibers get permits in the order of their arrival. */
struct semaphore {
    unsigned available;
    struct list_node waiters;
};

void semaphore_init(struct semaphore *semaphore, unsigned permits);
/* Returns false on a timeout. */
bool semaphore_acquire(struct semaphore *semaphore, uint64_t wait_ms);
void semaphore_release(struct semaphore *semaphore);
