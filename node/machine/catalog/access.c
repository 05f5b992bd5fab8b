#include "node/machine/catalog/access.h"

#include "node/machine/catalog/settings.h"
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
    if (command_has_trait(command->kind, TRAIT_ADMINISTERS) &&
        !command_has_trait(command->kind, TRAIT_ANY_TOKEN)) {
        return catalog_refuse(catalog, (struct refusal){.id = REFUSAL_TOKEN_SCOPE}, result);
    }
    if (writes && token->access != COMMAND_ACCESS_READWRITE) {
        result_set_error(result, ERROR_NOPERM, "this token of project '%s' is read-only",
                         project_label(command->project).text);
        return false;
    }
    return true;
}

/* Maintenance continues in every state. ONCE still returns the result of a write that was applied
 * earlier, and its nested write is checked separately. */
static bool ignores_state(enum command_kind kind) {
    return command_has_trait(kind, TRAIT_ADMINISTERS | TRAIT_PROJECTLESS | TRAIT_MAINTAINS);
}

static bool check_state(const struct catalog *catalog, const struct project *project,
                        const struct command *command, struct result *result) {
    bool is_read_only = project->state == PROJECT_READ_ONLY;
    if (catalog->is_offline || ignores_state(command->kind) ||
        (is_read_only && command_only_reads(command))) {
        return true;
    }
    const struct project_label label = project_label(command->project);
    const struct refusal refusal = {.id = is_read_only ? REFUSAL_READ_ONLY : REFUSAL_SUSPENDED,
                                    .name = slice_of(label.text)};
    return catalog_refuse(catalog, refusal, result);
}

static bool is_authorized(struct catalog *catalog, const struct project *project,
                          const struct command *command, struct result *result) {
    if (project == NULL && catalog->slots.n_splits > 0 &&
        !command_has_trait(command->kind, TRAIT_PROJECTLESS) &&
        !catalog_owns(catalog, command->project)) {
        unsigned newest = slot_map_shards(&catalog->slots) - 1;
        const struct split *split = slot_map_find_split(&catalog->slots, newest);
        result_set_project_moved(result, newest, split != NULL ? split->index : 0);
        return false;
    }
    if (command->project.size == 0 || command->token == COMMAND_TOKEN_OPEN) {
        return true;
    }
    if (command->token == COMMAND_TOKEN_SERVICE) {
        return command_has_trait(command->kind, TRAIT_ADMINISTERS) ||
               access_require_project(project, command, result);
    }
    return check_token(catalog, project, command, result);
}

bool access_is_allowed(struct catalog *catalog, const struct project *project,
                       const struct command *command, struct result *result) {
    return is_authorized(catalog, project, command, result) &&
           (project == NULL || project->state == PROJECT_ACTIVE ||
            check_state(catalog, project, command, result));
}
