/* Shared by the router's files only. */
#pragma once

#include "node/router/forward.h"
#include "node/router/outcomes/outcomes.h"
#include "node/router/outcomes/unsent_replies.h"
#include "node/router/route.h"
#include "node/router/schedule/group_commit_internal.h"

enum {
    ROUTER_FORWARDED_READS = 1 << 17, /* the limit for forwarded reads in flight */
    ROUTER_RETRY_MS = 10,             /* after a refusal or while nobody leads */
    ROUTER_FENCE_INTERVAL_MS = 500,   /* between two fences */
    ROUTER_SILENCE_MS = 1000,         /* the time without a reply after which a fence is sent */
    ROUTER_SCRIPT_SILENCE_MS = 4000,  /* the same for scripts, which may run for a while */
    ROUTER_READ_JOB = 1024,           /* reads of one job */
    ROUTER_READ_JOBS = 4, /* concurrent jobs per shard, each with a limited reply size */
    ROUTER_UNCOMMITTED_BYTES = 96 << 20, /* proposed by this leader and not yet applied */
    ROUTER_REPLY_QUEUE = 16 << 20,       /* While more is queued for a peer, its reads pause ... */
    ROUTER_SMALL_REPLY = 2048,           /* ... unless their replies have at most this size. */
    ROUTER_ALONE = 64 * 1024,            /* larger commands are batches of their own */
    ROUTER_BATCH_WAIT_MS = 10,           /* the longest that a batch waits for the one before it */
    /* See router_options.window_bytes. */
    ROUTER_WINDOW_MIN_OPS = 2, /* This many writes may always be in flight, whatever their size. */
    ROUTER_WINDOW_ALONE_OPS = 8192,      /* A project that is alone may have this many writes ... */
    ROUTER_WINDOW_ALONE_BYTES = 4 << 20, /* ... and bytes in flight, to saturate disks and links. */
    NEIGHBOR_ACTIVE_MS = 2000            /* see neighbors.c */
};

#define ROUTER_MACHINE_TIMEOUT "this shard's state machine did not answer in time; try again"

/* Marks a sequence number as a fence, whose number is in the low bits. */
#define ROUTER_FENCE_BIT ((uint64_t)1 << 63)
/* Marks a fence of the script route. */
#define ROUTER_SCRIPT_BIT ((uint64_t)1 << 62)

struct router {
    struct router_options options;
    struct route *routes;
    struct op **slots; /* by sequence modulo ROUTER_INFLIGHT_OPS_MAX */
    uint64_t next_sequence;
    unsigned forwarded_reads;
    struct outcomes *outcomes;
    struct unsent_replies unsent;
    struct router_stats stats;
    struct buffer header; /* Forwarded operations and their replies are encoded here. */

    struct group_commit_state group_commit;

    struct shard_set gathering;         /* may have commands that were not proposed yet */
    struct shard_set ticking;           /* all shards except idle remote ones */
    struct shard_set with_scripts;      /* may have work for router_take_script() */
    struct shard_set with_lost_scripts; /* may have work for router_take_lost_script() */
    struct recent_use shards;           /* includes other gateways' clients, as far as known */
    struct list_node ops;               /* all unfinished operations of local clients */
    struct list_node forwarded;         /* the unfinished reads of other gateways */
    uint64_t arrivals;
    uint64_t sampled_ms; /* when timeouts_tick() last visited them */
    uint64_t waited_ms[WAIT_REASONS];
    struct list_node resenders; /* of the queues that are not open */
    struct list_node gate;      /* the OP_MOVING operations, in order of arrival */
    struct shard_set gated;     /* New operations for these shards also wait in `gate`. */
    struct list_node finished;  /* operations with their result, see router_deliver_results() */
    uint64_t checks_to_skip;    /* see router_check() */
};

