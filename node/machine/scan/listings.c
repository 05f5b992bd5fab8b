/* KEYS, in bounded steps.
 *
 * A *listing* holds the keys of a project that match a pattern, up to the position that its scan
 * has reached. Writes before that position update it. A complete listing therefore describes the
 * current state, however many entries were applied during the scan, and KEYS stays atomic.
 *
 * Listings are local to a replica and belong to no request. Losing one costs time but never changes
 * a result.
 *
 * Every shard can have listings, so they get only a small part of the node's memory. A scan that
 * outgrows it takes the node's memory permit, and then finishes in one step. */
#include "node/machine/scan/listings.h"

#include <inttypes.h>

#include "base/glob.h"
#include "base/mem.h"
#include "base/threshold.h"
#include "node/machine/keyspace/charges.h"
#include "node/machine/keyspace/key_walk.h"

enum {
    LISTING_STEP_WORK = 8192, /* The unit is one key or tombstone. */
    BYTES_PER_WORK = 128,     /* of keys, and likewise the steps of matching them */
    /* Each step must first sort the rows that were written since the previous one. If that keeps
     * using up the step, the scan takes fewer and longer ones, so that it still completes. */
    STALLS_PER_GROWTH = 16,
    GROWTH_MAX = 16,
    MIN_STEP_DIVISOR = 16, /* A scan gets this fraction if other requests have used up the step. */
    /* A paused request reserves its listings for this long, since it may never come back. */
    RESERVED_MS = 2000,
    RESERVED_STEPS = 16,
    /* A listing outlives its reply, because other clients may be waiting for it too. */
    LINGER_MS = 100,
    PERMIT_WAIT_MS = 30000, /* replaces RESERVED_MS while the request waits for memory */
    LISTINGS_BYTES_MIN = 4 << 20,
    LISTINGS_BYTES_MAX = 128 << 20,
    BUDGET_DIVISOR = 32,
    MATCH_FRAME_BYTES = 5, /* what result_add_bulk() adds to a key */
    /* KEYS cannot end a page, so it rejects a pattern that costs far more than reading the keys. */
    KEYS_STEPS_PER_BYTE = 32
};

struct match {
    uint64_t expires_at_ms;
    size_t size;
    uint8_t key[];
};

struct listing {
    uint64_t project;
    uint64_t epoch;
    struct buffer pattern;
    size_t prefix_size;
    struct buffer next; /* The scan has covered the keys from the prefix up to this one. */
    struct buffer end;  /* exclusive; empty if there is no limit */
    bool is_complete;
    /* Totals over the covered keys, whether they match or not. */
    uint64_t keys;
    uint64_t key_bytes;
    uint64_t match_steps;

    struct match **matches; /* sorted */
    uint32_t n_matches;
    uint32_t capacity;
    uint64_t reply_bytes;
    uint64_t first_expiry_ms; /* a lower bound among the matches; 0 if none expires */

    unsigned stalls;
    uint64_t until_ms;      /* The listing is dropped after this time. */
    uint64_t reserved_step; /* It may be evicted after this step. UINT64_MAX during a request. */
};

/* ---- one listing ---- */

/* Returns the prefix that every matching key has. */
static struct slice literal_prefix(struct slice pattern) {
    static const char special[] = {'*', '?', '[', '\\'};
    size_t size = 0;
    while (size < pattern.size && memchr(special, pattern.data[size], sizeof special) == NULL) {
        size++;
    }
    return slice_make(pattern.data, size);
}

static struct listing *listing_new(const struct project *project, struct slice pattern) {
    struct listing *listing = mem_zalloc(1, sizeof *listing);
    struct slice prefix = literal_prefix(pattern);
    listing->project = project->rows_id;
    listing->epoch = project->epoch;
    listing->prefix_size = prefix.size;
    buffer_append_slice(&listing->pattern, pattern);
    buffer_append_slice(&listing->next, prefix);
    if (prefix.size < pattern.size) {
        key_prefix_end(prefix, &listing->end);
    } else { /* A pattern without special characters is one key. */
        buffer_append_slice(&listing->end, pattern);
        buffer_put_u8(&listing->end, 0);
    }
    return listing;
}

