/* What a node's limits mean for one session: whether a command is taken now, and for which project
 * the connection counts. For connections/dispatch.c and the handlers of commands.
 *
 * A connection counts for its project from the first command that works there, or that changes to
 * it. Administrators count for none and have no rate, and what is about the node or the connection
 * (PING, INFO, CLIENT, CLUSTER, AUTH ...) is always taken, so that somebody can still look. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/sessions/session.h"

struct call;
struct verb;

/* Before the handler of a command that is permitted. Answers with an error and returns false when a
 * limit is reached. */
bool session_limits_admit(struct call *call, const struct verb *verb);

/* The connection is about to change to a project. Anything but ERROR_NONE: it must not, and counts
 * where it did. */
enum error_code session_limits_enter(struct session *session, struct slice project,
                                     struct error *error);
/* ERROR_BUSY while the node is near to its ceiling of memory. */
enum error_code session_limits_memory(const struct session_host *host, bool is_write,
                                      struct error *error);
/* Counts for no project any more. */
void session_limits_leave(struct session *session);

/* Whether the connection's project may subscribe to more here; answers with an error if not. */
bool session_limits_may_subscribe(struct call *call);
/* Subscriptions of the connection keep so many bytes more for a project, or less; 0 is none. */
void session_limits_subscribe(struct session *session, uint64_t key, int64_t bytes);

/* What the session holds of half-received commands, now. */
void session_limits_count_input(struct session *session, size_t memory);
/* Whose half-received command is to give way when all together come to hold `held` bytes: one of
 * the project that holds most, which may be the session's own. NULL: there is room, or will be in a
 * moment, or this is the only large command, which a retry would not help. */
struct session *session_limits_heaviest(struct session *session, uint64_t held);
