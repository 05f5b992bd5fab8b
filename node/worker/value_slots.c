#include "node/worker/value_slots.h"

#include <pthread.h>
#include <stdatomic.h>

#include "base/assert.h"
#include "base/limits.h"
#include "base/list.h"
#include "base/mem.h"
#include "os/clock.h"

enum { STALLED_MS = 60000 };

struct waiter {
    struct list_node link; /* unlinked once the waiter has a slot */
    pthread_cond_t wake;
};

struct value_slots {
    pthread_mutex_t mutex;
    unsigned count;
    unsigned n_taken;
    struct list_node waiters;    /* empty unless all slots are taken */
    _Atomic uint64_t granted_ms; /* when a slot last got a new holder */
    atomic_bool is_waiting[LIMIT_SHARDS];
    atomic_uint n_waiters; /* changes only under the mutex */
    atomic_int n_parked;
};

struct value_slots *value_slots_new(unsigned count) {
    ASSERT(count > 0);
    struct value_slots *slots = mem_zalloc(1, sizeof *slots);
    pthread_mutex_init(&slots->mutex, NULL);
    slots->count = count;
    list_init(&slots->waiters);
    return slots;
}

void value_slots_free(struct value_slots *slots) {
    ASSERT(slots->n_taken == 0 && slots->n_parked == 0);
    pthread_mutex_destroy(&slots->mutex);
    mem_free(slots);
}

/* Called with the mutex. */
static bool take_free_slot(struct value_slots *slots) {
    if (slots->n_taken == slots->count) {
        return false;
    }
    slots->n_taken++;
    slots->granted_ms = clock_coarse_ms();
    return true;
}

bool value_slots_try(struct value_slots *slots) {
    pthread_mutex_lock(&slots->mutex);
    bool is_taken = take_free_slot(slots);
    pthread_mutex_unlock(&slots->mutex);
    return is_taken;
}

void value_slots_wait(struct value_slots *slots, unsigned shard) {
    pthread_mutex_lock(&slots->mutex);
    if (!take_free_slot(slots)) {
        struct waiter waiter;
        pthread_cond_init(&waiter.wake, NULL);
        list_push(&slots->waiters, &waiter.link);
        slots->n_waiters++;
        slots->is_waiting[shard] = true;
        while (!list_empty(&waiter.link)) {
            pthread_cond_wait(&waiter.wake, &slots->mutex);
        }
        slots->is_waiting[shard] = false;
        pthread_cond_destroy(&waiter.wake);
    }
    pthread_mutex_unlock(&slots->mutex);
}

void value_slots_return(struct value_slots *slots) {
    pthread_mutex_lock(&slots->mutex);
    ASSERT(slots->n_taken > 0);
    if (list_empty(&slots->waiters)) {
        slots->n_taken--;
    } else {
        struct waiter *next = LIST_ENTRY(list_first(&slots->waiters), struct waiter, link);
        list_remove(&next->link);
        slots->n_waiters--;
        slots->granted_ms = clock_coarse_ms();
        pthread_cond_signal(&next->wake);
    }
    pthread_mutex_unlock(&slots->mutex);
}

bool value_slots_has_waiters(const struct value_slots *slots) {
    return slots->n_waiters > 0;
}

bool value_slots_is_delaying(const struct value_slots *slots, unsigned shard) {
    return slots->is_waiting[shard] && clock_coarse_ms() < slots->granted_ms + STALLED_MS;
}

void value_slots_set_parked(struct value_slots *slots, bool is_parked) {
    slots->n_parked += is_parked ? 1 : -1;
}

bool value_slots_has_many_parked(const struct value_slots *slots) {
    return slots->n_parked >= (int)slots->count;
}