static void listing_free(struct listing *listing) {
    for (uint32_t i = 0; i < listing->n_matches; i++) {
        mem_free(listing->matches[i]);
    }
    mem_free(listing->matches);
    buffer_free(&listing->pattern);
    buffer_free(&listing->next);
    buffer_free(&listing->end);
    mem_free(listing);
}

static bool is_of_project(const struct listing *listing, const struct project *project) {
    return listing->project == project->rows_id && listing->epoch == project->epoch;
}

static bool covers(const struct listing *listing, struct slice key) {
    const struct buffer *end = listing->is_complete ? &listing->end : &listing->next;
    return slice_compare(key, slice_make(listing->pattern.data, listing->prefix_size)) >= 0 &&
           (end->size == 0 ? listing->is_complete : slice_compare(key, buffer_slice(end)) < 0);
}

static struct slice key_at(const struct listing *listing, uint32_t at) {
    return slice_make(listing->matches[at]->key, listing->matches[at]->size);
}

/* Returns the first match at or after the key. The scan appends, so the last one is tried first. */
static uint32_t lower_bound(const struct listing *listing, struct slice key) {
    uint32_t low = 0;
    uint32_t high = listing->n_matches;
    while (low < high) {
        uint32_t probe = high == listing->n_matches ? high - 1 : low + (high - low) / 2;
        if (slice_compare(key_at(listing, probe), key) < 0) {
            low = probe + 1;
        } else {
            high = probe;
        }
    }
    return low;
}

static void insert_match(struct listing *listing, struct slice key, uint64_t expires_at_ms) {
    struct match *match = mem_alloc(sizeof *match + key.size);
    uint32_t at = lower_bound(listing, key);
    match->expires_at_ms = expires_at_ms;
    match->size = key.size;
    memcpy(match->key, key.data, key.size);
    ARRAY_GROW(listing->matches, listing->n_matches, listing->capacity, 16);
    memmove(&listing->matches[at + 1], &listing->matches[at],
            (listing->n_matches - at) * sizeof listing->matches[0]);
    listing->matches[at] = match;
    listing->n_matches++;
    listing->reply_bytes += MATCH_FRAME_BYTES + key.size;
    listing->first_expiry_ms = expiry_earlier(listing->first_expiry_ms, expires_at_ms);
}

static void remove_match(struct listing *listing, struct slice key) {
    uint32_t at = lower_bound(listing, key);
    if (at == listing->n_matches || !slice_equal(key_at(listing, at), key)) {
        return; /* The key had expired. */
    }
    mem_free(listing->matches[at]);
    listing->n_matches--;
    listing->reply_bytes -= MATCH_FRAME_BYTES + key.size;
    memmove(&listing->matches[at], &listing->matches[at + 1],
            (listing->n_matches - at) * sizeof listing->matches[0]);
}

/* Adds a key to the covered keys or removes it, and returns the work that matching it took. */
static uint64_t count_key(const struct keyspace *keyspace, struct listing *listing,
                          struct slice key, uint64_t expires_at_ms, bool is_added) {
    uint64_t steps = 0;
    uint64_t sign = is_added ? 1 : UINT64_MAX;
    bool matches = glob_match_bounded(buffer_slice(&listing->pattern), key, &steps);
    listing->keys += sign;
    listing->key_bytes += sign * key.size;
    listing->match_steps += sign * steps;
    if (matches && !is_added) {
        remove_match(listing, key);
    } else if (matches && !expiry_is_due(expires_at_ms, keyspace->catalog->state.clock_ms)) {
        insert_match(listing, key, expires_at_ms);
    }
    return (key.size + steps) / BYTES_PER_WORK;
}

