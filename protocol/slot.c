#include "protocol/slot.h"

#include "base/assert.h"

/* A CRC table for four bits at a time. Speed matters because every operation hashes its project
 * name. */
static const uint16_t remainders[16] = {
    0x0000, 0x1021, 0x2042, 0x3063, 0x4084, 0x50a5, 0x60c6, 0x70e7,
    0x8108, 0x9129, 0xa14a, 0xb16b, 0xc18c, 0xd1ad, 0xe1ce, 0xf1ef,
};

static uint16_t add_bits(uint16_t crc, unsigned four) {
    return (uint16_t)(crc << 4) ^ remainders[(crc >> 12) ^ four];
}

uint16_t slot_crc16(struct slice bytes) {
    uint16_t crc = 0;
    for (size_t i = 0; i < bytes.size; i++) {
        crc = add_bits(crc, bytes.data[i] >> 4);
        crc = add_bits(crc, bytes.data[i] & 15);
    }
    return crc;
}

unsigned slot_of(struct slice project) {
    return slot_crc16(project) % SLOT_COUNT;
}

unsigned slot_shard(unsigned slot, unsigned n_shards) {
    ASSERT(slot < SLOT_COUNT);
    ASSERT(n_shards > 0 && n_shards <= SLOT_COUNT);
    return slot * n_shards / SLOT_COUNT;
}

unsigned slot_of_key(struct slice key) {
    struct slice rest = key;
    struct slice tag;
    if (slice_try_cut(&rest, '{', &tag) && slice_try_cut(&rest, '}', &tag) && tag.size > 0) {
        key = tag;
    }
    return slot_of(key);
}
