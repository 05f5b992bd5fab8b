/* The life cycle of a connection: connecting, the handshake, sending and closing. */
#pragma once

#include "client/src/connection_state.h"
#include "client/src/socket.h"

/* Returns the node's connection for `purpose`, and starts connecting if there is none. If that
 * fails immediately, records the error in the client and returns NULL. */
struct connection *connection_get(struct node *node, enum purpose purpose);
/* Starts the control connection, unless it exists or the node is in its backoff. */
void connection_start_in_background(struct node *node);
/* Queues a request whose `purpose` is set. */
void connection_push(struct connection *connection, struct request *request);
/* Whether the handshake has shown that the node cannot multiplex. */
bool connection_lacks_lanes(const struct connection *connection);
/* Whether no request awaits a reply. */
bool connection_is_idle(const struct connection *connection);
/* Opens a dedicated connection for a watch. Returns NULL if out of memory. */
struct connection *connection_new_watch(struct node *node, struct ikv_watch *watch);
/* Closes the connection and retries its requests where that is safe. The connection is freed at the
 * end of the loop iteration. */
void connection_fail(struct connection *connection, int error, const char *text);
/* Like connection_fail(), for errors that a retry cannot fix, such as a bad certificate, a wrong
 * credential or an unknown host name. */
void connection_fail_permanently(struct connection *connection, int error, const char *text);
void connection_fail_socket(struct connection *connection, const struct socket_failure *failure);
/* Closes the pipeline's lane, or the whole connection if the pipeline is not a lane's. */
void connection_fail_pipeline(struct pipeline *pipeline, int error, const char *text);
/* Closes a connection that is no longer needed, without counting a failure. */
void connection_drop(struct connection *connection);
/* Resumes the connections that were waiting for the node's DNS lookup. */
void connection_resolved(struct node *node);
/* Handles an epoll event. The caller then reads the input with receive_next_reply(). */
void connection_event(struct connection *connection, uint32_t events);
/* Processes the reply in the pipeline's builder. Returns the request that it answers, or NULL. The
 * reply also applies to the requests in connection->answered. */
struct request *connection_handle_reply(struct pipeline *pipeline);
/* Sends as much pending output as the socket accepts. */
void connection_flush(struct connection *connection);
void connection_free(struct connection *connection);
