/* Shared by router*.c only. */
#pragma once

#include "node/router/commit_delay.h"
#include "node/router/fair_queue.h"
#include "node/router/forward.h"
#include "node/router/outcomes.h"
#include "node/router/router.h"

enum {
    ROUTER_REMOTE_READS = 1 << 17,   /* reads for other nodes under way */
    ROUTER_RETRY_MS = 10,            /* after a refusal or while nobody leads */
    ROUTER_FENCE_MS = 500,           /* between two fences */
    ROUTER_SILENCE_MS = 1000,        /* without an answer before a fence asks ... */
    ROUTER_SCRIPT_SILENCE_MS = 4000, /* ... and for scripts, which may take their time */
    ROUTER_READ_JOB = 1024,          /* reads of one job */
    ROUTER_READ_JOBS = 4,            /* of a leader under way: what they answer has a bound each */
    ROUTER_UNCOMMITTED_BYTES = 96 << 20, /* proposed by this leader and not yet applied */
    ROUTER_REPLY_QUEUE = 16 << 20,       /* no reads for a peer while more waits to be sent to it */
    ROUTER_BATCHES = 256,                /* entries proposed at once */
    ROUTER_ALONE = 64 * 1024,            /* larger commands are batches of their own */
    ROUTER_GATHER_MS = 10,               /* the longest that a batch waits for the one before it */
    /* See router_options.window_bytes. */
    ROUTER_WINDOW_OPS = 2,          /* writes may be under way, of any size */
    ROUTER_WINDOW_ALONE_OPS = 8192, /* may be while nobody else is about, as many as keep ... */
    ROUTER_WINDOW_ALONE_BYTES = 4 << 20, /* ... disks and links busy, but no more bytes than this */
    ROUTER_WINDOW_HOLD_MS = 200          /* another shard or project counts as in use for so long */
};

/* A sequence number with this bit is a fence, the rest its number. */
#define ROUTER_FENCE_BIT ((uint64_t)1 << 63)
/* ... of those for scripts. */
#define ROUTER_SCRIPT_BIT ((uint64_t)1 << 62)

/* A command of another node in the batch being gathered. */
struct route_remote {
    uint64_t node;
    struct forward_reply reply; /* who to tell when the batch cannot be proposed */
};

/* What the next flush proposes: finished batches and the commands of other nodes in them. */
struct route_batches {
    struct payload *closed[ROUTER_BATCHES];
    unsigned n_closed;
    uint64_t bytes;
    struct route_remote *remotes;
    unsigned n_remotes;
    unsigned remotes_capacity;
};

/* Who used something last, and when anybody else did. */
struct recent_use {
    uint64_t who;
    uint64_t at_ms;
    uint64_t other_ms;
};

/* Reads of this node's clients at another node's replica: router_far.c. */
struct route_far_reads {
    struct list_node sent; /* in the order in which they came */
    unsigned n_answered;   /* of these, OP_ANSWERED */
    uint64_t source;       /* who has them */
    uint64_t attempts;     /* so far: each has its number */
    unsigned skip;         /* see router_replica(); ... */
    uint64_t skip_until_ms;
    uint64_t send_after_ms;
};

/* Linearizable reads that wait for the shard's clock: router_deferred.c. */
enum { ROUTER_STREAM_WORDS = 16 };
struct route_deferred {
    struct list_node reads;
    uint64_t until_ms;                     /* 0 if the reads have only paused */
    uint64_t streams[ROUTER_STREAM_WORDS]; /* see deferred_stream_of() */
};

/* The projects that have recently written large values: see router_window.c. */
enum { ROUTER_COSTLY_PROJECTS = 16 };
struct project_cost {
    uint64_t project;
    uint64_t extra_bytes;       /* the estimate for a write that copies a value */
    uint64_t measured_until_ms; /* Before this time, only copies change the estimate. */
};
struct route_costs {
    struct project_cost items[ROUTER_COSTLY_PROJECTS];
    unsigned n;
    unsigned evictions;
};

/* One shard, as the router sees it. */
struct route {
    struct router *router;
    unsigned number;
    struct shard *shard;
    bool is_scripts; /* the second one of the shard, for scripts alone: router_scripts.c */
    struct router_place place;
    uint64_t born_ms; /* this node learnt then that a split has made it */

