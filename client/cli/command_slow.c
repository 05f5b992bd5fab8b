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
    uint64_t cpu_ms = cli_field_number(operation, "script_cpu_ms");
    if (cpu_ms > 0) {
        cli_print(cli, "  (%" PRIu64 " ms of CPU time)", cpu_ms);
    }
    cli_print(cli, "%s\n", cli_field_number(operation, "failed") > 0 ? "  (failed)" : "");
}

static void print_operation_json(struct cli *cli, const ikv_value *operation) {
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
    cli_json_close(cli);
}

int run_slowlog(struct cli *cli, const struct arguments *arguments) {
    ikv_reply *reply = NULL;
    int code = send_request(cli, arguments, "SLOWLOG", &reply);
    const ikv_value *list = code == EXIT_OK ? ikv_reply_value(reply) : NULL;
    for (size_t i = 0; list != NULL && i < list->size; i++) {
        if (cli->json) {
            print_operation_json(cli, &list->elements[i]);
        } else {
            print_operation(cli, &list->elements[i]);
        }
    }
    ikv_reply_free(reply);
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
        cli_json_close(cli);
        return;
    }
    cli_print(cli, "%10.*s /s  ", (int)rate->size, rate->data);
    cli_put_cell(cli, cli_slice(name));
    cli_print(cli, "%s\n", is_truncated ? "..." : "");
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
