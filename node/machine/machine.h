/* The state machine of one shard: its projects and keys, its clock, its digest, its applied index
 * and the Raft configuration as of that index. It knows nothing of sockets or Raft, reads no clock
 * and draws no random numbers, so that the same entries give the same state on every replica.
 *
 * All changes happen in memory. A flush brings them to disk: rows into files that never change
 * (node/lsm/lsm.h), everything else into a small SQLite database that also has the list of these
 * files (tables.h). What was not flushed when the process ends, the log replays.
 *
 * Time: a batch carries the leader's cluster time, which advances the shard's clock. The clock
 * never moves back, and it alone decides which keys have expired (expiry.c).
 *
 * Feature level: which rules entries are applied by. It is part of the state and rises by an entry
 * of its own (COMMAND_RAISE_LEVEL), which is written once all members know the level; so a rule
 * that is new in a level holds from that entry on, on every replica and in every replay. What
 * differs:
 *
 *   1  the rules of the first release
 *   2  see the uses of MACHINE_LEVEL_2
 *   3  there are ATOMIC, see node/machine/command.h, and splits
 *   4  the database has a checksum (checksum.h), and keys expire before they are purged (expiry.c)
 *   5  see the uses of MACHINE_LEVEL_5; the storage format is that of level 4
 *
 * Threads: one thread at a time per machine, but for what is said to be for any; different machines
 * are independent. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "base/limits.h"
#include "node/lsm/row/work_meter.h"
#include "node/machine/command.h"
#include "node/machine/events.h"
#include "node/machine/row_budget.h"
#include "protocol/slot_map.h"

struct file_cache;
struct lsm_metadata;

enum {
    MACHINE_LEVEL_2 = 2,
    MACHINE_LEVEL_3 = 3,
    MACHINE_LEVEL_4 = 4,
    MACHINE_LEVEL_5 = 5,
    MACHINE_LEVEL_MAX = MACHINE_LEVEL_5
};
enum { MACHINE_PURGE_STEP = 4096 };
/* What one call of machine_read() may gather, and several before the last, unless a single result
 * is larger. */
#define MACHINE_READ_BYTES (8 * MIB)
/* A step also ends once it has removed this many bytes, so that no batch takes seconds. */
#define MACHINE_PURGE_BYTES (64 * MIB)

struct machine;

struct machine_options {
    const char *path;      /* database file; all others stand beside it, with longer names */
    const char *cluster;   /* name of the cluster, checked against the file */
    unsigned shard;        /* number of the shard, checked against the file */
    uint64_t rows_bytes;   /* memory for rows between two calls */
    uint64_t filter_bytes; /* and for filters, which tell that a file does not have a key */
    unsigned level_max;    /* highest feature level that may be applied, 0: MACHINE_LEVEL_MAX */
    bool defers_filters;   /* machine_tidy() loads them: opening takes no longer for many rows */
    bool must_exist;       /* machine_open() reports a missing or empty database as corrupt */
    bool is_in_memory;     /* there are no files, nor flushes */
    /* NULL, or with `defers_filters` the parent's files: see machine_open_spares(). */
    struct lsm_metadata *spares;
    /* NULL, or rows may take what other machines leave of this. */
    struct row_budget *rows_budget;
    struct row_budget *filters_budget; /* the same for filters */
    struct file_cache *files;          /* shared by the shards of a node; may be NULL */
    struct ownership *ownership; /* NULL, or where others ask whether they may use the machine */
    struct throttle *throttle;   /* of machine_write_flush(); may be NULL */
};

struct machine_state {
    uint64_t applied_index;
    uint64_t applied_term;
    uint64_t config_index; /* index of the entry that `config` came from, 0 when none */
    uint64_t clock_ms;
    unsigned level;           /* feature level */
    unsigned split_steps;     /* slot_map_steps() of machine_slots() */
    uint64_t digest;          /* order-independent digest of all live rows and projects */
    uint64_t credentials;     /* the part of the digest that covers named credentials */
    uint64_t next_expiry_ms;  /* this replica's lower bound; 0 when nothing expires */
    uint64_t keys;            /* of all projects, until they are purged */
    uint64_t used_bytes;      /* key bytes + value bytes of those */
    uint64_t projects;        /* with those that hold scripts */
    uint64_t sessions;        /* of exactly-once writes */
    uint64_t session_bytes;   /* what they keep, as counted for their bound */
    uint64_t unwritten;       /* rows that the next flush writes */
    bool has_many_rows;       /* they take much of the memory that there is for rows */
    bool is_full;             /* so much that entries should wait for the flush under way */
    uint64_t flushed_index;   /* of the last flush */
    uint64_t replay_us;       /* see machine_apply() */
    uint64_t change_us;       /* it grows by that when all unwritten rows change once more */
    uint64_t unflushed_bytes; /* of entries since the last flush: files will grow by them */
    int64_t wall_offset_ms;   /* what machine_set_wall_offset() set last; this replica's own */
};

