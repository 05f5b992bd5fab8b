#include "node/sessions/sign_in.h"

#include "node/sessions/limits.h"

static void submit(void *data, struct op *op) {
    const struct session_host *host = data;
    host->port.submit(host->port.data, op);
}

static uint64_t now_ms(void *data) {
    return session_host_now_ms(data);
}

/* Commands in flight still get their replies, so that the client learns their outcome. */
static void end_invalid_sessions(void *data) {
    struct session_host *host = data;
    LIST_EACH_SAFE(struct session, session, &host->sessions, link) {
        uint64_t id = session->access.credential_id;
        if (id != 0 && session->access.role != ROLE_NONE &&
            keyring_find(host->keyring, id) == NULL) {
            session->closing = true;
            session_notify(session);
        }
    }
}

void session_host_open_keyring(struct session_host *host) {
    const struct keyring_port port = {host, submit, now_ms, end_invalid_sessions};
    host->keyring = keyring_new(&port);
}

void session_sign_in(struct session *session, const struct named_credential *credential) {
    session_limits_leave(session);
    session_access_set_role(&session->access, keyring_role(credential->token.access),
                            credential->name, credential->token.id);
}
