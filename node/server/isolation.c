/* Disconnects job workers from a node that is cut off from the cluster.
 *
 * Job libraries answer an error by retrying on the same connection, so they would stall for the
 * whole partition. Only a closed connection lets them reach another node. An election must not
 * close any, so the node also has to have lost contact with a majority of the members. */
#include <stdlib.h>

#include "node/lsm/row/digest.h"
#include "node/server/server_internal.h"
#include "node/sessions/state/session.h"
#include "node/sessions/verb.h"
#include "os/clock.h"

enum {
    CHECK_MS = 100,
    SILENCE_MS = 1000, /* plus two election timeouts */
    PAUSE_MS = 1000,   /* A longer gap between checks is a pause of this node. */
    GRACE_MS = 1000    /* for a new connection, which slows down a client that keeps coming back */
};

/* After a pause of this node, its peers only seem to have been silent. */
static bool hears(const struct server *server, uint64_t node, uint64_t now_ms) {
    const struct peer_record *peer = registry_get(server->registry, node);
    uint64_t limit_ms = SILENCE_MS + 2 * server->local.config->election_ms;
    return node == server->local.id || now_ms < peer->heard_ms + limit_ms ||
           now_ms < peer->settings.heard_ms + limit_ms ||
           now_ms < server->isolation.resumed_ms + limit_ms;
}

bool server_reaches_leader(void *data, unsigned shard) {
    const struct server *server = data;
    uint64_t leader = locator_leader(server->locator, shard);
    uint64_t now_ms = clock_monotonic_ms();
    if (leader == 0 || hears(server, leader, now_ms)) {
        return leader != 0;
    }
    return !locator_is_remote(server->locator, shard) &&
           !group_leader_is_silent(shards_group(server->shards, shard), now_ms);
}

static bool hears_majority(const struct server *server, uint64_t now_ms) {
    uint64_t members[LIMIT_NODES];
    unsigned n_members = group_voters(shards_group(server->shards, 0), members), n_heard = 0;
    for (unsigned i = 0; i < n_members; i++) {
        n_heard += hears(server, members[i], now_ms);
    }
    return 2 * n_heard > n_members;
}

/* A worker has further connections for its scripts and writes. Those of operators, subscribers and
 * readers of the local replica are still useful. */
static bool needs_leader(const struct session *session) {
    const struct verb *verb = session->last_verb;
    bool uses_keys = session->consumer != NULL || session->ops.writes > 0 ||
                     (verb != NULL && (verb_has_keys(verb) || (verb->flags & VERB_SCRIPT) != 0));
    return session->waiter != NULL || (uses_keys && session->subscriptions == NULL &&
                                       session->consistency.level == READ_LINEARIZABLE);
}

static bool may_disconnect(const struct session *session, uint64_t now_ms) {
    return !session->is_http && session->dropped == NULL &&
           now_ms >= session->since_ms + GRACE_MS && needs_leader(session);
}

static int compare_hashes(const void *a, const void *b) {
    return memcmp(a, b, sizeof(uint64_t));
}

static void disconnect_workers(struct server *server, uint64_t now_ms) {
    uint64_t *projects = mem_alloc((server->sessions.n_sessions + 1) * sizeof *projects);
    size_t n_projects = 0;
    unsigned n_closed = 0;
    LIST_EACH(const struct session, session, &server->sessions.sessions, link) {
        if (session->consumer != NULL && may_disconnect(session, now_ms) &&
            !server_reaches_leader(server, session_shard(session))) {
            projects[n_projects++] = digest_seed(session_project(session));
        }
    }
    qsort(projects, n_projects, sizeof *projects, compare_hashes);
    LIST_EACH(struct session, session, &server->sessions.sessions, link) {
        uint64_t project = digest_seed(session_project(session));
        if (may_disconnect(session, now_ms) &&
            bsearch(&project, projects, n_projects, sizeof project, compare_hashes) != NULL) {
            session_drop(session, "");
            n_closed++;
        }
    }
    mem_free(projects);
    if (n_closed > 0 && !server->isolation.is_reported) {
        server->isolation.is_reported = true;
        say_warn("disconnecting job workers", "connections=%u reason=%s", n_closed,
                 "this node reaches neither their shard's leader nor a majority of the cluster");
    }
}

void server_check_isolation(struct server *server, uint64_t now_ms) {
    struct isolation *isolation = &server->isolation;
    if (now_ms < isolation->checked_ms + CHECK_MS) {
        return;
    }
    if (now_ms > isolation->checked_ms + PAUSE_MS) {
        isolation->resumed_ms = now_ms;
    }
    isolation->checked_ms = now_ms;
    if (hears_majority(server, now_ms)) {
        isolation->is_reported = false;
    } else {
        disconnect_workers(server, now_ms);
    }
}