enum machine_entry_kind {
    MACHINE_COMMANDS = 1, /* payload is a command batch */
    MACHINE_BARRIER = 2,  /* no payload */
    MACHINE_CONFIG = 3    /* payload is an encoded Raft configuration, kept as it is */
};

struct machine_entry {
    uint64_t index;
    uint64_t term;
    enum machine_entry_kind kind;
    struct slice payload;
};

/* Called during machine_apply() for each command of a batch, in order. The callee may move the
 * result's data out (and zero the buffer); what is left is freed. */
typedef void (*machine_result_cb)(void *data, uint64_t index, struct command_origin origin,
                                  struct result *result);

/* Opens or creates; a database of the old form is converted first. ERROR_MISMATCH: the file belongs
 * to another cluster or shard; ERROR_CORRUPT: it is damaged; ERROR_VERSION: written by a newer
 * release. */
enum error_code machine_open(struct machine **machine, const struct machine_options *options,
                             struct error *error);
/* False: machine_open() would create it. */
bool machine_exists(const struct machine_options *options);
void machine_close(struct machine *machine);
/* Closes it without a flush: the log has what is lost. */
void machine_abandon(struct machine *machine);

struct machine_state machine_state(const struct machine *machine);
/* Raft configuration as of the applied index; empty when none. Valid until the next apply. */
struct slice machine_config(const struct machine *machine);

/* Applies consecutive entries. The first index must be applied_index + 1. What they did is seen by
 * everything that follows, and becomes durable with the next flush.
 *
 * On error (ERROR_IO, ERROR_CORRUPT: a file cannot be read) the machine must be closed without
 * another call: see machine_abandon().
 *
 * state.replay_us is what a crash would cost: the time that applying everything since the last
 * flush again takes a slow processor, counted from rows and bytes, not measured. */
enum error_code machine_apply(struct machine *machine, const struct machine_entry *entries,
                              unsigned n, machine_result_cb on_result, void *data,
                              struct error *error);

static inline bool expiry_is_exact(const struct machine_state *state) {
    return state->level >= MACHINE_LEVEL_4;
}

/* Searches for keys that expire up to `now_ms`, with bounded work, and puts a purge entry into the
 * empty buffer. The buffer stays empty if there is nothing to log. Changes no replicated state.
 *
 * The entry must be proposed with a time of at least `now_ms`. The next search continues after its
 * keys, so it must set `restarts` unless the entry has been applied. */
enum error_code machine_plan_purge(struct machine *machine, uint64_t now_ms, bool restarts,
                                   struct buffer *batch, struct error *error);
bool machine_entry_purges(struct slice payload);

/* A flush: holds the state as it is when it begins, while entries are applied. Its second part is
 * for any thread, beside all other calls. After an error (ERROR_NOSPACE) nothing is lost, and the
 * next flush has all of it. */
void machine_begin_flush(struct machine *machine);
enum error_code machine_write_flush(struct machine *machine, struct error *error);
enum error_code machine_end_flush(struct machine *machine, bool is_written, struct error *error);
bool machine_is_flushing(const struct machine *machine);
/* All parts at once, and what compactions have done; nothing when all is flushed. machine_recount()
 * and machine_close() do it first. */
enum error_code machine_flush(struct machine *machine, struct error *error);
/* The state as of the last flush, which is durable, and its Raft configuration. */
struct machine_state machine_flushed(const struct machine *machine);
struct slice machine_flushed_config(const struct machine *machine);

/* Does one step of what there is to do for files, on any thread, beside all other calls: see
 * lsm_compact(). Its outcome waits for the next flush, or for machine_save_manifest(). */
enum error_code machine_compact(struct machine *machine, bool is_idle, bool *did,
                                struct error *error);
