/* What became of the writes of nodes that have no replica of their shard. Such a node cannot look
 * at the log when the leader's answer is lost, so every replica remembers the results for a while,
 * and since which entry it has missed none: docs/placement.md. The same holds for a node whose
 * replica is quarantined, and for the leader, whose replica may halt before it has the results.
 *
 * A record is: u32 node, u64 boot, u64 sequence, u64 index, u32+ encoded result.
 *
 * Pure. Threads: loop thread only. */
#pragma once

#include "node/worker/jobs.h"
#include "raft/log/log.h"

#define OUTCOMES_BYTES (32 * MIB)         /* of all shards; the oldest go first */
#define OUTCOMES_UNPLACED_BYTES (4 * MIB) /* the same if every node has every shard */
#define OUTCOMES_RESULT_BYTES (1 * MIB)   /* of a longer result it is kept that there was one */

struct outcomes;

struct outcomes *outcomes_new(unsigned n_shards, uint64_t keep_ms);
void outcomes_free(struct outcomes *outcomes);

/* The replica goes on behind this entry, and nothing is known of those before. */
void outcomes_restart(struct outcomes *outcomes, unsigned shard, struct log_position applied);
/* A job has applied the next entries. */
void outcomes_note(struct outcomes *outcomes, const struct job *job, uint64_t now_ms);
/* Forgets what is older than `keep_ms`. */
void outcomes_tick(struct outcomes *outcomes, uint64_t now_ms);

/* What a replica can say of an origin's writes. */
struct outcomes_span {
    uint64_t since; /* it has the results of all in entries behind this one ... */
    uint64_t term;  /* ... up to an entry of this term */
};

/* Appends the records of that node and boot from that sequence on, in the order of the log. */
struct outcomes_span outcomes_recall(const struct outcomes *outcomes, unsigned shard,
                                     struct command_origin from, struct buffer *records);

/* The next of such records, whose result the caller frees. False at the end, and when it is
 * malformed: then the reader has failed. */
bool outcomes_next(struct reader *records, struct job_result *result);
