/* Routes operations to the leader of their shard and settles their outcome.
 *
 * Each operation is answered exactly once: with its result; with -NOLEADER or -BUSY when it
 * certainly was not carried out; with -UNCERTAIN when nobody can tell. It is never carried out
 * twice. Two writes of one node to one project take effect in the order in which they came, and a
 * read with `after_writes` sees those before it; reads under way together are concurrent. Projects
 * that send more than their shard takes do so by turns, see node/router/fair_queue.h.
 *
 * How the outcome of a write is known although the leader died: a write carries (node, boot,
 * sequence) into the log. The node that took it from the client applies the log as well, and sees
 * it pass. It was sent to a leader of term T and no other; once an entry of a later term is applied
 * here, no entry of term T can be committed any more, so a write that has not passed by then never
 * will, and is sent again. When the link to a living leader broke, or its answers were lost, a
 * fence sent behind the writes plays that part. docs/replication.md has the argument in full.
 *
 * A node without a replica of the shard, which is *far* from it, asks the leader for what it would
 * have seen in the log (router_recall.c), and has other nodes answer all reads (router_far.c).
 *
 * Operations of a project that a split has moved go on to the new shard: router_moves.c.
 *
 * No I/O of its own. Threads: loop thread only. */
#pragma once

#include "node/process/memory_ceiling.h"
#include "node/replica/shard.h"
#include "node/router/op.h"
#include "raft/transport/peers.h"

enum { ROUTER_SLOTS = 1 << 16 }; /* operations of this node's clients under way */

struct router_port {
    void *data;
    uint64_t (*now_ms)(void *data);
    bool (*send)(void *data, uint64_t to, enum peer_priority priority,
                 const struct peer_message *message);
    /* Epoch of the outgoing link, 0 while it is down. */
    uint64_t (*link_epoch)(void *data, uint64_t node);
    /* Disk nearly full: deletes still pass. */
    bool (*disk_is_low)(void *data, unsigned shard);
    /* How near memory is to its ceiling: what other nodes forward is refused then. */
    enum memory_level (*memory)(void *data);
    /* Bytes that wait to be sent to a peer. */
    uint64_t (*queued_bytes)(void *data, uint64_t node);
    /* A shard has said that this split has happened. */
    void (*on_split)(void *data, unsigned child, uint64_t index);
};

struct router_options {
    uint64_t self;
    uint64_t boot;     /* never used before by a process with this node id */
    unsigned n_shards; /* grows by router_add_shard() */
    struct shard *shards;
    const struct slot_map *slots;
    unsigned request_timeout_ms;
    uint64_t inflight_bytes_max; /* of all operations of this node's clients */
    /* Writes under way to a shard while others, or several projects of it, are in use. */
    uint64_t window_bytes;
    uint64_t default_quota;
    struct router_port port;
};

struct router *router_new(const struct router_options *options);
/* Answers what is left with -UNCERTAIN or -NOLEADER, then frees. */
void router_free(struct router *router);

/* options.slots has one more, which options.shards is ready for. */
void router_add_shard(struct router *router);

/* What happened to a shard. Moves results out of the event's job. */
void router_on_shard(struct router *router, unsigned shard, const struct shard_event *event);

/* Where a shard is whose log this node does not get. */
struct router_place {
    bool is_far;     /* false: it does; the rest counts for nothing but `replicas` */
    uint64_t leader; /* 0: not known */
    uint64_t term;
    uint64_t commit;                 /* an entry that is committed */
    uint64_t replicas[LIMIT_VOTERS]; /* other nodes that have one, the nearest first */
    unsigned n_replicas;
};
void router_locate(struct router *router, unsigned shard, const struct router_place *place);
/* The first of these replicas with a link behind the `skip` nearest ones, round again; 0: none. */
uint64_t router_replica(const struct router *router, unsigned shard, unsigned skip);
/* Whether this node is asking the leader for the outcome of writes. */
bool router_is_recalling(const struct router *router, unsigned shard);
/* This node's replica is emptied. */
void router_on_vacated(struct router *router, unsigned shard);
/* Operations that this node has taken as the shard's leader, since the start. */
uint64_t router_led(const struct router *router, unsigned shard);

