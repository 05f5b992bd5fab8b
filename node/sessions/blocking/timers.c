#include "node/sessions/blocking/timers.h"

#include "base/mem.h"

static void put(struct timers *timers, struct timer *timer, size_t position) {
    timers->heap[position] = timer;
    timer->position = position;
}

/* Fills a vacant position with the timer, and restores the heap's order. */
static void sift(struct timers *timers, struct timer *timer, size_t position) {
    struct timer **heap = timers->heap;
    for (; position > 1 && heap[position / 2]->at_ms > timer->at_ms; position /= 2) {
        put(timers, heap[position / 2], position);
    }
    for (size_t child = 2 * position; child <= timers->count; child = 2 * position) {
        child += child < timers->count && heap[child + 1]->at_ms < heap[child]->at_ms;
        if (heap[child]->at_ms >= timer->at_ms) {
            break;
        }
        put(timers, heap[child], position);
        position = child;
    }
    put(timers, timer, position);
}

void timers_start(struct timers *timers, struct timer *timer, uint64_t at_ms) {
    if (timers->count + 2 > timers->capacity) {
        timers->capacity = 2 * timers->capacity + 16;
        timers->heap = mem_realloc(timers->heap, timers->capacity * sizeof(struct timer *));
    }
    timer->at_ms = at_ms;
    sift(timers, timer, timer->position != 0 ? timer->position : ++timers->count);
}

void timers_stop(struct timers *timers, struct timer *timer) {
    if (timer->position == 0) {
        return;
    }
    struct timer *last = timers->heap[timers->count--];
    if (last != timer) {
        sift(timers, last, timer->position);
    }
    timer->position = 0;
}

void timers_fire(struct timers *timers, uint64_t now_ms) {
    while (timers->count > 0 && timers->heap[1]->at_ms <= now_ms) {
        struct timer *timer = timers->heap[1];
        timers_stop(timers, timer);
        timer->fire(timer);
    }
}

uint64_t timers_next_ms(const struct timers *timers) {
    return timers->count > 0 ? timers->heap[1]->at_ms : UINT64_MAX;
}

void timers_free(struct timers *timers) {
    mem_free(timers->heap);
    *timers = (struct timers){0};
}
