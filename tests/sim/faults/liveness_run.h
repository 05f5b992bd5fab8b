/* A run that checks progress while faults persist, as TigerBeetle's liveness mode does. It chooses
 * a healthy quorum, gives every other node random faults that do not end, and requires reads and
 * writes through that quorum to keep succeeding. */
#pragma once

#include <stdint.h>

/* Returns the number of replies that were checked. */
uint64_t liveness_run_random(uint64_t seed);
