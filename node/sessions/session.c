#include "node/sessions/session.h"

#include <string.h>

#include "base/mem.h"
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

const struct slot_map *session_slots(const struct session *session) {
    const struct session_host *host = session->host;
    return host->limits.slots != NULL ? host->limits.slots : &host->unsplit;
}

/* A shard begins with all that its parent had. */
uint64_t session_seen(const struct session *session, unsigned shard) {
    uint64_t seen = shard < session->n_seen ? session->seen[shard] : 0;
    const struct split *split = seen == 0 ? slot_map_split(session_slots(session), shard) : NULL;
    return split != NULL && session_seen(session, split->parent) == SESSION_SEEN_UNKNOWN
               ? SESSION_SEEN_UNKNOWN
               : seen;
}

void session_note_seen(struct session *session, unsigned shard, uint64_t index, bool is_newest) {
    uint64_t seen = session_seen(session, shard);
    if (seen == SESSION_SEEN_UNKNOWN ? index == 0 || !is_newest : index <= seen) {
        return;
    }
    if (shard >= session->n_seen) {
        session->seen = mem_realloc(session->seen, (shard + 1) * sizeof *session->seen);
        memset(session->seen + session->n_seen, 0,
               (shard + 1 - session->n_seen) * sizeof *session->seen);
        session->n_seen = shard + 1;
    }
    session->seen[shard] = index;
}

unsigned session_shard(const struct session *session) {
    return slot_map_owner(session_slots(session), slot_of(session_project(session)));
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
