/* Carries out the steps of a confirmed recovery plan that involve this node. Event loop only. */
#pragma once

#include "node/cluster/recovery/log_scanner.h"
#include "node/cluster/recovery/messages.h"

struct executor;

struct executor *executor_new(struct local_node *local, struct shards *shards,
                              struct registry *registry, const struct log_scanner *scanner);
void executor_free(struct executor *executor);

/* Returns the highest feature level of this node's replicas. All members support that level. */
unsigned executor_known_level(const struct shards *shards);

/* The executor must not be working. */
void executor_start(struct executor *executor, const struct survey *order);
/* Call this on every tick. Without a coordinator, it stops waiting for snapshots. */
void executor_update(struct executor *executor, bool has_coordinator);
bool executor_is_working(const struct executor *executor);
/* Why a step of the latest order has failed, or "". */
const char *executor_failure(const struct executor *executor);
