/*
 * Applies the node's limits to a session: decides whether a command is admitted, and which project
 * the connection is charged to.
 *
 * A connection is charged to a project from the first command that uses or selects that project,
 * until another project admits it. A lane is charged for everything except the connection.
 * Administrators belong to no project and have no rate limit. Commands about the node or the
 * connection (such as PING, INFO, CLIENT, CLUSTER and AUTH) are always admitted, so that an
 * overloaded node can be inspected.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/sessions/state/session.h"

struct call;
struct verb;

enum {
    LANES_MAX = 32768,    /* per node; connections get fair shares of them */
    LANES_GUARANTEED = 4, /* per connection, so that a full node can be inspected */
    /* A subscription keeps its lane, so none may begin in the part that requests need. */
    LANES_FOR_SUBSCRIPTIONS = LANES_MAX / 8 * 5
};

/* Call this after the permission check and before the handler. If a limit is reached, it replies
 * with an error and returns false. */
bool session_limits_admit(struct call *call, const struct verb *verb);

/* Charges the connection to the project that it is about to select, unless that project is at its
 * connection limit. */
enum error_code session_limits_enter(struct session *session, struct slice project,
                                     struct error *error);
/* Call this after selecting a project without session_limits_enter(), or none. If the project is at
 * its connection limit, the commands that use it are refused until it has room. */
void session_limits_follow_project(struct session *session);
/* Counts a refused request, if the session may use its project. */
void session_limits_count_refusal(struct session *session);
/* Stops charging the connection to its project. */
void session_limits_leave(struct session *session);

/* Returns false, and replies with an error, if the project may not add subscriptions or blocked
 * clients, which share one limit. */
bool session_limits_may_subscribe(struct call *call);

/* Chooses the session to close if `session` grows until all input uses `held` bytes: `session`
 * itself if its project holds the most, or else the largest of the project that does. Returns NULL
 * if the limit is not exceeded. Buffers up to SESSION_INPUT_SLACK do not count, nor does one
 * command larger than half of the limit, which could otherwise succeed only at the expense of all
 * other commands. */
struct session *session_limits_choose_victim(struct session *session, uint64_t held);
