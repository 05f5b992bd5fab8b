/* The division of a node's memory for idempotency sessions among its shards. */
#include "base/limits.h"
#include "base/prng.h"
#include "node/machine/codec/command.h"
#include "node/replica/once_pool.h"
#include "tests/unit/test.h"

enum { SHARDS_MAX = 64 };
#define BUDGET_BYTES (192 * MIB)
#define POOL_BYTES (BUDGET_BYTES / 2)

static uint64_t limit_of(const uint64_t *used, unsigned n_shards, unsigned shard) {
    struct once_pool pool = once_pool_make(BUDGET_BYTES, n_shards);
    for (unsigned i = 0; i < n_shards; i++) {
        once_pool_add_replica(&pool, used[i]);
    }
    return once_pool_limit(&pool, used[shard]);
}

/* Returns the limit as the state machine reads it from an entry. */
static uint64_t logged(uint64_t limit) {
    struct buffer bytes = {0};
    struct command_batch batch;
    command_batch_begin(&bytes, 0, 0);
    command_batch_set_once_bytes(bytes.data, limit);
    assert_int_equal(command_batch_decode(buffer_slice(&bytes), &batch, NULL), ERROR_NONE);
    buffer_free(&bytes);
    return batch.once_bytes;
}

TEST(a_shard_beside_idle_ones_gets_half_of_the_memory) {
    const uint64_t used[SHARDS_MAX] = {40 * MIB};
    for (unsigned n = 1; n <= SHARDS_MAX; n++) {
        assert_in_range(limit_of(used, n, 0), POOL_BYTES / 2, POOL_BYTES);
    }
}

TEST(shards_that_fill_their_limits_in_any_order_fit_together) {
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned n = 1; n <= SHARDS_MAX; n++) {
        uint64_t used[SHARDS_MAX] = {0};
        uint64_t total = 0;
        for (unsigned step = 0; step < 200; step++) {
            unsigned shard = (unsigned)prng_below(&prng, n);
            uint64_t limit = limit_of(used, n, shard);
            assert_true(limit >= POOL_BYTES / 2 / n && limit >= used[shard]);
            limit = logged(limit);
            total -= used[shard];
            used[shard] = prng_below(&prng, 2) == 0 ? limit : prng_below(&prng, limit);
            total += used[shard];
            assert_true(total <= POOL_BYTES);
        }
    }
}

TEST(a_shard_keeps_its_reserve_when_the_others_are_overfull) {
    const uint64_t used[] = {0, 10 * POOL_BYTES};
    assert_int_equal(limit_of(used, 2, 0), POOL_BYTES / 4);
}
