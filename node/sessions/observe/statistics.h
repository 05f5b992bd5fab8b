/* Counts each project's commands, errors, latency, hits and misses on this node.
 *
 * The counters have a fixed memory budget. While it is exhausted, new projects are not counted, and
 * each tick evicts a few idle ones. A busy project therefore soon has counters, and many quiet
 * projects cause no allocation per request. Event loop only. */
#pragma once

#include "node/metrics/requests.h"
#include "node/sessions/observe/lookups.h"
#include "node/sessions/state/session.h"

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
    struct hash_node node; /* see statistics_command_hash() */
    struct command_statistics *next;
    const struct verb *verb; /* NULL for unknown commands */
    bool is_used;            /* since eviction last considered its project */
    uint64_t failed;
    uint64_t hits;
    uint64_t misses;
    uint64_t max_us;
    struct histogram duration;
};

struct project_statistics {
    struct hash_node node; /* The hash is the project_limits_key(). */
    struct command_statistics *commands;
    uint64_t totals[PROJECT_TOTALS]; /* statistics_report.c adds what it can derive */
    uint64_t index;    /* of the first use of data; see node/machine/codec/incarnation.h */
    uint64_t since_ms; /* Unix time */
    struct list_node link;
    uint64_t *errors; /* by result; NULL before the first error */
};

struct statistics {
    struct session_host *host;
    struct hash_table by_key;
    struct hash_table commands; /* of all projects */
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

/* Project keys are random, so the sum identifies the project and the command with one lookup. */
static inline uint64_t statistics_command_hash(uint64_t key, const struct verb *verb) {
    return key + requests_verb_index(verb);
}

/* Creates a command's counters if necessary, and counts its error. Returns NULL if the command is
 * not counted. */
struct command_statistics *statistics_prepare(struct statistics *statistics, uint64_t key,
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
    uint64_t hash = statistics_command_hash(done.key, done.verb);
    struct command_statistics *command =
        HASH_FIND(struct command_statistics, &statistics->commands, node, hash);
    if (__builtin_expect(command == NULL || done.result != 0, 0)) {
        command = statistics_prepare(statistics, done.key, done.verb, done.result, done.index);
        if (command == NULL) {
            return;
        }
    }
    histogram_add_to(&command->duration, done.bucket, done.took_us);
    if (done.took_us > command->max_us) {
        command->max_us = done.took_us;
    }
    command->hits += done.lookups.hits;
    command->misses += done.lookups.misses;
    command->is_used = true;
}
