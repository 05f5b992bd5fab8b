/* Checks that whatever a node promises in a peer message would survive a crash, and that a log is
 * reset only after its database is durable. */
#pragma once

#include "raft/core/group.h"
#include "raft/core/messages.h"
#include "raft/transport/peers.h"

struct node;

/* Returns the last Raft message that the node has sent. */
const struct raft_wire *messages_last_of(const struct node *node);

/* The linker calls this instead of peers_send(). */
bool __wrap_peers_send(struct peers *peers, uint64_t to, enum peer_priority priority,
                       const struct peer_message *message);
