#include "client/src/wheel.h"

void wheel_init(struct wheel *wheel, uint64_t now_ms) {
    for (unsigned i = 0; i < WHEEL_SLOTS; i++) {
        list_init(&wheel->slots[i]);
    }
    wheel->tick = now_ms / WHEEL_TICK_MS;
    wheel->first = wheel->tick + 1;
}

void timer_init(struct timer *timer, void (*fire)(struct timer *timer, uint64_t now_ms)) {
    list_init(&timer->link);
    timer->due_ms = 0;
    timer->fire = fire;
}

void wheel_arm(struct wheel *wheel, struct timer *timer, uint64_t due_ms) {
    /* Round up, so that the timer is already due when its slot is processed. */
    uint64_t tick = due_ms / WHEEL_TICK_MS + (due_ms % WHEEL_TICK_MS != 0 ? 1 : 0);
    list_remove(&timer->link);
    if (tick <= wheel->tick) {
        tick = wheel->tick + 1;
    }
    /* The slot is visited on every rotation, even if the timer is due in a later one. */
    uint64_t visit = wheel->tick + 1 + (tick - wheel->tick - 1) % WHEEL_SLOTS;
    wheel->first = visit < wheel->first ? visit : wheel->first;
    timer->due_ms = due_ms;
    list_push(&wheel->slots[tick % WHEEL_SLOTS], &timer->link);
}

void timer_disarm(struct timer *timer) {
    list_remove(&timer->link);
}

bool timer_is_armed(const struct timer *timer) {
    return !list_empty(&timer->link);
}

static void run_slot(struct list_node *slot, uint64_t now_ms) {
    struct list_node due;
    list_init(&due);
    LIST_EACH_SAFE(struct timer, timer, slot, link) {
        if (timer->due_ms <= now_ms) { /* the other timers are due in a later rotation */
            list_move(&due, &timer->link);
        }
    }
    LIST_DRAIN(struct timer, timer, &due, link) {
        list_remove(&timer->link);
        timer->fire(timer, now_ms);
    }
}

void wheel_run(struct wheel *wheel, uint64_t now_ms) {
    uint64_t last = now_ms / WHEEL_TICK_MS;
    if (last > wheel->tick + WHEEL_SLOTS) {
        wheel->tick = last - WHEEL_SLOTS; /* one rotation visits every slot */
    }
    while (wheel->tick < last) {
        wheel->tick++;
        run_slot(&wheel->slots[wheel->tick % WHEEL_SLOTS], now_ms);
    }
}

int wheel_wait_ms(struct wheel *wheel, uint64_t now_ms) {
    uint64_t tick = wheel->first > wheel->tick ? wheel->first : wheel->tick + 1;
    while (tick <= wheel->tick + WHEEL_SLOTS && list_empty(&wheel->slots[tick % WHEEL_SLOTS])) {
        tick++;
    }
    wheel->first = tick;
    if (tick > wheel->tick + WHEEL_SLOTS) {
        return -1;
    }
    uint64_t at_ms = tick * WHEEL_TICK_MS;
    return at_ms > now_ms ? (int)(at_ms - now_ms) : 0;
}