    /* Operations of this node's clients that have yet to be sent for the first time, and then get
     * their sequence. */
    struct turns turns;
    bool held; /* they wait for the leader or the link, not only for room in the window */
    /* The others, in the order of their sequence: those that must be sent again before any new one,
     * and those in flight. The latter were all sent under one term and, when forwarded, in one
     * stream and over one priority of one link. */
    struct list_node parked;
    struct list_node inflight;
    uint64_t retry_at_ms;
    uint64_t expire_at_ms;      /* no operation of this shard is late before */
    uint64_t window_bytes;      /* of writes in flight ... */
    unsigned window_ops;        /* ... and their number */
    struct recent_use projects; /* by clients of any node, as far as this one sees */
    struct route_costs costs;

    /* Forwarding. */
    uint64_t stream;
    bool stream_broken; /* something of it waits again: the next one begins when it is settled */
    enum peer_priority priority;
    uint64_t answered;   /* largest sequence of the stream that the leader has taken */
    uint64_t last_large; /* sequence of the newest operation that needs the bulk priority */
    uint64_t fences;     /* sent so far */
    uint64_t fence_sent_ms;
    uint64_t fence_passed;    /* the newest one that the leader has said to be applied */
    uint64_t recall_after_ms; /* see router_recall.c */

    /* Leading: what the next flush proposes, and reads. */
    struct buffer batch;
    unsigned batch_commands;
    uint64_t gather_until_ms; /* at the latest */
    uint64_t hold_until_ms;   /* see router_hold() */
    struct route_batches gathered;
    uint64_t uncommitted_bytes;
    struct list_node reading;   /* OP_READING: wait for their round and index */
    struct list_node executing; /* in a read job */
    unsigned read_jobs;         /* of those that wait in `reading` */
    struct route_deferred deferred;
    uint64_t led; /* see router_led() */

    /* Reads that this node's replica answers, whoever leads. */
    struct list_node local; /* wait for their index or for the job before */
    bool local_job;         /* one is under way; never two, so that reads take effect in order */
    uint64_t fresh_ms;      /* the replica held all that was committed then; 0: not known */
    uint64_t fresh_time_ms; /* such a moment in cluster time; 0: not known */
    struct route_far_reads far_reads;
    uint64_t shown;            /* the newest entry that a session read has seen, ... */
    uint64_t floor;            /* ... as of when another replica began to answer them */
    struct group_contact mark; /* a later time, to count once its index is applied; 0: none */
    struct {
        uint64_t node;
        uint64_t boot;
        uint64_t stream;
    } refused[LIMIT_NODES];
    unsigned n_refused;

    /* Scripts that this leader has taken. */
    struct list_node scripts; /* for router_take_script() */
    uint64_t tickets;         /* given out */
    uint64_t valid_from;      /* tickets before this one are void ... */
    struct {
        uint64_t node;
        uint64_t valid_from; /* ... or for scripts of that node before this one */
    } fenced[LIMIT_NODES];
    unsigned n_fenced;
    struct buffer lost;          /* origins for router_take_lost() */
    struct log_position applied; /* the last entry whose results have come */
};

struct router {
    struct router_options options;
    struct route *routes;
    struct op **slots; /* by sequence modulo ROUTER_SLOTS */
    uint64_t next_sequence;
    unsigned remote_reads;
    struct outcomes *outcomes;
    struct router_stats stats;
    struct buffer header; /* Forwarded operations and their replies are encoded here. */

    struct commit_delay commit_delay;
    unsigned round_shard; /* The previous round counts as committed once this shard ... */
    uint64_t round_index; /* ... has committed this entry. */

    struct shard_set gathering;    /* may have commands that were not proposed yet */
    struct shard_set ticking;      /* all but those that are far and without operations */
    struct shard_set with_scripts; /* may have some for router_take_script() */
    struct shard_set with_lost;    /* ... and for router_take_lost() */
    struct recent_use shards;      /* by clients of any node, as far as this one sees */
    struct list_node ops;          /* of this node's clients, all that are under way */
    uint64_t arrivals;
    struct list_node gate;     /* OP_MOVING, by their arrival */
    struct shard_set gated;    /* new ones for these go there too */
    struct list_node finished; /* operations with their result, see router_hand_out() */
};

