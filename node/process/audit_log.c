#include "node/process/audit_log.h"

#include <assert.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/mem.h"
#include "node/process/logging.h"

static_assert(4 * sizeof(struct audit_record) + 256 <= SAY_LINE_SIZE,
              "a record fits in a line even if each byte is escaped");

enum { BY_ANONYMOUS, BY_TOKEN, BY_CREDENTIAL, BUDGETS };

struct audit_log {
    uint64_t since_ms; /* event loop only */
    atomic_uint refusals[BUDGETS];
};

struct audit_log *audit_log_new(void) {
    return mem_zalloc(1, sizeof(struct audit_log));
}

static void report_suppressed(struct audit_log *log) {
    unsigned suppressed = 0;
    for (unsigned i = 0; i < BUDGETS; i++) {
        unsigned count = atomic_exchange(&log->refusals[i], 0);
        suppressed += count > AUDIT_REFUSALS_PER_SECOND ? count - AUDIT_REFUSALS_PER_SECOND : 0;
    }
    if (suppressed > 0) {
        say(SAY_WARN, "audit records suppressed", "count=%u detail=%s", suppressed,
            "too many requests were denied to log each one");
    }
}

void audit_log_free(struct audit_log *log) {
    report_suppressed(log);
    mem_free(log);
}

void audit_log_tick(struct audit_log *log, uint64_t now_ms) {
    if (now_ms >= log->since_ms + 1000) {
        log->since_ms = now_ms;
        report_suppressed(log);
    }
}

static const char *or_dash(const char *text) {
    return text != NULL && *text != '\0' ? text : "-";
}

static bool take_budget(struct audit_log *log, const struct audit_record *record) {
    unsigned budget = record->credential[0] != '\0' ? BY_CREDENTIAL
                      : record->id != 0             ? BY_TOKEN
                                                    : BY_ANONYMOUS;
    return log == NULL || atomic_fetch_add(&log->refusals[budget], 1) < AUDIT_REFUSALS_PER_SECOND;
}

void audit_log_write(struct audit_log *log, const struct audit_record *record) {
    static const char *const outcomes[] = {"ok", "unchanged", "unknown", "failed", "denied"};
    bool is_denied = record->outcome == AUDIT_DENIED;
    char id[17] = "";
    if ((is_denied || record->outcome == AUDIT_FAILED) && !take_budget(log, record)) {
        return;
    }
    if (record->id != 0) {
        snprintf(id, sizeof id, "%016" PRIx64, record->id);
    }
    /* The key `peer` also keeps the line out of health reports: see recent.h. Text that a client
     * chooses comes last. */
    say(is_denied ? SAY_WARN : SAY_INFO, "audit",
        "credential=%s id=%s role=%s peer=%s protocol=%s outcome=%s error=%s action=%s "
        "target=%s detail=%s",
        or_dash(record->credential), or_dash(id), or_dash(record->role), or_dash(record->peer),
        or_dash(record->protocol), outcomes[record->outcome], or_dash(record->error),
        record->action, or_dash(record->target), or_dash(record->detail));
}

enum audit_outcome audit_outcome_of(const char *error) {
    if (strcmp(error, "NOAUTH") == 0 || strcmp(error, "NOPERM") == 0) {
        return AUDIT_DENIED;
    }
    return strcmp(error, "UNCERTAIN") == 0 ? AUDIT_UNKNOWN : AUDIT_FAILED;
}
