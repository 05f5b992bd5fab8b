/* A cache of gaps: key ranges in which an iterator found many tombstones and no row. Later
 * iterators seek over a gap, so they do not pay for the same tombstones again while compaction is
 * pending.
 *
 * A gap is a fact about the keys, not about the files. It stays true across flushes and
 * compactions, until a key is written into it. Losing a gap costs time but never changes a result.
 *
 * Keys are encoded with internal_key_encode(). This module does no I/O. */
#pragma once

#include "base/bytes.h"

enum {
    GAP_TOMBSTONES_MIN = 32, /* Stepping over fewer tombstones is as fast as a seek. */
    GAPS_MAX = 1024,
    GAP_RECENT_STEPS = 16 /* A paused read normally resumes within this many steps. */
};

struct gap {
    struct buffer low;   /* inclusive */
    struct buffer high;  /* exclusive */
    uint64_t tombstones; /* an estimate, once the gap has been split */
    uint64_t used_step;
};

/* A zero-initialized cache is empty. */
struct gaps {
    struct gap *items; /* sorted and disjoint */
    unsigned n;
    size_t key_bytes;
    uint64_t step; /* advanced by the user, to age the gaps */
};

/* Returns the gap that contains the key, or NULL. The result is valid until the next change. */
const struct gap *gaps_find(struct gaps *gaps, struct slice key);
/* Records a gap and merges it with those that it touches. `tombstones` excludes theirs. Returns the
 * net progress: `tombstones`, less those of the recently used gaps that had to be evicted. */
uint64_t gaps_add(struct gaps *gaps, struct slice low, struct slice high, uint64_t tombstones);
/* Must be called for every key that is written. */
void gaps_split(struct gaps *gaps, struct slice key);
void gaps_clear(struct gaps *gaps);
