/* Clients that each check one property, in addition to those of client.h.
 *
 *   bank    Transactions move money without changing the total, and readers see that total.
 *   quota   A project's usage and quota are exact to the byte, and a full cache accepts writes.
 *   bulk    Large values arrive intact.
 *   full_queues  A job queue at its quota stays within its reserve.
 *   scan    Every scan returns the keys that exist throughout.
 *   feed    WATCHKEYS delivers events in order, without gaps or duplicates, across nodes.
 *   caches  CLIENT TRACKING invalidates every outdated value in time.
 *   tokens  Only valid tokens can access a project. This needs authentication.
 *   collections  Long-lived collections of all types match a model; see journal.h.
 *   generated  Random requests of the whole command table keep the state machine's invariants.
 *   pipelines  The writes, scripts and session reads of a connection stay in order.
 *   ordered  Commands with ONCE and AFTER run once and in order, however they are resent.
 *   waiters  Blocking pops deliver each element to exactly one client. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct workload_options {
    bool bank;
    bool quota;
    bool bulk;
    bool full_queues;
    bool scan;
    bool feed;
    bool tokens;
    bool collections;
    bool waiters;
    bool caches;
    bool generated;
    bool pipelines;
    bool ordered;
    uint64_t think_ns;         /* mean pause between operations */
    uint64_t reply_timeout_ns; /* reply timeout, after which a worker tries another node */
};

void workloads_start(const struct workload_options *options);
/* Starts no further operations. Those in flight complete. */
void workloads_stop(void);
bool workloads_are_idle(void);
/* Runs the final checks. All workers must be idle. */
void workloads_finish(void);
void workloads_set_reply_timeout(uint64_t ns);
/* Returns the project of a worker that has had no successful reply since the last call that reset
 * the counts, or NULL. */
const char *workloads_find_stalled(bool resets);
uint64_t workloads_operations(void);
/* Returns a project that the workers are using, or NULL. */
const char *workloads_some_project(void);
