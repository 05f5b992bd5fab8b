/* The child's side of node/scripts/fork_server_uv.h. */
#pragma once

/* Serves the requests on standard input, and exits when the node closes it. Returns only in a new
 * sandbox, whose standard input is then its own connection to the node. */
void fork_server_run(void);
