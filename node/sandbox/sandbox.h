/* The process that runs scripts: a child of the node, which it serves over its standard input. It
 * has no files, no network and nothing that belongs to the node. */
#pragma once

/* Serves until the node closes the connection; returns the exit status. */
int sandbox_main(void);
