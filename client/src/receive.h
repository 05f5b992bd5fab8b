/* Reads a connection's input, and parses it into the replies of its pipelines. */
#pragma once

#include "client/src/connection_state.h"

/* Returns the pipeline whose builder holds the next reply, or NULL if no reply is available. Call
 * it until it returns NULL, because all connections share one read buffer. */
struct pipeline *receive_next_reply(struct connection *connection);
