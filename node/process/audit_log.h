/* Writes audit records to the node's log, at every log level. docs/audit.md describes the fields.
 *
 * Administrative actions that took effect, or may have, are always written. What a tenant can cause
 * is limited per source and minute. Refusals and failures are also limited per second, separately
 * for anonymous clients, tokens and credentials, so that one kind of client cannot hide the
 * attempts of another. Thread-safe. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/limits.h"
#include "protocol/credential.h"

enum {
    AUDIT_REFUSALS_PER_SECOND = 100,
    AUDIT_SOURCE_RECORDS_PER_MINUTE = 60,
    AUDIT_DETAIL_SIZE = 512 /* holds all project settings, with a policy for each database */
};

enum audit_outcome { AUDIT_OK, AUDIT_UNCHANGED, AUDIT_UNKNOWN, AUDIT_FAILED, AUDIT_DENIED };

/* Empty and NULL fields are written as "-". */
struct audit_record {
    char credential[CREDENTIAL_NAME_MAX + 1];
    uint64_t id; /* of the named credential or token, or 0 */
    const char *role;
    const char *protocol;
    char peer[64];
    char action[32];
    char target[LIMIT_PROJECT_NAME + 1];
    char detail[AUDIT_DETAIL_SIZE];
    enum audit_outcome outcome;
    const char *error;
};

struct audit_log;

struct audit_log *audit_log_new(void);
void audit_log_free(struct audit_log *log);
/* `log` can be NULL, in which case no rate limit applies. */
void audit_log_write(struct audit_log *log, const struct audit_record *record);
/* Renews the rate limits, and reports how many records they suppressed. */
void audit_log_tick(struct audit_log *log, uint64_t now_ms);

/* Returns the outcome that an error code such as "NOPERM" stands for. */
enum audit_outcome audit_outcome_of(const char *error);
