/* The child process that runs scripts. It communicates with the node through its standard input,
 * and has no access to files, the network or the node's memory. */
#pragma once

/* Serves until the node closes the connection; returns the exit status. */
int sandbox_main(void);
