/* Declarations shared by the files that schedule scripts. Each file uses only those before it here.
 */
#pragma once

#include "base/hash_table.h"
#include "node/scripts/messages.h"
#include "node/scripts/recent_texts.h"
#include "node/scripts/scripts.h"

enum {
    SCRIPTS_PER_BATCH = 256, /* maximum scripts per batch */
    /* Limit on a batch's calls, and on its effects; a single script may exceed it. */
    SCRIPTS_BATCH_BYTES = 1 << 20,
    SCRIPTS_WAIT_MS = 3000, /* how long a script waits without progress */
    /* After SCRIPTS_WAIT_MS, a script fails if it has been started this many times. */
    SCRIPTS_ATTEMPTS = 6,
    SCRIPTS_PAUSE_MS = 500,   /* after a process was stopped, or effects lacked memory */
    SCRIPTS_LONG_MS = 250,    /* A batch that has run for this time needs a slot for long ones. */
    SCRIPTS_RESERVED_MS = 20, /* A batch reserves a sandbox for this long while it reads. */
    /* These limit the batches that are reading. */
    SCRIPTS_READING_PER_SHARD = LIMIT_SCRIPTS_RUNNING,
    SCRIPTS_READING_MAX = 4 * LIMIT_SCRIPTS_RUNNING,
    SCRIPTS_CONTENDED_MS = 1000, /* after a conflict, batches hold other writes for this long */
    SCRIPTS_READ_TRIES = 3       /* attempts of a read-only script before the leader runs it */
};
/* A project that uses at most this fraction of an equal part of a limit is always admitted. */
enum { SCRIPTS_EQUAL_PART_DIVISOR = 8 };
/* The overhead charged for each queued call. */
#define SCRIPTS_CALL_OVERHEAD_BYTES 1024
/* The size of this node's source cache for read-only scripts. */
#define SCRIPTS_SOURCE_CACHE_BYTES ((size_t)4 << 20)

/* The source of a script in a batch. */
struct batch_source {
    struct slice sha;
    struct slice text;
    bool is_known;
    bool is_stored; /* already stored in the shard */
    bool is_valid;  /* compiled successfully */
};

/* One request: a call of a script, or a transaction with such calls. */
struct run {
    struct list_node link;
    struct router_script script; /* owns the command of a script that may write */
    struct op *op;               /* NULL unless the script is read-only */
    struct command command;      /* points into script.command or the op's */
    struct slice once; /* the encoded ONCE around `command` up to its last argument, or empty */
    struct script_call *calls;
    uint32_t n_calls;
    uint64_t since_ms;
    struct buffer requested; /* the NAMEs that batches starting with this run have fetched */
    struct buffer failure;   /* the error reply that run_fail() has left for the log, or empty */
    bool is_decided;         /* Its token is gone or ONCE has its reply, so it must not run. */
    unsigned tries;
    unsigned n_attempts; /* batches that began with this run */
    bool has_conflict;   /* a version check failed when its entry was applied */
    bool was_batched;    /* has been part of a batch */

    /* The sandbox's result, valid only during batch_handle_results(). */
    struct buffer *frame; /* set if the result is large, and may take the memory that it lies in */
    struct slice effects; /* a SCRIPT or SCRIPT_REPLAY command */
    struct slice reply;
    bool is_pure; /* the script accessed no key and published nothing */
    bool grows;   /* a nearly full disk refuses it */
    bool is_in_entry;
};

enum script_queue_state {
    SCRIPT_QUEUE_WAITING,         /* waiting for scripts, a sandbox or the proposed batch */
    SCRIPT_QUEUE_READING,         /* reading the batch's keys and sources */
    SCRIPT_QUEUE_RUNNING,         /* running in a sandbox */
    SCRIPT_QUEUE_FINISHING,       /* the sandbox is done, but a read may be outstanding */
    SCRIPT_QUEUE_READY_TO_PROPOSE /* waiting for the router to accept the proposal */
};

/* The ordered queue of one project's scripts, together with its current batch, whose
 * scripts all use the same database. Read-only scripts have a separate queue and are not batched.
 */
