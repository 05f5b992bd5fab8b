/* A session (session_fixture.h) that requires authentication. */
#pragma once

#include <openssl/sha.h>
#include <stdio.h>

#include "base/mem.h"
#include "node/machine/catalog/tokens.h"
#include "node/sessions/auth/credentials.h"
#include "node/sessions/auth/logins.h"
#include "node/sessions/state/session.h"
#include "protocol/commands/table.h"
#include "protocol/slot.h"
#include "tests/unit/node/sessions/session_fixture.h"
#include "tests/unit/test.h"

#define SERVICE_SECRET "service-secret-0123456789"
#define ADMIN_SECRET "admin-secret-0123456789"

static struct {
    struct credentials credentials;
    uint8_t random; /* the value of the next random bytes */
    struct logins *logins;
    unsigned refusals; /* reported login refusals */
    char refused[64];  /* the user of the latest refusal */
    uint64_t wait_ms;
} extra;

static inline enum error_code fake_random(void *data, void *bytes, size_t size,
                                          struct error *error) {
    (void)data;
    if (extra.random == 0) {
        return error_set(error, ERROR_IO, "no random bytes");
    }
    memset(bytes, extra.random, size);
    return ERROR_NONE;
}

static inline void fake_refused(void *data, const struct session_refused_login *login) {
    (void)data;
    extra.refusals++;
    extra.wait_ms = login->wait_ms;
    snprintf(extra.refused, sizeof extra.refused, "%s %.*s", login->peer, (int)login->user.size,
             login->user.size > 0 ? (const char *)login->user.data : "");
}

static inline void begin(bool required) {
    memset(&extra, 0, sizeof extra);
    extra.random = 7;
    extra.credentials =
        (struct credentials){.required = required, .has_service = true, .has_admin = true};
    secret_digest(slice_of(SERVICE_SECRET), extra.credentials.service);
    secret_digest(slice_of(ADMIN_SECRET), extra.credentials.admin);
    session_fixture_prepare(
        session_fixture_limits(1024),
        (struct session_port){.random = fake_random, .on_login_refused = fake_refused});
    t.status.n_shards = SHARDS;
    for (unsigned i = 0; i < SHARDS; i++) {
        t.status.shards[i].leader = 10 + i;
        t.status.shards[i].state.keys = 5;
    }
    t.host.credentials = &extra.credentials;
    t.session = open_session();
}

static inline int setup_open(void **state) {
    (void)state;
    begin(false);
    return 0;
}

static inline int setup_required(void **state) {
    (void)state;
    begin(true);
    return 0;
}

static inline int setup_bounded(void **state) {
    (void)state;
    begin(true);
    extra.logins = logins_new(2, 1);
    t.host.logins = extra.logins;
    return 0;
}

static inline int teardown(void **state) {
    int status = session_fixture_end(state);
    logins_free(extra.logins);
    return status;
}

#define WRONGPASS "-WRONGPASS invalid project-token pair or credential\r\n"
#define NOAUTH "-NOAUTH authentication required: AUTH project token\r\n"

/* Returns the text of a valid token with this ID. */
static inline const char *token_text(uint64_t id) {
    static char text[TOKEN_TEXT_SIZE + 1];
    uint8_t secret[TOKEN_SECRET_BYTES];
    memset(secret, (int)id, sizeof secret);
    token_text_write(text, id, secret);
    return text;
}

static inline void authenticate(const char *project, uint64_t id) {
    char line[1024];
    snprintf(line, sizeof line, "AUTH \"%s\" %s\r\n", project, token_text(id));
    unsigned at = t.n_ops;
    feed(line);
    assert_int_equal(t.n_ops, at + 1);
    assert_int_equal(command_of(at).kind, COMMAND_AUTHENTICATE);
    complete_integer(at, COMMAND_ACCESS_READWRITE);
    assert_string_equal(sent(), "+OK\r\n");
}
