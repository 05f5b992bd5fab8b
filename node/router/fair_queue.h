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
    TURNS_QUANTUM = 8192,
    TURNS_OP_BYTES = 2048 /* the fixed CPU cost of an operation, expressed in bytes of I/O */
};

struct turns {
    struct list_node lines;       /* the nonempty queues, starting with the one being served */
    struct hash_table by_project; /* the same queues */
};

void turns_init(struct turns *turns);

/* Returns the bytes that an operation is charged, both here and in the router's window. */
static inline uint64_t turns_weight(const struct op *op) {
    return TURNS_OP_BYTES + op->bytes + op->extra_bytes;
}

static inline bool turns_is_empty(const struct turns *turns) {
    return list_empty(&turns->lines);
}
bool turns_has(const struct turns *turns, uint64_t project);

void turns_wait(struct turns *turns, struct op *op);
/* Returns the operation that turns_take() takes next, or NULL. */
struct op *turns_peek(struct turns *turns);
/* Removes and returns the next operation, or NULL if the queue is empty. */
struct op *turns_take(struct turns *turns);
/* Returns the operation that was just taken to the front of the queue. */
void turns_give_back(struct turns *turns, struct op *op);

/* Moves the operations whose deadline has passed to `late`. All must have the same timeout. */
void turns_take_late(struct turns *turns, uint64_t now_ms, struct list_node *late);
/* The earliest deadline, or `otherwise` if that is earlier. */
uint64_t turns_deadline(const struct turns *turns, uint64_t otherwise);
