/* Clients that keep reading and incrementing a counter through every node, in every shard. Unlike
 * the model clients, they tolerate recoveries, which may lose acknowledged writes. */
#pragma once

#include "tests/sim/cluster.h"

/* Starts the clients that are missing. Call it again after a split. */
void counters_start(void);
/* Sends requests at once if a term has changed at the node, so that they arrive during elections.
 * Call it after each iteration of a node's loop. */
void counters_observe(const struct node *node);
/* While this is set, a counter may fall. It must never count an increment twice. */
void counters_allow_loss(bool is_allowed);
/* Runs the simulation until every client has had another request served. */
void counters_await_progress(void);
/* From now on, the clients also write larger values, which fill the memtables. */
void counters_add_padding(void);
/* Runs the simulation until a write and then a read have succeeded in every shard, through each of
 * these nodes (node n is bit n). Fails if that takes longer than `within_ns`. */
void counters_require_service(uint64_t nodes, uint64_t within_ns);
/* Returns the number of replies that were checked. */
uint64_t counters_stop(void);
