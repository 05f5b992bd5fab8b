/* What became of the commands of a node's clients: how many, with which result, how long they took.
 * Counted on the loop thread for each command; a copy of the struct is what /metrics is made from.
 *
 * Results are told apart by the first word of the reply, as clients see it: "OK" for every reply
 * that is no error, else "NOLEADER", "ERR" and so on.
 *
 * Pure. Threads: loop thread, but for reading a copy. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "base/histogram.h"
#include "protocol/commands/table.h"

enum { REQUESTS_VERBS = 1 + VERB_COUNT, REQUESTS_RESULTS = 24 };

struct requests_verb {
    uint64_t results[REQUESTS_RESULTS];
    struct histogram duration; /* from the receipt of the command to its reply */
};

struct requests {
    struct requests_verb verbs[REQUESTS_VERBS];
    uint64_t slow; /* took slow_ms or longer */
};

/* Returns a command's position in `verbs`. Unknown commands, for which `verb` is NULL, share 0. */
unsigned requests_number(const struct verb *verb);
const char *requests_name(unsigned number);

/* Number of a result by the first word of an error reply, without the '-'. */
unsigned requests_result(struct slice word);
/* The same for a whole reply in RESP. */
unsigned requests_result_of(struct slice reply);
/* Those that are the cluster's fault and not the client's: NOLEADER, UNCERTAIN, BUSY and NOSPACE,
 * of all commands but logins. */
enum { REQUESTS_UNSERVED = 4 };
uint64_t requests_unserved(const struct requests *requests, unsigned which, const char **name);
/* NULL: there is no result of that number. */
const char *requests_result_name(unsigned result);

void requests_count(struct requests *requests, unsigned verb, unsigned result,
                    uint64_t duration_us);

/* How many requests a node serves, and how long they take, over the last seconds: for people who
 * look. */

enum { PACE_MARKS = 6 /* one a second or more: the time that the figures are about */ };

struct pace {
    unsigned next; /* marks made so far */
    struct pace_mark {
        uint64_t at_ms;
        struct histogram all; /* requests since the start */
        uint64_t errors;      /* of these, answered with one */
        uint64_t unserved;    /* of these, for the cluster's sake: NOLEADER, BUSY ... */
    } marks[PACE_MARKS];
};

/* Once a second. */
void pace_note(struct pace *pace, const struct requests *requests, uint64_t now_ms);
/* Appends lines for telemetry/health.c; latencies are the upper bounds of buckets. */
void pace_write(const struct pace *pace, struct buffer *out);
