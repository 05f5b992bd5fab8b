/* Selects a node for each request, and decides whether to retry or complete it. */
#pragma once

#include "client/src/connection.h"

/* Routes or completes the requests in client->to_route. */
void route_queued_requests(ikv_client *client);
/* Processes all replies that are available on the connection. */
void route_process_replies(struct connection *connection);
/* Fails a request because the client is closing. */
void route_abandon(struct request *request);
