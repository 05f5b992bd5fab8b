/* CRC-32C (Castagnoli, polynomial 0x1EDC6F41 reflected), as in RFC 3720 section B.4. */
#pragma once

#include "base/bytes.h"

/* Extends the checksum `crc`, which starts at 0, by `size` bytes. Uses the CPU's CRC instruction if
 * available. */
uint32_t crc32c(uint32_t crc, const void *data, size_t size);

/* The table-driven implementation, for CPUs without that instruction and for testing the fast
 * path. */
uint32_t crc32c_table(uint32_t crc, const void *data, size_t size);

/* Also covers a file's salt and an item's number, so that intact bytes in the wrong place fail. */
static inline uint32_t crc32c_salted(uint64_t salt, uint64_t number, struct slice bytes) {
    uint8_t place[16];
    bytes_put_u64(place, salt);
    bytes_put_u64(place + 8, number);
    return crc32c(crc32c(0, place, sizeof place), bytes.data, bytes.size);
}
