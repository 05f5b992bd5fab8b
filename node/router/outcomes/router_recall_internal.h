/* Determines the outcome of writes to a shard without a local replica. */
#pragma once

#include "node/router/forward.h"
#include "node/router/op.h"
#include "node/worker/jobs.h"

struct route;

/* Caches the results of an apply job for the gateways that have no replica. */
void recall_keep_results(struct route *route, const struct job *job);
/* Asks the leader for the outcome of the writes in flight, once the log has decided it. */
void recall_if_needed(struct route *route, uint64_t now_ms);
/* Handles a RECALL or RECALLED message. Returns false if it is malformed. */
bool recall_receive(struct router *router, uint64_t from, const struct peer_message *message);
