/* Reaches a cluster through its seeds when the addresses that it advertises are unreachable, as
 * they are behind published container ports or an SSH tunnel. */
#pragma once

#include "client/src/node.h"

/* Returns the node whose control connection should carry a command for `member`: a seed that is
 * known to lead to it, or `member` itself. Returns NULL while that is still being determined. */
struct node *tunnel_choose(struct node *member);
/* If only seeds are reachable, tries the members again, without making a request wait for them. */
void tunnel_retry_members(ikv_client *client);
