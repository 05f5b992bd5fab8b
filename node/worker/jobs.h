/* Jobs for the state machine threads. A shard's jobs run one at a time in submission order, except
 * those marked as concurrent, which run in libuv's thread pool. `done` runs on the event loop.
 *
 * The submitter must not access a job until its `done` callback. */
#pragma once

#include "base/limits.h"
#include "base/list.h"
#include "base/payload.h"
#include "node/machine/catalog/top.h"
#include "node/machine/machine.h"
#include "node/machine/persist/scrub.h"
#include "node/worker/snapshot_file.h"

enum job_kind {
    JOB_APPLY,       /* applies committed entries until the memtable is full */
    JOB_READ,        /* executes read commands */
    JOB_PLAN_PURGE,  /* see machine_plan_purge() */
    JOB_BEGIN_FLUSH, /* first of the three flush steps; see machine_begin_flush() */
    JOB_WRITE_FLUSH, /* concurrent */
    JOB_END_FLUSH,
    JOB_COMPACT,            /* one step of machine_compact(); concurrent */
    JOB_SAVE_MANIFEST,      /* makes the result of a compaction durable */
    JOB_PIN_SNAPSHOT,       /* pins the state of the last flush */
    JOB_EXPORT,             /* creates a snapshot of the pinned state; concurrent */
    JOB_TOP_PROJECTS,       /* one step of the search for the largest projects */
    JOB_LIST_UNSET,         /* see machine_list_unset() */
    JOB_REBASE,             /* completes a restore: see machine_rebase() */
    JOB_VERIFY,             /* unpacks and checks a received snapshot; concurrent */
    JOB_INSTALL,            /* installs a snapshot; ordered, but runs in libuv's pool */
    JOB_REMOVE_REPLICA,     /* replaces the state with an empty one */
    JOB_OPEN_CHILD,         /* opens the child state that a split created */
    JOB_DISCARD_CORRUPT,    /* removes a corrupt state to make room for its replacement */
    JOB_SCRUB,              /* see machine_scrub(); concurrent */
    JOB_COPY_FILE_METADATA, /* copies file metadata for the child of a split; concurrent */
    JOB_MAKE_CHILD          /* creates the child's state; see machine_make_child() */
};

struct job_entry {
    uint64_t index;
    uint64_t term;
    enum machine_entry_kind kind;
    struct payload *payload; /* owned by the job */
};

/* The result of an applied command that this node must deliver or retain. */
struct job_result {
    uint64_t index; /* of the log entry */
    uint64_t term;
    struct gateway_request_id request_id;
    struct result result;
    bool is_awaited; /* this node replies, as the gateway or as the leader */
    bool is_kept;    /* see job.apply.voters */
};

/* The node IDs of a shard's voters, up to LIMIT_VOTERS. */
struct job_voters {
    uint32_t ids[LIMIT_VOTERS]; /* unused elements are 0 */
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
    uint32_t gateway;    /* whose earlier writes the read must see, or 0 */
    bool has_paused;     /* see machine_allow_pauses() */
    struct buffer kept;  /* command of an abandoned read */
};

/* The shard's digest right after the entry `index`; taken at the same indexes on every replica. */
struct job_digest {
    uint64_t index;
    uint64_t digest;
};

enum { JOB_DIGEST_EVERY = 512 /* entries between two digests */ };

/* The input of JOB_APPLY. JOB_MAKE_CHILD has one entry. */
struct job_apply {
    struct job_entry *entries;
    unsigned n_entries;
    struct death_watch *watch; /* may be NULL */
    uint32_t self;             /* this node's ID; results of its own commands are returned */
    uint64_t boot;             /* restricts those results to the current boot */
    uint64_t settled;          /* entries up to this index are replays and return no results */
    /* Results are retained for gateways not in this set; see outcomes.h. */
    struct job_voters voters;
    bool is_on_all_nodes; /* every node has a replica, so few outcomes are needed */
    int64_t batch_lag_ms; /* of the last batch: see struct command_batch */
    bool knows_time;      /* wall_offset_ms is valid; see machine_set_wall_offset() */
    int64_t wall_offset_ms;
};

/* The output of JOB_APPLY. */
struct job_applied {
    struct job_result *results;
    unsigned n_results;
    unsigned results_capacity;
    uint64_t batch_time_ms;       /* largest time among the batches */
    struct slice project;         /* one command's project; points into its entry */
    bool several_projects;        /* the commands belong to more than one project */
    bool has_purge;               /* see machine_entry_is_purge() */
    struct job_digest digest;     /* its index is 0 if no digest was taken */
    struct machine_events events; /* set limit_bytes to record events */
};

/* The input and output of JOB_READ. */
struct job_reads {
    bool expects_permit;      /* It repeats a read that has paused: see memory_permit.h. */
    unsigned long_reads_seen; /* see workers_uv.c */
    struct job_read *items;
    unsigned count;
    unsigned capacity;
    uint64_t min_index; /* in: minimum applied index */
    /* JOB_READ in: a read of corrupt data gets an error. Otherwise the job ends as if `behind`. */
    bool is_last_resort;
    unsigned n_done; /* out: number of reads executed */
    bool behind;     /* out: read_index is not applied, for lack of disk space */
};

