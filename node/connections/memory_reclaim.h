/* Disconnects clients of the largest owners when refusing their requests has not ended a shortage
 * of memory. Event loop only. */
#pragma once

#include "node/sessions/host.h"

/* Closes sessions until `used` would be well below the limit `max`, or until clients hold only
 * memory_client_floor(). Their memory is freed in the next loop iteration. Returns whether
 * it has closed any. */
bool memory_reclaim(struct session_host *host, uint64_t used, uint64_t max);
