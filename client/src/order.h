/* Makes the requests of a handle take effect in the order of their submission, wherever they share
 * a key and one of them writes. See ikv_project_keep_order().
 *
 * A request does not wait for the reply to its predecessors, the directly preceding requests on its
 * keys. It names their sequence numbers with ONCE ... AFTER, and the shard refuses it without
 * effect unless they have been applied or given up. A refused request is sent again once its
 * predecessors have been. No retry, lane, node or leader change can therefore alter the order.
 *
 * Only a request with a sequence number can name others or be named, so the rest wait for replies.
 * Scripts and reads normally have none. To keep a busy key from costing a round trip for each
 * request, a script gets one if it meets another request, and a read if it is between two writes.
 * Later writes do not wait for a scan or another read that cannot go through the log.
 *
 * A cluster below feature level 8 lacks AFTER. Requests are then sent at once, in no certain order.
 */
#pragma once

#include "client/src/request.h"

/* Registers a new request. Returns false if out of memory. */
bool order_add(struct request *request);
/* Returns true if the request has to wait. It is then routed again later. */
bool order_holds(struct request *request);
/* Call this after once_prepare(), if order_holds() has just returned false. Chooses the numbers for
 * AFTER and lets the successors follow. Returns false if the request has to wait after all. */
bool order_start_attempt(struct request *request);
/* Handles an error reply. Returns true if the request will be sent again. */
bool order_recover(struct request *request, const char *text, bool is_access_error);
/* Call this when the deadline has passed. Returns true if it has moved the deadline, which it does
 * for a default timeout while the requests ahead of this one are being answered. */
bool order_extend_deadline(struct request *request);
/* Call this when a request has succeeded, before order_remove(). */
void order_note_progress(struct request *request);
/* Call this before the callback of a completed request. */
void order_remove(struct request *request);
