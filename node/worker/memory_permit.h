/* Bounds the memory of the requests of all shards together.
 *
 * The budget of one request is a large part of a node's memory, and its cost is unknown until it
 * runs. Each shard may therefore use only a small amount freely. For more it needs the node's only
 * permit, which it keeps until it has flushed what it wrote. Shards get the permit in the order in
 * which they asked. A job with the permit never waits for another shard, and no job waits for the
 * permit while it has a value slot (value_slots.h), so they cannot deadlock.
 *
 * A read that cannot get the permit gives up, so that the shard serves other requests, and runs
 * again when the permit is offered to its shard. A leader likewise reserves the permit before it
 * logs a large write. An entry without a reservation, as on a follower, waits on its thread,
 * because its shard cannot do anything else before it.
 *
 * Rows that the disk has no room for do not keep the permit, and are counted instead: see
 * job_memory.h. All functions are thread-safe. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum { PERMIT_NO_HOLDER = UINT16_MAX };

struct memory_permit;

struct memory_permit *memory_permit_new(void);
void memory_permit_free(struct memory_permit *permit);

/* A leader's entry lacks a reservation if that has expired, or if the leader is new. It then goes
 * first, because all clients of its shard are waiting for it. */
void memory_permit_set_leader(struct memory_permit *permit, unsigned shard, bool leads);
/* Returns the shard that has the permit or an offer of it, or PERMIT_NO_HOLDER. */
unsigned memory_permit_holder(const struct memory_permit *permit);
/* Takes the permit, or puts the shard in line and returns false. A read cannot use the permit while
 * it covers unflushed rows. */
bool memory_permit_try(struct memory_permit *permit, unsigned shard, bool is_read);
/* Keeps the permit for a write that is about to be logged, or puts the shard in line and returns
 * false. */
bool memory_permit_reserve(struct memory_permit *permit, unsigned shard, bool is_script);
/* Blocks until the shard has the permit. */
void memory_permit_wait(struct memory_permit *permit, unsigned shard);
/* Does the same without a leader's priority, for waits that could otherwise starve followers. */
void memory_permit_wait_in_order(struct memory_permit *permit, unsigned shard);
/* Called after each job of the holder. Passes the permit on, unless it `has_rows` to flush. */
void memory_permit_end_job(struct memory_permit *permit, unsigned shard, bool has_rows);
/* Passes on a permit that its holder does not use: the request may have been canceled, or the
 * replica halted or replaced. `has_jobs` tells whether that shard has any job. Returns true if it
 * did. */
bool memory_permit_reclaim(struct memory_permit *permit, unsigned holder, bool has_jobs,
                           bool is_urgent);

void memory_permit_set_stranded(struct memory_permit *permit, unsigned shard, uint64_t bytes);
/* Returns the total of all shards. */
uint64_t memory_permit_stranded_bytes(const struct memory_permit *permit);
bool memory_permit_is_stranded(const struct memory_permit *permit, unsigned shard);
/* Called by a job that has the permit. Lets other shards use the permit until at most `max_bytes`
 * are stranded, and returns with it. */
void memory_permit_await_room(struct memory_permit *permit, unsigned shard, uint64_t max_bytes);
/* Ends all such waits, so that the node can shut down. */
void memory_permit_close(struct memory_permit *permit);

bool memory_permit_is_queued(struct memory_permit *permit, unsigned shard);
bool memory_permit_is_reserved(struct memory_permit *permit, unsigned shard);
/* Whether the holder has kept the permit for so long that those who wait for it should time out. */
bool memory_permit_has_stalled(const struct memory_permit *permit);
/* Whether an entry of the shard is waiting, and the permit has not stalled. */
bool memory_permit_is_delaying(struct memory_permit *permit, unsigned shard);
