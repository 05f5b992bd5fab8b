/* Which slot a project lives in: CRC16 (XMODEM: polynomial 0x1021, start 0) modulo 16384, the same
 * hash as in the Redis Cluster specification. */
#pragma once

#include "base/bytes.h"

enum { SLOT_COUNT = 16384 };

uint16_t slot_crc16(struct slice bytes);
unsigned slot_of(struct slice project);

/* Shards own contiguous ranges of slots, equal but for one slot. */
unsigned slot_shard(unsigned slot, unsigned n_shards);
