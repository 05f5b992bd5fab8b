/* The router's state for one shard. Only router_internal.h includes this. */
#pragma once

#include "node/router/client_set.h"
#include "node/router/forward.h"
#include "node/router/router.h"
#include "node/router/schedule/project_queue.h"

enum { ROUTER_BATCHES_MAX = 256 }; /* entries proposed at once */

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

/* The last user of a resource, and the last time at which a different one used it. */
struct recent_use {
    uint64_t who;
    uint64_t at_ms;
    uint64_t other_ms;
};

/* Reads that this gateway has sent to a remote replica: see router_remote.c. */
struct route_remote_reads {
    struct list_node sent; /* in order of arrival */
    unsigned n_answered;   /* how many of them are OP_ANSWERED */
    uint64_t source;       /* the node that they were sent to */
    uint64_t attempts;     /* gives each attempt a unique number */
    unsigned skip;         /* see router_nearest_replica() */
    uint64_t skip_until_ms;
    uint64_t send_after_ms;
};

/* See neighbors.c. */
struct route_neighbors {
    struct recent_use projects;
    uint64_t index, index_ms; /* an entry, and when it was the last one in the log */
    uint64_t tick_ms;
};

/* Linearizable reads that wait for the shard's clock: router_deferred.c. */
struct route_deferred {
    struct list_node reads;
    uint64_t until_ms; /* 0 if the reads have only paused */
    struct client_set clients;
};

/* See window.c. */
struct route_window {
    uint64_t bytes; /* the weight of the writes in flight */
    unsigned ops;   /* their number */
};

/* Gateways that keep asking for a turn, in order of arrival. */
enum { TURN_WAITERS_MAX = 16 };
struct turn_line {
    unsigned n;
    struct turn_waiter {
        uint64_t id;
        uint64_t asked_ms;
    } waiters[TURN_WAITERS_MAX];
};

/* See throttle.c. */
struct route_throttle {
    struct list_node projects; /* the projects with extra work */
    uint64_t contended_until_ms;
    struct turn_line large_writes;
};

/* This gateway's series of operations to the leader: see router_settle.c. */
struct route_forwarding {
    uint64_t series;
    bool is_broken; /* A new series begins once no operation is in flight. */
    enum peer_priority priority;
    uint64_t answered;           /* largest sequence of the series that the leader has taken */
    uint64_t last_bulk_sequence; /* sequence of the newest operation that needs the bulk priority */
    uint64_t fences;             /* sent so far */
    uint64_t fence_sent_ms;
    uint64_t last_applied_fence; /* the latest fence that the leader has reported as applied */
    uint64_t recall_after_ms;    /* see router_recall.c */
};

enum { ROUTER_GATEWAY_ROUNDS = 16 };

/* The leader's batches and reads: see router_lead.c. */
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
    uint64_t gateway_rounds[ROUTER_GATEWAY_ROUNDS];
    unsigned read_jobs; /* the number of running jobs with linearizable reads */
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
    } reserve;
};

/* Session and eventual reads: see router_local.c. */
struct route_local {
    struct list_node reads; /* reads that wait for their index or for the previous job */
    bool has_job;           /* A job is running. There is at most one, to keep reads in order. */
    uint64_t fresh_ms;      /* see router_fresh_ms() */
    uint64_t fresh_time_ms; /* see router_fresh_time_ms() */
    uint64_t seen_index;    /* the highest index that a session read has seen */
    uint64_t floor;         /* the index that a replica needs before it takes over session reads */
    struct group_contact pending_contact; /* becomes `fresh_ms` once its index is applied */
};

/* The scripts that this leader has taken: see router_scripts.c. */
struct route_scripts {
    struct list_node queue; /* for router_take_script() */
    uint64_t tickets;       /* the number of tickets issued */
    uint64_t valid_from;    /* Earlier tickets are invalid. */
    struct {
        uint64_t node;
        uint64_t valid_from; /* This gateway's earlier tickets are invalid. */
    } fenced[LIMIT_NODES];
    unsigned n_fenced;
    struct buffer lost; /* encoded command IDs for router_take_lost_script() */
};

/* One shard, as the router sees it. */
struct route {
    struct router *router;
    unsigned number;
    struct shard *shard;
    bool is_scripts; /* This is the shard's second route: see router_scripts.c. */
    struct router_location location;
    uint64_t created_ms; /* when this node learned of the split that created the shard */

    /* Local operations that are new or postponed, and so have no sequence number. */
    struct project_queues queues;
    bool awaits_link; /* They wait for the leader or the link, and not only for the window. */
    /* Parked operations are sorted by sequence number, and must be resent before any new one.
     * Those in flight are in order of sending, which can differ after a script lock. They were all
     * sent in the same term and, if forwarded, with the same series and link. */
    struct list_node parked;
    struct list_node inflight;
    uint64_t retry_at_ms;
    uint64_t working_ms; /* when the shard last reported work on a long request */
    unsigned long_steps; /* the last result of workers_long_steps() */
    struct route_window window;
    struct route_neighbors neighbors;
    struct route_throttle throttle;
    struct route_forwarding forwarding;
    struct route_lead lead;

    struct route_local local;
    struct route_remote_reads remote_reads;

    struct route_scripts scripts;
    struct log_position applied; /* the last entry whose results were processed */
};