struct script_queue {
    struct hash_node link;       /* in scripts->queues */
    struct list_node state_link; /* in scripts.waiting or scripts.busy */
    struct scripts *scripts;
    unsigned shard;
    bool is_read_only;
    enum script_queue_state state;
    struct list_node waiting; /* struct run */
    uint64_t bytes;           /* memory charged to the project's fair share */
    uint64_t not_before_ms;   /* delays the next batch: see SCRIPTS_PAUSE_MS */
    uint64_t until_ms; /* when the reservation (SCRIPT_QUEUE_READING) or the run has to end */
    uint64_t contended_until_ms;
    uint64_t progress_ms; /* when the queue was last known or expected to be working */
    unsigned n_timeouts;  /* of consecutive batches */
    unsigned n_discards;  /* consecutive batches whose effects lacked memory */
    bool expects_long;    /* The next batch waits for a slot for long batches. */
    struct router_hold hold;
    uint64_t ahead_ms; /* how far in the future the batch runs: see next_ahead_ms() */

    /* The previous batch, whose effects are in the log. Once its outcome is known, only the runs
     * that had a conflict remain, until they can return to the queue. */
    struct list_node proposed;
    uint64_t index;         /* of its entry, or 0 once its outcome is known */
    uint64_t entry_bytes;   /* the size of that entry */
    uint64_t overlap_bytes; /* the next batch starts early once `bytes` has reached this */
    bool was_held;          /* from its start until it was proposed */

    /* The current batch. */
    struct list_node batch;
    struct list_node finished; /* finished runs, which `batch_sources` may point into */
    struct buffer names;       /* of the rows that are sent with the batch */
    struct op rows;            /* reads those rows, and then what the sandbox requests */
    struct op texts;           /* reads the script sources and their total size */
    struct op check;           /* reads the project's ID */
    unsigned n_reads;          /* how many of these reads are outstanding */
    enum command_kind rows_kind;
    bool needs_check; /* `rows_read` does not say which project it is from. */
    struct result rows_read;
    struct result sources_result;
    uint64_t min_index;  /* that the reads must see */
    uint64_t project_id; /* 0 if it is unknown or the project does not exist */
    bool is_replaced;    /* A later read of the batch has found another ID. */
    bool has_read;       /* `rows` has finished at least once, most recently at this position: */
    uint64_t read_index;
    unsigned read_shard;
    bool is_torn;    /* the reads saw different positions */
    bool needs_hold; /* It has made reads that no version check covers. */
    bool began_held;
    bool is_long;         /* It has one of the slots for long batches. */
    size_t fetched_bytes; /* of the names that its sandbox has requested */
    uint32_t cpu_limit_ms;
    uint32_t max_work;
    unsigned n_stored; /* new sources in its entry */
    uint64_t time_ms;  /* the cluster time that its scripts see */
    uint64_t started_ms;
    uint64_t duration_ms; /* of the run in the sandbox */
    bool has_level_5;
    bool is_retry;
    bool is_delegated;       /* `rows` runs the read-only script on the leader */
    bool grows;              /* see struct run */
    unsigned n_unbatched;    /* scripts to run individually, to find the one that failed a batch */
    unsigned admitted_level; /* the highest feature level of an admitted operation */
    uint8_t request;  /* the enum sandbox_message_kind for whose read the sandbox waits, or 0 */
    bool has_begun;   /* the sandbox process is ready */
    bool is_signaled; /* the sandbox was signaled because the batch timed out */
    bool is_killed;   /* by SCRIPT KILL */
    struct batch_source *batch_sources; /* the batch's distinct sources */
    uint32_t n_texts;
    uint32_t texts_capacity;
    uint64_t stored_source_bytes; /* total size of the project's stored sources */
    struct payload *effects;

    size_t name_size;
    uint8_t name[]; /* the project's name */
};

