/* Schedules client scripts (EVAL and related commands) between the router and the sandboxes.
 *
 * The shard's leader runs each project's scripts in order and in batches. It reads the declared
 * keys from its replica, runs the batch in a sandbox, and proposes the effects as one log entry.
 * Each script's command checks the versions of the keys that its script read. If one has changed,
 * that script and the rest of the batch have no effect and are retried. A project runs one batch at
 * a time, so that each batch sees the writes of the previous one. After a conflict, the project's
 * other writes take turns with its batches: see router_hold().
 *
 * Read-only scripts (EVAL_RO) run on the gateway node, with the connection's read consistency.
 *
 * Script sources are stored by SHA-1 in a companion project (node/machine/codec/project_name.h),
 * and are therefore replicated. When they reach their size limit, all are discarded. Clients resend
 * a source after NOSCRIPT.
 *
 * scripts_run() polls for progress. Event loop only. */
#pragma once

#include "node/router/router.h"
#include "node/scripts/sandboxes_uv.h"

struct scripts;

struct scripts_options {
    struct router *router;
    struct sandboxes *sandboxes; /* outlives the scripts */
    bool shares_sandboxes;       /* between projects */
    uint64_t max_value;
    uint64_t budget_bytes; /* see node/machine/keyspace/budget.h */
    uint64_t default_quota;
    uint64_t queue_bytes; /* the limit for queued calls, of which each project gets a fair share */
    /* Limits both the rows that wait for a sandbox and, separately, the unapplied effects. */
    uint64_t data_bytes;
    struct memory_charger charger;
    /* For a message, `name` is the channel; see publish_admit(). For any other operation, it is the
     * command's name, and the result is an error if the feature level is too low. */
    void (*admit)(void *data, enum command_kind operation, struct slice project, struct slice name,
                  uint64_t size_bytes, struct result *result);
    /* Reports the CPU time of a batch that read the shard at `index`. */
    void (*count_time)(void *data, struct slice project, uint64_t index, uint64_t cpu_us);
    uint64_t (*now_ms)(void *data);
    void *data;
};

struct scripts *scripts_new(const struct scripts_options *options);
/* Fails the remaining requests with -NOLEADER. */
void scripts_free(struct scripts *scripts);
/* Replaces scripts_options.budget_bytes. */
void scripts_set_budget(struct scripts *scripts, uint64_t bytes);

/* Runs an EVAL_RO command. `op` must stay valid until its `done` callback. */
void scripts_submit(struct scripts *scripts, struct op *op);
/* Advances all scripts. Call it at the end of each loop iteration, after applying entries and
 * before proposing new ones. */
void scripts_run(struct scripts *scripts);
