/* What a replica remembers between the steps of KEYS and between the pages of SCAN. */
#pragma once

#include "node/machine/keyspace/rows.h"
#include "node/machine/scan/scan_cursors.h"

/* The progress of KEYS commands that have paused: see listings.c. */
enum { LISTINGS_MAX = 32 };
struct listings {
    struct keyspace *keyspace;
    struct listing *items[LISTINGS_MAX];
    unsigned n;
    unsigned used;           /* how often the current request has saved a listing */
    bool has_finished_large; /* A pause would make the current request repeat that long scan. */
    uint64_t max_bytes;
    uint64_t step;
};

struct scans {
    struct listings listings;
    struct scan_cursors cursors;
};

/* Called once for each step of reads. Drops the listings that are no longer in use. */
void listings_drop_unused(struct listings *listings);
/* Called after a request that has used listings. Only a paused request keeps them reserved. */
void listings_end_request(struct listings *listings, bool has_paused);
bool listings_have_project(const struct listings *listings, const struct project *project);
void listings_free(struct listings *listings);
