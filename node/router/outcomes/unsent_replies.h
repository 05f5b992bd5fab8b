/* Holds the results of writes while the send queue to their gateway is full. A gateway without a
 * replica cannot get a large result in any other way, so dropping it would lose popped elements.
 * The leader accepts no further writes from that gateway until the results have been sent.
 *
 * Event loop only. */
#pragma once

#include "node/router/router.h"

struct unsent_replies {
    const struct router_port *port;
    struct list_node gateways; /* only those that have replies */
    uint64_t bytes;
};

void unsent_replies_init(struct unsent_replies *unsent, const struct router_port *port);
void unsent_replies_free(struct unsent_replies *unsent);

/* Sends a message with at most one attachment, or holds it behind the node's earlier ones. */
void unsent_replies_send(struct unsent_replies *unsent, uint64_t node, enum peer_priority priority,
                         const struct peer_message *message);
/* Sends what the queues accept now, and drops the replies whose link is down. */
void unsent_replies_flush(struct unsent_replies *unsent);
bool unsent_replies_exist(const struct unsent_replies *unsent, uint64_t node);
/* Asserts the invariants for router_check(), and returns the number of replies. */
unsigned unsent_replies_check(const struct unsent_replies *unsent);
