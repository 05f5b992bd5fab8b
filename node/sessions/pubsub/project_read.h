/* A linearizable read that a subscription needs, apart from the commands of its connection. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/router/op.h"

struct session;

/* Whether the project's share of the operations in flight has room for such a read. */
bool project_read_is_admitted(const struct session *session, struct slice project);
/* Submits a command without arguments, and charges it to the project. `done` must free the
 * operation and its command. */
struct op *project_read(const struct session *session, enum command_kind kind, struct slice project,
                        op_done done, void *data);
