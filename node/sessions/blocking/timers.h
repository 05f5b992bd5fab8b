/* A min-heap of one-shot timers. It reads no clock: the caller passes the time. */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* The owner embeds a zero-initialized timer and sets `fire`. */
struct timer {
    void (*fire)(struct timer *timer);
    uint64_t at_ms;
    size_t position; /* one-based; 0 while the timer is stopped */
};

/* A zero-initialized heap is empty. */
struct timers {
    struct timer **heap;
    size_t count;
    size_t capacity;
};

/* Starts or restarts a timer. */
void timers_start(struct timers *timers, struct timer *timer, uint64_t at_ms);
/* Does nothing if the timer is stopped. */
void timers_stop(struct timers *timers, struct timer *timer);
/* Stops and fires the timers that are due, earliest first. */
void timers_fire(struct timers *timers, uint64_t now_ms);
/* Returns UINT64_MAX if no timer is running. */
uint64_t timers_next_ms(const struct timers *timers);
void timers_free(struct timers *timers);
