/* The projects of a shard, all in memory: by name and by id.
 *
 * LIMIT_PROJECTS bounds them, and as many again that hold scripts: about 200 bytes each, and 80 for
 * each token. What has changed is on the dirty list until the transaction that changed it writes it
 * back. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

/* How many requests a project gets, as this replica sees it: over the last seconds of the shard's
 * clock. Not part of the state: replicas differ, and a restart begins anew. Pure. */

enum { REQUEST_RATE_MS = 8192 /* the time that the figure is about */ };

/* A zeroed struct has seen none. */
struct request_rate {
    uint64_t window; /* number of the present one, since the Unix epoch */
    uint32_t count;  /* in it ... */
    uint32_t before; /* ... and in the one before */
};

static inline void request_rate_move(struct request_rate *rate, uint64_t now_ms) {
    uint64_t window = now_ms / REQUEST_RATE_MS;
    if (window > rate->window) {
        rate->before = window == rate->window + 1 ? rate->count : 0;
        rate->count = 0;
        rate->window = window;
    }
}

static inline void request_rate_add(struct request_rate *rate, uint64_t now_ms) {
    request_rate_move(rate, now_ms);
    rate->count += rate->count < UINT32_MAX;
}

/* Requests per 1000 seconds: those of the present window, and as many of the one before as bring
 * the time to a whole one. */
static inline uint64_t request_rate_of(struct request_rate rate, uint64_t now_ms) {
    request_rate_move(&rate, now_ms);
    uint64_t left_ms = REQUEST_RATE_MS - now_ms % REQUEST_RATE_MS;
    uint64_t requests_ms = (uint64_t)rate.count * REQUEST_RATE_MS + rate.before * left_ms;
    return requests_ms * 1000 / REQUEST_RATE_MS * 1000 / REQUEST_RATE_MS;
}

struct project {
    struct project *next_in_bucket;
    struct project *next_dirty;
    bool is_dirty;
    bool is_gone; /* removed, while it was on the dirty list */
    uint64_t id;  /* 1, 2, ... in order of creation, hence the same on every replica */
    uint64_t epoch;
    uint64_t quota;
    uint64_t used_bytes;
    uint64_t keys;
    uint64_t digest;      /* sum of digest_row() over the live rows */
    uint64_t seed;        /* digest_seed() of the name */
    struct token *tokens; /* in order of their numbers; see tokens.h */
    unsigned n_tokens;
    uint16_t muted; /* the disabled flags of notifications.h */
    /* Of events.h: what it has in the portion of events that begins with this index. */
    uint64_t events_from;
    size_t events_bytes;
    struct request_rate rate;
    size_t name_size;
    uint8_t name[];
};

/* A zeroed struct is a valid, empty table. */
struct projects {
    struct project **by_id; /* in order of their ids */
    size_t count;
    size_t n_hidden; /* of these, see project_name.h */
    size_t capacity;
    uint64_t last_id; /* of all that ever were */
    struct project **buckets;
    size_t n_buckets; /* a power of two */
    struct project *dirty;
};

void projects_free(struct projects *projects);

/* NULL when there is none. */
struct project *projects_find(const struct projects *projects, struct slice name);
/* Whether two have one name: for many, this is quicker than a search before each is added. */
bool projects_have_twins(const struct projects *projects);
struct project *projects_by_id(const struct projects *projects, uint64_t id);
/* Place in by_id of the first project with an id greater than this one; `count` when there is none.
 */
size_t projects_place_after(const struct projects *projects, uint64_t id);
struct slice project_name(const struct project *project);

/* Whether one of that name can be added. */
bool projects_have_room(const struct projects *projects, struct slice name);
/* Adds a project under an id greater than all there are, with everything but name and seed zero.
 * The name must not exist yet. */
struct project *projects_add(struct projects *projects, struct slice name, uint64_t id);
/* Forgets a project and frees it. It must have no tokens. Moves the places of those made later in
 * by_id: a few microseconds for ten thousand. */
void projects_remove(struct projects *projects, struct project *project);
/* The same for many, by their places there. */
void projects_remove_some(struct projects *projects, const bool *goes);

void projects_mark_dirty(struct projects *projects, struct project *project);
/* Next project to write back, taken from the list; NULL when there is none. */
struct project *projects_take_dirty(struct projects *projects);
