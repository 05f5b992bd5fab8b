/* Life of a connection: made, greeted, read, ended. */
#pragma once

#include "client/src/connection_state.h"
#include "client/src/request.h"

/* The node's connection for the purpose, begun if need be; NULL without memory or descriptors,
 * which has been noted. */
struct connection *connection_get(struct node *node, enum purpose purpose);
/* One for a watch; NULL without memory. */
struct connection *connection_new_watch(struct node *node, struct ikv_watch *watch);
/* Ends it: its requests go on elsewhere. It is freed at the end of the iteration. */
void connection_fail(struct connection *connection, int error, const char *text);
/* The same, when another attempt would end alike: certificates, credentials, a name without
 * address. */
void connection_refuse(struct connection *connection, int error, const char *text);
/* Ends it without anybody's fault, when it is of no more use. */
void connection_drop(struct connection *connection);
/* Looking the node's name up has ended: its connections that wait for that go on. */
void connection_resolved(struct node *node);
/* An event of epoll. What can be read then is read by the next two. */
void connection_event(struct connection *connection, uint32_t events);
/* The next request that is answered, by the reply in connection->builder; NULL: none for now. */
struct request *connection_next_answer(struct connection *connection);
/* Whether there is a next reply in connection->builder. For the owner of a watch. */
bool connection_next_reply(struct connection *connection);
/* Writes what can be written. */
void connection_flush(struct connection *connection);
void connection_free(struct connection *connection);
