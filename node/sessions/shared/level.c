#include "node/sessions/shared/level.h"

#include "node/metrics/status.h"
#include "protocol/health/reason.h"

/* The level never decreases. It is cached because the cost of a status grows with the number of
 * shards. */
bool session_host_has_level(struct session_host *host, unsigned level) {
    if (host->level < level && host->port.status != NULL) {
        host->level = host->port.status(host->port.data)->level;
    }
    return host->level >= level;
}

enum error_code session_host_require_level(struct session_host *host, unsigned level,
                                           const char *name, struct error *error) {
    if (host->port.status == NULL || session_host_has_level(host, level)) {
        return ERROR_NONE;
    }
    if (host->port.status(host->port.data)->is_level_unsure) {
        return error_set(error, ERROR_NOLEADER, LEVEL_UNKNOWN);
    }
    return REFUSE(error, REASON_LEVEL_REQUIRED, .name = name, .level = level);
}
