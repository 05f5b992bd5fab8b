/* The `slowlog` and `hotkeys` commands list a project's slow operations and busiest keys. */
#include <inttypes.h>
#include <time.h>

#include "base/json.h"
#include "client/cli/commands.h"
#include "client/cli/units.h"

enum { COUNT_MAX = 4096, US_PER_MS = 1000 };

/* Calls PROJECT `what` with --limit. */
static int send_request(struct cli *cli, const struct arguments *arguments, const char *what,
                        ikv_reply **reply) {
    const char *limit = argument_option(arguments, "limit");
    int64_t number;
    if (limit != NULL && !units_parse_number(limit, 1, COUNT_MAX, &number)) {
        return cli_fail(cli, EXIT_USAGE, "--limit: '%s' is not a number from 1 to %d", limit,
                        COUNT_MAX);
    }
    const ikv_bytes words[] = {ikv_text("PROJECT"), ikv_text(what),
                               ikv_text(limit != NULL ? limit : "20")};
    return cli_call(cli, 3, words, reply);
}

static void print_database(struct cli *cli, const ikv_value *entry) {
    uint64_t database = cli_field_number(entry, "db");
    if (database != 0) {
        cli_print(cli, "  (database %" PRIu64 ")", database);
    }
}

/* Nodes of earlier releases do not report the database. */
static void put_database_json(struct cli *cli, const ikv_value *entry) {
    if (cli_field(entry, "db") != NULL) {
        json_put_unsigned(&cli->out, "db", cli_field_number(entry, "db"));
    }
}

/* --- slowlog ---------------------------------------------------------------------------------- */

static void print_operation(struct cli *cli, const ikv_value *operation) {
    const ikv_value *words = cli_field(operation, "words");
    time_t at_s = (time_t)(cli_field_number(operation, "at_ms") / 1000);
    struct tm parts = {0};
    char when[32];
    (void)localtime_r(&at_s, &parts);
    strftime(when, sizeof when, "%Y-%m-%d %H:%M:%S", &parts);
    cli_print(cli, "%s %7" PRIu64 " ms  node %" PRIu64 " ", when,
              cli_field_number(operation, "duration_us") / US_PER_MS,
              cli_field_number(operation, "node"));
    for (size_t i = 0; words != NULL && i < words->size; i++) {
        cli_put(cli, " ", 1);
        cli_put_cell(cli, cli_slice(&words->elements[i]));
    }
    print_database(cli, operation);
    uint64_t cpu_ms = cli_field_number(operation, "script_cpu_ms");
    if (cpu_ms > 0) {
        cli_print(cli, "  (%" PRIu64 " ms of CPU time)", cpu_ms);
    }
    struct slice wait = cli_field_text(operation, "wait");
    if (wait.size > 0 && cpu_ms == 0 && !slice_equal(wait, slice_of("execution"))) {
        cli_print(cli, "  (wait: ");
        cli_put_cell(cli, wait);
        cli_print(cli, ")");
    }
    cli_print(cli, "%s\n", cli_field_number(operation, "failed") > 0 ? "  (failed)" : "");
}

static void print_source(struct cli *cli, const ikv_value *source) {
    if (source == NULL) {
        cli_print(cli, "    (the source is not in the project's script cache)\n");
        return;
    }
    for (struct slice rest = cli_slice(source); rest.size > 0;) {
        cli_print(cli, "    ");
        cli_put_readable(cli, slice_cut(&rest, '\n'));
        cli_print(cli, "\n");
    }
}

static void print_operation_json(struct cli *cli, const ikv_value *operation,
                                 const ikv_value *source) {
    static const char *const numbers[] = {"at_ms", "duration_us", "script_cpu_ms", "node"};
    const ikv_value *words = cli_field(operation, "words");
    struct buffer *out = &cli->out;
    json_open(out, NULL, '{');
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        json_put_unsigned(out, numbers[i], cli_field_number(operation, numbers[i]));
    }
    json_put_bool(out, "failed", cli_field_number(operation, "failed") > 0);
    json_put_bytes(out, "client", cli_field_text(operation, "client"));
    json_put_bytes(out, "name", cli_field_text(operation, "name"));
    json_open(out, "words", '[');
    for (size_t i = 0; words != NULL && i < words->size; i++) {
        json_put_readable(out, NULL, cli_slice(&words->elements[i]));
    }
    json_close(out, ']');
    put_database_json(cli, operation);
    json_put_bytes(out, "wait", cli_field_text(operation, "wait"));
    json_put_bytes(out, "script", cli_field_text(operation, "script"));
    if (source != NULL) {
        json_put_bytes(out, "source", cli_slice(source));
    }
    cli_json_close(cli);
}

