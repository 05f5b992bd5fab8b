/* Decides when a job may use more memory than its shard's share or memtable.
 *
 * A small write can create more data than the disk has room for, and nobody knows that before it is
 * committed. Its rows are then *stranded* in the memtable. If the shard waited for a flush, as it
 * usually does, it could never apply the deletion that makes the flush possible, and would keep the
 * permit (memory_permit.h) from all others.
 *
 * Such a shard therefore releases the permit, and takes it again for each job that adds to its
 * memtable. Instead, the node limits the stranded memory of all shards, in units of a request's
 * budget:
 *
 *     above 1/2   Leaders refuse writes that add data, and all large writes. Large ones that add
 *                 data and are already logged wait.
 *     above 5/4   The leaders of those shards accept only exempt writes (stranding_exempts()), and
 *                 purge no expired keys.
 *     above 3/2   Those shards apply only exempt writes, and other shards no large entry.
 *
 * This decides only when an entry is applied, so it can differ between replicas. */
#pragma once

#include "node/worker/jobs.h"
#include "node/worker/memory_permit.h"
#include "node/worker/value_slots.h"

enum stranding { STRANDING_TOLERATED, STRANDING_NO_GROWTH, STRANDING_ONLY_CLEARS };

enum stranding stranding_of(const struct memory_permit *permit, uint64_t budget_bytes);
/* Whether a write is a clear, or an administrative command that adds no data. */
bool stranding_exempts(struct slice command);

/* The caller sets the first four fields, and keeps the struct until the job has ended. */
struct job_memory {
    struct memory_permit *permit;
    struct value_slots *value_slots;
    struct machine *const *machine;
    uint64_t budget_bytes;
    uint64_t waited_ms; /* for value slots; other projects cause this part of the job's duration */
    bool has_permit;
    bool is_overfilling; /* The job has the permit, and the limit was checked before its entry. */
};

/* The thread that runs a job calls these before and after it. */
void job_memory_begin(struct job_memory *memory, struct job *job);
void job_memory_end(const struct job_memory *memory, struct job *job);
