#include "node/machine/catalog/access.h"

#include "node/machine/codec/project_name.h"

bool access_require_project(const struct project *project, const struct command *command,
                            struct result *result) {
    if (project == NULL) {
        result_set_error(result, ERROR_NOPROJECT, "there is no project '%s'",
                         project_label(command->project).text);
    }
    return project != NULL;
}

static bool check_token(struct catalog *catalog, const struct project *project,
                        const struct command *command, struct result *result) {
    const struct token *token = token_find(project, command->token);
    if (token == NULL || expiry_has_passed(catalog, token->expires_at_ms)) {
        result_set_error(result, ERROR_NOAUTH,
                         "the token was revoked or has expired, or its project was deleted");
        return false;
    }
    bool writes = command_is_write(command->kind);
    if (command_has(command->kind, TRAIT_ADMINISTERS) &&
        !command_has(command->kind, TRAIT_ANY_TOKEN)) {
        return catalog_refuse(catalog, (struct refusal){.id = REFUSAL_TOKEN_SCOPE}, result);
    }
    if (writes && token->access != COMMAND_ACCESS_READWRITE) {
        result_set_error(result, ERROR_NOPERM, "this token of project '%s' is read-only",
                         project_label(command->project).text);
        return false;
    }
    return true;
}

bool access_is_allowed(struct catalog *catalog, const struct project *project,
                       const struct command *command, struct result *result) {
    if (project == NULL && catalog->slots.n_splits > 0 &&
        !command_has(command->kind, TRAIT_PROJECTLESS) &&
        !catalog_owns(catalog, command->project)) {
        unsigned newest = slot_map_shards(&catalog->slots) - 1;
        const struct split *split = slot_map_split(&catalog->slots, newest);
        result_set_elsewhere(result, newest, split != NULL ? split->index : 0);
        return false;
    }
    if (command->project.size == 0 || command->token == COMMAND_TOKEN_OPEN) {
        return true;
    }
    if (command->token == COMMAND_TOKEN_SERVICE) {
        return command_has(command->kind, TRAIT_ADMINISTERS) ||
               access_require_project(project, command, result);
    }
    return check_token(catalog, project, command, result);
}