/* Each shard has two routes; those for scripts stand behind all others. */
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

/* Nodes of the release before know no scripts. A new cluster is past that in a moment. */
static inline bool router_knows_scripts(const struct route *route) {
    return route->place.is_far || route->shard->state.level >= MACHINE_LEVEL_2;
}

/* Who leads, and in which term, as far as this node knows. */
static inline uint64_t route_leader(const struct route *route) {
    return route->place.is_far ? route->place.leader : group_leader(route->shard->group);
}
static inline uint64_t route_term(const struct route *route) {
    return route->place.is_far ? route->place.term : group_term(route->shard->group);
}
static inline uint64_t route_commit(const struct route *route) {
    return route->place.is_far ? route->place.commit : group_commit(route->shard->group);
}

/* router.c */
uint64_t router_now(const struct router *router);
/* Ends an operation with a result (or an error), which is moved out. */
void router_finish(struct router *router, struct op *op, struct result *result);
void router_fail(struct router *router, struct op *op, enum error_code code, const char *text);
/* The same of a write that may or may not have been carried out. */
void router_fail_uncertain(struct router *router, struct op *op);
/* Puts an operation that was on its way among the parked ones, by sequence. */
void router_park(struct route *route, struct op *op);
/* The operation of this node's clients with that sequence, NULL: it is over. */
struct op *router_find(const struct router *router, uint64_t sequence);
void router_drain(struct route *route);
bool router_leads(const struct route *route);
/* Gives the operation the next sequence whose slot is free. */
void router_number(struct router *router, struct op *op);
bool router_send(struct route *route, uint64_t to, enum peer_priority priority,
                 const struct forward *forward);

/* On its way to op->shard, for the first time or anew. */
void router_set_out(struct router *router, struct op *op);

/* router_moves.c */
/* A new operation gets its shard. True: it waits at the gate. */
bool moves_hold(struct router *router, struct op *op);
/* One that is on no way any more has this result. True: it waits at the gate instead. */
bool moves_take(struct router *router, struct op *op, const struct result *result);
/* Lets go what need not wait any more. */
void moves_go_on(struct router *router);
void moves_close(struct router *router);

/* router_settle.c */
/* Sends a fence behind operations that have no answer. */
void fence_if_needed(struct route *route, uint64_t now_ms);
/* The log has this result of a write of this node's clients; it is moved out. */
void router_settle_write(struct route *route, struct job_result *result);
/* The fence of this number has passed. */
void router_settle_fence(struct route *route, uint64_t fence);
/* Everything up to an entry of `term` was seen. */
void router_settle_terms(struct route *route, uint64_t term);

/* router_recall.c */
/* Asks the leader what became of the writes in flight, when the log has decided that. */
void recall_if_needed(struct route *route, uint64_t now_ms);
/* A RECALL or RECALLED message. False: malformed. */
bool recall_receive(struct router *router, uint64_t from, const struct peer_message *message);

/* router_far.c */
/* Sends the reads that wait in route->local to another node's replica. */
void far_send_reads(struct route *route);
void far_on_reply(struct route *route, struct op *op, struct forward_reply *reply);
/* What was sent waits in route->local again. */
void far_take_back(struct route *route);
/* Looks for another replica when this one is silent. */
void far_tick(struct route *route, uint64_t now_ms);

/* Returns true if the read was withdrawn, and has now been finished without being executed. */
static inline bool router_skip_withdrawn(struct router *router, struct op *op) {
    if (op->is_withdrawn) {
        router_fail(router, op, ERROR_BUSY, "the read was withdrawn");
    }
    return op->is_withdrawn;
}

/* router_late.c */
/* Answers what is late. */
void router_expire(struct route *route, uint64_t now_ms);

/* router_window.c */
/* Clients of any node use the shard, and the project in it. */
void router_note_use(struct router *router, unsigned shard, uint64_t now_ms);
void router_note_project(struct route *route, uint64_t project, uint64_t now_ms);
/* What stands for a project in op.project. */
uint64_t router_project(const struct router *router, struct slice project);
/* Learns from a write that this node's replica has applied. */
void router_note_cost(struct route *route, const struct job_result *result);
/* Sets op->extra_bytes. The operation must not be in the window. */
void router_weigh(const struct route *route, struct op *op);
/* Whether the operation may go on its way beside the writes under way. */
bool router_window_takes(const struct route *route, const struct op *op);
/* A write goes on its way: proposed or forwarded. */
void router_enter_window(struct route *route, struct op *op);
/* It is no longer under way, if it was. */
void router_leave_window(struct route *route, struct op *op);

