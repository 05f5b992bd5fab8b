/* Closes the connections and lanes that still hold memory for a deleted project.
 *
 * A gateway need not have a replica of the project's shard, so it polls the incarnation of each
 * project that holds more than MEMORY_LITTLE_BYTES. Only sessions whose sole token belongs to a
 * deleted incarnation are closed, because a credential may go on to use the name. Event loop only.
 */
#pragma once

#include "node/sessions/host.h"

/* Zero-initialized. It must stay valid until the router has been freed. */
struct deleted_projects {
    struct session_host *host;
    unsigned round;
    unsigned n_reads;
    bool has_deletion; /* was read since the last search of the sessions */
};

/* Call this about twice a second. */
void deleted_projects_tick(struct deleted_projects *deleted, struct session_host *host);
