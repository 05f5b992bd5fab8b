/* The client's event loop, which handles socket events, submitted requests and timers. */
#pragma once

#include "client/src/request.h"

/* The entry point of the client's background thread. */
void *loop_run(void *client);
/* Executes a request on the calling thread, which must have borrowed the loop with
 * loop_try_borrow(). If *done is still false on return, the background thread completes the
 * request. */
void loop_execute_request(ikv_client *client, struct request *request, const bool *done);

/* These run the loop of a client without a thread. loop_serve() does the pending work without
 * blocking. loop_serve_until() runs until a callback sets *done or another thread closes the
 * client. loop_end() shuts the loop down. */
void loop_serve(ikv_client *client);
void loop_serve_until(ikv_client *client, const bool *done);
void loop_end(ikv_client *client);

/* Ownership of the loop.
 *
 * Normally the background thread runs the loop and is woken for each request. If the application
 * makes one blocking call after another, these context switches cost more than the calls, so the
 * background thread lends the loop to the caller. The caller returns it within milliseconds when
 * other work arrives, so that callbacks still run on the background thread.
 *
 * With IKV_OPTION_THREAD 0, the calling threads always run the loop. */

/* Lets an idle background thread offer the loop to callers. Returns when it owns the loop again. */
void loop_lend(ikv_client *client);
/* Borrows the loop for a blocking call if it is free and has no other work. The caller must hold
 * the client's mutex. */
bool loop_try_borrow(ikv_client *client);
/* Returns true if other work has arrived, so that the borrowed loop must be returned. */
bool loop_must_return(ikv_client *client);
/* Returns a loop that was borrowed with loop_try_borrow(). */
void loop_return(ikv_client *client);

/* These acquire and release the loop of a client without a thread. Acquiring blocks until the loop
 * is free. */
void loop_acquire(ikv_client *client);
void loop_release(ikv_client *client);
