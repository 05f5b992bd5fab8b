/* The limits of the queues and caches that other nodes fill. config_needed_memory() adds them up.
 */
#pragma once

#include "base/limits.h"

/* A peer has a send queue for each kind of traffic, which drops messages when it is full. Reads
 * pause at half of it, and the other half must hold a value of the default max_value. The size
 * therefore cannot shrink with the node's memory. */
enum { LINK_QUEUE_BYTES = 32 << 20, LINK_QUEUES = 2, ROUTER_REPLY_QUEUE = LINK_QUEUE_BYTES / 2 };

/* Once this much is held for all gateways together, further replies are dropped. */
#define UNSENT_REPLIES_BYTES (2 * LIMIT_REPLY_SIZE)

#define OUTCOMES_BYTES (32 * MIB)             /* for all shards; the oldest results are evicted */
#define OUTCOMES_NO_PLACEMENT_BYTES (4 * MIB) /* the limit if every node has every shard */

/* A node with little memory lowers these two limits; see node/config/config_memory.c. The first is
 * what one project can have in flight at one gateway. */
#define LARGE_RESULTS_BYTES (16 * MIB + LIMIT_ENTRY_SIZE)
#define QUEUED_SCRIPTS_BYTES (64 * MIB)
