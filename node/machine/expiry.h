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
 *     finding expired keys depends on each replica's files (node/rows/due.h): a step that is
 *     bounded by work would end at a different key on each replica.
 *
 * A purge entry also carries a *watermark*, the time up to which all keys have been purged. It only
 * lets searches skip old index entries. A lower watermark gives the same results.
 *
 * Below level 4, each batch first purges keys by expiry, project and name, up to MACHINE_PURGE_STEP
 * keys or MACHINE_PURGE_BYTES. The clock stops one millisecond before the first one that remains.
 * Expired tokens and idempotency sessions are purged in such steps at every level. */
#pragma once

#include "node/machine/machine.h"

static inline bool expiry_is_exact(const struct machine_state *state) {
    return state->level >= MACHINE_LEVEL_4;
}

/* Searches for keys that expire up to `now_ms`, with bounded work, and puts a purge entry into the
 * empty buffer. The buffer stays empty if there is nothing to log. Changes no replicated state.
 *
 * The entry must be proposed with a time of at least `now_ms`. The next search continues after its
 * keys, so it must set `restarts` unless the entry has been applied. */
enum error_code machine_plan_purge(struct machine *machine, uint64_t now_ms, bool restarts,
                                   struct buffer *batch, struct error *error);
bool machine_entry_purges(struct slice payload);
