/* Counts what became of the keys of an import's source, and decides whether they are all of its
 * keys, and whether they may replace those of a project. Imports from files, Redis servers and
 * Redis dumps all use it. */
#pragma once

#include "base/bytes.h"

/* What is known about a source. It is unverified until its reader shows otherwise. */
enum import_source {
    SOURCE_UNVERIFIED, /* it has no end marker, or does not report its changes */
    SOURCE_COMPLETE,   /* it was read to its end, and was current at that time */
    SOURCE_STALE       /* it is a replica that is cut off from its primary */
};

/* Each key of the source belongs to one of the counts. */
struct import_tally {
    enum import_source source;
    uint64_t n_copied;
    uint64_t n_expired;  /* or deleted before the import could read them */
    uint64_t n_excluded; /* by the user's choice of a pattern, database or namespace */
    uint64_t n_skipped;  /* for a reason that the import has reported */
};

/* The losses that the user accepts. */
struct import_consent {
    bool allows_skipped;
    bool allows_empty;
    bool allows_stale;
};

enum import_objection { OBJECTION_NONE, OBJECTION_STALE, OBJECTION_SKIPPED, OBJECTION_EMPTY };
enum { TALLY_TEXT_SIZE = 192 };

uint64_t import_tally_total(const struct import_tally *tally);
/* An import must not say that it has copied all keys unless this returns true. */
bool import_tally_has_all_keys(const struct import_tally *tally);
/* A replacement must not delete anything unless this returns OBJECTION_NONE. */
enum import_objection import_tally_check(const struct import_tally *tally,
                                         struct import_consent consent);
/* Returns a phrase such as "3 keys: 2 copied, 1 expired, ...". */
const char *import_tally_describe(const struct import_tally *tally, bool is_stored,
                                  char text[TALLY_TEXT_SIZE]);
/* Adds the nonzero counts of keys that were not copied, and a stale source, to an open JSON object.
 */
void import_tally_put(const struct import_tally *tally, struct buffer *out);
