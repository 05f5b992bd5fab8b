/* Eviction from the databases that have a policy.
 *
 * A command never evicts, because it has already looked up the keys that it works on. Instead, a
 * write may take the project above its quota, as long as it would fit if those databases were
 * empty. The leader then chooses victims, and logs them as EVICT in a purge entry.
 *
 * The leader makes *passes* over the keys in their order (eviction_plan.c), and the policy judges
 * each key (eviction_order.h). LRU and LFU use Corbató's clock algorithm: a pass decrements each
 * key's counter (catalog/use_counters.h), and chooses older keys whose counter was zero. This needs
 * no index, and a read changes nothing that is replicated.
 *
 * Two rules bound the usage (exec/eviction.c):
 *
 *   - Beyond an *overdraft*, writes are postponed unless evictions have made room for them.
 *   - If a pass finds that the keys that cannot be evicted exceed the quota, the leader logs that
 *     the project is *exhausted*. The ordinary quota then applies until the usage is within it. */
#pragma once

#include "node/machine/catalog/evictor.h"
#include "node/machine/keyspace/context.h"

/* Records a lookup in a database that has a policy, if it counts as a use of the key. */
void eviction_note_lookup(const struct operation *op, const struct key *key);

/* These decide results, so all replicas must agree on them. */

/* Returns whether eviction_allows() has to see the key's value. */
bool eviction_needs_value(const struct key *key);
/* Returns whether an existing key of a database that has a policy may be evicted. */
bool eviction_allows(const struct project *database, const struct key *key, struct slice value);
/* Returns whether a key of `key_bytes` should be evicted while the project uses `used_bytes`. */
bool eviction_is_needed(const struct project *owner, uint64_t used_bytes, uint64_t key_bytes);

/* eviction_plan.c: appends EVICT operations as u32+ bytes, and updates state.next_eviction_ms. The
 * parameters are those of machine_plan_purge(). */
enum error_code eviction_plan(struct keyspace *keyspace, uint64_t now_ms, bool restarts,
                              struct buffer *commands, struct error *error);