struct scripts {
    struct scripts_options options;
    struct hash_table queues;
    struct list_node waiting;   /* queues in SCRIPT_QUEUE_WAITING */
    struct list_node busy;      /* queues with a batch in progress */
    struct list_node submitted; /* runs from scripts_submit() that have no queue yet */
    struct recent_texts *recent;
    uint64_t waiting_bytes;
    uint64_t renewed_ms;  /* see router_renew_script() */
    unsigned n_long;      /* queues with `is_long` */
    bool has_long_waiter; /* A queue waits for a slot for long batches. */
    bool has_waiter;      /* A queue waits only for a sandbox. */
    unsigned n_reading;   /* queues in SCRIPT_QUEUE_READING */
    unsigned n_reading_in_shard[LIMIT_SHARDS];
};

static inline struct slice script_queue_project(const struct script_queue *queue) {
    return slice_make(queue->name, queue->name_size);
}

/* Identifies the owner of a sandbox or a cached source. The ID distinguishes a project from a
 * deleted one of the same name. Read-only scripts have their own sandbox, so that they never take
 * the one that remembers the project's latest writes. The caller frees the result. */
static inline struct buffer script_queue_identity(const struct script_queue *queue) {
    struct buffer identity = {0};
    buffer_put_u64(&identity, queue->project_id);
    buffer_put_u8(&identity, queue->is_read_only);
    buffer_append_slice(&identity, script_queue_project(queue));
    return identity;
}

static inline uint64_t scripts_now(const struct scripts *scripts) {
    return scripts->options.now_ms(scripts->options.data);
}

/* Long batches may use half of the sandboxes, and others only while nobody waits for one. */
static inline bool scripts_have_long_slot(const struct scripts *scripts) {
    return scripts->n_long < sandboxes_capacity(scripts->options.sandboxes) / 2;
}

static inline void script_queue_admit_level(struct script_queue *queue, unsigned level) {
    queue->admitted_level = level > queue->admitted_level ? level : queue->admitted_level;
}

static inline bool script_queue_has_level_6(const struct script_queue *queue) {
    return router_level(queue->scripts->options.router, queue->shard) >= MACHINE_LEVEL_6;
}

static inline uint64_t script_queue_wall_limit_ms(const struct script_queue *queue) {
    uint64_t limit_ms = 4 * (uint64_t)queue->cpu_limit_ms;
    return limit_ms > LIMIT_SCRIPT_WALL_MS ? limit_ms : LIMIT_SCRIPT_WALL_MS;
}

static inline struct run *script_queue_first(const struct script_queue *queue) {
    return LIST_ENTRY(queue->batch.next, struct run, link);
}

/* Whether the run's scripts are in MULTI or ONCE. */
static inline bool run_is_nested(const struct run *run) {
    return run->once.size > 0 || run->command.kind == COMMAND_TRANSACTION;
}

/* queue.c */

struct script_queue *script_queue_find(struct scripts *scripts, unsigned shard,
                                       struct slice project, bool is_read_only);
struct script_queue *script_queue_get(struct scripts *scripts, unsigned shard, struct slice project,
                                      bool is_read_only);
void script_queue_release_finished(struct script_queue *queue);
void script_queue_free(struct script_queue *queue);
/* Counts calls that enter or leave the queue. */
void script_queue_charge(struct script_queue *queue, int64_t bytes);
/* A queue that enters SCRIPT_QUEUE_WAITING moves to the back of scripts.waiting, where
 * start_queues() frees it if it is empty. */
void script_queue_set_state(struct script_queue *queue, enum script_queue_state state);
uint64_t run_bytes(const struct run *run);
/* A run that belongs to a batch stays allocated until the batch ends, because the batch's shared
 * sources point into it. */
void run_free(struct script_queue *queue, struct run *run);
void run_refuse_unqueued(struct scripts *scripts, struct run *run, enum error_code code,
                         const char *text);
