/* What writing and reading an SSTable share. */
#pragma once

#include "base/crc32c.h"
#include "node/lsm/sstable/sstable.h"

enum { DUE_ENTRY = 12 }; /* bytes */

/* Of bytes that begin with room for it. */
static inline uint32_t sstable_checksum(uint64_t salt, uint64_t number, struct slice bytes) {
    uint8_t place[16];
    bytes_put_u64(place, salt);
    bytes_put_u64(place + 8, number);
    return crc32c(crc32c(0, place, sizeof place), bytes.data + 4, bytes.size - 4);
}
