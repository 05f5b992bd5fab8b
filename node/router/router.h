/* Routes operations to the leader of their shard, and determines their outcome.
 *
 * Each operation completes exactly once: with its result, with -NOLEADER or -BUSY if it certainly
 * had no effect, or with -UNCERTAIN if the outcome is unknown. It is never applied twice. A
 * client's writes to one project take effect in order of submission, and a read with
 * `after_writes` sees the writes before it. Reads that are in flight together are concurrent.
 * Projects take turns when a shard is overloaded (project_queue.h), and costly pipelines are
 * slowed down (resend.c).
 *
 * A gateway can determine the outcome of a write even if the leader fails. The write carries (node,
 * boot, sequence) into the log, so the gateway recognizes it when its own replica applies it. The
 * write was sent only to the leader of term T. Once the gateway has applied an entry of a later
 * term, no further entry of term T can commit, so it resends the writes that it has not seen. If
 * the leader survives, but the link breaks or replies are lost, a fence that follows the writes
 * serves the same purpose. docs/replication.md has the full argument.
 *
 * A shard is "remote" if the gateway has no usable replica of it. The gateway then asks the leader
 * for the outcomes (router_recall.c), and sends all reads to other nodes (router_remote.c). After a
 * split, operations follow their project to the new shard (router_moves.c).
 *
 * The router does no I/O of its own. Event loop only. */
#pragma once

#include "node/process/memory_ceiling.h"
#include "node/process/memory_ledger.h"
#include "node/process/queue_limits.h"
#include "node/replica/shard.h"
#include "node/router/op.h"
#include "raft/transport/peers.h"

enum { ROUTER_INFLIGHT_OPS_MAX = 1 << 16 }; /* the limit for local clients' operations in flight */

struct router_port {
    void *data;
    uint64_t (*now_ms)(void *data);
    bool (*send)(void *data, uint64_t to, enum peer_priority priority,
                 const struct peer_message *message);
    /* Sends a message to all nodes that support the feature level. */
    void (*broadcast)(void *data, unsigned level, uint8_t type, struct slice header);
    /* Epoch of the outgoing link, 0 while it is down. */
    uint64_t (*link_epoch)(void *data, uint64_t node);
    /* Whether the disk is nearly full. Deletions are still accepted then. */
    bool (*disk_is_low)(void *data, unsigned shard);
    /* Returns the memory pressure, under which forwarded operations are refused. */
    enum memory_level (*memory)(void *data);
    /* Whether a write is accepted despite MEMORY_NO_WRITES, because other projects have caused the
     * pressure. May be NULL. */
    bool (*is_spared)(void *data, struct slice project, size_t size);
    /* Bytes that wait to be sent to a peer. */
    uint64_t (*queued_bytes)(void *data, uint64_t node, enum peer_traffic traffic);
    /* Reports a split that the router has learned of from an operation's result. */
    void (*on_split)(void *data, unsigned child, uint64_t index);
    /* Reports a project's extra work for its usage. */
    void (*on_work)(void *data, struct slice project, uint64_t index, uint64_t units);
};

struct router_options {
    uint64_t self;
    uint64_t boot;     /* never used before by a process with this node id */
    unsigned n_shards; /* grows by router_add_shard() */
    struct shard *shards;
    const struct slot_map *slots;
    unsigned request_timeout_ms;
    uint64_t inflight_bytes_max; /* of all operations of this node's clients */
    /* Limits the writes in flight to a shard while several shards or projects are active. */
    uint64_t window_bytes;
    uint64_t default_quota;
    uint64_t large_result_bytes; /* see outcomes_cache_large() */
    struct memory_charger charger;
    struct router_port port;
};

struct router *router_new(const struct router_options *options);
/* Fails the remaining operations with -UNCERTAIN or -NOLEADER. */
void router_free(struct router *router);

/* Call this after a shard has been added to options.slots and initialized in options.shards. */
void router_add_shard(struct router *router);

/* Handles an event of the local replica, and takes the results from the event's job. */
void router_on_shard_event(struct router *router, unsigned shard, const struct shard_event *event);

