/* Work for the state machine threads. A shard's jobs run one after another, in the order of
 * submission, always on the same thread, but for those that are said to run beside the others;
 * `done` runs on the loop thread.
 *
 * Shared state passes by message: whoever submits a job leaves it alone until `done`. */
#pragma once

#include "base/limits.h"
#include "base/list.h"
#include "base/payload.h"
#include "node/machine/machine.h"
#include "node/machine/scrub.h"
#include "node/machine/top.h"
#include "node/worker/snapshot_file.h"

enum job_kind {
    JOB_APPLY,       /* committed entries to the state machine */
    JOB_READ,        /* read commands */
    JOB_PLAN_PURGE,  /* see machine_plan_purge() */
    JOB_BEGIN_FLUSH, /* the three parts of a flush, see machine_begin_flush(); ... */
    JOB_WRITE_FLUSH, /* ... this one beside other jobs */
    JOB_END_FLUSH,
    JOB_COMPACT,       /* a step of what files need, beside other jobs: see machine_compact() */
    JOB_SAVE_MANIFEST, /* makes its outcome count */
    JOB_PIN,           /* holds the state of the last flush, ... */
    JOB_EXPORT,        /* ... and makes a snapshot of it, beside other jobs */
    JOB_TOP,           /* the projects that use most: a step of the walk, see machine_top_step() */
    JOB_REBASE,        /* completes a restore: see machine_rebase() */
    JOB_VERIFY,        /* unpacks and checks a received one before Raft hears of it, likewise */
    JOB_INSTALL,       /* replaces the state by it, in order but in libuv's pool */
    JOB_VACATE,        /* ... or by an empty one, ... */
    JOB_BIRTH,         /* ... or by the one that a split has made */
    JOB_DISCARD,       /* removes a corrupt state to make room for its replacement */
    JOB_SCRUB,         /* see machine_scrub(); runs beside other jobs */
    JOB_OPEN_SPARES,   /* copies file metadata for it, beside other jobs */
    JOB_MAKE_CHILD     /* makes it: see machine_make_child() */
};

struct job_entry {
    uint64_t index;
    uint64_t term;
    enum machine_entry_kind kind;
    struct payload *payload; /* owned by the job */
};

/* A result that somebody waits for. */
struct job_result {
    uint64_t index; /* of the log entry */
    uint64_t term;
    struct command_origin origin;
    struct result result;
    struct slice project; /* in the payload of the entry */
    uint64_t work_us;     /* see struct work_meter */
    bool copies;          /* see command_may_copy() */
    bool is_awaited;      /* by a client of this node, or from this node as the leader */
    bool is_kept;         /* see job.voters */
};

/* Those of a shard's voters that fit. */
struct job_voters {
    uint32_t ids[LIMIT_VOTERS]; /* 0 behind the last */
};

static inline bool job_voters_have(const struct job_voters *voters, uint32_t node) {
    for (unsigned i = 0; i < LIMIT_VOTERS && voters->ids[i] != 0; i++) {
        if (voters->ids[i] == node) {
            return true;
        }
    }
    return false;
}

struct job_read {
    struct slice command; /* encoded; must stay valid until `done`, or see job_read_abandon() */
    void *data;           /* the submitter's; NULL once abandoned */
    struct result result;
    uint64_t overdue_ms; /* see machine_read_overdue_ms() */
    bool has_paused;     /* see machine_allow_pauses() */
    struct buffer kept;  /* command of an abandoned read */
};

/* The shard's digest right after the entry `index`; taken at the same indexes on every replica. */
struct job_digest {
    uint64_t index;
    uint64_t digest;
};

enum { JOB_DIGEST_EVERY = 512 /* entries between two digests */ };

struct job {
    struct list_node link; /* for the queue's own use */
    enum job_kind kind;
    unsigned shard;
    void (*done)(struct job *job);
    void *data;

    /* JOB_APPLY and JOB_READ count their work here. Their thread sets the callback. */
    struct machine_work work;

    /* JOB_APPLY in; JOB_MAKE_CHILD has one entry: */
    struct job_entry *entries;
    unsigned n_entries;
    uint32_t self;            /* results of this node's own commands are wanted ... */
    uint64_t boot;            /* ... of this boot, and ... */
    uint64_t answer_term;     /* ... of others' commands in entries of this term; 0: none ... */
    uint64_t settled;         /* ... unless the entry was applied before, as the ones up to here */
    struct job_voters voters; /* the results of all other nodes are kept: see outcomes.h */
    bool is_unplaced;         /* every node has a replica, so few outcomes are needed */
    int64_t batch_lag_ms;     /* of the last batch: see struct command_batch */
    bool knows_time;          /* the next is to be kept, see machine_set_wall_offset() */
    int64_t wall_offset_ms;
    /* JOB_APPLY out: */
    struct job_result *results;
    unsigned n_results;
    unsigned results_capacity;
    uint64_t batch_time_ms;       /* largest time among the batches */
    struct slice project;         /* of the first command, in the payload of its entry */
    bool several_projects;        /* there are commands of others as well */
    struct job_digest digest;     /* index 0: none */
    struct machine_events events; /* in: its limit, 0: not wanted */

