#include "node/telemetry/client_log.h"

#include <inttypes.h>

#include "node/local/local_node.h"

enum { EVERY_MS = 1000 };

struct client_log {
    const struct session_host *sessions;
    uint64_t slow_ms;
    uint64_t slow_skipped;
    uint64_t foreign_ms;
};

struct client_log *client_log_new(const struct session_host *sessions) {
    struct client_log *log = mem_zalloc(1, sizeof *log);
    log->sessions = sessions;
    return log;
}

void client_log_slow(struct client_log *log, const struct session_slow *slow) {
    if (!local_is_due(&log->slow_ms, EVERY_MS)) {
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

void client_log_foreign(struct client_log *log, const char *peer) {
    if (local_is_due(&log->foreign_ms, EVERY_MS)) {
        say_warn("closed a connection that did not use the Redis protocol",
                 "peer=%s what=%s total=%" PRIu64, peer, "a browser or another HTTP client",
                 log->sessions->stats.foreign);
    }
}

void client_log_limit(const struct client_log *log, enum bound bound, const char *peer,
                      struct slice project, const char *text) {
    say_warn("limit reached", "limit=%s total=%" PRIu64 " peer=%s project=%.*s what=%s",
             bound_name(bound), log->sessions->bounds.reached[bound], peer, (int)project.size,
             project.size > 0 ? (const char *)project.data : "", text);
}
