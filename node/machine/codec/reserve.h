/* The reserve above a project's quota. Workers write before they can remove a job, so a full queue
 * could not be drained without one. These rules decide results, so all replicas must agree. */
#pragma once

#include "node/machine/codec/command.h"

/* The ceilings for the three steps of draining a queue lie this far apart, above the quota. */
enum { RESERVE_STEP_BYTES = 64 << 10 };

/* Both functions take a decoded SCRIPT_REPLAY. This one returns its change in quota usage. */
int64_t reserve_script_growth(const struct command *replay);
/* Returns the reserve that the whole script may use, or 0. */
uint64_t reserve_of_script(const struct command *replay, unsigned level);

/* Whether the write sets a short string that expires, as a worker does to take or renew a lock. */
bool reserve_is_lease(const struct command *command);

/* The writes without which a worker that uses blocking pops cannot start, or loses its job. In a
 * project with `redeliver`, they may exceed the quota and run on a nearly full disk. */
enum worker_write {
    WORKER_REGISTERS,   /* adds at most short members to sets, or takes a lock that expires */
    WORKER_RECORDS_JOB, /* also adds to a hash and a sorted set, in one transaction */
    WORKER_UNRELATED
};

enum worker_write reserve_worker_write(const struct command *command);
