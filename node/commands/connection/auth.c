#include <openssl/crypto.h>

#include "base/mem.h"
#include "base/number.h"
#include "node/commands/connection/auth.h"
#include "node/commands/handlers.h"
#include "node/machine/codec/project_name.h"
#include "node/metrics/status.h"
#include "node/process/logging.h"
#include "node/sessions/auth/logins.h"
#include "node/sessions/auth/redaction.h"
#include "node/sessions/auth/token_locator.h"
#include "node/sessions/context.h"
#include "node/sessions/level_wait.h"
#include "node/sessions/limits.h"
#include "node/sessions/pubsub/subscriptions.h"
#include "node/sessions/sign_in.h"
#include "protocol/resp.h"

/* The Redis version whose behavior the server implements. */
#define REDIS_VERSION "7.0.15"

struct auth_step {
    struct call_step base;
    struct session_host *host;
    struct login login;
    bool login_ended;
    uint64_t token;
    bool greets;
    struct hello_options hello;
    struct buffer project; /* or the name of a credential */
    uint8_t digest[SECRET_DIGEST_SIZE];
};

/* ---- login throttling ---- */

/* A user may have entered the secret as the name, which must then not be logged. */
static bool may_be_secret(const struct credentials *credentials, struct slice user) {
    static const char prefix[] = "ikv_";
    if (user.size == 0) {
        return false;
    }
    bool is_token =
        user.size >= sizeof prefix - 1 && memcmp(user.data, prefix, sizeof prefix - 1) == 0;
    return is_token ||
           memmem(user.data, user.size, CREDENTIAL_PREFIX, sizeof CREDENTIAL_PREFIX - 1) != NULL ||
           redaction_public_part(credentials, user).size < user.size;
}

static void report_refusal(const struct session *session, enum login_kind kind, struct slice user,
                           uint64_t id, uint64_t wait_ms) {
    const struct session_host *host = session->host;
    struct session_refused_login login = {.peer = session->peer,
                                          .kind = kind,
                                          .is_http = session->is_http,
                                          .id = id,
                                          .user = user,
                                          .wait_ms = wait_ms};
    if (may_be_secret(host->credentials, user)) {
        login.user = slice_make(NULL, 0);
    }
    if (host->logins != NULL) {
        host->port.on_login_refused(host->port.data, &login);
    }
}

/* Replies with an error and returns false if too many similar logins have failed. */
static bool begin_login(struct call *call, struct slice user, uint64_t token, bool is_named,
                        const uint8_t *digest, struct login *login) {
    const struct session *session = call->session;
    struct logins *logins = session->host->logins;
    if (logins == NULL) {
        return true;
    }
    uint64_t wait_ms = (is_named ? logins_begin_named : logins_begin)(
        logins, session_host_now_ms(session->host), session->peer, user, token, login);
    login->secret_hash = bytes_get_u64(digest);
    if (wait_ms == 0) {
        return true;
    }
    if (session->parent != NULL && logins_is_repeated(logins, login)) {
        /* After -BUSY, the library would retry a revoked token until each call's deadline. */
        call_error(call, ERROR_WRONGPASS, "%s", error_describe(ERROR_WRONGPASS));
    } else {
        call_error(
            call, ERROR_BUSY,
            "too many failed logins from your address (login_failures); try again in %llu ms",
            (unsigned long long)wait_ms);
    }
    report_refusal(session, login->kind, user, token, wait_ms);
    return false;
}

static void end_login(struct session_host *host, const struct login *login,
                      enum login_outcome outcome) {
    if (host->logins != NULL) {
        logins_end(host->logins, session_host_now_ms(host), login, outcome);
    }
}

static enum login_outcome outcome_of(const struct result *result) {
    if (result->kind == RESULT_INTEGER || result->kind == RESULT_BULK) {
        return LOGIN_GOOD;
    }
    bool wrong = result->kind == RESULT_ERROR && result->code == ERROR_WRONGPASS;
    return wrong ? LOGIN_WRONG : LOGIN_UNKNOWN;
}

