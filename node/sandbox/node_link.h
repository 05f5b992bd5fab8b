/* A sandbox's connection to its node. node/scripts/messages.h describes the protocol. The process
 * exits when the node closes the connection. */
#pragma once

#include "node/scripts/messages.h"

/* Async-signal-safe. */
void node_link_write(struct slice bytes);
/* Replaces the buffer's contents, and returns the body of the next frame. */
struct slice node_link_read(struct buffer *frame);
/* Sends a request, and returns the answer, which points into `answer`. */
struct slice node_link_request(enum sandbox_message_kind kind, struct slice request,
                               struct buffer *answer);
/* Does the same for a request whose answer is a result. */
void node_link_call(enum sandbox_message_kind kind, struct slice request, struct result *result);
