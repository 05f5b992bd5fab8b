/* The state machine threads: a small pool; a shard always runs on the same thread. */
#pragma once

#include "base/error.h"
#include "base/shard_set.h"
#include "node/worker/jobs.h"

struct uv_loop_s;
struct workers;

/* Opens the machines (`n_shards` options; paths and names must outlive the workers) and starts
 * `n_threads` threads. With `wanted`, only these: any other is made for its first job, and
 * JOB_VACATE leaves neither a machine nor files. On error *workers is NULL and everything is closed
 * again. */
enum error_code workers_open(struct workers **workers, struct uv_loop_s *loop, unsigned n_threads,
                             const struct machine_options *options, unsigned n_shards,
                             const struct shard_set *wanted, struct error *error);

/* One more, for a shard that a split makes. Unless it `opens`, it is made for its first job. */
enum error_code workers_add(struct workers *workers, const struct machine_options *options,
                            bool opens, struct error *error);

/* A corrupt shard does not make those two functions fail. It gets no machine, and this function
 * returns the reason. For any other shard it returns NULL. */
const char *workers_corruption(const struct workers *workers, unsigned shard);
/* Halts a machine that turns out to be unusable, before its first job. */
void workers_reject(struct workers *workers, unsigned shard, const char *reason);

/* State of a shard's machine; only before the first job was submitted. */
struct machine_state workers_initial_state(const struct workers *workers, unsigned shard);
struct slice workers_initial_config(const struct workers *workers, unsigned shard);
const struct slot_map *workers_initial_slots(const struct workers *workers,
                                             unsigned shard); /* or NULL */
struct machine_room workers_initial_room(const struct workers *workers, unsigned shard);

/* Takes a job over. It begins with the next workers_flush(); one that runs beside the others, with
 * the next turn of libuv's pool. */
void workers_submit(struct workers *workers, struct job *job);

/* Begins what was submitted. If it may, it runs little jobs of a shard whose thread has nothing to
 * do for it here and now, with their `done`: waking a thread costs more than their work. So it does
 * while the thread waits for the disk, also with those that it sent there before. The others go to
 * the thread. */
void workers_flush(struct workers *workers, bool may_run_here);
/* Something was submitted since then. */
bool workers_have_waiting(const struct workers *workers);

/* Somebody waits for a flush: those that were submitted go at full speed. */
void workers_hurry(struct workers *workers);

/* Has the threads look for what their machines do not need, once they have nothing else to do. */
void workers_tidy(struct workers *workers);

/* Lets the threads finish their jobs, closes the machines; `closed` runs on the loop after the last
 * `done`. */
void workers_close(struct workers *workers, void (*closed)(void *data), void *data);
