/* The tolerances and the result of checking a workload. */
#pragma once

#include "base/bytes.h"
#include "chaos/check/history.h"
#include "chaos/check/model.h"

struct check_options {
    struct search_limits limits; /* per key or project */
    uint64_t early_ms;           /* how early a key may expire; UINT64_MAX for no limit */
    uint64_t late_ms;            /* how late a key may expire; UINT64_MAX for no limit */
    uint64_t late_from_ns;       /* No key has to expire before this time. */
    uint64_t steady_late_ms;     /* the limit under one leader; UINT64_MAX to use `late_ms` */
    double drift;
    const struct doubt *doubts; /* owned by the caller */
    size_t n_doubts;
    uint64_t stale_ms; /* allowed excess over MAXSTALE: two election timeouts */
};

struct check_options check_options_default(void);

enum { REPORT_VIOLATIONS = 3 /* Further violations are only counted. */ };

struct report {
    enum workload workload;
    enum verdict verdict; /* the worst of all units */
    uint64_t operations;
    uint64_t unknown; /* operations with an unknown outcome */
    uint64_t failed;
    uint64_t units;
    const char *units_are; /* "keys", "projects", ... */
    uint64_t violations;
    uint64_t undecided; /* units whose search reached a limit */
    uint64_t steps;
    uint64_t peak_states;
    struct buffer text; /* human-readable violations and notes */
};

void report_free(struct report *report);
void report_print(struct report *report, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Counts a violation. Returns true if the caller should describe it. */
bool report_violation(struct report *report);
/* Prints one line about an operation, with times in milliseconds since `zero`. */
void report_op(struct report *report, const struct history *history, const struct op *op,
               uint64_t zero, const char *mark);
/* Reports a violation that one or two operations demonstrate. `b` may be NULL. */
void report_pair(struct report *report, const struct history *history, const struct op *a,
                 const struct op *b, const char *why);

/* Runs the workload's checker. Returns ERROR_SYNTAX, with the line number, if an operation does not
 * belong to the workload or lacks a field. */
enum error_code check_workload(struct history *history, enum workload workload,
                               const struct check_options *options, struct report *report,
                               struct error *error);

/* Checkers for workloads that need no search. */
void check_session(const struct history *history, struct report *report);
void check_eventual(const struct history *history, const struct check_options *options,
                    struct report *report);
void check_watch(const struct history *history, struct report *report);

/* Reports a violation that search_run() found in the unit `name`. It takes the shortest failing
 * prefix, and removes operations as long as the rest still fails (Zeller's delta debugging). */
void explain_violation(const struct model *model, const struct model_context *context,
                       const struct op *const *ops, size_t n, const char *name,
                       const struct search_limits *limits, struct report *report);
