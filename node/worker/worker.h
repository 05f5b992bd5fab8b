/* A worker runs the jobs of several shards in round-robin order, and those of each shard one at a
 * time.
 *
 * It normally uses one thread. A job that proves to be long (node/lsm/row/work_meter.h) keeps that
 * thread, and the other shards continue on a spare one. They therefore do not wait for steps that
 * cannot be interrupted, such as a large copy or a read from disk. */
#pragma once

#include "node/worker/jobs.h"

enum { WORKER_THREADS_MAX = 4 }; /* besides those that are blocked */

/* The worker calls these functions on its threads. */
struct worker_port {
    void *data;
    /* Runs a job and passes it on, after which the worker no longer uses it. */
    void (*run)(void *data, struct job *job);
    /* Runs while the worker has no job. Returns true if more work remains. */
    bool (*maintain)(void *data, unsigned worker_number);
};

struct worker;

struct worker *worker_start(unsigned number, struct worker_port port);
/* Ends the threads and frees the worker, which must have passed on all of its jobs. */
void worker_stop(struct worker *worker);

/* Moves the jobs to the end of their shard's queue. */
void worker_enqueue(struct worker *worker, unsigned shard, struct list_node *jobs);
/* Moves the shard's jobs that have not started to the end of `jobs`. */
void worker_reclaim(struct worker *worker, unsigned shard, struct list_node *jobs);
void worker_request_maintenance(struct worker *worker);
/* A running job calls this before and after it waits for another shard. Its thread does not count
 * toward the limit meanwhile, so that the other shard's jobs can always run. */
void worker_set_blocked(const struct job *job, bool is_blocked);

/* This counter advances about once per WORKER_LONG_STEP_MS while the shard waits for a long job
 * that is making progress. Neither a series of short jobs nor a stuck job advances it. */
enum { WORKER_LONG_STEP_MS = 100 };
unsigned worker_long_steps(const struct worker *worker, unsigned shard);