/* Leaves *reply NULL if the script is not cached. The caller always frees it. */
static int read_source(struct cli *cli, struct slice sha, ikv_reply **reply) {
    const ikv_bytes words[] = {ikv_text("SCRIPT"), ikv_text("SHOW"),
                               ikv_bytes_of(sha.data, sha.size)};
    int error = ikv_command(cli->project, 3, words, 0, reply);
    if (error != IKV_OK && *reply != NULL &&
        slice_has_prefix(slice_of(ikv_reply_message(*reply)), "NOSCRIPT ")) {
        ikv_reply_free(*reply);
        *reply = NULL;
        return EXIT_OK;
    }
    return error == IKV_OK ? EXIT_OK : cli_fail_reply(cli, error, *reply, "cannot read a script");
}

static int print_entry(struct cli *cli, const ikv_value *operation, bool with_source) {
    ikv_reply *reply = NULL;
    int code =
        with_source ? read_source(cli, cli_field_text(operation, "script"), &reply) : EXIT_OK;
    const ikv_value *source = reply != NULL ? ikv_reply_value(reply) : NULL;
    if (code == EXIT_OK && cli->json) {
        print_operation_json(cli, operation, source);
    } else if (code == EXIT_OK) {
        print_operation(cli, operation);
        if (with_source) {
            print_source(cli, source);
        }
    }
    ikv_reply_free(reply);
    return code;
}

static bool is_first_of_script(const ikv_value *list, size_t at) {
    struct slice sha = cli_field_text(&list->elements[at], "script");
    for (size_t i = 0; i < at; i++) {
        if (slice_equal(sha, cli_field_text(&list->elements[i], "script"))) {
            return false;
        }
    }
    return sha.size > 0;
}

int run_slowlog(struct cli *cli, const struct arguments *arguments) {
    bool with_sources = argument_option(arguments, "scripts") != NULL;
    bool has_scripts = false;
    ikv_reply *reply = NULL;
    int code = send_request(cli, arguments, "SLOWLOG", &reply);
    const ikv_value *list = code == EXIT_OK ? ikv_reply_value(reply) : NULL;
    for (size_t i = 0; code == EXIT_OK && i < list->size; i++) {
        bool is_first = is_first_of_script(list, i);
        has_scripts |= is_first;
        code = print_entry(cli, &list->elements[i], is_first && with_sources);
    }
    ikv_reply_free(reply);
    if (has_scripts && !with_sources && !cli->json) {
        code = cli_flush(cli);
        cli_note(cli, "add --scripts to see the source of the scripts");
    }
    return code;
}

/* --- hotkeys ---------------------------------------------------------------------------------- */

static void print_key(struct cli *cli, const ikv_value *key) {
    const ikv_value *name = cli_field(key, "key");
    const ikv_value *rate = cli_field(key, "requests_per_second");
    if (name == NULL || rate == NULL) {
        return;
    }
    bool is_truncated = cli_field_number(key, "key_bytes") > name->size;
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "key", cli_slice(name));
        json_put_bool(&cli->out, "is_cut", is_truncated);
        json_put_name(&cli->out, "requests_per_second");
        cli_put(cli, rate->data, rate->size);
        put_database_json(cli, key);
        cli_json_close(cli);
        return;
    }
    cli_print(cli, "%10.*s /s  ", (int)rate->size, rate->data);
    cli_put_cell(cli, cli_slice(name));
    cli_print(cli, "%s", is_truncated ? "..." : "");
    print_database(cli, key);
    cli_put(cli, "\n", 1);
}

int run_hotkeys(struct cli *cli, const struct arguments *arguments) {
    ikv_reply *reply = NULL;
    int code = send_request(cli, arguments, "HOTKEYS", &reply);
    const ikv_value *keys = code == EXIT_OK ? cli_field(ikv_reply_value(reply), "keys") : NULL;
    for (size_t i = 0; keys != NULL && i < keys->size; i++) {
        print_key(cli, &keys->elements[i]);
    }
    ikv_reply_free(reply);
    return code;
}
