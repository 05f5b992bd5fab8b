/* The `atomic` command, an all-or-nothing operation on several keys. Its arguments are those of the
 * server's ATOMIC. */
#include <inttypes.h>

#include "base/json.h"
#include "base/mem.h"
#include "client/cli/commands.h"

static int print_failed_check(struct cli *cli, int64_t number) {
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bool(&cli->out, "done", false);
        json_put_integer(&cli->out, "unmet", number);
        cli_json_close(cli);
    } else {
        cli_note(cli, "invoke-kv: the check in part %" PRId64 " failed; nothing was changed",
                 number);
    }
    return EXIT_NEGATIVE_RESULT;
}

/* Prints a part's result: a version, or for GET a value and its version. */
static void print_part(struct cli *cli, const ikv_value *part) {
    bool has_value = part->type == IKV_ARRAY && part->size == 2;
    int64_t version = has_value ? part->elements[1].integer : part->integer;
    has_value = has_value && part->elements[0].type != IKV_NIL; /* A collection has none. */
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_integer(&cli->out, "version", version);
        if (has_value) {
            json_put_bytes(&cli->out, "value", cli_slice(&part->elements[0]));
        }
        json_close(&cli->out, '}');
        return;
    }
    cli_print(cli, "%" PRId64, version);
    if (has_value) {
        cli_put(cli, " ", 1);
        cli_put_readable(cli, cli_slice(&part->elements[0]));
    }
    cli_put(cli, "\n", 1);
}

static int print_parts(struct cli *cli, const ikv_value *parts) {
    if (parts->type == IKV_INTEGER) {
        return print_failed_check(cli, parts->integer);
    }
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bool(&cli->out, "done", true);
        json_open(&cli->out, "parts", '[');
    }
    for (size_t i = 0; i < parts->size; i++) {
        print_part(cli, &parts->elements[i]);
    }
    if (cli->json) {
        json_close(&cli->out, ']');
        cli_json_close(cli);
    }
    return EXIT_OK;
}

int run_atomic(struct cli *cli, const struct arguments *arguments) {
    size_t n = (size_t)arguments->n_words;
    ikv_reply *reply = NULL;
    ikv_bytes *argv = mem_alloc((n + 1) * sizeof *argv);
    argv[0] = ikv_text("ATOMIC");
    for (size_t i = 0; i < n; i++) {
        argv[i + 1] = ikv_text(arguments->words[i]);
    }
    int code = cli_call(cli, n + 1, argv, &reply);
    if (code == EXIT_OK) {
        code = print_parts(cli, ikv_reply_value(reply));
    }
    ikv_reply_free(reply);
    mem_free(argv);
    return code;
}
