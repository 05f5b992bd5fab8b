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

struct verb;

enum { REQUESTS_VERBS = 192, REQUESTS_RESULTS = 24, REQUESTS_NAME_SIZE = 32 };

struct requests_verb {
    uint64_t results[REQUESTS_RESULTS];
    struct histogram duration; /* from the receipt of the command to its reply */
};

struct requests {
    const struct verb *table; /* of all commands */
    unsigned n_verbs;
    char names[REQUESTS_VERBS][REQUESTS_NAME_SIZE]; /* "get", "cluster|slots"; 0: "unknown" */
    struct requests_verb verbs[REQUESTS_VERBS];
    uint64_t slow; /* took slow_ms or longer */
};

/* Numbers all commands of the table. */
void requests_init(struct requests *requests, const struct verb *verbs, unsigned count);
/* Number of a command; `verb` may be NULL. */
unsigned requests_number(const struct requests *requests, const struct verb *verb);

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
