#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>

#include "node/worker/value_slots.h"
#include "tests/unit/test.h"

enum { SLOTS = 2, SHARDS = 4, ROUNDS = 2000 };

static struct value_slots *slots;
static unsigned shards[SHARDS] = {0, 1, 2, 3};
static atomic_uint n_holders;
static atomic_bool was_exceeded;

static void *wait_for_slot(void *shard) {
    value_slots_wait(slots, *(unsigned *)shard);
    return NULL;
}

TEST(waiting_shards_get_slots_in_order) {
    pthread_t threads[SHARDS];
    slots = value_slots_new(SLOTS);
    for (unsigned i = 0; i < SLOTS; i++) {
        assert_true(value_slots_try(slots));
    }
    for (unsigned shard = 0; shard < SHARDS; shard++) {
        assert_int_equal(pthread_create(&threads[shard], NULL, wait_for_slot, &shards[shard]), 0);
        while (!value_slots_is_delaying(slots, shard)) {
            sched_yield();
        }
    }
    for (unsigned next = 0; next < SHARDS; next++) {
        value_slots_return(slots);
        assert_false(value_slots_try(slots));
        assert_int_equal(pthread_join(threads[next], NULL), 0);
        for (unsigned shard = 0; shard < SHARDS; shard++) {
            assert_int_equal(value_slots_is_delaying(slots, shard), shard > next);
        }
    }
    for (unsigned i = 0; i < SLOTS; i++) {
        value_slots_return(slots);
    }
    value_slots_free(slots);
}

static void *take_slots_repeatedly(void *shard) {
    for (unsigned i = 0; i < ROUNDS; i++) {
        wait_for_slot(shard);
        if (++n_holders > SLOTS) {
            was_exceeded = true;
        }
        n_holders--;
        value_slots_return(slots);
    }
    return NULL;
}

TEST(contending_shards_finish_and_never_exceed_the_slots) {
    pthread_t threads[SHARDS];
    slots = value_slots_new(SLOTS);
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, take_slots_repeatedly, &shards[i]), 0);
    }
    for (unsigned i = 0; i < SHARDS; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    assert_false(was_exceeded);
    value_slots_free(slots);
}