/* ---- project tokens ---- */

/* The outcome is unknown if no result arrived, for example because the client disconnected. */
static void release(struct call_step *base) {
    struct auth_step *step = (struct auth_step *)base;
    if (!step->login_ended) {
        end_login(step->host, &step->login, LOGIN_UNKNOWN);
    }
    buffer_free(&step->project);
}

void hello_greet(struct session *session, const struct hello_options *hello, struct buffer *out) {
    if (hello->has_name) {
        session_set_name(session, slice_of(hello->name));
    }
    session->version = hello->version;
    resp_write_map(out, 7, session->version);
    resp_write_text_field(out, "server", "redis");
    resp_write_text_field(out, "version", REDIS_VERSION);
    resp_write_bulk(out, slice_of("proto"));
    resp_write_integer(out, session->version);
    resp_write_number_field(out, "id", session->id);
    resp_write_text_field(out, "mode", "standalone");
    resp_write_text_field(out, "role", "master");
    resp_write_array_field(out, "modules", 0);
}

static void reply_success(struct session *session, const struct hello_options *hello,
                          struct buffer *out) {
    if (session->parent != NULL) {
        session->parent->multiplexing->has_login = true;
    }
    if (hello != NULL) {
        hello_greet(session, hello, out);
    } else {
        resp_write_simple(out, "OK");
    }
}

/* Counts the login, and logs it if it was refused. Only the first call has an effect. */
static void record_outcome(struct auth_step *step, const struct session *session,
                           enum login_outcome outcome) {
    if (step->login_ended) {
        return;
    }
    step->login_ended = true;
    end_login(step->host, &step->login, outcome);
    if (outcome == LOGIN_WRONG) {
        report_refusal(session, step->login.kind, buffer_slice(&step->project), step->token, 0);
    }
}

static void fail_with_result(struct session *session, const struct result *result) {
    const struct result_view view = result_view_of(result);
    struct buffer reply = {0};
    render_result(&reply, &view, session->version);
    context_fail_login(session, buffer_slice(&reply));
    buffer_free(&reply);
}

static void reply_failure(struct session *session, enum error_code code, const char *message,
                          struct buffer *out) {
    size_t start = out->size;
    resp_write_error(out, error_prefix(code), message);
    context_fail_login(session, slice_make(out->data + start, out->size - start));
}

static void prepare_check(struct auth_step *step, const struct session *session) {
    const struct slice args[] = {SLICE_U64(step->token),
                                 slice_make(step->digest, sizeof step->digest)};
    const struct command command = {.kind = COMMAND_AUTHENTICATE,
                                    .token = COMMAND_TOKEN_OPEN,
                                    .project = buffer_slice(&step->project)};
    call_step_prepare(&step->base, session, &command, args, 2);
}

static void enter_project(struct session *session, struct slice project,
                          const struct verified_token *token, const struct hello_options *hello,
                          struct buffer *out) {
    struct error error;
    enum error_code code = session_limits_enter(session, project, &error);
    if (code == ERROR_NONE) {
        code = session_access_add(&session->access, project, token->id, token->may_write,
                                  token->login_index, &error);
    }
    if (code != ERROR_NONE) {
        reply_failure(session, code, error.message, out);
    } else {
        reply_success(session, hello, out);
    }
}

static bool done(struct call_step *base, struct session *session, const struct result *result,
                 struct buffer *out) {
    struct auth_step *step = (struct auth_step *)base;
    enum login_outcome outcome = outcome_of(result);
    if (outcome != LOGIN_GOOD && base->is_eventual) { /* The replica may lack a new token. */
        base->is_eventual = false;
        base->again = true;
        prepare_check(step, session);
        return false;
    }
    record_outcome(step, session, outcome);
    if (outcome != LOGIN_GOOD) {
        fail_with_result(session, result);
        return false;
    }
    struct slice project = buffer_slice(&step->project);
    int64_t access = result->integer;
    if (result->kind == RESULT_BULK) {
        struct reader owner = reader_make(buffer_slice(&result->data));
        access = reader_u8(&owner);
        project = owner.rest;
    }
    struct verified_token token = {.id = step->token,
                                   .login_index = base->seen_index,
                                   .may_write = access == COMMAND_ACCESS_READWRITE,
                                   .is_confirmed = !base->is_eventual};
    if (session->parent != NULL) {
        memcpy(token.digest, step->digest, sizeof token.digest);
        token_cache_put(&session->parent->multiplexing->tokens, project, &token);
    }
    enter_project(session, project, &token, step->greets ? &step->hello : NULL, out);
    return true;
}

