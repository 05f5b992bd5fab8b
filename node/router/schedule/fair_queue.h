/* Holds the operations that wait for a shard, in one queue per project. Each project sends about
 * FAIR_QUEUE_QUANTUM bytes per turn. An operation therefore waits for the earlier ones of its own
 * project, but only for a few of each other project.
 *
 * The algorithm is deficit round robin (Shreedhar and Varghese, 1995). In this variant, a project
 * may overdraw its credit and then skips turns, so an operation of any size can be sent.
 *
 * Event loop only. */
#pragma once

#include "base/hash_table.h"
#include "node/router/op.h"

enum {
    FAIR_QUEUE_QUANTUM = 8192,
    FAIR_QUEUE_HELD_BYTES = 4 << 20, /* see fair_queue_hold() */
    FAIR_QUEUE_OP_BYTES = 2048 /* the fixed CPU cost of an operation, expressed in bytes of I/O */
};

struct fair_queue {
    struct list_node projects;    /* the nonempty queues, starting with the one being served */
    struct list_node inactive;    /* the queues that are paused, or only count held bytes */
    struct hash_table by_project; /* the queues of both lists */
};

void fair_queue_init(struct fair_queue *queue);

/* Returns the bytes that an operation is charged, both here and in the router's window. */
static inline uint64_t fair_queue_weight(const struct op *op) {
    return FAIR_QUEUE_OP_BYTES + op->bytes;
}

/* Paused projects do not count. */
static inline bool fair_queue_is_empty(const struct fair_queue *queue) {
    return list_empty(&queue->projects);
}
bool fair_queue_has_project(const struct fair_queue *queue, uint64_t project);

void fair_queue_push(struct fair_queue *queue, struct op *op);
/* Removes and returns the next operation, or NULL if the queue is empty. */
struct op *fair_queue_pop(struct fair_queue *queue);
/* Returns the operation that was just taken to the front of the queue. */
void fair_queue_put_back(struct fair_queue *queue, struct op *op);

/* Counts a sent operation that the leader holds behind scripts. A project is paused, and gets no
 * turns, while it has FAIR_QUEUE_HELD_BYTES of them. Its queued operations do not expire before the
 * held ones. Both calls may be repeated. */
void fair_queue_hold(struct fair_queue *queue, struct op *op);
void fair_queue_release(struct fair_queue *queue, struct op *op);
bool fair_queue_is_paused(const struct fair_queue *queue, uint64_t project);

/* Moves the operations whose deadline has passed to `late`. All must have the same timeout. */
void fair_queue_take_expired(struct fair_queue *queue, uint64_t now_ms, struct list_node *late);
/* The earliest deadline, or `otherwise` if that is earlier. */
uint64_t fair_queue_deadline(const struct fair_queue *queue, uint64_t otherwise);