/* Each shard has two routes. The script routes form the second half of the array. */
static inline struct route *router_route(const struct router *router, unsigned shard,
                                         bool is_scripts) {
    return &router->routes[shard + (is_scripts ? LIMIT_SHARDS : 0)];
}
static inline struct route *router_route_of(const struct router *router, const struct op *op) {
    return router_route(router, op->shard, op->is_script);
}

static inline struct route *router_route_of_fence(const struct router *router, unsigned shard,
                                                  uint64_t sequence) {
    return router_route(router, shard, (sequence & ROUTER_SCRIPT_BIT) != 0);
}
static inline uint64_t router_fence_number(uint64_t sequence) {
    return sequence & ~(ROUTER_FENCE_BIT | ROUTER_SCRIPT_BIT);
}

/* Scripts need feature level 2, which a new cluster reaches shortly after its bootstrap. */
static inline bool route_supports_scripts(const struct route *route) {
    return route->location.is_remote || route->shard->state.level >= MACHINE_LEVEL_2;
}

/* The shard's Raft state, as far as this node knows it. */
static inline uint64_t route_leader(const struct route *route) {
    return route->location.is_remote ? route->location.leader : group_leader(route->shard->group);
}
static inline uint64_t route_term(const struct route *route) {
    return route->location.is_remote ? route->location.term : group_term(route->shard->group);
}
static inline uint64_t route_commit(const struct route *route) {
    return route->location.is_remote ? route->location.commit
                                     : group_commit_index(route->shard->group);
}

static inline uint64_t time_later(uint64_t a, uint64_t b) {
    return a > b ? a : b;
}

/* router.c */
uint64_t router_now(const struct router *router);
/* Finishes an operation, and takes ownership of the result's data. */
void router_finish(struct router *router, struct op *op, struct result *result);
void router_fail(struct router *router, struct op *op, enum error_code code, const char *text);
/* Fails a write whose outcome is unknown. */
void router_fail_uncertain(struct router *router, struct op *op);
/* Queues an operation to be sent again, in order of sequence number. */
void router_park(struct route *route, struct op *op);
/* Returns the local operation with this sequence number, or NULL if it has finished. */
struct op *router_find(const struct router *router, uint64_t sequence);
void router_drain(struct route *route);
bool router_leads(const struct route *route);
/* Assigns the next sequence number whose slot is free. */
void router_assign_sequence(struct router *router, struct op *op);
bool router_send(struct route *route, uint64_t to, enum peer_priority priority,
                 const struct forward *forward);

/* Routes an operation that has waited at the gate to op->shard. */
void router_resubmit(struct router *router, struct op *op);

/* Ends a membership, but keeps the deadline in case the operation moves to another shard. */
void router_leave_queue(const struct router *router, struct op *op);
/* Lets a running read job keep the command of an operation that will be sent again. */
void router_detach_job(struct op *op);

/* schedule/resend.c */
/* Queues an operation that the shard has postponed. */
void resend_postpone(struct route *route, struct op *op, int64_t refusal);
/* These take a member of a queue. The first returns true if it was postponed instead of being
 * resent. */
bool resend_take_back(struct router *router, struct op *op);
void resend_count_result(const struct op *op);
/* The queue must not be open. Returns WAIT_NONE if the operation waits for something else. */
enum wait_reason resend_wait_reason(const struct op *op);
/* Begins the resends that are due. */
void resend_run(struct router *router);
void resend_free(struct router *router);
/* Asserts the invariants for router_check(). */
void resend_check(const struct router *router);

/* schedule/throttle.c */
/* Call this for each finished read or apply job, while its commands still exist. */
void throttle_on_job(struct route *route, const struct job *job);
/* A pass over the waiting reads calls these at its start, for each read, and for each job. The
 * first returns false if no read can be delayed. */
bool throttle_begin_reads(struct route *route);
bool throttle_delays_read(const struct route *route, const struct op *op);
void throttle_submit_reads(struct route *route, struct job *job);

