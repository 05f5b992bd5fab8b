/* Determines from a request's encoded commands which keys it uses, so that order.c can tell which
 * requests depend on each other. */
#pragma once

#include "client/src/request.h"

/* Sets the scope, the prefix and the claims in request->order, of which each has only its key. A
 * key may occur more than once. Returns false if out of memory. */
bool footprint_read(struct request *request);
void footprint_free(struct request *request);
