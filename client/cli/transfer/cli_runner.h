/* Runs the transactions of imports and exports through the client library, which retries them. */
#pragma once

#include "client/cli/cli.h"
#include "formats/transfer/runner.h"

enum { CLI_RUNNER_TOO_BIG = -1, CLI_RUNNER_DEPTH = 4 };

/* base.exec() returns 0, or prints the error and returns an exit code. */
struct cli_runner {
    struct runner base;
    struct cli *cli;
    ikv_project *project; /* NULL for cli->project */
    uint32_t timeout_ms;
    bool is_export;       /* permits eventual reads */
    bool returns_too_big; /* exec() returns CLI_RUNNER_TOO_BIG instead of printing that error */
    const char *context;  /* precedes error messages; may be NULL */
    ikv_transaction *transaction;
    int error; /* the first error while the transaction was built */
    size_t n_commands;
    ikv_reply *reply;                   /* of the last exec(); may be NULL after an error */
    ikv_value unread[CLI_RUNNER_DEPTH]; /* the rest of each array that next() has entered */
    size_t depth;
};

void cli_runner_init(struct cli_runner *runner, struct cli *cli, bool is_export);
void cli_runner_free(struct cli_runner *runner);
