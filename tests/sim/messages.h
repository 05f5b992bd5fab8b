/* What nodes tell each other, seen where it is handed to the links: promises that must survive a
 * crash. And logs that begin anew, which rely on a database. */
#pragma once

#include "raft/core/group.h"
#include "raft/core/messages.h"
#include "raft/transport/peers.h"

struct node;

/* The newest message of consensus that the node has sent. */
const struct raft_wire *messages_last_of(const struct node *node);

/* The linker calls this instead of peers_send(). */
bool __wrap_peers_send(struct peers *peers, uint64_t to, enum peer_priority priority,
                       const struct peer_message *message);