struct job_compaction {
    /* JOB_COMPACT in: whether to do optional work, and the rate limit. Out: whether any work was
     * done. */
    bool is_idle;
    uint64_t bytes_per_s;
    bool did_work;
};

/* The input and output of JOB_LIST_UNSET. */
struct job_unset {
    enum project_setting_id setting;
    unsigned most;
    unsigned count;      /* out */
    struct buffer names; /* out; owned by the job */
};

struct job_snapshot {
    /* JOB_PIN_SNAPSHOT out, JOB_EXPORT in: owned by the job. */
    struct machine_export *export;
    /* JOB_EXPORT in: */
    uint64_t number;      /* unique within this process; also used by JOB_REMOVE_REPLICA */
    uint64_t space_bytes; /* disk space that the snapshot may use */
    bool wants_legacy_format;
    /* JOB_EXPORT out; owned by the job. */
    struct snapshot_file *file;
};

struct job {
    struct list_node link; /* for the queue's own use */
    enum job_kind kind;
    unsigned shard;
    void (*done)(struct job *job);
    void *data;

    /* JOB_APPLY and JOB_READ measure their work here. The worker thread sets the yield callback. */
    struct machine_work work;

    struct job_apply apply;
    uint64_t reply_term; /* a leader's term, or 0; JOB_APPLY also returns its forwarded results */
    struct job_applied applied;
    struct job_reads reads;
    uint64_t time_ms; /* JOB_READ in: see machine_set_read_time() */

    /* JOB_PLAN_PURGE in, with `time_ms`, and out. */
    bool restarts;
    struct buffer purge;

    /* JOB_END_FLUSH in: whether JOB_WRITE_FLUSH succeeded. */
    bool is_written;
    /* JOB_END_FLUSH and JOB_PIN_SNAPSHOT in: the disk had no room for the flush. */
    bool lacked_space;

    /* JOB_WRITE_FLUSH in: how long the flush may be throttled, and how much disk space must be free
     * for it to begin. */
    uint64_t throttle_ms;
    uint64_t needed_bytes;
    uint64_t overflowed_bytes; /* out: the free space, if the flush began and found it too small */

    struct job_compaction compaction;

    /* JOB_SCRUB in and out; borrowed. */
    struct scrub_cursor *scrub;
    /* JOB_INSTALL in: if not 0, the old files are kept; see quarantine_dir_add(). */
    uint64_t quarantine_ms;

    /* JOB_REBASE in. */
    uint64_t base_index;
    const struct recovery_point *recovery; /* if not NULL, see machine_recover(); borrowed */

    /* JOB_TOP_PROJECTS in and out; owned by the job. */
    struct machine_top *top;

    struct job_unset unset;

    /* JOB_VERIFY, JOB_INSTALL, JOB_MAKE_CHILD in: the file's path. JOB_REMOVE_REPLICA out: the path
     * prefix of the files to remove. Owned by the job. Without a path, JOB_INSTALL returns to the
     * last flush. */
    char *path;

    /* JOB_COPY_FILE_METADATA out, JOB_OPEN_CHILD in; owned by the job. */
    struct lsm_metadata *file_metadata;

    struct job_snapshot snapshot;

    /* All, out: */
    enum error_code code;
    struct error error;
    /* Corruption has made the machine unusable, in this job or an earlier one. No output but the
     * error is valid. Until the state is replaced, all later jobs fail in the same way. */
    bool has_halted;
    struct machine_state state; /* of the machine after the job; JOB_VERIFY: of the staged file */
    struct buffer splits;       /* machine_slots(), encoded, when the job has changed them */
    struct machine_disk_usage
        room; /* JOB_END_FLUSH, JOB_SAVE_MANIFEST, JOB_INSTALL, JOB_PIN_SNAPSHOT */
    /* The durable state after JOB_END_FLUSH, or the snapshot's state for JOB_PIN_SNAPSHOT and
     * JOB_EXPORT. `config` is its Raft configuration, which JOB_OPEN_CHILD also returns. */
    struct machine_state flushed;
    struct buffer config;
};

struct job *job_new(enum job_kind kind, unsigned shard, void (*done)(struct job *job), void *data);
/* Frees the job with everything that it owns. */
void job_free(struct job *job);

/* Returns NULL if the job does not have the entry. */
static inline const struct job_entry *job_find_entry(const struct job *job, uint64_t index) {
    uint64_t at = index - job->apply.entries[0].index;
    return at < job->apply.n_entries ? &job->apply.entries[at] : NULL;
}

/* Adds a read that must see the entry `index`. The job must not have been submitted yet. */
void job_add_read(struct job *job, struct slice command, uint64_t index, void *data);
/* Abandons a submitted read. The job takes ownership of `command`, which a worker thread may still
 * be reading. Event loop only. */
void job_read_abandon(struct job_read *read, struct buffer *command);

/* Returns true if the job runs in libuv's thread pool, concurrently with the shard's other jobs. */
bool job_is_concurrent(enum job_kind kind);

/* Runs a job synchronously on the shard's state machine. JOB_INSTALL replaces *machine. */
void job_run(struct job *job, struct machine **machine, const struct machine_options *options);

/* Returns true if the job replaces the whole state, and can therefore run on a halted machine. */
bool job_replaces_state(enum job_kind kind);

/* Describes what a job has done, after job_run(). */
void job_describe(const struct job *job, char *text, size_t size);
const char *job_activity(enum job_kind kind);
