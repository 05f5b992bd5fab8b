/* Shares one pipeline among projects, for servers that cannot multiplex a connection.
 *
 * Between requests, the client inserts commands that change the connection's state: AUTH, PROJECT
 * USE, SELECT, CLUSTER REDIRECT and CONSISTENCY. These servers stay in the previous project if a
 * switch fails, so nothing is sent until it has succeeded. The same holds for the first SELECT,
 * which a server without databases refuses. */
#pragma once

#include "client/src/connection_state.h"

/* Moves pending requests to the output, until it has `max_output` bytes. Returns false if out of
 * memory. */
bool switching_fill_output(struct connection *connection, size_t max_output);
/* Handles the reply to one of the inserted commands. */
void switching_on_reply(struct connection *connection, const struct entry *entry);
/* Makes the project authenticate again on its next request. */
void switching_forget_identity(struct connection *connection, const struct ikv_project *project);
