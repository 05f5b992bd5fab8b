#include "node/machine/catalog/credentials.h"

#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/catalog/tokens.h"
#include "node/machine/codec/project_name.h"
#include "node/machine/exec/apply.h"

enum error_code credential_name_check(struct slice name, struct error *error) {
    bool is_valid = name.size > 0 && name.size <= CREDENTIAL_NAME_MAX;
    for (size_t i = 0; i < name.size && is_valid; i++) {
        uint8_t c = name.data[i];
        is_valid = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                   (i > 0 && (c == '.' || c == '_' || c == '-' || c == '@'));
    }
    if (!is_valid) {
        return error_set(error, ERROR_INVALID,
                         "a credential name has 1 to %d letters, digits and the characters . _ - "
                         "@, and begins with a letter or digit",
                         CREDENTIAL_NAME_MAX);
    }
    if (slice_equal_nocase(name, "admin") || slice_equal_nocase(name, "service")) {
        return error_set(error, ERROR_INVALID,
                         "the names admin and service are reserved for the secret files");
    }
    return ERROR_NONE;
}

/* --- writes --- */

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
static void remove_unused_names(const struct batch_context *batch) {
    const struct projects *projects = &batch->machine->projects;
    for (size_t i = projects->count; i-- > 0;) {
        struct project *project = projects->by_id[i];
        if (project->n_tokens == 0 && project_is_of_credentials(project_name(project))) {
            apply_remove_project(batch, project);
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
        if (project_is_of_credentials(project_name(project))) {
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

enum error_code apply_credential_add(const struct batch_context *batch,
                                     const struct command *command, struct result *result,
                                     struct error *error) {
    (void)error;
    uint8_t name[1 + CREDENTIAL_NAME_MAX];
    struct reader args = reader_make(command->args);
    struct command named = *command;
    struct batch_context context = *batch;
    struct token token;
    context.project = NULL;
    named.project = read_name(&args, name, result);
    if (named.project.size == 0 || !apply_read_token(batch, &named, &args, &token, result) ||
        !may_add(&batch->machine->projects, named.project, token.id, result)) {
        return ERROR_NONE;
    }
    struct project *project = apply_project(&context, &named, result);
    if (project != NULL) {
        token_add(batch->machine, project, &token);
        remove_unused_names(batch);
    }
    return ERROR_NONE;
}

enum error_code apply_credential_revoke(const struct batch_context *batch,
                                        const struct command *command, struct result *result,
                                        struct error *error) {
    (void)error;
    uint8_t bytes[1 + CREDENTIAL_NAME_MAX];
    struct reader args = reader_make(command->args);
    struct slice name = read_name(&args, bytes, result);
    uint64_t id = apply_next_number(&args);
    if (name.size == 0) {
        return ERROR_NONE;
    }
    struct project *project = projects_find(&batch->machine->projects, name);
    result->kind = RESULT_INTEGER;
    if (project != NULL && id == 0) {
        result->integer = project->n_tokens;
        token_remove_all(batch->machine, project);
    } else if (token_find(project, id) != NULL) {
        result->integer = 1;
        token_remove(batch->machine, project, id);
    }
    remove_unused_names(batch);
    return ERROR_NONE;
}

/* --- the table --- */

static void encode_entry(struct buffer *out, struct slice project, const struct token *token) {
    buffer_put_bytes(out, slice_make(project.data + 1, project.size - 1));
    buffer_put_u64(out, token->id);
    buffer_put_u64(out, token->created_ms);
    buffer_put_u64(out, token->expires_at_ms);
    buffer_put_u8(out, token->access);
    buffer_append(out, token->salt, sizeof token->salt);
    buffer_append(out, token->hash, sizeof token->hash);
}

enum error_code read_credentials(struct machine *machine, const struct project *project,
                                 const struct command *command, struct result *result,
                                 struct error *error) {
    (void)project;
    (void)error;
    struct reader args = reader_make(command->args);
    if (apply_next_number(&args) == machine->state.credentials) {
        result->kind = RESULT_NIL;
        return ERROR_NONE;
    }
    result->kind = RESULT_BULK;
    buffer_put_u64(&result->data, machine->state.applied_index);
    buffer_put_u64(&result->data, machine->state.credentials);
    for (size_t i = 0; i < machine->projects.count; i++) {
        const struct project *each = machine->projects.by_id[i];
        struct slice name = project_name(each);
        for (unsigned k = 0; k < each->n_tokens && project_is_of_credentials(name); k++) {
            encode_entry(&result->data, name, &each->tokens[k]);
        }
    }
    return ERROR_NONE;
}

static bool decode_entry(struct reader *reader, struct named_credential *entry) {
    struct token *token = &entry->token;
    struct error error;
    struct slice name = reader_bytes(reader);
    token->id = reader_u64(reader);
    token->created_ms = reader_u64(reader);
    token->expires_at_ms = reader_u64(reader);
    token->access = reader_u8(reader);
    struct slice salt = reader_take(reader, sizeof token->salt);
    struct slice hash = reader_take(reader, sizeof token->hash);
    if (reader->failed || !credential_role_is_valid(token->access) ||
        credential_name_check(name, &error) != ERROR_NONE) {
        return false;
    }
    memcpy(entry->name, name.data, name.size);
    memcpy(token->salt, salt.data, salt.size);
    memcpy(token->hash, hash.data, hash.size);
    return true;
}

bool credential_table_decode(struct slice bytes, struct credential_table *table) {
    struct reader reader = reader_make(bytes);
    table->index = reader_u64(&reader);
    table->digest = reader_u64(&reader);
    table->count = 0;
    table->entries = mem_zalloc(CREDENTIALS_MAX, sizeof *table->entries);
    bool is_valid = !reader.failed;
    while (is_valid && reader.rest.size > 0) {
        is_valid = table->count < CREDENTIALS_MAX &&
                   decode_entry(&reader, &table->entries[table->count++]);
    }
    if (!is_valid) {
        mem_free(table->entries);
        *table = (struct credential_table){0};
    }
    return is_valid;
}
