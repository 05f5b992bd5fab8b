/* The rows of a shard. Every change to a key passes through here, which keeps the totals, the
 * digest and the events in step with it. Commands use keyspace.h instead. */
#pragma once

#include "node/lsm/lsm.h"
#include "node/machine/catalog/catalog.h"
#include "node/machine/keyspace/budget.h"
#include "node/machine/keyspace/events.h"
#include "node/machine/keyspace/key.h"
#include "node/tree/page_cache.h"

/* See expiry.c. Replicas may differ in all of this. */
enum { EXPIRY_URGENT_MAX = 256 };

struct expiry {
    uint64_t purged_ms;          /* the watermark */
    uint64_t saved_ms;           /* the watermark that the database has or is about to get */
    uint64_t batch_purges_at_ms; /* any batch from this time on has to purge something; 0: never */
    /* For machine_plan_purge(). */
    uint64_t n_written;     /* expiring keys, since the previous search */
    uint64_t n_new_pages;   /* since the previous search */
    uint64_t searched_ms;   /* the time of that search */
    uint64_t unlogged_work; /* of searches since the previous purge entry */
    bool has_backlog;
    /* See expiry_prioritize(). This is not replicated. */
    struct urgent_database {
        uint64_t id;
        uint64_t until_ms;
    } urgent[EXPIRY_URGENT_MAX];
    unsigned last_urgent;
};

/* See machine_allow_pauses(). */
struct walk_step {
    bool may_pause;
    uint64_t key_bytes; /* of the multi-key reads in this step */
    bool has_paused;
    bool is_admitted;        /* The current command has begun to walk. */
    uint64_t skipped_before; /* lsm_tombstones_skipped() at that point */
    uint64_t work_before;    /* `work` at that point */
    uint64_t work;
    uint64_t work_limit; /* see key_walk_admit() */
    uint64_t projects;   /* one bit, chosen by ID, for each project that has walked */
};

typedef void (*keyspace_change_fn)(void *data, const struct project *project, const struct key *old,
                                   const struct row *row);

struct keyspace {
    struct catalog *catalog;
    struct lsm *lsm;
    const char *path; /* of the database, for messages */
    struct expiry expiry;
    struct walk_step walks;
    bool is_applying;
    /* A mirror holds copies of some rows of another machine. Its new collections get IDs that the
     * other machine never uses, it frees no pages, and its user resets `budget`. */
    bool is_mirror;
    bool keeps_expired;           /* Lookups treat expired keys as present. */
    uint64_t version;             /* of the rows that are being written, or 0 during a read */
    struct budget budget;         /* of the running request */
    uint64_t n_lookups;           /* by that request */
    uint64_t n_purged;            /* rows since the shard was opened, even if they were restored */
    uint64_t cache_limit;         /* see limit_cache() */
    struct loaded_values *loaded; /* NULL until the request needs it; see strings.c */
    uint64_t turn_began_us;       /* the work meter when the request took its value slot */
    bool command_uses_copies;     /* The running command may be using a copy of a large value. */
    struct buffer edited;         /* u64 rows_id and u32+ name; see row_edit() */
    struct page_cache page_cache;
    uint64_t earlier_bytes;    /* of the changed rows, before the entry or its last large clear */
    uint64_t replay_us;        /* see machine_apply() */
    struct machine_work *work; /* see machine_count_work() */
    struct machine_events *events; /* NULL if events are not recorded */
    struct savepoint *savepoint;   /* NULL unless the running request can be rolled back */
    /* Unless NULL, this is called after each change. `old` or `row` may be missing. A savepoint
     * delays the calls until its commit, and omits those that concern only a value. */
    keyspace_change_fn on_change;
    /* Unless NULL, this is called before each lookup of a key or page, and may row_import() it. */
    enum error_code (*before_lookup)(void *data, const struct project *project, struct slice key);
    void *on_change_data; /* for both functions */
};

/* The cost model of replay_us: per entry, per row lookup, per value byte, and for the first change
 * to a stored or a new row since the last flush. */
