/* This node's replica of one shard, which connects a Raft group to a state machine.
 *
 * The replica applies committed entries in log order, schedules flushes and compactions, truncates
 * the log, and sends and installs snapshots. The log always contains every entry after the durable
 * state, so a restart can replay them.
 *
 * All functions run on the event loop. I/O is delegated to the workers, the log and the port. */
#pragma once

#include "node/replica/cluster_time.h"
#include "node/replica/once_pool.h"
#include "node/replica/oversized_entries.h"
#include "node/worker/deaths.h"
#include "node/worker/workers_uv.h"
#include "raft/core/group.h"

struct shard;

struct shard_port {
    void *data;
    uint64_t (*now_ms)(void *data);  /* monotonic */
    uint64_t (*wall_ms)(void *data); /* since the Unix epoch */
    /* Starts streaming a snapshot, and takes ownership of its file. Returns false if that is not
     * possible now. */
    bool (*send_snapshot)(void *data, unsigned shard, uint64_t to, const struct snapshot_info *info,
                          struct snapshot_file *file);
    /* Closes a snapshot that will not be sent. */
    void (*drop_snapshot)(void *data, struct snapshot_file *file);
    /* Returns the disk space that a snapshot may use. */
    uint64_t (*snapshot_space_bytes)(void *data);
    /* Removes an unwanted file and everything that was unpacked from it. */
    void (*discard)(void *data, const char *path);
    /* Returns the database path for the child of a SPLIT entry, which the caller frees. Returns
     * NULL if this replica should not create the child. `config` is the child's initial
     * membership. */
    char *(*child_path)(void *data, struct slice entry, struct slice config);
    /* Whether a split is imminent. Compactions would prolong the pause that it causes. */
    bool (*splits_soon)(void *data);
    /* Whether a new leader may start to serve: see fences_allow_leading(). */
    bool (*may_lead)(void *data);
};

/* The events that a replica reports to other modules. */
enum shard_event_kind {
    SHARD_APPLIED,       /* Entries were applied. */
    SHARD_ROLE_CHANGED,  /* The role, leader, term or readiness has changed. */
    SHARD_READS_ADVANCED /* More reads are confirmed, or the applied index has advanced. */
};

struct shard_event {
    enum shard_event_kind kind;
    /* The results, digest and change events of the entries up to `index` and `term`. The receiver
     * frees the job. It is NULL after a snapshot was installed, which leaves some results
     * unknown. */
    struct job *job;
    uint64_t index;
    uint64_t term;
    /* This node has lost the leadership since the previous event, although it may have regained
     * it. */
    bool lead_was_lost;
};

/* The unflushed work that a node would have to replay after a crash. All shards share this budget,
 * because they share the CPU and the disk during a restart. */
struct replay_budget {
    unsigned shards;       /* the number of local replicas, at least 1 */
    uint64_t us;           /* the sum of their machine_state.replay_us */
    uint64_t change_us;    /* the sum of their machine_state.change_us */
    uint64_t max_us;       /* Shards flush to keep the replay time below this limit. */
    uint64_t log_bytes;    /* the sum of their shard_untruncated_bytes() */
    uint64_t missed_bytes; /* the size of the entries retained for unreachable followers */
    /* The rate of applied entries, which compaction has to keep up with. */
    struct {
        uint64_t bytes_per_s; /* in the previous sampling period */
        uint64_t since_ms;    /* the start of the current period */
        uint64_t bytes;       /* in the current period */
    } inflow;
    /* The compactions of all shards, which compete with a flush for free disk space. */
    struct {
        unsigned in_flight;
        uint64_t failed_ms;       /* when one last found the disk full */
        uint64_t paused_until_ms; /* None starts before then, */
        unsigned lone_flushes;    /* or while one of these is in flight. */
    } compactions;
    struct oversized_entries oversized;
    struct shard *on_trial; /* is retrying an entry that has ended the process, or NULL */
    bool is_trial_alone;    /* The other replicas have become idle, so the entry may run. */
};

enum { SHARD_REPLAY_MAX_US = 3000000 };

/* Returns the bytes of entries that all shards together may accumulate before their logs are
 * truncated. The budget stops growing at eight shards. */
static inline uint64_t shard_log_budget(const struct replay_budget *replay,
                                        uint64_t snapshot_log_bytes) {
    enum { FEW_SHARDS = 8 };
    return snapshot_log_bytes * (replay->shards < FEW_SHARDS ? replay->shards : FEW_SHARDS);
}