/* The leader checks the token again with each write and linearizable read. A lane that sends only
 * those saves two round trips by letting any replica check the secret. */
static bool needs_confirmation(const struct session *session) {
    return session->parent == NULL || session->consistency.level != READ_LINEARIZABLE;
}

static bool try_cached_token(struct call *call, struct slice project, struct slice secret) {
    struct session *session = call->session;
    const struct verified_token *token =
        token_cache_find(&session->parent->multiplexing->tokens, project, secret);
    if (token == NULL || (needs_confirmation(session) && !token->is_confirmed)) {
        return false;
    }
    enter_project(session, project, token, NULL, call_reply(call));
    return true;
}

static struct auth_step *new_step(const struct session *session, struct slice user, uint64_t token,
                                  const uint8_t *digest, const struct login *login,
                                  const struct hello_options *hello) {
    struct auth_step *step = mem_zalloc(1, sizeof *step);
    step->base.release = release;
    step->base.blocks = true;
    step->host = session->host;
    step->login = *login;
    step->token = token;
    step->greets = hello != NULL;
    if (hello != NULL) {
        step->hello = *hello;
    }
    buffer_append_slice(&step->project, user);
    memcpy(step->digest, digest, sizeof step->digest);
    return step;
}

/* A wrong credential also takes this path, with a token ID that does not exist, so that all
 * refusals have the same reply and timing. */
static void check_with_shard(struct call *call, struct auth_step *step) {
    const struct session_port *port = &step->host->port;
    step->base.done = done;
    prepare_check(step, call->session);
    /* An isolated replica would accept a revoked token for as long as it is isolated. */
    step->base.is_eventual = !needs_confirmation(call->session) && port->reaches_leader != NULL &&
                             port->reaches_leader(port->data, step->base.shard);
    call_submit_step(call, &step->base);
}

static void check_with_slot(struct call *call, struct auth_step *step,
                            const struct token_locator *locator) {
    uint8_t name[PROJECT_OF_USAGE_SIZE];
    const struct slice args[] = {SLICE_U64(locator->name_hash), SLICE_U64(step->token),
                                 slice_make(step->digest, sizeof step->digest)};
    const struct command command = {.kind = COMMAND_TOKEN_OWNER,
                                    .token = COMMAND_TOKEN_OPEN,
                                    .project = project_of_slot(locator->slot, name)};
    step->base.done = done;
    call_step_prepare(&step->base, call->session, &command, args, 3);
    call_submit_step(call, &step->base);
}

/* ---- named credentials ---- */

static const struct named_credential *find_named(const struct auth_step *step) {
    const struct named_credential *found = keyring_find(step->host->keyring, step->token);
    bool matches = token_matches(found != NULL ? &found->token : NULL,
                                 slice_make(step->digest, sizeof step->digest));
    return found != NULL && matches &&
                   slice_equal(slice_of(found->name), buffer_slice(&step->project))
               ? found
               : NULL;
}

static void finish_named(struct auth_step *step, struct session *session,
                         const struct named_credential *found, struct buffer *out) {
    record_outcome(step, session, found != NULL ? LOGIN_GOOD : LOGIN_WRONG);
    if (found != NULL) {
        session_sign_in(session, found);
        reply_success(session, step->greets ? &step->hello : NULL, out);
    } else {
        reply_failure(session, ERROR_WRONGPASS, error_describe(ERROR_WRONGPASS), out);
    }
}

