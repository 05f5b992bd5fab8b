/* A sandbox's connection to its node. node/scripts/messages.h describes the protocol. The process
 * exits when the node closes the connection. */
#pragma once

#include "node/scripts/messages.h"

/* Async-signal-safe. */
void node_link_write(struct slice bytes);
/* Replaces the buffer's contents, and returns the body of the next frame. */
struct slice node_link_read(struct buffer *frame);
/* These implement struct engine_port. */
struct slice node_link_exchange(void *data, struct buffer *frame);
void node_link_finish(void *data, struct slice frame);
