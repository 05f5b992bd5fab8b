/* Presents a project's statistics, in PROJECT STATS and in the INFO of a token. */
#pragma once

#include "node/metrics/metrics.h"
#include "node/sessions/observe/statistics_report.h"

/* Whether a project has its own value for this field of INFO. */
bool project_stats_has_field(struct slice name);
/* These append lines of INFO. */
void project_stats_write_fields(struct buffer *out, const struct statistics_report *report,
                                enum info_section section);
void project_stats_write_commands(struct buffer *out, const struct statistics_report *report);
void project_stats_write_errors(struct buffer *out, const struct statistics_report *report);
void project_stats_write_latency(struct buffer *out, const struct statistics_report *report);
