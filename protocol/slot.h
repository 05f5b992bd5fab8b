/* Maps a project to its slot with the hash of the Redis Cluster specification: CRC16 (XMODEM:
 * polynomial 0x1021, initial value 0) modulo 16384. */
#pragma once

#include "base/bytes.h"

enum { SLOT_COUNT = 16384 };

uint16_t slot_crc16(struct slice bytes);
unsigned slot_of(struct slice project);

/* Returns the slot's shard before any split. Shards own contiguous ranges whose sizes differ by at
 * most one. */
unsigned slot_shard(unsigned slot, unsigned n_shards);

/* Returns a key's Redis Cluster slot. If the key has a non-empty {tag}, only the tag is hashed. */
unsigned slot_of_key(struct slice key);
