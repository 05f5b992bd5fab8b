/* Scripts of clients (EVAL and its like), between the router and the processes that run them.
 *
 * The leader of a project's shard runs them, one behind the other and as many as wait in one go:
 * first the keys that they name are read from this node's replica, then a sandbox runs them, and
 * what they did becomes one log entry of SCRIPT commands. Each watches the versions of the keys
 * that it saw. Where one has changed meanwhile, that script and those behind it have no effect and
 * run again. A project has one batch under way, so that a later one sees what the earlier one did.
 *
 * Scripts that may not write (EVAL_RO) run at the node that their client is connected to, on values
 * that are read as the connection wants its reads.
 *
 * Texts are kept by their SHA-1 in a project beside the client's, see
 * node/machine/project_name.h, and so on every replica. When they reach their bound, all are
 * forgotten and the next is the first: clients send the text again when they hear NOSCRIPT.
 *
 * Nobody is called back: scripts_run() looks at what has happened. Threads: loop thread only. */
#pragma once

#include "node/router/router.h"
#include "node/scripts/sandboxes_uv.h"

struct scripts;

struct scripts_options {
    struct router *router;
    struct sandboxes *sandboxes; /* outlives the scripts */
    uint64_t max_value;
    uint64_t default_quota;
    /* See publish_admit(). */
    void (*admit_message)(void *data, enum command_kind operation, struct slice project,
                          struct slice channel, uint64_t size_bytes, struct result *result);
    uint64_t (*now_ms)(void *data);
    void *data;
};

struct scripts *scripts_new(const struct scripts_options *options);
/* Answers what is left with -NOLEADER. */
void scripts_free(struct scripts *scripts);

/* Takes an EVAL_RO command until its `done`. */
void scripts_submit(struct scripts *scripts, struct op *op);
/* At the end of each iteration of the loop, after what was applied and before what is proposed. */
void scripts_run(struct scripts *scripts);