/* router_lead.c */
enum lead_answer { LEAD_TAKEN, LEAD_LATER, LEAD_ANSWERED };
/* A local operation at its shard's leader, which is this node. LEAD_ANSWERED: it is done. */
enum lead_answer lead_submit(struct route *route, struct op *op);
void lead_receive(struct route *route, uint64_t from, const struct forward *forward);
/* A read of another node, which is answered there when it is finished; NULL: it was refused. */
struct op *lead_take_read(struct route *route, uint64_t from, const struct forward *forward);
/* Returns until when the open batch waits for more writes. `delay_until_ms` is the end of the
 * node's commit delay, or 0. */
uint64_t lead_gathers_until_ms(const struct route *route, uint64_t delay_until_ms);
/* False when what was gathered could not be proposed: it is parked or refused. */
bool lead_flush(struct route *route);
/* This node does not lead (or is not ready): nothing gathered can be proposed, no read be run. */
void lead_abandon(struct route *route);
void lead_run_reads(struct route *route);
/* Gives up a read that was accepted in an earlier leadership, so that its gateway resends it. */
void lead_return_read(struct route *route, struct op *op);
void lead_on_applied(struct route *route, const struct job *job, uint64_t index);
/* Reads that the state machine has not answered by `now_ms` are answered with an error. */
void lead_expire_executing(struct route *route, uint64_t now_ms);
/* Sends the result of another node's command to it. */
void lead_reply(struct route *route, const struct job_result *result);
/* The same of one that was not carried out, or had no effect: true of this attempt alone. */
void lead_reply_without_effect(struct route *route, uint64_t node, const struct forward *forward,
                               const struct result *result);
/* Whether there is no space for what scripts did; then fills the result. */
bool lead_refuses_script(const struct route *route, struct result *result);
/* Proposes a finished batch of its own, beside what is gathered. */
bool lead_propose(struct route *route, struct payload *batch, uint64_t *index);

/* router_scripts.c */
/* A script has come to this leader, from a client of its own or as `forward` says. */
void lead_take_script(struct route *route, struct command_origin origin,
                      const struct forward *forward);
/* Scripts of `node` that came so far are void: it sends them again. */
void lead_fence_scripts(struct route *route, uint64_t node);
/* All are: this node leads no longer. */
void lead_drop_scripts(struct route *route);
void lead_note_lost(struct route *route, struct command_origin origin);

/* router_local.c */
/* A read for this node's replica; it may be answered at once. */
void local_submit(struct route *route, struct op *op);
/* The same of a node that has none. */
void local_receive(struct route *route, uint64_t from, const struct forward *forward);
void local_run(struct route *route);
/* The route has become far, or is so no more. */
void local_on_moved(struct route *route);
/* A read saw a state of this age: false when that is too old, and it was refused. */
bool local_check_age(struct route *route, struct op *op, uint64_t age_ms);
/* Answers a read with what a replica has found behind the entry `index`. */
void local_finish(struct route *route, struct op *op, uint64_t index, struct result *result);
/* Notes how fresh the replica is. After each apply and about every 20 ms. */
void local_note_fresh(struct route *route);
/* Reads whose index was not reached by their deadline. */
void local_expire(struct route *route, uint64_t now_ms);
/* What waits is answered: this node stops. */
void local_close(struct route *route);

/* router_deferred.c */

/* Takes a linearizable read that has been executed, if its result must not be used. */
bool deferred_take(struct route *route, struct op *op, const struct job *job,
                   const struct job_read *read);
/* Returns the bit, below 64 * ROUTER_STREAM_WORDS, of the reads that must stay in order with `op`.
 */
unsigned deferred_stream_of(const struct op *op);
/* Returns the reads to route->reading once the clock has advanced. While the result is false, no
 * read may start. */
bool deferred_resume(struct route *route);
/* Returns them at once. */
void deferred_release(struct route *route);
