/* The commands that clients may send: the table of protocol/commands.h, whom each is for, and what
 * only handlers use. What they answer with stands in node/sessions/call.h. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "node/machine/codec/command.h"
#include "node/sessions/transaction.h"
#include "node/sessions/verb.h"

/* The whole table, sorted by name; subcommands stand behind their container. */
const struct verb *verb_table(unsigned *count);
/* Those that are no subcommands. */
const struct verb *const *verb_first_words(unsigned *count);
/* Any case of letters; NULL when there is no such command. */
const struct verb *verb_find(struct slice name);
/* NULL: there are not as many. */
const struct verb *verb_subcommand(const struct verb *container, unsigned number);
const struct verb *verb_find_subcommand(const struct verb *container, struct slice name);
/* Its name without its container's. */
const char *verb_last_word(const struct verb *verb);
/* Whether `argc` words satisfy the verb's arity. */
bool verb_accepts(const struct verb *verb, unsigned argc);

/* The verb's subcommand that is named, the verb itself without one. NULL for NULL. */
const struct verb *verb_leaf(const struct verb *verb, unsigned argc, const struct slice *argv);

/* Checks name, arity and permission of call->argv, finds the subcommand and calls its handler, or
 * answers with Redis's error. `verb` is verb_find(argv[0]). */
void verb_run(struct call *call, const struct verb *verb);
/* The same without calling it: the verb whose handler is to be called, NULL after an error. */
const struct verb *verb_resolve(struct call *call, const struct verb *verb);

/* All handlers. */
#define RUNS(function) void function(struct call *call);
#define SUBMITS(kind, flags)
#define NEEDS_SUBCOMMAND
#define COMMAND(name, arity, flags, keys, group, syntax, summary, binding) binding
#include "protocol/commands.h"
#undef RUNS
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

/* Between MULTI and EXEC, see commands/transaction.c. */

/* Carries out a command between MULTI and EXEC. `verb` as for verb_run(). */
void transaction_run(struct call *call, const struct verb *verb);
/* Whether it may stand there: commands that read or write keys, and those that say so. */
bool verb_may_be_queued(const struct verb *verb);
/* The flags that say what the command has to wait for, here and now. */
unsigned transaction_flags(const struct transaction *transaction, const struct verb *verb);
/* What call_submit() does between MULTI and EXEC; the command is complete. */
void call_queue(struct call *call, const struct command *command, const struct slice *args,
                unsigned n_args);

/* Showing a token or a credential, for AUTH and HELLO, see commands/auth.c. */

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

/* commands/connection.c: takes over the options and writes the greeting. */
void hello_greet(struct session *session, const struct hello_rest *hello, struct buffer *out);

/* For node/telemetry/health.c. */

struct status;
/* Appends the lines of a section of INFO: "Server", "Persistence", "Cluster" and so on. */
void info_write(struct buffer *out, const struct status *status, const char *section);
