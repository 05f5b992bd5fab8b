/* What becomes of requests: which node each one goes to, whether again, and how it ends. */
#pragma once

#include "client/src/connection.h"

/* Routes or ends the requests in client->returned. */
void route_returned(ikv_client *client);
/* Takes the answers that a connection can read now. */
void route_answers(struct connection *connection);
/* Has a request ended because the client is closed. */
void route_abandon(struct request *request);
