#include "client/cli/transfer/cli_runner.h"

/* A batch may have to wait for a new leader, or carry a value of many MiB. */
enum { IMPORT_TIMEOUT_MS = 60000 };

static void begin_transaction(struct cli_runner *runner) {
    ikv_project *project = runner->project != NULL ? runner->project : runner->cli->project;
    ikv_project *selected = NULL;
    if (runner->base.database > 0) {
        (void)ikv_project_select(project, runner->base.database, &selected); /* NULL on failure */
        project = selected;
    }
    runner->transaction = ikv_transaction_new(project);
    runner->error = runner->transaction != NULL ? IKV_OK : IKV_ERR_NOMEM;
    ikv_project_close(selected);
}

static void add_command(struct runner *base, size_t argc, const struct slice *argv) {
    struct cli_runner *runner = (struct cli_runner *)base;
    if (runner->n_commands++ == 0) {
        begin_transaction(runner);
    }
    if (runner->error == IKV_OK) {
        ikv_bytes *arguments = mem_alloc(argc * sizeof *arguments);
        for (size_t i = 0; i < argc; i++) {
            arguments[i] = ikv_bytes_of(argv[i].data, argv[i].size);
        }
        runner->error = ikv_transaction_add(runner->transaction, argc, arguments);
        mem_free(arguments);
    }
}

static int exec_transaction(struct runner *base) {
    struct cli_runner *runner = (struct cli_runner *)base;
    size_t n_commands = runner->n_commands;
    int error = runner->error;
    ikv_reply_free(runner->reply);
    runner->reply = NULL;
    if (error == IKV_OK) {
        if (runner->is_export) {
            ikv_transaction_allow_stale(runner->transaction);
        }
        error = ikv_transaction_run(runner->transaction, runner->timeout_ms, &runner->reply);
    }
    ikv_transaction_free(runner->transaction);
    runner->n_commands = 0;
    base->has_failed = error != IKV_OK && cli_exit_code(error) != EXIT_REFUSED;
    base->is_rolled_back =
        runner->reply != NULL && !runner->is_export &&
        (error == IKV_ERR_QUOTA || (error == IKV_ERR_TOO_BIG && !runner->returns_too_big));
    if (base->is_rolled_back) {
        return EXIT_OK;
    }
    if (error != IKV_OK) {
        return error == IKV_ERR_TOO_BIG && runner->returns_too_big
                   ? CLI_RUNNER_TOO_BIG
                   : cli_fail_reply(runner->cli, error, runner->reply, runner->context);
    }
    const ikv_value *value = ikv_reply_value(runner->reply);
    if (value->type == IKV_ARRAY && value->size == n_commands) {
        runner->unread[0] = *value;
        runner->depth = 1;
        return EXIT_OK;
    }
    return cli_fail(runner->cli, EXIT_UNREACHABLE,
                    runner->is_export
                        ? "export failed: the server sent an unexpected reply while reading keys"
                        : "unexpected reply to a transaction");
}

static struct runner_result next_result(struct runner *base) {
    struct cli_runner *runner = (struct cli_runner *)base;
    if (base->is_rolled_back) {
        return (struct runner_result){.type = RUNNER_ERROR,
                                      .text = slice_of(ikv_reply_message(runner->reply))};
    }
    while (runner->depth > 0 && runner->unread[runner->depth - 1].size == 0) {
        runner->depth--;
    }
    if (runner->depth == 0) {
        return (struct runner_result){.type = RUNNER_OTHER};
    }
    ikv_value *array = &runner->unread[runner->depth - 1];
    const ikv_value *value = array->elements++;
    array->size--;
    if (value->type == IKV_ARRAY && runner->depth < CLI_RUNNER_DEPTH) {
        runner->unread[runner->depth++] = *value;
        return (struct runner_result){.type = RUNNER_ARRAY, .integer = (int64_t)value->size};
    }
    return (struct runner_result){.type = value->type == IKV_NIL       ? RUNNER_NIL
                                          : value->type == IKV_INTEGER ? RUNNER_INTEGER
                                          : value->type == IKV_STRING  ? RUNNER_STRING
                                          : value->type == IKV_ERROR   ? RUNNER_ERROR
                                                                       : RUNNER_OTHER,
                                  .integer = value->type == IKV_INTEGER ? value->integer : 0,
                                  .text = cli_slice(value)};
}

void cli_runner_init(struct cli_runner *runner, struct cli *cli, bool is_export) {
    uint32_t timeout_ms = (uint32_t)cli->connection.timeout_ms;
    *runner = (struct cli_runner){
        .base = {.add = add_command, .exec = exec_transaction, .next = next_result},
        .cli = cli,
        .timeout_ms = is_export || timeout_ms > IMPORT_TIMEOUT_MS ? timeout_ms : IMPORT_TIMEOUT_MS,
        .is_export = is_export};
}

void cli_runner_free(struct cli_runner *runner) {
    ikv_reply_free(runner->reply);
}
