/* The state machine of one shard: its projects, keys, clock, digest and applied index, and the Raft
 * configuration at that index. It is independent of sockets and Raft, reads no clock and uses no
 * random numbers, so the same entries produce the same state on every replica.
 *
 * All changes happen in memory. A flush writes the rows to SSTables (node/lsm/lsm.h), and
 * everything else, including the manifest, to a small SQLite database (tables.h). After a restart,
 * unflushed changes are replayed from the log.
 *
 * Time: a batch carries the leader's cluster time, which advances the shard's clock. The clock
 * never moves back, and it alone decides which keys have expired (expiry.c).
 *
 * The feature level selects the rules for applying entries. It is part of the state, and is raised
 * by a COMMAND_RAISE_LEVEL entry once all members support the new level. A new rule thus takes
 * effect at the same entry on every replica and in every replay.
 *
 *   1  the rules of the first release
 *   2  see the uses of MACHINE_LEVEL_2
 *   3  adds ATOMIC (node/machine/codec/command.h) and splits
 *   4  the database has a checksum (checksum.h), and keys expire before they are purged (expiry.c)
 *   5  see the uses of MACHINE_LEVEL_5; the files have the format of level 4
 *   6  see the uses of MACHINE_LEVEL_6; adds the table `settings` (catalog/settings.h)
 *
 * Only one thread at a time may use a machine, unless a function states otherwise. Different
 * machines are independent. */
#pragma once

#include "node/machine/codec/state.h"
#include "node/machine/keyspace/events.h"
#include "node/machine/keyspace/row_budget.h"
#include "protocol/project_settings.h"
#include "protocol/slot_map.h"

struct file_cache;
struct lsm_metadata;
struct machine_top;

struct machine;

struct machine_options {
    const char *path;      /* the database file, and the prefix of all other file names */
    const char *cluster;   /* name of the cluster, checked against the file */
    unsigned shard;        /* number of the shard, checked against the file */
    uint64_t rows_bytes;   /* memory limit for rows, enforced between calls */
    uint64_t filter_bytes; /* memory limit for Bloom filters */
    uint64_t budget_bytes; /* of each read from feature level 6 on; see keyspace/budget.h */
    unsigned level_max;    /* highest feature level that may be applied, 0: MACHINE_LEVEL_MAX */
    bool defers_filters;   /* machine_maintain() loads the filters, so large shards open quickly */
    bool must_exist;       /* machine_open() reports a missing or empty database as corrupt */
    bool is_in_memory;     /* the machine has no files and never flushes */
    /* Optional metadata of the parent's files, for `defers_filters`: see machine_copy_metadata().
     */
    struct lsm_metadata *file_metadata;
    /* Optional. Lets rows use the memory that other machines leave unused. */
    struct row_budget *rows_budget;
    struct row_budget *filters_budget; /* the same for filters */
    struct file_cache *files;          /* shared by the shards of a node; may be NULL */
    struct ownership *ownership;       /* optional; lets the event loop borrow the machine */
    struct throttle *throttle;         /* of machine_write_flush(); may be NULL */
};

/* Opens or creates the shard, and converts a legacy database. Returns ERROR_MISMATCH if the file
 * belongs to another cluster or shard, ERROR_CORRUPT if it is corrupt, and ERROR_VERSION if a newer
 * release wrote it. */
enum error_code machine_open(struct machine **machine, const struct machine_options *options,
                             struct error *error);
/* Returns false if machine_open() would create a new shard. */
bool machine_exists(const struct machine_options *options);
void machine_close(struct machine *machine);
/* Closes the machine without a flush. The unflushed changes remain in the Raft log. */
void machine_abandon(struct machine *machine);

struct machine_state machine_state(const struct machine *machine);
/* Raft configuration as of the applied index; empty when none. Valid until the next apply. */
struct slice machine_config(const struct machine *machine);

