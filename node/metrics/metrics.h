/* The figures of a node for programs that watch it: /metrics, in Prometheus' exposition format, and
 * what is a number in INFO. Both walk the table, figures.def.
 *
 * Pure. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"
#include "node/metrics/status.h"

/* Figures of the process, which need no help of the loop thread. */
struct metrics_process {
    const char *build_id;
    uint64_t age_ms;          /* of the struct status, when it is rendered */
    uint64_t heap_bytes;      /* given out by malloc */
    uint64_t heap_free_bytes; /* held by malloc and not given out */
    uint64_t cpu_ms;
    uint64_t start_ms; /* since the Unix epoch */
    uint64_t open_files;
    uint64_t open_files_max;
};

enum info_section {
    SECTION_NONE,
    SECTION_FIGURES, /* what has no place elsewhere */
    SECTION_SERVER,
    SECTION_CLIENTS,
    SECTION_MEMORY,
    SECTION_PERSISTENCE,
    SECTION_STATS,
    SECTION_CLUSTER,
    SECTION_SHARDS /* a line for each */
};

/* Appends the lines of a section. */
void metrics_write_info(const struct status *status, enum info_section section, struct buffer *out);
/* Appends ",name=number" for each figure that INFO tells of a shard. */
void metrics_write_shard_info(const struct status_shard *shard, struct buffer *out);

/* Appends all families, each with its HELP and TYPE line also where it has no sample. */
void metrics_render(const struct status *status, const struct metrics_process *process,
                    struct buffer *out);
/* Appends the table of docs/metrics.md: a row for each family. */
void metrics_describe(struct buffer *out);
