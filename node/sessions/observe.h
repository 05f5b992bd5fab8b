/* Records finished requests in the slow log and in the hot key statistics. Only the result tells
 * which incarnation of a project a request belongs to. */
#pragma once

#include "node/sessions/session.h"

struct observed_request {
    struct session_host *host;
    const struct session *session; /* NULL after a disconnect */
    const struct op *op;
    const struct result *result;
    unsigned verb; /* its number in host->requests */
    bool is_step;  /* The operation does not have the client's arguments. */
};

void observe_slow_request(struct observed_request request, uint64_t took_us);
/* Counts the keys of a sampled request, and schedules the next sample. */
void observe_keys(struct observed_request request);
