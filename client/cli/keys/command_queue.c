/* The `queue` commands inspect job queues, and retry or cancel their jobs. */
#include <inttypes.h>

#include "base/json.h"
#include "client/cli/commands.h"
#include "client/cli/keys/walk.h"
#include "client/cli/units.h"
#include "protocol/commands/queue.h"

static const char *const states[] = {QUEUE_STATE_NAMES};

static struct buffer key_of(const struct arguments *arguments) {
    struct buffer key = {0};
    buffer_printf(&key, QUEUE_PREFIX "%s", arguments->words[0]);
    return key;
}

static int call_on_key(struct cli *cli, const char *command, struct slice key, ikv_reply **reply) {
    const ikv_bytes argv[] = {ikv_text(command), ikv_bytes_of(key.data, key.size)};
    return cli_call(cli, 2, argv, reply);
}

/* --- queue list ------------------------------------------------------------------------------- */

static void print_counts(struct cli *cli, struct slice name, const ikv_value *info) {
    bool has_due = cli_field_number(info, "due") > 0;
    uint64_t age_ms = cli_field_number(info, "oldest_due_age_ms");
    char age[UNITS_TEXT_SIZE];
    if (cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_bytes(&cli->out, "name", name);
        for (unsigned i = 0; i < QUEUE_STATES; i++) {
            json_put_unsigned(&cli->out, states[i], cli_field_number(info, states[i]));
        }
        json_put_optional(&cli->out, "oldest_due_age_ms", has_due, age_ms);
        cli_json_close(cli);
        return;
    }
    cli_put_cell(cli, name);
    for (unsigned i = 0; i < QUEUE_STATES; i++) {
        cli_print(cli, "%s %" PRIu64 " %s", i == 0 ? ":" : ",", cli_field_number(info, states[i]),
                  states[i]);
    }
    if (has_due) {
        cli_print(cli, "; the oldest due job has waited %s", units_format_duration(age_ms, age));
    }
    cli_put(cli, "\n", 1);
}

static int print_queue(void *data, struct slice key) {
    struct cli *cli = data;
    ikv_reply *type = NULL, *info = NULL;
    int code = call_on_key(cli, "TYPE", key, &type);
    if (code == EXIT_OK && slice_equal(cli_slice(ikv_reply_value(type)), slice_of("queue"))) {
        code = call_on_key(cli, "QINFO", key, &info);
    }
    if (code == EXIT_OK && info != NULL && key.size >= QUEUE_PREFIX_SIZE) {
        print_counts(cli, slice_make(key.data + QUEUE_PREFIX_SIZE, key.size - QUEUE_PREFIX_SIZE),
                     ikv_reply_value(info));
        code = cli_flush(cli);
    }
    ikv_reply_free(type);
    ikv_reply_free(info);
    return code;
}

int run_queue_list(struct cli *cli, const struct arguments *arguments) {
    (void)arguments;
    struct walk walk = {.prefix = slice_of(QUEUE_PREFIX)};
    int code = cli_connect(cli);
    while (code == EXIT_OK && !walk.is_done) {
        code = walk_next(cli, &walk, print_queue, cli);
    }
    walk_free(&walk);
    return code;
}

/* --- queue jobs ------------------------------------------------------------------------------- */

static void print_job_json(struct cli *cli, const ikv_value *fields) {
    static const char *const names[] = {QUEUE_FIELD_NAMES};
    json_open(&cli->out, NULL, '{');
    for (unsigned i = 0; i < QUEUE_FIELDS; i++) {
        if (fields[i].type == IKV_INTEGER) {
            json_put_integer(&cli->out, names[i], fields[i].integer);
        } else {
            json_put_bytes(&cli->out, names[i], cli_slice(&fields[i]));
        }
    }
    cli_json_close(cli);
}