/* Also reports the matches that are overdue: see machine_read_overdue_ms(). */
static void remove_expired(struct keyspace *keyspace, struct listing *listing) {
    if (!expiry_is_due(listing->first_expiry_ms, catalog_now_ms(keyspace->catalog))) {
        return;
    }
    uint32_t n = 0;
    listing->first_expiry_ms = 0;
    for (uint32_t i = 0; i < listing->n_matches; i++) {
        struct match *match = listing->matches[i];
        if (expiry_has_passed(keyspace->catalog, match->expires_at_ms)) {
            listing->reply_bytes -= MATCH_FRAME_BYTES + match->size;
            mem_free(match);
        } else {
            listing->matches[n++] = match;
            listing->first_expiry_ms =
                expiry_earlier(listing->first_expiry_ms, match->expires_at_ms);
        }
    }
    listing->n_matches = n;
}

/* ---- limits ---- */

static bool reply_exceeds(const struct listing *listing, uint64_t factor) {
    return listing->n_matches > factor * LIMIT_KEYS_RETURNED ||
           listing->reply_bytes > factor * LIMIT_REPLY_SIZE + 1;
}

static bool matching_exceeds(const struct listing *listing, uint64_t factor) {
    return listing->match_steps >
           factor * (READ_MATCH_STEPS + KEYS_STEPS_PER_BYTE * listing->key_bytes +
                     listing->pattern.size * listing->keys);
}

/* Without a literal prefix, the project's size shows in advance that a limit would be exceeded. */
static bool refuse_project(const struct project *project, struct slice pattern,
                           struct result *result) {
    bool takes_all = slice_equal(pattern, slice_of("*"));
    uint64_t limit = takes_all ? LIMIT_KEYS_RETURNED : LIMIT_KEYS_EXAMINED;
    if (literal_prefix(pattern).size > 0 || pattern.size == 0 || project->keys <= limit) {
        return false;
    }
    result_set_error(result, ERROR_TOOBIG,
                     "KEYS %s at most %" PRIu64 " keys, but this project has %" PRIu64
                     "; use SCAN, or a pattern with a literal prefix",
                     takes_all ? "returns" : "examines", limit, project->keys);
    return true;
}

static bool refuse_reply(struct keyspace *keyspace, struct listing *listing,
                         struct result *result) {
    if (reply_exceeds(listing, 1)) {
        remove_expired(keyspace, listing);
    }
    if (!reply_exceeds(listing, 1)) {
        return false;
    }
    result_set_error(result, ERROR_TOOBIG,
                     "the KEYS reply would exceed the limit of %d keys or %" PRIu64
                     " bytes; use SCAN",
                     LIMIT_KEYS_RETURNED, LIMIT_REPLY_SIZE);
    return true;
}

static bool refuse_key(const struct listing *listing, struct slice key, struct result *result) {
    if (listing->keys >= LIMIT_KEYS_EXAMINED || listing->key_bytes + key.size > LIMIT_KEYS_BYTES) {
        result_set_error(result, ERROR_TOOBIG,
                         "KEYS would have to examine more than %d keys or %" PRIu64
                         " bytes; use SCAN",
                         LIMIT_KEYS_EXAMINED, LIMIT_KEYS_BYTES);
    } else if (matching_exceeds(listing, 1)) {
        result_set_error(result, ERROR_TOOBIG,
                         "this pattern needs too much backtracking for KEYS; use SCAN");
    }
    return result->kind == RESULT_ERROR;
}

/* ---- the table ---- */

static struct listing *take_at(struct listings *listings, unsigned at) {
    struct listing *listing = listings->items[at];
    listings->items[at] = listings->items[--listings->n];
    /* A script replay may have wrapped the callback, and must keep its own. */
    if (listings->n == 0 && listings->keyspace->on_change_data == listings) {
        listings->keyspace->on_change = NULL;
    }
    return listing;
}

static struct listing *take_listing(struct listings *listings, const struct project *project,
                                    struct slice pattern) {
    for (unsigned i = 0; i < listings->n; i++) {
        if (is_of_project(listings->items[i], project) &&
            slice_equal(buffer_slice(&listings->items[i]->pattern), pattern)) {
            return take_at(listings, i);
        }
    }
    return NULL;
}

