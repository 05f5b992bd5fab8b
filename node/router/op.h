/* A client operation. A session creates it, and the router delivers it to the shard and completes
 * it exactly once. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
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
    OP_NEW,
    OP_QUEUED,    /* waits for its turn in its project's queue */
    OP_PARKED,    /* has its sequence number, and waits to be resent or for a script lock */
    OP_BATCHED,   /* write: in the batch that this leader proposes next */
    OP_PROPOSED,  /* write: in a log entry of this leader */
    OP_FORWARDED, /* sent to the leader */
    OP_READING,   /* read: waits for the leadership check or for the state machine */
    OP_ANSWERED, /* read: has a remote replica's result, and waits for its client's earlier reads */
    OP_POSTPONED, /* waits in its project's queue for a later resend */
    OP_MOVING     /* waits for the child of a split; see router_moves.c */
};

/* Where a read may be answered; see docs/guarantees.md. */
enum read_level {
    READ_LINEARIZABLE, /* by the leader, never stale */
    READ_SESSION,      /* by this node's replica, once it has applied `min_index` */
    READ_EVENTUAL      /* by this node's replica at once */
};

struct op {
    /* Set by the owner. */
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
    /* Reads only. The owner sets this at any time once it has no use for the result. The router
     * may then fail the read instead of executing it. */
    bool is_withdrawn;
    bool needs_feed;        /* waits until this node has the shard's change feed */
    uint32_t script_cpu_ms; /* starts at 0, and is set when a long script has run */
    uint64_t client;        /* identifies the connection */
    op_done done;
    /* Optional. Returns whether postponed operations must wait until earlier replies have been
     * read. The answer must be the same for all operations of a client. */
    bool (*must_wait)(const struct op *op);
    void *data;

    /* The index of the write's entry, or the last index that the read saw, or 0 if that is unknown.
     * The router sets it before it calls `done`. */
    uint64_t seen_index;
    /* Also set by the router. A read waits for this index, and a write's entry comes after it. */
    uint64_t index;
    struct main_wait wait; /* starts at 0 */

    /* Private to the router. */
    struct list_node link;
    struct list_node all_link;
    struct project_queue *queue; /* NULL unless it has had to wait */
    uint64_t rank;               /* orders that queue */
    uint64_t arrival;            /* increases in order of submission */
    bool is_misrouted;           /* OP_MOVING: `shard` has replied that the project has moved */
    bool is_script;   /* write: has an EVAL, which the leader runs before it proposes anything */
    bool is_held;     /* The leader has accepted it, and others may overtake it there. */
    uint8_t held_for; /* the wait_reason that the leader has given */
    enum op_state state;
    uint64_t sequence;    /* 0 until the operation is first sent */
    uint64_t project;     /* see router_project_hash() */
    uint64_t bytes;       /* the size that is charged while the operation is in flight */
    bool in_window;       /* write: charged to its route's window */
    uint64_t term;        /* in which it was proposed or forwarded */
    uint64_t link_epoch;  /* of the peer link it was forwarded over */
    uint64_t series;      /* in which it was forwarded; no two attempts share one */
    uint64_t fence;       /* newest fence that was sent before it was forwarded */
    uint64_t sent_ms;     /* when it was forwarded, or last reported as held */
    uint64_t age_ms;      /* READ_EVENTUAL: the age of the state that the read saw */
    unsigned tries;       /* the failed attempts of a read at remote replicas */
    uint64_t round;       /* OP_READING: leadership check to wait for */
    uint64_t read_at_ms;  /* OP_READING: cluster time of its first execution, or 0 */
    struct result result; /* valid once the operation has finished */
    struct job_read *job; /* OP_READING: its entry in the running read job, or NULL */
    bool is_forwarded;    /* a read forwarded by another node */
    bool outcome_lost;    /* a snapshot may have hidden its log entry */
    bool is_large;        /* An attempt has shown that it must wait for memory. */
    uint64_t deadline_ms; /* monotonic; see timeouts_deadline() */

    struct read_arrival audit; /* OP_READING at the leader, in a checked build */
};

static inline bool op_may_be_applied(const struct op *op) {
    return op->is_write && (op->state == OP_PROPOSED || op->state == OP_FORWARDED);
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
