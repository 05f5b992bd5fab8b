/* CLIENT INFO, CLIENT LIST, CLIENT UNBLOCK and CLIENT KILL. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/host.h"

/* Runs a CHANNEL_QUERY_CLIENTS or CHANNEL_QUERY_UNBLOCK on this node's connections. */
struct channel_tally clients_answer(struct session_host *host, const struct channel_query *query);
/* Runs a CHANNEL_QUERY_KILL, and returns the number of connections that it has closed. */
uint64_t clients_kill(struct session_host *host, const struct channel_query *query);
