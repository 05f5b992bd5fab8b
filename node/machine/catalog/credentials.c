#include "node/machine/catalog/credentials.h"

#include "base/limits.h"
#include "base/mem.h"
#include "node/machine/catalog/catalog.h"
#include "node/machine/codec/project_name.h"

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

static void encode_entry(struct buffer *out, struct slice project, const struct token *token) {
    buffer_put_bytes(out, slice_make(project.data + 1, project.size - 1));
    buffer_put_u64(out, token->id);
    buffer_put_u64(out, token->created_ms);
    buffer_put_u64(out, token->expires_at_ms);
    buffer_put_u8(out, token->access);
    buffer_append(out, token->salt, sizeof token->salt);
    buffer_append(out, token->hash, sizeof token->hash);
}

void credential_table_encode(struct buffer *out, const struct catalog *catalog) {
    buffer_put_u64(out, catalog->state.applied_index);
    buffer_put_u64(out, catalog->state.credentials);
    for (size_t i = 0; i < catalog->projects.count; i++) {
        const struct project *each = catalog->projects.by_id[i];
        struct slice name = project_name(each);
        for (unsigned k = 0; k < each->n_tokens && each->kind == PROJECT_OF_CREDENTIALS; k++) {
            encode_entry(out, name, &each->tokens[k]);
        }
    }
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
