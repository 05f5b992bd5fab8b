/* Holds the linearizable reads that have to run again. */
#pragma once

#include "node/router/client_set.h"
#include "node/router/op.h"
#include "node/worker/jobs.h"

struct route;

/* Linearizable reads that wait for the shard's clock. */
struct route_deferred {
    struct list_node reads;
    uint64_t until_ms; /* 0 if the reads have only paused */
    struct client_set clients;
};

/* Takes a linearizable read that has been executed, if its result must not be used. */
bool deferred_take(struct route *route, struct op *op, const struct job *job,
                   const struct job_read *read);
/* Returns the reads to route->lead.reading once the clock has advanced. While the result is false,
 * no read may start. */
bool deferred_resume(struct route *route);
/* Returns them at once. */
void deferred_release(struct route *route);
