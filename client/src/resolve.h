/* Resolves hosts without blocking the event loop. Numeric addresses are parsed immediately. Each
 * DNS lookup runs on its own thread, which may outlive ikv_close(). */
#pragma once

#include "client/src/node.h"

enum resolve_status {
    RESOLVE_DONE,    /* node->addresses are set */
    RESOLVE_STARTED, /* resolve_take_answer() will deliver the result */
    RESOLVE_FAILED
};

enum resolve_status resolve_node(struct node *node);
/* Writes the error message for a lookup that is still running. */
void resolve_describe_delay(const struct node *node, char text[CLIENT_TEXT_SIZE]);
/* Discards the result of the node's pending lookup. Call this before freeing the node. */
void resolve_abandon(struct node *node);
/* Returns the next node whose lookup has succeeded or failed, or NULL if there is none. */
struct node *resolve_take_answer(ikv_client *client);