/* Applies consecutive entries, starting at applied_index + 1. Their effects are visible
 * immediately, and become durable with the next flush.
 *
 * ERROR_IO or ERROR_CORRUPT means that a file cannot be read. The only valid call after an error is
 * machine_abandon().
 *
 * state.replay_us estimates how long a slow CPU would need to replay the unflushed entries after a
 * crash. It is computed from row and byte counts, not measured. */
enum error_code machine_apply(struct machine *machine, const struct machine_entry *entries,
                              unsigned n, machine_result_cb on_result, void *data,
                              struct error *error);
/* Does the same, but may stop before any entry while state.is_full holds. */
enum error_code machine_apply_until_full(struct machine *machine,
                                         const struct machine_entry *entries, unsigned n,
                                         machine_result_cb on_result, void *data,
                                         struct error *error);
uint64_t machine_applied_index(const struct machine *machine);
/* Whether a gateway's latest writes to a project were postponed: see exec/credits.h. */
bool machine_is_paused(const struct machine *machine, uint32_t gateway, struct slice project);
/* Whether the project has a grant for a large write that it has not used yet. */
bool machine_admits_large(const struct machine *machine, struct slice project);

/* Searches for keys that expire up to `now_ms`, with bounded work, and puts a purge entry into the
 * empty buffer. The buffer stays empty if there is nothing to log. Changes no replicated state.
 *
 * The entry must be proposed with a time of at least `now_ms`. The next search continues after its
 * keys, so it must set `restarts` unless the entry has been applied. */
enum error_code machine_plan_purge(struct machine *machine, uint64_t now_ms, bool restarts,
                                   struct buffer *batch, struct error *error);
bool machine_entry_is_purge(struct slice payload);

/* A flush stores the state as of machine_begin_flush(), while further entries are applied.
 * machine_write_flush() may run on any thread, concurrently with all other calls. After an error
 * such as ERROR_NOSPACE nothing is lost: the next flush includes the changes. */
void machine_begin_flush(struct machine *machine);
enum error_code machine_write_flush(struct machine *machine, struct error *error);
enum error_code machine_end_flush(struct machine *machine, bool is_written, struct error *error);
/* Records that the disk had no room for a flush. Sets state.lacks_space until one succeeds. */
void machine_note_lack_of_space(struct machine *machine);
bool machine_is_flushing(const struct machine *machine);
/* Runs a complete flush, which also saves the results of compactions. Does nothing if everything is
 * flushed. machine_recount() and machine_close() begin with it. */
enum error_code machine_flush(struct machine *machine, struct error *error);
/* The state as of the last flush, which is durable, and its Raft configuration. */
struct machine_state machine_flushed(const struct machine *machine);
struct slice machine_flushed_config(const struct machine *machine);

/* Runs one compaction step (see lsm_compact()) on any thread, concurrently with all other calls.
 * The next flush or machine_save_manifest() saves the result. */
enum error_code machine_compact(struct machine *machine, bool is_idle, bool *did_work,
                                struct error *error);
void machine_set_compaction_rate(struct machine *machine, uint64_t bytes_per_s);
bool machine_manifest_is_stale(const struct machine *machine);
enum error_code machine_save_manifest(struct machine *machine, struct error *error);

/* From now on machine_apply() records in `events`, until NULL is set; `events` must stay valid as
 * long as it is set. */
void machine_record_events(struct machine *machine, struct machine_events *events);

/* Makes entries and reads count their work in `work`, until NULL is set. */
void machine_count_work(struct machine *machine, struct machine_work *work);

/* Sets the time from which remaining TTLs are computed, if it is later than the shard's clock. That
 * clock does not advance while nothing is written and nothing expires, but it still decides whether
 * a key exists. With 0, TTLs also use the shard's clock. */
void machine_set_read_time(struct machine *machine, uint64_t now_ms);

/* Sets the cluster time minus the node's wall clock, which is stored with the entries applied from
 * now on. The offset is not replicated, and no command sees it. */
