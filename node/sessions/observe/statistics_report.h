/* One node's statistics of a project, and the sum over all nodes. A node answers with:
 *
 *     u64  the Unix time in ms at which its counters began, or 0
 *     u64  for each enum project_total
 *     then, only for CHANNEL_QUERY_STATISTICS, any number of these records:
 *       u8 'e', u32+ error code, u64 count
 *       u8 'c', u32+ command, u64 failed calls, u64 longest and u64 total time, u64 for each bucket
 *
 * Commands are named, because their numbers differ between releases. */
#pragma once

#include "node/feed/channel_query.h"
#include "node/sessions/observe/statistics.h"

/* Appends this node's answer. */
void statistics_answer(struct session_host *host, const struct channel_query *query,
                       struct buffer *out);
/* Sets the counters of all projects on this node to zero. */
void statistics_reset(struct session_host *host);

struct statistics_report {
    unsigned n_nodes;
    uint64_t since_ms;
    uint64_t totals[PROJECT_TOTALS];
    uint64_t errors[REQUESTS_RESULTS];
    unsigned n_commands;
    struct command_statistics *commands; /* by descending total time; the caller frees the array */
};

/* Adds up the answers in the result of a query. */
struct statistics_report statistics_report_of(struct slice answers);
/* Returns the upper bound of the bucket with this quantile, but no more than the maximum. */
uint64_t statistics_quantile_us(const struct command_statistics *command, unsigned thousandths);