/* If the leader is unreachable, the credential may be one that this node has yet to receive. The
 * client then gets the read's error, which lets it try another node. */
static bool on_leader_table(struct call_step *base, struct session *session,
                            const struct result *result, struct buffer *out) {
    struct auth_step *step = (struct auth_step *)base;
    (void)keyring_update(step->host->keyring, result);
    const struct named_credential *found = find_named(step);
    if (found == NULL && result->kind == RESULT_ERROR) {
        report_refusal(session, step->login.kind, buffer_slice(&step->project), step->token, 0);
        fail_with_result(session, result);
        return false;
    }
    finish_named(step, session, found, out);
    return true;
}

static void authenticate_named(struct call *call, struct auth_step *step) {
    struct session *session = call->session;
    const struct named_credential *found = find_named(step);
    if (found == NULL && session_has_level(session, command_rule_of(COMMAND_CREDENTIALS)->level)) {
        step->base.done = on_leader_table;
        keyring_encode_read(session->host->keyring, &step->base.command);
        step->base.shard = 0;
        call_submit_step(call, &step->base);
        return;
    }
    if (found == NULL && session_status(session)->is_level_unsure) {
        call_error(call, ERROR_NOLEADER,
                   "this node has not received the cluster's credentials yet; try again");
    } else {
        finish_named(step, session, found, call_reply(call));
    }
    release(&step->base);
    mem_free(step);
}

/* Subscriptions outlast a login, but a revocation finds connections by their current credential. */
static bool would_escape_revocation(const struct session *session, struct slice secret) {
    uint64_t id = session->access.credential_id;
    return id != 0 && id != credential_text_id(secret) && subscriptions_exist(session);
}

static bool is_required(const struct credentials *credentials) {
    return credentials != NULL && credentials->required;
}

/* With a `locator`, the token selects the project instead of `user`. */
static void authenticate(struct call *call, struct slice user, bool is_user_secret,
                         struct slice secret, const struct token_locator *locator,
                         const struct hello_options *hello) {
    struct session *session = call->session;
    const struct credentials *credentials = session->host->credentials;
    if (!call_check_project(call, user)) {
        return;
    }
    if (!is_required(credentials)) {
        /* Authentication is off, so any token is accepted. */
        struct error error;
        if (session_limits_enter(session, user, &error) != ERROR_NONE) {
            call_error(call, error.code, "%s", error.message);
            return;
        }
        session_access_set_project(&session->access, user);
        reply_success(session, hello, call_reply(call));
        return;
    }
    if (would_escape_revocation(session, secret)) {
        call_error(call, ERROR_GENERIC,
                   "end this connection's subscriptions before you change its credential");
        return;
    }
    session->has_read_archive = false; /* Each login gets its own audit record. */
    bool is_reserved = credentials_is_reserved(user);
    bool is_named =
        !is_reserved && session->host->keyring != NULL && credential_text_id(secret) != 0;
    uint64_t token = is_named      ? credential_text_id(secret)
                     : is_reserved ? 0
                                   : token_text_id(secret);
    struct login login = {.kind = LOGIN_PROJECT};
    uint8_t digest[SECRET_DIGEST_SIZE];
    secret_digest(secret, digest);
    if (!begin_login(call, user, token, is_named, digest, &login)) {
        return;
    }
    enum session_role role = credentials_check(credentials, user, digest);
    if (role != ROLE_NONE) {
        end_login(session->host, &login, LOGIN_GOOD);
        session_limits_leave(session);
        session_access_set_role(&session->access, role, session_role_name(role, false), 0);
        reply_success(session, hello, call_reply(call));
        return;
    }
    /* A secret that was entered as the name must neither stay in memory nor travel to the shard's
     * leader. The substitute is refused like any wrong name, and is not logged either. */
    if (is_user_secret) {
        user = slice_of("ikv_");
        token = 0;
    }
    struct auth_step *step = new_step(session, user, token, digest, &login, hello);
    if (is_reserved) {
        /* The correct secret is accepted at once, so the client learns the result even if it
         * disconnects or the shard never replies. */
        record_outcome(step, session, LOGIN_WRONG);
    }
    if (is_named) {
        authenticate_named(call, step);
    } else if (locator != NULL) {
        check_with_slot(call, step, locator);
    } else {
        check_with_shard(call, step);
    }
}

