#include "client/cli/cli.h"

#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/json.h"
#include "base/number.h"
#include "base/redact.h"
#include "os/fs.h"

enum { FLUSH_SIZE = 64 * 1024, MESSAGE_SIZE = 8192 };

volatile sig_atomic_t cli_interrupted;

static void note_signal(int number) {
    (void)number;
    if (cli_interrupted) {
        _exit(EXIT_INTERRUPTED); /* a second signal exits immediately */
    }
    cli_interrupted = 1;
}

void cli_catch_signals(void) {
    struct sigaction action = {.sa_handler = note_signal};
    sigemptyset(&action.sa_mask);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
}

/* --- the client ------------------------------------------------------------------------------- */

static void set_text(ikv_options *options, enum ikv_option option, const char *text) {
    int error = ikv_options_set_text(options, option, text);
    ASSERT(error == IKV_OK || error == IKV_ERR_NOMEM);
}

static int open_client(struct cli *cli, ikv_options *options) {
    const struct connection_settings *connection = &cli->connection;
    char message[512] = "";
    int error = ikv_options_set_number(options, IKV_OPTION_TIMEOUT_MS, connection->timeout_ms);
    if (error != IKV_OK) {
        return cli_fail(cli, EXIT_USAGE, "--timeout must be from 1ms to 24h");
    }
    /* Commands that address each node, such as the archiver, get no redirect to reveal a new one.
     */
    enum { TOPOLOGY_REFRESH_MS = 5000 };
    (void)ikv_options_set_number(options, IKV_OPTION_TOPOLOGY_MS, TOPOLOGY_REFRESH_MS);
    if (connection->user != NULL) {
        set_text(options, IKV_OPTION_USER, connection->user);
        set_text(options, IKV_OPTION_SECRET, connection->secret);
    }
    set_text(options, IKV_OPTION_CA_FILE, cli->settings.values[SETTING_CA_FILE]);
    set_text(options, IKV_OPTION_TLS_NAME, cli->settings.values[SETTING_TLS_NAME]);
    set_text(options, IKV_OPTION_CERT_FILE, cli->settings.values[SETTING_CERT_FILE]);
    set_text(options, IKV_OPTION_KEY_FILE, cli->settings.values[SETTING_KEY_FILE]);
    error = ikv_open(connection->seeds, options, &cli->client, message, sizeof message);
    if (error != IKV_OK) {
        return cli_fail(cli, error == IKV_ERR_INVALID ? EXIT_USAGE : EXIT_LOCAL_ERROR, "%s",
                        message[0] != '\0' ? message : ikv_strerror(error));
    }
    error = ikv_project_open(cli->client, connection->project, connection->token,
                             (enum ikv_level)connection->level, (uint32_t)connection->max_stale_ms,
                             &cli->project);
    if (error != IKV_OK) {
        return cli_fail(
            cli, EXIT_USAGE,
            "invalid --project or --token: a project name has 1 to 128 UTF-8 characters and no "
            "control characters, and a token must be exactly as it was issued");
    }
    return EXIT_OK;
}

int cli_connect(struct cli *cli) {
    struct error error = {0};
    if (settings_resolve(&cli->settings, &cli->connection, &error) != ERROR_NONE) {
        return cli_fail(cli, EXIT_USAGE, "%s", error.message);
    }
    ikv_options *options = ikv_options_new();
    if (options == NULL) {
        return cli_fail(cli, EXIT_LOCAL_ERROR, "out of memory");
    }
    int code = open_client(cli, options);
    ikv_options_free(options);
    return code;
}

int cli_select(struct cli *cli, unsigned database) {
    ikv_project *selected = NULL;
    int error = ikv_project_select(cli->project, database, &selected);
    if (error != IKV_OK) {
        return cli_fail_reply(cli, error, NULL, "cannot select the database");
    }
    ikv_project_close(cli->project);
    cli->project = selected;
    return EXIT_OK;
}

static void disconnect(struct cli *cli) {
    ikv_project_close(cli->project);
    ikv_close(cli->client);
    connection_settings_free(&cli->connection);
    cli->project = NULL;
    cli->client = NULL;
    cli->connection = (struct connection_settings){0};
}