bool run_is_wanted(const struct script_queue *queue, const struct run *run);
void script_queue_requeue_proposed(struct script_queue *queue);
/* Drops scripts that were abandoned or that their gateway will resend. */
void script_queue_drop_unwanted(struct script_queue *queue, struct list_node *runs);
void script_queue_end_batch(struct script_queue *queue);
/* Replies to a script and frees its run. Takes ownership of `result`. */
void run_answer(struct script_queue *queue, struct run *run, struct result *result);
void run_refuse(struct script_queue *queue, struct run *run, enum error_code code,
                const char *text);
/* Fails a script for good. In ONCE, another attempt may take effect or have done so. The run then
 * stays in its batch, and its error goes through the log, where the first outcome wins. */
void run_fail(struct script_queue *queue, struct run *run, enum error_code code, const char *text);
/* Moves `from` and all later runs of the batch to the front of the queue. */
void requeue_runs(struct script_queue *queue, struct list_node *from);

/* reads.c */

/* Submits a command as queue->rows or queue->texts. */
void reads_submit(struct script_queue *queue, struct op *op, const struct command *command);
/* Starts reading the rows that the batch is known to need. A batch that overlaps the proposed one
 * reads only the project's ID. */
void reads_begin(struct script_queue *queue);
/* These start a read that the sandbox has requested, or return false if the request is invalid. */
bool reads_fetch(struct script_queue *queue, struct slice names);
bool reads_scan(struct script_queue *queue, struct slice command);
/* Returns true once the results may be used. May start a read that checks the project's ID. */
bool reads_are_done(struct script_queue *queue);
/* Appends the rows that were read, as ROWS. */
void reads_put_rows(struct script_queue *queue, struct buffer *frame);

/* sources.c */

/* Starts reading the batch's sources. */
void sources_read(struct script_queue *queue);
/* Appends them to the BATCH frame. */
void sources_put(struct script_queue *queue, struct buffer *frame);
/* A call of the batch must have this SHA-1. */
struct batch_source *sources_find(const struct script_queue *queue, struct slice sha);
/* Whether the call brought a source that has compiled and is not stored yet. */
bool sources_is_new(const struct script_queue *queue, const struct script_call *call);
/* Adds commands to the log entry that store the run's new sources. */
void sources_store(struct script_queue *queue, const struct run *run, struct buffer *entry);

/* batch.c */

/* Fails every script in the batch with the error `why`. */
void batch_refuse(struct script_queue *queue, const struct result *why);
/* Does the same, unless another attempt can avoid the error. */
void batch_read_failed(struct script_queue *queue, const struct result *why);
/* Shortens the batch until either all or none of its scripts have to run. In the latter case, sets
 * queue->effects to an entry that yields their replies, and returns true. */
bool batch_skip_decided(struct script_queue *queue);
/* Encodes the BATCH frame once the reads have finished. If one has failed, fails the batch and
 * returns false. */
bool batch_encode(struct script_queue *queue, struct buffer *frame);
/* Lets the leader run a read-only script, because only the leader can hold back writes. */
void batch_delegate(struct script_queue *queue);
/* Handles the sandbox's results. Replies to scripts that need no log entry, collects the other
 * effects in queue->effects, and requeues scripts that did not run. Returns false if the results
 * are invalid. */
bool batch_handle_results(struct script_queue *queue, struct buffer *frame, struct slice done);

/* commit.c */

/* Holds the project's other writes if the batch that starts with `first` is likely to conflict with
 * them. */
void commit_hold_if_contended(struct script_queue *queue, const struct run *first);
/* Whether the node can keep queue->effects until they are applied. */
bool commit_has_memory(const struct script_queue *queue);
/* Scripts take effect in order, so a batch waits for the outcome of the previous one, and runs
 * again if part of that has to. */
void commit_propose(struct script_queue *queue);
/* Keeps the proposed scripts that had a conflict; the router has answered the others. The outcome
 * is known when the entry is applied, or when no script is wanted any more, since after a leader
 * change the entry may never be applied. */
void commit_settle(struct script_queue *queue);
void commit_collect_conflicts(struct scripts *scripts);

/* execution.c */

void execution_begin(struct script_queue *queue);
void execution_advance(struct script_queue *queue);
void execution_take_event(struct scripts *scripts, struct sandbox_event *event);
