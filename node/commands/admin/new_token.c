#include "node/commands/admin/new_token.h"

#include <openssl/crypto.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/commands/args.h"
#include "node/machine/catalog/token_table.h"
#include "node/sessions/auth/token_locator.h"

/* A generated token: the arguments for the state machine, and the text that is shown once. */
struct new_token {
    uint8_t id[8];
    uint8_t access[8];
    uint8_t salt[COMMAND_SALT_SIZE];
    uint8_t hash[COMMAND_HASH_SIZE];
    char text[TOKEN_TEXT_SIZE + 1];
};

struct token_step {
    struct call_step base;
    char text[TOKEN_TEXT_SIZE + 1];
};

static void erase_token(struct call_step *base) {
    struct token_step *step = (struct token_step *)base;
    OPENSSL_cleanse(step->text, sizeof step->text);
}

static bool show_token(struct call_step *base, struct session *session, const struct result *result,
                       struct buffer *out) {
    (void)session;
    const struct token_step *step = (const struct token_step *)base;
    if (result->kind != RESULT_OK) {
        return false;
    }
    resp_write_bulk(out, slice_of(step->text));
    return true;
}

static bool generate_token(struct call *call, struct slice project, unsigned access,
                           struct new_token *token) {
    const struct session_port *port = &call->session->host->port;
    struct {
        uint64_t id;
        uint8_t salt[COMMAND_SALT_SIZE];
        uint8_t secret[TOKEN_SECRET_BYTES];
    } generated;
    struct error error;
    do {
        if (port->random(port->data, &generated, sizeof generated, &error) != ERROR_NONE) {
            return REJECT(call, "%s", error.message);
        }
    } while (generated.id == COMMAND_TOKEN_OPEN || generated.id == COMMAND_TOKEN_SERVICE);
    uint8_t digest[SECRET_DIGEST_SIZE];
    token_text_write(token->text, generated.id, generated.secret);
    if (credential_role_is_valid(access)) {
        memcpy(token->text, CREDENTIAL_PREFIX, sizeof CREDENTIAL_PREFIX - 1);
    } else if (!slice_equal(project, slice_of("default"))) {
        /* A token without a locator selects the project `default` at every feature level. */
        token_locator_write(token->text, project);
    }
    secret_digest(slice_of(token->text), digest);
    bytes_put_u64(token->id, generated.id);
    bytes_put_u64(token->access, access);
    memcpy(token->salt, generated.salt, sizeof token->salt);
    token_hash(token->salt, slice_make(digest, sizeof digest), token->hash);
    OPENSSL_cleanse(&generated, sizeof generated);
    return true;
}

void call_submit_token(struct call *call, const struct command *command, struct slice *args,
                       unsigned n_args, unsigned access) {
    struct new_token token;
    if (!generate_token(call, command->project, access, &token)) {
        return;
    }
    args[n_args++] = slice_make(token.id, sizeof token.id);
    args[n_args++] = slice_make(token.access, sizeof token.access);
    args[n_args++] = slice_make(token.salt, sizeof token.salt);
    args[n_args++] = slice_make(token.hash, sizeof token.hash);
    struct token_step *step = mem_zalloc(1, sizeof *step);
    step->base.done = show_token;
    step->base.new_id = bytes_get_u64(token.id);
    step->base.release = erase_token;
    memcpy(step->text, token.text, sizeof step->text);
    call_step_prepare(&step->base, call->session, command, args, n_args);
    call_submit_step(call, &step->base);
    OPENSSL_cleanse(&token, sizeof token);
}

bool call_parse_token_expiry(struct call *call, unsigned at, struct command *command) {
    struct slice text = {0};
    if (at == call->argc) {
        return true;
    }
    command->expiry_mode = COMMAND_EXPIRY_AFTER;
    return args_single_option(call, at, "EXPIRES", &text) &&
           (number_parse_range(text, 1, INT64_MAX, &command->expiry_ms) ||
            REJECT(call, "EXPIRES must be a positive number of milliseconds"));
}