/* Where to reach a shard. */
struct router_location {
    bool is_remote;  /* If this is false, only `replicas` is used. */
    uint64_t leader; /* 0 if unknown */
    uint64_t term;
    uint64_t commit;                 /* an index that is known to be committed */
    uint64_t replicas[LIMIT_VOTERS]; /* on other nodes, nearest first */
    unsigned n_replicas;
};
void router_set_location(struct router *router, unsigned shard,
                         const struct router_location *location);
/* Returns the first connected replica after the `skip` nearest ones, wrapping around, or 0. */
uint64_t router_nearest_replica(const struct router *router, unsigned shard, unsigned skip);
/* Whether this node is asking the leader for the outcome of writes. */
bool router_is_recalling(const struct router *router, unsigned shard);
/* Call this when the local replica is removed. */
void router_on_replica_removed(struct router *router, unsigned shard);
/* Returns the number of operations that this process has accepted as the shard's leader. */
uint64_t router_leader_ops(const struct router *router, unsigned shard);
/* Whether this node leads the shard, and has recently throttled a project. */
bool router_is_contended(const struct router *router, unsigned shard);

/* Call this when the link to a peer goes up or down. */
void router_on_link(struct router *router, uint64_t node, bool up);
/* Handles a message of forward.h, and borrows its attachments. Returns false if it is malformed. */
bool router_receive(struct router *router, uint64_t from, const struct peer_message *message);

/* Runs the callbacks of finished operations, which may submit new ones. Apart from router_free(),
 * no other function runs them. */
void router_deliver_results(struct router *router);
/* Proposes the batches that are due. Call this and router_deliver_results() at the end of each loop
 * iteration. Returns the deadline for the next call. */
uint64_t router_flush(struct router *router, uint64_t now_ms);
/* Handles timeouts and retries. Call this about every 20 ms. */
void router_tick(struct router *router, uint64_t now_ms);

struct router_stats {
    uint64_t inflight; /* the current number of operations */
    uint64_t inflight_bytes;
    uint64_t forwarded;
    uint64_t resent; /* sent again because an attempt had no effect */
    uint64_t uncertain;
    uint64_t busy;    /* refused because of max_memory_inflight or ROUTER_INFLIGHT_OPS_MAX */
    uint64_t pressed; /* forwarded to this node, and refused for lack of memory */
    uint64_t uncommitted_bytes; /* of entries that this node proposed as a leader */
};
struct router_stats router_stats(const struct router *router);
/* Returns the memory of the reads and results that this node keeps for other gateways, except
 * those that are charged to projects. */
uint64_t router_result_bytes(const struct router *router);
/* Returns the sampled time of clients' operations for each wait_reason. */
const uint64_t *router_waited_ms(const struct router *router);
/* Returns the latest monotonic time at which the local replica was up to date, or 0 if that is
 * unknown. */
uint64_t router_fresh_ms(const struct router *router, unsigned shard);
/* These return the latest such moment whose cluster time is known, in that time and in local time.
 */
uint64_t router_fresh_time_ms(const struct router *router, unsigned shard);
uint64_t router_fresh_time_at_ms(const struct router *router, unsigned shard);

/* Whether the local replica has a state to read. It has none before the node has joined the
 * cluster, or while it installs a snapshot. */
bool router_replica_is_readable(const struct router *router, unsigned shard);
/* The -STALE message for reads and subscriptions while the replica is not readable. */
#define ROUTER_NOT_READABLE                                                                        \
    "this replica has not started or is being replaced by a snapshot; try another node"

/* Whether the shard's feature level supports scripts. The leader runs scripts asynchronously in a
 * sandbox. It proposes their effects under the IDs of the original operations, so their outcome is
 * determined like that of any write. */
