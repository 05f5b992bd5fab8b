/* Numbers of writes. The cluster keeps, for each shard, the results of a session's numbered writes,
 * so that one which is sent again is answered with its first result instead of being carried out
 * again.
 *
 * A session is opened with the first write to a shard. A write keeps its session and number however
 * often it is sent. What the cluster has answered `-NOSESSION` to had no effect; if an earlier
 * attempt may have had one, nobody will ever know, else the write gets a number of the next
 * session.
 *
 * A split gives the child a copy of each session, so a write under way keeps its number there too.
 * New writes of the projects that went take a session of the child's: a copy expires by itself
 * where nobody uses it, which would end a session that two shards share for both. */
#pragma once

#include "client/src/request.h"

enum once_verdict {
    ONCE_GO,     /* numbered, or goes without */
    ONCE_WAIT,   /* it waits for a session, and is routed again by itself */
    ONCE_UNKNOWN /* its session is gone: nobody knows its outcome */
};

enum once_verdict once_prepare(struct request *request);
/* The request is over. */
void once_release(struct request *request);
/* The server does not know the request's session; next, once_prepare() gives it a new one. */
void once_forget(struct request *request);
/* Arguments that go before the command's own. */
unsigned once_argc(void);
bool once_append(struct text *out, const struct request *request);
/* The server said that it is busy. True when that concerned the session alone, which another
 * project opened: the request then waits for a session of its own project. */
bool once_change(struct request *request, const char *text);
/* Asks the cluster to forget the sessions; *left counts down to 0 with the answers. */
void once_close_all(ikv_client *client, unsigned *left);
void once_free_all(ikv_client *client);
