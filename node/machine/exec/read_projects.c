/* Reads about projects and their tokens. */
#include "base/limits.h"
#include "node/machine/catalog/notifications.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/apply.h"
#include "node/machine/machine_internal.h"

/* Lists projects by ID. IDs never change, so paging misses no project that exists throughout. */
enum error_code read_project_list(struct machine *machine, const struct project *project,
                                  const struct command *command, struct result *result,
                                  struct error *error) {
    (void)project;
    (void)error;
    struct reader args = reader_make(command->args);
    uint64_t after = apply_next_number(&args);
    uint64_t most = apply_next_number(&args);
    const struct projects *projects = &machine->projects;
    size_t from = projects_place_after(projects, after);
    size_t left = projects->count - from;
    most = most < LIMIT_PROJECTS_LISTED ? most : LIMIT_PROJECTS_LISTED;
    uint32_t count = (uint32_t)(left < most ? left : most);
    uint32_t shown = 0;
    for (uint32_t i = 0; i < count; i++) {
        shown += !project_is_hidden(project_name(projects->by_id[from + i]));
    }
    bool has_splits = machine->slots.n_splits > 0;
    result_begin_array(result, has_splits ? 3 : 2);
    bool ends = count == left || count == 0;
    result_add_integer(result, ends ? 0 : (int64_t)projects->by_id[from + count - 1]->id);
    result_add_array(result, shown);
    for (uint32_t i = 0; i < count; i++) {
        struct slice name = project_name(projects->by_id[from + i]);
        if (!project_is_hidden(name)) {
            result_add_bulk(result, name);
        }
    }
    if (has_splits) { /* the caller may not know of these splits yet */
        result_add_integer(result, slot_map_shards(&machine->slots));
    }
    return ERROR_NONE;
}

enum error_code read_project_info(struct machine *machine, const struct project *project,
                                  const struct command *command, struct result *result,
                                  struct error *error) {
    (void)command;
    (void)error;
    result->kind = RESULT_NIL;
    if (project != NULL) {
        result->kind = RESULT_INTEGERS;
        buffer_put_u64(&result->data, project->keys);
        buffer_put_u64(&result->data, project->used_bytes);
        buffer_put_u64(&result->data, project->quota);
        buffer_put_u64(&result->data, request_rate_of(project->rate, read_now_ms(machine)));
    }
    return ERROR_NONE;
}

enum error_code read_token_list(struct machine *machine, const struct project *project,
                                const struct command *command, struct result *result,
                                struct error *error) {
    (void)command;
    (void)error;
    result->kind = RESULT_NIL;
    if (project == NULL) {
        return ERROR_NONE;
    }
    result->kind = RESULT_INTEGERS;
    for (unsigned i = 0; i < project->n_tokens; i++) {
        const struct token *token = &project->tokens[i];
        if (expiry_has_passed(machine, token->expires_at_ms)) {
            continue;
        }
        buffer_put_u64(&result->data, token->id);
        buffer_put_u64(&result->data, token->access);
        buffer_put_u64(&result->data, token->created_ms);
        buffer_put_u64(&result->data, token->expires_at_ms);
    }
    return ERROR_NONE;
}

/* Does the same work whether the project, token or secret is wrong, so that timing reveals
 * nothing. */
enum error_code read_authenticate(struct machine *machine, const struct project *project,
                                  const struct command *command, struct result *result,
                                  struct error *error) {
    (void)error;
    struct reader args = reader_make(command->args);
    const struct token *token = token_find(project, apply_next_number(&args));
    if (!token_matches(token, command_next_arg(&args)) ||
        expiry_has_passed(machine, token->expires_at_ms)) {
        result_set_error(result, ERROR_WRONGPASS, "%s", error_describe(ERROR_WRONGPASS));
        return ERROR_NONE;
    }
    result->kind = RESULT_INTEGER;
    result->integer = token->access;
    return ERROR_NONE;
}

enum error_code read_notifications(struct machine *machine, const struct project *project,
                                   const struct command *command, struct result *result,
                                   struct error *error) {
    (void)project;
    (void)error;
    const struct project *holder = notifications_holder(&machine->projects, command->project);
    result->kind = holder != NULL ? RESULT_INTEGER : RESULT_NIL;
    result->integer = holder != NULL ? (int64_t)holder->quota : 0;
    return ERROR_NONE;
}
