/* What a connection writes, and the ring of the answers that it is owed. */
#pragma once

#include "client/src/connection_state.h"
#include "client/src/request.h"
#include "client/src/socket.h"

/* The entry of that number, which is in the ring. */
struct entry *pipeline_entry(struct connection *connection, uint64_t number);
/* Credentials, and a PING that ends the greeting; false without memory. */
bool pipeline_put_greeting(struct connection *connection);
/* A command of a watch, whose answers are not in the ring; false without memory. */
bool pipeline_put_command(struct connection *connection, size_t argc, const ikv_bytes *argv);
/* Queues a request. */
void pipeline_push(struct connection *connection, struct request *request);
/* There is something to write. */
void pipeline_mark_dirty(struct connection *connection);
/* Writes until nothing is left or the socket is full; SOCKET_FAILED: the connection is of no more
 * use. */
enum socket_status pipeline_flush(struct connection *connection, struct socket_failure *failure);

/* Whether bytes of a request in the ring may have left this process. */
bool pipeline_has_sent(const struct request *request);
/* Nobody waits for a request in the ring any more. */
void pipeline_orphan(struct request *request);
/* The project was refused: authorise it again next time. */
void pipeline_forget_identity(struct connection *connection, const struct request *request);