static uint64_t listing_bytes(const struct listing *listing) {
    return listing->reply_bytes + 2 * sizeof(struct match) * listing->n_matches;
}

static uint64_t table_bytes(uint64_t budget_bytes) {
    uint64_t bytes = budget_bytes != 0 ? budget_bytes / BUDGET_DIVISOR : LISTINGS_BYTES_MAX;
    return bytes > LISTINGS_BYTES_MIN ? bytes : LISTINGS_BYTES_MIN;
}

static bool is_large(const struct listings *listings, const struct listing *listing) {
    return listing_bytes(listing) > listings->max_bytes;
}

static bool is_full(const struct listings *listings) {
    uint64_t bytes = 0;
    for (unsigned i = 0; i < listings->n; i++) {
        bytes += listing_bytes(listings->items[i]);
    }
    return listings->n == LISTINGS_MAX || bytes > listings->max_bytes;
}

/* Reserved listings stay, because requests could otherwise evict each other forever. */
static bool evict_unreserved(struct listings *listings) {
    for (unsigned i = listings->n; i > 0 && is_full(listings); i--) {
        if (listings->step > listings->items[i - 1]->reserved_step) {
            listing_free(take_at(listings, i - 1));
        }
    }
    return !is_full(listings);
}

static bool is_idle(const struct listings *listings, const struct listing *listing) {
    return catalog_now_ms(listings->keyspace->catalog) > listing->until_ms;
}

void listings_drop_unused(struct listings *listings) {
    listings->step++;
    for (unsigned i = listings->n; i > 0; i--) {
        if (is_idle(listings, listings->items[i - 1])) {
            listing_free(take_at(listings, i - 1));
        }
    }
}

void listings_end_request(struct listings *listings, bool has_paused) {
    for (unsigned i = 0; i < listings->n; i++) {
        struct listing *listing = listings->items[i];
        if (listing->reserved_step == UINT64_MAX) {
            listing->reserved_step = has_paused ? listings->step + RESERVED_STEPS : 0;
            uint64_t reserved_ms = is_large(listings, listing) ? PERMIT_WAIT_MS : RESERVED_MS;
            listing->until_ms = catalog_now_ms(listings->keyspace->catalog) +
                                (has_paused ? reserved_ms : LINGER_MS);
        }
    }
    listings->used = 0;
    listings->has_finished_large = false;
}

static void update(void *data, const struct project *project, const struct key *old,
                   const struct row *row) {
    enum { MOVES_PER_US = 4096 };
    struct listings *listings = data;
    struct keyspace *keyspace = listings->keyspace;
    struct slice key = old->name;
    bool matters = old->exists != row->exists || old->expires_at_ms != row->expires_at_ms;
    for (unsigned i = listings->n; i > 0; i--) {
        struct listing *listing = listings->items[i - 1];
        bool is_dropped = is_idle(listings, listing);
        if (matters && !is_dropped && is_of_project(listing, project) && covers(listing, key)) {
            uint64_t work = old->exists ? count_key(keyspace, listing, key, 0, false) : 0;
            work += row->exists ? count_key(keyspace, listing, key, row->expires_at_ms, true) : 0;
            keyspace_meter_work(keyspace, work + listing->n_matches / MOVES_PER_US);
            is_dropped = reply_exceeds(listing, 2) ||
                         listing_bytes(listing) > 2 * listings->max_bytes ||
                         matching_exceeds(listing, 2);
        }
        if (is_dropped) {
            listing_free(take_at(listings, i - 1));
        }
    }
}

bool listings_have_project(const struct listings *listings, const struct project *project) {
    for (unsigned i = 0; i < listings->n; i++) {
        if (is_of_project(listings->items[i], project)) {
            return true;
        }
    }
    return false;
}

void listings_free(struct listings *listings) {
    while (listings->n > 0) {
        listing_free(take_at(listings, 0));
    }
}

/* ---- the command ---- */

