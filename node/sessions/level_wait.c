#include "node/sessions/level_wait.h"

#include "node/metrics/status.h"

enum { LEVEL_WAIT_MS = 5000, OLD_LEVEL_WAIT_MS = 3000 };

/* Only the newest level needs a finalization, and the cluster enables the others as soon as this
 * node has joined it. If that does not happen, waiting again would only make clients time out
 * instead of using their fallbacks. */
static bool is_expected(struct session_host *host, const struct status *status, unsigned level) {
    if (status->level >= level) {
        return false;
    }
    if (status->is_level_unsure || level >= status->level_newest) {
        return status->is_level_unsure;
    }
    uint64_t now_ms = session_host_now_ms(host);
    if (host->old_level_until_ms == 0) {
        host->old_level_until_ms = now_ms + OLD_LEVEL_WAIT_MS;
    }
    return now_ms < host->old_level_until_ms;
}

bool level_wait_begin(struct session *session, unsigned level) {
    struct session_host *host = session->host;
    if (!host->is_level_rising &&
        (host->port.status == NULL || session_host_has_level(host, level) ||
         !is_expected(host, host->port.status(host->port.data), level))) {
        return false;
    }
    uint64_t now_ms = session_host_now_ms(host);
    if (session->pending.level_deadline_ms == 0) {
        session->pending.level_deadline_ms = now_ms + LEVEL_WAIT_MS;
    }
    if (now_ms >= session->pending.level_deadline_ms) {
        return false;
    }
    session->pending.awaited_level = level;
    host->has_level_waiters = true;
    return true;
}

void level_wait_update(struct session_host *host) {
    if (!host->has_level_waiters && !host->is_level_rising) {
        return;
    }
    const struct status *status = host->port.status(host->port.data);
    uint64_t now_ms = session_host_now_ms(host);
    host->is_level_rising =
        host->is_level_rising && status->is_level_unsure && status->level < status->level_newest;
    host->has_level_waiters = false;
    LIST_EACH_SAFE(struct session, session, &host->sessions, link) {
        if (session->pending.awaited_level == 0) {
            continue;
        }
        bool must_wait =
            host->is_level_rising || is_expected(host, status, session->pending.awaited_level);
        if (must_wait && now_ms < session->pending.level_deadline_ms) {
            host->has_level_waiters = true;
        } else {
            session->pending.awaited_level = 0;
            session_notify(session);
        }
    }
}
