/* Runs the transactions of formats/transfer in a request's session. */
#pragma once

#include "formats/transfer/runner.h"
#include "node/http/api/api.h"

/* base.exec() returns 1 after it has written an error response. */
struct session_runner {
    struct runner base;
    struct exchange *exchange;
    unsigned selected; /* the value of base.database that the session has selected */
    unsigned n_commands;
    struct slice results;
};

struct session_runner session_runner_make(struct exchange *exchange);
/* Consumes the next value of validated RESP2 replies. */
struct runner_result session_runner_parse(struct slice *replies);
