/* The flags of the operations on lists, hashes, sets and sorted sets, which are stored in the log.
 * The codec reserves 32 and 64 for conditions, and rejects 1 together with 2. */
#pragma once

/* Pops, pushes and moves. */
enum {
    POP_LAST = 4,  /* takes from the right end, or the highest score */
    POP_FLAT = 8,  /* takes one element, and replies without an array around it */
    PUSH_LAST = 16 /* adds at the right end, or after the pivot */
};

/* The contents of a reply. */
enum {
    REPLY_SINGLE = POP_FLAT,
    REPLY_ONLY_VALUES = 16,
    REPLY_OK = 16,          /* HSET replies with OK instead of a count */
    REPLY_CHANGED = 16,     /* ZADD also counts the members whose score has changed */
    REPLY_WITH_VALUES = 128 /* each member is followed by its value or score */
};

/* ZADD takes COMMAND_FLAG_NX, _XX, _GT and _LT, and REPLY_CHANGED. */
enum { ZADD_FLAGS = 31 };

/* Ranges of a sorted set are by rank unless a flag says otherwise. */
enum { RANGE_BY_SCORE = 1, RANGE_BY_LEX = 2, RANGE_BY = 3, RANGE_REVERSE = 4 };

/* Combinations of sets. By default, scores are added. */
enum {
    COMBINE_UNION = 0,
    COMBINE_INTER = 1,
    COMBINE_DIFF = 2,
    COMBINE_OPERATOR = 3,
    COMBINE_MIN = 4,
    COMBINE_MAX = 8,
    /* The options have a syntax error, which Redis reports only after it has checked the types. */
    COMBINE_MALFORMED = 16,
    COMBINE_FLAGS = 31
};