/* From the links. */
void router_on_link(struct router *router, uint64_t node, bool up);
/* A message of forward.h; does not take over attachments. False when malformed. */
bool router_receive(struct router *router, uint64_t from, const struct peer_message *message);

/* Gives finished operations back to their clients, who may submit the next ones. The router calls
 * nobody back otherwise. */
void router_hand_out(struct router *router);
/* Proposes what was gathered, or goes on gathering. Both are called at the end of each loop
 * iteration. Returns when the next call is due at the latest. */
uint64_t router_flush(struct router *router, uint64_t now_ms);
/* Time passed: deadlines and retries. About every 20 ms. */
void router_tick(struct router *router, uint64_t now_ms);

struct router_stats {
    uint64_t inflight; /* operations under way */
    uint64_t inflight_bytes;
    uint64_t forwarded; /* since start */
    uint64_t resent;    /* since start: outcome known, sent again */
    uint64_t uncertain; /* since start */
    uint64_t busy;      /* since start: refused for max_memory_inflight or for their number */
    uint64_t pressed;   /* since start: of other nodes, refused for lack of memory here */
    uint64_t uncommitted_bytes; /* of entries that this node proposed as a leader */
};
struct router_stats router_stats(const struct router *router);
/* Monotonic time at which this node's replica of the shard held all that was committed; 0: not
 * known. */
uint64_t router_fresh_ms(const struct router *router, unsigned shard);
/* The same in the shard's cluster time. */
uint64_t router_fresh_time_ms(const struct router *router, unsigned shard);

/* This node's replica of the shard has a state to read: not so before the node was added to its
 * cluster, nor while a snapshot is taking its place. */
bool router_replica_is_whole(const struct router *router, unsigned shard);
/* What reads of this replica, and who would follow it, are told (-STALE) when it has not. */
#define ROUTER_NOT_WHOLE                                                                           \
    "this replica has not started or is being replaced by a snapshot; try another node"

/* Scripts: clients' EVAL commands at their shard's leader. It runs them elsewhere, which takes as
 * long as it takes, and proposes what they did, as the same operations: so their outcome is settled
 * as that of any write. */
bool router_has_scripts(const struct router *router, unsigned shard);
/* Cluster time: of the shard, or where that is far, of shard 0. */
uint64_t router_time_ms(const struct router *router, unsigned shard);
struct router_script {
    struct command_origin origin;
    unsigned shard;
    uint64_t ticket;       /* see router_wants_script() */
    uint64_t term, stream; /* of the attempt, when it is another node's */
    struct buffer command; /* encoded; owned by who took it */
};
/* The next one that has come, in the order in which they came; false: none. */
bool router_take_script(struct router *router, struct router_script *script);
/* False: it must not be proposed any more. This node leads no longer, or the script's origin will
 * send it again. Nobody waits for an answer. */
bool router_wants_script(const struct router *router, const struct router_script *script);
/* Space may have run out while scripts ran: true when nothing more is to be written, with what
 * their clients are told. */
bool router_refuses_scripts(const struct router *router, unsigned shard, struct result *result);
/* Proposes a batch of SCRIPT commands as the entry *index. False: not now. */
bool router_propose_scripts(struct router *router, unsigned shard, struct payload *batch,
                            uint64_t *index);
/* Until then this leader's other writes to the shard gather, rather than go into the log; 0: no
 * more. For scripts whose keys change again and again before they are done. */
void router_hold(struct router *router, unsigned shard, uint64_t until_ms);
/* Nothing is under way to the shard's state machine. */
bool router_is_quiet(const struct router *router, unsigned shard);
/* The next script whose entry was applied without effect (RESULT_LOST); false: none. */
bool router_take_lost(struct router *router, struct command_origin *origin);
/* The last entry that this node knows to be committed. */
uint64_t router_committed(const struct router *router, unsigned shard);
/* The last entry whose results have come, those of lost scripts included. */
uint64_t router_applied(const struct router *router, unsigned shard);
/* Answers a script that had no effect, unless it is not wanted any more. The caller frees what is
 * left of the result. */
void router_answer_script(struct router *router, const struct router_script *script,
                          struct result *result);
