/* CLIENT TRACKING REDIRECT: carries the invalidations of a *source* connection to a *target*
 * connection, which may be on another node (redirect_target.h).
 *
 * Invalidations stay queued until the target's node has acknowledged them, and repeating one is
 * harmless. If the queue is full, further keys become an invalidation of everything. Event loop
 * only. */
#pragma once

#include "node/sessions/tracking/redirect_target.h"

struct redirect;

/* Appends the query that opens the redirection. The caller submits it. */
struct redirect *redirect_new(struct session *source, uint64_t target, struct buffer *query);
/* Returns the answer of the target's node to such a query. */
enum redirect_status redirect_status_of(const struct result *result);
/* Sends the remaining invalidations. Accepts NULL, and may run after the source has been freed. */
void redirect_free(struct redirect *redirect);

uint64_t redirect_target(const struct redirect *redirect);
/* Returns whether the target is gone, or one of the connections has left the project. */
bool redirect_is_broken(const struct redirect *redirect);
/* Call this when the source's invalidations begin to refer to another login. */
void redirect_on_login(struct redirect *redirect);

/* If this returns false, the source is notified when that may have changed. */
bool redirect_has_room(const struct redirect *redirect);
/* A NULL name stands for everything. */
void redirect_push(struct redirect *redirect, const struct slice *name);
/* Retries, and tells the target that the source is alive. Closes a source that cannot do so. */
void redirect_tick(struct redirect *redirect, uint64_t now_ms);
