/* Expiry in the state machine.
 *
 * From feature level 4 on, the shard's clock is the highest time of any applied batch. A key is
 * *expired* once its expiry is at or before the clock, and every command then treats it as missing.
 * It stays in the counts and in the digest until it is *purged*, which emits its `expired` event.
 * All replicas purge a key at the same point of the log, in one of three ways:
 *
 *   - A logged command looks the key up.
 *   - A write would exceed the quota, and purges its project's keys by expiry and name until
 *     the write fits.
 *   - The leader lists the key in a purge entry. The leader has to choose, because the cost of
 *     finding expired keys depends on each replica's files (node/lsm/expiry_index.h): a step that
 *     is bounded by work would end at a different key on each replica.
 *
 * A purge entry also carries a *watermark*, the time up to which all keys have been purged. It only
 * lets searches skip old index entries. A lower watermark gives the same results.
 *
 * Below level 4, each batch first purges keys by expiry, project and name, up to MACHINE_PURGE_STEP
 * keys or MACHINE_PURGE_BYTES. The clock stops one millisecond before the first one that remains.
 * Expired tokens and idempotency sessions are purged in such steps at every level. */
#pragma once

#include "node/machine/keyspace/rows.h"

/* Starts a batch: advances the clock, and purges what every batch has to. `session_left_ms` is the
 * expiry time of the first expired session that remains, or 0. */
enum error_code expiry_advance(struct keyspace *keyspace, uint64_t now_ms, uint64_t session_left_ms,
                               struct error *error);
/* Updates state.next_expiry_ms, given the earliest expiry time of any session. */
enum error_code expiry_update_next(struct keyspace *keyspace, uint64_t session_ms,
                                   struct error *error);
/* Purges the expired keys of an owner's databases until `growth` more bytes fit, or none is left.
 */
enum error_code expiry_reclaim(struct keyspace *keyspace, const struct project *project,
                               uint64_t growth, bool *fits, struct error *error);
/* purge_plan.c: see machine_plan_purge(). */
enum error_code expiry_plan_purge(struct keyspace *keyspace, uint64_t now_ms, bool restarts,
                                  struct buffer *batch, struct error *error);
/* For the next few seconds, purges the database's keys without waiting for the shard's backlog. */
void expiry_prioritize(struct keyspace *keyspace, const struct project *database, uint64_t now_ms);
/* Returns ERROR_CORRUPT. */
enum error_code expiry_index_corrupt_error(const struct keyspace *keyspace, struct error *error);
