/* Looks hosts up without stopping the client's thread: an address is read at once, a name by a
 * thread of its own, which ends with the answer and outlives the client if it must. */
#pragma once

#include "client/src/node.h"

enum resolve_status {
    RESOLVE_DONE,    /* node->addresses are set */
    RESOLVE_STARTED, /* resolve_take_answer() brings them */
    RESOLVE_FAILED
};

enum resolve_status resolve_node(struct node *node);
/* The node goes away: a lookup under way is of no use any more. */
void resolve_abandon(struct node *node);
/* The next node whose lookup has ended, successful or not; NULL: none. */
struct node *resolve_take_answer(ikv_client *client);
