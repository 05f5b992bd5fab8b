#include "node/telemetry/client_log.h"

#include <inttypes.h>

#include "node/local/local_node.h"
#include "node/machine/codec/project_name.h"
#include "node/sessions/auth/logins.h"

enum { EVERY_MS = 1000 };

struct client_log {
    const struct session_host *sessions;
    uint64_t slow_ms;
    uint64_t slow_skipped;
    uint64_t login_ms;
    uint64_t login_skipped;
    uint64_t foreign_ms;
};

struct client_log *client_log_new(const struct session_host *sessions) {
    struct client_log *log = mem_zalloc(1, sizeof *log);
    log->sessions = sessions;
    return log;
}

void client_log_slow(struct client_log *log, const struct session_slow_op *slow) {
    if (!local_log_is_due(&log->slow_ms, EVERY_MS)) {
        log->slow_skipped++;
        return;
    }
    say_warn("slow operation",
             "command=%s project=%.*s shard=%u duration_ms=%" PRIu64
             " failed=%s others_unsaid=%" PRIu64,
             slow->command, (int)slow->project.size, (const char *)slow->project.data, slow->shard,
             (slow->duration_us / 1000), slow->failed ? "yes" : "no", log->slow_skipped);
    log->slow_skipped = 0;
}

void client_log_login(struct client_log *log, const struct session_refused_login *login) {
    if (!local_log_is_due(&log->login_ms, EVERY_MS)) {
        log->login_skipped++;
        return;
    }
    static const char *const roles[] = {[LOGIN_PROJECT] = "project",
                                        [LOGIN_SERVICE] = "service",
                                        [LOGIN_ADMIN] = "admin",
                                        [LOGIN_NAMED] = "credential"};
    enum login_kind kind = login->kind;
    bool hidden = login->user.size == 0;
    say_warn("login refused",
             "peer=%s as=%s project=%s reason=%s wait_ms=%" PRIu64 " others_unsaid=%" PRIu64,
             login->peer, roles[kind],
             kind != LOGIN_PROJECT ? "-"
             : hidden              ? "redacted: may be a secret"
                                   : project_label(login->user).text,
             login->wait_ms > 0 ? "too many failures" : "wrong", login->wait_ms,
             log->login_skipped);
    log->login_skipped = 0;
}

void client_log_wrong_protocol(struct client_log *log, const char *peer) {
    if (local_log_is_due(&log->foreign_ms, EVERY_MS)) {
        say_warn("closed a connection that did not use the Redis protocol",
                 "peer=%s what=%s total=%" PRIu64, peer, "a browser or another HTTP client",
                 log->sessions->stats.foreign);
    }
}

void client_log_limit(const struct client_log *log, enum client_limit client_limit,
                      const char *peer, struct slice project, const char *text) {
    say_warn("limit reached", "limit=%s total=%" PRIu64 " peer=%s project=%.*s what=%s",
             client_limit_name(client_limit), log->sessions->bounds.reached[client_limit], peer,
             (int)project.size, project.size > 0 ? (const char *)project.data : "", text);
}
