/* CLIENT INFO, CLIENT LIST and CLIENT UNBLOCK. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/host.h"

/* Runs a CHANNEL_QUERY_CLIENTS or CHANNEL_QUERY_UNBLOCK on this node's connections. */
struct channel_tally clients_answer(struct session_host *host, const struct channel_query *query);
