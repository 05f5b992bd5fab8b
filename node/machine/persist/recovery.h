/* The state machine's part in the recovery of a shard that has lost its quorum (docs/recovery.md).
 *
 * A *staged copy* is the file `recovery-N.db` in a data directory. It holds shard N as restored
 * from a backup, or the state of N's parent from before their split. All functions block. */
#pragma once

#include "base/shard_set.h"
#include "node/machine/machine.h"

/* Where and how a recovered shard continues. */
struct recovery_point {
    const char *data_dir;
    const char *cluster;
    uint64_t index;
    uint64_t term;
    unsigned level; /* a feature level that the cluster has reached */
    struct buffer config;
    struct slot_map slots;    /* the splits that the cluster knows of */
    struct shard_set orphans; /* children whose data survives only in this shard */
    uint64_t readable_index;  /* the entry before a corrupt record of the log, or 0 */
    bool only_stages;         /* The orphans get their copies, but this shard is not rebased. */
};

/* Stages a copy for each orphan, drops the projects that splits have moved away, and rebases the
 * machine onto the point in one flush. It can be repeated after ERROR_NOSPACE. */
enum error_code machine_recover(struct machine *machine, const struct recovery_point *point,
                                struct error *error);

/* Returns the path of a staged copy, for mem_free(). */
char *machine_staged_path(const char *data_dir, unsigned shard);
/* Returns a slot of the shard, by which it is found in a backup that has other splits. */
unsigned machine_staged_slot(const struct slot_map *slots, unsigned shard);
/* Durably turns the single-file database `options->path` into the staged copy of `options->shard`.
 * A copy of an ancestor loses its Raft configuration, so that no log is replayed on top of it. */
enum error_code machine_stage(const struct machine_options *options, bool is_ancestor,
                              const char *data_dir, struct error *error);
/* Copies the staged copy to `options->path`, verifies the result, and describes it. `config` may be
 * NULL. */
enum error_code machine_copy_staged(const struct machine_options *options, const char *data_dir,
                                    struct machine_state *state, struct buffer *config,
                                    struct error *error);
/* Writes a recovered snapshot to `options->path`, from the staged copy or without any data. */
enum error_code machine_build_recovered(const struct machine_options *options, bool is_empty,
                                        const struct recovery_point *point, struct error *error);

/* Merges the lists of splits that a log entry's commands carry into `slots`. The new split of a
 * SPLIT command counts as planned. An invalid command is ignored. */
void machine_merge_listed_splits(struct slice payload, struct slot_map *slots);
/* Returns the highest feature level that a log entry's commands enable, or 0. */
uint64_t machine_entry_level(struct slice payload);

/* These two read a database, which may be in use, as of its last flush and without verifying it.
 * The first sets only the applied index and term, the clock, the number of keys, and the index of
 * the configuration if there is one. */
enum error_code machine_peek_state(const char *path, struct machine_state *state,
                                   struct error *error);
/* Appends one page of names with buffer_put_bytes(). *cursor starts and ends at 0. */
enum error_code machine_peek_projects(const char *path, uint64_t *cursor, struct buffer *names,
                                      struct error *error);
