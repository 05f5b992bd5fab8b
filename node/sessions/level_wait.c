#include "node/sessions/level_wait.h"

#include "node/metrics/status.h"

enum { LEVEL_WAIT_MS = 5000 };

bool level_wait_begin(struct session *session, unsigned level) {
    struct session_host *host = session->host;
    struct error error;
    if (!host->is_level_rising &&
        session_host_require_level(host, level, "", &error) != ERROR_NOLEADER) {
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
    unsigned level = status->level;
    bool is_unsure = status->is_level_unsure;
    uint64_t now_ms = session_host_now_ms(host);
    host->is_level_rising = host->is_level_rising && is_unsure && level < status->level_newest;
    host->has_level_waiters = false;
    LIST_EACH_SAFE(struct session, session, &host->sessions, link) {
        if (session->pending.awaited_level == 0) {
            continue;
        }
        bool is_unknown =
            host->is_level_rising || (is_unsure && level < session->pending.awaited_level);
        if (is_unknown && now_ms < session->pending.level_deadline_ms) {
            host->has_level_waiters = true;
        } else {
            session->pending.awaited_level = 0;
            session_notify(session);
        }
    }
}
