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
    int64_t unreserved_bytes;         /* see operation_reserve_memory() */
    bool lacks_permit;                /* The read has paused for that reason. */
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

void operation_acquire_permit(struct operation_context *context);

/* Must be called wherever a request's memory can keep growing, with the size that it is about to
 * add. A large request needs the node's permit (machine_work.acquire_permit). A write waits for it,
 * and a read pauses. */
static inline void operation_reserve_memory(struct operation_context *context, int64_t bytes) {
    bytes += context->keyspace->budget.total.used_bytes;
    bytes += context->result != NULL ? (int64_t)context->result->data.size : 0;
    if (bytes > context->unreserved_bytes) {
        operation_acquire_permit(context);
    }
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
