/* Runs a command on the connections of all nodes instead of on a shard. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/call.h"

/* Checks the session's token, and replies with the combined answer for its project. */
void call_query_nodes(struct call *call, enum channel_query_kind kind, const struct slice *args,
                      unsigned n_args);