enum {
    REPLAY_ENTRY_US = 2,
    REPLAY_LOOKUP_US = 1,
    REPLAY_BYTES_PER_US = 256,
    REPLAY_STORED_US = 1,
    REPLAY_NEW_US = 2
};

void keyspace_free_loaded(struct keyspace *keyspace);
/* Called as a request with a value slot works. If other shards are waiting, this can free the
 * copies that the request's earlier commands have made, and return the slot. */
void keyspace_end_turn_if_due(struct keyspace *keyspace);

/* These enclose a request. See budget_make() for the sizes. */
static inline void keyspace_begin_request(struct keyspace *keyspace, uint64_t max_bytes,
                                          size_t request_bytes) {
    keyspace->budget = budget_make(max_bytes, request_bytes);
    keyspace->n_lookups = 0;
}
static inline void keyspace_end_request(struct keyspace *keyspace) {
    if (keyspace->loaded != NULL) {
        keyspace_free_loaded(keyspace);
    }
}

/* Must be called before a command makes a copy of this size, or uses one that an earlier command
 * has made. It can wait for other shards. */
static inline void keyspace_take_value_slot(struct keyspace *keyspace, uint64_t size) {
    struct machine_work *work = keyspace->work;
    if (work == NULL || size <= work->unreserved_bytes) {
        return;
    }
    keyspace->command_uses_copies = true;
    if (!work->has_value_slot && work->acquire_value_slot != NULL) {
        keyspace->turn_began_us = work->meter.total_us;
        work->acquire_value_slot(work);
    }
}

/* Counts work toward the current job. */
static inline void keyspace_meter_work(struct keyspace *keyspace, uint64_t us) {
    if (keyspace->work == NULL) {
        return;
    }
    work_meter_add(&keyspace->work->meter, us);
    if (keyspace->work->has_value_slot) {
        keyspace_end_turn_if_due(keyspace);
    }
}

/* The same, and counts it toward replay_us if an entry is being applied. */
static inline void keyspace_count_work(struct keyspace *keyspace, uint64_t us, uint64_t bytes) {
    keyspace_meter_work(keyspace, us + bytes / REPLAY_BYTES_PER_US);
    if (keyspace->is_applying) {
        keyspace->replay_us += us + bytes / REPLAY_BYTES_PER_US;
    }
}

/* Tells the worker about progress in work that the budget has been charged for. */
static inline void keyspace_note_progress(struct keyspace *keyspace, uint64_t units) {
    if (keyspace->work == NULL) {
        return;
    }
    work_meter_note_progress(&keyspace->work->meter, units / BUDGET_UNITS_PER_US);
    if (keyspace->work->has_value_slot) {
        /* The meter gets this work later. The value may wrap around, as `yielded_us` does. */
        keyspace->turn_began_us -= units / BUDGET_UNITS_PER_US;
        keyspace_end_turn_if_due(keyspace);
    }
}

static inline struct internal_key internal_key_of(const struct project *project, struct slice key) {
    return (struct internal_key){.project = project->rows_id, .epoch = project->epoch, .key = key};
}

/* Fills in a key that has only its name set, and appends its verified value unless `value` is NULL.
 * An expired key is missing, and while an entry is being applied, the lookup purges it. */
enum error_code row_find(struct keyspace *keyspace, struct project *project, struct key *key,
                         struct buffer *value, struct error *error);
/* The same, but ignores the expiry time. */
enum error_code row_find_any(struct keyspace *keyspace, const struct project *project,
                             struct key *key, struct buffer *value, struct error *error);
/* Returns an existing value without charging for it. It points into the memtable until the next
 * lookup, or else into the empty buffer `copy`. */
enum error_code row_view(struct keyspace *keyspace, const struct project *project,
                         struct slice name, struct buffer *copy, struct slice *value,
                         struct error *error);
/* Like row_view(), for a row of a companion that may be missing. */
enum error_code row_view_page(struct keyspace *keyspace, const struct project *companion,
                              struct slice name, struct buffer *copy, struct slice *page,
                              bool *exists, struct error *error);
