/* What the table of commands says of each, and a command on its way: `struct verb` is a command as
 * clients name it, `struct command` what the state machine executes. */
#pragma once

#include "base/bytes.h"
#include "node/machine/codec/command.h"
#include "protocol/commands/table.h"

struct once_prefix;
struct queueing;
struct session;

/* One command being carried out. A handler replies exactly once: it writes one RESP value to
 * call_reply(), or calls call_error(), or calls call_submit(). */
struct call {
    struct session *session;
    const struct verb *verb;
    unsigned argc; /* with the command's name, and that of a subcommand */
    const struct slice *argv;
    const struct once_prefix *once; /* the command stands behind ONCE; handlers need not care */
    unsigned part;                  /* of ATOMIC, which its errors name; 0: none */
    struct queueing *queueing;      /* between MULTI and EXEC, else NULL; handlers need not care */
};
