/* What the operations of one log entry, or of one call to machine_read(), have in common. */
#pragma once

#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/keyspace.h"
#include "node/machine/keyspace/rows.h"

typedef void (*operation_handler)(struct operation *op);

/* A context lasts for one *entry*, for one batch of *reads*, or for one *unlogged* command of a
 * mirror. It runs one request at a time, in which commands may be nested. */
struct operation_context {
    /* These never change. Only higher layers use `scans`, `executor` and `handlers`. */
    struct catalog *catalog;
    struct keyspace *keyspace;
    struct scans *scans;
    struct executor *executor;
    const operation_handler *handlers; /* by kind */

    /* An entry sets these before its first request, so all replicas agree on them. Reads have only
     * `budget_bytes`, which comes from the node. An unlogged command has only the first two. */
    uint64_t index; /* the version of the keys that are written */
    /* The time for new expiry times. It equals the shard's clock, except that the clock can lag
     * below feature level 4, and that a script's replay runs at the script's earlier time. */
    uint64_t now_ms;
    uint64_t default_quota; /* of the projects that the entry creates */
    uint64_t budget_bytes;  /* of each request; 0 selects the rules of level 5 (budget.h) */
    uint64_t once_bytes;    /* the memory for the shard's sessions, or 0 for no limit */

    /* These carry over from one request of an entry to the next. */
    int64_t entry_bytes; /* the finished requests' rows and results, less their commands */
    /* A larger write is postponed. The value is MEMORY_UNLIMITED for reads, for an entry that
     * records no share, and once a grant has admitted a large write. */
    int64_t share_bytes;
    /* What the rest of the entry, or a read, may hold without the node's permit. It differs between
     * nodes, so it can delay a write but must not change its result. */
    int64_t unreserved_bytes;
    bool script_lost; /* A script had no effect, so later ones, which may depend on it, conflict. */

    /* These describe the running request, and are zero between the requests of an entry. */
    const struct command *request; /* the outermost write, or NULL if it cannot be postponed */
    uint64_t cached_bytes; /* of the databases with an eviction policy, before the request */
    /* operation_reserve_memory() has stopped the request, and has spent its budget. A write then
     * has a `request` that is postponed, and a read has the `code` ERROR_BUSY. */
    bool lacks_permit;
    bool script_applied; /* The request's script has taken effect. */

    /* A command sets these for the commands that it runs, and restores them afterwards. */
    const struct result *transaction; /* the results so far of the running transaction, or NULL */
    const struct result *result;      /* of the innermost running command, or NULL */
    bool ignores_quota;               /* for staged keys, a script's replay and unlogged commands */

    /* The first storage error, or ERROR_BUSY if a read has paused. Either one ends the context, and
     * has its message in `error`. ERROR_TOOBIG ends only the running command, whose budget is
     * spent, and keyspace_finish() resets it. */
    enum error_code code;
    struct error *error;
};

static inline bool operation_may_continue(const struct operation *op) {
    return op->context->code == ERROR_NONE && op->result->kind != RESULT_ERROR && op->failure == 0;
}

#define MEMORY_UNLIMITED (INT64_MAX / 2)

/* An entry waits for the node's permit (machine_work.acquire_permit), and a read pauses. */
void operation_acquire_permit(struct operation_context *context);
bool operation_reserve_beyond_share(struct operation_context *context, int64_t bytes);

/* Must be called wherever a request's memory can keep growing, with the size that it is about to
 * add. Returns false if the request is large and has to run again. Its budget is then spent.
 *
 * The calls decide which writes are postponed, so they must not depend on what a replica has
 * cached. */
static inline bool operation_reserve_memory(struct operation_context *context, int64_t bytes) {
    bytes += context->keyspace->budget.total.used_bytes;
    bytes += context->result != NULL ? (int64_t)context->result->data.size : 0;
    return (bytes <= context->share_bytes && bytes <= context->unreserved_bytes) ||
           operation_reserve_beyond_share(context, bytes);
}

/* Called between the commands of a request, once the memory for the last reply is reserved. A
 * request that was stopped there still holds that reply, and keeps its value slot until it ends. */
static inline void operation_end_nested_command(const struct operation_context *context) {
    context->keyspace->command_uses_copies = context->lacks_permit;
}

/* Whether a write has been stopped for its size before it had any effect. */
static inline bool operation_was_too_large(const struct operation_context *context,
                                           const struct result *result) {
    return context->lacks_permit && result->kind == RESULT_ERROR;
}

/* Returns the project that has the operation's tokens and quota, or NULL. It may exist although the
 * operation's database does not. */
static inline struct project *operation_owner(const struct operation *op) {
    if (op->project != NULL) {
        return op->project->owner;
    }
    struct slice name = op->command->project;
    return project_name_has_trait(name, KIND_SHARES_OWNER)
               ? projects_find(&op->context->catalog->projects, project_owner(name))
               : NULL;
}

/* A replacement can commit after the leader has listed staged rows for a purge. The watermark
 * assumes that those rows are purged, so the purge must follow them to the live project. */
static inline void operation_follow_staged_rows(const struct operation *op,
                                                operation_handler purge) {
    struct operation live = *op;
    live.project = keyspace_replaced_by(op->context->keyspace, op->project);
    if (live.project != NULL) {
        purge(&live);
    }
}

/* Must follow a handler that leaves a failure or a batch. Stores or stages its collections. */
void keyspace_finish(struct operation *op);

/* Finds or creates a project. Returns NULL and refuses the command if there are too many. */
struct project *keyspace_open_project(struct operation *op, struct slice name);
/* Does the same for the command's own project. */
bool keyspace_ensure_project(struct operation *op);
/* Also refuses the command unless the quota allows this change in usage. */
bool keyspace_admit(struct operation *op, int64_t growth);
/* Does the same for storing a string of this size, which must also fit the budget. */
bool keyspace_admit_value(struct operation *op, const struct key *key, uint64_t size);
enum machine_event_kind keyspace_string_event(const struct operation *op);
