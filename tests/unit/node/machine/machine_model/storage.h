/* Random storage operations between entries: flush steps, compactions, snapshots, restarts, crashes
 * and legacy conversions. */
#pragma once

#include "tests/unit/node/machine/machine_fixture.h"

struct storage {
    struct fixture *fixture;
    struct buffer *replay; /* batches since the last flush, to replay after a crash */
    size_t n_replay;
    size_t replay_capacity;
    uint64_t replay_from; /* index of the first */
    bool is_written;
    struct machine_state begun; /* the state when the current flush began */
    struct machine_export *export;
    struct machine_state exported;
};

/* Coverage counters. */
struct storage_reached {
    uint64_t flushes;
    uint64_t older; /* flushes during which further entries were applied */
    uint64_t failures;
    uint64_t merges;
    uint64_t exports;
    uint64_t conversions;
    uint64_t crashes;
    uint64_t replayed;
};
extern struct storage_reached storage_reached;

/* Records an applied batch. Call this for each batch before the next storage operation. */
void storage_note(struct storage *storage, const struct machine_entry *entry);
/* Runs at most one random storage operation. */
void storage_step(struct storage *storage);
/* Ends any flush or export in progress, so that the caller can flush. */
void storage_finish(struct storage *storage);
void storage_free(struct storage *storage);
