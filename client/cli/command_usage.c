/* usage and project limits. */
#include <inttypes.h>
#include <string.h>

#include "base/json.h"
#include "client/cli/commands.h"
#include "formats/table/csv.h"
#include "protocol/project_settings.h"

static const char *const metric_names[] = {"reads",        "writes",        "bytes_received",
                                           "bytes_sent",   "script_cpu_us", "refused",
                                           "stored_bytes", "extra_work",    "evicted_keys"};
enum { N_METRICS = sizeof metric_names / sizeof metric_names[0] };

/* Appends the option as a keyword and a value if it was given. Returns the new number of words. */
static size_t add_option(ikv_bytes *words, size_t n, const struct arguments *arguments,
                         const char *name) {
    const char *value = argument_option(arguments, name);
    if (value != NULL) {
        words[n++] = ikv_text(name);
        words[n++] = ikv_text(value);
    }
    return n;
}

/* ---- usage ---- */

static void print_table(struct cli *cli, const ikv_value *days) {
    uint64_t totals[N_METRICS] = {0};
    cli_print(cli, "%-10s", "date");
    for (unsigned i = 0; i < N_METRICS; i++) {
        cli_print(cli, " %14s", metric_names[i]);
    }
    for (size_t at = 0; at < days->size; at++) {
        cli_put(cli, "\n", 1);
        cli_put_readable(cli, cli_field_text(&days->elements[at], "date"));
        for (unsigned i = 0; i < N_METRICS; i++) {
            uint64_t number = cli_field_number(&days->elements[at], metric_names[i]);
            totals[i] += number;
            cli_print(cli, " %14" PRIu64, number);
        }
    }
    cli_print(cli, "\n%-10s", "total");
    for (unsigned i = 0; i < N_METRICS; i++) {
        if (strcmp(metric_names[i], "stored_bytes") == 0) {
            cli_print(cli, " %14s", "-");
        } else {
            cli_print(cli, " %14" PRIu64, totals[i]);
        }
    }
    cli_put(cli, "\n", 1);
}

static void print_csv(struct cli *cli, struct slice name, const ikv_value *days) {
    cli_print(cli, "project,date");
    for (unsigned i = 0; i < N_METRICS; i++) {
        cli_print(cli, ",%s", metric_names[i]);
    }
    for (size_t at = 0; at < days->size; at++) {
        cli_put(cli, "\n", 1);
        csv_write(&cli->out, name, true);
        cli_put(cli, ",", 1);
        csv_write(&cli->out, cli_field_text(&days->elements[at], "date"), true);
        for (unsigned i = 0; i < N_METRICS; i++) {
            cli_print(cli, ",%" PRIu64, cli_field_number(&days->elements[at], metric_names[i]));
        }
    }
    cli_put(cli, "\n", 1);
}

static void print_json(struct cli *cli, struct slice name, const ikv_value *days) {
    json_open(&cli->out, NULL, '{');
    json_put_bytes(&cli->out, "name", name);
    json_open(&cli->out, "days", '[');
    for (size_t at = 0; at < days->size; at++) {
        const ikv_value *day = &days->elements[at];
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "date", cli_field_text(day, "date"));
        for (unsigned i = 0; i < N_METRICS; i++) {
            json_put_unsigned(&cli->out, metric_names[i], cli_field_number(day, metric_names[i]));
        }
        json_close(&cli->out, '}');
    }
    json_close(&cli->out, ']');
    cli_json_close(cli);
}

static int print_usage(struct cli *cli, const ikv_value *usage, bool is_csv) {
    const ikv_value *days = cli_field(usage, "days");
    if (days == NULL || days->type != IKV_ARRAY) {
        return cli_fail(cli, EXIT_REFUSED, "the server's reply has no list of days");
    }
    if (cli->json) {
        print_json(cli, cli_field_text(usage, "name"), days);
    } else if (is_csv) {
        print_csv(cli, cli_field_text(usage, "name"), days);
    } else {
        print_table(cli, days);
    }
    return EXIT_OK;
}

