/* Operations that wait until their shard takes more, in a line for each project. The projects have
 * their turns: each sends about TURNS_QUANTUM bytes, then the next one does. So an operation waits
 * for what came before it from its own project, and for a few operations of each other one.
 *
 * Deficit round robin (Shreedhar and Varghese, 1995) in the form in which a line may overdraw its
 * credit and then misses turns: the size of an operation does not matter for whether it may go.
 *
 * Pure. Threads: loop thread only. */
#pragma once

#include "base/hash_table.h"
#include "node/router/op.h"

enum {
    TURNS_QUANTUM = 8192,
    TURNS_OP_BYTES = 2048 /* a small operation costs the processors no less than so many bytes cost
                           * the log and the links */
};

struct turns {
    struct list_node lines;       /* the first one's turn it is; none is empty */
    struct hash_table by_project; /* the same by op.project */
};

void turns_init(struct turns *turns);

/* What an operation takes of a turn, and of a window of bytes. */
static inline uint64_t turns_weight(const struct op *op) {
    return TURNS_OP_BYTES + op->bytes + op->extra_bytes;
}

static inline bool turns_is_empty(const struct turns *turns) {
    return list_empty(&turns->lines);
}
/* Whether operations of the project wait. */
bool turns_has(const struct turns *turns, uint64_t project);

/* The operation waits behind those of its project. */
void turns_wait(struct turns *turns, struct op *op);
/* Returns the operation that turns_take() takes next, or NULL. */
struct op *turns_peek(struct turns *turns);
/* Takes out the operation whose turn it is; NULL: none waits. */
struct op *turns_take(struct turns *turns);
/* The one that was taken last cannot go yet: it is the next again. */
void turns_give_back(struct turns *turns, struct op *op);

/* Takes out those with a deadline of at most `now_ms`. All have the same time to wait. */
void turns_take_late(struct turns *turns, uint64_t now_ms, struct list_node *late);
/* The earliest deadline, or `otherwise` if that is earlier. */
uint64_t turns_deadline(const struct turns *turns, uint64_t otherwise);
