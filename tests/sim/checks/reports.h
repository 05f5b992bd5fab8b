/* Collects the nodes' health reports, as the command line and the console do. */
#pragma once

#include "protocol/health/node_info.h"

enum { REPORT_OLD_MS = 3000 };

/* The console shows what one `observer` has heard. With 0, every node is asked, as by the command
 * line. Free the result with cluster_free(). */
struct cluster_info reports_gather(unsigned observer);
/* Appends a line for each problem that `cluster status` would show, with its code in brackets. */
void reports_write_problems(uint64_t lag_max, struct buffer *out);
