/* Counts client requests by command and result, and records their latency. The result is "OK" or
 * the error prefix, such as "NOLEADER". Only the event loop updates the counters; /metrics reads a
 * copy. */
#pragma once

#include <stdint.h>

#include "base/assert.h"
#include "base/bytes.h"
#include "base/histogram.h"
#include "protocol/commands/table.h"

enum { REQUESTS_VERBS = 1 + VERB_COUNT, REQUESTS_RESULTS = 25 };

struct requests_verb {
    uint64_t results[REQUESTS_RESULTS];
    struct histogram duration; /* from the receipt of the command to its reply */
};

struct requests {
    struct requests_verb verbs[REQUESTS_VERBS];
    uint64_t slow; /* took slow_ms or longer */
};

/* Returns a command's position in `verbs`. Unknown commands, for which `verb` is NULL, share 0. */
static inline unsigned requests_verb_index(const struct verb *verb) {
    return verb != NULL ? 1 + verb->index : 0;
}
const char *requests_verb_name(unsigned number);

/* Returns the result number for an error prefix. */
unsigned requests_result_index(struct slice word);
/* Returns the result number for a RESP reply. */
unsigned requests_result_of(struct slice reply);
/* Counts the requests, except logins, that failed because of the cluster. `which` selects NOLEADER,
 * UNCERTAIN, BUSY or NOSPACE. */
enum { REQUESTS_UNSERVED = 4 };
uint64_t requests_unserved(const struct requests *requests, unsigned which, const char **name);
/* How a result counts toward a project's usage. An error of the command itself counts as served. */
enum request_outcome { REQUEST_SERVED, REQUEST_REFUSED, REQUEST_FAILED };
enum request_outcome requests_outcome(unsigned result);
/* Returns NULL if the number is unused. */
const char *requests_result_name(unsigned result);

/* Returns the histogram_bucket() of the duration. */
static inline unsigned requests_count(struct requests *requests, unsigned verb, unsigned result,
                                      uint64_t duration_us) {
    ASSERT(verb < REQUESTS_VERBS && result < REQUESTS_RESULTS);
    unsigned bucket = histogram_bucket(duration_us);
    requests->verbs[verb].results[result]++;
    histogram_add_to(&requests->verbs[verb].duration, bucket, duration_us);
    return bucket;
}

/* These append one line of INFO. An error that has not occurred has no line. */
void requests_write_command(struct buffer *out, const char *name, uint64_t calls, uint64_t us,
                            uint64_t failed);
void requests_write_error(struct buffer *out, unsigned result, uint64_t count);
/* These append the Commandstats and Errorstats lines of INFO. They subtract `since` unless it is
 * NULL. */
void requests_write_commands(const struct requests *requests, const struct requests *since,
                             struct buffer *out);
void requests_write_errors(const struct requests *requests, const struct requests *since,
                           struct buffer *out);

/* ---- request rate and latency over the last few seconds ---- */

enum { RATE_WINDOW_SAMPLES = 6 /* the length of the window */ };

struct rate_window {
    unsigned next; /* the number of samples taken */
    struct rate_sample {
        uint64_t at_ms;
        struct histogram all; /* requests since the start */
        uint64_t errors;      /* requests that returned an error */
        uint64_t unserved;    /* see requests_unserved() */
    } samples[RATE_WINDOW_SAMPLES];
};

/* Takes a sample. Call this once per second. */
void rate_window_sample(struct rate_window *rate_window, const struct requests *requests,
                        uint64_t now_ms);
/* Appends lines for telemetry/health.c; latencies are the upper bounds of buckets. */
void rate_window_write(const struct rate_window *rate_window, struct buffer *out);
