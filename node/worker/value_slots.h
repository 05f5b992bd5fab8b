/* Limits how many requests of a node copy large values at the same time.
 *
 * A request can copy two stored values before its budget shows that it needs the memory permit
 * (memory_permit.h), and some commands never need it. Each thread of each worker could therefore
 * hold two values of the largest size. A request takes a slot before it copies a value that exceeds
 * its shard's share of memory, and returns the slot when it ends. While other shards wait, a long
 * transaction frees its copies and returns the slot earlier: see keyspace_end_turn_if_due().
 *
 * A job with the permit needs no slot, and a request returns its slot before it waits for the
 * permit. It keeps its copies meanwhile, and counts as *parked*. While many requests are parked,
 * writes take the permit before they copy, so there are fewer than two parked requests per slot.
 * A request that then waits for room on a full disk (job_memory.h) is not counted. Writes must not
 * wait for room before they copy: most need none, and the deletion that makes room may follow them.
 *
 * Slots only delay requests, and never change a result. All functions are thread-safe. */
#pragma once

#include <stdbool.h>

struct value_slots;

struct value_slots *value_slots_new(unsigned count);
void value_slots_free(struct value_slots *slots);

/* Takes a slot if one is free. */
bool value_slots_try(struct value_slots *slots);
/* Blocks until the shard has a slot. Shards get their slots in the order in which they asked. */
void value_slots_wait(struct value_slots *slots, unsigned shard);
void value_slots_return(struct value_slots *slots);
bool value_slots_has_waiters(const struct value_slots *slots);
/* Whether the shard is waiting, and a slot has had a new holder within the last minute. */
bool value_slots_is_delaying(const struct value_slots *slots, unsigned shard);

/* A request calls this before it returns its slot to wait for the permit, and after that wait. */
void value_slots_set_parked(struct value_slots *slots, bool is_parked);
/* Whether at least as many requests are parked as there are slots. */
bool value_slots_has_many_parked(const struct value_slots *slots);
