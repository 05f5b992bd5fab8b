/* Counts the keys that have an expiry time, for INFO. The counts are not part of the digest.
 *
 * From feature level 6 on, flushes store them in the table `expiring`. A shard that opens without
 * that table counts its keys in the background (scan/count_expiring.c). Until that has finished,
 * the counts cover only the rows before a cursor, and are not stored. */
#pragma once

#include "node/machine/catalog/catalog.h"

static inline bool expiring_applies_to(const struct project *project) {
    return project->kind == PROJECT_OF_USER || project->kind == PROJECT_OF_DATABASE;
}

/* Later times count as this one, in the year 2242, so that the sum cannot overflow. */
#define EXPIRING_LATEST_S (UINT64_C(1) << 33)

/* Returns the counts of a single key, which are zero if the time is 0. */
static inline struct expiring_keys expiring_of_key(uint64_t expires_at_ms) {
    uint64_t at_s = expires_at_ms / 1000;
    return (struct expiring_keys){expires_at_ms != 0,
                                  at_s < EXPIRING_LATEST_S ? at_s : EXPIRING_LATEST_S};
}

static inline void expiring_add(struct catalog *catalog, struct project *project,
                                struct expiring_keys added) {
    project->expiring.count += added.count;
    project->expiring.expiry_sum_s += added.expiry_sum_s;
    if (!project->is_internal) {
        catalog->state.expiring.count += added.count;
        catalog->state.expiring.expiry_sum_s += added.expiry_sum_s;
    }
}

void expiring_subtract(struct catalog *catalog, struct project *project,
                       struct expiring_keys removed);
/* Records that a key's expiry time has changed. A missing key has the time 0. */
void expiring_note_change(struct catalog *catalog, struct project *project, struct slice key,
                          uint64_t old_ms, uint64_t new_ms);

/* These queue statements. A flush creates the table if it is due, and saves each dirty project. */
void expiring_create_table(struct catalog *catalog);
void expiring_save(struct catalog *catalog, struct project *project);
