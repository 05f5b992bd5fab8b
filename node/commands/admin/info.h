#pragma once

#include "node/metrics/status.h"

/* Appends the lines of one INFO section, such as "Server". */
void info_write(struct buffer *out, const struct status *status, const char *section);
