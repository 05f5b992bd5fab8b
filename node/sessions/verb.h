/* What the table of commands says of each, and a command on its way: `struct verb` is a command as
 * clients name it, `struct command` what the state machine executes. */
#pragma once

#include "base/bytes.h"
#include "node/machine/codec/command.h"
#include "protocol/verb.h"

struct once_prefix;
struct queueing;
struct session;
struct verb;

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

/* A row of protocol/commands.h. */
struct verb {
    const char *name; /* lower case; of a subcommand "container|name" */
    int arity;
    unsigned flags; /* enum verb_flag */
    int first_key;  /* positions in argv, 0 without keys; last_key may count from the end (-1) */
    int last_key;
    int key_step;
    const char *group;
    const char *since; /* release of invoke-kv */
    const char *syntax;
    const char *summary;
    void (*handler)(struct call *call); /* NULL: it needs a subcommand */
    /* What verb_submit() submits. */
    enum command_kind operation;
    uint8_t operation_flags;
};
