/* Commands that administer projects and their tokens. */
#include "base/assert.h"
#include "base/limits.h"
#include "node/lsm/row/digest.h"
#include "node/machine/catalog/notifications.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/apply.h"

static void refuse_missing(const struct command *command, struct result *result) {
    result_set_error(result, ERROR_NOPROJECT, "there is no project '%s'",
                     project_label(command->project).text);
}

bool apply_read_token(const struct batch_context *batch, const struct command *command,
                      struct reader *args, struct token *token, struct result *result) {
    *token = (struct token){.id = apply_next_number(args), .created_ms = batch->now_ms};
    uint64_t access = apply_next_number(args);
    struct slice salt = command_next_arg(args);
    struct slice hash = command_next_arg(args);
    ASSERT(salt.size == sizeof token->salt && hash.size == sizeof token->hash);
    memcpy(token->salt, salt.data, salt.size);
    memcpy(token->hash, hash.data, hash.size);
    token->access = (uint8_t)access;
    bool is_reserved = token->id == COMMAND_TOKEN_OPEN || token->id == COMMAND_TOKEN_SERVICE;
    if (is_reserved || !token_access_is_valid(command->project, access)) {
        result_set_error(result, ERROR_INVALID, "impossible token");
        return false;
    }
    if (!apply_expiry(batch, command, 0, &token->expires_at_ms) ||
        apply_is_past(batch, command, token->expires_at_ms)) {
        result_set_error(result, ERROR_INVALID, "invalid expire time of a token");
        return false;
    }
    return true;
}

enum error_code apply_project_create(const struct batch_context *batch,
                                     const struct command *command, struct result *result,
                                     struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    uint64_t quota = apply_next_number(&args);
    bool with_token = (command->flags & COMMAND_FLAG_TOKEN) != 0;
    struct token token;
    if (apply_existing_project(batch, command) != NULL) {
        result_set_error(result, ERROR_GENERIC, "project '%s' exists already",
                         project_label(command->project).text);
        return ERROR_NONE;
    }
    if (with_token && !apply_read_token(batch, command, &args, &token, result)) {
        return ERROR_NONE;
    }
    struct project *project = apply_project(batch, command, result);
    if (project == NULL) {
        return ERROR_NONE;
    }
    if (quota != COMMAND_QUOTA_DEFAULT) {
        apply_set_quota(batch, project, quota);
    }
    if (with_token) {
        token_add(batch->machine, project, &token);
    }
    return ERROR_NONE;
}

/* The rows remain until compaction, under a project ID that is never reused. */
void apply_empty_project(const struct batch_context *batch, struct project *project) {
    struct machine *machine = batch->machine;
    apply_drop_rows(batch, project);
    token_remove_all(machine, project);
    tables_u64_is(&machine->tables, project->id);
    tables_note(&machine->tables, STATEMENT_PROJECT_REMOVE);
    machine->state.digest -= digest_project(project->seed, project->quota);
}

void apply_remove_project(const struct batch_context *batch, struct project *project) {
    apply_empty_project(batch, project);
    projects_remove(&batch->machine->projects, project);
}

/* Returns the hidden project that holds this project's scripts, or NULL. */
static struct project *find_scripts(const struct batch_context *batch,
                                    const struct command *command) {
    struct buffer name = project_of_scripts(command->project);
    struct project *project = projects_find(&batch->machine->projects, buffer_slice(&name));
    buffer_free(&name);
    return project;
}

enum error_code apply_project_delete(const struct batch_context *batch,
                                     const struct command *command, struct result *result,
                                     struct error *error) {
    struct project *project = apply_existing_project(batch, command);
    struct project *scripts = find_scripts(batch, command);
    struct project *settings = notifications_holder(&batch->machine->projects, command->project);
    (void)error;
    result->kind = RESULT_INTEGER;
    result->integer = project != NULL;
    if (project != NULL) {
        apply_remove_project(batch, project);
    }
    if (settings != NULL) {
        apply_remove_project(batch, settings);
    }
    if (scripts != NULL) {
        apply_remove_project(batch, scripts);
    }
    return ERROR_NONE;
}

void apply_set_quota(const struct batch_context *batch, struct project *project, uint64_t quota) {
    struct machine *machine = batch->machine;
    machine->state.digest += digest_project(project->seed, quota);
    machine->state.digest -= digest_project(project->seed, project->quota);
    project->quota = quota;
    projects_mark_dirty(&machine->projects, project);
}

enum error_code apply_project_set_quota(const struct batch_context *batch,
                                        const struct command *command, struct result *result,
                                        struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    struct project *project = apply_existing_project(batch, command);
    if (project == NULL) {
        refuse_missing(command, result);
    } else {
        apply_set_quota(batch, project, apply_next_number(&args));
    }
    return ERROR_NONE;
}

enum error_code apply_set_notifications(const struct batch_context *batch,
                                        const struct command *command, struct result *result,
                                        struct error *error) {
    (void)error;
    if (project_is_hidden(command->project)) {
        refuse_missing(command, result);
        return ERROR_NONE;
    }
    struct reader args = reader_make(command->args);
    struct buffer name = notifications_holder_name(command->project);
    const struct command on_holder = {.project = buffer_slice(&name)};
    struct batch_context uncached = *batch;
    uncached.project = NULL;
    struct project *holder = apply_project(batch, command, result) != NULL
                                 ? apply_project(&uncached, &on_holder, result)
                                 : NULL;
    if (holder != NULL) {
        apply_set_quota(batch, holder, apply_next_number(&args) & NOTIFY_ALL);
        notifications_load(&batch->machine->projects, holder);
    }
    buffer_free(&name);
    return ERROR_NONE;
}

enum error_code apply_token_add(const struct batch_context *batch, const struct command *command,
                                struct result *result, struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    struct project *project = apply_existing_project(batch, command);
    struct token token;
    if (project == NULL) {
        refuse_missing(command, result);
        return ERROR_NONE;
    }
    if (!apply_read_token(batch, command, &args, &token, result)) {
        return ERROR_NONE;
    }
    if (project->n_tokens == LIMIT_PROJECT_TOKENS) {
        result_set_error(result, ERROR_TOOBIG,
                         "project '%s' has %d tokens, which is the limit; revoke one first",
                         project_label(command->project).text, LIMIT_PROJECT_TOKENS);
        return ERROR_NONE;
    }
    if (token_find(project, token.id) != NULL) {
        result_set_error(result, ERROR_GENERIC, "a token of this number exists; try again");
        return ERROR_NONE;
    }
    token_add(batch->machine, project, &token);
    return ERROR_NONE;
}

enum error_code apply_token_revoke(const struct batch_context *batch, const struct command *command,
                                   struct result *result, struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    uint64_t id = apply_next_number(&args);
    struct project *project = apply_existing_project(batch, command);
    result->kind = RESULT_INTEGER;
    if (token_find(project, id) == NULL) {
        return ERROR_NONE;
    }
    result->integer = 1;
    token_remove(batch->machine, project, id);
    return ERROR_NONE;
}
