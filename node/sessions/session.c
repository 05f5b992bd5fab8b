#include "node/sessions/session.h"

#include "base/slot.h"
#include "node/sessions/credentials.h"
#include "node/sessions/status.h"

uint64_t session_host_now_ms(const struct session_host *host) {
    return host->port.now_ms(host->port.data);
}

uint64_t session_host_now_us(const struct session_host *host) {
    return host->requests != NULL ? host->port.now_us(host->port.data)
                                  : 1000 * session_host_now_ms(host);
}

const struct status *session_status(const struct session *session) {
    return session->host->port.status(session->host->port.data);
}

/* A level is never taken back, and a status takes the longer the more shards there are. */
bool session_has_level(const struct session *session, unsigned level) {
    struct session_host *host = session->host;
    if (host->level < level) {
        host->level = session_status(session)->level;
    }
    return host->level >= level;
}

unsigned session_shard(const struct session *session) {
    return slot_shard(slot_of(session_project(session)), session->host->limits.n_shards);
}

void session_set_defaults(struct session *session) {
    transaction_end(&session->transaction);
    session->version = 2;
    session->consistency = READ_LINEARIZABLE;
    session->max_stale_ms = 0;
    session->name[0] = '\0';
    session->reset_ms = session_host_now_ms(session->host);
    session->redirect = session->host->limits.redirect;
    const struct credentials *credentials = session->host->credentials;
    session_access_reset(&session->access, credentials != NULL && credentials->required);
}
