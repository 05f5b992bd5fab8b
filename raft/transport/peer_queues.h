/* The send queues of one link. They compose batches of fragments as lists of slices, which the
 * caller writes to its socket.
 *
 * A batch holds at most PEER_QUEUES_BATCH_MAX bytes, filled in priority order: urgent, normal,
 * bulk. Space for one full fragment is reserved for each non-empty lower priority, so that none
 * starves. Small pieces are copied into one contiguous buffer. Larger pieces point into their
 * payloads, which stay alive until the batch is released. */
#pragma once

#include "base/list.h"
#include "raft/transport/peers.h"
#include "raft/transport/wire.h"

enum {
    PEER_QUEUES_FRAGMENT_MAX = WIRE_FRAGMENT_HEADER + WIRE_FRAGMENT_BODY_MAX,
    PEER_QUEUES_BATCH_MAX = 4 * PEER_QUEUES_FRAGMENT_MAX,
    PEER_QUEUES_COPY_MAX = 4096, /* pieces up to this many bytes are copied */
    /* Each piece that is not copied is larger than PEER_QUEUES_COPY_MAX; copied runs lie between
       them. */
    PEER_QUEUES_PIECES_MAX = 2 * (PEER_QUEUES_BATCH_MAX / PEER_QUEUES_COPY_MAX) + 1
};

struct peer_queues;

/* `queue_bytes` as in peers_options. */
struct peer_queues *peer_queues_new(uint64_t queue_bytes);
/* Discards all queued messages. Accepts NULL. */
void peer_queues_free(struct peer_queues *queues);

/* Queues a message; see peers_send(). Returns false if the queue is full. */
bool peer_queues_push(struct peer_queues *queues, enum peer_priority priority,
                      const struct peer_message *message);

/* Composes the next batch and returns its number of pieces, or 0 if the queues are empty. The
 * pieces are valid until peer_queues_release(), which must be called before the next batch. */
unsigned peer_queues_compose(struct peer_queues *queues, const struct slice **pieces);
void peer_queues_release(struct peer_queues *queues);

/* Bytes of all messages that were pushed and not yet released with their last batch. */
uint64_t peer_queues_bytes(const struct peer_queues *queues);
uint64_t peer_queues_traffic_bytes(const struct peer_queues *queues, enum peer_traffic traffic);
/* Returns the number of unreleased bulk messages of `group`. */
uint64_t peer_queues_bulk_queued(const struct peer_queues *queues, uint16_t group);