int run_usage(struct cli *cli, const struct arguments *arguments) {
    ikv_bytes words[7] = {ikv_text("PROJECT"), ikv_text("USAGE")};
    size_t n = add_option(words, 3, arguments, "from");
    n = add_option(words, n, arguments, "to");
    bool is_csv = argument_option(arguments, "csv") != NULL;
    if (n == 3 && !is_csv) {
        return run_project_info(cli, arguments);
    }
    if (is_csv && cli->json) {
        return cli_fail(cli, EXIT_USAGE, "--csv and --json are mutually exclusive");
    }
    ikv_reply *reply = NULL;
    words[2] = ikv_text(cli->connection.project != NULL ? cli->connection.project : "default");
    int code = cli_call(cli, n, words, &reply);
    code = code == EXIT_OK ? print_usage(cli, ikv_reply_value(reply), is_csv) : code;
    ikv_reply_free(reply);
    return code;
}

/* ---- limits ---- */

/* An older server omits the settings that it does not know. */
static void put_field(struct cli *cli, const ikv_value *limits, const char *name) {
    const ikv_value *value = cli_field(limits, name);
    if (value == NULL) {
        return;
    }
    if (value->type == IKV_NIL) {
        json_put_null(&cli->out, name);
    } else if (value->type == IKV_INTEGER) {
        json_put_unsigned(&cli->out, name, cli_field_number(limits, name));
    } else {
        json_put_bytes(&cli->out, name, cli_field_text(limits, name));
    }
}

static void print_setting(struct cli *cli, const ikv_value *limits,
                          const struct project_setting *setting) {
    const ikv_value *own = cli_field(limits, setting->name);
    if (own == NULL) {
        return;
    }
    const char *field = own->type == IKV_NIL ? setting->default_name : setting->name;
    bool is_limit = (setting->flags & SETTING_NODE_LIMIT) != 0;
    cli_print(cli, "%-20s ", setting->name);
    if (setting->choices != NULL) {
        struct slice text = cli_field_text(limits, field);
        cli_print(cli, "%.*s", (int)text.size, (const char *)text.data);
    } else if (is_limit && cli_field_number(limits, field) == 0) {
        cli_print(cli, "unlimited");
    } else {
        cli_print(cli, "%" PRIu64 "%s", cli_field_number(limits, field),
                  is_limit ? " per node" : "");
    }
    cli_print(cli, "%s\n", own->type == IKV_NIL ? " (default)" : "");
}

static void print_limits(struct cli *cli, const ikv_value *limits) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        put_field(cli, limits, "name");
        PROJECT_SETTINGS_EACH (setting) {
            put_field(cli, limits, setting->name);
            put_field(cli, limits, setting->default_name);
        }
        cli_json_close(cli);
        return;
    }
    print_setting(cli, limits, &project_settings[PROJECT_SETTING_STATE]);
    PROJECT_SETTINGS_EACH (setting) {
        if (setting->id != PROJECT_SETTING_STATE) {
            print_setting(cli, limits, setting);
        }
    }
}

int run_project_limits(struct cli *cli, const struct arguments *arguments) {
    ikv_bytes words[3 + 2 * PROJECT_SETTING_COUNT] = {ikv_text("PROJECT"), ikv_text("SET-LIMITS"),
                                                      ikv_text(arguments->words[0])};
    ikv_reply *reply = NULL;
    size_t n = 3;
    PROJECT_SETTINGS_EACH (setting) {
        n = add_option(words, n, arguments, setting->option);
    }
    int code = n > 3 ? cli_call_node(cli, n, words, NULL) : EXIT_OK;
    words[1] = ikv_text("LIMITS");
    code = code == EXIT_OK ? cli_call(cli, 3, words, &reply) : code;
    if (code == EXIT_OK) {
        print_limits(cli, ikv_reply_value(reply));
    }
    ikv_reply_free(reply);
    return code;
}
