/* A client operation. A session creates it, and the router delivers it to the shard and completes
 * it exactly once. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/checked.h"
#include "base/list.h"
#include "base/payload.h"
#include "node/machine/codec/command.h"
#include "protocol/wait_reason.h"
#include "raft/core/read_audit.h"

struct op;
struct job_read;

/* router_deliver_results() calls this exactly once per operation. The callback owns the operation
 * again, and may take the result's data. */
typedef void (*op_done)(struct op *op, struct result *result);

/* The results that a project's writes may add before op.must_wait is asked, besides the last one.
 */
enum { OP_GRANT_BYTES_MAX = 16 << 20 };

enum op_state {
    OP_NEW,       /* is being routed; this state never outlasts a call of the router */
    OP_QUEUED,    /* waits for its turn in its project's queue */
    OP_PARKED,    /* has its sequence number, and waits to be resent or for a script lock */
    OP_BATCHED,   /* write: in the batch that this leader proposes next */
    OP_PROPOSED,  /* write: in a log entry of this leader, or a script that it has accepted */
    OP_FORWARDED, /* sent to the leader or, for a session or eventual read, to a replica */
    OP_READING,   /* read: waits for the leadership check or for the state machine */
    OP_POSTPONED, /* waits in its project's queue for a later resend */
    OP_MOVING,    /* waits for the child of a split; see router_moves.c */
    OP_FINISHED   /* has its result, and waits for router_deliver_results() */
};

/* The life cycle of an operation. An x allows the move from the row's state to the column's, and
 * the comment names the list that holds op.link, which router_check() verifies. A parked operation
 * can receive a late result of an earlier attempt, which postpones, moves or finishes it.
 *
 * A linearizable read in OP_READING is in lead.confirming, lead.reading or lead.deferred.reads of
 * its route, and any other read is in local.reads. While a job has the read, it is in no list. */
static inline bool op_move_is_legal(enum op_state from, enum op_state to) {
    /* clang-format off */
    static const char *const moves[] = {
        /*                NE QU PA BA PR FO RE PO MO FI */
        [OP_NEW]       = ".  x  x  x  x  x  x  x  x  x", /* no list */
        [OP_QUEUED]    = ".  .  x  x  x  x  x  x  .  x", /* project_queue.ops */
        [OP_PARKED]    = ".  .  x  x  x  x  x  x  x  x", /* route.parked, router_hold.ops */
        [OP_BATCHED]   = ".  .  x  .  x  .  .  .  .  .", /* route.inflight */
        [OP_PROPOSED]  = ".  .  x  .  .  .  .  x  x  x", /* route.inflight */
        [OP_FORWARDED] = ".  .  x  .  .  .  x  x  x  x", /* route.inflight, remote_reads.sent */
        [OP_READING]   = ".  .  x  .  .  x  .  x  x  x", /* see above */
        [OP_POSTPONED] = ".  x  .  .  .  .  .  x  x  x", /* project_queue.ops */
        [OP_MOVING]    = "x  .  .  .  .  .  .  .  x  x", /* router.gate */
        [OP_FINISHED]  = ".  .  .  .  .  .  .  .  .  .", /* router.finished */
    };
    /* clang-format on */
    return moves[from][3 * to] == 'x';
}

/* Where a read may be answered; see docs/guarantees.md. */
enum read_level {
    READ_LINEARIZABLE, /* by the leader, never stale */
    READ_SESSION,      /* by this node's replica, once it has applied `min_index` */
    READ_EVENTUAL      /* by this node's replica at once */
};

/* The router's state from router_submit() until the result. */
struct op_submission {
    struct list_node link; /* in router.ops, or in router.forwarded if `is_forwarded` */
    uint64_t arrival;      /* increases in order of submission */
    uint64_t project;      /* see router_project_hash() */
    uint64_t bytes;        /* the size that is charged while the operation is in flight */
    /* This is another gateway's read. It has no arrival, project, bytes, sequence or queue. */
    bool is_forwarded;
    bool is_script;    /* has an EVAL, which the leader runs before it proposes anything */
    bool needs_permit; /* A shard has postponed it until the leader reserves the memory permit. */
};

struct op_read {
    struct job_read *job;  /* OP_READING: its entry in the running read job, or NULL */
    uint64_t round;        /* OP_READING, linearizable: the ReadIndex round that confirms it */
    uint64_t first_run_ms; /* OP_READING, linearizable: cluster time of its first run, or 0 */
    uint64_t age_ms;       /* OP_FINISHED, eventual: the age of the state that it saw */
    unsigned tries;        /* the failed attempts at remote replicas */
    bool has_large_reply;  /* If it is forwarded, it waits while its link is congested. */
};

/* These are valid while the write is in route.inflight. */
struct op_write {
    bool in_window;    /* false for scripts, and while a remote leader holds it behind one */
    bool outcome_lost; /* A snapshot may have hidden its log entry. */
};

