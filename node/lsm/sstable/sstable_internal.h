/* What writing and reading an SSTable share. */
#pragma once

#include "base/crc32c.h"
#include "node/lsm/sstable/sstable.h"

enum { EXPIRY_ENTRY_SIZE = 12 }; /* bytes */

/* Skips the first four bytes, which hold the checksum itself. */
static inline uint32_t sstable_checksum(uint64_t salt, uint64_t number, struct slice bytes) {
    return crc32c_salted(salt, number, slice_make(bytes.data + 4, bytes.size - 4));
}
