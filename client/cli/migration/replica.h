/* Establishes that a source which is a replica has all writes of its primary. A replica that is cut
 * off receives no writes, so it looks exactly like a source whose writers have stopped. */
#pragma once

#include "client/cli/migration/migration.h"

/* Updates the link of each node. */
int replica_read_links(struct migration *migration);
/* Prints a warning if a node's link is down. */
void replica_warn(const struct migration *migration);
/* Waits until each replica has heard from its primary since the last replica_read_links(), and
 * marks the link of one that has not as silent. It waits for a link that is down until `until_ms`.
 */
int replica_await_primaries(struct migration *migration, uint64_t until_ms);