/* Splits a password of the form USER:SECRET, whose user is percent-encoded as in a REST token.
 * Returns false for any other password, so that no part of it is logged as a name. */
static bool split_password(const struct credentials *credentials, struct slice *password,
                           char user[LIMIT_PROJECT_NAME + 1]) {
    struct slice secret = *password, encoded;
    struct error error;
    if (!slice_try_cut(&secret, ':', &encoded) ||
        !percent_decode(encoded, user, LIMIT_PROJECT_NAME + 1) ||
        project_name_check(slice_of(user), &error) != ERROR_NONE) {
        return false;
    }
    if (is_required(credentials) && token_text_id(secret) == 0 && credential_text_id(secret) == 0 &&
        !credentials_is_reserved(slice_of(user))) {
        return false;
    }
    *password = secret;
    return true;
}

/* The HTTP server splits its own tokens, and takes the user that it sent as the identity. */
static bool may_split_password(const struct session *session, struct slice user) {
    const struct session_host *host = session->host;
    return !session->is_http && slice_equal(user, slice_of("default")) &&
           (is_required(host->credentials) || !host->limits.has_plain_passwords);
}

/* The password may be an old one that merely contains a colon, so no part of it is logged. */
static void log_first_unchecked_split(const struct session *session) {
    struct session_host *host = session->host;
    if (!is_required(host->credentials) && !host->has_logged_split_password) {
        host->has_logged_split_password = true;
        say_warn("password selected a project", "peer=%s what=%s", session->peer,
                 "the text before the password's colon is used as the project name; set "
                 "project_in_password = no if such clients should use the project 'default'");
    }
}

/* A secret would otherwise stay in the parser's buffer until that is reused. */
static void wipe(struct slice word) {
    if (word.size > 0) {
        OPENSSL_cleanse((void *)(uintptr_t)word.data, word.size);
    }
}

/* HELLO cannot omit the user, so clients send `default`. AUTH with that user means the project: the
 * client library must not reach another one through a misplaced token. */
static bool omits_user(const struct call *call, struct slice user,
                       const struct hello_options *hello) {
    return hello != NULL ? slice_equal(user, slice_of("default")) : call->argc == 2;
}

void call_authenticate(struct call *call, struct slice user, struct slice secret,
                       const struct hello_options *hello) {
    const struct credentials *credentials = call->session->host->credentials;
    const struct slice password = secret;
    char name[LIMIT_PROJECT_NAME + 1];
    struct token_locator locator;
    if (call->session->parent != NULL && try_cached_token(call, user, secret)) {
        wipe(password);
        return;
    }
    bool is_located = is_required(credentials) && omits_user(call, user, hello) &&
                      token_locator_read(secret, &locator);
    if (is_located && level_wait_begin(call->session, MACHINE_LEVEL_6)) {
        return;
    }
    if (may_split_password(call->session, user) && split_password(credentials, &secret, name)) {
        user = slice_of(name);
        log_first_unchecked_split(call->session);
    }
    bool is_user_secret =
        is_required(credentials) && (redaction_is_file_secret(credentials, user) ||
                                     redaction_public_part(credentials, user).size < user.size);
    if (!is_located || call_check_level(call, MACHINE_LEVEL_6)) {
        authenticate(call, user, is_user_secret, secret, is_located ? &locator : NULL, hello);
    }
    if (is_user_secret) {
        wipe(user);
    }
    wipe(password);
    OPENSSL_cleanse(name, sizeof name);
}

void verb_auth(struct call *call) {
    if (call->argc > 3) {
        call_syntax_error(call);
        return;
    }
    struct slice user = call->argc == 3 ? call->argv[1] : slice_of("default");
    call_authenticate(call, user, call->argv[call->argc - 1], NULL);
}
