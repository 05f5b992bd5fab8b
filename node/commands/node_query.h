/* Runs a command on the connections of all nodes instead of on a shard. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/call.h"

/* Checks the session's token, and replies with the combined answer for its project. */
void call_query_nodes(struct call *call, enum channel_query_kind kind, const struct slice *args,
                      unsigned n_args);

/* Receives the nodes' answers or an error. Returns false to reply with the result. */
typedef bool (*gather_done)(struct session *session, const struct result *result,
                            struct buffer *out);
/* Like call_query_nodes(), for a query whose answers the caller combines. */
void call_gather(struct call *call, enum channel_query_kind kind, struct slice arg,
                 gather_done done);
/* Makes an encoded query the next operation of a step that has already checked the token. An
 * empty query only waits until the other nodes know this node's subscriptions. */
void node_query_prepare(struct call_step *step, const struct session *session, struct slice query);