struct shard_options {
    unsigned number;
    uint64_t self;
    uint64_t boot;
    struct log *log;
    struct group *group;
    struct workers *workers; /* the threads that run state machine jobs */
    struct shard_port port;
    const struct death_options *deaths;
    struct replay_budget *replay;
    const struct once_pool *once_pool;
    struct shard_set
        *with_events; /* contains this shard while it has events for shard_take_event() */
    uint64_t snapshot_log_bytes; /* a shard's share of shard_log_budget() */
    unsigned trailing_entries;
    uint64_t catch_up_log_bytes; /* the limit for replay->missed_bytes */
    uint64_t min_free_bytes;     /* min_free_disk */
    uint64_t quarantine_size;    /* The files of a larger replica are not kept after a rebuild. */
    unsigned tick_ms;            /* the minimum interval between expiry ticks */
    size_t feed_bytes;           /* the limit for one job's change events; 0 disables them */
    uint64_t budget_bytes;       /* for the entries that this node proposes */
};

/* Counters since the start of the process. */
struct shard_stats {
    uint64_t checkpoints; /* flushes that made entries durable */
    uint64_t checkpoint_ms;
    uint64_t snapshots_sent;
    uint64_t snapshots_installed;
    uint64_t snapshots_failed; /* in either direction */
    uint64_t corruptions;      /* times that the replica was quarantined */
    uint64_t rebuilds;
    uint64_t quarantined_at_ms; /* Unix time of the latest quarantine, or 0 */
    uint64_t rebuilt_at_ms;
};

/* What the connected peers can do for a quarantined replica. */
enum shard_repair { REPAIR_POSSIBLE, REPAIR_NO_COPY };

/* See shard_recovery.c. */
struct shard_recovery {
    enum {
        RECOVERY_NONE,
        RECOVERY_AWAITING_BASE, /* an intact state that the log continues */
        RECOVERY_REPLAYING,     /* the entries up to `replay_index` */
        RECOVERY_APPLYING,      /* the whole log, whether it is known to be committed or not */
        RECOVERY_REBASING,
        RECOVERY_RECEIVING, /* a snapshot at the recovery point, instead of those two steps */
        RECOVERY_DURABLE
    } step;
    const struct recovery_point *point;
    bool uses_snapshot;
    uint64_t base_node;
    uint64_t replay_index;
    bool discards; /* see shard_begin_discard() */
    uint64_t retry_ms;
    uint64_t reached; /* the index of the point, once the recovery has finished */
};

/* Other modules may read the first group of fields. Only node/replica writes to this struct.
 *
 * While the Raft group runs, the indexes have this order:
 *
 *     the log's first - 1 <= durable <= state <= shard_enqueued_index() <= the log's last
 *
 * `settled` is at least the applied index of `state`. It is higher only while a replay or a discard
 * repeats entries, whose results must not be reported twice. Only a recovery enqueues entries that
 * are not known to be committed.
 *
 * These relations do not hold while a snapshot is being installed or `is_replacing` is set, because
 * the log and the state are replaced one after the other. They also do not hold for a halted
 * replica, whose files may be gone. */
struct shard {
    struct shard_options options;
    struct group *group;
    struct cluster_time clock;
    /* Unless NULL, this may propose a batch with an earlier time before one with the current time.
     */
    void (*before_proposal)(void *data);
    /* Likewise before a purge, from whose batch it may take operations. */
    void (*before_purge)(void *data, struct buffer *batch);
    void *before_proposal_data;
    struct machine_state state;   /* as of the newest finished job */
    struct machine_state durable; /* as of the last flush */
    struct buffer durable_config;
    struct machine_disk_usage room; /* as of the last flush or compaction */
    uint64_t settled;        /* The results of entries up to this index have been handed out. */
    struct buffer new_slots; /* see shard_take_new_slots() */
    struct shard_stats stats;
    bool stopped;      /* see shard_stop() */
    bool is_replacing; /* A snapshot, a split or a removal is replacing the state. */
    bool is_placed;    /* see shard_set_placed() */
    struct shard_recovery recovery;
    enum group_condition condition;
    bool is_last_resort; /* The replica is corrupt but serves, because no healthy one can lead. */
    enum shard_repair repair;   /* meaningful only during a quarantine */
    bool is_paused;             /* see shard_set_paused() */
    uint64_t corrupt_source;    /* see shard_take_corrupt_source() */
    struct bad_entry bad_entry; /* at which the replica has halted; zero if none */
    struct bad_entry_project bad_project;

