/* Declarations shared by scripts.c (scheduling) and batch.c (a batch's input and results). */
#pragma once

#include "base/hash_table.h"
#include "node/scripts/messages.h"
#include "node/scripts/recent_texts.h"
#include "node/scripts/scripts.h"

enum {
    SCRIPTS_BATCH = 256, /* maximum scripts per batch */
    /* Limit on a batch's calls, and on its effects; a single script may exceed it. */
    SCRIPTS_BATCH_BYTES = 1 << 20,
    SCRIPTS_WAIT_MS = 3000,            /* time for queuing and retries before a script fails */
    SCRIPTS_CONFLICTS_BEFORE_HOLD = 2, /* conflicts after which a script blocks other writes */
    SCRIPTS_HOLD_MS = 20,              /* blocking time, which grows by this much per retry */
    SCRIPTS_HOLD_MAX_MS = 100,
    SCRIPTS_READ_TRIES = 8 /* attempts to discover all keys of a read-only script */
};
/* The memory limit for queued calls. Each project gets a fair share. */
#define SCRIPTS_WAITING_BYTES ((uint64_t)64 << 20)
/* The overhead charged for each queued call. */
#define SCRIPTS_CALL_BYTES 1024
/* The size of this node's source cache for read-only scripts. */
#define SCRIPTS_RECENT_BYTES ((size_t)4 << 20)

/* The source of a script in a batch. */
struct batch_text {
    struct slice sha;
    struct slice text;
    bool is_known;
    bool is_stored; /* already stored in the shard */
    bool is_valid;  /* compiled successfully */
};

/* One call of a script. */
struct run {
    struct list_node link;
    struct router_script script; /* owns the command of a script that may write */
    struct op *op;               /* NULL unless the script is read-only */
    struct command command;      /* points into script.command or the op's */
    struct script_call call;
    uint64_t since_ms;
    struct buffer undeclared_keys; /* undeclared keys that it accessed, each with a u32 length */
    uint32_t n_undeclared_keys;
    unsigned tries;
    bool has_new_undeclared_key; /* this attempt accessed a new undeclared key */
    bool has_conflict;           /* a version check failed when its entry was applied */
    bool was_batched;            /* has been part of a batch */

    /* The sandbox's result, valid only during batch_handle_results(). */
    struct slice effects; /* a SCRIPT command */
    struct slice reply;
    bool is_pure; /* the script accessed no key and published nothing */
};

enum lane_state {
    LANE_WAITING,         /* waiting for scripts or a sandbox */
    LANE_BLOCKING_WRITES, /* blocking new writes until earlier ones finish */
    LANE_READING,         /* reading the batch's keys and sources */
    LANE_RUNNING,         /* running in a sandbox */
    LANE_FINISHING,       /* the sandbox is done, but a read may be outstanding */
    LANE_PROPOSED,        /* the batch's effects are in the log */
    LANE_READY_TO_PROPOSE /* waiting for the router to accept the proposal */
};

/* A lane is the ordered queue of one project's scripts, together with its current batch. Read-only
 * scripts have a separate lane and are not batched. */
struct lane {
    struct hash_node link;   /* in scripts->lanes */
    struct list_node queued; /* in scripts.queue or scripts.busy */
    struct scripts *scripts;
    unsigned shard;
    bool is_read_only;
    enum lane_state state;
    struct list_node waiting; /* struct run */
    uint64_t bytes;           /* memory charged to the project's fair share */
    uint64_t not_before_ms;   /* delays the next batch after a script was killed */
    uint64_t until_ms;        /* deadline for the sandbox in LANE_RUNNING */
    uint64_t hold_until_ms;   /* when other writes are unblocked, or 0 */

    /* The current batch. */
    struct list_node batch;
    struct list_node finished; /* finished runs, which `keys` and `batch_texts` still point into */
    struct slice *keys;        /* that `rows` reads, in its order */
    uint32_t n_keys;
    struct op rows;   /* reads the keys */
    struct op texts;  /* reads the script sources and their total size */
    struct op row;    /* reads an undeclared key */
    unsigned n_reads; /* how many of these three reads are outstanding */
    struct result rows_read;
    struct result texts_read;
    struct result row_read;
    unsigned n_unbatched;    /* scripts to run individually, to find the one that failed a batch */
    unsigned admitted_level; /* the highest feature level of an admitted operation */
    bool is_fetching_row;    /* the sandbox waits for a key */
    bool has_begun;          /* the sandbox process is ready */
    bool is_signaled;        /* the sandbox was signaled because the batch timed out */
    bool is_killed;          /* by SCRIPT KILL */
    struct batch_text *batch_texts; /* the batch's distinct sources */
    uint32_t n_texts;
    uint64_t texts_used; /* total size of the project's stored sources */
    struct payload *effects;
    uint64_t index; /* log index of the proposed effects */

    size_t name_size;
    uint8_t name[]; /* the project's name */
};

struct scripts {
    struct scripts_options options;
    struct hash_table lanes;
    struct list_node queue;     /* lanes in LANE_WAITING */
    struct list_node busy;      /* lanes with a batch in progress */
    struct list_node submitted; /* runs from scripts_submit() that have no lane yet */
    struct recent_texts *recent;
    uint64_t waiting_bytes;
    unsigned n_reading; /* lanes that are preparing a batch and have reserved a sandbox */
};

static inline struct slice lane_project(const struct lane *lane) {
    return slice_make(lane->name, lane->name_size);
}

/* batch.c */

/* Fails every script in the batch with the error `why`. */
void batch_refuse(struct lane *lane, const struct result *why);
/* Starts reading the batch's keys and sources. */
void batch_read(struct lane *lane);
/* Encodes the BATCH frame once the reads have finished. Returns false if there is nothing to run.
 * In that case, each script has been answered, must be requeued, or has a NOSCRIPT reply in
 * lane->effects. */
bool batch_encode(struct lane *lane, struct buffer *frame);
/* Starts reading a key that the sandbox requested. */
void batch_fetch_row(struct lane *lane, struct slice key);
/* Encodes the requested row as a frame. If the read failed, fails the whole batch and returns
 * false. */
bool batch_encode_row(struct lane *lane, struct buffer *frame);
/* Handles the sandbox's results. Replies to scripts that need no log entry, collects the other
 * effects in lane->effects, and requeues scripts that did not run. Returns false if the results are
 * invalid. */
bool batch_handle_results(struct lane *lane, struct slice done);

/* scripts.c */

/* Replies to a script and frees its run. Takes ownership of `result`. */
void run_answer(struct lane *lane, struct run *run, struct result *result);
void run_refuse(struct lane *lane, struct run *run, enum error_code code, const char *text);
/* Moves `from` and all later runs of the batch to the front of the queue. */
void requeue_runs(struct lane *lane, struct list_node *from);
/* Makes the batch's scripts run one at a time when they are retried. */
void retry_individually(struct lane *lane);
