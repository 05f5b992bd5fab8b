/* Is there an order of operations that explains all results: one in which each operation stands
 * between its start and its end, and which a model allows?
 *
 * The search is that of Wing and Gong ("Testing and verifying concurrent objects", 1993) with
 * Lowe's memory of what was tried ("Testing for linearizability", 2017): a set of pairs of the
 * operations that were placed and the state that they led to. What makes it fast here:
 *
 *  - An operation that changes nothing is placed as soon as it fits, and no other place is tried:
 *    where it fits it takes nothing from the others.
 *  - Values are unique. So a write of unknown outcome whose value was read did happen, before the
 *    first of these reads ended; and a value had to be in place by the end of the first read of it
 *    and until the start of the last. (Gibbons and Korach, "Testing shared memories", 1997, call
 *    that its zone.) Operations are tried in an order that fits these times; it is a guess only,
 *    the others are tried after it.
 *  - Other operations of unknown outcome need not be placed, so they are tried last; and a pair
 *    that was tried before with fewer of them used up was tried better.
 *  - Of unknown operations that do the same only the one that began first is tried.
 *
 * The sets of placed operations are remembered as 128-bit sums of random numbers (Zobrist), so two
 * different ones are mistaken for each other with a chance of about 2^-100. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Both are what the model makes of them: the search only hands them on. */
struct op;
struct model_context;

enum { MODEL_STATE = 144 };

/* One state; what a model does not use stays zero, since states are compared as bytes. All zero is
 * the state in which a unit begins. */
struct model_state {
    uint64_t words[MODEL_STATE / 8];
};

enum step {
    STEP_NO,     /* cannot happen in this state with this result */
    STEP_CHANGE, /* can, and may change something (here, or in another state) */
    STEP_PURE,   /* can, and its result tells that it changed nothing and never does */
};

struct op_times {
    uint64_t start;
    uint64_t end; /* UINT64_MAX when the outcome is unknown */
    /* Values that no other operation may write; 0: none, or not that sure. */
    uint32_t writes;
    uint32_t reads;
};

/* What a checked object does: a sequential model of it. */
struct model {
    struct op_times (*times)(const struct op *op);
    /* Whether the operation can happen in *state; *next, which holds a copy of it, becomes what
     * follows. Of an operation whose outcome is unknown only the invocation counts; one that would
     * change nothing is STEP_NO. */
    enum step (*step)(const struct model_context *context, const struct op *op,
                      struct model_state *next);
    /* What may happen by itself until `now`: the i-th thing, below n_passes. */
    bool (*pass)(const struct model_context *context, unsigned i, uint64_t now,
                 struct model_state *next);
    unsigned n_passes;
    /* Whether two operations of unknown outcome do the same; NULL: never. */
    bool (*alike)(const struct op *a, const struct op *b);
    /* Whether `a` may be what makes the result of `b` possible: then no window of a violation shows
     * b without a. */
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
    /* Of a violation: the operation in whose time all ways end, and some of the states that the
     * others leave it with. */
    const struct op *blocked;
    struct model_state states[SEARCH_STATES];
    unsigned n_states;
};

/* `ops`: of one unit, in any order; those that failed and reads of unknown outcome are left out.
 * Allocates and frees what it needs. */
void search_run(const struct model *model, const struct model_context *context,
                const struct op *const *ops, size_t n, const struct search_limits *limits,
                struct search_result *result);
