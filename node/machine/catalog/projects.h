/* The in-memory table of a shard's projects, indexed by name and by ID.
 *
 * It holds up to LIMIT_PROJECTS projects and as many hidden ones, besides their databases and
 * companions. Each takes about 200 bytes, plus 80 per token. A changed project stays on the dirty
 * list until it is written back. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/hash_table.h"
#include "node/machine/codec/project_kind.h"
#include "node/machine/codec/state.h"

/* A project's request rate on this replica, over the last seconds of the shard's clock. It is not
 * replicated, and a restart resets it. */

enum { REQUEST_RATE_MS = 8192 /* the length of a window */ };

/* A zeroed struct has counted no requests. */
struct request_rate {
    uint64_t window; /* number of the current window since the Unix epoch */
    uint32_t count;  /* requests in the current window */
    uint32_t before; /* requests in the previous window */
};

static inline void request_rate_advance(struct request_rate *rate, uint64_t now_ms) {
    uint64_t window = now_ms / REQUEST_RATE_MS;
    if (window > rate->window) {
        rate->before = window == rate->window + 1 ? rate->count : 0;
        rate->count = 0;
        rate->window = window;
    }
}

static inline void request_rate_add(struct request_rate *rate, uint32_t n, uint64_t now_ms) {
    request_rate_advance(rate, now_ms);
    rate->count = rate->count < UINT32_MAX - n ? rate->count + n : UINT32_MAX;
}

/* Returns the requests per 1000 seconds over a sliding window, which includes a proportional part
 * of the previous one. */
static inline uint64_t request_rate_of(struct request_rate rate, uint64_t now_ms) {
    request_rate_advance(&rate, now_ms);
    uint64_t left_ms = REQUEST_RATE_MS - now_ms % REQUEST_RATE_MS;
    uint64_t requests_ms = (uint64_t)rate.count * REQUEST_RATE_MS + rate.before * left_ms;
    return requests_ms * 1000 / REQUEST_RATE_MS * 1000 / REQUEST_RATE_MS;
}

struct project {
    struct hash_node node;
    struct project *next_dirty;
    bool is_dirty;
    bool is_removed;  /* removed, while it was on the dirty list */
    bool holds_pages; /* caches KIND_PAGE_ROWS */
    bool is_internal; /* caches KIND_INTERNAL_ROWS */
    uint8_t kind;     /* enum project_kind */
    uint8_t state;    /* enum project_state */
    bool is_staged;   /* It belongs to a replacement, and is internal. */
    uint8_t database; /* see project_database() */
    /* The project that has the tokens, quota and settings. Only a database points to another. */
    struct project *owner;
    struct project *next_database; /* a list that starts at the owner, by ascending number */
    struct project *pages;         /* the companion, or NULL */
    uint64_t id; /* 1, 2, ... in order of creation, hence the same on every replica */
    /* The ID in the keys of its rows. A replacement exchanges it with that of the staged project.
     */
    uint64_t rows_id;
    uint64_t min_version; /* the log index of that exchange; no row reports a lower version */
    uint64_t epoch;
    /* The digest and the table `projects` have one number, whose meaning depends on the kind. */
    union {
        uint64_t quota;
        uint64_t last_collection_id; /* of a companion */
        uint64_t packed_settings;    /* of a holder; see settings.h */
    };
    struct buffer settings;  /* the record of protocol/project_settings.h */
    struct evictor *evictor; /* NULL unless a database of this owner has an eviction policy */
    uint64_t used_bytes;
    uint64_t keys;
    uint64_t digest;      /* sum of digest_row() over the live rows */
    uint64_t seed;        /* digest_seed() of project_replaced_by() */
    struct token *tokens; /* in order of their numbers; see tokens.h */
    unsigned n_tokens;
    uint16_t muted;        /* the disabled flags of notifications.h */
    bool has_expiring_row; /* see expiring.h */
    bool is_unverified;    /* It was loaded and has passed no recount; see persist/entry_check.h. */
    struct expiring_keys expiring;
    /* For events.h: the size of the project's events in the buffer that starts at this index. */
    uint64_t events_from;
    size_t events_bytes;
    struct request_rate rate;
    struct request_rate work_rate; /* its extra work, as a number of ordinary requests */
    uint64_t expired_keys;     /* in all databases since this replica was opened; not replicated */
    uint64_t evicted_keys;     /* counted in the same way */
    uint64_t no_jobs_until_ms; /* a local cache; see exec/due_queues.c */
    struct {
        uint64_t next_key_hash;
        uint64_t earliest_ms;
    } queue_sweep; /* computes that time over several pages */
    size_t name_size;
    uint8_t name[];
};

/* Whether the project's kind has any of these traits. */
static inline bool project_has_trait(const struct project *project, unsigned traits) {
    return (project_kinds[project->kind].traits & traits) != 0;
}

/* A zeroed struct is a valid, empty table. */
struct projects {
    struct project **by_id; /* in order of their ids */
    size_t count;
    size_t n_in_pool[PROJECT_POOLS];
    size_t n_unreported; /* see KIND_UNREPORTED */
    size_t capacity;
    uint64_t last_id; /* the highest ID ever assigned */
    struct hash_table by_name;
    struct project *dirty;
};

void projects_free(struct projects *projects);

/* NULL when there is none. */
struct project *projects_find(const struct projects *projects, struct slice name);
/* Whether two projects share a name. For a bulk load, this is faster than checking each
 * addition. */
bool projects_have_duplicates(const struct projects *projects);
struct project *projects_by_id(const struct projects *projects, uint64_t id);
struct project *projects_by_rows_id(const struct projects *projects, uint64_t rows_id);
/* Returns the position in by_id of the first project with a greater ID, or `count`. */
size_t projects_index_after(const struct projects *projects, uint64_t id);
struct slice project_name(const struct project *project);

/* Follows next_database, but omits the staged databases at the end of the list. */
static inline struct project *project_next_live(const struct project *database) {
    struct project *next = database->next_database;
    return next != NULL && !next->is_staged ? next : NULL;
}

static inline uint64_t project_row_version(const struct project *project, uint64_t stored) {
    return stored > project->min_version ? stored : project->min_version;
}

/* Returns the bytes of all databases of the project's owner, which is what the quota limits. */
static inline uint64_t project_total_bytes(const struct project *project) {
    uint64_t bytes = 0;
    for (const struct project *each = project->owner; each != NULL;
         each = project_next_live(each)) {
        bytes += each->used_bytes;
    }
    return bytes;
}
uint64_t project_total_keys(const struct project *project);

/* Whether the project limit allows adding a project with this name. A database requires only its
 * owner, and a companion only its database, so those always have the lower IDs. */
bool projects_can_add(const struct projects *projects, struct slice name);
/* Adds a project under an id greater than all there are, with everything but name and seed zero.
 * The name must not exist yet. */
struct project *projects_add(struct projects *projects, struct slice name, uint64_t id);
/* Removes and frees a project, which must have no tokens, databases or companion. Shifts the later
 * entries of by_id, which takes a few microseconds per ten thousand. */
void projects_remove(struct projects *projects, struct project *project);
/* Removes each project whose position in by_id is set in `is_dropped`. An owner must be removed
 * together with its databases and companions. */
void projects_remove_some(struct projects *projects, const bool *is_dropped);

void projects_mark_dirty(struct projects *projects, struct project *project);
/* Next project to write back, taken from the list; NULL when there is none. */
struct project *projects_take_dirty(struct projects *projects);
