/* Compares the shard before and after a request, if checks_enabled(), and aborts unless these hold:
 *
 *   - A read, a refused write and a repeated ONCE change nothing in any project. If they are in the
 *     log, the first two may purge the expired keys that they meet.
 *   - Any other write changes only its own project, and records events only for that project.
 *   - No request moves the clock.
 *
 * Files are immutable, so every change to a row shows in the memtable, and the check needs no I/O.
 */
#pragma once

#include "node/machine/keyspace/context.h"

/* How a project of any kind relates to the request's project. */
enum check_scope {
    SCOPE_OWN,
    SCOPE_PAGES,  /* the companions of its live databases */
    SCOPE_STAGED, /* its own replacement */
    SCOPE_SHARED, /* usage records and named credentials */
    SCOPE_OTHER,
    CHECK_SCOPES
};

/* The fields describe the shard before the request, and are private. */
struct request_check {
    bool is_sampled;
    bool has_rows;
    struct machine_state state;
    uint64_t last_project_id;
    uint64_t n_purged;
    struct machine_event_cursor events;
    uint64_t fingerprints[CHECK_SCOPES];
};

/* The request must have its budget, which tests/generator/refusals.c lowers at this call. */
void request_check_begin(struct request_check *check, struct operation_context *context,
                         const struct command *command);
void request_check_end(const struct request_check *check, const struct operation_context *context,
                       const struct command *command, const struct result *result);
