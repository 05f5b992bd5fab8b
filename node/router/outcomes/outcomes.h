/* Caches the results of writes for gateways that have no replica of the shard. Such a gateway
 * cannot consult the log if the leader's reply is lost. Every replica therefore keeps the results
 * for a while, and tracks the index from which its cache is complete (docs/placement.md). It does
 * the same for a node whose replica is quarantined, and for the leader, whose replica may halt
 * before it has the results.
 *
 * A record consists of u32 node, u64 boot, u64 sequence, u64 index, u32 size and the encoded
 * result.
 *
 * This module does no I/O. Event loop only. */
#pragma once

#include "node/process/memory_ledger.h"
#include "node/process/queue_limits.h"
#include "node/router/op.h"
#include "node/worker/jobs.h"
#include "raft/log/log.h"

#define OUTCOMES_RESULT_BYTES (1 * MIB) /* The record of a larger result is an error. */

struct outcomes;

struct outcomes *outcomes_new(unsigned n_shards, uint64_t keep_ms, uint64_t large_bytes_max,
                              struct memory_charger charger);
void outcomes_free(struct outcomes *outcomes);

/* Records that the replica continues after `applied`, and that earlier results are unknown. */
void outcomes_restart(struct outcomes *outcomes, unsigned shard, struct log_position applied);
/* Caches the results of an apply job. Jobs must arrive in log order. */
void outcomes_cache_results(struct outcomes *outcomes, const struct job *job, uint64_t now_ms);
/* Copies a result that exceeds OUTCOMES_RESULT_BYTES, and charges it to the project. Beyond
 * `large_bytes_max`, the project that holds the most loses its oldest result, which can be the new
 * one. An empty cache accepts a result of any size. */
void outcomes_cache_large(struct outcomes *outcomes, unsigned shard, struct slice project,
                          const struct job_result *result, uint64_t now_ms);
/* Evicts the results that are older than `keep_ms`. */
void outcomes_tick(struct outcomes *outcomes, uint64_t now_ms);

/* Returns the memory of the results that are not charged to projects. */
uint64_t outcomes_memory(const struct outcomes *outcomes);

/* The part of the log for which a replica has all results of a gateway's writes. */
struct outcomes_span {
    uint64_t since; /* The span starts after this index. */
    uint64_t term;  /* the term of its last entry */
};

/* Appends, in log order, the records of the given node and boot, starting at the given sequence
 * number. */
struct outcomes_span outcomes_recall(const struct outcomes *outcomes, unsigned shard,
                                     struct gateway_request_id from, struct buffer *records);

/* Visits the large results that belong to those records, as far as they are still cached. */
void outcomes_recall_large(const struct outcomes *outcomes, unsigned shard,
                           struct gateway_request_id from,
                           void (*visit)(void *data, const struct job_result *result), void *data);

/* Decodes the next record, whose result the caller frees. Returns false at the end or if the record
 * is malformed, in which case records->failed is set. */
bool outcomes_next(struct reader *records, struct job_result *result);
