/* Records finished requests in the slow log and in the hot key statistics. Only the result tells
 * which incarnation of a project a request belongs to. */
#pragma once

#include "node/sessions/state/session.h"

struct observed_request {
    struct session_host *host;
    const struct session *session; /* NULL after a disconnect */
    const struct op *op;
    const struct result *result;
    const struct meter *meter; /* of the request's project, or NULL */
    const struct verb *verb;   /* as returned by sent_command_copy() */
    struct slice sent;         /* the copy */
    bool is_step;              /* The operation may name a project that the client has made up. */
};

void observe_slow_request(struct observed_request request, uint64_t took_us);
/* Counts the keys of a sampled request, and schedules the next sample. */
void observe_keys(struct observed_request request);
