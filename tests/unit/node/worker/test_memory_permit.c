#include <pthread.h>
#include <sched.h>

#include "node/worker/memory_permit.h"
#include "tests/unit/test.h"

enum { HOLDER, FOLLOWER, NEW_LEADER, RESERVER, SHARDS };

static struct memory_permit *permit;

static void *wait_for_permit(void *shard) {
    memory_permit_wait(permit, *(unsigned *)shard);
    return NULL;
}

TEST(a_leader_with_a_waiting_entry_goes_first) {
    static unsigned shards[SHARDS] = {HOLDER, FOLLOWER, NEW_LEADER, RESERVER};
    static const unsigned order[SHARDS] = {HOLDER, NEW_LEADER, FOLLOWER, RESERVER};
    pthread_t threads[SHARDS];
    permit = memory_permit_new();
    assert_true(memory_permit_try(permit, HOLDER, false));
    for (unsigned shard = FOLLOWER; shard <= NEW_LEADER; shard++) {
        assert_int_equal(pthread_create(&threads[shard], NULL, wait_for_permit, &shards[shard]), 0);
        while (!memory_permit_is_queued(permit, shard)) {
            sched_yield();
        }
    }
    memory_permit_set_leader(permit, RESERVER, true);
    assert_false(memory_permit_reserve(permit, RESERVER, false));
    memory_permit_set_leader(permit, NEW_LEADER, true);
    for (unsigned i = 1; i < SHARDS; i++) {
        memory_permit_end_job(permit, order[i - 1], false);
        assert_int_equal(memory_permit_holder(permit), order[i]);
        assert_true(order[i] == RESERVER || pthread_join(threads[order[i]], NULL) == 0);
    }
    assert_false(memory_permit_try(permit, RESERVER, true));
    assert_true(memory_permit_reserve(permit, RESERVER, false));
    memory_permit_free(permit);
}
