/* A shard's metadata in memory: its totals, clock, projects, tokens and splits. */
#pragma once

#include "base/list.h"
#include "node/machine/catalog/projects.h"
#include "node/machine/catalog/token_table.h"
#include "node/machine/codec/state.h"
#include "node/machine/codec/statements.h"
#include "protocol/slot_map.h"

/* See expiring.h. */
struct expiring_progress {
    bool has_table;
    uint64_t rows_id; /* with `key`, the first row that has not been counted */
    struct buffer key;
};

/* See evictor.h. */
struct evictors {
    struct list_node queue; /* zeroed until its first use */
    uint64_t counter_bytes;
    uint64_t counter_bytes_max;
};

struct catalog {
    unsigned shard;
    struct machine_state state; /* as of the last applied entry */
    struct buffer config;       /* see machine_config() */
    struct slot_map slots;      /* meaningful only after a split */
    struct projects projects;
    struct tokens tokens;
    struct expiring_progress expiring;
    struct evictors evictors;
    struct buffer statements; /* queued for the next flush */
    uint64_t read_time_ms;    /* see machine_set_read_time() */
    uint64_t overdue_ms;      /* see machine_read_overdue_ms() */
    bool is_offline;          /* A tool has opened the shard, and may read suspended projects. */
};

void catalog_free(struct catalog *catalog);
/* Returns NULL if the shard has too many projects. */
struct project *catalog_add_project(struct catalog *catalog, struct slice name, uint64_t quota);
void catalog_set_quota(struct catalog *catalog, struct project *project, uint64_t quota);
/* Removes an empty project from the digest and the database, but not from `projects`. */
void catalog_retire_project(struct catalog *catalog, const struct project *project);
/* Whether the project belongs to this shard, which must know of a split. */
bool catalog_owns(const struct catalog *catalog, struct slice project);
/* Encodes the refusal as the shard's feature level requires, and returns false. */
bool catalog_refuse(const struct catalog *catalog, struct refusal refusal, struct result *result);

/* Returns the later of the shard's clock and the read time. */
static inline uint64_t catalog_now_ms(const struct catalog *catalog) {
    return catalog->state.clock_ms > catalog->read_time_ms ? catalog->state.clock_ms
                                                           : catalog->read_time_ms;
}

/* Whether a key or token has expired by the shard's clock. Records it if it is merely overdue: see
 * machine_read_overdue_ms(). */
static inline bool expiry_has_passed(struct catalog *catalog, uint64_t expires_at_ms) {
    if (expires_at_ms <= catalog->state.clock_ms) {
        return expires_at_ms != 0;
    }
    if (expires_at_ms <= catalog->read_time_ms) {
        catalog->overdue_ms = expiry_earlier(catalog->overdue_ms, expires_at_ms);
    }
    return false;
}
