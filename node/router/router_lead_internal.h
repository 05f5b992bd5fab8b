/* The leader's side of the router. */
#pragma once

#include "node/process/queue_limits.h"
#include "node/router/forward.h"
#include "node/router/op.h"
#include "node/router/router_deferred_internal.h"
#include "node/worker/jobs.h"

struct route;

enum {
    ROUTER_FORWARDED_READS = 1 << 17, /* the limit for forwarded reads in flight */
    ROUTER_READ_JOBS = 4, /* concurrent jobs per shard, each with a limited reply size */
    ROUTER_UNCOMMITTED_BYTES = 96 << 20, /* proposed by this leader and not yet applied */
    ROUTER_SMALL_REPLY = 2048,           /* Such reads do not pause at ROUTER_REPLY_QUEUE. */
    ROUTER_ALONE = 64 * 1024,            /* larger commands are batches of their own */
    ROUTER_BATCH_WAIT_MS = 10,           /* the longest that a batch waits for the one before it */
};

enum { ROUTER_BATCHES_MAX = 256 }; /* entries proposed at once */

enum { ROUTER_GATEWAY_SLOTS = 16 };

/* A forwarded command in a batch that has not been proposed yet. */
struct batched_forward {
    uint64_t node;
    struct forward attempt; /* for a refusal; its command is no longer valid */
};

/* The closed batches that lead_flush() proposes next, and the forwarded commands in them. */
struct route_batches {
    struct payload *closed[ROUTER_BATCHES_MAX];
    unsigned n_closed;
    uint64_t bytes;
    struct batched_forward *remotes;
    unsigned n_remotes;
    unsigned remotes_capacity;
};

/* The leader's batches and reads. */
struct route_lead {
    struct buffer batch;
    unsigned batch_commands;
    uint64_t batch_deadline_ms; /* the deadline for proposing `batch` */
    struct list_node holds;     /* see router_hold() */
    struct route_batches gathered;
    uint64_t uncommitted_bytes;
    struct list_node confirming; /* reads that wait for their ReadIndex round */
    struct list_node reading;    /* confirmed reads that wait for the state machine */
    uint64_t confirmed_round;    /* Reads up to this round have left `confirming`. */
    /* The latest round of each gateway's reads, by node ID. A collision only delays a read. */
    uint64_t gateway_rounds[ROUTER_GATEWAY_SLOTS];
    unsigned read_jobs;      /* the number of running jobs with linearizable reads */
    uint64_t large_reply_ms; /* when a forwarded read last had one */
    struct route_deferred deferred;
    uint64_t n_ops; /* see router_leader_ops() */
    struct {
        uint64_t node;
        uint64_t boot;
        uint64_t series;
    } refused[LIMIT_NODES];
    unsigned n_refused;
    struct disk_reserve {
        uint64_t ceiling; /* for the shard's usage; 0 while the disks have space */
        uint64_t index;
        uint64_t admitted_bytes; /* while `index` has been the applied index */
        int64_t script_bytes;    /* see router_script_reserve_used() */
        struct pop_wait {
            uint64_t index; /* the commit index to wait for, or 0 if the latest record fit */
            uint64_t since_ms;
        } waits[ROUTER_GATEWAY_SLOTS]; /* by node ID; see lead_awaits_pop() */
    } reserve;
};

enum lead_answer { LEAD_TAKEN, LEAD_LATER, LEAD_ANSWERED };
/* Submits a local operation while this node leads. LEAD_ANSWERED means that it has already
 * finished. */
enum lead_answer lead_submit(struct route *route, struct op *op);
void lead_receive(struct route *route, uint64_t from, const struct forward *forward);
/* Creates an operation for a forwarded read, whose result goes to the gateway. Returns NULL if the
 * read was refused. */
struct op *lead_take_read(struct route *route, uint64_t from, const struct forward *forward);
/* Proposes the pending batches. On failure, parks or refuses their operations and returns false. */
bool lead_flush(struct route *route);
/* Returns the pending writes and reads to their gateways, because this node does not lead or is not
 * ready. */
void lead_abandon(struct route *route);
void lead_run_reads(struct route *route);
/* Gives up a read that was accepted in an earlier leadership, so that its gateway resends it. */
void lead_return_read(struct route *route, struct op *op);
void lead_on_applied(struct route *route, const struct job *job, uint64_t index);
/* Sends the result of a forwarded write to its gateway. May take over the result's data. */
void lead_reply(struct route *route, struct job_result *result);
/* Replies to a forwarded command that had no effect. The reply is valid only for this attempt. */
void lead_reply_without_effect(struct route *route, uint64_t node, const struct forward *forward,
                               const struct result *result);

/* These batch a write or begin a read that has passed all checks. The first returns false if the
 * read cannot begin. */
bool lead_accept(struct route *route, struct op *op);
void lead_accept_forward(struct route *route, uint64_t from, const struct forward *forward);
/* Batches a write that the leader has created, and whose result nobody awaits. */
void lead_accept_own(struct route *route, struct slice command);
/* Ensures that one more write can be batched. Otherwise cancels all batches and returns false. */
bool lead_ensure_batch_slots(struct route *route);
/* Makes the gateway resend this operation and the rest of its series. */
void lead_refuse(struct route *route, uint64_t node, const struct forward *forward);
void lead_reply_held(struct route *route, uint64_t node, const struct forward *forward,
                     enum wait_reason reason);
void lead_reply_script_time(struct route *route, uint64_t node, const struct forward *forward,
                            uint32_t cpu_ms);
/* Tells the gateway of a forwarded read to keep waiting, if that is due. */
void lead_renew_read(struct op *op, enum wait_reason reason);
