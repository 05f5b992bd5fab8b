/* The context in which a command's handler runs. */
#pragma once

#include "base/bytes.h"
#include "node/machine/codec/command.h"
#include "protocol/commands/table.h"

struct once_prefix;
struct queueing;
struct session;

/* A handler replies exactly once: it writes one RESP value to call_reply(), or calls call_error()
 * or call_submit(). */
struct call {
    struct session *session;
    const struct verb *verb;
    unsigned argc; /* includes the command and subcommand names */
    const struct slice *argv;
    const struct once_prefix *once; /* NULL outside ONCE */
    unsigned part;                  /* the ATOMIC part that errors refer to, or 0 */
    struct queueing *queueing;      /* NULL outside MULTI */
    /* Receives the kind of an error reply in MULTI and in scripts, and is NULL elsewhere. It is a
     * pointer because handlers pass on modified copies of the call. */
    enum error_kind *error_kind;
};