void machine_set_wall_offset(struct machine *machine, int64_t offset_ms);

/* Runs read commands against one consistent view until their results reach machine_read_bytes().
 * Sets *n_done to the number executed, which is at least one. The caller owns the results,
 * including error results. Returns an error only if nothing could be read. */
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

/* Whether machine_read() can answer these valid commands, or machine_apply() can apply this
 * batch, without file access, which might block. False negatives are possible. */
bool machine_reads_memory_only(const struct machine *machine, const struct slice *commands,
                               unsigned n);
bool machine_changes_memory_only(const struct machine *machine, struct slice batch);

/* A snapshot is the state of the last flush. machine_export_begin() is cheap, and pins the files of
 * that flush. The export is then written or linked once, on any thread. machine_export_end() may
 * also run on any thread, accepts NULL, and must be called before the machine is closed. */
struct machine_snapshot {
    uint64_t index;
    uint64_t term;
    uint64_t config_index;
};
struct bundle_parts;
struct machine_export;
enum error_code machine_export_begin(struct machine *machine, struct machine_export **export,
                                     struct error *error);
struct machine_snapshot machine_export_snapshot(const struct machine_export *export);
/* Writes the snapshot as one database file in the legacy format (legacy_format.c). */
enum error_code machine_export_write(struct machine_export *export, const char *path,
                                     struct error *error);
/* Copies the metadata database and hard-links each file in its manifest, which needs almost no disk
 * space. If linking is impossible, *is_linked is false and machine_export_write() still works. An
 * error leaves no files. */
enum error_code machine_export_link(struct machine_export *export, const char *path,
                                    struct bundle_parts *parts, bool *is_linked,
                                    struct error *error);
void machine_export_end(struct machine_export *export);
/* Flushes, and writes a snapshot. */
enum error_code machine_export(struct machine *machine, const char *path, struct error *error);

/* Closes the machine and replaces its files with such an export. A crash leaves either the original
 * files or the export. */
enum error_code machine_close_to_file(struct machine *machine, struct error *error);

/* Opens a snapshot of either format read-only. Close it with machine_abandon(). */
enum error_code machine_open_to_read(struct machine **machine,
                                     const struct machine_options *options, struct error *error);
bool machine_is_legacy(const struct machine *machine);
/* Runs machine_check() on a snapshot before it may replace a shard. Its identity is checked too,
 * unless options->cluster is NULL. The snapshot is not changed. */
enum error_code machine_verify(const struct machine_options *options, struct machine_state *state,
                               struct error *error);
/* Replaces the closed database at `options->path` with the snapshot `staged`, which is in the same
 * directory. After a crash or an error, machine_open() finds either the complete old state or the
 * complete new one. */
enum error_code machine_replace(const struct machine_options *options, const char *staged,
                                struct error *error);
/* Completes a machine_replace() that a crash interrupted, and removes the files of an unfinished
 * export or conversion. machine_open() does this first. */
enum error_code machine_clean_up(const struct machine_options *options, struct error *error);

/* Removes the closed database at `options->path`. Its data files are renamed to the prefix
 * `leftovers`, and the caller deletes them. After a crash, machine_open() either finds the complete
 * shard or creates an empty one. */
enum error_code machine_remove(const struct machine_options *options, const char *leftovers,
                               struct error *error);

/* Returns the splits that this shard knows of: its own and all earlier ones. */
const struct slot_map *machine_slots(const struct machine *machine);
/* Reads the splits of a snapshot or a closed shard, whose data files may be absent. The caller
 * frees `slots`. */
enum error_code machine_read_slots(const struct machine_options *options, struct slot_map *slots,
                                   struct error *error);
