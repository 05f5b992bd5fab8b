#include "protocol/slot.h"
#include "base/limits.h"
#include "tests/unit/test.h"

TEST(crc16_known_values) {
    assert_int_equal(slot_crc16(slice_of("123456789")), 0x31C3);
    assert_int_equal(slot_crc16(slice_of("")), 0);
    assert_int_equal(slot_crc16(slice_make("\0", 1)), 0);
    /* What CLUSTER KEYSLOT of a Redis server answers. */
    assert_int_equal(slot_of(slice_of("foo")), 12182);
    assert_int_equal(slot_of(slice_of("bar")), 5061);
    assert_int_equal(slot_of(slice_of("default")), 5718);
}

/* For every number of shards: their ranges follow each other, and no two differ by more than one.
 */
TEST(shards_partition_the_slots) {
    for (unsigned n = 1; n <= LIMIT_SHARDS; n++) {
        unsigned slot = 0;
        for (unsigned shard = 0; shard < n; shard++) {
            unsigned first = slot;
            while (slot < SLOT_COUNT && slot_shard(slot, n) == shard) {
                slot++;
            }
            assert_in_range(slot - first, SLOT_COUNT / n, SLOT_COUNT / n + 1);
        }
        assert_int_equal(slot, SLOT_COUNT);
    }
}