    /* JOB_READ in and out; a leader also sets `answer_term`: */
    struct job_read *reads;
    unsigned n_reads;
    unsigned reads_capacity;
    uint64_t time_ms;    /* in: see machine_set_read_time() */
    uint64_t read_index; /* in: the least that must be applied; ... */
    unsigned n_done;     /* out: so many of the reads were carried out */
    bool behind;         /* out: ... it was not, for lack of space: nothing was read */

    /* JOB_PLAN_PURGE in, with `time_ms`, and out. */
    bool restarts;
    struct buffer purge;

    /* JOB_END_FLUSH in: how writing it ended. */
    bool is_written;

    /* JOB_WRITE_FLUSH in: for so long it may go slowly. */
    uint64_t throttle_ms;

    /* JOB_COMPACT in: there is time for more, and its pace; out: there was something to do. */
    bool is_idle;
    uint64_t bytes_per_s;
    bool did;

    /* JOB_READ in: a read of corrupt data gets an error. Otherwise the job ends as if `behind`. */
    bool is_last_resort;
    /* JOB_SCRUB in and out; borrowed. */
    struct scrub_cursor *scrub;
    /* JOB_INSTALL in: if not 0, the old files are kept; see quarantine_dir_add(). */
    uint64_t quarantine_ms;

    /* JOB_REBASE in. */
    uint64_t base_index;
    const struct recovery_point *recovery; /* if not NULL, see machine_recover(); borrowed */

    /* JOB_TOP in and out; owned by the job. */
    struct machine_top *top;

    /* JOB_VERIFY, JOB_INSTALL, JOB_MAKE_CHILD in: path of the file; JOB_VACATE out: what the names
     * of files begin with that are to be removed. Owned by the job. */
    char *path;

    /* JOB_OPEN_SPARES out, JOB_BIRTH in; owned by the job. */
    struct lsm_metadata *spares;

    /* JOB_PIN out, JOB_EXPORT in: owned by the job. */
    struct machine_export *export;
    /* JOB_EXPORT in: */
    uint64_t snapshot_number; /* one of its own since the start; also of JOB_VACATE */
    uint64_t room_bytes;      /* that it may take of the disk */
    bool wants_old_form;
    /* JOB_EXPORT out; owned by the job. */
    struct snapshot_file *snapshot_file;

    /* All, out: */
    enum error_code code;
    struct error error;
    /* Corruption has made the machine unusable, in this job or an earlier one. No output but the
     * error is valid. Until the state is replaced, all later jobs fail in the same way. */
    bool has_halted;
    struct machine_state state; /* of the machine after the job; JOB_VERIFY: of the staged file */
    struct buffer splits;       /* machine_slots(), encoded, when the job has changed them */
    struct machine_room room;   /* JOB_END_FLUSH, JOB_SAVE_MANIFEST, JOB_INSTALL, JOB_PIN */
    /* JOB_END_FLUSH: the state that is durable by now; JOB_PIN, JOB_EXPORT: what the snapshot has;
     * with its configuration, which JOB_BIRTH tells too. */
    struct machine_state flushed;
    struct buffer config;
};

struct job *job_new(enum job_kind kind, unsigned shard, void (*done)(struct job *job), void *data);
/* Frees the job with everything that it owns. */
void job_free(struct job *job);

/* Adds a read that must see the entry `index`. Before the job is submitted only. */
void job_add_read(struct job *job, struct slice command, uint64_t index, void *data);
/* The submitter of a read under way waits no longer: the job takes over the command's memory. On
 * the loop thread; a state machine thread may be at work on the job. */
void job_read_abandon(struct job_read *read, struct buffer *command);

/* It runs in libuv's pool, beside the shard's other jobs. */
bool job_runs_beside(enum job_kind kind);

/* Runs a job against the shard's machine: what a state machine thread does, and what a test without
 * threads may do as well. *machine is replaced by JOB_INSTALL. */
void job_run(struct job *job, struct machine **machine, const struct machine_options *options);

/* Whether the job works on a machine that has halted. */
bool job_replaces_state(enum job_kind kind);

/* Describes what a job has done, after job_run(). */
void job_describe(const struct job *job, char *text, size_t size);
const char *job_activity(enum job_kind kind);
