/* The figures of a project's usage, in the order in which operations and rows encode them. */
#pragma once

#include <stdint.h>

enum usage_metric {
    USAGE_READS,
    USAGE_WRITES,
    USAGE_BYTES_RECEIVED,
    USAGE_BYTES_SENT,
    USAGE_SCRIPT_CPU_US,
    USAGE_REFUSED,
    USAGE_COUNTERS, /* Nodes count the figures above, and the shard measures the last one. */
    USAGE_STORED_BYTES = USAGE_COUNTERS,
    USAGE_METRIC_COUNT,
    /* This counter needs feature level 6, so each encoding has it at its very end. */
    USAGE_WORK = USAGE_METRIC_COUNT
};

/* Days are numbered from the Unix epoch, in UTC. */
enum { USAGE_DAYS = 62 };
#define USAGE_DAY_MS UINT64_C(86400000)