bool router_supports_scripts(const struct router *router, unsigned shard);
/* Returns the feature level of the shard, or that of shard 0 if the shard is remote. */
unsigned router_level(const struct router *router, unsigned shard);
/* Returns the state of the local replica, or NULL if the shard is remote. */
const struct machine_state *router_local_state(const struct router *router, unsigned shard);
/* Returns the cluster time of the shard, or that of shard 0 if the shard is remote. */
uint64_t router_time_ms(const struct router *router, unsigned shard);
struct router_script {
    struct gateway_request_id request_id;
    unsigned shard;
    uint64_t ticket;       /* see router_wants_script() */
    uint64_t term, series; /* identify the attempt of a forwarded script */
    struct buffer command; /* encoded; owned by the caller of router_take_script() */
};
/* Takes the next script in order of arrival, or returns false. */
bool router_take_script(struct router *router, struct router_script *script);
/* Returns false if the script must no longer be proposed, because this node has lost the leadership
 * or the gateway will resend it. Such a script needs no reply. */
bool router_wants_script(const struct router *router, const struct router_script *script);
/* Tells the script's gateway to keep waiting, which restarts its timeout. */
void router_renew_script(struct router *router, const struct router_script *script);
/* Sets op.run.script_cpu_ms at the script's gateway. Needs feature level 6. */
void router_report_script_time(struct router *router, const struct router_script *script,
                               uint32_t cpu_ms);
/* Returns false if the project's scripts that write must not start yet. Ask again on each tick. */
bool router_take_script_turn(struct router *router, unsigned shard, struct slice project);
/* How often scripts and holds must be renewed. */
uint64_t router_renewal_ms(const struct router *router);
/* Whether the shard is working on a long request, during which no timeout advances. */
bool router_runs_long_request(const struct router *router, unsigned shard);
/* Returns true, and stores the error in `result`, if there is no disk space for a script's effects.
 * A nearly full disk refuses only those that enlarge the state. */
bool router_refuses_script(const struct router *router, unsigned shard, bool grows,
                           struct result *result);
/* Whether the node is so short of memory that it would refuse the project a write of this size. */
bool router_lacks_memory_for_script(const struct router *router, struct slice project, size_t size);
/* Returns the counter of the bytes that scripts have added on a nearly full disk. The caller
 * maintains it, and the router clears it when this node's leadership ends. */
int64_t *router_script_reserve_used(struct router *router, unsigned shard);
/* Proposes a batch of SCRIPT commands and sets *index. Returns false if that is not possible
 * now. See shard_propose() for `time_ms`. */
bool router_propose_scripts(struct router *router, unsigned shard, struct payload *batch,
                            uint64_t time_ms, uint64_t *index);
/* The caller allocates a hold with zeros, and uses only its first three fields. */
struct router_hold {
    struct route *route; /* NULL unless the hold is in force */
    uint64_t index;      /* No later entry has a write that the hold covers. */
    /* The caller may set this. It runs before other entries are proposed, and may call
     * router_propose_scripts() with an explicit time. */
    void (*before_proposal)(struct router_hold *hold);

    struct list_node link;
    struct slice project;
    uint64_t until_ms;
    uint64_t bytes;
    struct list_node ops;
    struct list_node forwards;
    struct buffer eviction; /* the latest EVICT, or empty */
};
/* Queues the project's writes at this leader, so that its scripts cannot conflict with them. The
 * name must outlive the hold. The router may refuse the hold, or end it at any time. */
void router_hold(struct router *router, unsigned shard, struct slice project,
                 struct router_hold *hold);
/* Restarts the time limit of a hold that is in force, and the timeouts of its operations. */
void router_renew_hold(struct router_hold *hold);
/* Ends the hold if it is in force, and proposes the queued writes. */
void router_release_hold(struct router_hold *hold);
/* Takes the next script whose entry was applied without effect (RESULT_SCRIPT_CONFLICT), or returns
 * false. */
bool router_take_lost_script(struct router *router, struct gateway_request_id *request_id);
/* The last entry that this node knows to be committed. */
uint64_t router_committed(const struct router *router, unsigned shard);
/* Returns the last index whose results the router has processed, including RESULT_SCRIPT_CONFLICT.
 */
uint64_t router_applied(const struct router *router, unsigned shard);
/* Replies to a script that had no effect, if router_wants_script() still holds. The caller frees
 * the result. */
void router_answer_script(struct router *router, const struct router_script *script,
                          struct result *result);