void machine_set_compaction_rate(struct machine *machine, uint64_t bytes_per_s);
bool machine_manifest_is_stale(const struct machine *machine);
enum error_code machine_save_manifest(struct machine *machine, struct error *error);

/* From now on machine_apply() records in `events`, until NULL is set; `events` must stay valid as
 * long as it is set. */
void machine_record_events(struct machine *machine, struct machine_events *events);

struct machine_work {
    struct work_meter meter;
    /* During a machine_result_cb, these describe the command. */
    struct slice project;
    uint64_t began_us; /* meter.total_us before it */
    bool copies;       /* see command_may_copy() */
};
/* Makes entries and reads count their work in `work`, until NULL is set. */
void machine_count_work(struct machine *machine, struct machine_work *work);

/* From now on the time that a key has left is counted from this time, where it is later than the
 * shard's clock, which stands still while nothing is written and nothing expires. Whether a key
 * exists is still up to the shard's clock alone. 0: counted from that as well. */
void machine_set_read_time(struct machine *machine, uint64_t now_ms);
/* Sets the version of a key, if it exists. Only for an in-memory machine that mirrors another one.
 */
void machine_set_version(struct machine *machine, struct slice project, struct slice key,
                         uint64_t version);

/* Cluster time less the wall clock of the node, which is kept with what is applied from now on. No
 * part of the replicated state: it differs from replica to replica, and no command sees it. */
void machine_set_wall_offset(struct machine *machine, int64_t offset_ms);

/* Runs read commands against one consistent view, until their results hold MACHINE_READ_BYTES:
 * *n_done of them are carried out then, at least one. results[i] belongs to the caller afterwards,
 * also where it is an error result; the return value is an error only when nothing could be read.
 */
enum error_code machine_read(struct machine *machine, const struct command *commands, unsigned n,
                             struct result *results, unsigned *n_done, struct error *error);

/* machine_read() also stops after a command that used a key or token whose expiry lies after the
 * shard's clock, but not after the read time. This returns the earliest such expiry, or else 0. */
uint64_t machine_read_overdue_ms(const struct machine *machine);

/* Begins or ends a step in which walks and multi-key reads do bounded work. machine_read() returns
 * after a command that had to pause. Its result is void, and it must be run again in a later step.
 */
void machine_allow_pauses(struct machine *machine, bool is_allowed);
/* Tells the step that has just begun how many reads it has. Many pipelines get a longer step. */
void machine_expect_reads(struct machine *machine, unsigned n_reads);
bool machine_read_has_paused(const struct machine *machine);

/* Whether machine_read() can answer these encoded commands, and machine_apply() apply this batch of
 * them, without a look at files, which may have to wait for the disk. May say no where they
 * could. */
bool machine_reads_memory_only(const struct machine *machine, const struct slice *commands,
                               unsigned n);
bool machine_changes_memory_only(const struct machine *machine, struct slice batch);

/* Snapshots: the state of the last flush. Beginning takes no time and holds the files of that
 * flush; it is written or linked once, on any thread.
 * machine_export_end() on any thread too, before the machine is closed; harmless on NULL. */
struct machine_snapshot {
    uint64_t index;
    uint64_t term;
    uint64_t config_index;
};
struct bundle_parts;
struct machine_export;
enum error_code machine_export_begin(struct machine *machine, struct machine_export **export,
                                     struct error *error);
struct machine_snapshot machine_export_about(const struct machine_export *export);
/* As one file, a database of the old form (old_form.c). */
enum error_code machine_export_write(struct machine_export *export, const char *path,
                                     struct error *error);
/* As a copy of the small database, with a second name for each file that it lists: that takes next
 * to no room. Where it cannot be, *is_linked is false, and it can still be written. On error there
 * are no files. */
enum error_code machine_export_link(struct machine_export *export, const char *path,
                                    struct bundle_parts *parts, bool *is_linked,
                                    struct error *error);
void machine_export_end(struct machine_export *export);
/* Flushes, and writes a snapshot. */
enum error_code machine_export(struct machine *machine, const char *path, struct error *error);

/* Closes the machine and replaces its files with such an export. A crash leaves either the original
 * files or the export. */
enum error_code machine_close_to_file(struct machine *machine, struct error *error);

/* Opens a snapshot of either kind to read it as it is; machine_abandon() closes it. */
enum error_code machine_open_to_read(struct machine **machine,
                                     const struct machine_options *options, struct error *error);
