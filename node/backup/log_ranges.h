/* The log entries that nodes retain for the archive, as they announce them in their health reports.
 * Earlier releases ignore these lines and send none. Pure.
 *
 *     archive_target:NUMBER                      the node retains entries for this backup target
 *     archive_range:SHARD,ARCHIVED,FIRST,LAST    one line for each shard that it retains */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/shard_set.h"

/* The `last` of a replica that still receives new entries. */
#define LOG_RANGE_OPEN ((uint64_t)INT64_MAX)

struct log_range {
    unsigned shard;
    uint64_t archived; /* the last index that the node knows to be archived */
    uint64_t first;
    uint64_t last;
};

/* A zero-initialized list is empty. */
struct log_ranges {
    struct buffer items;
};

void log_ranges_write_target(uint64_t target, struct buffer *report);
/* Returns false if the report names no target. */
bool log_ranges_read_target(struct slice report, uint64_t *target);

void log_ranges_write(const struct log_range *range, struct buffer *report);
/* Adds the ranges of a report to the list. Malformed lines are skipped. */
void log_ranges_read(struct slice report, struct log_ranges *ranges);
void log_ranges_free(struct log_ranges *ranges);

/* Returns the shards for which `own` has an entry that is neither archived nor in `others`. `own`
 * has at most one range for each shard. Sorts `others`. */
struct shard_set log_ranges_uncovered(const struct log_ranges *own, struct log_ranges *others);