int cli_reconnect(struct cli *cli, const char *config) {
    struct cli next = {.json = cli->json, .quiet = cli->quiet, .failure = cli->failure};
    struct error error = {0};
    bool others_can_read;
    if (!cli->has_given) {
        settings_inherit(&cli->given, &cli->settings);
        cli->has_given = true;
    }
    settings_inherit(&next.settings, &cli->given);
    int code = settings_read_file(&next.settings, config, &others_can_read, &error) == ERROR_NONE
                   ? cli_connect(&next)
                   : cli_fail(cli, EXIT_USAGE, "%s", error.message);
    if (code != EXIT_OK) {
        cli_close(&next);
        return code;
    }
    disconnect(cli);
    settings_free(&cli->settings);
    cli->settings = next.settings;
    cli->connection = next.connection;
    cli->client = next.client;
    cli->project = next.project;
    return EXIT_OK;
}

void cli_close(struct cli *cli) {
    disconnect(cli);
    settings_free(&cli->settings);
    settings_free(&cli->given);
    buffer_free(&cli->out);
}

/* Prints the error of a command, or hands its reply to a caller that wants it. */
static int end_call(struct cli *cli, int error, ikv_reply *reply, ikv_reply **out) {
    int code = error == IKV_OK ? EXIT_OK : cli_fail_reply(cli, error, reply, NULL);
    if (out != NULL) {
        *out = code == EXIT_OK ? reply : NULL;
    }
    if (out == NULL || code != EXIT_OK) {
        ikv_reply_free(reply);
    }
    return code;
}

int cli_call(struct cli *cli, size_t argc, const ikv_bytes *argv, ikv_reply **reply) {
    ikv_reply *received = NULL;
    int error = ikv_command(cli->project, argc, argv, 0, &received);
    return end_call(cli, error, received, reply);
}

int cli_call_if_known(struct cli *cli, const char *subcommand, ikv_reply **reply) {
    const ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text(subcommand)};
    int error = ikv_command(cli->project, 2, words, 0, reply);
    bool has_failed = error != IKV_OK && cli_reason(*reply) != REASON_UNKNOWN_SUBCOMMAND &&
                      cli_reason(*reply) != REASON_NO_PROJECT_COMMAND;
    return has_failed ? cli_fail_reply(cli, error, *reply, NULL) : EXIT_OK;
}

int cli_call_node(struct cli *cli, size_t argc, const ikv_bytes *argv, ikv_reply **reply) {
    ikv_reply *received = NULL;
    int error = ikv_node_command(cli->client, NULL, argc, argv, 0, &received);
    return end_call(cli, error, received, reply);
}

/* --- errors ----------------------------------------------------------------------------------- */

/* On a terminal, a message first erases the progress bar. */
static const char *line_start(void) {
    return isatty(STDERR_FILENO) == 1 ? "\r\033[K" : "";
}

static void print_error(const struct cli *cli, int code, const char *text) {
    struct buffer line = {0};
    if (cli->json) {
        struct slice bytes = slice_of(text);
        buffer_put_text(&line, "{\"error\":{\"exit\":");
        json_append_integer(&line, code);
        buffer_put_text(&line, ",\"message\":");
        json_append_string(&line, utf8_is_valid(bytes) ? bytes : slice_of("not UTF-8"));
        if (reason_of(text) != REASON_NONE) {
            json_put_text(&line, "reason", reason_table[reason_of(text)].code);
        }
        buffer_put_text(&line, "}}");
    } else {
        buffer_put_text(&line, line_start());
        buffer_put_text(&line, "invoke-kv: ");
        buffer_put_text(&line, text);
    }
    buffer_put_u8(&line, '\n');
    fwrite(line.data, 1, line.size, stderr);
    buffer_free(&line);
}

/* Formats a message for standard error. Its arguments may quote anything that the user typed. */
__attribute__((format(printf, 3, 0))) static void
format_message(char *text, size_t size, const char *format, va_list arguments) {
    char raw[MESSAGE_SIZE];
    vsnprintf(raw, sizeof raw, format, arguments);
    redact_copy(text, size, raw);
}

int cli_fail(const struct cli *cli, int code, const char *format, ...) {
    char text[2048];
    va_list arguments;
    va_start(arguments, format);
    format_message(text, sizeof text, format, arguments);
    va_end(arguments);
    if (cli->failure != NULL && cli->failure[0] == '\0') {
        snprintf(cli->failure, CLI_FAILURE_SIZE, "%.*s", CLI_FAILURE_SIZE - 1, text);
    }
    print_error(cli, code, text);
    return code;
}