    /* Shared by the parts of the replica. */
    bool disk_is_low;
    bool is_scrubbing;
    uint64_t apply_limit;    /* the last entry that a quarantined follower may apply */
    uint64_t known_commit;   /* see shard_note_committed() */
    uint64_t paced_until_ms; /* If not 0, entries wait until then for compaction to catch up. */
    uint64_t n_snapshots;    /* gives the files of each snapshot unique names */
    struct log_request log_removal;
    struct oversized_claim oversized;

    /* Each part's state is private to one source file. See shard_internal.h. */
    struct shard_events *events;
    struct shard_applier *applier;
    struct shard_guard *guard;
    struct shard_lead *lead;
    struct shard_expiry *expiry;
    struct shard_flusher *flusher;
    struct shard_retention *retention;
    struct shard_sender *sender;
    struct shard_install *install;
    struct shard_split *split;
};

void shard_init(struct shard *shard, const struct shard_options *options,
                struct machine_state state);
/* Stops submitting jobs, and lets those in flight finish. Call this before closing the workers,
 * because the log's last completions can still commit entries afterwards. */
void shard_stop(struct shard *shard);
void shard_free(struct shard *shard);
/* Sets whether the shard has replicas on only some nodes, so that they can move. */
void shard_set_placed(struct shard *shard, bool is_placed);
/* Returns false unless the replica's slot map has changed since the previous call. */
bool shard_take_new_slots(struct shard *shard, struct slot_map *slots);

/* Handles an event of the shard's Raft group. */
void shard_on_group_event(struct shard *shard, const struct group_event *event);

/* Takes the next event, or returns false. Call this at the end of each loop iteration. */
bool shard_take_event(struct shard *shard, struct shard_event *event);

void shard_tick(struct shard *shard, uint64_t now_ms);

/* Whether this node leads the shard and can serve it. The replica has then applied all entries of
 * earlier leaders, has opened its clock, and has advanced it past the keys that expired before it
 * led. */
bool shard_is_ready(const struct shard *shard);
/* Returns the term of this leadership, or 0 if this node does not lead. */
uint64_t shard_lead_term(const struct shard *shard);
/* Returns the estimate of cluster time. Client batches may use it only while shard_is_ready(). */
uint64_t shard_time_ms(const struct shard *shard);
/* Wall time (wall_time.h) minus cluster time. Returns 0 if the difference is negligible, if this
 * node does not lead, and below feature level 5. */
int64_t shard_time_lag_ms(const struct shard *shard);
/* The same difference as of the last applied batch. If this process has applied none, the result
 * may be too high. */
int64_t shard_applied_lag_ms(const struct shard *shard);
/* Writes a time into batches that nobody shares yet, and proposes them. It is the closest to
 * `time_ms` between the previous batch's time and the current one, so UINT64_MAX means now. */
bool shard_propose(struct shard *shard, struct payload *const *batches, unsigned n,
                   uint64_t time_ms, uint64_t *first);
/* Does the same for a batch whose operations have not passed admission_check_operation() yet. */
bool shard_propose_own(struct shard *shard, struct payload *batch, uint64_t time_ms,
                       uint64_t *index);
/* Makes a ready leader refuse all batches, as it does during a transfer, so that its state machine
 * can reach the end of the log. The hold ends with the leadership. */
void shard_hold_proposals(struct shard *shard, bool is_held);
/* Makes the leader advance state.clock_ms to `time_ms`, which must not be in the future, even if no
 * client writes. SHARD_READS_ADVANCED follows. */
void shard_await_clock(struct shard *shard, uint64_t time_ms);
/* Records that another voter has applied the purge entries up to `index`. */
void shard_note_purge_applied(struct shard *shard, uint64_t node, uint64_t index);
/* Whether full disks keep the leader from doing so. */
bool shard_clock_lacks_space(const struct shard *shard);
/* Returns false just after a start, while the estimate is based only on the stored time. */
bool shard_knows_time(const struct shard *shard);
/* Fills in this replica's clock for a Raft message. */
void shard_clock(const struct shard *shard, struct group_clock *clock);
/* Returns the last index that was passed to the state machine. A read job submitted now sees it. */
uint64_t shard_enqueued_index(const struct shard *shard);

