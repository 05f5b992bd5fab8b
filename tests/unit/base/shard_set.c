#include "base/shard_set.h"

#include "base/prng.h"
#include "tests/unit/test.h"

TEST(a_set_of_shards_is_walked_as_an_array_would_be) {
    struct prng prng;
    struct shard_set set = {0};
    bool has[LIMIT_SHARDS] = {false};
    prng_seed(&prng, 1);
    for (unsigned step = 0; step < 3000; step++) {
        unsigned shard = (unsigned)prng_below(&prng, LIMIT_SHARDS);
        /* Mostly few, so that words become empty again. */
        bool adds = shard_set_count(&set) < 1 + step / 100;
        shard = adds || shard_set_next(&set, shard) == LIMIT_SHARDS ? shard
                                                                    : shard_set_next(&set, shard);
        (adds ? shard_set_add : shard_set_remove)(&set, shard);
        has[shard] = adds;
        unsigned next = LIMIT_SHARDS;
        unsigned n = 0;
        assert_int_equal(shard_set_next(&set, LIMIT_SHARDS), LIMIT_SHARDS);
        for (unsigned i = LIMIT_SHARDS; i-- > 0;) {
            next = has[i] ? i : next;
            n += has[i];
            assert_int_equal(shard_set_next(&set, i), next);
        }
        assert_int_equal(shard_set_count(&set), n);
        assert_int_equal(shard_set_is_empty(&set), n == 0);
    }
}
