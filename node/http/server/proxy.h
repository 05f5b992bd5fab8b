/* Undoes the effects of a reverse proxy on a request. Pure. */
#pragma once

#include "node/http/server/request.h"
#include "node/sessions/host.h"

/* Removes the path of http_public_url from the request's path, if the proxy has not done so. */
void proxy_strip_prefix(struct http_request *request, const char *prefix);

/* Replaces `peer` with the last address in X-Forwarded-For, which is the only one that the client
 * cannot choose. The port is 0. Returns false if there is no valid address. */
bool proxy_read_peer(const struct http_request *request, char peer[SESSION_ADDRESS_SIZE]);
