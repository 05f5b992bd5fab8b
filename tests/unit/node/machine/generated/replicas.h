/* Two replicas of one shard, which must have the same results, events and digests. The primary
 * keeps everything in memory. The twin has a small cache, and flushes, compacts, crashes and is
 * replaced by its snapshots at random moments. */
#pragma once

#include "node/machine/machine.h"

enum { ENTRY_WRITES_MAX = 256, SESSION_MEMORY_BYTES = 512 << 10 };

/* Starts a new shard at this feature level. */
void replicas_open(uint64_t seed, unsigned level);
void replicas_close(void);
struct machine_state replicas_state(void);
/* Gives every further entry of this shard SESSION_MEMORY_BYTES, instead of only some. */
void replicas_limit_sessions(void);

/* Adds an encoded write to the next entry. `result` must be zeroed, and receives the outcome unless
 * it is NULL. A write of gateway 0 is never postponed. */
void replicas_propose(struct slice command, uint32_t gateway, struct result *result);
void replicas_propose_number(struct command command, uint64_t number, uint32_t gateway);
void replicas_commit(uint64_t elapsed_ms);
/* Lets one replica plan purges and evictions, and applies them. */
void replicas_purge(void);
struct result replicas_read(struct slice command);

bool results_are_equal(const struct result *a, const struct result *b);
