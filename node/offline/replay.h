/* Point-in-time recovery: applies archived entries to a backup. The state machine is deterministic,
 * so this reproduces the cluster's state. */
#pragma once

#include <stdint.h>
#include <stdio.h>

#include "backup/format/backup.h"
#include "backup/store/store.h"
#include "node/machine/codec/bad_entry.h"
#include "node/machine/machine.h"

/* Takes over the entries of a replay, in order to examine them or to stop within one. */
struct replay_observer {
    void *data;
    /* Must apply the entry. Setting *is_last ends the replay. */
    enum error_code (*apply)(void *data, struct machine *machine, unsigned shard,
                             const struct machine_entry *entry, bool *is_last, struct error *error);
    /* If this is set, the replay is only a search, and leaves the files unusable. It waits for new
     * archive files for as long as this returns true. */
    bool (*needs_more)(void *data);
};

/* A slot and the shard that owns it, which a replayed split may change. */
struct replay_slot_filter {
    unsigned slot;
    unsigned shard;
    const struct replay_observer *observer; /* may be NULL */
};

/* `dir` holds the files of the backup that `manifest` describes. They are changed, and the manifest
 * with them: together they are the backup that would have been made at wall time `until_ms`,
 * with every write that was acknowledged before and none that was sent later. UNTIL_LATEST: all
 * that is archived. Splits up to then are carried out, and add shards. `only` NULL: all of them.
 * Prints to `told`, unless it is NULL, which time each shard reached, and sets *reached_ms to the
 * earliest of them. For `discards`, see offline_apply_entry(). Unless `branch` is NULL, the archive
 * counts only up to the indexes in it.
 *
 * ERROR_MISSING: a gap, the branch or the end of the archive lies before that moment, or the
 * archive omits a shard; the message tells which moments can be had. */
enum error_code replay(struct store *store, const char *dir, struct backup_manifest *manifest,
                       uint64_t until_ms, const struct origin *branch,
                       struct replay_slot_filter *only, const struct discard_list *discards,
                       FILE *told, uint64_t *reached_ms, struct error *error);
