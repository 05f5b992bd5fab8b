/* What the operations of one log entry, or of one call to machine_read(), have in common. */
#pragma once

#include "node/machine/codec/project_name.h"
#include "node/machine/keyspace/keyspace.h"
#include "node/machine/keyspace/rows.h"

typedef void (*operation_handler)(struct operation *op);

struct operation_context {
    struct catalog *catalog;
    struct keyspace *keyspace;
    uint64_t index;  /* the entry's log index, and the version of the keys that it writes */
    uint64_t now_ms; /* the time for computing and checking new expiry times */
    uint64_t default_quota;
    uint64_t budget_bytes; /* of each request */
    int64_t entry_bytes;   /* by which the rows and results of the entry exceed its commands */
    uint64_t cached_bytes; /* of the databases with an eviction policy, before the request */
    bool ignores_quota;
    const struct result *transaction; /* the results so far of the running transaction, or NULL */
    const struct result *result;      /* of the innermost running command, or NULL */
    /* See operation_reserve_memory(). */
    const struct command *request; /* the running write, or NULL if it cannot be postponed */
    int64_t share_bytes;           /* for each request; from the log entry */
    int64_t unreserved_bytes; /* for the rest of the entry, or for a read; differs between nodes */
    bool lacks_permit;        /* The request has been stopped. */
    /* The first storage error, or ERROR_BUSY if a read has paused. It ends all the operations.
     * ERROR_TOOBIG ends only the running command, whose budget is spent. */
    enum error_code code;
    struct error *error;

    /* The keyspace only passes these on to the handlers in higher layers. */
    struct scans *scans;
    struct executor *executor;
    const operation_handler *handlers; /* by kind */
    bool script_lost;                  /* a script of this entry had no effect */
    bool script_applied;               /* the current command's script has taken effect */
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