/* These three change the key `old`, which row_find() returned. They do not free its pages. `key`
 * has the new type, size, expiry time and version. Event 0 is not recorded. */
void row_put(struct keyspace *keyspace, struct project *project, const struct key *old,
             const struct key *key, struct slice value, enum machine_event_kind event);
enum error_code row_set_expiry(struct keyspace *keyspace, struct project *project,
                               const struct key *old, uint64_t expires_at_ms, uint64_t version,
                               struct error *error);
void row_remove(struct keyspace *keyspace, struct project *project, const struct key *old,
                enum machine_event_kind event);
/* Pads a string with zeros to `size` bytes, and returns them for the caller to change before the
 * next lookup. `value` is the current string. Repeated edits in one entry neither copy nor hash it,
 * so the digest is not valid until rows_finish_edits(). */
uint8_t *row_edit(struct keyspace *keyspace, struct project *project, const struct key *old,
                  struct slice value, size_t size, unsigned event);
/* Like row_put(), for the rows of a collection. A pipeline writes the same rows many times in one
 * entry, so these also leave repeated hashing to rows_finish_edits(). The page must exist. */
void row_put_head(struct keyspace *keyspace, struct project *project, const struct key *old,
                  const struct key *key, struct slice value, enum machine_event_kind event);
enum error_code row_replace_page(struct keyspace *keyspace, struct project *companion,
                                 const struct key *key, struct slice page, struct error *error);
/* Runs at the end of an entry. It changes the digests of all projects that the entry has edited,
 * which a savepoint could not restore. */
void rows_finish_edits(struct keyspace *keyspace);
/* Adds a missing row of any kind from another machine, with its type, expiry time and version.
 * Returns false if it is a malformed head. */
bool row_import(struct keyspace *keyspace, struct project *project, struct slice name,
                const struct row *row, struct slice value);
/* Purges the key if it exists and expires at or before `until_ms`. */
enum error_code row_purge(struct keyspace *keyspace, struct project *project, struct slice name,
                          uint64_t until_ms, struct error *error);

/* Returns the project's companion, which is created if necessary. */
struct project *keyspace_companion(struct keyspace *keyspace, const struct project *project);
/* Returns an unused collection ID or garbage number. */
uint64_t keyspace_next_id(struct keyspace *keyspace, const struct project *project);
/* Schedules the subtrees of a page list to be freed. Reads nothing. */
void row_add_garbage(struct keyspace *keyspace, const struct project *project, uint64_t id,
                     struct slice list);
/* Does that for all pages of a key that is about to be replaced or removed. */
enum error_code row_discard_pages(struct keyspace *keyspace, const struct project *project,
                                  const struct key *old, struct error *error);
/* Returns ERROR_CORRUPT. */
enum error_code collection_corruption_error(const struct project *project, struct error *error);

/* Advances the epochs of the project and its companion, which makes their rows unreachable without
 * touching them. */
void keyspace_clear(struct keyspace *keyspace, struct project *project);
void keyspace_free_cleared_rows(struct keyspace *keyspace);
/* Discards the staged keys and the lease of a replacement. `owner` may be NULL. */
void keyspace_clear_staged(struct keyspace *keyspace, struct project *owner);
/* Moves all staged rows into a cleared database in constant time, and gives them this version. */
void keyspace_adopt_staged(struct keyspace *keyspace, struct project *database,
                           struct project *staged, uint64_t version);
/* Returns the project that has adopted rows of `staged` at some time, or NULL. */
struct project *keyspace_replaced_by(const struct keyspace *keyspace, const struct project *staged);
void keyspace_revoke_token(struct keyspace *keyspace, struct project *project, uint64_t id);
void keyspace_revoke_tokens(struct keyspace *keyspace, struct project *project);
/* Performs every step of removing a project except projects_remove(). */
void keyspace_retire_project(struct keyspace *keyspace, struct project *project);