int cli_exit_code(int error) {
    switch (error) {
    case IKV_OK:
        return EXIT_OK;
    case IKV_ERR_INVALID:
        return EXIT_USAGE;
    case IKV_ERR_TIMEOUT:
    case IKV_ERR_UNREACHABLE:
    case IKV_ERR_TLS:
    case IKV_ERR_PROTOCOL:
    case IKV_ERR_NO_LEADER:
    case IKV_ERR_CLOSED:
        return EXIT_UNREACHABLE;
    case IKV_ERR_UNKNOWN_OUTCOME:
        return EXIT_OUTCOME_UNKNOWN;
    case IKV_ERR_NOMEM:
    case IKV_ERR_FORKED:
    case IKV_ERR_DEADLOCK:
        return EXIT_LOCAL_ERROR;
    default:
        return EXIT_REFUSED;
    }
}

static const char *advice(int error) {
    switch (error) {
    case IKV_ERR_UNREACHABLE:
        return "check --server, and that the nodes are running";
    case IKV_ERR_TIMEOUT:
        return "try again, or increase --timeout";
    case IKV_ERR_NO_LEADER:
        return "the shard may have lost quorum; see invoke-kv cluster status";
    case IKV_ERR_TLS:
        return "check --ca-file and --tls-name, and whether the nodes use TLS (rediss://)";
    case IKV_ERR_PROTOCOL:
        return "check that --server is the client address of an invoke-kv node";
    case IKV_ERR_AUTH:
        return "check --project and --token-file, or --user and --secret-file";
    case IKV_ERR_PERMISSION:
        return "use a token or credential with the required permission";
    case IKV_ERR_QUOTA:
        return "delete keys, or raise the quota: invoke-kv project quota";
    case IKV_ERR_NO_SPACE:
        return "free disk space on the nodes";
    case IKV_ERR_STALE:
        return "try again, or increase --max-stale";
    case IKV_ERR_BUSY:
        return "try again later";
    case IKV_ERR_UNKNOWN_OUTCOME:
        return "check whether the write took effect before you retry";
    default:
        return NULL;
    }
}

enum reason_code cli_reason(const ikv_reply *reply) {
    return reply != NULL ? reason_of(ikv_reply_message(reply)) : REASON_NONE;
}

int cli_fail_reply(const struct cli *cli, int error, const ikv_reply *reply, const char *what) {
    const char *reply_text = reply != NULL ? ikv_reply_message(reply) : "";
    bool is_missing = cli_reason(reply) == REASON_NO_PROJECT;
    bool is_tagged =
        reason_strip_tag(reply_text).size < strlen(reply_text); /* the tag must stay last */
    const char *todo =
        is_missing  ? "create it with invoke-kv project create"
        : is_tagged ? NULL
        : slice_has_prefix(slice_of(reply_text), "WRONGTYPE")
            ? "see invoke-kv type and invoke-kv elements"
        : strstr(reply_text, "(state)") != NULL
            ? "the platform can change that with invoke-kv project limits --state active"
        : strstr(reply_text, "the DNS lookup is slow") != NULL
            ? "to wait for it, pass --timeout 30s"
            : advice(error);
    return cli_fail(cli, is_missing ? EXIT_NEGATIVE_RESULT : cli_exit_code(error), "%s%s%s%s%s",
                    what != NULL ? what : "", what != NULL ? ": " : "",
                    reply_text[0] != '\0' ? reply_text : ikv_strerror(error),
                    todo != NULL ? "; " : "", todo != NULL ? todo : "");
}

void cli_note(const struct cli *cli, const char *format, ...) {
    char text[MESSAGE_SIZE];
    va_list arguments;
    if (cli->quiet) {
        return;
    }
    va_start(arguments, format);
    format_message(text, sizeof text, format, arguments);
    va_end(arguments);
    fprintf(stderr, "%s%s\n", line_start(), text);
}

/* --- output ----------------------------------------------------------------------------------- */

static void write_out(struct cli *cli) {
    if (!cli->out_failed && fs_write(STDOUT_FILENO, buffer_slice(&cli->out)) != 0) {
        cli->out_failed = true;
        if (errno != EPIPE) {
            cli_fail(cli, EXIT_LOCAL_ERROR, "cannot write to standard output: %s", strerror(errno));
        }
    }
    cli->out.size = 0;
}

