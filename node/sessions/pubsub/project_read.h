/* A linearizable read that a subscription needs, apart from the commands of its connection. */
#pragma once

#include "node/machine/codec/command.h"
#include "node/router/op.h"

struct session;

/* Submits a command without arguments. `done` must free the operation and its command. */
struct op *project_read(const struct session *session, enum command_kind kind, struct slice project,
                        op_done done, void *data);
