/* Renders the metrics in figures.def for INFO, and in the Prometheus exposition format for
 * /metrics. All functions are pure. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "node/metrics/status.h"

/* Process metrics, which can be collected without the event loop. */
struct metrics_process {
    const char *build_id;
    uint64_t age_ms;          /* the age of the status that is being rendered */
    uint64_t heap_bytes;      /* allocated */
    uint64_t heap_free_bytes; /* free, but retained by the allocator */
    uint64_t cpu_ms;
    uint64_t start_ms; /* since the Unix epoch */
    uint64_t open_files;
    uint64_t open_files_max;
};

enum info_section {
    SECTION_NONE,
    SECTION_FIGURES, /* metrics that belong to no other section */
    SECTION_SERVER,
    SECTION_CLIENTS,
    SECTION_MEMORY,
    SECTION_PERSISTENCE,
    SECTION_STATS,
    SECTION_CLUSTER,
    SECTION_SHARDS /* one line per shard */
};

/* Appends the lines of a section. */
void metrics_write_info(const struct status *status, enum info_section section, struct buffer *out);
/* Appends ",name=number" for each of the shard's metrics in INFO. */
void metrics_write_shard_info(const struct status_shard *shard, struct buffer *out);

/* Appends all metric families. A family without samples still has its HELP and TYPE lines. */
void metrics_render(const struct status *status, const struct metrics_process *process,
                    struct buffer *out);
/* Appends the table of docs/metrics.md: a row for each family. */
void metrics_describe(struct buffer *out);