void cli_put(struct cli *cli, const void *data, size_t size) {
    buffer_append(&cli->out, data, size);
    if (cli->out.size >= FLUSH_SIZE) {
        write_out(cli);
    }
}

void cli_print(struct cli *cli, const char *format, ...) {
    char text[2048];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    ASSERT(size >= 0);
    cli_put(cli, text, (size_t)size < sizeof text ? (size_t)size : sizeof text - 1);
}

int cli_flush(struct cli *cli) {
    write_out(cli);
    return cli->out_failed ? EXIT_LOCAL_ERROR : EXIT_OK;
}

void cli_json_close(struct cli *cli) {
    cli_put(cli, "}\n", 2);
}

bool cli_is_terminal(void) {
    return isatty(STDOUT_FILENO) == 1;
}

void cli_put_cell(struct cli *cli, struct slice bytes) {
    struct buffer text = {0};
    utf8_append_escaped(&text, bytes, false);
    cli_put(cli, text.data, text.size);
    buffer_free(&text);
}

void cli_put_readable(struct cli *cli, struct slice bytes) {
    if (!cli_is_terminal() || bytes.size == 0) {
        cli_put(cli, bytes.data, bytes.size);
        return;
    }
    size_t start = 0;
    for (size_t i = 0; i < bytes.size; i++) {
        if (bytes.data[i] == '\n' || bytes.data[i] == '\t') {
            cli_put_cell(cli, slice_make(bytes.data + start, i - start));
            cli_put(cli, bytes.data + i, 1);
            start = i + 1;
        }
    }
    cli_put_cell(cli, slice_make(bytes.data + start, bytes.size - start));
}

int cli_confirm(const struct cli *cli, bool is_confirmed, const char *format, ...) {
    char question[2048];
    char answer[16] = "";
    va_list arguments;
    if (is_confirmed) {
        return EXIT_OK;
    }
    va_start(arguments, format);
    format_message(question, sizeof question, format, arguments);
    va_end(arguments);
    if (isatty(STDIN_FILENO) != 1) {
        return cli_fail(cli, EXIT_USAGE, "%s Pass --yes to confirm, because there is no terminal",
                        question);
    }
    fprintf(stderr, "%s [y/N] ", question);
    if (fgets(answer, sizeof answer, stdin) != NULL &&
        (strcmp(answer, "y\n") == 0 || strcmp(answer, "yes\n") == 0)) {
        return EXIT_OK;
    }
    return cli_fail(cli, EXIT_NEGATIVE_RESULT, "cancelled; nothing was changed");
}

/* --- values ----------------------------------------------------------------------------------- */

struct slice cli_slice(const ikv_value *value) {
    bool is_text =
        value->type == IKV_STRING || value->type == IKV_STATUS || value->type == IKV_ERROR;
    return is_text ? slice_make(value->data, value->size) : slice_make(NULL, 0);
}

const ikv_value *cli_field(const ikv_value *map, const char *name) {
    if (map->type != IKV_ARRAY) {
        return NULL;
    }
    for (size_t i = 0; i + 1 < map->size; i += 2) {
        if (slice_equal(cli_slice(&map->elements[i]), slice_of(name))) {
            return &map->elements[i + 1];
        }
    }
    return NULL;
}

bool cli_number(const ikv_value *value, int64_t *number) {
    if (value->type == IKV_INTEGER) {
        *number = value->integer;
        return true;
    }
    return number_parse_integer(cli_slice(value), number);
}

uint64_t cli_field_number(const ikv_value *map, const char *name) {
    const ikv_value *value = cli_field(map, name);
    int64_t number = 0;
    return value != NULL && cli_number(value, &number) && number > 0 ? (uint64_t)number : 0;
}

struct slice cli_field_text(const ikv_value *map, const char *name) {
    const ikv_value *value = cli_field(map, name);
    return value != NULL ? cli_slice(value) : slice_of("");
}

void cli_field_copy(const ikv_value *map, const char *name, char *to, size_t size) {
    struct slice text = cli_field_text(map, name);
    slice_to_text(text.size < size ? text : slice_of(""), to, size);
}
