/* Runs the jobs of all state machines. A shard always uses the same worker (worker.h). */
#pragma once

#include "base/error.h"
#include "base/shard_set.h"
#include "node/worker/job_memory.h"
#include "node/worker/worker.h"

struct uv_loop_s;
struct workers;

/* Opens `n_shards` state machines and starts `n_workers` workers. The strings in `options` must
 * outlive the workers. If `wanted` is not NULL, only those shards are opened: others are created at
 * their first job, and JOB_REMOVE_REPLICA leaves neither a machine nor files. On error, *workers is
 * NULL and nothing stays open. See value_slots.h for `n_value_slots`. */
enum error_code workers_open(struct workers **workers, struct uv_loop_s *loop, unsigned n_workers,
                             unsigned n_value_slots, const struct machine_options *options,
                             unsigned n_shards, const struct shard_set *wanted,
                             struct error *error);

/* Adds a shard that a split created. Unless `opens` is set, its machine is created at its first
 * job. */
enum error_code workers_add(struct workers *workers, const struct machine_options *options,
                            bool opens, struct error *error);

/* A corrupt shard does not make those two functions fail. It gets no machine, and this function
 * returns the reason. For any other shard it returns NULL. */
const char *workers_corruption(const struct workers *workers, unsigned shard);
/* Halts a machine that turns out to be unusable, before its first job. */
void workers_halt_shard(struct workers *workers, unsigned shard, const char *reason);

/* State of a shard's machine; only before the first job was submitted. */
struct machine_state workers_initial_state(const struct workers *workers, unsigned shard);
struct slice workers_initial_config(const struct workers *workers, unsigned shard);
const struct slot_map *workers_initial_slots(const struct workers *workers,
                                             unsigned shard); /* or NULL */
struct machine_disk_usage workers_initial_disk_usage(const struct workers *workers, unsigned shard);

/* Queues a job until the next workers_dispatch(). Concurrent jobs go to libuv's thread pool without
 * waiting for that call. */
void workers_submit(struct workers *workers, struct job *job);

/* Starts the submitted jobs. If `may_run_inline` is set, small jobs of an idle shard run inline,
 * including their `done` callbacks, because waking a thread costs more than the work. The same
 * applies while the shard's thread waits for the disk, even to jobs already queued for that
 * thread. */
void workers_dispatch(struct workers *workers, bool may_run_inline);
/* Returns true if jobs are waiting for workers_dispatch(). */
bool workers_have_waiting(const struct workers *workers);

/* Whether the shard is in line for the permit of memory_permit.h. */
bool workers_await_permit(const struct workers *workers, unsigned shard);
/* See memory_permit.h, job_memory.h and budget_share_shift(). */
void workers_set_leader(struct workers *workers, unsigned shard, bool leads);
bool workers_permit_has_stalled(const struct workers *workers);
bool workers_reserve_permit(struct workers *workers, unsigned shard, bool is_script);
bool workers_permit_is_reserved(const struct workers *workers, unsigned shard);
enum stranding workers_stranding(const struct workers *workers, unsigned shard);
unsigned workers_share_shift(const struct workers *workers);
/* See worker_long_steps(). It also advances during waits for that permit or for a value slot. */
unsigned workers_long_steps(const struct workers *workers, unsigned shard);

/* Stops throttling the submitted flushes, because an operation is waiting for one. */
void workers_unthrottle_flushes(struct workers *workers);

/* Asks the threads to release unneeded memory when they are idle. */
void workers_release_memory(struct workers *workers);

/* Lets the threads finish their jobs, closes the machines; `closed` runs on the loop after the last
 * `done`. */
void workers_close(struct workers *workers, void (*closed)(void *data), void *data);
