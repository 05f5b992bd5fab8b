/* Runs several commands atomically, provided that the watched keys are unchanged. */
#include "base/assert.h"
#include "base/limits.h"
#include "node/machine/exec/apply.h"

/* The maximum size of a reply to INCRBYFLOAT. */
enum { FLOAT_ANSWER_MAX = 8 * 1024 };

static uint64_t version_of(const struct row *row) {
    return row->exists ? row->version : 0;
}

enum error_code apply_check_watches(struct machine *machine, const struct command *command,
                                    struct reader *args, uint32_t n_args, bool *hold,
                                    uint32_t *n_nested, struct error *error) {
    const struct project *project = projects_find(&machine->projects, command->project);
    uint32_t n_watched = (uint32_t)bytes_get_u64(command_next_arg(args).data);
    enum error_code code = ERROR_NONE;
    *hold = true;
    *n_nested = n_args - 1 - 2 * n_watched;
    for (uint32_t i = 0; i < n_watched && *hold && code == ERROR_NONE; i++) {
        struct slice key = command_next_arg(args);
        uint64_t version = bytes_get_u64(command_next_arg(args).data);
        struct row row;
        code = row_find(machine, project, key, &row, error);
        *hold = version_of(&row) == version;
    }
    return code;
}

static void refuse_answer(struct result *result) {
    result_set_error(result, ERROR_TOOBIG,
                     "the answers of this transaction have more than %llu bytes together; this "
                     "command was not carried out",
                     (unsigned long long)LIMIT_TRANSACTION_ANSWER);
}

/* Computes an upper bound for the data in a write's reply. Integers and status replies count as
 * 0. */
static enum error_code answer_size(const struct batch_context *batch, const struct command *command,
                                   uint64_t *size, struct error *error) {
    *size = command->kind == COMMAND_INCREMENT_FLOAT ? FLOAT_ANSWER_MAX : 0;
    if (!command_answers_value(command)) {
        return ERROR_NONE;
    }
    struct reader args = reader_make(command->args);
    struct target target;
    enum error_code code = apply_find(batch, command, command_next_arg(&args), &target, error);
    *size = target.row.size;
    return code;
}

/* Whether another reply of this size fits in the transaction's reply. */
static bool has_room(const struct result *results, uint64_t size) {
    return size == 0 || results->data.size + size <= LIMIT_TRANSACTION_ANSWER;
}

/* A write is not executed if its reply would not fit. */
static enum error_code carry_out(const struct batch_context *batch, const struct command *command,
                                 const struct result *results, struct result *answer,
                                 struct error *error) {
    uint64_t size = 0;
    enum error_code code = ERROR_NONE;
    if (command_is_write(command->kind)) {
        code = answer_size(batch, command, &size, error);
    }
    if (code != ERROR_NONE) {
        return code;
    }
    if (!has_room(results, size)) {
        refuse_answer(answer);
        return ERROR_NONE;
    }
    return apply_command(batch, command, answer, error);
}

/* A read's reply that does not fit becomes an error. An error that does not fit is reduced to its
 * code, for which the front end supplies a message. */
static void add_answer(struct result *results, struct result *answer) {
    bool fits = has_room(results, answer->data.size);
    if (!fits && answer->kind != RESULT_ERROR) {
        refuse_answer(answer);
        fits = has_room(results, answer->data.size);
    }
    if (!fits) {
        buffer_free(&answer->data);
    }
    result_add_result(results, answer);
    result_free(answer);
}

enum error_code apply_nested(const struct batch_context *batch, const struct command *outer,
                             struct slice bytes, struct result *result, struct error *error) {
    struct command nested;
    enum error_code code = command_decode_nested(outer, bytes, &nested, error);
    ASSERT(code == ERROR_NONE); /* validated with the enclosing command */
    return apply_command(batch, &nested, result, error);
}

/* `batch` is NULL for a read-only transaction. */
static enum error_code run_transaction(struct machine *machine, const struct batch_context *batch,
                                       const struct command *command, struct result *result,
                                       struct error *error) {
    struct reader args = reader_make(command->args);
    uint32_t n_nested;
    bool hold;
    enum error_code code =
        apply_check_watches(machine, command, &args, command->n_args, &hold, &n_nested, error);
    if (code != ERROR_NONE || !hold) {
        result->kind = RESULT_NIL;
        return code;
    }
    result_begin_results(result, n_nested);
    for (uint32_t i = 0; i < n_nested && code == ERROR_NONE; i++) {
        struct result answer = {0};
        struct command nested;
        code = command_decode_nested(command, command_next_arg(&args), &nested, error);
        ASSERT(code == ERROR_NONE); /* validated with the enclosing command */
        code = batch != NULL ? carry_out(batch, &nested, result, &answer, error)
                             : read_command(machine, &nested, &answer, error);
        add_answer(result, &answer);
    }
    return code;
}

enum error_code apply_transaction(const struct batch_context *batch, const struct command *command,
                                  struct result *result, struct error *error) {
    return run_transaction(batch->machine, batch, command, result, error);
}

enum error_code read_transaction(struct machine *machine, const struct project *project,
                                 const struct command *command, struct result *result,
                                 struct error *error) {
    (void)project;
    return run_transaction(machine, NULL, command, result, error);
}

enum error_code read_versions(struct machine *machine, const struct project *project,
                              const struct command *command, struct result *result,
                              struct error *error) {
    struct reader args = reader_make(command->args);
    enum error_code code = ERROR_NONE;
    result->kind = RESULT_INTEGERS;
    for (uint32_t i = 0; i < command->n_args && code == ERROR_NONE; i++) {
        struct row row;
        code = row_find(machine, project, command_next_arg(&args), &row, error);
        buffer_put_u64(&result->data, version_of(&row));
    }
    return code;
}
