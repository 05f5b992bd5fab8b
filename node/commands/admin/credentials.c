/* CREDENTIAL: creates, lists and revokes named credentials. */
#include <stdlib.h>

#include "base/mem.h"
#include "node/commands/admin/new_token.h"
#include "node/commands/handlers.h"
#include "node/sessions/auth/keyring.h"

static bool check_level(struct call *call) {
    return call_check_level(call, command_rule_of(COMMAND_CREDENTIALS)->level);
}

static bool check_name(struct call *call) {
    struct slice name = call->argv[2];
    struct error error;
    if (credential_name_check(name, &error) != ERROR_NONE) {
        return REJECT(call, "%s", error.message);
    }
    if (token_text_id(name) != 0 || credential_text_id(name) != 0) {
        return REJECT(call, "expected the name of a credential, but this is a secret");
    }
    return true;
}

void verb_credential_create(struct call *call) {
    struct command command = {.kind = COMMAND_CREDENTIAL_ADD};
    struct slice args[5] = {call->argv[2]};
    unsigned role = CREDENTIAL_ADMIN;
    while (credential_role_is_valid(role) &&
           !slice_equal_nocase(call->argv[3], session_role_name(keyring_role(role), false))) {
        role++;
    }
    if (!credential_role_is_valid(role)) {
        call_error(call, ERROR_GENERIC, "the role must be admin, platform, backup or monitor");
    } else if (check_name(call) && call_parse_token_expiry(call, 4, &command) &&
               check_level(call)) {
        call_submit_token(call, &command, args, 1, role);
    }
}

void verb_credential_revoke(struct call *call) {
    uint64_t id = 0;
    if (call->argc > 4) {
        call_syntax_error(call);
        return;
    }
    if (call->argc == 4 && (!token_id_read(call->argv[3], &id) || id == 0)) {
        call_error(call, ERROR_GENERIC, "invalid credential ID; see CREDENTIAL LIST");
        return;
    }
    if (!check_name(call) || !check_level(call)) {
        return;
    }
    const struct slice args[] = {call->argv[2], SLICE_U64(id)};
    const struct command command = {.kind = COMMAND_CREDENTIAL_REVOKE};
    struct call_step *step = mem_zalloc(1, sizeof *step);
    call_step_prepare(step, call->session, &command, args, 2);
    call_submit_step(call, step);
}

static int compare_names_and_ages(const void *a, const void *b) {
    const struct named_credential *left = a;
    const struct named_credential *right = b;
    int order = strcmp(left->name, right->name);
    return order != 0 ? order
                      : (left->token.created_ms > right->token.created_ms) -
                            (left->token.created_ms < right->token.created_ms);
}

static void write_credential(struct buffer *out, const struct named_credential *entry,
                             int version) {
    char id[TOKEN_ID_SIZE + 1];
    token_id_write(id, entry->token.id);
    resp_write_map(out, 5, version);
    resp_write_text_field(out, "name", entry->name);
    resp_write_text_field(out, "id", id);
    resp_write_text_field(out, "role", session_role_name(keyring_role(entry->token.access), false));
    resp_write_number_field(out, "created_ms", entry->token.created_ms);
    resp_write_number_field(out, "expires_ms", entry->token.expires_at_ms);
}

static bool write_list(struct call_step *step, struct session *session, const struct result *result,
                       struct buffer *out) {
    (void)step;
    struct keyring *keyring = session->host->keyring;
    if (result->kind == RESULT_ERROR) {
        return false;
    }
    if (!keyring_update(keyring, result)) {
        resp_write_error(out, "ERR", "the leader returned an invalid list of credentials");
        return true;
    }
    const struct credential_table *table = keyring_table(keyring);
    struct named_credential *valid = mem_zalloc(table->count + 1, sizeof *valid);
    size_t count = 0;
    for (size_t i = 0; i < table->count; i++) {
        if (keyring_find(keyring, table->entries[i].token.id) != NULL) {
            valid[count++] = table->entries[i];
        }
    }
    qsort(valid, count, sizeof *valid, compare_names_and_ages);
    resp_write_array(out, count);
    for (size_t i = 0; i < count; i++) {
        write_credential(out, &valid[i], session->version);
    }
    mem_free(valid);
    return true;
}

void verb_credential_list(struct call *call) {
    if (call->session->host->keyring == NULL) {
        resp_write_array(call_reply(call), 0);
    } else if (check_level(call)) {
        struct call_step *step = mem_zalloc(1, sizeof *step);
        step->done = write_list;
        step->blocks = true;
        keyring_encode_read(call->session->host->keyring, &step->command);
        step->shard = 0;
        call_submit_step(call, step);
    }
}
