#include "node/sessions/state/session.h"

#include <string.h>

#include "base/mem.h"
#include "node/metrics/status.h"
#include "node/sessions/auth/credentials.h"
#include "protocol/slot.h"

void session_notify(struct session *session) {
    if (!session->running) {
        session->wake(session->wake_data);
    }
}

void session_drop(struct session *session, const char *reason) {
    session->closing = true;
    session->dropped = reason;
    session_notify(session);
}

void session_limits_reached(struct session_host *host, enum client_limit client_limit,
                            const char *peer, struct slice project, const char *text) {
    const struct session_port *port = &host->port;
    bool is_due = client_limit_count_hit(&host->bounds, client_limit, 1, port->now_ms(port->data));
    if (is_due && port->on_limit_reached != NULL) {
        port->on_limit_reached(port->data, client_limit, peer, project, text != NULL ? text : "");
    }
}

const struct status *session_status(const struct session *session) {
    return session->host->port.status(session->host->port.data);
}

bool session_has_level(const struct session *session, unsigned level) {
    return session_host_has_level(session->host, level);
}

const struct slot_map *session_slots(const struct session *session) {
    return session_host_slots(session->host);
}

/* A client that is unaware of splits treats an initial shard and its descendants as one shard, and
 * expects session consistency across all of them. */
static bool has_seen_related_shard(const struct session *session, unsigned shard) {
    const struct slot_map *slots = session_slots(session);
    unsigned ancestor = slot_map_initial_ancestor(slots, shard);
    for (unsigned i = 0; i < session->consistency.n_seen && slots->n_splits > 0; i++) {
        if (session->consistency.seen[i] != 0 && slot_map_initial_ancestor(slots, i) == ancestor) {
            return true;
        }
    }
    return false;
}

uint64_t session_seen_index(const struct session *session, unsigned shard) {
    session = session->parent != NULL ? session->parent : session;
    uint64_t seen = shard < session->consistency.n_seen ? session->consistency.seen[shard] : 0;
    return seen == 0 && (session->consistency.is_resumed || has_seen_related_shard(session, shard))
               ? SESSION_SEEN_UNKNOWN
               : seen;
}

void session_note_seen(struct session *session, unsigned shard, uint64_t index, bool is_newest) {
    uint64_t seen = session_seen_index(session, shard);
    if (seen == SESSION_SEEN_UNKNOWN ? index == 0 || !is_newest : index <= seen) {
        return;
    }
    session = session->parent != NULL ? session->parent : session;
    if (shard >= session->consistency.n_seen) {
        session->consistency.seen =
            mem_realloc(session->consistency.seen, (shard + 1) * sizeof *session->consistency.seen);
        memset(session->consistency.seen + session->consistency.n_seen, 0,
               (shard + 1 - session->consistency.n_seen) * sizeof *session->consistency.seen);
        session->consistency.n_seen = shard + 1;
    }
    session->consistency.seen[shard] = index;
}

void session_set_name(struct session *session, struct slice name) {
    slice_to_text(name, session->name, sizeof session->name);
    client_quirks_note_name(&session->quirks, session->name);
}

unsigned session_shard(const struct session *session) {
    return slot_map_owner(session_slots(session), slot_of(session_project(session)));
}

void session_set_defaults(struct session *session) {
    transaction_end(&session->transaction);
    session->version = 2;
    session->replies.mode = REPLIES_ON;
    session->consistency.level = READ_LINEARIZABLE;
    session->consistency.max_stale_ms = 0;
    session->name[0] = '\0';
    session->reset_ms = session_host_now_ms(session->host);
    session->redirect = session->host->limits.redirect;
    session->has_chosen_redirect = false;
    session->has_slot_map = false;
    session->quirks.has_sent_readonly = false;
    const struct credentials *credentials = session->host->credentials;
    session_access_reset(&session->access, credentials != NULL && credentials->required);
}