/* Whether such a pass skips a runnable read. A withdrawn one is finished without being executed. */
static inline bool router_skips_read(struct route *route, struct op *op, bool may_delay) {
    if (op->is_withdrawn) {
        router_fail(route->router, op, ERROR_BUSY, "the read was withdrawn");
    }
    return op->is_withdrawn || (may_delay && throttle_delays_read(route, op));
}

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

/* schedule/waits.c */
enum wait_reason waits_reason(const struct route *route, const struct op *op);

/* router_moves.c */
/* Queues an unsent operation at the gate, and returns true, if its project has moved. */
bool moves_hold_if_moved(struct router *router, struct op *op);
/* Assigns a new operation to its shard. Returns true if it now waits at the gate. */
bool moves_assign_or_hold(struct router *router, struct op *op);
/* If the result says that the project has moved, queues the operation at the gate and returns
 * true. */
bool moves_requeue_if_moved(struct router *router, struct op *op, const struct result *result);
/* Releases the operations that no longer have to wait. */
void moves_resume(struct router *router);

/* outcomes/router_settle.c */
/* Sends a fence after operations whose replies are overdue. */
void fence_if_needed(struct route *route, uint64_t now_ms);
/* Finishes a local client's write with its result from the log, whose data it takes. */
void router_settle_write(struct route *route, struct job_result *result);
/* Call this when the fence with this number has been applied. */
void router_settle_fence(struct route *route, uint64_t fence);
/* Call this when all results up to an entry of `term` have been processed. */
void router_settle_terms(struct route *route, uint64_t term);

/* outcomes/router_recall.c */
/* Caches the results of an apply job for the gateways that have no replica. */
void recall_keep_results(struct route *route, const struct job *job);
/* Asks the leader for the outcome of the writes in flight, once the log has decided it. */
void recall_if_needed(struct route *route, uint64_t now_ms);
/* Handles a RECALL or RECALLED message. Returns false if it is malformed. */
bool recall_receive(struct router *router, uint64_t from, const struct peer_message *message);

/* router_remote.c */
/* Sends the reads that wait in route->local.reads to another node's replica. */
void remote_send_reads(struct route *route);
void remote_on_reply(struct route *route, struct op *op, struct forward_reply *reply);
/* Moves the reads that were sent back to route->local.reads. */
void remote_requeue_reads(struct route *route);
/* Switches to another replica if the current one does not reply. */
void remote_tick(struct route *route, uint64_t now_ms);

/* outcomes/router_timeouts.c */
/* Returns the deadline that follows from progress at this moment. */
uint64_t timeouts_new_deadline(const struct router *router);
void timeouts_note_progress(const struct router *router, struct op *op);
uint64_t timeouts_deadline(const struct router *router, const struct op *op);
/* Call this whenever the leader reports that it has accepted an operation, which still waits. */
void router_note_held(struct route *route, struct op *op, enum wait_reason reason);
/* Notes the progress of a long request, here and at the leader's gateways. */
void timeouts_watch_worker(struct route *route, uint64_t now_ms);
/* Handles a WORKING message. Returns false if it is malformed. */
bool timeouts_receive(struct router *router, uint64_t from, struct slice header);
void timeouts_tick(struct router *router, uint64_t now_ms);

/* schedule/neighbors.c; these take a shard's first route. */
/* Returns the hash that identifies a project in op.project. */
uint64_t router_project_hash(const struct router *router, struct slice project);
void neighbors_note(struct route *route, uint64_t project, uint64_t now_ms);
void neighbors_note_job(struct route *route, const struct job *job);
/* A run of one project's requests skips the check for housekeeping. */
static inline void neighbors_note_request(struct route *route, uint64_t project,
                                          struct slice command, uint64_t now_ms) {
    if ((project == route->neighbors.projects.who && route->number == route->router->shards.who) ||
        !command_is_housekeeping(command)) {
        neighbors_note(route, project, now_ms);
    }
}
/* Whether another project is active in the shard, or in any shard that this node uses. */
bool neighbors_in_shard(const struct route *route, uint64_t project);
bool neighbors_in_node(const struct route *route, uint64_t project);
/* Whether an entry has been waiting to be applied for unusually long. */
bool neighbors_await_entry(const struct route *route);
void neighbors_tick(struct route *route, uint64_t now_ms);