static uint64_t step_work(const struct walk_step *step, const struct listing *listing) {
    unsigned growth = 1 + listing->stalls / STALLS_PER_GROWTH;
    uint64_t work = THRESHOLD(LISTING_STEP_WORK) * (growth < GROWTH_MAX ? growth : GROWTH_MAX);
    return step->work_before < THRESHOLD(LISTING_STEP_WORK) ? work : work / MIN_STEP_DIVISOR + 1;
}

/* Continues until the listing is complete, the result is an error, or the scan pauses. */
static void scan(struct operation *op, struct key_walk *walk, struct listing *listing,
                 bool may_pause) {
    struct keyspace *keyspace = op->context->keyspace;
    struct walk_step *step = &keyspace->walks;
    uint64_t pause_at = may_pause ? step->work + step_work(step, listing) : UINT64_MAX;
    uint64_t keys_before = listing->keys;
    while (!refuse_reply(keyspace, listing, op->result) && !listing->is_complete) {
        if (is_large(&op->context->scans->listings, listing)) {
            operation_reserve_memory(op->context, (int64_t)LIMIT_REPLY_SIZE);
            pause_at = UINT64_MAX;
        }
        bool found = step->work < pause_at ? key_walk_next(walk) : key_walk_pause(op);
        if (!operation_may_continue(op) || (found && refuse_key(listing, walk->key, op->result))) {
            listing->stalls += listing->keys == keys_before;
            return;
        }
        listing->is_complete = !found;
        if (found) {
            uint64_t steps_before = listing->match_steps;
            step->work += count_key(keyspace, listing, walk->key, walk->expires_at_ms, true);
            (void)charge_scanned_key(op, walk->key);
            (void)charge_match_steps(op, listing->match_steps - steps_before);
            buffer_assign(&listing->next, walk->key);
            buffer_put_u8(&listing->next, 0);
        }
    }
}

static void advance(struct operation *op, struct listing *listing, bool may_pause) {
    struct key_walk walk =
        key_walk_begin(op, buffer_slice(&listing->next), buffer_slice(&listing->end));
    scan(op, &walk, listing, may_pause);
    key_walk_end(&walk);
    if (operation_may_continue(op)) {
        remove_expired(op->context->keyspace, listing);
        op->context->keyspace->walks.work += listing->n_matches;
        result_begin_array(op->result, listing->n_matches);
        for (uint32_t i = 0; i < listing->n_matches; i++) {
            result_add_bulk(op->result, key_at(listing, i));
        }
    }
}

void read_keys(struct operation *op) {
    struct keyspace *keyspace = op->context->keyspace;
    struct listings *listings = &op->context->scans->listings;
    const struct project *project = op->project;
    struct slice pattern = next_arg(op);
    result_begin_array(op->result, 0);
    if (project == NULL || refuse_project(project, pattern, op->result) || !key_walk_admit(op, 0)) {
        return;
    }
    listings->max_bytes = table_bytes(op->context->budget_bytes);
    struct listing *saved =
        keyspace->walks.may_pause ? take_listing(listings, project, pattern) : NULL;
    struct listing *listing = saved != NULL ? saved : listing_new(project, pattern);
    bool may_save = keyspace->walks.may_pause && evict_unreserved(listings);
    /* If the table is full, a scan that needs more than one step keeps starting again until there
     * is room. A transaction that already has a listing must not wait, because that can deadlock.
     */
    bool may_pause = may_save || (keyspace->walks.may_pause && listings->used == 0);
    advance(op, listing, may_pause && !listings->has_finished_large);
    if (keyspace->walks.may_pause && is_large(listings, listing) &&
        op->context->code != ERROR_BUSY) {
        listings->has_finished_large = true;
        listings->used++;
        may_save = false;
    }
    if (may_save && (saved != NULL || (op->context->code == ERROR_BUSY && listing->keys > 0))) {
        listing->reserved_step = UINT64_MAX;
        listings->items[listings->n++] = listing;
        listings->used++;
        keyspace->on_change = update;
        keyspace->on_change_data = listings;
    } else {
        listing_free(listing);
    }
}
