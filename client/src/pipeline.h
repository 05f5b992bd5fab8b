/* Writes commands to a connection, and tracks the expected replies in a ring buffer. */
#pragma once

#include "client/src/connection_state.h"
#include "client/src/request.h"
#include "client/src/socket.h"

/* Returns the entry with the given sequence number, which must be in the ring. */
struct entry *pipeline_entry(struct connection *connection, uint64_t number);
/* Queues the handshake: AUTH if the client has a credential, then PING. Returns false if out of
 * memory. */
bool pipeline_put_handshake(struct connection *connection);
/* Queues a command for a watch, which reads its replies without the ring. Returns false if out of
 * memory. */
bool pipeline_put_command(struct connection *connection, size_t argc, const ikv_bytes *argv);
void pipeline_push(struct connection *connection, struct request *request);
/* Schedules a flush of the connection in the current loop iteration. */
void pipeline_mark_dirty(struct connection *connection);
/* Sends output until none is left or the socket is full. After SOCKET_FAILED, the caller must close
 * the connection. */
enum socket_status pipeline_flush(struct connection *connection, struct socket_failure *failure);

/* Returns true if any byte of the request may have been sent. The request must be in the ring. */
bool pipeline_has_sent(const struct request *request);
/* Detaches a request from its ring entry, so that its reply will be discarded. */
void pipeline_orphan(struct request *request);
/* Makes the project authenticate again on its next request. Called after an authentication
 * error. */
void pipeline_forget_identity(struct connection *connection, const struct request *request);