static void print_job(struct cli *cli, const ikv_value *fields) {
    enum { ID, PAYLOAD, STATE, ATTEMPT = 4, ATTEMPTS, LAST_ERROR = 8 };
    cli_put_readable(cli, cli_slice(&fields[ID]));
    cli_put(cli, "\t", 1);
    cli_put_readable(cli, cli_slice(&fields[STATE]));
    cli_print(cli, "\t%" PRId64 "/%" PRId64 "\t", fields[ATTEMPT].integer,
              fields[ATTEMPTS].integer);
    cli_put_readable(cli, cli_slice(&fields[PAYLOAD]));
    cli_put(cli, "\t", 1);
    cli_put_readable(cli, cli_slice(&fields[LAST_ERROR]));
    cli_put(cli, "\n", 1);
}

/* Sets `cursor` for the next page, or empties it. */
static int print_page(struct cli *cli, const ikv_value *page, struct buffer *cursor) {
    bool is_valid =
        page->type == IKV_ARRAY && page->size == 2 && page->elements[1].type == IKV_ARRAY;
    for (size_t i = 0; is_valid && i < page->elements[1].size; i++) {
        const ikv_value *job = &page->elements[1].elements[i];
        is_valid = job->type == IKV_ARRAY && job->size >= QUEUE_FIELDS;
        if (is_valid) {
            (cli->json ? print_job_json : print_job)(cli, job->elements);
        }
    }
    if (!is_valid) {
        return cli_fail(cli, EXIT_UNREACHABLE, "the server's reply to QLIST is malformed");
    }
    buffer_assign(cursor, cli_slice(&page->elements[0]));
    return cli_flush(cli);
}

static bool is_state(const char *word) {
    for (unsigned i = 0; i < QUEUE_STATES; i++) {
        if (strcmp(word, states[i]) == 0) {
            return true;
        }
    }
    return false;
}

int run_queue_jobs(struct cli *cli, const struct arguments *arguments) {
    const char *state = argument_option(arguments, "state");
    if (state != NULL && !is_state(state)) {
        return cli_fail(cli, EXIT_USAGE, "--state: '%s' is not due, delayed, active or dead",
                        state);
    }
    struct buffer key = key_of(arguments), cursor = {0};
    int code;
    do {
        const ikv_bytes argv[] = {ikv_text("QLIST"),  key_bytes(&key),
                                  ikv_text("CURSOR"), key_bytes(&cursor),
                                  ikv_text("STATE"),  ikv_text(state != NULL ? state : "")};
        ikv_reply *reply = NULL;
        code = cli_call(cli, state != NULL ? 6 : 4, argv, &reply);
        code = code == EXIT_OK ? print_page(cli, ikv_reply_value(reply), &cursor) : code;
        ikv_reply_free(reply);
    } while (code == EXIT_OK && cursor.size > 0);
    buffer_free(&key);
    buffer_free(&cursor);
    return code;
}

/* --- queue retry, queue cancel ---------------------------------------------------------------- */

/* Runs a command on the job IDs, and prints how many jobs it has changed. */
static int change_jobs(struct cli *cli, const struct arguments *arguments, const char *command,
                       const char *outcome) {
    size_t n = (size_t)arguments->n_words;
    struct buffer key = key_of(arguments);
    ikv_bytes *argv = mem_alloc((n + 1) * sizeof *argv);
    argv[0] = ikv_text(command);
    argv[1] = key_bytes(&key);
    for (size_t i = 1; i < n; i++) {
        argv[i + 1] = ikv_text(arguments->words[i]);
    }
    ikv_reply *reply = NULL;
    int code = cli_call(cli, n + 1, argv, &reply);
    int64_t count = code == EXIT_OK ? ikv_reply_value(reply)->integer : 0;
    if (code == EXIT_OK && cli->json) {
        json_open(&cli->out, NULL, '{');
        json_put_integer(&cli->out, outcome, count);
        cli_json_close(cli);
    } else if (code == EXIT_OK) {
        cli_print(cli, "%" PRId64 "\n", count);
    }
    ikv_reply_free(reply);
    mem_free(argv);
    buffer_free(&key);
    return code == EXIT_OK && count == 0 ? EXIT_NEGATIVE_RESULT : code;
}

int run_queue_retry(struct cli *cli, const struct arguments *arguments) {
    return change_jobs(cli, arguments, "QRETRY", "retried");
}

int run_queue_cancel(struct cli *cli, const struct arguments *arguments) {
    return change_jobs(cli, arguments, "QCANCEL", "canceled");
}
