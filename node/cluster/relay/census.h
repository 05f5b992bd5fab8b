/* Runs the queries of channel_query.h. Only a client's own node knows about it, so a query goes to
 * every connected node. A node that disconnects, or does not answer within half of
 * request_timeout_ms, is left out of the result. Later queries do not wait for that node until it
 * answers again. Event loop only. */
#pragma once

#include "node/cluster/state/registry.h"
#include "node/router/op.h"
#include "node/sessions/host.h"

struct pubsub_census;

struct pubsub_census *census_new(const struct local_node *local, struct registry *registry,
                                 struct session_host *sessions);
/* Completes the remaining operations. Accepts NULL. */
void census_free(struct pubsub_census *census);
/* Takes a COMMAND_CHANNEL_QUERY until its `done`. */
void census_submit(struct pubsub_census *census, struct op *op);
/* Handles CENSUS and CENSUS_REPLY. Returns false if the message is malformed. */
bool census_receive(struct pubsub_census *census, uint64_t from,
                    const struct peer_message *message);
/* Stops waiting for nodes that are disconnected or late. */
void census_tick(struct pubsub_census *census, uint64_t now_ms);
/* Calls `done` for the finished operations, at the end of a loop iteration. */
void census_deliver_results(struct pubsub_census *census);
