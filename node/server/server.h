/* The node: opens everything in the right order, wires it together, and closes it again. */
#pragma once

#include "base/error.h"
#include "node/config/config.h"

struct uv_loop_s;
struct server;

/* Opens the data directory, replays the log, starts listening and joins the cluster. `config` must
 * outlive the server. On error *server is NULL and nothing is cleaned up. The caller must then call
 * _Exit(), which is safe because nothing has been acknowledged yet. */
enum error_code server_open(struct server **server, struct uv_loop_s *loop, struct config *config,
                            struct error *error);

/* Reloads the certificates for new connections. If one is invalid, logs the reason and keeps all
 * old ones. Also applies the placement settings of `fresh`, and its `node` lines unless they omit a
 * current member. No other setting is reloaded. */
void server_reload(struct server *server, const struct config *fresh);

/* Shuts down gracefully: transfers leaderships, answers the requests in flight, and frees the
 * server, after which the loop ends. A second call does nothing. */
void server_stop(struct server *server);
