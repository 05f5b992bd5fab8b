/* The IDs of idempotency sessions that are opened in a shard that has split.
 *
 * A client may use one session for all shards that descend from the same initial shard, but opens
 * it in only one of them. The ID tells the others until when they may adopt the session: the time
 * at which it would expire if unused. No shard forgets the session before then, so none adopts it
 * twice.
 *
 *     8 random bytes, u32 that time in seconds, u16 TTL in units of 2 seconds, u16 checksum */
#pragma once

#include "base/crc32c.h"
#include "node/machine/codec/command.h"

enum {
    ONCE_STAMP_TIME_OFFSET = 8,
    ONCE_STAMP_TTL_OFFSET = 12,
    ONCE_STAMP_CRC_OFFSET = 14,
    ONCE_STAMP_UNIT_MS = 2000
};

struct once_stamp {
    uint64_t until_ms; /* 0 if the ID has no stamp */
    uint64_t ttl_ms;
};

static inline void once_stamp_put(uint8_t id[COMMAND_SESSION_SIZE], struct once_stamp stamp) {
    bytes_put_u32(id + ONCE_STAMP_TIME_OFFSET, (uint32_t)((stamp.until_ms + 999) / 1000));
    bytes_put_u16(id + ONCE_STAMP_TTL_OFFSET,
                  (uint16_t)((stamp.ttl_ms + ONCE_STAMP_UNIT_MS - 1) / ONCE_STAMP_UNIT_MS));
    bytes_put_u16(id + ONCE_STAMP_CRC_OFFSET, (uint16_t)crc32c(0, id, ONCE_STAMP_CRC_OFFSET));
}

static inline struct once_stamp once_stamp_of(const uint8_t id[COMMAND_SESSION_SIZE]) {
    if (bytes_get_u16(id + ONCE_STAMP_CRC_OFFSET) !=
        (uint16_t)crc32c(0, id, ONCE_STAMP_CRC_OFFSET)) {
        return (struct once_stamp){0};
    }
    return (struct once_stamp){
        .until_ms = (uint64_t)bytes_get_u32(id + ONCE_STAMP_TIME_OFFSET) * 1000,
        .ttl_ms = (uint64_t)bytes_get_u16(id + ONCE_STAMP_TTL_OFFSET) * ONCE_STAMP_UNIT_MS};
}
