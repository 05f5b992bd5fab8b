/* Counts each project's commands, errors, latency, hits and misses on this node.
 *
 * The counters have a fixed memory budget. While it is exhausted, new projects are not counted, and
 * each tick evicts a few idle ones. A busy project therefore soon has counters, and many quiet
 * projects cause no allocation per request. Event loop only. */
#pragma once

#include "node/metrics/requests.h"
#include "node/sessions/observe/lookups.h"
#include "node/sessions/session.h"

/* Nodes exchange the totals in this order. */
enum project_total {
    TOTAL_CALLS,
    TOTAL_FAILED,
    TOTAL_HITS,
    TOTAL_MISSES,
    TOTAL_BYTES_RECEIVED,
    TOTAL_BYTES_SENT,
    TOTAL_CONNECTIONS_RECEIVED,
    TOTAL_CONNECTIONS,
    TOTAL_BLOCKED,
    PROJECT_TOTALS
};

struct command_statistics {
    struct command_statistics *next;
    const struct verb *verb; /* NULL for unknown commands */
    uint64_t failed;
    uint64_t max_us;
    struct histogram duration;
};

struct project_statistics {
    struct hash_node node;               /* The hash is the project_limits_key(). */
    struct command_statistics *commands; /* most recently used first */
    bool is_used;                        /* since eviction last considered it */
    uint64_t totals[PROJECT_TOTALS];     /* statistics_report.c adds what it can derive */
    uint64_t index;    /* of the first use of data; see node/machine/codec/incarnation.h */
    uint64_t since_ms; /* Unix time */
    struct list_node link;
    uint64_t *errors; /* by result; NULL before the first error */
};

struct statistics {
    struct session_host *host;
    struct hash_table by_key;
    struct list_node eviction_order;
    size_t bytes;
};

struct statistics *statistics_new(struct session_host *host);
void statistics_free(struct statistics *statistics);
void statistics_tick(struct statistics *statistics);
/* Sets a project's counters to zero. */
void statistics_restart(struct statistics *statistics, struct project_statistics *project);

static inline struct project_statistics *statistics_find(const struct statistics *statistics,
                                                         uint64_t key) {
    return HASH_FIND(struct project_statistics, &statistics->by_key, node, key);
}

/* `statistics` may be NULL. */
void statistics_count_connection(struct statistics *statistics, uint64_t key);

/* Returns the project with the command's counters in first place, or NULL if the command is not
 * counted. */
struct project_statistics *statistics_prepare(struct statistics *statistics, uint64_t key,
                                              const struct verb *verb, unsigned result,
                                              uint64_t index);

struct counted_command {
    uint64_t key; /* of the project, or 0 */
    const struct verb *verb;
    unsigned result; /* see requests_result_index() */
    unsigned bucket; /* histogram_bucket() of took_us */
    uint64_t took_us;
    uint64_t index; /* a log index at which the project existed, or 0 */
    struct lookups lookups;
};

__attribute__((always_inline)) static inline void statistics_count(struct statistics *statistics,
                                                                   struct counted_command done) {
    struct project_statistics *project = statistics_find(statistics, done.key);
    if (project == NULL || project->commands == NULL || project->commands->verb != done.verb ||
        done.result != 0) {
        project = statistics_prepare(statistics, done.key, done.verb, done.result, done.index);
        if (project == NULL) {
            return;
        }
        if (done.result != 0) {
            project->errors[done.result]++;
            project->commands->failed++;
        }
    }
    struct command_statistics *command = project->commands;
    histogram_add_to(&command->duration, done.bucket, done.took_us);
    if (done.took_us > command->max_us) {
        command->max_us = done.took_us;
    }
    project->totals[TOTAL_HITS] += done.lookups.hits;
    project->totals[TOTAL_MISSES] += done.lookups.misses;
    project->is_used = true;
}