/* Returns the feature level of this node's pending proposal, or 0. */
unsigned shard_proposed_level(const struct shard *shard);
/* Proposes a feature level, which all members must support. Does nothing while an earlier proposal
 * is pending. */
void shard_raise_level(struct shard *shard, unsigned level);

/* Prepares the file metadata for the child of a planned split, if that is needed and possible
 * now. */
void shard_prepare_split(struct shard *shard);
/* Proposes the split of this shard that `slots` plans, unless a proposal is already pending. */
void shard_propose_split(struct shard *shard, const struct slot_map *slots);
bool shard_has_proposed_split(const struct shard *shard);
/* Lets an empty replica open the state that its parent has created, and starts its Raft group.
 * Returns false if that is not possible now. */
bool shard_open_child(struct shard *shard, struct shard *parent);
bool shard_is_making_child(const struct shard *shard);
bool shard_is_opening_child(const struct shard *shard);

/* Takes over the state after a JOB_REBASE. The Raft group must not have started. */
void shard_on_rebased(struct shard *shard, const struct job *job);

/* Flushes what was applied, or stops throttling the flush in flight. */
void shard_flush(struct shard *shard);
bool shard_is_flushing(const struct shard *shard);
/* Whether the last flush or compaction failed, usually for lack of disk space. */
bool shard_cannot_write_files(const struct shard *shard);
/* Whether the unflushed entries have added much more data than their own size, which is all that
 * admission has allowed for. The shard flushes such data only if the disk has room to spare. */
bool shard_has_expanded(const struct shard *shard);
/* Whether the shard is near the limit for rows that the disk has no room for (job_memory.h). */
bool shard_accepts_only_clears(const struct shard *shard);

/* While the disk is nearly full, the replica frees all the space that it can, including the entries
 * that it retains for slow followers. */
void shard_set_disk_low(struct shard *shard, bool is_low);

/* Estimates the bytes needed to retain the entries after `index`. */
uint64_t shard_log_cost(const struct shard *shard, uint64_t index);
/* Sets whether log truncation has to retain the entries after `archived`. */
void shard_keep_for_archive(struct shard *shard, bool keeps, uint64_t archived);

/* Truncates the log soon. Call this if the shard prevents the removal of old segments. */
void shard_request_truncation(struct shard *shard);

/* Starts a snapshot for a backup, or returns false if that is not possible now. `on_pinned`
 * receives the result, and may take ownership of job->snapshot.file. If job->code is ERROR_NONE,
 * the caller must call shard_unpin_backup() later. */
bool shard_pin_backup(struct shard *shard, bool wants_legacy_format,
                      void (*on_pinned)(void *data, struct job *job), void *data);
void shard_unpin_backup(struct shard *shard);

/* Whether the replica has log entries or a state. */
bool shard_has_data(const struct shard *shard);
/* Whether the replica is idle and group_may_discard_log() allows its removal. */
bool shard_may_remove(const struct shard *shard, struct log_position floor);
/* Removes the log and the state (see group_discard_log()), and then restarts the empty Raft group.
 */
void shard_remove(struct shard *shard, struct log_position floor);

/* Corruption: see shard_quarantine.c. */
static inline bool shard_is_quarantined(const struct shard *shard) {
    return shard->condition != GROUP_HEALTHY;
}
static inline bool shard_is_halted(const struct shard *shard) {
    return shard->condition == GROUP_HALTED;
}
/* Whether requests must go to other replicas. */
static inline bool shard_is_bypassed(const struct shard *shard) {
    return shard_is_quarantined(shard) && !shard->is_last_resort;
}
/* `activity` and `reason` are for the log. */
void shard_quarantine(struct shard *shard, enum group_condition condition, const char *activity,
                      const char *reason);
