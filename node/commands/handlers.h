/* The commands that clients may send: the table of protocol/commands/all.def, whom each is for, and
 * what only handlers use. What they answer with stands in node/sessions/call.h. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "node/machine/codec/command.h"
#include "node/sessions/transaction.h"
#include "node/sessions/verb.h"

/* All handlers. */
#define RUNS(function) void function(struct call *call);
#define PARSES(kind, function) RUNS(function)
#define SUBMITS(kind, flags)
#define NEEDS_SUBCOMMAND
#define COMMAND(name, arity, flags, keys, syntax, summary, binding) binding
#include "protocol/commands/all.def"
#undef RUNS
#undef PARSES
#undef SUBMITS
#undef NEEDS_SUBCOMMAND
/* Of a command whose words are what an operation of the state machine takes. */
void verb_submit(struct call *call);

/* For handlers. */

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Submits the command for the session's project; its result becomes the reply. `command` needs
 * kind, flags and expiry only. The arguments are copied. */
void call_submit(struct call *call, const struct command *command, const struct slice *args,
                 unsigned n_args);
/* Sends a command without options, such as COMMAND_GET, with argv from `first` on. */
void call_submit_args(struct call *call, enum command_kind kind, unsigned first);

/* These answer with an error and return false when something is wrong. */

/* Whether no key among argv[first..end) is empty or too large. */
bool call_check_keys(struct call *call, unsigned first, unsigned end);
bool call_check_value(struct call *call, struct slice value);
bool call_check_pattern(struct call *call, struct slice pattern);
/* Of `least` or more. */
bool call_parse_integer(struct call *call, struct slice text, int64_t least, int64_t *number);

/* The longest value that this node takes, in bytes. */
uint64_t call_max_value(const struct call *call);
/* A number as an argument of an operation. */
struct number_arg {
    uint8_t bytes[sizeof(uint64_t)];
};
struct slice number_arg(struct number_arg *arg, uint64_t number);

/* For call_submit(): where the connection wants to be sent to the leader (CLUSTER REDIRECT) and
 * another node leads, answers -MOVED and returns true. */
bool call_redirect(struct call *call, bool needs_leader);

/* The option that an expiry came with. */
struct expiry_option {
    const char *name;
    enum command_expiry mode;
    int64_t unit_ms;
};
/* EX, PX, EXAT or PXAT; NULL when the word is none of them. */
const struct expiry_option *expiry_option_find(struct slice word);
/* Fills the command's expiry, or answers with an error and returns false. */
bool call_parse_expiry(struct call *call, const struct expiry_option *option, struct slice text,
                       struct command *command);

void call_queue_reply(struct session *session, struct queueing *queueing);
/* Ends the transaction with an EXECABORT reply. `reason` continues "discarded because of". */
void call_abort_transaction(struct call *call, const char *reason);

void once_submit_open(struct call *call);
void once_submit_close(struct call *call);
bool once_parse_prefix(struct call *call, struct once_prefix *prefix, unsigned *first);

/* Showing a token or a credential, for AUTH and HELLO, see commands/connection/auth.c. */

/* What becomes of HELLO's other options once its AUTH succeeded. A name is at most
 * SESSION_CLIENT_NAME bytes. */
struct hello_rest {
    int version;
    bool has_name;
    size_t name_size;
    uint8_t name[128];
};

/* Checks name and token, and answers OK, or greets when `hello` is given, or refuses. Where
 * authentication is required, no further command of the connection is taken until that is known.
 * The bytes of `secret`, of the command itself, are zeroed. */
void call_authenticate(struct call *call, struct slice user, struct slice secret,
                       const struct hello_rest *hello);

/* commands/connection/connection.c: takes over the options and writes the greeting. */
void hello_greet(struct session *session, const struct hello_rest *hello, struct buffer *out);

/* For node/telemetry/health.c. */

struct status;
/* Appends the lines of a section of INFO: "Server", "Persistence", "Cluster" and so on. */
void info_write(struct buffer *out, const struct status *status, const char *section);
