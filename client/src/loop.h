/* The client's loop: events, inbox, timers, in turn until it is told to stop. */
#pragma once

#include "client/src/request.h"

/* The client's thread; for thread_start(). */
void *loop_run(void *client);
/* By a caller that got the loop from turn_try(): carries the request out. Without *done at the end,
 * the client's thread goes on with it. */
void loop_carry_out(ikv_client *client, struct request *request, const bool *done);

/* Of a client without a thread: what there is to do now; the same until *done, which a callback
 * sets, or until the client is closed by another thread; the end. */
void loop_serve(ikv_client *client);
void loop_serve_until(ikv_client *client, const bool *done);
void loop_end(ikv_client *client);

/* Whose turn it is to run the client's loop.
 *
 * That is the client's thread, which is woken for each request. Where one thread makes one call
 * after another and waits for each, waking and being woken costs more than the call: the client's
 * thread lends the loop then, and the caller does the work itself. It gives the loop back as soon
 * as it finds anything but its own request, within milliseconds, so that callbacks run on the
 * client's thread.
 *
 * A client without a thread (IKV_OPTION_THREAD 0) has its loop run by those who call. */

/* The client's thread, with nothing to do: returns when it has the loop. */
void turn_lend(ikv_client *client);
/* A caller that waits for its request takes the loop, if it is free and nothing else is to be done.
 * Under the mutex. */
bool turn_try(ikv_client *client);
/* Whether the caller that runs the loop has to give it back. */
bool turn_is_wanted(ikv_client *client);
/* A caller gives back the loop of a client with a thread. */
void turn_give_back(ikv_client *client);

/* The same for a client without: waits until the loop is free. */
void turn_take(ikv_client *client);
void turn_leave(ikv_client *client);