bool machine_is_old_form(const struct machine *machine);
/* Verifies a snapshot before it may replace a shard: its identity, and the structure and checksums
 * of all its files. `recount` adds machine_recount(). The snapshot is not changed. */
enum error_code machine_verify(const struct machine_options *options, bool recount,
                               struct machine_state *state, struct error *error);
/* Replaces the closed database at `options->path` by the snapshot `staged` (same directory). After
 * a crash, or an error half-way, the next machine_open() finds the old or the new one, whole. */
enum error_code machine_replace(const struct machine_options *options, const char *staged,
                                struct error *error);

/* Removes the closed database at `options->path`. Its files with rows get the names of one at
 * `leftovers`, for the caller to remove. After a crash the next machine_open() finds it whole, or
 * makes an empty one. */
enum error_code machine_remove(const struct machine_options *options, const char *leftovers,
                               struct error *error);

/* Splits, as far as this shard has heard of them: its own, and all before. */
const struct slot_map *machine_slots(const struct machine *machine);
/* The same of a snapshot, whose files with rows need not be there. The caller frees it. */
enum error_code machine_read_slots(const struct machine_options *options, struct slot_map *slots,
                                   struct error *error);
/* Whether a batch is a SPLIT; and its list, which the caller frees, with the split as the last. */
bool machine_entry_splits(struct slice payload);
bool machine_read_split(struct slice payload, struct slot_map *told);
/* Copies the metadata of the parent's SSTables for its child. Thread-safe; lsm_metadata_free(). */
struct lsm_metadata *machine_open_spares(struct machine *parent);
/* Before the parent applies that entry, with all before it flushed: makes the state of the child,
 * whose database is to be `path`, beside that. It is *born* then, durably, unless the entry has no
 * effect. Takes no longer for many rows. On error nothing is left of it. */
enum error_code machine_make_child(struct machine *parent, const char *path,
                                   const struct machine_entry *entry, struct error *error);
bool machine_is_born(const char *path);
/* Where that state lies: read as a snapshot, it is the parent's before the entry. mem_free() it. */
char *machine_birth_path(const char *path);
/* Puts that state in place of the closed database, which has nothing. After a crash or an error it
 * is still born, or in place. */
enum error_code machine_take_birth(const char *path, struct error *error);
/* Removes it, or what is left of it. */
enum error_code machine_forget_birth(const char *path, struct error *error);

/* Makes the closed database at `options->path` the beginning of a new cluster: it gets the cluster
 * name and shard number of `options`, and the Raft configuration `config`. Durable on success. */
enum error_code machine_adopt(const struct machine_options *options, struct slice config,
                              struct error *error);
/* Moves the applied index forward to `index`, ends all exactly-once sessions, and flushes. Keys
 * keep their versions. Does nothing if the machine is empty or already at `index`. After an error
 * the machine must be abandoned. */
enum error_code machine_rebase(struct machine *machine, uint64_t index, struct error *error);
/* Copies the projects of `from` that belong to this one of `n_shards` shards into a machine that
 * has applied no entry and has none of them: keys with their versions and expiries, scripts, quotas
 * and tokens, but no open sessions. Flushes, and leaves nothing in the WAL. After an error the
 * machine is of no use. */
enum error_code machine_take_projects(struct machine *machine, struct machine *from, unsigned shard,
                                      unsigned n_shards, struct error *error);
/* Verifies everything that a read depends on: all files of the shard, then machine_recount(). */
enum error_code machine_check(struct machine *machine, struct error *error);

/* What the files take. */
struct machine_room {
    uint64_t file_bytes; /* of all of them */
    uint64_t wal_bytes;  /* of the small database's write-ahead log */
    uint64_t data_bytes; /* of keys and values */
    bool is_behind;      /* flushes should wait for compactions: see lsm_compaction_is_behind() */
};
struct machine_room machine_room(const struct machine *machine);
/* Gives back a little of the memory that others want, or loads a filter that was deferred; true
 * while there is more to do. */
bool machine_tidy(struct machine *machine);

/* Recounts keys, bytes and digest from the rows, for tests and offline checks. ERROR_CORRUPT when
 * they differ from the running ones, with what differs in the message. */
enum error_code machine_recount(struct machine *machine, struct error *error);
