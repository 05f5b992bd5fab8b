/* Selects a node for each request, and decides whether to retry or complete it. */
#pragma once

#include "client/src/connection.h"

/* Routes or completes the requests in client->to_route. */
void route_queued_requests(ikv_client *client);
/* Completes or retries the requests that the reply in the pipeline's builder answers. */
void route_process_reply(struct pipeline *pipeline);
/* Fails a request because the client is closing. */
void route_abandon(struct request *request);