/* schedule/window.c */
/* Whether the window has space for the operation. */
bool router_window_admits(const struct route *route, const struct op *op);
/* Charges a write that is being proposed or forwarded to the window. */
void router_enter_window(struct route *route, struct op *op);
/* Does nothing if the operation is not in the window. */
void router_leave_window(struct route *route, struct op *op);

/* router_admission.c */
bool lead_lacks_space(struct route *route, struct slice command, bool may_use_reserve);
void lead_set_no_space(struct result *result);
/* Whether a write has more words than the shard's feature level allows. */
bool lead_lacks_level(const struct route *route, struct slice bytes);
bool lead_lacks_memory(const struct route *route, const struct forward *forward);

/* router_lead.c */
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

/* Whether the operation is a read that needs nothing but the local state machine. */
static inline bool route_can_read(const struct route *route, const struct op *op) {
    return op->state == OP_READING && op->index <= shard_enqueued_index(route->shard) &&
           (op->level != READ_LINEARIZABLE || op->round <= route->lead.confirmed_round);
}

/* schedule/script_lock.c */
/* These return true if a hold has taken the operation. */
bool script_lock_take(struct route *route, struct op *op);
bool script_lock_take_forward(struct route *route, uint64_t node, const struct forward *forward);
void script_lock_release_due(struct route *route, uint64_t now_ms);
/* Ends all holds, and returns their operations to the gateways. */
void script_lock_cancel(struct route *route);
/* Asserts the invariants for router_check(), and returns the number of forwarded operations. */
unsigned script_lock_check(const struct route *route);

/* router_scripts.c */
/* Queues a local or forwarded script for router_take_script(). */
void lead_take_script(struct route *route, struct gateway_request_id request_id,
                      const struct forward *forward);
/* Invalidates the scripts received from `node` so far, because it will resend them. */
void lead_fence_scripts(struct route *route, uint64_t node);
/* Invalidates all scripts, for example after the leadership was lost. */
void lead_drop_scripts(struct route *route);
void lead_record_lost_script(struct route *route, struct gateway_request_id request_id);

/* router_local.c */
/* Submits a session or eventual read, which may finish immediately. */
void local_submit(struct route *route, struct op *op);
/* Handles such a read from a gateway without a replica. */
void local_receive(struct route *route, uint64_t from, const struct forward *forward);
void local_run(struct route *route);
/* Call this when location.is_remote has changed. */
void local_on_moved(struct route *route);
/* Fails the read and returns false if the state that it saw is too old. */
bool local_check_age(struct route *route, struct op *op, uint64_t age_ms);
/* Finishes a read with the result from a replica that had applied `index`. */
void local_finish(struct route *route, struct op *op, uint64_t index, struct result *result);
/* Updates the replica's freshness. Call this after each apply job and on each tick. */
void local_update_freshness(struct route *route);
void local_time_out(struct route *route, struct op *op);

/* router_deferred.c */

/* Takes a linearizable read that has been executed, if its result must not be used. */
bool deferred_take(struct route *route, struct op *op, const struct job *job,
                   const struct job_read *read);
/* Returns the reads to route->lead.reading once the clock has advanced. While the result is false,
 * no read may start. */
bool deferred_resume(struct route *route);
/* Returns them at once. */
void deferred_release(struct route *route);

static inline bool route_reaches_leader(const struct route *route) {
    const struct router_options *options = &route->router->options;
    uint64_t leader = route_leader(route);
    return leader == options->self ||
           (leader != 0 && options->port.link_epoch(options->port.data, leader) != 0);
}
