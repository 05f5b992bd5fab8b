/* Commands that administer projects, their tokens and named credentials. */
#include "node/machine/catalog/access.h"
#include "node/machine/catalog/credentials.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/once/once_store.h"
#include "node/machine/exec/usage.h"
#include "node/machine/keyspace/context.h"
#include "node/machine/keyspace/quota.h"

/* Reads a token for this project from the arguments, or refuses the command. */
static bool next_token(struct operation *op, struct slice project, struct token *token) {
    *token = (struct token){.id = next_number(op), .created_ms = op->context->now_ms};
    uint64_t access = next_number(op);
    struct slice salt = next_arg(op);
    struct slice hash = next_arg(op);
    ASSERT(salt.size == sizeof token->salt && hash.size == sizeof token->hash);
    memcpy(token->salt, salt.data, salt.size);
    memcpy(token->hash, hash.data, hash.size);
    token->access = (uint8_t)access;
    bool is_reserved = token->id == COMMAND_TOKEN_OPEN || token->id == COMMAND_TOKEN_SERVICE;
    if (is_reserved || !token_access_is_valid(project, access)) {
        return OP_REFUSE(op, REFUSAL_TOKEN_INVALID);
    }
    if (!keyspace_requested_expiry(op, "token", &token->expires_at_ms) ||
        expiry_is_due(token->expires_at_ms, op->context->now_ms)) {
        return OP_REFUSE(op, REFUSAL_TOKEN_EXPIRY);
    }
    return true;
}

/* ---- projects ---- */

void apply_project_create(struct operation *op) {
    uint64_t quota = next_number(op);
    bool with_token = has_flag(op, COMMAND_FLAG_TOKEN);
    struct token token;
    if (op->project != NULL) {
        result_set_error(op->result, ERROR_GENERIC, "project '%s' exists already",
                         project_label(op->command->project).text);
        return;
    }
    if ((with_token && !next_token(op, op->command->project, &token)) ||
        !keyspace_ensure_project(op)) {
        return;
    }
    if (quota != COMMAND_QUOTA_DEFAULT) {
        catalog_set_quota(op->context->catalog, op->project, quota);
    }
    if (with_token) {
        token_add(op->context->catalog, op->project, &token);
    }
}

static void remove_project(const struct operation *op, struct project *project) {
    if (project != NULL) {
        remove_project(op, project->next_database);
        remove_project(op, project->pages);
        keyspace_retire_project(op->context->keyspace, project);
        projects_remove(&op->context->catalog->projects, project);
    }
}

/* Credentials outlive the project, so their subscribers and waiters would otherwise continue in the
 * next project with this name. They receive the `clear` events first. */
static void announce_deletion(struct operation *op) {
    if (op->project != NULL && op->context->catalog->state.level >= MACHINE_LEVEL_6) {
        apply_clear_all(op);
        machine_event_record(op->context->keyspace->events, op->project, MACHINE_EVENT_REVOKED,
                             SLICE_U64(COMMAND_TOKEN_SERVICE));
    }
}

void apply_project_delete(struct operation *op) {
    const struct projects *projects = &op->context->catalog->projects;
    bool is_owner = project_kind_of(op->command->project) == PROJECT_OF_USER;
    result_set_integer(op->result, op->project != NULL);
    usage_note_deletion(op);
    announce_deletion(op);
    remove_project(op, op->project);
    if (is_owner && op->context->catalog->state.level >= MACHINE_LEVEL_8) {
        once_release_payer(op->context->executor, op->command->project, op->context->now_ms);
    }
    /* Numbered kinds are linked to their owner, and have been removed with it. */
    for (enum project_kind kind = 0; kind < PROJECT_KINDS && is_owner; kind++) {
        if ((project_kinds[kind].traits & (KIND_OWNED | KIND_NUMBERED)) == KIND_OWNED) {
            uint8_t bytes[PROJECT_NAME_MAX];
            remove_project(
                op, projects_find(projects, project_of_kind(kind, op->command->project, 0, bytes)));
        }
    }
}

void apply_clear(struct operation *op) {
    if (op->project != NULL) {
        keyspace_clear(op->context->keyspace, op->project);
    }
}

void apply_clear_all(struct operation *op) {
    for (struct project *each = operation_owner(op); each != NULL; each = each->next_database) {
        keyspace_clear(op->context->keyspace, each);
    }
}

void apply_project_set_quota(struct operation *op) {
    if (access_require_project(op->project, op->command, op->result)) {
        quota_change(op->context->catalog, op->project, next_number(op));
    }
}