/* Halts a replica whose files, of this total size, are too corrupt to be opened. */
void shard_quarantine_unopened(struct shard *shard, uint64_t file_bytes, const char *reason);
/* Records what the peers can do for a quarantined replica. */
void shard_set_repair(struct shard *shard, enum shard_repair repair);
/* Keeps a quarantined replica from serving as a last resort, starting with the next tick. */
void shard_set_paused(struct shard *shard, bool is_paused);
/* Returns the node whose snapshot has failed verification since the previous call, or 0. */
uint64_t shard_take_corrupt_source(struct shard *shard);
/* Quarantines the replica and returns true if the job has failed because of corruption. */
bool shard_found_corruption(struct shard *shard, const struct job *job);
/* Returns the oldest index of a snapshot from which this replica can be rebuilt. */
uint64_t shard_rebuild_index(const struct shard *shard);
/* Sends such a snapshot to a quarantined peer, if this replica has one and is not busy. */
void shard_send_rebuild(struct shard *shard, uint64_t to, uint64_t min_index);
/* Lets a replica without a leader apply its log up to an entry that is known to be committed. */
void shard_note_committed(struct shard *shard, struct log_position entry);
/* Lets a quarantined replica apply what is committed now, so that its log can be truncated. */
void shard_catch_up(struct shard *shard);
/* Deletes the quarantined files if they are unused. Peers must have healthy copies. */
void shard_discard_files(struct shard *shard);
/* For a while, this replica caches the results of that voter's writes
 * (node/router/outcomes/outcomes.h). */
void shard_keep_outcomes_of(struct shard *shard, uint64_t node);

/* Bad entries: see shard_bad_entry.c. */
/* Returns the index of the entry that is suspected of ending the process, or 0. */
uint64_t shard_suspect_index(const struct shard *shard);
/* Begins or ends the trial of such an entry. Call it after the ticks of the active replicas. */
void shard_advance_trial(struct replay_budget *replay, struct shard *replicas,
                         const struct shard_set *active);
static inline bool shard_has_bad_entry(const struct shard *shard) {
    return shard->bad_entry.cause != BAD_ENTRY_NONE;
}
bool shard_is_applying(const struct shard *shard);
/* Whether the oversized entries of other shards are delaying the replica, and have not stalled. */
bool shard_awaits_oversized_entry(const struct shard *shard);
struct death_watch *shard_death_watch(const struct shard *shard);
/* Whether the replica has yet to undo the part of an invalid entry that it has applied. */
bool shard_is_reopening(const struct shard *shard);
/* Durably keeps the replica from retrying a fatal operation that a recovery is discarding. */
enum error_code shard_prepare_discard(struct shard *shard, uint64_t recovery_index,
                                      struct error *error);

struct shard_scrub {
    struct shard *shard;
    struct scrub_cursor cursor;
    void (*done)(struct shard_scrub *scrub, const struct job *job);
};
/* Starts one step of machine_scrub(). Returns false if that is not possible now. */
bool shard_scrub(struct shard_scrub *scrub);

/* Recovery from quorum loss. `point` is borrowed until the step is RECOVERY_NONE again. */
void shard_begin_recovery(struct shard *shard, const struct recovery_point *point,
                          bool uses_snapshot);
/* Applies the log without the bad entry's operation and any invalid ones. With a `point` this
 * continues like a recovery, and otherwise like a replay. */
enum error_code shard_begin_discard(struct shard *shard, const struct recovery_point *point,
                                    struct error *error);
/* Lets a quarantined replica install an older snapshot, and replay its log on top of it. */
void shard_begin_replay(struct shard *shard);
bool shard_awaits_base(const struct shard *shard, const struct snapshot_info *info);
/* Call this on every tick. A recovery ends in RECOVERY_DURABLE, or in RECOVERY_NONE after a
 * failure. A replay always ends in RECOVERY_NONE, and has succeeded if the quarantine has ended. */
void shard_advance_recovery(struct shard *shard);
/* Both return false if they have to be repeated. The first restarts the Raft group. */
bool shard_finish_recovery(struct shard *shard);
bool shard_cancel_recovery(struct shard *shard);
/* Whether the replica was recovered and has applied nothing since. */
bool shard_is_at_recovery_point(const struct shard *shard);
/* Whether a SPLIT that is applied in RECOVERY_APPLYING has to create its child. */
bool shard_recovery_needs_child(const struct shard *shard, unsigned child);

/* Snapshot streams. */
bool shard_accepts_snapshot(const struct shard *shard, const struct snapshot_info *info);
void shard_on_snapshot_received(struct shard *shard, uint64_t from,
                                const struct snapshot_info *info, const char *path);
void shard_on_snapshot_sent(struct shard *shard, uint64_t to, enum error_code code);
/* Counts a snapshot whose reception failed. */
void shard_on_snapshot_lost(struct shard *shard);

/* Takes the only part of the state that a read can change: see COMMAND_COUNT_EXPIRING. */
void shard_adopt_expiring_counts(struct shard *shard, const struct job *job);
