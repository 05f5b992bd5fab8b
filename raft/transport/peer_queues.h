/* The messages that wait for one link, and the choice of what goes next. Pure: composes batches of
 * fragments as lists of slices that the caller writes to its socket.
 *
 * A batch holds at most PEER_QUEUES_BATCH_MAX bytes. Urgent fragments come first, then normal, then
 * bulk; each lower priority on which something waits has room for one full fragment kept for it, so
 * that none starves. Small pieces are copied into one contiguous buffer, larger ones go as slices
 * of their payloads, which live until the batch is released. */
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
/* Drops everything; NULL is ignored. */
void peer_queues_free(struct peer_queues *queues);

/* Queues a message as described at peers_send(); false when there is no room. */
bool peer_queues_push(struct peer_queues *queues, enum peer_priority priority,
                      const struct peer_message *message);

/* Composes the next batch; 0 when nothing waits. The pieces are valid until peer_queues_release(),
 * which must come before the next batch. */
unsigned peer_queues_compose(struct peer_queues *queues, const struct slice **pieces);
void peer_queues_release(struct peer_queues *queues);

/* Bytes of all messages that were pushed and not yet released with their last batch. */
uint64_t peer_queues_bytes(const struct peer_queues *queues);
/* Messages of `group` on the bulk priority among them. */
uint64_t peer_queues_bulk_queued(const struct peer_queues *queues, uint16_t group);
