/* Keeps the other nodes' mirrors of this node's channel index current (node/feed/channel_index.h),
 * so that PUBLISH can count all subscribers without a round trip, even in a script.
 *
 * A peer link delivers messages in order until it breaks. A node therefore sends all of its names
 * once per link and then only the changes, and the receiver forgets them when the link ends. Event
 * loop only. */
#pragma once

#include "node/cluster/state/registry.h"
#include "node/router/op.h"
#include "node/sessions/host.h"

struct subscriber_sync;

struct subscriber_sync *subscriber_sync_new(const struct local_node *local,
                                            struct registry *registry,
                                            struct session_host *sessions);
/* Completes the remaining operations. Accepts NULL. */
void subscriber_sync_free(struct subscriber_sync *sync);
/* Completes the operation once the connected nodes have all changes up to now. A node that is
 * silent for a tenth of request_timeout_ms is not awaited until it answers again. */
void subscriber_sync_await(struct subscriber_sync *sync, struct op *op);
/* Handles SUBSCRIBERS and SUBSCRIBERS_ACK. Returns false if the message is malformed. */
bool subscriber_sync_receive(struct subscriber_sync *sync, uint64_t from,
                             const struct peer_message *message);
/* Sends the changes and completes operations, at the end of a loop iteration. */
void subscriber_sync_run(struct subscriber_sync *sync, uint64_t now_ms);
