#include "node/process/audit_log.h"

#include <assert.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "node/process/logging.h"

/* The detail is cut to this size only beside a target of the maximum length. */
enum { DETAIL_SIZE_MIN = 200 };
static_assert(4 * (sizeof(struct audit_record) - AUDIT_DETAIL_SIZE + DETAIL_SIZE_MIN) + 256 <=
                  SAY_LINE_SIZE,
              "a record fits in a line even if each byte is escaped");

enum { BY_ANONYMOUS, BY_TOKEN, BY_CREDENTIAL, BUDGETS };

enum { SOURCE_SETS = 64, SOURCES_PER_SET = 8, SOURCE_PERIOD_MS = 60000 };

/* The fields that the records of one budget have in common. Unused bytes are zero. */
struct source {
    char credential[CREDENTIAL_NAME_MAX + 1];
    char id[17];
    char address[64];
    char action[32];
    char target[LIMIT_PROJECT_NAME + 1];
};

struct source_budget {
    struct source source;
    unsigned count;
};

struct audit_log {
    uint64_t since_ms;         /* event loop only */
    uint64_t sources_since_ms; /* event loop only */
    atomic_uint refusals[BUDGETS];
    pthread_mutex_t mutex; /* protects the fields below */
    bool has_sources;      /* The table is large, so its pages stay untouched until it is used. */
    struct source_budget sources[SOURCE_SETS][SOURCES_PER_SET];
};

struct audit_log *audit_log_new(void) {
    struct audit_log *log = mem_zalloc(1, sizeof *log);
    pthread_mutex_init(&log->mutex, NULL);
    return log;
}

static const char *or_dash(const char *text) {
    return text != NULL && *text != '\0' ? text : "-";
}

/* --- the limit per source --- */

static bool is_refusal(const struct audit_record *record) {
    return record->outcome == AUDIT_DENIED || record->outcome == AUDIT_FAILED;
}

/* A tenant can cause these actions with its token, or through a service that runs its code. */
static bool is_tenant_action(const struct audit_record *record) {
    static const char *const actions[] = {"project.clear", "project.begin-export",
                                          "project.delete-keys", "project.expire-keys"};
    const char *role = or_dash(record->role);
    for (size_t i = 0; i < sizeof actions / sizeof actions[0]; i++) {
        if (strcmp(record->action, actions[i]) == 0) {
            return strcmp(role, "admin") != 0 && strcmp(role, "platform") != 0;
        }
    }
    return false;
}

/* Returns false if the record has no such limit. Refusals never use the budget of an action, and
 * their target does not select a budget unless a credential vouches for it. */
static bool find_source(const struct audit_record *record, const char *id, struct source *source) {
    memset(source, 0, sizeof *source);
    snprintf(source->credential, sizeof source->credential, "%s", record->credential);
    snprintf(source->id, sizeof source->id, "%s", id);
    if (is_refusal(record) && record->credential[0] == '\0') {
        const char *port = strrchr(record->peer, ':');
        if (record->id == 0 && port != NULL) {
            memcpy(source->address, record->peer, (size_t)(port - record->peer));
        }
        return true;
    }
    snprintf(source->action, sizeof source->action, "%s", is_refusal(record) ? "" : record->action);
    snprintf(source->target, sizeof source->target, "%s", record->target);
    return is_tenant_action(record);
}

static void renew_source(struct source_budget *budget) {
    const struct source *source = &budget->source;
    if (budget->count > AUDIT_SOURCE_RECORDS_PER_MINUTE) {
        say(SAY_WARN, "audit records suppressed",
            "count=%u credential=%s id=%s peer=%s action=%s target=%s",
            budget->count - AUDIT_SOURCE_RECORDS_PER_MINUTE, or_dash(source->credential),
            or_dash(source->id), or_dash(source->address), or_dash(source->action),
            or_dash(source->target));
    }
    budget->count = 0;
}

static void renew_sources(struct audit_log *log) {
    pthread_mutex_lock(&log->mutex);
    for (unsigned i = 0; log->has_sources && i < SOURCE_SETS * SOURCES_PER_SET; i++) {
        renew_source(&log->sources[i / SOURCES_PER_SET][i % SOURCES_PER_SET]);
    }
    pthread_mutex_unlock(&log->mutex);
}

/* A new source replaces the quietest one of its set, so two sources never share a budget. */
static struct source_budget *budget_of(struct audit_log *log, const struct source *source) {
    struct source_budget *set = log->sources[crc32c(0, source, sizeof *source) % SOURCE_SETS];
    struct source_budget *quietest = set;
    log->has_sources = true;
    for (unsigned i = 0; i < SOURCES_PER_SET; i++) {
        if (memcmp(&set[i].source, source, sizeof *source) == 0) {
            return &set[i];
        }
        quietest = set[i].count < quietest->count ? &set[i] : quietest;
    }
    renew_source(quietest);
    quietest->source = *source;
    return quietest;
}

static bool take_source_budget(struct audit_log *log, const struct audit_record *record,
                               const char *id) {
    struct source source;
    if (log == NULL || !find_source(record, id, &source)) {
        return true;
    }
    pthread_mutex_lock(&log->mutex);
    unsigned count = ++budget_of(log, &source)->count;
    pthread_mutex_unlock(&log->mutex);
    return count <= AUDIT_SOURCE_RECORDS_PER_MINUTE;
}

/* --- the log --- */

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
    renew_sources(log);
    pthread_mutex_destroy(&log->mutex);
    mem_free(log);
}

void audit_log_tick(struct audit_log *log, uint64_t now_ms) {
    if (now_ms >= log->since_ms + 1000) {
        log->since_ms = now_ms;
        report_suppressed(log);
    }
    if (now_ms >= log->sources_since_ms + SOURCE_PERIOD_MS) {
        log->sources_since_ms = now_ms;
        renew_sources(log);
    }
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
    if (record->id != 0) {
        snprintf(id, sizeof id, "%016" PRIx64, record->id);
    }
    if (!take_source_budget(log, record, id) || (is_refusal(record) && !take_budget(log, record))) {
        return;
    }
    char detail[AUDIT_DETAIL_SIZE];
    size_t room = DETAIL_SIZE_MIN + LIMIT_PROJECT_NAME - strlen(record->target);
    slice_to_text(slice_of(record->detail), detail, room < sizeof detail ? room : sizeof detail);
    /* The key `peer` also keeps the line out of health reports: see recent.h. Text that a client
     * chooses comes last. */
    say(is_denied ? SAY_WARN : SAY_INFO, "audit",
        "credential=%s id=%s role=%s peer=%s protocol=%s outcome=%s error=%s action=%s "
        "target=%s detail=%s",
        or_dash(record->credential), or_dash(id), or_dash(record->role), or_dash(record->peer),
        or_dash(record->protocol), outcomes[record->outcome], or_dash(record->error),
        record->action, or_dash(record->target), or_dash(detail));
}

enum audit_outcome audit_outcome_of(const char *error) {
    if (strcmp(error, "NOAUTH") == 0 || strcmp(error, "NOPERM") == 0) {
        return AUDIT_DENIED;
    }
    return strcmp(error, "UNCERTAIN") == 0 ? AUDIT_UNKNOWN : AUDIT_FAILED;
}
