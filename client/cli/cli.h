/* The parts of `invoke-kv` that every command uses: the client, output, errors, exit codes. */
#pragma once

#include <signal.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "client/cli/settings.h"
#include "client/include/invoke_kv.h"
#include "protocol/health/reason.h"

enum { CLI_FAILURE_SIZE = 512 };

enum exit_code {
    EXIT_OK = 0,
    EXIT_NEGATIVE_RESULT = 1, /* not found, condition not true, cluster degraded */
    EXIT_USAGE = 2,           /* invalid command line or settings */
    EXIT_REFUSED = 3,         /* the server rejected the request */
    EXIT_UNREACHABLE = 4,     /* no answer: nothing was done */
    EXIT_OUTCOME_UNKNOWN = 5, /* no answer to a write: its outcome is unknown */
    EXIT_LOCAL_ERROR = 6,     /* a local file, its contents or the output caused an error */
    EXIT_INTERRUPTED = 130    /* SIGINT */
};

struct cli {
    struct settings settings;
    struct settings given; /* before the first cli_reconnect() */
    bool has_given;
    struct connection_settings connection;
    bool json;
    bool quiet;
    ikv_client *client; /* from cli_connect() on */
    ikv_project *project;
    bool has_database; /* --db was given, and `project` uses that database */
    unsigned database; /* that of --db, or 0 */
    struct buffer out; /* what cli_flush() writes */
    bool out_failed;
    /* An optional buffer of CLI_FAILURE_SIZE bytes for the first message of cli_fail(). */
    char *failure;
};

/* Set by SIGINT and SIGTERM after cli_catch_signals(). Long commands stop at the next safe
 * point. */
extern volatile sig_atomic_t cli_interrupted;
void cli_catch_signals(void);

/* Creates the client and project handles without sending anything. */
int cli_connect(struct cli *cli);
/* Replaces cli->project with a handle for the database. */
int cli_select(struct cli *cli, unsigned database);
void cli_close(struct cli *cli);
/* Reconnects with the settings of another or a changed configuration file. On failure, prints the
 * error and keeps the previous state. */
int cli_reconnect(struct cli *cli, const char *config);

/* Prints "invoke-kv: ..." (or a JSON object with --json) to standard error; returns `code`. */
int cli_fail(const struct cli *cli, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Like cli_fail() for a client library error, and adds advice. `what` names the attempted
 * operation. `reply` and `what` may be NULL. */
int cli_fail_reply(const struct cli *cli, int error, const ikv_reply *reply, const char *what);
/* Returns the reason code of an error reply. `reply` may be NULL. */
enum reason_code cli_reason(const ikv_reply *reply);
/* Exit code of an error of the library. */
int cli_exit_code(int error);
/* A note to standard error, unless --quiet. */
void cli_note(const struct cli *cli, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Runs a command on the project. Returns 0, or prints the error and returns an exit code. On
 * success the caller owns *reply. `reply` may be NULL. */
int cli_call(struct cli *cli, size_t argc, const ikv_bytes *argv, ikv_reply **reply);
/* The same for a command that any node answers. */
int cli_call_node(struct cli *cli, size_t argc, const ikv_bytes *argv, ikv_reply **reply);
/* Runs a subcommand of PROJECT that servers of earlier releases lack, in which case it returns 0
 * with an error reply. The caller always frees *reply. */
int cli_call_if_known(struct cli *cli, const char *subcommand, ikv_reply **reply);

/* Standard output is buffered. cli_flush() returns 0, or EXIT_LOCAL_ERROR after printing the error.
 * It prints nothing for a closed pipe (EPIPE). */
void cli_put(struct cli *cli, const void *data, size_t size);
void cli_print(struct cli *cli, const char *format, ...) __attribute__((format(printf, 2, 3)));
int cli_flush(struct cli *cli);

/* Ends a line that json_open() began in cli->out. */
void cli_json_close(struct cli *cli);

/* Writes bytes to the output. On a terminal, unprintable bytes are escaped as in C. */
void cli_put_readable(struct cli *cli, struct slice bytes);
/* Writes a cell of a table. It also escapes newlines and tabs, and does so on any output. */
void cli_put_cell(struct cli *cli, struct slice bytes);
bool cli_is_terminal(void);

/* Asks a question on the terminal unless `is_confirmed`. Returns an exit code if the answer is no
 * or there is no terminal. */
int cli_confirm(const struct cli *cli, bool is_confirmed, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

struct slice cli_slice(const ikv_value *value);
/* Value of a name in a map; NULL when it is missing. */
const ikv_value *cli_field(const ikv_value *map, const char *name);
uint64_t cli_field_number(const ikv_value *map, const char *name);
/* The text is empty if the field is missing, and the copy also if it does not fit. */
struct slice cli_field_text(const ikv_value *map, const char *name);
void cli_field_copy(const ikv_value *map, const char *name, char *to, size_t size);
/* Accepts an integer or a string that contains one. */
bool cli_number(const ikv_value *value, int64_t *number);
