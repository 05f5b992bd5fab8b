/* The life cycle of a connection: connecting, the handshake, reading replies and closing. */
#pragma once

#include "client/src/connection_state.h"
#include "client/src/request.h"

/* Returns the node's connection for `purpose`, and starts connecting if there is none. If that
 * fails immediately, records the error in the client and returns NULL. */
struct connection *connection_get(struct node *node, enum purpose purpose);
/* Opens a dedicated connection for a watch. Returns NULL if out of memory. */
struct connection *connection_new_watch(struct node *node, struct ikv_watch *watch);
/* Closes the connection and retries its requests where that is safe. The connection is freed at the
 * end of the loop iteration. */
void connection_fail(struct connection *connection, int error, const char *text);
/* Like connection_fail(), for errors that a retry cannot fix, such as a bad certificate, a wrong
 * credential or an unknown host name. */
void connection_fail_permanently(struct connection *connection, int error, const char *text);
/* Closes a connection that is no longer needed, without counting a failure. */
void connection_drop(struct connection *connection);
/* Resumes the connections that were waiting for the node's DNS lookup. */
void connection_resolved(struct node *node);
/* Handles an epoll event. The caller then reads the input with the two functions below. */
void connection_event(struct connection *connection, uint32_t events);
/* Returns the next request whose reply has arrived, or NULL. The reply is in
 * connection->builder. */
struct request *connection_next_answer(struct connection *connection);
/* Reads the next reply into connection->builder, or returns false if none is available. Watches
 * call this directly. */
bool connection_next_reply(struct connection *connection);
/* Sends as much pending output as the socket accepts. */
void connection_flush(struct connection *connection);
void connection_free(struct connection *connection);