/* ---- tokens ---- */

void apply_token_add(struct operation *op) {
    struct token token;
    if (!access_require_project(op->project, op->command, op->result) ||
        !next_token(op, op->command->project, &token)) {
        return;
    }
    if (op->project->n_tokens == LIMIT_PROJECT_TOKENS) {
        result_set_error(op->result, ERROR_TOOBIG,
                         "project '%s' has %d tokens, which is the limit; revoke one first",
                         project_label(op->command->project).text, LIMIT_PROJECT_TOKENS);
    } else if (token_find(op->project, token.id) != NULL) {
        OP_REFUSE(op, REFUSAL_TOKEN_EXISTS);
    } else {
        token_add(op->context->catalog, op->project, &token);
    }
}

static void revoke_token(struct operation *op, struct project *project, uint64_t id) {
    bool exists = token_find(project, id) != NULL;
    result_set_integer(op->result, exists);
    if (exists) {
        keyspace_revoke_token(op->context->keyspace, project, id);
    }
}

void apply_token_revoke(struct operation *op) {
    revoke_token(op, op->project, next_number(op));
}

/* ---- named credentials ---- */

/* Reads the name argument, and returns the name of its hidden project. If the name is invalid, it
 * returns an empty slice and fills the result. */
static struct slice read_name(struct reader *args, uint8_t bytes[1 + CREDENTIAL_NAME_MAX],
                              struct result *result) {
    struct slice name = command_next_arg(args);
    struct error error;
    if (credential_name_check(name, &error) != ERROR_NONE) {
        result_set_error(result, error.code, "%s", error.message);
        return (struct slice){0};
    }
    bytes[0] = PROJECT_OF_CREDENTIALS;
    memcpy(bytes + 1, name.data, name.size);
    return slice_make(bytes, 1 + name.size);
}

/* Expiry and revocation leave projects without tokens behind. */
static void remove_unused_names(const struct operation *op) {
    const struct projects *projects = &op->context->catalog->projects;
    for (size_t i = projects->count; i-- > 0;) {
        struct project *project = projects->by_id[i];
        if (project->n_tokens == 0 && project->kind == PROJECT_OF_CREDENTIALS) {
            remove_project(op, project);
        }
    }
}

static bool may_add(const struct projects *projects, struct slice name, uint64_t id,
                    struct result *result) {
    const struct project *own = projects_find(projects, name);
    size_t count = 0;
    bool is_taken = false;
    for (size_t i = 0; i < projects->count; i++) {
        const struct project *project = projects->by_id[i];
        if (project->kind == PROJECT_OF_CREDENTIALS) {
            count += project->n_tokens;
            is_taken = is_taken || token_find(project, id) != NULL;
        }
    }
    if (count >= CREDENTIALS_MAX || (own != NULL && own->n_tokens == LIMIT_PROJECT_TOKENS)) {
        result_set_error(
            result, ERROR_TOOBIG,
            "a cluster can have %d credentials, and %d with the same name; revoke one first",
            CREDENTIALS_MAX, LIMIT_PROJECT_TOKENS);
    } else if (is_taken) {
        result_set_error(result, ERROR_GENERIC, "another credential has this ID; try again");
    }
    return result->kind != RESULT_ERROR;
}

void apply_credential_add(struct operation *op) {
    uint8_t bytes[1 + CREDENTIAL_NAME_MAX];
    struct slice name = read_name(&op->args, bytes, op->result);
    struct token token;
    if (name.size == 0 || !next_token(op, name, &token) ||
        !may_add(&op->context->catalog->projects, name, token.id, op->result)) {
        return;
    }
    struct project *project = keyspace_open_project(op, name);
    if (project != NULL) {
        token_add(op->context->catalog, project, &token);
        remove_unused_names(op);
    }
}

void apply_credential_revoke(struct operation *op) {
    uint8_t bytes[1 + CREDENTIAL_NAME_MAX];
    struct slice name = read_name(&op->args, bytes, op->result);
    uint64_t id = next_number(op);
    if (name.size == 0) {
        return;
    }
    struct project *project = projects_find(&op->context->catalog->projects, name);
    if (project != NULL && id == 0) {
        result_set_integer(op->result, project->n_tokens);
        keyspace_revoke_tokens(op->context->keyspace, project);
    } else {
        revoke_token(op, project, id);
    }
    remove_unused_names(op);
}
