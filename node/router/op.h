/* One operation of a client on its way through the node: made by the RESP front end, routed to the
 * shard's leader, answered exactly once. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/list.h"
#include "base/payload.h"
#include "node/machine/codec/command.h"

struct op;
struct job_read;

/* Called exactly once per submitted op, by router_hand_out(). The callee may move the result's data
 * out and owns the op again. */
typedef void (*op_done)(struct op *op, struct result *result);

enum op_state {
    OP_NEW,
    OP_PARKED,    /* waits for its turn, for a leader, or for earlier operations to be settled */
    OP_BATCHED,   /* write: in the batch that this leader proposes next */
    OP_PROPOSED,  /* write: in a log entry of this leader */
    OP_FORWARDED, /* sent to the leader */
    OP_READING,   /* read: waits for the leadership check or for the state machine */
    OP_ANSWERED,  /* read: by another node's replica; waits for its client's earlier ones */
    OP_MOVING     /* waits at the gate of a shard that came from a split: router_moves.c */
};

/* Where a read may be answered; see docs/guarantees.md. */
enum read_level {
    READ_LINEARIZABLE, /* by the leader, never stale */
    READ_SESSION,      /* by this node's replica, once it has applied `min_index` */
    READ_EVENTUAL      /* by this node's replica at once */
};

struct op {
    /* Filled by the front end. */
    struct buffer command; /* encoded, see node/machine/codec/command.h; freed by the op's owner */
    /* Large writes: the payload in which the command lies, and which is sent or proposed itself. */
    struct payload *holder;
    unsigned shard; /* the router makes it the one that has the project by now, ... */
    bool stays;     /* ... unless this is set: then ERROR_ELSEWHERE is a result */
    bool is_write;
    /* Read only: must see every earlier write of this node to the shard, although those are not yet
     * acknowledged (a pipelined GET behind a SET). */
    bool after_writes;
    /* Reads only. */
    enum read_level level;
    uint64_t min_index;    /* READ_SESSION: the least log index that must be applied */
    uint64_t max_stale_ms; /* READ_EVENTUAL: 0: any age will do */
    /* Reads only. The owner sets this at any time once it has no use for the result. The router
     * may then fail the read instead of executing it. */
    bool is_withdrawn;
    bool needs_feed; /* waits until this node has the shard's change feed */
    uint64_t client; /* tells the ops of a client from others' */
    op_done done;
    void *data;

    /* Set by the router before `done`: log index of the write's entry, or up to which the read saw
     * the log; 0: not known. */
    uint64_t seen_index;

    /* Kept by the router. */
    struct list_node link;
    struct list_node among_all;
    uint64_t arrival; /* counts those that were submitted */
    bool is_astray;   /* OP_MOVING: its shard has refused it */
    bool is_script;   /* write: an EVAL, which the leader runs before it proposes anything */
    enum op_state state;
    uint64_t sequence;    /* 0: not on its way yet */
    uint64_t project;     /* stands for the project of its command */
    uint64_t bytes;       /* counted for it while it is under way */
    uint64_t extra_bytes; /* write: the expected work of applying it, in bytes of the window */
    bool in_window;       /* write: one of those that its route has sent on their way */
    uint64_t term;        /* in which it was proposed or forwarded */
    uint64_t link_epoch;  /* of the peer link it was forwarded over */
    uint64_t stream;      /* in which it was forwarded; no two attempts share one */
    uint64_t fence;       /* newest fence that was sent before it was forwarded */
    uint64_t sent_ms;     /* when it was forwarded */
    uint64_t index;       /* OP_READING: log index that must be applied first; a write's entry
                           * stands behind this one */
    uint64_t age_ms;      /* READ_EVENTUAL: of the state that it saw */
    unsigned tries;       /* of a read at other nodes' replicas: those that came to nothing */
    uint64_t round;       /* OP_READING: leadership check to wait for */
    uint64_t read_at_ms;  /* OP_READING: cluster time of its first execution, or 0 */
    struct result result; /* once it is finished */
    struct job_read *job; /* OP_READING: its place in the job that reads, or NULL */
    bool is_remote;       /* a read forwarded by another node */
    bool outcome_lost;    /* a snapshot may have hidden its log entry */
    uint64_t deadline_ms; /* monotonic */
};

/* Makes room for a command of at most `size` bytes, which is then encoded into op->command. */
static inline void op_reserve_command(struct op *op, size_t size) {
    if (op->is_write && size >= PAYLOAD_LARGE) {
        buffer_free(&op->command);
        op->holder = payload_new(size);
        op->command = (struct buffer){.data = op->holder->data, .capacity = size};
    } else {
        buffer_reserve(&op->command, size);
    }
}

static inline void op_command_is_ready(struct op *op) {
    if (op->holder != NULL) {
        ASSERT(op->command.data == op->holder->data);
        op->holder->size = op->command.size;
    }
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

/* Takes the op until its `done`. */
void router_submit(struct router *router, struct op *op);
