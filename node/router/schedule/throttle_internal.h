/* Shares the time of a shard's state machine between projects. */
#pragma once

#include "node/router/op.h"
#include "node/worker/jobs.h"

struct route;

enum { TURN_WAITERS_MAX = 16 };

/* Gateways that keep asking for a turn, in order of arrival. */
struct turn_line {
    unsigned n;
    struct turn_waiter {
        uint64_t id;
        uint64_t asked_ms;
    } waiters[TURN_WAITERS_MAX];
};

struct route_throttle {
    struct list_node projects; /* the projects with extra work */
    uint64_t contended_until_ms;
    struct turn_line large_writes;
};

/* Call this for each finished read or apply job, while its commands still exist. */
void throttle_on_job(struct route *route, const struct job *job);
/* A pass over the waiting reads calls these at its start, for each read, and for each job. The
 * first returns false if no read can be delayed. */
bool throttle_begin_reads(struct route *route);
bool throttle_delays_read(const struct route *route, const struct op *op);
void throttle_submit_reads(struct route *route, struct job *job);

/* Moves a project's confirmed reads behind those of other projects. */
void throttle_yield_reads(struct route *route, struct slice project);
/* Returns WAIT_NONE unless the operation is a read that could run, but is being paced. */
enum wait_reason throttle_read_reason(const struct route *route, const struct op *op);
bool throttle_delays_scripts(const struct route *route, struct slice project);
/* Returns 0 to accept a grant of credit, or the refusal after which its gateway asks again. */
enum refusal_id throttle_check_grant(struct route *route, uint64_t gateway, struct slice grant);
/* Forgets the projects that have been idle. UINT64_MAX frees all. */
void throttle_tick(struct route *route, uint64_t now_ms);
/* Asserts the invariants for router_check(), and returns the number of projects. */
unsigned throttle_check(const struct route *route);
