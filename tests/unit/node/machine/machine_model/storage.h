/* What a node does with the files of a machine between entries: flushes in parts, compactions,
 * snapshots, restarts, crashes, and files of the old form. */
#pragma once

#include "tests/unit/node/machine/machine_fixture.h"

struct storage {
    struct fixture *fixture;
    struct buffer *replay; /* batches since the last flush, which a crash has applied again */
    size_t n_replay;
    size_t replay_capacity;
    uint64_t replay_from; /* index of the first */
    bool is_written;
    struct machine_state begun; /* as of the beginning of the flush under way */
    struct machine_export *export;
    struct machine_state exported;
};

/* How often the run came to what it is for. */
struct storage_reached {
    uint64_t flushes;
    uint64_t older; /* held an older state when they ended */
    uint64_t failures;
    uint64_t merges;
    uint64_t exports;
    uint64_t conversions;
    uint64_t crashes;
    uint64_t replayed;
};
extern struct storage_reached storage_reached;

/* Must know of each batch that was applied, before it does anything else. */
void storage_note(struct storage *storage, const struct machine_entry *entry);
/* One of all these things, or nothing. */
void storage_step(struct storage *storage);
/* Ends what is under way, for those who want to flush themselves. */
void storage_finish(struct storage *storage);
void storage_free(struct storage *storage);