/* The router's state for one shard. It starts from zero again if a split moves the operation. */
struct op_routing {
    enum op_state state;
    bool is_misrouted; /* OP_MOVING: op.shard has replied that the project has moved. */
    bool is_held;      /* The leader has accepted it, and others may overtake it there. */
    uint8_t held_for;  /* the wait_reason that the leader has last reported */
    /* An operation joins its queue when it is queued, postponed or held, or when that queue stops
     * being open. It remains a member until OP_MOVING or OP_FINISHED. */
    struct project_queue *queue;
    uint64_t rank; /* orders that queue */
    /* This is 0 in OP_QUEUED, OP_POSTPONED, OP_MOVING and OP_FINISHED. A session or eventual read
     * gets a number only if it is sent to another node. */
    uint64_t sequence;
    uint64_t term; /* in route.inflight: the term in which it was sent */

    /* These are valid in OP_FORWARDED. */
    uint64_t series;     /* No two attempts with the same sequence number share a series. */
    uint64_t link_epoch; /* of the link to the leader */
    uint64_t fence;      /* the newest fence that was sent before the operation */
    uint64_t sent_ms;    /* when it was sent, or last reported as held (also at the leader) */

    union { /* selected by op.is_write */
        struct op_read read;
        struct op_write write;
    };
};

/* The state that the owner and the router share for one submission. It starts from zero, and the
 * owner may read it from `done` on. */
struct op_run {
    uint64_t seen_index;    /* the write's entry, or the last one that the read saw; 0 if unknown */
    uint64_t index;         /* A read waits for this index, and a write's entry comes after it. */
    uint32_t script_cpu_ms; /* set when a long script has run */
    /* Reads only. The owner sets this at any time once it has no use for the result. The router
     * may then fail the read instead of executing it. */
    bool is_withdrawn;
};

struct op {
    /* The request, which the owner sets. */
    struct buffer command; /* encoded, see node/machine/codec/command.h; freed by the op's owner */
    /* The payload that holds a large write, so that it can be sent and proposed without a copy. */
    struct payload *holder;
    unsigned shard; /* The router updates this if a split has moved the project. */
    bool stays;     /* Prevents that update, so the result may be ERROR_ELSEWHERE. */
    bool is_write;
    bool may_use_reserve; /* a write of a project with `redeliver`; see lead_lacks_space() */
    /* The read must see this node's earlier, unacknowledged writes to the shard, as a pipelined GET
     * after a SET does. */
    bool after_writes;
    /* Reads only. */
    enum read_level level;
    uint64_t min_index;    /* READ_SESSION: the least log index that must be applied */
    uint64_t max_stale_ms; /* READ_EVENTUAL: the maximum age, or 0 for no limit */
    bool needs_feed;       /* waits until this node has the shard's change feed */
    uint64_t client;       /* identifies the connection */
    op_done done;
    /* Optional. Returns whether postponed operations must wait until earlier replies have been
     * read. The answer must be the same for all operations of a client. */
    bool (*must_wait)(const struct op *op);
    void *data;

    struct op_run run;
    struct main_wait wait; /* This accumulates over all runs. */

    /* These belong to the module that has the operation, which is usually the router. */
    struct list_node link;
    uint64_t deadline_ms; /* monotonic; see timeouts_deadline() */

    /* Private to the router. */
    struct op_submission submission;
    struct op_routing routing;
    struct result result;      /* valid in OP_FINISHED */
    struct read_arrival audit; /* OP_READING at the leader, in a checked build */
};

/* Whether this is a session or eventual read, which any replica can serve. */
static inline bool op_is_replica_read(const struct op *op) {
    return !op->is_write && op->level != READ_LINEARIZABLE;
}

/* Whether the move is legal, both by the table above and for this kind of operation. */
static inline bool op_may_enter(const struct op *op, enum op_state state) {
    if (!op_move_is_legal(op->routing.state, state)) {
        assert_note("illegal move of an operation: from, to", op->routing.state, state);
        return false;
    }
    switch (state) {
    case OP_QUEUED:
    case OP_PARKED:
    case OP_POSTPONED:
        return !op_is_replica_read(op);
    case OP_BATCHED:
    case OP_PROPOSED:
        return op->is_write;
    case OP_READING:
        return !op->is_write;
    default:
        return true;
    }
}

static inline void op_set_state(struct op *op, enum op_state state) {
    CHECKED_ASSERT(op_may_enter(op, state));
    op->routing.state = state;
}

static inline bool op_may_be_applied(const struct op *op) {
    return op->is_write && (op->routing.state == OP_PROPOSED || op->routing.state == OP_FORWARDED);
}

static inline bool op_is_in_job(const struct op *op) {
    return !op->is_write && op->routing.read.job != NULL;
}

/* Prepares a finished operation for another submission. */
static inline void op_reset(struct op *op) {
    op->run = (struct op_run){0};
}

static inline void op_free_command(struct op *op) {
    if (op->holder == NULL) {
        buffer_free(&op->command);
    }
    payload_unref(op->holder);
    op->holder = NULL;
    op->command = (struct buffer){0};
}

struct router;

/* The router owns the operation until it calls op->done. */
void router_submit(struct router *router, struct op *op);
