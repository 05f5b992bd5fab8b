/* Keeps the most recent log lines for health reports. Lines about individual clients are omitted,
 * because not every reader of those reports may know who connects. Thread-safe. */
#pragma once

#include <stdint.h>

#include "base/bytes.h"

enum {
    RECENT_LINES = 16,     /* important lines, and as many routine ones */
    RECENT_LINE_SIZE = 240 /* longer lines are truncated */
};

/* Returns true for errors, most warnings, and lasting changes to the cluster. Routine lines never
 * evict those. `text` starts with "level=". */
bool recent_log_is_important(struct slice text);

/* Records a log line in the format of process/logging.h. */
void recent_log_add(uint64_t unix_ms, struct slice line);

/* Appends the lines, oldest first, each terminated by CRLF:
 *
 *     event:MILLISECONDS level=info event="role changed" shard=3 ... */
void recent_log_write(struct buffer *out);