/* Decodes the list of splits in a SPLIT batch, which ends with the new one. The caller frees it. */
bool machine_read_split(struct slice payload, struct slot_map *splits);
/* Copies the metadata of the parent's SSTables for its child. Thread-safe; lsm_metadata_free(). */
struct lsm_metadata *machine_copy_metadata(struct machine *parent);
/* Creates the child shard's initial state next to `path`, its future database. The parent must have
 * flushed all earlier entries, and must not have applied the SPLIT entry yet. Unless the entry has
 * no effect, the state is then durable and machine_has_pending_child() returns true. The cost does
 * not depend on the number of rows. An error leaves no files. */
enum error_code machine_make_child(struct machine *parent, const char *path,
                                   const struct machine_entry *entry, struct error *error);
bool machine_has_pending_child(const char *path);
/* Returns the path of the child's initial state, which the caller frees with mem_free(). Opened as
 * a snapshot, it shows the parent's state before the split. */
char *machine_pending_child_path(const char *path);
/* Replaces the closed, empty database with the child's initial state. After a crash or an error,
 * that state is either still pending or installed. */
enum error_code machine_install_child(const char *path, struct error *error);
/* Removes the child's initial state, even if it is incomplete. */
enum error_code machine_remove_pending_child(const char *path, struct error *error);
/* Removes the closed child, whether it is pending or installed. */
enum error_code machine_remove_child(const char *path, struct error *error);

/* Prepares the closed database at `options->path` to bootstrap a new cluster. It gets the cluster
 * name and shard number of `options`, and the Raft configuration `config`. On success the change is
 * durable. */
enum error_code machine_set_identity(const struct machine_options *options, struct slice config,
                                     struct error *error);
/* Moves the applied index forward to `index`, ends all exactly-once sessions, and flushes. Keys
 * keep their versions. Does nothing if the machine is empty or already at `index`. After an error
 * the machine must be abandoned. */
enum error_code machine_rebase(struct machine *machine, uint64_t index, struct error *error);
/* Copies the projects of `from` that map to `shard` out of `n_shards`: keys with their versions and
 * expiry times, scripts, quotas and tokens, but no open sessions. The machine must have applied no
 * entry and contain none of these projects. Flushes and empties the WAL. After an error the machine
 * is unusable. */
enum error_code machine_copy_projects(struct machine *machine, struct machine *from, unsigned shard,
                                      unsigned n_shards, struct error *error);
/* Returns the project's unconfirmed pops to their keys, as the expiry of their receipts would. This
 * is for a machine from machine_open_to_read(), and changes only its memory. */
enum error_code machine_return_receipts(struct machine *machine, struct slice project,
                                        struct error *error);
/* Verifies everything that a read depends on: all files of the shard, then machine_recount(). */
enum error_code machine_check(struct machine *machine, struct error *error);

/* The shard's disk usage. */
struct machine_disk_usage {
    uint64_t file_bytes; /* total size of all files */
    uint64_t wal_bytes;  /* size of the metadata database's write-ahead log */
    uint64_t data_bytes; /* size of the keys and values, or of the pages if they are larger */
    bool is_behind;      /* flushes should wait for compactions: see lsm_compaction_is_behind() */
};
struct machine_disk_usage machine_disk_usage(const struct machine *machine);
/* Releases some memory that other machines need, or loads a deferred Bloom filter. Returns true
 * while work remains. */
bool machine_maintain(struct machine *machine);
/* Frees the flushed rows beyond the memory limit at once, instead of in such steps. */
void machine_free_flushed_rows(struct machine *machine);

/* See top_step(). */
void machine_top_step(const struct machine *machine, struct machine_top *top);
/* See settings_list_unset(). */
unsigned machine_list_unset(const struct machine *machine, enum project_setting_id id,
                            unsigned most, struct buffer *names);

/* Recomputes the key count, size and digest from the rows, for tests and offline checks. Returns
 * ERROR_CORRUPT, and names the difference, if they do not match the running totals. */
enum error_code machine_recount(struct machine *machine, struct error *error);
