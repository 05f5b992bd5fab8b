/* The interface through which imports and exports run commands on a project. The command line
 * implements it with the client library, and the HTTP API with the request's session. The engine
 * does no I/O of its own, so it waits only inside callbacks and can run in a fiber.
 *
 * In this folder, an `int` result is 0 on success. Any other value comes from a callback that has
 * already reported the error to the user. The engine stops and returns that value unchanged. */
#pragma once

#include "base/bytes.h"

struct runner_result {
    enum {
        RUNNER_OTHER,
        RUNNER_NIL,
        RUNNER_INTEGER,
        RUNNER_STRING,
        RUNNER_ERROR,
        RUNNER_ARRAY
    } type;
    int64_t integer;   /* for an array, the number of its elements, which next() returns after it */
    struct slice text; /* valid until the next exec() */
};

/* An implementation embeds this struct as its first member. */
struct runner {
    /* Copies a command into the next transaction. */
    void (*add)(struct runner *runner, size_t argc, const struct slice *argv);
    /* Runs the transaction, which must not be empty. It succeeds even if some commands fail. */
    int (*exec)(struct runner *runner);
    /* Returns the result of the next command after a successful exec(). */
    struct runner_result (*next)(struct runner *runner);
    /* The database of the next transaction. If the user has chosen one, 0 stands for that. */
    unsigned database;
    /* The last transaction has exceeded a limit, and had no effect. next() returns that error for
     * every command, and smaller transactions may succeed. */
    bool is_rolled_back;
    bool has_failed; /* after an error of exec(), another transaction is pointless */
};

static inline void runner_add_key(struct runner *runner, const char *command, struct slice key) {
    runner->add(runner, 2, (const struct slice[]){slice_of(command), key});
}
