/* Keeps the latest elements that each other gateway has popped, and resends them when that gateway
 * reconnects. The gateway can then put back what it has not delivered, even if the log entry and
 * the cached outcome (outcomes.h) are gone. It ignores the results that it already has.
 *
 * Only a gateway's own pops evict its results, so they outlast a partition of any length.
 *
 * Only feature level 5 needs this; see node/sessions/blocking/legacy_pops.h.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include "base/list.h"
#include "node/worker/jobs.h"

#define RECENT_POPS_BYTES (1 * MIB) /* per gateway; a larger result is not kept */

struct recent_pop {
    struct list_node link;
    unsigned shard;
    struct job_result result; /* has only the index, the request ID and the result */
    uint8_t data[];           /* The result borrows these bytes. */
};

struct recent_pops;

struct recent_pops *recent_pops_new(void);
void recent_pops_free(struct recent_pops *pops);

/* Copies the results of an apply job that contain popped elements. */
void recent_pops_add(struct recent_pops *pops, const struct job *job);
/* Returns the gateway's list of struct recent_pop, oldest first, or NULL if it has none. */
const struct list_node *recent_pops_of(const struct recent_pops *pops, uint64_t node);
