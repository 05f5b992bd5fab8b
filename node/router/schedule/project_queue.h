/* The operations that a gateway cannot send yet, in one queue per project and route.
 *
 * Queues take turns of about QUEUE_QUANTUM bytes. An operation therefore waits for the earlier ones
 * of its own project, but only for a few of each other project. The algorithm is deficit round
 * robin (Shreedhar and Varghese, 1995). In this variant, a queue may exceed its turn and then skips
 * turns, so an operation of any size can be sent.
 *
 * Operations that may overtake their project's writes, such as plain reads, use a second queue that
 * is always open. Event loop only. */
#pragma once

#include "base/hash_table.h"
#include "node/router/op.h"

enum {
    QUEUE_QUANTUM = 8192,
    QUEUE_OP_BYTES = 2048,     /* the fixed CPU cost of an operation, expressed in bytes of I/O */
    QUEUE_HELD_BYTES = 4 << 20 /* A queue gets no turns while the leader holds this much. */
};

/* resend.c changes the state. */
enum queue_state {
    QUEUE_OPEN,           /* Any operation may be sent. */
    QUEUE_DRAINING,       /* The shard has postponed one, so those in flight have to return. */
    QUEUE_AWAITING_GRANT, /* Only the grant of credit is sent. */
    QUEUE_RESENDING       /* The first few operations follow their grant. */
};

/* The linearizable reads that have been forwarded and not answered; see window.c. */
struct read_load {
    unsigned ops;
    uint64_t bytes;       /* their weight */
    uint64_t reply_bytes; /* the expected size of each reply; 0 before the first one */
};

struct project_queue {
    struct project_queues *all;
    struct hash_node node;
    struct list_node turn_link; /* in all->turns while the first operation may be sent */
    int64_t turn_bytes;         /* what remains of this turn */
    enum queue_state state;
    struct list_node
        ops; /* by rank; those that are OP_QUEUED precede those that are OP_POSTPONED */
    struct list_node *last_postponed; /* where the search for the next one's place begins */
    unsigned n_members; /* the operations that belong to this queue, including those in flight */
    unsigned n_postponed;
    uint64_t held_bytes;
    struct read_load reads;    /* of the members */
    bool is_paused;            /* It sends no read until one of `reads` has returned. */
    uint64_t urgent_rank;      /* of the latest write by an operator; no earlier read pauses it */
    uint64_t deadline_ms;      /* No member times out before this time. */
    struct resender *resender; /* NULL while the queue is open */
    struct queue_recount {
        unsigned n_members;
        uint64_t held_bytes;
        struct read_load reads;
    } recount; /* zero outside router_check() */
};

struct project_queues {
    struct list_node turns; /* The first queue is being served. */
    struct hash_table by_project;
};

static inline struct op *op_of(const struct list_node *link) {
    return LIST_ENTRY(link, struct op, link);
}

/* Returns the bytes that an operation is charged, both here and in the window. */
static inline uint64_t project_queue_weight(const struct op *op) {
    return QUEUE_OP_BYTES + op->submission.bytes;
}

static inline bool read_load_includes(const struct op *op) {
    return !op->is_write && op->routing.state == OP_FORWARDED && op->level == READ_LINEARIZABLE;
}

static inline void read_load_add(struct read_load *load, const struct op *op) {
    load->ops++;
    load->bytes += project_queue_weight(op);
}

static inline void read_load_remove(struct read_load *load, const struct op *op) {
    CHECKED_ASSERT(load->ops > 0 && load->bytes >= project_queue_weight(op));
    load->ops--;
    load->bytes -= project_queue_weight(op);
}

/* Returns the queue that the operation would use, or NULL if that does not exist. */
struct project_queue *project_queue_find(const struct project_queues *all, const struct op *op);
/* Whether a new operation would overtake others of its queue, or the queue is stopped. */
bool project_queue_blocks(const struct project_queues *all, const struct op *op);

/* Makes the operation a member. An open queue exists only while it has members. */
struct project_queue *project_queue_join(struct project_queues *all, struct op *op);
/* The caller gives the operation its next state. */
void project_queue_leave(struct op *op);
/* Sets `is_held` of a member. */
void project_queue_set_held(struct op *op, bool is_held);

/* Queues a new operation. A grant goes first, and is sent in any state. */
void project_queue_push(struct project_queues *all, struct op *op);
/* Removes and returns the next operation to send, or NULL. It remains a member. */
struct op *project_queue_pop(struct project_queues *all);
/* Undoes project_queue_pop(). */
void project_queue_put_back(struct op *op);
/* Skips the queue's turns while a read is its first operation. It must have a read in flight. */
void project_queue_pause(struct project_queue *queue);
/* Ends a pause. With `may_overtake`, a queue of plain reads has the next turn. */
void project_queue_resume(struct project_queue *queue, bool may_overtake);

/* Asserts that the transition is valid. Afterwards, exactly the first `n_sendable` operations may
 * be sent. */
void project_queue_set_state(struct project_queue *queue, enum queue_state state,
                             unsigned n_sendable);
/* Returns a member that was in flight to its place in a draining queue. */
void project_queue_postpone(struct op *op);

/* router_check() counts every member, and then asserts the invariants of the queues. The second
 * function returns the number of waiting operations. */
void project_queue_count_member(const struct project_queues *all, const struct op *op);
unsigned project_queue_check(const struct project_queues *all);
