/* Applies the effects of scripts that the leader has run (node/scripts/scripts.h). */
#include "node/machine/exec/apply.h"

#include "base/assert.h"

/* The leader runs a script and proposes its effects, never the EVAL itself. */
enum error_code apply_eval(const struct batch_context *batch, const struct command *command,
                           struct result *result, struct error *error) {
    (void)batch;
    (void)command;
    (void)error;
    result_set_error(result, ERROR_INVALID, "a script is run by the leader, not applied");
    return ERROR_NONE;
}

static struct command next_nested(const struct command *command, struct reader *args) {
    struct command nested;
    enum error_code code = command_decode_nested(command, command_next_arg(args), &nested, NULL);
    ASSERT(code == ERROR_NONE); /* validated with the enclosing command */
    return nested;
}

/* Removing more than the project holds means that keys are repeated. This is checked because the
 * script process is not trusted. */
static bool removes_too_much(const struct batch_context *batch, const struct command *command,
                             uint64_t removed) {
    const struct project *project = apply_existing_project(batch, command);
    return removed > (project != NULL ? project->used_bytes : 0);
}

/* Sets an error result unless all writes together fit the quota. Each key is written at most once,
 * so the sizes can be summed before any row changes. */
static enum error_code check_quota(const struct batch_context *batch, const struct command *command,
                                   struct reader args, uint32_t n_nested, bool *fits,
                                   struct result *result, struct error *error) {
    uint64_t added = 0;
    uint64_t removed = 0;
    *fits = false;
    for (uint32_t i = 0; i < n_nested; i++) {
        struct command nested = next_nested(command, &args);
        struct reader words = reader_make(nested.args);
        struct slice key = command_next_arg(&words);
        struct target target;
        if (nested.kind != COMMAND_SET && nested.kind != COMMAND_DELETE) {
            continue;
        }
        enum error_code code = apply_find(batch, &nested, key, &target, error);
        if (code != ERROR_NONE) {
            return code;
        }
        removed += target.row.exists ? key.size + target.row.size : 0;
        added += nested.kind == COMMAND_SET ? key.size + command_next_arg(&words).size : 0;
    }
    if (removes_too_much(batch, command, removed)) {
        result_set_error(result, ERROR_INVALID, "a script's effects name a key twice");
        return ERROR_NONE;
    }
    enum error_code code = apply_check_quota(batch, command, added, removed, result, error);
    *fits = result->kind != RESULT_ERROR;
    return code;
}

/* The quota was checked for all writes together. Intermediate states may exceed it. */
static enum error_code store(const struct batch_context *batch, const struct command *set,
                             struct project *project, struct error *error) {
    struct reader words = reader_make(set->args);
    struct slice key = command_next_arg(&words);
    struct slice value = command_next_arg(&words);
    struct target target;
    uint64_t expires_at_ms;
    enum error_code code = apply_find(batch, set, key, &target, error);
    if (code != ERROR_NONE) {
        return code;
    }
    bool is_time = apply_expiry(batch, set, target.row.expires_at_ms, &expires_at_ms);
    if (!is_time || apply_is_past(batch, set, expires_at_ms)) {
        return target.row.exists ? apply_remove(batch, &target, error) : ERROR_NONE;
    }
    /* The command holds the key's final state, so its expiry time may be unchanged. */
    bool is_timed = expires_at_ms != 0 && expires_at_ms != target.row.expires_at_ms;
    return row_put(batch->machine, project, key, &target.row, value, expires_at_ms, batch->index,
                   is_timed ? MACHINE_EVENT_SET_TIMED : MACHINE_EVENT_SET, error);
}

static enum error_code carry_out(const struct batch_context *batch, const struct command *command,
                                 struct reader args, uint32_t n_nested, struct result *result,
                                 struct error *error) {
    enum error_code code = ERROR_NONE;
    struct project *project = n_nested > 0 ? apply_project(batch, command, result) : NULL;
    if (n_nested > 0 && project == NULL) {
        return ERROR_NONE;
    }
    for (uint32_t i = 0; i < n_nested && code == ERROR_NONE; i++) {
        struct command nested = next_nested(command, &args);
        struct result done = {0};
        code = nested.kind == COMMAND_SET ? store(batch, &nested, project, error)
                                          : apply_command(batch, &nested, &done, error);
        result_free(&done);
    }
    return code;
}

enum error_code apply_script(const struct batch_context *batch, const struct command *command,
                             struct result *result, struct error *error) {
    struct reader args = reader_make(command->args);
    struct slice reply = command_next_arg(&args);
    uint32_t n_nested;
    bool hold;
    bool fits;
    enum error_code code = apply_check_watches(batch->machine, command, &args, command->n_args - 1,
                                               &hold, &n_nested, error);
    if (code != ERROR_NONE || !hold || *batch->script_lost) {
        result->kind = RESULT_LOST;
        return code;
    }
    code = check_quota(batch, command, args, n_nested, &fits, result, error);
    if (code != ERROR_NONE || !fits) {
        return code;
    }
    code = carry_out(batch, command, args, n_nested, result, error);
    if (code == ERROR_NONE && result->kind != RESULT_ERROR) {
        result->kind = RESULT_REPLY;
        buffer_append_slice(&result->data, reply);
    }
    return code;
}
