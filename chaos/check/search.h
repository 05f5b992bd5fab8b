/* Searches for a linearization: an order that the model allows, in which each operation takes
 * effect between its start and its end.
 *
 * The algorithm is that of Wing and Gong ("Testing and verifying concurrent objects", 1993) with
 * Lowe's memoization ("Testing for linearizability", 2017), which stores pairs of a set of placed
 * operations and the resulting state. Four optimizations make it fast:
 *
 *  - An operation that changes nothing is placed as soon as it fits. It cannot obstruct another
 *    operation, so no other position is tried.
 *  - Values are unique. A write with an unknown outcome whose value was read therefore happened
 *    before the first such read ended, and the value lasted until the last read began. Gibbons
 *    and Korach ("Testing shared memories", 1997) call this interval a zone. Orders that fit the
 *    zones are tried first.
 *  - Other operations with an unknown outcome are optional, so they are tried last. A pair is
 *    skipped if it was already tried with only a subset of them used.
 *  - Among equivalent unknown operations, only the earliest is tried.
 *
 * Sets of placed operations are stored as 128-bit Zobrist hashes, which collide with a probability
 * of about 2^-100. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Both types are opaque to the search. */
struct op;
struct model_context;

enum { MODEL_STATE = 144 };

/* States are compared as bytes, so unused words must stay zero. The initial state is all zero. */
struct model_state {
    uint64_t words[MODEL_STATE / 8];
};

enum step {
    STEP_NO,     /* cannot happen in this state with this result */
    STEP_CHANGE, /* can happen, and may change this or another state */
    STEP_PURE,   /* can happen, and its result proves that it changes no state */
};

struct op_times {
    uint64_t start;
    uint64_t end; /* UINT64_MAX when the outcome is unknown */
    /* The unique values that the operation writes and reads, or 0 if none is known. */
    uint32_t writes;
    uint32_t reads;
};

/* The sequential model of a checked object. */
struct model {
    struct op_times (*times)(const struct op *op);
    /* Applies the operation to *next, a copy of the current state, and returns whether that is
     * possible. With an unknown outcome only the invocation counts, and an operation that would
     * change nothing is STEP_NO. */
    enum step (*step)(const struct model_context *context, const struct op *op,
                      struct model_state *next);
    /* Applies spontaneous change `i` (below n_passes), such as an expiry, if it is possible by
     * `now`. */
    bool (*pass)(const struct model_context *context, unsigned i, uint64_t now,
                 struct model_state *next);
    unsigned n_passes;
    /* Whether two operations with unknown outcomes are equivalent. May be NULL. */
    bool (*alike)(const struct op *a, const struct op *b);
    /* Whether the result of `b` may depend on `a`. A report then never shows `b` without `a`. */
    bool (*aids)(const struct model_context *context, const struct op *a, const struct op *b);
    void (*describe)(const struct model_context *context, const struct model_state *state,
                     char *text, size_t size);
};

enum verdict { VERDICT_GOOD, VERDICT_VIOLATION, VERDICT_UNDECIDED };

struct search_limits {
    uint64_t steps;  /* placements tried */
    uint64_t states; /* pairs remembered; 32 bytes each, and as much again while the table grows */
};

enum { SEARCH_STATES = 8 };

struct search_result {
    enum verdict verdict;
    uint64_t steps;
    uint64_t peak_states;
    /* For a violation, the operation that could not be placed, and some of the states that it
     * faced. */
    const struct op *blocked;
    struct model_state states[SEARCH_STATES];
    unsigned n_states;
};

/* Checks the operations of one unit, which may be in any order. Failed operations and reads with an
 * unknown outcome are left out. */
void search_run(const struct model *model, const struct model_context *context,
                const struct op *const *ops, size_t n, const struct search_limits *limits,
                struct search_result *result);
